"""Decides which replicas take a load without clients, where each transaction enters at one: in a DAG, or in batches.

A user would not submit to a replica that is down or cut off, and only that replica could pass its share on.
"""

from bisect import bisect_right
from collections.abc import Sequence
from functools import cached_property

import numpy as np

from quorbit.network.arrays import NEVER_NS, BoolArray
from quorbit.network.routes.crossings import count_crossings
from quorbit.network.spreading.peer_mesh import components
from quorbit.network.spreading.reachability import Reachability
from quorbit.node.downtimes import Takers, hosts_up
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.features import Feature
from quorbit.world.fault_windows import Episode, total_blackholes
lazy from quorbit.world.run_settings import Setup


class LoadTakers:
    """Finds the replicas that are up, and connected to a quorum.

    Routes are costly, so it looks at them once between two changes of faults or links, and only if it is asked.
    """

    def __init__(self, setup: Setup) -> None:
        self._setup = setup
        self._latest = Takers((), 0)
        self._cut_off = frozenset[int]()

    def at(self, now_ns: int) -> Takers:
        """Return the takers at a time, which must not be earlier than that of the last call."""
        if now_ns > self._latest.until_ns and (connected := self._find_connected(now_ns)) is not None:
            self._latest = self._choose(now_ns, connected)
        while self._latest.until_ns <= now_ns:  # without a quorum, the takers depend on the time before
            self._latest = self._choose(self._latest.until_ns, self._find_connected(self._latest.until_ns))
        return self._latest

    def list_all(self) -> tuple[Takers, ...]:
        """Return the takers throughout the run, for nodes, which do not know the network."""
        periods = [self.at(0)]
        while periods[-1].until_ns < NEVER_NS:
            periods.append(self.at(periods[-1].until_ns))
        following = [*(each.replicas for each in periods[1:]), None]
        return tuple(each for each, later in zip(periods, following, strict=True) if each.replicas != later)

    def _find_up(self, at_ns: int) -> tuple[list[int], int]:
        n = self._setup.committee.n
        return hosts_up(self._setup.config.downtimes[:n] or [()] * n, at_ns)

    def _choose(self, at_ns: int, connected: set[int] | None) -> Takers:
        config = self._setup.config
        everybody, (up, until_ns) = range(config.committee.n), self._find_up(at_ns)
        if connected is not None:  # while no side has a quorum, none is a better choice than it was before
            self._cut_off = frozenset(everybody) - connected
        replicas = [each for each in up if each not in self._cut_off] or up or everybody
        until_ns = min(until_ns, self._next_change_ns(at_ns))
        return Takers(tuple(replicas), until_ns if until_ns <= config.duration_ns else NEVER_NS)

    def _find_connected(self, at_ns: int) -> set[int] | None:
        """Return the replicas that reach a quorum, and those that are down; None if no side has a quorum."""
        committee = self._setup.committee
        passes = self._find_open_pairs(at_ns)
        if passes.all():
            return set(range(committee.n))
        is_up = np.isin(np.arange(committee.n), self._find_up(at_ns)[0])
        stakes = is_up * np.array(committee.stakes or 1)
        linked = (passes & passes.T & is_up & is_up[:, None]) | np.eye(committee.n, dtype=np.bool_)
        side_of = components(linked)
        votes = np.bincount(side_of, stakes)
        if votes.max() < committee.quorum:
            return None
        reaches_directly = linked @ stakes >= committee.quorum
        is_relayed = Feature.GOSSIP in self._setup.features or not reaches_directly.any()
        reaches = side_of == votes.argmax() if is_relayed else reaches_directly
        return set(np.flatnonzero(reaches | ~is_up).tolist())

    def _find_open_pairs(self, at_ns: int) -> BoolArray:
        """Mark the pairs [source, target] whose messages can arrive."""
        world, n = self._setup.world, self._setup.committee.n
        passes = ~self._reachability.separated(at_ns)
        if world.network.contacts is not None:  # messages wait for a route, so only an outage cuts a replica off
            for outage in (each for each in self._outages if at_ns in each.window):
                passes[[each for each in outage.target.replicas if each < n]] = False
        elif world.all_delays.detour_ns(at_ns) is None:  # otherwise all routes exist, and need not be computed
            passes &= world.all_delays.at(at_ns).reachable[:n, :n]
        if holes := [each.target for each in self._blackholes if at_ns in each.window]:
            relays = {*hole.endpoints for hole in holes}
            links = {*hole.links for hole in holes}
            passes &= count_crossings(world.network.mesh(), at_ns, n, relays, links)[:n, :n] == 0
        return passes

    def _next_change_ns(self, at_ns: int) -> int:
        edge_ns = self._edges_ns[bisect_right(self._edges_ns, at_ns)]
        network = self._setup.world.network
        if network.orbits is None or network.contacts is not None:
            return edge_ns
        return min(edge_ns, network.orbits.handover.span_ns(at_ns)[1])

    @cached_property
    def _edges_ns(self) -> Sequence[int]:
        """The times at which faults begin or end, and links change, except for those of orbits."""
        world = self._setup.world
        windows = (each.window for each in (*self._outages, *self._blackholes))
        edges_ns = {edge_ns for each in windows for edge_ns in (each.begin_ns, each.end_ns) if edge_ns is not None}
        if world.network.orbits is None and world.network.contacts is None:
            edges_ns.update(world.all_delays.link_changes_ns(self._setup.config.duration_ns))
        return sorted(edges_ns.union(self._reachability.fault_edges_ns))

    @cached_property
    def _reachability(self) -> Reachability:
        """The pairs that faults on messages keep apart. A dish's gaps are too brief for a user to go elsewhere."""
        config, world = self._setup.config, self._setup.world
        specs = (each for each in config.conditions.faults if not world.scenario.fault[each.number].of_dish)
        faults = [each.fault(len(world.all_delays.endpoints), config.rng) for each in specs]
        return Reachability(None, faults, [()] * config.committee.n, config.duration_ns)

    @cached_property
    def _outages(self) -> list[Episode]:
        faults = zip(self._setup.scenario.fault, self._setup.world.episodes, strict=True)
        return [*episodes for fault, episodes in faults if FAULTS[fault.kind].harms == "places"]

    @cached_property
    def _blackholes(self) -> list[Episode]:
        return [each for _, each in total_blackholes(self._setup.scenario, self._setup.world.episodes)]
