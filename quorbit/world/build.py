"""Builds a scenario's `World`: its satellites and stations, the replicas' endpoints, and the delay map between them."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from copy import replace
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property, partial
from itertools import chain
from math import ceil
from pathlib import Path
from typing import Final, NamedTuple

import numpy as np

from quorbit.consensus.byzantine import declaration_of
from quorbit.consensus.membership import Membership
from quorbit.network.arrays import NEVER_NS, SECOND_NS, UNREACHABLE, IntArray
from quorbit.network.delay_map import Among, DelayMap, Outage, count_changed_routes
from quorbit.network.model import NetworkModel
from quorbit.network.routes.contacts import contacts_cut
from quorbit.network.routes.handover import Handover
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.endpoint_names import pad_satellite
from quorbit.network.space.isl import pairs_in, read_pairs
from quorbit.network.space.links import Links, Topology
from quorbit.network.spreading.dissemination import Flood
from quorbit.network.tables.table_files import TableError
from quorbit.node.protocol_registry import needs_import
from quorbit.scenario import CommitteeTable, Fault, Scenario, ScenarioError
from quorbit.scenario.checks.protocol import is_lottery, load_scenario_attacks, load_scenario_protocol
from quorbit.scenario.cities import cities, suggest_city
from quorbit.scenario.fault_kinds import FAULTS, is_loss_on_lasers
from quorbit.scenario.files.contact_files import read_contacts
from quorbit.scenario.load import load_warnings
from quorbit.scenario.merge.derived_delta import derives_delta
from quorbit.scenario.merge.run_length import joins_flight
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import LEADER
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.place_names import PlaceNames, city_key
from quorbit.scenario.quantities import did_you_mean, unknown_name_message
from quorbit.scenario.unused.keys import unused_key_warnings
from quorbit.world.bookings import booking_warnings
from quorbit.world.committee_schedule import Placement, place_hosts
from quorbit.world.fault_draws import draw_mistakes, draw_warnings, with_drawn_targets
from quorbit.world.fault_leaders import FaultLeaders, leader_warnings, with_named_leaders
from quorbit.world.fault_targets import Directory, Target, victims_of
from quorbit.world.fault_windows import (
    Episodes,
    episodes_for_routes,
    episodes_of,
    outage_in,
    outages_of,
    unnoticed_warnings,
)
from quorbit.world.file_warnings import file_warnings, trace_warnings
from quorbit.world.gossip_peers import peer_mistakes
from quorbit.world.laser_faults import Lasers, laser_mistakes, with_lossy_lasers
from quorbit.world.link_limits import detour_warning, isl_limit_warning
from quorbit.world.missing_routes import missing_routes
from quorbit.world.network_objects import (
    build_delay_map,
    lost_rate_warning,
    network_model_of,
    rules_of,
    shell_of,
    stations_of,
)
from quorbit.world.replica_placement import plane_warnings, weights_of
from quorbit.world.resource_estimate import check_needs, check_run_needs

MAX_SAMPLED_TIMES: Final = 20
"""Approximate limit on the number of times that are sampled to measure an outage's effect."""
_NON_NETWORK_KEYS: Final = frozenset(
    {"title", "question", "expectation", "duration_s", "duration_blocks", "times_from"}
    | {"consensus", "workload", "compute", "expect", "mqtt", "program"}
)
"""Top-level keys that do not affect the network, so scenarios that differ only in them can share a world."""


@dataclass(frozen=True, eq=False)
class World:
    """The network of a scenario: its satellites, links, replica locations, delays and faults.

    - `constellation`, `topology`: the satellites, and their links with all ground stations. None without satellites.
    - `delays`: the delays between the replicas of the first committee.
    - `all_delays`: the delays between all hosts, including later voters and non-voters, followed by the clients.
    - `committee_tables`: the `[[committee]]` table of each replica of the first committee.
    - `membership`: which hosts vote in which epoch. None if all hosts always vote.
    - `groups`: the number of each host's `[[committee]]` table. It ends before the hosts that only follow.
    - `episodes`: the periods in which each of the scenario's faults is active.
    - `leaders`: who leads when each fault on the leader begins, by the fault's number. A fault without one is idle.
    - `isl_warning`, `delta_warning`: those of the `warnings` that blame a lack of ISLs and a short Δ, or "".
      `client_warnings` has those on clients without a route, by their number. A run may replace all these by what it
      observes.
    """

    scenario: Scenario
    constellation: Constellation | None
    topology: Topology | None
    delays: DelayMap
    all_delays: DelayMap
    committee_tables: tuple[CommitteeTable, ...]
    warnings: tuple[str, ...]
    directory: Directory
    episodes: tuple[Episodes, ...]
    membership: Membership | None = None
    groups: tuple[int, ...] = ()
    leaders: FaultLeaders = field(default_factory=dict)
    isl_warning: str = ""
    delta_warning: str = ""
    client_warnings: Mapping[int, str] = field(default_factory=dict)

    @property
    def faults(self) -> tuple[Fault, ...]:
        """The scenario's faults, with a replica in place of the target "leader"."""
        return with_named_leaders(self.scenario, self.leaders).fault

    @cached_property
    def _routed_episodes(self) -> tuple[Episodes, ...]:
        scenario = with_named_leaders(self.scenario, self.leaders)
        return episodes_for_routes(scenario, self.directory, self.topology, self.episodes)

    def with_leaders(self, leaders: FaultLeaders) -> World:
        """Return a copy of this network in which the faults on the leader hit the replicas in `leaders`."""
        scenario = self.scenario
        episodes = episodes_of(with_named_leaders(scenario, leaders), self.directory, self.constellation, to_run=False)
        outdated = set(leader_warnings(scenario, self.leaders))
        warnings = (*(each for each in self.warnings if each not in outdated), *leader_warnings(scenario, leaders))
        world = replace(self, leaders=leaders, episodes=episodes, warnings=warnings)
        if outages_of(scenario, episodes) == outages_of(scenario, self.episodes):
            return world
        outages = outages_of(scenario, world._routed_episodes)
        delays, all_delays = _delay_maps(scenario, self.hosts, len(self.committee_tables), self.topology, outages)
        return replace(world, delays=delays, all_delays=all_delays)

    def without_outages(self) -> World:
        """Return this network with the routes that it would have without faults."""
        if not outages_of(self.scenario, self._routed_episodes):
            return self
        delays, all_delays = _delay_maps(self.scenario, self.hosts, len(self.committee_tables), self.topology, [])
        return replace(self, delays=delays, all_delays=all_delays)

    @property
    def hosts(self) -> tuple[str, ...]:
        """The endpoint of each host: every replica that ever votes, and every follower."""
        return self.delays.endpoints if self.membership is None else self.all_delays.endpoints[: self.membership.hosts]

    @cached_property
    def network(self) -> NetworkModel:
        """The network model that delivers messages between all replicas and clients."""
        return network_model_of(self.scenario, self.all_delays)

    def over(self, delays: DelayMap) -> World:
        """Return a copy of this network with other delays, and a replica at each of their endpoints."""
        return replace(self, delays=delays, all_delays=delays, membership=None)

    def with_voters_at(self, at_s: float) -> World:
        """Return a copy of this network whose replicas are the voters that are scheduled for the time `at_s`.

        A warning in the copy says which epoch that is. Without `[consensus.epochs]`, the network itself is returned.
        """
        membership = self.membership
        if membership is None or membership.length_ns is None:
            return self
        epoch = membership.scheduled_epoch(round(at_s * SECOND_NS))
        begin_s, end_s = (membership.begin_ns(each) / SECOND_NS for each in (epoch, epoch + 1))
        text = f"this describes only the voters of epoch {epoch}, which is scheduled from {begin_s:g} to {end_s:g} s; "
        text += "the first time of --at selects the epoch" if at_s < end_s else "raise duration_s for later epochs"
        delays = self.delays_between(self.hosts[host] for host in membership.committees[epoch])
        return replace(self.over(delays), warnings=(*self.warnings, text))

    @property
    def stations(self) -> tuple[str, ...]:
        """The endpoint names of all ground stations: gs/NAME, or net/NAME if there are no satellites."""
        kind = "net" if self.constellation is None else "gs"
        return tuple(f"{kind}/{station.name}" for station in self.scenario.ground_station)

    @property
    def date(self) -> datetime:
        """The date of the run's time 0, which in a window is later than the scenario's start."""
        assert self.scenario.start is not None, "element sets decide it where the scenario does not"
        return self.scenario.start + timedelta(seconds=self.scenario.flown_s)

    @property
    def weights(self) -> tuple[float, ...]:
        """The stake or hash power of each replica, in replica order."""
        return weights_of(self.scenario, self.delays.endpoints, self.committee_tables)

    def target(self, targets: Iterable[str]) -> Target:
        """Resolve fault target names to the replicas, endpoints and links that they cover."""
        return self.directory.resolve(targets)

    def delays_between(self, names: Iterable[str]) -> DelayMap:
        """Build the delay map between the named endpoints. Raises ValueError for an unknown or ambiguous name."""
        endpoints = [self.endpoint(name) for name in names]
        outages = outages_of(self.scenario, self._routed_episodes)
        delays = build_delay_map(self.scenario, endpoints, self.topology, outages)
        delays.reuse_links(self.all_delays)
        return delays

    def links_at(self, at_s: float) -> Links:
        """Return the satellite links that a run uses at time `at_s`, with their lengths at that time.

        Which links exist depends on earlier handovers, as it does during the run.
        """
        assert self.topology is not None, "where there are links, there are satellites"
        if self._handover is None:
            return self.topology.links_at(at_s)
        chosen_ns = self._handover.choices.last_ns(round(at_s * SECOND_NS))
        return self.topology.measured_at(at_s, self._handover.links(chosen_ns))

    @cached_property
    def _handover(self) -> Handover | None:
        """The object that chooses satellite and ground links over time; None if the replicas do not use satellites."""
        orbits = self.network.orbits
        return None if self.topology is None or orbits is None else orbits.handover.over(self.topology)

    @cached_property
    def contact_nodes(self) -> dict[str, str]:
        """A map from endpoints, such as lab/4, to their node names in the contact plan, if there is one."""
        return {f"lab/{number}": name for number, name in enumerate(Places(self.scenario).contact_nodes)}

    def endpoint(self, name: str) -> str:
        """Resolve a full or short name to an endpoint: `tokyo` to gs/Tokyo, `07/12` to sat/s1/07/12.

        If there are satellites, a station's short name means gs/NAME, not net/NAME. Raises ValueError for an unknown or
        ambiguous name.
        """
        names = PlaceNames(station.name for station in self.scenario.ground_station)
        name = names.find(name) or names.spell(name)
        known = self.hosts if self.scenario.network.laboratory else self.stations
        satellites: Sequence[str] = () if self.constellation is None else self.constellation.endpoints
        if name in known or name in satellites:
            return name
        if (node := Places(self.scenario).contact_endpoint(name)) is not None:
            return node
        # Search the satellites only for names that end in a digit, because there may be a million of them.
        endings = f"/{name}", f"/{pad_satellite(name)}"
        alike = [place for place in chain(satellites if name[-1:].isdigit() else (), known) if place.endswith(endings)]
        if len(alike) > 1:
            raise ValueError(f'"{name}" may be {" or ".join(alike[:3])}: write it out')
        return alike[0] if alike else self._terrestrial_endpoint(name)

    def _terrestrial_endpoint(self, name: str) -> str:
        """Return `name` if it is a valid net/NAME endpoint. Otherwise raise ValueError with the reason."""
        scenario, kind = self.scenario, name.partition("/")[0]
        if kind not in ("sat", "gs", "net", "lab"):
            known = [station.name for station in scenario.ground_station] or self._examples()
            if self.constellation is not None and scenario.ground_station:
                known = [self.constellation.endpoints[0], *known]
            if scenario.network.laboratory or re.search(r"[\d/]", name) or did_you_mean(name, tuple(known)):
                raise ValueError(unknown_name_message(name, "place", known))
            add = "; add a [[ground_station]] with name, latitude_deg and longitude_deg, or take a known city: "
            raise ValueError(f'no place is called "{name}"{suggest_city(name) or add + ", ".join(sorted(cities()))}')
        if (why := Places(scenario).endpoint_mistake(name)) is not None:
            raise ValueError(why)
        if kind == "sat":
            raise ValueError(f'"{name}" was left out: its element set is unusable at the start time')
        if kind == "gs":
            raise ValueError(f'"{name}" connects through satellites, but the scenario has none')
        if scenario.network.terrestrial == "none":
            raise ValueError(f'"{name}" needs [network] terrestrial = "fibre" or a CSV')
        return name

    def _examples(self) -> Sequence[str]:
        return self.delays.endpoints[:5] if self.constellation is None else self.constellation.endpoints[:5]

    def outage_effect(self, number: int, until_ns: int = NEVER_NS) -> int | None:
        """Measure the effect of the outage `scenario.fault[number]`, as the number of routes that it cuts or changes.

        In a store-and-forward network, the result counts interrupted contacts (periods in which a link is up) instead.
        It is None if the outage targets only inter-satellite links that do not exist at the time.
        """
        begun = [each for each in self.episodes[number] if each.window.begin_ns <= until_ns]
        if not begun:  # the fault's condition never held, or the run was stopped before
            return 0
        if (contacts := self.network.contacts) is not None:
            return contacts_cut(contacts(self.network.duration_ns), [outage_in(each) for each in begun])
        replicas = len(self.hosts)
        # Count at the start of the outage. If no route is affected then, sample later times until one is.
        struck = self.all_delays.struck(min(max(0, each.window.begin_ns) for each in self.episodes[number]))
        if struck is not None and (pairs := int(struck[:replicas].sum())):
            return pairs
        times_ns = self._changes_ns(self.episodes[number], until_ns)[struck is not None :]
        delays = self._delays_without(number)
        for at_ns in times_ns:
            before, now = delays.measured(at_ns), self.all_delays.measured(at_ns)
            if changed := int(count_changed_routes(before, now).sum()):
                return changed
        return 0 if self._outage_target_exists(self.faults[number], times_ns) else None

    def _delays_without(self, number: int) -> DelayMap:
        """Build the delay map between the same endpoints as if the fault with index `number` did not occur."""
        outages, replicas = outages_of(self.scenario, self._routed_episodes, without=number), len(self.hosts)
        delays = build_delay_map(self.scenario, self.all_delays.endpoints, self.topology, outages, replicas)
        delays.reuse_links(self.all_delays, self._routed_episodes[number][0].window.begin_ns)
        return delays

    def _changes_ns(self, episodes: Episodes, until_ns: int) -> list[int]:
        """Return the times at which to measure a fault's effect: its start, and a sample of later network changes.

        `episodes` are the periods in which the fault is active. Only changes within those periods are sampled.
        """
        duration_ns = round(self.scenario.run_s * SECOND_NS)
        begins_ns = sorted({max(0, each.window.begin_ns) for each in episodes})
        end_ns = max((duration_ns if (end := each.window.end_ns) is None else end for each in episodes), default=0)
        if until_ns < duration_ns:  # the run ended early
            end_ns = min(end_ns, until_ns)
        later_ns = [at_ns for at_ns in self.all_delays.changes_ns(end_ns - 1) if at_ns > begins_ns[0]]
        later_ns = [at_ns for at_ns in later_ns if any(at_ns in each.window for each in episodes)]
        return [begins_ns[0], *later_ns[:: 1 + len(later_ns) // MAX_SAMPLED_TIMES]]

    def _outage_target_exists(self, fault: Fault, times_ns: Sequence[int]) -> bool:
        """Return whether the outage `fault` has a target that exists at one or more of `times_ns`.

        Only inter-satellite links are checked. Any other target is assumed to exist.
        """
        target, constellation = self.target(fault.targets), self.constellation
        if target.endpoints or constellation is None:
            return True
        find = constellation.endpoints.find
        pairs = [sorted(end for end in map(find, link) if end is not None) for link in target.links]
        lasers = np.array([pair for pair in pairs if len(pair) == 2], dtype=np.int64)
        if len(lasers) < len(pairs):  # links to stations come and go
            return True
        return any(pairs_in(lasers, self.links_at(at_ns / SECOND_NS).isl).any() for at_ns in times_ns)


def _check_before_building(scenario: Scenario, *, to_run: bool) -> None:
    _check_network_file(scenario)
    check_needs(scenario, to_run=to_run)
    if to_run:
        load_scenario_attacks(scenario)


@contextmanager
def _reporting_unreadable_tables() -> Iterator[None]:
    """Turn a TableError into a ScenarioError. A stored run's files were not checked, and may be gone or refused."""
    try:
        yield
    except TableError as error:
        raise ScenarioError([str(error)]) from None


@_reporting_unreadable_tables()
def build_world(
    scenario: Scenario,
    begin: Callable[[str], None] = lambda doing: None,
    before: World | None = None,
    *,
    to_run: bool = True,
    warn: bool = True,
) -> World:
    """Build a scenario's network: its satellites, links, replica placement and delays.

    - `begin` is called with the name of each stage, for progress reports.
    - `before` is an earlier world. Its satellites and links are reused if this scenario has the same ones.
    - `to_run=False` skips loading the user's code, and checks only that the network fits in memory.
    - `warn=False` skips the search for missing or slow routes.

    Raises ScenarioError if the geometry reveals a mistake in the scenario, or if this machine lacks the resources.
    """
    _check_before_building(scenario, to_run=to_run)
    has_satellites = bool(scenario.shell) and not scenario.network.laboratory
    begin("placing satellites" if has_satellites else "placing hosts")
    constellation, topology = (None, None) if before is None else _reusable_parts(scenario, before)
    if constellation is None:
        constellation = constellation_of(scenario, scenario.flown_s)
    mistakes = list(_isl_mistakes(scenario, constellation))
    placement, wrong = _checked_placement(scenario, constellation, mistakes)
    if placement.membership is not None:
        check_needs(scenario, to_run=to_run, membership=placement.membership)
    members, tables = placement.hosts, tuple(placement.tables)
    directory = _build_directory(scenario, placement, constellation)
    if constellation is not None and topology is None and not mistakes:
        topology = Topology(constellation, stations_of(scenario), rules_of(scenario))
    isls, lasers = partial(_isls_at_start, topology), Lasers(directory, topology)
    mistakes += () if mistakes else (*draw_mistakes(scenario, directory, isls), *laser_mistakes(scenario, lasers))
    written, scenario = scenario, with_lossy_lasers(with_drawn_targets(scenario, directory, isls), lasers)
    mistakes += [*wrong, *_dropped_satellite_mistakes(scenario, constellation)]
    mistakes += [*_drawn_fault_mistakes(written, scenario, directory), *peer_mistakes(scenario, len(members))]
    if mistakes:
        raise scenario.error(mistakes)
    warnings = [*draw_warnings(written, scenario, directory, isls), *lost_rate_warning(scenario, members)]
    warnings += leader_warnings(scenario, {})
    named = with_named_leaders(scenario, {})
    episodes = episodes_of(named, directory, constellation, to_run=to_run)
    outages = outages_of(scenario, episodes_for_routes(named, directory, topology, episodes))
    begin("linking satellites" if has_satellites else "linking hosts")
    delays, all_delays = _delay_maps(scenario, members, len(tables), topology, outages)
    begin("finding routes")
    warnings += file_warnings(scenario, with_traces=to_run or warn)
    warnings += (*constellation.warnings, *plane_warnings(scenario, constellation)) if constellation else ()
    warnings += [*(topology.warnings if topology else ()), *unused_key_warnings(scenario, to_run=to_run)]
    network = network_model_of(scenario, all_delays)
    warnings += [*unnoticed_warnings(scenario, episodes), *(booking_warnings(scenario, network.orbits) if warn else ())]
    routes = _RouteWarnings([])
    if warn and members:
        routes = _route_warnings(scenario, delays, network, topology, members, outages_of(scenario, episodes))
    elif warn and topology is not None:
        warnings += isl_limit_warning(scenario, topology, (), ())
    if constellation is not None:
        # Record the start time, which may come from the element sets, so that the run can be repeated.
        scenario = replace(scenario, start=constellation.start)
    numbers = {id(table): number for number, table in enumerate(scenario.committee)}
    groups = tuple(numbers[id(table)] for table in (*tables, *placement.later_tables))
    found = tables, (*warnings, *routes.warnings), directory, episodes, placement.membership, groups
    return World(scenario, constellation, topology, delays, all_delays, *found, {}, *routes[1:])


def _delay_maps(
    scenario: Scenario, hosts: Sequence[str], voters: int, topology: Topology | None, outages: Sequence[Outage]
) -> tuple[DelayMap, DelayMap]:
    """Build `World.delays` and `World.all_delays`. The first committee consists of the first `voters` hosts."""
    endpoints = [*hosts, *(client.at for client in scenario.client)]
    # A flood goes over all links, also those that lead to clients.
    receivers = None if scenario.network.dissemination == Flood.name else len(hosts)
    all_delays = build_delay_map(scenario, endpoints, topology, outages, receivers)
    return Among(all_delays, voters) if voters < len(all_delays.endpoints) else all_delays, all_delays


def _isls_at_start(topology: Topology | None) -> IntArray:
    if topology is None:
        return np.empty((0, 2), dtype=np.int64)
    return topology.links_at(-topology.constellation.epoch.flown_s).isl


def _checked_placement(
    scenario: Scenario, constellation: Constellation | None, link_mistakes: list[Mistake]
) -> tuple[Placement, list[Mistake]]:
    """Choose the location of every host. Return that placement, and a list of the scenario mistakes found on the way.

    If a mistake makes it impossible to continue, ScenarioError is raised instead. That error also reports
    `link_mistakes`, the mistakes found earlier in the inter-satellite links.
    """
    if link_mistakes and (scenario.consensus.epochs or any(table.near for table in scenario.committee)):
        raise scenario.error(link_mistakes)  # the selection of voters may need the links
    placement, wrong = place_hosts(scenario, constellation)
    if absent := list(_absent_replica_mistakes(scenario, len(placement.hosts))):
        raise scenario.error([*link_mistakes, *(wrong or absent)])
    return placement, wrong


class _RouteWarnings(NamedTuple):
    warnings: list[str]
    on_isls: str = ""
    on_delta: str = ""
    on_clients: Mapping[int, str] = {}


def _route_warnings(
    scenario: Scenario,
    delays: DelayMap,
    network: NetworkModel,
    topology: Topology | None,
    members: Sequence[str],
    outages: Sequence[Outage],
) -> _RouteWarnings:
    """Return warnings about routes that are missing at the start, take detours, or are too slow for the bound Δ.

    `delays` has the delays between the replicas, and `network` also includes the clients.
    """
    if network.contacts is not None:  # messages that wait for contacts need no route at any time
        return _RouteWarnings([])
    # Flooding needs no routes, and computing all of them can take longer than the run.
    detour_ns = delays.detour_ns()
    missing = missing_routes(scenario, delays, topology) if detour_ns is None else None
    warnings, on_isls, on_delta = list[str](), "", ""
    if missing and topology:
        warnings += isl_limit_warning(scenario, topology, members, outages, missing.warning)
    if not warnings:
        warnings += [missing.warning] if missing else []
        warnings += detour_warning(scenario, network.orbits, members, outages)
    if missing and missing.lacks_isls:
        on_isls = warnings[0]
    on_clients = dict(_unreachable_client_warnings(scenario, network.delays, len(members))) if detour_ns is None else {}
    warnings += on_clients.values()
    if detour_ns is None or scenario.consensus.delta_ms * 1e6 < _delta_span(scenario)[0] * detour_ns:
        on_delta = next(short_delta_warning(scenario, delays), "")
    return _RouteWarnings([*warnings, *filter(None, [on_delta])], on_isls, on_delta, on_clients)


def _run_warnings(scenario: Scenario) -> tuple[str, ...]:
    """Return the warnings that can differ between scenarios with the same network."""
    return *load_warnings(scenario), *trace_warnings(scenario), *unused_key_warnings(scenario)


def world_for(scenario: Scenario, world: World) -> World:
    """Reuse a built world for another scenario with the same network. Raises ValueError if the network differs.

    The seed must be the same, because it may determine the placement of replicas. Raises ScenarioError if the other
    scenario exceeds a limit.
    """
    load_scenario_protocol(scenario)  # as `build_world` does; the world of a stored run was built without it
    load_scenario_attacks(scenario)
    built = world.scenario
    start = built.start if scenario.start is None else scenario.start
    dated = replace(scenario, start=start)
    drawn = with_drawn_targets(dated, world.directory, lambda: _isls_at_start(world.topology))
    wanted = with_lossy_lasers(drawn, Lasers(world.directory, world.topology))
    told, to_tell = _run_warnings(built), _run_warnings(wanted)
    if wanted == built and wanted._origin == built._origin and told == to_tell:
        return world
    differ = [key for key in Scenario.model_fields if getattr(wanted, key) != getattr(built, key)]
    # The episodes of recurring faults, such as eclipses, and the epochs depend on the run's duration.
    follows = {"duration_s"} if any(fault.recurs for fault in built.fault) or built.consensus.epochs else set()
    follows |= {"duration_blocks"} if joins_flight(wanted) != joins_flight(built) else set()
    follows |= {"consensus"} if wanted.consensus.epochs != built.consensus.epochs else set()
    if others := [key for key in differ if key not in _NON_NETWORK_KEYS - follows]:
        raise ValueError(
            f"this world was built for another scenario, which differs in {', '.join(others)}; "
            "leave it out, or build one with build_world(scenario)"
        )
    check_run_needs(scenario, world.membership)
    warnings, on_delta = world.warnings, world.delta_warning
    if told != to_tell:
        warnings = (*to_tell, *(each for each in warnings if each not in told))
    if len({(each.consensus.delta_ms, derives_delta(each), _delta_span(each)) for each in (wanted, built)}) > 1:
        before = set(short_delta_warning(built, world.delays))
        on_delta = next(short_delta_warning(wanted, world.delays), "")
        warnings = (*(each for each in warnings if each not in before), *filter(None, [on_delta]))
    world = replace(world, scenario=wanted, warnings=warnings, delta_warning=on_delta)
    return world.with_leaders({}) if world.leaders else world  # another scenario may have other leaders


def _check_network_file(scenario: Scenario) -> None:
    """Raise TableError if `network.file`, which names the hosts, cannot be read."""
    network = scenario.network
    if network.contact_file is not None:
        read_contacts(network.contact_file, scenario.start)
    elif network.file is not None:
        network.matrix_reader(network.file)


def _reusable_parts(scenario: Scenario, before: World) -> tuple[Constellation | None, Topology | None]:
    """Return the (constellation, topology) of the earlier world `before`, for reuse in building `scenario`.

    A part is None if `scenario` needs a different one.
    """
    built = before.scenario
    if (scenario.shell, scenario.start, scenario.flown_s) != (built.shell, built.start, built.flown_s):
        return None, None
    same = (scenario.network, scenario.ground_station) == (built.network, built.ground_station)
    return before.constellation, before.topology if same else None


def start_of(scenario: Scenario) -> datetime | None:
    """Return the date and time at which a scenario starts, or None if it has no satellites. Raises ScenarioError.

    Without a `start` key, the time comes from the satellites' orbital elements.
    """
    if scenario.start is not None or not scenario.shell:
        return scenario.start if scenario.shell else None
    constellation = constellation_of(scenario)
    return None if constellation is None else constellation.start


def constellation_of(scenario: Scenario, flown_s: float = 0.0) -> Constellation | None:
    """Build the scenario's constellation, or return None if it has no satellites. Raises ScenarioError."""
    if not scenario.shell or scenario.network.laboratory:
        return None
    try:
        return Constellation([shell_of(table) for table in scenario.shell], scenario.start, flown_s)
    except (ValueError, OSError) as error:
        raise ScenarioError(str(error).splitlines()) from None


def _isl_mistakes(scenario: Scenario, constellation: Constellation | None) -> Iterator[Mistake]:
    """Yield the mistakes in files that list a shell's inter-satellite links."""
    if constellation is None:
        return
    for number, table in enumerate(scenario.shell):
        if not isinstance(table.isl, Path):
            continue
        try:
            read_pairs(table.isl, constellation, number)
        except (ValueError, OSError) as error:
            yield from (Mistake(("shell", number, "isl"), line) for line in str(error).splitlines())


def _build_directory(scenario: Scenario, placement: Placement, constellation: Constellation | None) -> Directory:
    network = scenario.network
    relays = [table.name for table in scenario.ground_station if network.stations_relay]
    operators: dict[str, list[str]] = {}
    for shell in scenario.shell:
        operators.setdefault(shell.operator or "", []).append(f"shell/{shell.name}")
    for table in scenario.ground_station:
        operators.setdefault(table.operator or "", []).extend((f"gs/{table.name}", f"net/{table.name}"))
    clients = [client.at for client in scenario.client]
    listed = () if network.contact_file is None else read_contacts(network.contact_file, scenario.start).nodes
    nodes = [f"lab/{node}" for node in range(len(listed))]
    return Directory(
        placement.hosts,
        constellation,
        relays,
        clients=clients,
        relays=nodes,
        hybrid=network.hybrid,
        operators=operators,
        groups=_target_groups(scenario, placement),
    )


def _target_groups(scenario: Scenario, placement: Placement) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    names = {id(table): table.name or number for number, table in enumerate(scenario.committee)}
    for replica, table in enumerate((*placement.tables, *placement.later_tables)):
        groups.setdefault(f"committee/{names[id(table)]}", []).append(f"replica/{replica}")
    for each in scenario.ground_station:
        groups.setdefault(f"city/{city_key(each.city_name)}", []).extend((f"gs/{each.name}", f"net/{each.name}"))
    return groups


def _dropped_satellite_mistakes(scenario: Scenario, constellation: Constellation | None) -> Iterator[Mistake]:
    """Yield a mistake for each client on a satellite that was dropped because its element set cannot be propagated."""
    for number, client in enumerate(scenario.client):
        if client.at.startswith("sat/") and constellation is not None and client.at not in constellation.endpoints:
            text = "was left out: its element set is unusable at the start time"
            yield Mistake(("client", number, "at"), text, client.at)


def _unreachable_client_warnings(scenario: Scenario, all_delays: DelayMap, n: int) -> Iterator[tuple[int, str]]:
    """Yield the number and a warning for each client that has no route to its target replica at the start."""
    for number, client in enumerate(scenario.client):
        replica = client.replica
        delay_ns = all_delays.at(0).delay_ns[n + number]
        if (delay_ns[slice(n) if replica is None else slice(replica, replica + 1)] == UNREACHABLE).all():
            deed = "reaches no replica" if replica is None else f"does not reach replica {replica}"
            yield number, f"client[{number}] at {client.at} {deed} at the start"


def _absent_replica_mistakes(scenario: Scenario, hosts: int) -> Iterator[Mistake]:
    """Yield a mistake for each fault or client that names a nonexistent replica, in a run with `hosts` hosts."""
    # This cannot be checked earlier: only the geometry shows how many candidates ever vote, and how many followers
    # share an endpoint with a replica.
    named = [(("client", number, "to"), client.to) for number, client in enumerate(scenario.client)]
    for number, fault in enumerate(scenario.fault):
        for key, names in (("target", fault.targets), ("victims", fault.victim_names or ())):
            named += ((("fault", number, key), name) for name in names)
    for path, name in named:
        if hosts and name.startswith("replica/") and int(name.removeprefix("replica/")) >= hosts:
            yield Mistake(path, f"matches nothing; this run has replica/0 to replica/{hosts - 1}", name)


def _drawn_fault_mistakes(written: Scenario, drawn: Scenario, directory: Directory) -> list[Mistake]:
    """Return the mistakes of the `drawn` faults, where possible as `written`, whose targets the user knows."""
    found = list(_fault_mistakes(drawn, directory))
    return found and (list(_fault_mistakes(written, directory)) or found)


def _fault_mistakes(scenario: Scenario, directory: Directory) -> Iterator[Mistake]:
    """Yield a mistake for each fault that cannot affect its target or victims."""
    for number, fault in enumerate(scenario.fault):
        if fault.idle or fault.of_dish:  # a dish may serve no host
            continue
        for victim in fault.victim_names or ():
            if fault.behaviour is not None and not victims_of(fault.behaviour, directory.resolve([victim])):
                text = f"names no {declaration_of(fault.behaviour).aims_at.removesuffix('s')}"
                yield Mistake(("fault", number, "victims"), text, victim)
        for target in (name for name in fault.targets if name != LEADER):
            there, kind = directory.resolve([target]), FAULTS[fault.kind]
            of_places = kind.harms in ("places", "relays") or is_loss_on_lasers(fault.kind, [target])
            if of_places and not (there.endpoints or there.links):
                text = "affects nothing: it has no replica and relays no traffic"
            elif not of_places and not (there.replicas or there.pairs or (kind.on_clients and there.clients)):
                text = f"affects no replica, and {fault.kind} needs one"
            elif fault.during is not None and not any(place.startswith("sat/") for place in there.endpoints):
                text = f"has no satellite, and only satellites can be in the {fault.during}"
            else:
                continue
            yield Mistake(("fault", number, "target"), text, target)


def _delta_span(scenario: Scenario) -> tuple[int, float]:
    """Return what Δ must cover: a number of delays in a row, and a wait in ms.

    That is a whole broadcast, except among miners. They use Δ only to fetch a block, which they ask one peer for.
    """
    name, network = scenario.consensus.protocol, scenario.network
    if not needs_import(name, None) and is_lottery(name):  # opening a stored run must execute none of its code
        return 1, 0.0
    return network.delays_per_broadcast, network.broadcast_wait_ms


def broadcast_ms(scenario: Scenario, delays: DelayMap) -> tuple[float, float]:
    """Return the slowest route's delay at time 0, and a broadcast's time over such routes without transmission."""
    slowest_ms = delays.at(0).slowest_ns / 1e6
    return slowest_ms, scenario.network.delays_per_broadcast * slowest_ms + scenario.network.broadcast_wait_ms


def short_delta_warning(scenario: Scenario, delays: DelayMap) -> Iterator[str]:
    """Yield a warning if the protocol's delay bound Δ (`consensus.delta_ms`) is too short for a broadcast."""
    if derives_delta(scenario):
        return
    (hops, waits_ms), delta_ms = _delta_span(scenario), scenario.consensus.delta_ms
    slowest_ms, _ = broadcast_ms(scenario, delays)
    needed_ms = hops * slowest_ms + waits_ms
    if delta_ms < needed_ms:
        why = f", and a broadcast may take {hops} such delays" if hops > 1 else ""
        why += f" and wait {waits_ms:g} ms for gossip's sleep and flush" if waits_ms else ""
        yield (
            f"consensus.delta_ms = {delta_ms:g} is too short for this network: the slowest route takes"
            f" {slowest_ms:.4g} ms{why}; use more than {ceil(needed_ms)}"
        )
