"""Emulation: run unmodified programs in real time, each in its own network namespace, over a scenario's network.

A *member* is one emulated host: a position in the committee, with its own IP address and programs.
"""
