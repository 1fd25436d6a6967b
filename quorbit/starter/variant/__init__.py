"""The variants that `quorbit init --from` writes: one of Raft, and one in which it replaces HotStuff by any other."""
