"""Derives the delay bound Δ of a scenario that leaves it out, from its routes and the size of its blocks."""

from __future__ import annotations

from dataclasses import replace
from math import ceil, inf, log, sqrt
from typing import TYPE_CHECKING, Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.replica import Checkpoints, Dag, Lottery, Replica
from quorbit.network.spreading.gossip import Gossip
from quorbit.network.transport.connection import Connection, Path
from quorbit.scenario.checks.protocol import DEFAULT_DELTA_MS
from quorbit.scenario.derived_delta import derives_delta, is_derived, with_derived_delta
from quorbit.scenario.merge.origin import TIMEOUT
from quorbit.world.build import World, build_world, world_for
from quorbit.world.host_rates import uplinks_gbps
from quorbit.world.run_settings import protocol_parameters, scenario_pace
from quorbit.world.slowest_route import route_ns_per_byte, scale_with_slowest_route

if TYPE_CHECKING:
    from quorbit.scenario import Scenario

STEP_MS: Final = 100.0
"""Δ is a multiple of this, so that similar networks get the same one."""
ROUTE_MARGIN: Final = 1.25
"""Δ is at least this multiple of the slowest broadcast at time 0, because routes change."""
VIEW_MARGIN: Final = 1.5
"""The timeout is at least this multiple of a view's time. A protocol that Δ paces has none, as it would slow blocks."""
SLOT_DELTAS: Final = 1.5
"""The slots of a protocol that Δ paces last at least this many Δ. Each must hold the upload of a block."""
MATHIS_CONSTANT: Final = sqrt(1.5)
"""Under a loss p, TCP sends this many segments per round trip, divided by √p (Mathis et al., 1997)."""


def with_default_delta(world: World, protocol: type[Replica]) -> World:
    """Return `world` with a longer Δ, if its scenario leaves that out and needs more than the usual one."""
    scenario = world.scenario
    if not derives_delta(scenario):
        return world
    voters = len(world.groups) or len(world.hosts)
    delta_ms = scale_with_slowest_route(world, voters, _Views(world, protocol, voters).fit_delta_ms, DEFAULT_DELTA_MS)
    if delta_ms == DEFAULT_DELTA_MS:
        return world
    derived = with_derived_delta(scenario, protocol, delta_ms)
    if derived.duration_s == scenario.duration_s:
        return replace(world, scenario=derived)
    try:
        longer = world_for(derived, world)
    except ValueError:  # epochs and recurring faults are planned for the run's length
        longer = replace(build_world(derived, before=world, warn=False), warnings=world.warnings)
    return longer.with_leaders(world.leaders) if world.leaders else longer


class _Views:
    """Estimates what the views of a protocol take on a network whose connections are idle."""

    def __init__(self, world: World, protocol: type[Replica], voters: int) -> None:
        self._world, self._scenario, self._voters = world, world.scenario, voters
        self._facts = protocol.facts_with(protocol_parameters(world.scenario, protocol))
        self._interval_ms = 1e3 * max(scenario_pace(world.scenario, protocol).waits_s.values(), default=0)
        self._replicas = len(world.delays.endpoints)

    def fit_delta_ms(self, slowest_ms: float) -> float:
        """Return the Δ that suits a slowest route of `slowest_ms`."""
        network = self._scenario.network
        broadcast_ms = network.delays_per_broadcast * slowest_ms + network.broadcast_wait_ms
        # Miners use Δ only to fetch a block, which they ask one peer for.
        message_ms = slowest_ms if isinstance(self._facts.shape, Lottery) else broadcast_ms
        delta_ms, needed_ms = 0.0, max(DEFAULT_DELTA_MS, ROUTE_MARGIN * message_ms)
        while delta_ms < needed_ms:  # a longer view collects a larger block
            delta_ms = STEP_MS * ceil(needed_ms / STEP_MS)
            needed_ms = self._need_for_blocks_ms(delta_ms, slowest_ms, broadcast_ms)
        return delta_ms

    def _need_for_blocks_ms(self, delta_ms: float, slowest_ms: float, broadcast_ms: float) -> float:
        """Return the Δ that the blocks of a run with `delta_ms` need; 0 if Δ sets no deadline for them."""
        facts, shape = self._facts, self._facts.shape
        if isinstance(shape, Checkpoints) and not shape.slot_ms:  # its votes are due Δ after the slot has begun
            size_bytes = self._block_bytes(shape.slot_ns(round(delta_ms * 1e6)) / 1e6)
            return self._spread_ms(size_bytes, slowest_ms)
        written_ms = self._scenario.consensus.timeout_ms
        if not facts.timeout_deltas or (written_ms and not is_derived(self._scenario, TIMEOUT, written_ms)):
            return 0.0
        timeout_ms = facts.timeout_deltas * delta_ms
        size_bytes = self._block_bytes(max(timeout_ms, self._interval_ms))
        view_ms = self._spread_ms(size_bytes, slowest_ms) + 2 * broadcast_ms
        if facts.paced_by_delta:
            return max(view_ms / facts.timeout_deltas, self._upload_ms(size_bytes) / SLOT_DELTAS)
        return VIEW_MARGIN * view_ms / facts.timeout_deltas

    def _block_bytes(self, view_ms: float) -> float:
        """Return the written size of a block, or else what the load adds up to in `view_ms`."""
        workload = self._scenario.workload
        limit_bytes = workload.block_limit_bytes(self._replicas, all_propose=isinstance(self._facts.shape, Dag))
        if workload.block_bytes is not None:
            return limit_bytes
        if workload.batches is not None:  # blocks only name the batches, which have spread before
            return 0.0
        return min(limit_bytes, _load_bytes_per_s(self._scenario) * view_ms / 1e3)

    def _spread_ms(self, size_bytes: float, slowest_ms: float) -> float:
        """Return the time in which a block reaches all replicas; 0 for an empty one."""
        if size_bytes < 1:
            return 0.0
        peers, copies = self._replicas - 1, self._copies()
        is_gossip = self._scenario.network.dissemination == Gossip.name
        hops = ceil(log(peers) / log(max(2, copies))) if is_gossip and copies < peers else 1
        return hops * max(self._connection_ms(size_bytes, slowest_ms), slowest_ms + self._upload_ms(size_bytes))

    def _connection_ms(self, size_bytes: float, slowest_ms: float) -> float:
        """Return the time that a connection's window needs for a block, in slow start or under loss."""
        network = self._scenario.network
        if (rules := network.transport.rules) is None:
            return 0.0
        one_way_ns = max(1.0, slowest_ms * 1e6)
        window_ms = Connection(rules).send(0, ceil(size_bytes), Path(one_way_ns, 2 * one_way_ns)) / 1e6
        lossy_trips = size_bytes / rules.segment_bytes * sqrt(network.loss) / MATHIS_CONSTANT
        return max(window_ms, 2 * slowest_ms * lossy_trips)

    def _upload_ms(self, size_bytes: float) -> float:
        """Return the time in which the slowest uplink sends its copies of a block, or the slowest link one."""
        if size_bytes < 1:
            return 0.0
        uplink_gbps = min(uplinks_gbps(self._world)[: self._voters], default=inf)
        ns_per_byte = max(self._copies() * 8 / uplink_gbps, route_ns_per_byte(self._world, self._voters))
        return size_bytes * ns_per_byte / 1e6

    def _copies(self) -> int:
        """Return how many copies of a block share their sender's uplink."""
        network, peers = self._scenario.network, self._replicas - 1
        if network.transport.rules is None:
            return 1
        if network.dissemination == Gossip.name:
            return min(peers, network.gossip.push or network.gossip.peers)
        return peers


def _load_bytes_per_s(scenario: Scenario) -> float:
    rates = (each.transactions_per_s or 0.0 for each in (scenario.workload, *scenario.client))
    return sum_in_order(rates) * scenario.workload.transaction_bytes
