"""Which nodes can reach each other under one partition of a Twins schedule.

Nodes 0 to n-1 are the replicas, node n is the second copy of the twin. Both copies of the twin run on one machine: a
message that reaches both is one event of that machine.
"""

from __future__ import annotations

from quorbit.consensus.byzantine import Partition

Machines = tuple[tuple[int, ...], ...]
"""The machines that a message reaches, in order of arrival. Each machine is the tuple of its nodes that receive the
message."""


class Hearing:
    """The receivers of each node's messages in one partition."""

    def __init__(self, groups: Partition, n: int, twin: int, told: tuple[int, ...] = ()) -> None:
        """Compute which nodes can hear each other when the network is partitioned into `groups`.

        There are `n` replicas, of which `twin` runs as two nodes. The nodes in `told` receive messages from every
        group.
        """
        self.near = near = {node: group for group in groups for node in group}
        """For each node, the group of nodes that hear it."""

        def machine(speaker: int, replica: int) -> Machines:
            nodes = (twin, n) if replica == twin else (replica,)
            heard = tuple(node for node in nodes if node in near[speaker] or node in told)
            return (heard,) if heard else ()

        nodes, replicas = range(n + 1), range(n)
        identity = [*replicas, twin]
        self.one = [[machine(speaker, replica) for replica in replicas] for speaker in nodes]
        """Receivers of a message from a node to one replica, by node and replica."""
        self.all = [
            tuple(heard for i in replicas if i != identity[speaker] for heard in self.one[speaker][i])
            for speaker in nodes
        ]
        """Receivers of a node's broadcasts, without itself, by node."""
        self.own = [self.one[node][identity[node]] for node in nodes]
        """Receivers of a node's messages to itself, by node."""
