"""Applies changes of the gossip graph, and lets peers that connect tell each other their tips.

Only protocols that list `PeerTip` among their messages take part in that exchange.
"""

from collections.abc import Mapping, Sequence
from functools import partial

from quorbit.consensus.messages import Ancestors, Block, PeerTip
from quorbit.consensus.replica import Replica
from quorbit.network.clock import Clock
from quorbit.network.delivery.channel_stack import ChannelStack
from quorbit.network.spreading.gossip import Gossip
from quorbit.network.spreading.peer_mesh import PeerChange
from quorbit.node.host import Event, Host
from quorbit.node.wire import Envelope


class PeerKeeper:
    """Keeps the peers of `hosts`: all hosts of a simulation, or the one of a real node."""

    def __init__(
        self,
        hosts: Mapping[int, Host],
        protocol: type[Replica],
        gossip: Gossip,
        stack: ChannelStack,
        clock: Clock,
    ) -> None:
        self._relays_tips = False
        """True once any host's peers have changed. Until then, gossip has offered every block to every host."""
        self._hosts = hosts
        self._connections = stack.connections
        self._faults = stack.faults
        self._clock = clock
        gossip.peers = self._peers = list(gossip.peers)
        self._heads: dict[int, Block] = {}
        if PeerTip in protocol.messages:
            for number, host in hosts.items():
                host.on_adopted = partial(self._on_adopted, number)

    def apply(self, change: PeerChange, now_ns: int) -> None:
        self._relays_tips = True
        if change.host not in self._hosts:
            return
        self._count_lost_pings(change)
        self._peers[change.host] = change.peers
        if self._connections is not None:
            self._connections.reopen(change.host, change.reopened, now_ns)
        # An event of its own, since the host may be in a handler now, or restart at this instant.
        self._clock.at(now_ns, self._tell_tip, (change.host, change.connected))

    def _count_lost_pings(self, change: PeerChange) -> None:
        """Count one message for each peer that a fault has cost. Gossip avoids the fault, which would seem harmless."""
        host = change.host
        dropped = sorted({*self._peers[host]} - {*change.peers})
        for fault in self._faults.values():
            for each in fault.impairments(change.at_ns):
                if each.loss >= 1:
                    fault.affected += int(each.touched[host][dropped].sum())

    def _on_adopted(self, host: int, head: Block, cause: Event) -> None:
        self._heads[host] = head
        # A fetched block is not gossiped, so its news must travel from peer to peer.
        if self._relays_tips and isinstance(cause, Envelope) and isinstance(cause.message, Ancestors):
            self._clock.at(self._clock.now_ns, self._relay_tip, (host, head, cause.sender))

    def _relay_tip(self, fetched: tuple[int, Block, int], now_ns: int) -> None:
        host, head, source = fetched
        if self._heads[host] is head:
            self._tell_tip((host, [peer for peer in self._peers[host] if peer != source]), now_ns)

    def _tell_tip(self, told: tuple[int, Sequence[int]], now_ns: int) -> None:
        host, peers = told
        if peers and (head := self._heads.get(host)) is not None:
            self._hosts[host].tell(peers, PeerTip(head.id, head.height), now_ns)
