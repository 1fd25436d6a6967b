"""The readable log of replicas' messages and actions that `quorbit trace` prints, one line per event."""
