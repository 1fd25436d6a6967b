"""The runtime around a replica: its host, keys, storage, message encoding and modelled CPU.

The same runtime serves simulated replicas and replicas that run as real processes. This package knows which replica is
at which network endpoint. It must not know protocol rules or geometry.
"""

if __name__ == "node":
    raise ImportError("this folder is the package quorbit.node: import it by that name")
