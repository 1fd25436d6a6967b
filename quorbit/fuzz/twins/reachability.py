"""Computes who receives each message while the network is partitioned in a Twins test.

In a Twins test one replica, the twin, runs as two copies. Nodes 0 to n-1 are the replicas, and node n is the twin's
second copy. Both copies run on one machine, so a message that reaches both is a single event.
"""

from quorbit.consensus.byzantine import Partition

Machines = tuple[tuple[int, ...], ...]
"""The machines that a message reaches, in order of arrival. Each machine is the tuple of its nodes that receive the
message."""


class Hearing:
    """A table of which nodes receive each node's messages while the network is partitioned."""

    def __init__(self, groups: Partition, n: int, twin: int, told: tuple[int, ...] = ()) -> None:
        """Compute who hears whom in `groups`. The replica `twin` is two nodes, and those in `told` hear everyone."""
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
        self.all = [tuple(*self.one[speaker][i] for i in replicas if i != identity[speaker]) for speaker in nodes]
        """Receivers of a node's broadcasts, without itself, by node."""
        self.own = [self.one[node][identity[node]] for node in nodes]
        """Receivers of a node's messages to itself, by node."""
