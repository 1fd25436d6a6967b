"""Analyses of a network that run no protocol, for `quorbit sky`: station coverage, block propagation, link handovers
and failure tolerance."""
