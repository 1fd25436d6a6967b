"""Replicas that run in another program, written in any language. Quorbit exchanges JSON lines with that program."""
