"""Derives the delay bound Δ of a scenario that leaves it out, from its routes and the size of its blocks.

Δ is the largest of 500 ms, `ROUTE_MARGIN` times the slowest route, the slowest broadcast of a small message, and what
the blocks need. The routes are those between the voters at time 0, without faults. A `uniform` delay counts with its
maximum, and a `normal` one with three standard deviations above its mean.

A block has `workload.block_bytes`, or else the load of one timeout. Its time T covers slow start on idle connections,
loss, the slowest uplink and gossip's hops. The slowest uplinks are ignored up to `RARE_STAKE`, or up to a third of the
stake where Δ paces the blocks. The blocks need this:

- In most protocols, the timeout is `VIEW_MARGIN` times T and two broadcasts. The HotStuff family adds the upload of the
  previous block, and in Autobahn each broadcast also waits for the upload of a batch.
- With `paced_by_delta`, a quorum votes within the timeout, and a slot holds the upload.
- In Gasper without `slot_ms`, T is at most two thirds of a slot. Some replicas may still vote before the block arrives.
- Miners, and any protocol with a written `consensus.timeout_ms`, need nothing.
"""

from copy import replace
from functools import cached_property
from math import ceil, inf, log, sqrt
from typing import Final

import numpy as np

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.replica import Chained, Checkpoints, Dag, LaneCuts, Lockstep, Lottery, Replica
from quorbit.network.spreading.dissemination import Unicast
from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.network.transport.connection import Connection, Path
from quorbit.scenario import Scenario
from quorbit.scenario.checks.protocol import DEFAULT_DELTA_MS
from quorbit.scenario.merge.derived_delta import derives_delta, with_derived_delta
from quorbit.scenario.merge.key_sources import is_derived
from quorbit.scenario.merge.origin import TIMEOUT
from quorbit.scenario.quantities import MAX_TIME_S
from quorbit.world.build import World, build_world, world_for
from quorbit.world.host_rates import uplinks_gbps
from quorbit.world.run_settings import committee_of, protocol_parameters, scenario_pace
from quorbit.world.slowest_route import intact, route_ns_per_byte, scale_with_slowest_route

STEP_MS: Final = 100.0
"""Δ is a multiple of this, so that similar networks get the same one."""
FITS: Final = 2
"""A longer view collects a larger block, so Δ is fitted again. Near the network's capacity, that would never end."""
ROUTE_MARGIN: Final = 1.25
"""Δ is at least this multiple of the slowest route at time 0, because routes change."""
VIEW_MARGIN: Final = 1.5
"""The timeout is at least this multiple of a view's time."""
PACED_MARGIN: Final = 1.02
"""The same where Δ paces the protocol. It only leaves the time to process a block, because more would slow each one."""
SLOT_DELTAS: Final = 1.5
"""The slots of a protocol that Δ paces last at least this many Δ. Each must hold the upload of a block."""
ORPHAN_DELTAS: Final = 2
"""In slots of 3 Δ, a block must arrive within this many Δ. Later ones lose so many votes that some are orphaned."""
LINKS_IN_USE: Final = 2
"""A satellite's copies of a block leave by about this many of its links, because routes use them unevenly."""
RARE_STAKE: Final = 0.05
"""The slowest uplinks are ignored up to this share of the stake. Their hosts seldom lead, but all would wait longer."""
MOST_SENT_BYTES: Final = 50_000_000
"""The time of a larger block is extrapolated, because computing each of its windows would take long."""
LOSS_MARGIN: Final = 2
"""Under random loss, the unluckiest connections take about this multiple of the mean time. A quorum does not."""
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
        self._protocol = protocol
        self._facts = protocol.facts_with(protocol_parameters(world.scenario, protocol))
        self._interval_ms = 1e3 * max(scenario_pace(world.scenario, protocol).waits_s.values(), default=0)
        self._is_paced = self._facts.paced_by_delta or isinstance(self._facts.shape, Checkpoints)
        self._replicas = len(world.delays.endpoints)

    def fit_delta_ms(self, slowest_ms: float) -> float:
        """Return the Δ that suits a slowest route of `slowest_ms`."""
        network = self._scenario.network
        broadcast_ms = network.delays_per_broadcast * slowest_ms + network.broadcast_wait_ms
        # Miners use Δ only to fetch a block, which they ask one peer for.
        message_ms = slowest_ms if isinstance(self._facts.shape, Lottery) else broadcast_ms
        delta_ms = _in_steps(max(DEFAULT_DELTA_MS, ROUTE_MARGIN * slowest_ms, message_ms))
        for _ in range(FITS):
            delta_ms = max(delta_ms, _in_steps(self._need_for_blocks_ms(delta_ms, slowest_ms, broadcast_ms)))
        return min(delta_ms, MAX_TIME_S * 1e3)

    def _need_for_blocks_ms(self, delta_ms: float, slowest_ms: float, broadcast_ms: float) -> float:
        """Return the Δ that the blocks of a run with `delta_ms` need; 0 if Δ sets no deadline for them."""
        facts, shape = self._facts, self._facts.shape
        if isinstance(shape, Checkpoints) and not shape.slot_ms:
            slot_ms = shape.slot_ns(round(delta_ms * 1e6)) / 1e6
            return self._spread_ms(self._block_bytes(slot_ms), slowest_ms) / ORPHAN_DELTAS
        written_ms = self._scenario.consensus.timeout_ms
        if not facts.timeout_deltas or (written_ms and not is_derived(self._scenario, TIMEOUT)):
            return 0.0
        timeout_ms = facts.timeout_deltas * delta_ms
        size_bytes = self._block_bytes(max(timeout_ms, self._interval_ms))
        upload_ms = self._upload_ms(size_bytes)
        if facts.paced_by_delta:
            view_ms = PACED_MARGIN * self._paced_view_ms(size_bytes, slowest_ms)
            return max(view_ms / facts.timeout_deltas, upload_ms / SLOT_DELTAS)
        # Lanes keep every uplink busy, so each message waits behind a batch.
        message_ms = broadcast_ms + (upload_ms if isinstance(shape, LaneCuts) else 0.0)
        # In a chain, a leader's timer runs from its own upload until the next leader's block has come.
        own_ms = upload_ms if isinstance(shape, Chained) else 0.0
        return VIEW_MARGIN * (own_ms + self._spread_ms(size_bytes, slowest_ms) + 2 * message_ms) / facts.timeout_deltas

    def _paced_view_ms(self, size_bytes: float, slowest_ms: float) -> float:
        """Return the least timeout that lets a quorum vote for a block."""
        if size_bytes < 1:
            return 0.0
        to_quorum_ms = self._spread_ms(size_bytes, min(slowest_ms, self._quorum_route_ms))
        if isinstance(self._facts.shape, Lockstep):  # the next leader, wherever it is, needs the block and its votes
            return max(to_quorum_ms + slowest_ms, self._spread_ms(size_bytes, slowest_ms))
        return to_quorum_ms

    @cached_property
    def _quorum_route_ms(self) -> float:
        """The longest route that some leader needs to reach a quorum; infinity if voters or delays vary."""
        if self._voters > self._replicas or self._world.network.draws is not None:
            return inf
        committee = committee_of(self._world, self._protocol)
        stakes = np.array(committee.stakes or [1] * committee.n)
        longest_ns = 0
        for delays_ns in np.asarray(intact(self._world).delays.at(0).delay_ns):
            nearest = np.argsort(delays_ns, kind="stable")
            enough = np.searchsorted(np.cumsum(stakes[nearest]), min(committee.quorum, stakes.sum()))
            longest_ns = max(longest_ns, int(delays_ns[nearest[enough]]))
        return longest_ns / 1e6

    def _block_bytes(self, view_ms: float) -> float:
        """Return the bytes that a block takes on the wire: its written size, or else the load of `view_ms`."""
        workload, all_propose = self._scenario.workload, isinstance(self._facts.shape, Dag)
        if workload.batches is not None:  # blocks only name the batches, which have spread before
            return 0.0
        limit_bytes = workload.block_limit_bytes(self._replicas, all_propose=all_propose)
        per_s = (workload.transactions_per_s or 0.0) / (self._replicas if all_propose else 1)
        per_s += sum_in_order(client.transactions_per_s or 0.0 for client in self._scenario.client)
        load_bytes = inf if workload.block_bytes else per_s * workload.transaction_bytes * view_ms / 1e3
        return min(limit_bytes, load_bytes) * _sent_share(self._scenario)

    def _spread_ms(self, size_bytes: float, slowest_ms: float) -> float:
        """Return the time in which a block reaches all replicas; 0 for an empty one."""
        if size_bytes < 1:
            return 0.0
        is_gossip = self._scenario.network.dissemination == Gossip.name
        hops = max(1.0, log(self._replicas) / log(1 + max(1, self._copies()))) if is_gossip else 1.0
        return hops * max(self._connection_ms(size_bytes, slowest_ms), slowest_ms + self._upload_ms(size_bytes))

    def _connection_ms(self, size_bytes: float, slowest_ms: float) -> float:
        """Return the time that a connection's window needs for a block, in slow start or under loss."""
        network = self._scenario.network
        if (rules := network.transport.rules) is None:
            return 0.0
        one_way_ns = max(1.0, slowest_ms * 1e6)
        sent_bytes = min(ceil(size_bytes), MOST_SENT_BYTES)
        sent_ms = Connection(rules).send(0, sent_bytes, Path(one_way_ns, 2 * one_way_ns)) / 1e6
        window_ms = sent_ms * ceil(size_bytes) / sent_bytes
        lossy_trips = size_bytes / rules.segment_bytes * sqrt(network.loss) / MATHIS_CONSTANT
        margin = 1 if self._is_paced else LOSS_MARGIN
        return max(window_ms, margin * 2 * slowest_ms * lossy_trips)

    def _upload_ms(self, size_bytes: float) -> float:
        """Return the time in which the slowest uplink or link carries its copies of a block."""
        if size_bytes < 1:
            return 0.0
        world, has_queues = self._world, self._world.network.hop_by_hop
        copies = self._copies() if has_queues or self._scenario.network.transport.rules is not None else 1
        is_in_orbit = all(host.startswith("sat/") for host in world.hosts[: self._voters])
        on_one_link = ceil(copies / LINKS_IN_USE) if has_queues and is_in_orbit else 1
        uplink_ns_per_byte = copies * 8 / self._slowest_uplink_gbps
        return size_bytes * max(uplink_ns_per_byte, on_one_link * route_ns_per_byte(world, self._voters)) / 1e6

    @cached_property
    def _slowest_uplink_gbps(self) -> float:
        """The uplink that Δ must suit. If Δ paces the blocks, it is a quorum's, and slower leaders miss their turns."""
        rates_gbps = np.array(uplinks_gbps(self._world)[: self._voters])
        weights = np.array(self._world.weights if len(self._world.weights) == self._voters else [1] * self._voters)
        slowest_first = np.argsort(rates_gbps, kind="stable")
        ignored = (1 / 3 if self._is_paced else RARE_STAKE) * weights.sum()
        return float(rates_gbps[slowest_first[np.searchsorted(np.cumsum(weights[slowest_first]), ignored)]])

    def _copies(self) -> int:
        """Return the number of copies of a block that one replica sends."""
        network, peers = self._scenario.network, self._replicas - 1
        if network.dissemination == Gossip.name:
            gossip = network.rules(GossipRules)
            return min(peers, gossip.push or gossip.peers)
        return peers if network.dissemination == Unicast.name else 1


def _in_steps(time_ms: float) -> float:
    return STEP_MS * ceil(time_ms / STEP_MS)


def _sent_share(scenario: Scenario) -> float:
    """Return the largest share of a block's bytes that a replica must receive, which compact blocks reduce."""
    compact = scenario.network.compact
    if not compact.enabled or compact.receiver:
        return 1.0
    missing = max(compact.missing) if compact.misses else 0.0
    return min(1.0, compact.reference_bytes / scenario.workload.transaction_bytes + missing)
