"""Decides when a simulation brings its gossip graph up to date.

Routes take long to compute, and a gap in which nothing is sent does no harm. So the graph is examined only at crashes,
when a host gossips, and from then on while hosts are separated.
"""

from typing import Final

from quorbit.network.arrays import NEVER_NS, SECOND_NS
from quorbit.network.clock import Clock
from quorbit.network.spreading.peer_mesh import PeerMesh
from quorbit.node.peer_keeper import PeerKeeper

ROUTES_VALID_NS: Final = SECOND_NS
"""The time for which gossip does not look again for lost routes."""


class PeerUpdates:
    def __init__(self, mesh: PeerMesh, keeper: PeerKeeper, clock: Clock) -> None:
        self._mesh = mesh
        self._keeper = keeper
        self._clock = clock
        self._valid_until_ns = 0
        self._scheduled_ns = {NEVER_NS}
        for crash_ns in mesh.reachability.crashes_ns:
            self._schedule(crash_ns)

    def refresh(self) -> None:
        if self._clock.now_ns >= self._valid_until_ns:
            self._update(self._clock.now_ns)

    def _update(self, now_ns: int) -> None:
        for change in self._mesh.advance(now_ns):
            self._keeper.apply(change, now_ns)
        self._schedule(self._mesh.next_change_ns(now_ns))
        reachability = self._mesh.reachability
        self._valid_until_ns = reachability.next_edge_ns(now_ns)
        if reachability.routes_change:
            self._valid_until_ns = min(self._valid_until_ns, now_ns + ROUTES_VALID_NS)

    def _schedule(self, at_ns: int) -> None:
        if at_ns not in self._scheduled_ns:
            self._scheduled_ns.add(at_ns)
            self._clock.at(at_ns, self._on_timer)

    def _on_timer(self, _: object, now_ns: int) -> None:
        self._scheduled_ns.remove(now_ns)
        self._update(now_ns)
