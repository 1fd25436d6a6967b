"""The files that `quorbit init --application` writes."""
