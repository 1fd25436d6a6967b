"""Failure domains: the parts of a network that fail together, such as orbital planes or ground stations.

This module finds how many domains must fail to stop the blockchain, or to lose erasure-coded data stored in orbit. To
add a kind of domain, write a function that returns `Domains`, and add the function to `DOMAINS`.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

import numpy as np

from quorbit.analysis.cuts import Cut, VotingGraph, fewest_with_votes, smallest_cut
from quorbit.analysis.data_availability import Coding, columns_left, orbits_of
from quorbit.analysis.network_statistics import Steps, unwatched
from quorbit.consensus.types import Committee
from quorbit.network.arrays import NOWHERE, SECOND_NS, BoolArray, FloatArray, IntArray
from quorbit.network.delay_map import Outage
from quorbit.network.model import NetworkModel
from quorbit.network.routes.mesh import MeshSource
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.walker import WalkerShell
from quorbit.node.protocol_registry import protocol_of
from quorbit.scenario import Scenario
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.network_keys import GroundStationTable
from quorbit.world.build import World
from quorbit.world.fault_windows import Episodes, outages_of
from quorbit.world.network_objects import build_delay_map
from quorbit.world.run_settings import committee_of

SLAB_KM: Final = 50.0
"""Thickness of an altitude domain, measured up from its lowest plane. Shells in SpaceX's filing for data centres
(SAT-LOA-20260108-00016) are up to this thick."""
MAX_CHANGES_CHECKED: Final = 200
"""Maximum number of network changes at which a cut is checked for still stopping the chain."""


@dataclass(frozen=True, eq=False)
class Domains:
    """A division of a network into numbered failure domains, which are groups of nodes that fail together.

    - `targets`: for each domain, the names that select it as the target of a fault, such as plane/s1/4
    - `satellites`: the domain number of each satellite, or of each node of a contact plan; `NOWHERE` for none
    - `stations`: the domain number of each ground station, by name; a station without an entry is in no domain
    """

    targets: Sequence[tuple[str, ...]]
    satellites: IntArray
    stations: Mapping[str, int] = field(default_factory=dict)

    def named(self, domains: Sequence[int]) -> list[str]:
        """Return the names, such as plane/s1/4, by which a fault can target the `domains` with these numbers."""
        return [*self.targets[domain] for domain in domains]

    def of_nodes(self, delays: MeshSource) -> IntArray:
        """Return the domain number of each node of `delays`: the satellites first, then the ground stations."""
        on_ground = islice(delays.node_names, len(self.satellites), None)
        stations = [self.stations.get(name.partition("/")[2], NOWHERE) for name in on_ground]
        return np.concatenate((self.satellites, np.array(stations, dtype=np.int64)))


def _planes(delays: OrbitDelays, scenario: Scenario) -> Domains:
    constellation = delays.topology.constellation
    orbits, orbit_of = orbits_of(constellation)
    return Domains([(f"plane/{constellation.shells[shell].name}/{plane}",) for shell, plane in orbits], orbit_of)


def _altitudes(delays: OrbitDelays, scenario: Scenario) -> Domains:
    constellation = delays.topology.constellation
    orbits, orbit_of = orbits_of(constellation)
    flying = orbit_of != NOWHERE
    satellites = orbit_of[flying]
    altitude_km = np.bincount(satellites, _altitudes_km(constellation)[flying]) / np.bincount(satellites)
    slab_of = np.zeros(len(orbits), dtype=np.int64)
    slabs, lowest_km = 0, -np.inf
    for orbit in np.argsort(altitude_km, kind="stable"):
        if altitude_km[orbit] >= lowest_km + SLAB_KM:
            slabs, lowest_km = slabs + 1, altitude_km[orbit]
        slab_of[orbit] = slabs - 1
    targets = [_plane_targets(constellation, orbits, slab_of == slab) for slab in range(slabs)]
    return Domains(targets, np.append(slab_of, NOWHERE)[orbit_of])  # NOWHERE (-1) indexes the appended entry


def _altitudes_km(constellation: Constellation) -> FloatArray:
    found: list[FloatArray] = []
    for shell, planes in zip(constellation.shells, constellation.planes, strict=True):
        if isinstance(shell, WalkerShell):
            found.append(np.repeat(shell.altitudes_km, shell.planes * shell.satellites_per_plane))
        elif planes is not None:
            found.append(planes.elements.altitude_km)
    return np.concatenate(found)


def _plane_targets(constellation: Constellation, orbits: IntArray, chosen: BoolArray) -> tuple[str, ...]:
    """Return the names of some orbital planes as a fault would target them, such as plane/s1/4.

    `orbits` lists all planes as (shell, plane), and the mask `chosen` selects the planes to name. A shell whose planes
    are all chosen is named once, as shell/NAME.
    """
    names: list[str] = []
    for number, shell in enumerate(constellation.shells):
        own = orbits[:, 0] == number
        if (own & chosen).any():
            whole = bool(chosen[own].all())
            planes = orbits[own & chosen, 1].tolist()
            names += [f"shell/{shell.name}"] if whole else [f"plane/{shell.name}/{plane}" for plane in planes]
    return tuple(names)


def _shells(delays: OrbitDelays, scenario: Scenario) -> Domains:
    constellation = delays.topology.constellation
    return Domains([(f"shell/{shell.name}",) for shell in constellation.shells], constellation.shell_of)


def _operators(delays: OrbitDelays, scenario: Scenario) -> Domains:
    """Group shells and stations into a failure domain per operator, and one for all that name none."""
    stations = _active_stations(delays, scenario)
    names = {f"shell/{table.name}": table.operator for table in scenario.shell}
    names |= {f"gs/{table.name}": table.operator for table in stations}
    number = {operator: place for place, operator in enumerate(dict.fromkeys(names.values()))}
    unsaid = tuple(name for name, operator in names.items() if operator is None) if len(number) > 1 else ("all",)
    return Domains(
        [unsaid if operator is None else (f"operator/{operator}",) for operator in number],
        np.array([number[table.operator] for table in scenario.shell])[delays.topology.constellation.shell_of],
        {table.name: number[table.operator] for table in stations},
    )


def _stations(delays: OrbitDelays, scenario: Scenario) -> Domains:
    names = [table.name for table in _active_stations(delays, scenario) if table.has_antenna]
    nowhere = np.full(len(delays.topology.constellation), NOWHERE, dtype=np.int64)
    return Domains([(f"gs/{name}",) for name in names], nowhere, {name: place for place, name in enumerate(names)})


def _active_stations(delays: OrbitDelays, scenario: Scenario) -> list[GroundStationTable]:
    """Return the ground stations that host replicas or relay traffic."""
    speaking = {station.name for station in delays.topology.stations}
    return [table for table in scenario.ground_station if table.name in speaking]


DOMAINS: Final[dict[str, Callable[[OrbitDelays, Scenario], Domains]]] = {
    "planes": _planes,
    "altitudes": _altitudes,
    "shells": _shells,
    "operators": _operators,
    "stations": _stations,
}
"""The functions that divide a network into failure domains, by kind of domain."""


def _domains_by_kind(world: World) -> dict[str, Domains]:
    """Return each way to divide a network into groups of nodes that fail together, such as by orbital plane.

    Raises ValueError unless the replicas communicate through satellites or a contact plan.
    """
    orbits, replicas = world.network.orbits, set(world.delays.endpoints)
    if replicas and orbits is not None:
        return {name: divide(orbits, world.scenario) for name, divide in DOMAINS.items()}
    if not replicas or not world.contact_nodes:
        raise ValueError("needs a committee that connects through satellites or a contact plan")

    def singly(chosen: Sequence[str]) -> Domains:
        number = {name: index for index, name in enumerate(chosen)}
        domain_of = np.array([number.get(name, NOWHERE) for name in world.contact_nodes], dtype=np.int64)
        return Domains([(name,) for name in chosen], domain_of)

    nodes = list(world.contact_nodes)
    return {"nodes": singly(nodes), "relays": singly([name for name in nodes if name not in replicas])}


def domain_rows(world: World, coding: Coding, at_s: float, each: Steps = unwatched) -> list[dict[str, object]]:
    """Return JSON rows that say how many failures stop the blockchain, or lose data that is stored in orbit.

    There is one row for each kind of failure domain (a group of nodes that fail together), such as orbital planes.
    Raises ValueError unless the replicas communicate through satellites or a contact plan.
    """
    # A cut is a set of domains whose failure leaves no connected quorum. The keys of a row are:
    # - `hold_a_third`: the fewest domains without whose votes no quorum is possible; None if all hold too few votes
    # - `cut_at_least`, `cut_at_most`: bounds on the size of the smallest cut; None if there is no cut
    # - `cut`: the names of the domains in a cut of size `cut_at_most`, written as fault targets
    # - `cut_until_s`: when a quorum reconnects, as satellites move or replicas restart; None if not during the run
    # - `data_survives`: how many domains can fail, at worst, without losing erasure-coded data; None without satellites
    # Mining protocols have no quorum, so the values about quorums are None. With store-and-forward, all links of the
    # following day count (see `NetworkModel.connectivity`).

    # The world's own delay map includes clients, which have no votes.
    world = world.over(world.delays_between(world.delays.endpoints))
    kinds, scenario = _domains_by_kind(world), world.scenario
    protocol = protocol_of(scenario.consensus.protocol, scenario.consensus.protocol_folder)
    committee = committee_of(world, protocol)
    mined = protocol.facts.reverts
    votes = _votes(world, committee, at_s)
    graph = voting_graph(world.network, votes, committee.quorum, at_s)
    # Links between satellites and stations always exist in both directions.
    two_way = voting_graph(world.network, votes, committee.quorum, at_s, two_way=True) if world.contact_nodes else graph
    speaking = np.where(graph.relevant_nodes(), graph.votes, 0)
    columns = None if world.network.orbits is None else columns_left(world, coding, at_s)

    def has_quorum(down: BoolArray) -> bool:
        return voting_graph(_without(world, down, at_s), votes, committee.quorum, at_s).has_quorum(down)

    rows: list[dict[str, object]] = []
    for name in each(list(kinds), "looking for cuts"):
        domains, count = kinds[name], len(kinds[name].targets)
        if not count:
            continue
        domain_of = domains.of_nodes(world.network.mesh())
        to_spare = int(speaking.sum()) - committee.quorum
        third = None if mined else fewest_with_votes(_sum_by_domain(domain_of, count, speaking), to_spare + 1)
        cut = None if mined else _smallest_cut(graph, two_way, domain_of, count, has_quorum)
        until_s = None if cut is None else _halted_until_s(world, committee, np.isin(domain_of, cut.domains), at_s)
        rows.append(
            {
                "domains": name,
                "there": count,
                "hold_a_third": None if third is None else len(third),
                "cut_at_least": None if cut is None else cut.at_least,
                "cut_at_most": None if cut is None else len(cut.domains),
                "cut": [] if cut is None else domains.named(cut.domains),
                "cut_until_s": until_s,
                "data_survives": None if columns is None else _failures_tolerated(coding, domains, columns),
            }
        )
    return rows


def _smallest_cut(
    graph: VotingGraph, two_way: VotingGraph, domain_of: IntArray, count: int, has_quorum: Callable[[BoolArray], bool]
) -> Cut | None:
    """Find the fewest failure domains (groups of nodes that fail together) whose loss leaves no connected quorum.

    `graph` has all links in use, and `two_way` has only those that work in both directions. Node i is in the domain
    `domain_of[i]`, and there are `count` domains. `has_quorum` judges a mask of failed nodes with spare links too.
    """
    # The search ignores directions. A cut of all links is certain, and none is smaller than that of the two-way links.
    cut = smallest_cut(graph, domain_of, count, lambda domains: not has_quorum(np.isin(domain_of, list(domains))))
    if cut is None or len(two_way.links) == len(graph.links):
        return cut
    return Cut(cut.domains, min(cut.at_least, (smallest_cut(two_way, domain_of, count) or cut).at_least))


def _failures_tolerated(coding: Coding, domains: Domains, holders: IntArray) -> int:
    """Return how many domains can fail without losing a coded block, whose pieces `holders` store."""
    return coding.tolerated_failures(_sum_by_domain(domains.satellites[holders], len(domains.targets)), len(holders))


def _votes(world: World, committee: Committee, at_s: float) -> IntArray:
    """Return each replica's voting weight at `at_s`: its stake or 1, and 0 if a fault has stopped it."""
    # In a store-and-forward network, short stops are ignored: the fault must last for the whole time that messages can
    # wait for a link.
    votes, at_ns = _stakes(committee), round(at_s * SECOND_NS)
    last_ns = max(at_ns, at_ns + world.network.connectivity_span_ns - 1)
    for episode in (*episodes for episodes in _stops(world)):
        if at_ns in episode.window and last_ns in episode.window:
            votes[list(episode.target.replicas)] = 0
    return votes


def _stakes(committee: Committee) -> IntArray:
    return np.array(committee.stakes or (1,) * committee.n, dtype=np.int64)


def _stops(world: World) -> Iterator[Episodes]:
    """Yield the episodes of each fault that stops replicas. An episode is a time window and the affected replicas."""
    for fault, episodes in zip(world.scenario.fault, world.episodes, strict=True):
        if FAULTS[fault.kind].stops_nodes:
            yield episodes


def _without(world: World, down: BoolArray, at_s: float) -> NetworkModel:
    """Return the network in which the nodes in the mask `down` fail permanently at `at_s`.

    Its links are reconfigured around the failed nodes.
    """
    scenario, at_ns, names = world.scenario, round(at_s * SECOND_NS), world.network.mesh().node_names
    outage = Outage(at_ns, None, frozenset(names[node] for node in np.flatnonzero(down).tolist()))
    outages = [*outages_of(scenario, world.episodes), outage]
    delays = build_delay_map(scenario, world.delays.endpoints, world.topology, outages)
    delays.reuse_links(world.delays, at_ns)
    return world.over(delays).network


def _halted_until_s(world: World, committee: Committee, down: BoolArray, at_s: float) -> float | None:
    """Return the time until which consensus is halted if the nodes in the mask `down` fail permanently at `at_s`.

    That is the first time at which a quorum of replicas is connected, which may be `at_s` itself. Returns None if no
    such time is found within the run.
    """
    scenario, at_ns = world.scenario, round(at_s * SECOND_NS)
    without, lost = _without(world, down, at_s), down[world.network.mesh().senders]
    if int(_stakes(committee)[~lost].sum()) < committee.quorum:
        return None
    end_ns = round(scenario.run_s * SECOND_NS)
    stops = (*episodes for episodes in _stops(world))
    back_ns = {each.window.end_ns for each in stops if each.window.end_ns is not None}
    changes_ns = sorted(time_ns for time_ns in without.connectivity_changes_ns() | back_ns if at_ns < time_ns < end_ns)
    for time_ns in (at_ns, *changes_ns[:MAX_CHANGES_CHECKED]):
        time_s = time_ns / SECOND_NS
        if voting_graph(without, _votes(world, committee, time_s), committee.quorum, time_s).has_quorum(down):
            return time_s
    return None


def _sum_by_domain(domain_of: IntArray, count: int, amount: IntArray | int = 1) -> IntArray:
    """Return the total `amount` of the items in each of `count` domains. Items in no domain are ignored."""
    held = np.zeros(count + 1, dtype=np.int64)
    np.add.at(held, domain_of, amount)  # those in no domain come last
    return held[:count]


def voting_graph(
    network: NetworkModel, votes: IntArray, quorum: int, at_s: float, *, two_way: bool = False
) -> VotingGraph:
    """Build a graph of the network at `at_s` in which each node has the total `votes` of the replicas that it hosts.

    The edges are the usable links. With `two_way`, links that work in only one direction are left out.
    """
    mesh = network.mesh()
    held = np.zeros(len(mesh.node_names), dtype=np.int64)
    np.add.at(held, mesh.senders, votes)
    relays = np.ones(len(held), dtype=np.bool_)
    relays[mesh.senders[mesh.senders != mesh.receivers]] = False
    # A non-relaying endpoint has a sending and a receiving node. Merge them into the sending one.
    place = np.arange(len(held))
    place[mesh.receivers] = mesh.senders
    directed = place[network.connectivity(round(at_s * SECOND_NS))]
    links, directions = np.unique(np.sort(directed, axis=1), axis=0, return_counts=True)
    return VotingGraph(links[directions > 1] if two_way else links, relays, held, quorum)
