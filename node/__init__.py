"""The runtime around a replica, in virtual time or as a process: its host, keys, storage, encoding and modelled CPU.

This package knows which replica is at which endpoint. It must not know protocol rules or geometry.
"""

if __name__ == "node":
    raise ImportError("this folder is the package quorbit.node: import it by that name")
