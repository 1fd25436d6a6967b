"""Consensus protocols: state machines that decide which messages to send and which blocks to commit.

This package knows replica numbers, views, blocks, the delay bound Δ, the `now_ns` that it is given, and its own random
generator. It must not know endpoints, orbits, clocks, sockets, asyncio, numpy, logging, or that a test is running. A
replica is a pure state machine: it takes events and returns effects.
"""

if __name__ == "consensus":
    raise ImportError("this folder is the package quorbit.consensus: import it by that name")
