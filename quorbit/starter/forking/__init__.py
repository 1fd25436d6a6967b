"""The files that `quorbit init --forks` writes."""
