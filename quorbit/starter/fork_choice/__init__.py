"""The files that `quorbit init --from longest_chain` writes."""
