"""Builds a scenario's `World`: its satellites and stations, the replicas' endpoints, and the delay map between them."""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from copy import replace
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property, partial
from itertools import chain
from typing import Final, NamedTuple

import numpy as np

from quorbit.consensus.membership import Membership
from quorbit.network.arrays import NEVER_NS, SECOND_NS, IntArray
from quorbit.network.delay_map import Among, DelayMap, Outage, count_changed_routes
from quorbit.network.model import NetworkModel
from quorbit.network.routes.contacts import contacts_cut
from quorbit.network.routes.handover import Handover
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.endpoint_names import pad_satellite
from quorbit.network.space.isl import pairs_in
from quorbit.network.space.links import Links, Topology
from quorbit.network.spreading.dissemination import Flood
from quorbit.network.tables.table_files import TableError
from quorbit.run_warnings import Kind, RunWarning, of_kind, without
from quorbit.scenario import CommitteeTable, Fault, Scenario, ScenarioError
from quorbit.scenario.checks.protocol import load_scenario_attacks, load_scenario_protocol
from quorbit.scenario.cities import cities, suggest_city
from quorbit.scenario.merge.derived_delta import derives_delta
from quorbit.scenario.merge.key_sources import with_derived
from quorbit.scenario.merge.run_length import joins_flight
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.place_names import PlaceNames, city_key
from quorbit.scenario.quantities import did_you_mean, unknown_name_message
from quorbit.world.bookings import booking_warnings
from quorbit.world.committee_schedule import Placement, place_hosts
from quorbit.world.fault_draws import draw_mistakes, draw_warnings, with_drawn_targets
from quorbit.world.fault_leaders import FaultLeaders, leader_warnings, with_named_leaders
from quorbit.world.fault_targets import Directory, Target
from quorbit.world.fault_windows import (
    Episodes,
    episodes_for_routes,
    episodes_of,
    outage_in,
    outages_of,
    unnoticed_warnings,
)
from quorbit.world.file_warnings import file_warnings, key_warnings, scenario_warnings, trace_warnings
from quorbit.world.geometry_mistakes import (
    absent_replica_mistakes,
    drawn_fault_mistakes,
    dropped_satellite_mistakes,
    isl_mistakes,
)
from quorbit.world.gossip_peers import peer_mistakes
from quorbit.world.laser_faults import Lasers, laser_mistakes, with_lossy_lasers
from quorbit.world.link_limits import isl_limit_warning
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
from quorbit.world.route_warnings import delta_span, route_warnings, short_delta_warning
lazy from quorbit.scenario.files.contact_files import read_contacts

MAX_SAMPLED_TIMES: Final = 20
"""Approximate limit on the number of times that are sampled to measure an outage's effect."""
_NON_NETWORK_KEYS: Final = frozenset(
    {"title", "question", "expectation", "duration_s", "duration_blocks", "times_from"}
    | {"consensus", "workload", "compute", "expect", "mqtt", "program"}
)
"""Top-level keys that do not affect the network, so scenarios that differ only in them can share a world."""
_INPUT_KINDS: Final = (Kind.SCENARIO_FILE, Kind.CLIENT_TRACE, Kind.UNUSED_KEY)
"""The kinds of the warnings that can differ between such scenarios, whatever their Δ."""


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
    - `warnings`: what is known before a run, which may replace some of them by what it observes.
    """

    scenario: Scenario
    constellation: Constellation | None
    topology: Topology | None
    delays: DelayMap
    all_delays: DelayMap
    committee_tables: tuple[CommitteeTable, ...]
    directory: Directory
    episodes: tuple[Episodes, ...]
    membership: Membership | None = None
    groups: tuple[int, ...] = ()
    leaders: FaultLeaders = field(default_factory=dict)
    warnings: tuple[RunWarning, ...] = ()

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
        warnings = (*without(self.warnings, Kind.UNKNOWN_LEADER), *leader_warnings(scenario, leaders))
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
        warning = RunWarning(Kind.PLACEMENT, "consensus.epochs", text)
        return replace(self.over(delays), warnings=(*self.warnings, warning))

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
        if (node := Places(self.scenario).endpoint_in_file(name)) is not None:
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
            hint = suggest_city(name)
            is_no_city = re.search(r"[\d/]", name) and not hint
            if scenario.network.laboratory or is_no_city or did_you_mean(name, tuple(known)):
                raise ValueError(unknown_name_message(name, "place", known))
            add = "; add a [[ground_station]] with name, latitude_deg and longitude_deg, or take a known city: "
            raise ValueError(f'no place is called "{name}"{hint or add + ", ".join(sorted(cities()))}')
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
    layout = _lay_out(scenario, before, to_run=to_run)
    drawn = _draw_faults(scenario, layout)
    episodes, outages = _schedule_faults(drawn, layout, to_run=to_run)

    begin("linking satellites" if has_satellites else "linking hosts")
    placement = layout.placement
    first_voters = len(placement.tables)
    committee_delays, all_delays = _delay_maps(drawn, placement.hosts, first_voters, layout.topology, outages)
    world = World(
        scenario=drawn,
        constellation=layout.constellation,
        topology=layout.topology,
        delays=committee_delays,
        all_delays=all_delays,
        committee_tables=tuple(placement.tables),
        directory=layout.directory,
        episodes=episodes,
        membership=placement.membership,
        groups=_number_host_groups(drawn, placement),
    )

    begin("finding routes")
    warnings = tuple(_find_warnings(world, written=scenario, to_run=to_run, of_routes=warn))
    return replace(world, scenario=_with_start(drawn, layout.constellation), warnings=warnings)


class _Layout(NamedTuple):
    """Where the satellites and hosts are. Its mistakes wait here, so that one error can list those of faults too."""

    constellation: Constellation | None
    topology: Topology | None
    """None without satellites. It may also be None if there are `link_mistakes`."""
    placement: Placement
    directory: Directory
    link_mistakes: list[Mistake]
    placement_mistakes: list[Mistake]


def _lay_out(scenario: Scenario, before: World | None, *, to_run: bool) -> _Layout:
    """Place the satellites, the hosts and the links. Raises ScenarioError for a mistake that allows no next step."""
    constellation, topology = _reusable_parts(scenario, before)
    if constellation is None:
        constellation = constellation_of(scenario, scenario.flown_s)

    link_mistakes = list(isl_mistakes(scenario, constellation))
    may_select_by_links = scenario.consensus.epochs or any(table.near for table in scenario.committee)
    if link_mistakes and may_select_by_links:
        raise scenario.error(link_mistakes)

    placement, placement_mistakes = place_hosts(scenario, constellation)
    if absent := list(absent_replica_mistakes(scenario, len(placement.hosts))):
        # A wrong placement may be why these replicas are absent, so it is reported in their place.
        raise scenario.error([*link_mistakes, *(placement_mistakes or absent)])
    if placement.membership is not None:  # only now is the number of hosts known
        check_needs(scenario, to_run=to_run, membership=placement.membership)

    directory = _build_directory(scenario, placement, constellation)
    if constellation is not None and topology is None and not link_mistakes:
        topology = Topology(constellation, stations_of(scenario), rules_of(scenario))
    return _Layout(constellation, topology, placement, directory, link_mistakes, placement_mistakes)


def _draw_faults(written: Scenario, layout: _Layout) -> Scenario:
    """Return the scenario with its faults' targets drawn. Raises ScenarioError with all mistakes, also the layout's."""
    directory = layout.directory
    isls = partial(_isls_at_start, layout.topology)
    lasers = Lasers(directory, layout.topology)

    mistakes = list(layout.link_mistakes)
    if not mistakes:  # these two checks need the links
        mistakes += draw_mistakes(written, directory, isls)
        mistakes += laser_mistakes(written, lasers)

    drawn = with_drawn_targets(written, directory, isls)
    drawn = with_lossy_lasers(drawn, lasers)

    mistakes += layout.placement_mistakes
    mistakes += dropped_satellite_mistakes(drawn, layout.constellation)
    mistakes += drawn_fault_mistakes(written, drawn, directory)
    mistakes += peer_mistakes(drawn, len(layout.placement.hosts))
    if mistakes:
        raise drawn.error(mistakes)
    return drawn


def _schedule_faults(
    scenario: Scenario, layout: _Layout, *, to_run: bool
) -> tuple[tuple[Episodes, ...], Sequence[Outage]]:
    """Return the periods in which each fault is active, and the outages that the routes must avoid."""
    # Faults on the leader are idle until a trial run has found the leaders; see `World.with_leaders`.
    leaderless = with_named_leaders(scenario, {})
    episodes = episodes_of(leaderless, layout.directory, layout.constellation, to_run=to_run)
    routed_episodes = episodes_for_routes(leaderless, layout.directory, layout.topology, episodes)
    return episodes, outages_of(scenario, routed_episodes)


def _number_host_groups(scenario: Scenario, placement: Placement) -> tuple[int, ...]:
    """Return the number of the `[[committee]]` table of each host that ever votes."""
    numbers = {id(table): number for number, table in enumerate(scenario.committee)}  # two tables may be equal
    return tuple(numbers[id(table)] for table in (*placement.tables, *placement.later_tables))


def _find_warnings(world: World, *, written: Scenario, to_run: bool, of_routes: bool) -> Iterator[RunWarning]:
    """Yield a new world's warnings, in the order in which they are printed.

    `written` is the scenario before its faults' targets were drawn. `of_routes` adds the warnings about routes and
    bookings, which can take long to find.
    """
    scenario = world.scenario
    yield from draw_warnings(written, scenario, world.directory, partial(_isls_at_start, world.topology))
    yield from lost_rate_warning(scenario, world.hosts)
    yield from leader_warnings(scenario, world.leaders)
    yield from file_warnings(scenario, with_traces=to_run or of_routes)
    if world.constellation is not None:
        yield from of_kind(Kind.SATELLITES, "shell", world.constellation.list_warnings(scenario.run_s))
        yield from plane_warnings(scenario, world.constellation)
    if world.topology is not None:
        yield from of_kind(Kind.SATELLITES, "shell.isl", world.topology.warnings)
    yield from key_warnings(scenario, to_run=to_run)
    network = world.network  # also without `of_routes`, because it refuses a model that lacks its transport
    yield from unnoticed_warnings(scenario, world.episodes)
    if not of_routes:
        return

    yield from booking_warnings(scenario, network.orbits)
    if world.hosts:
        outages = outages_of(scenario, world.episodes)  # only the run's own, without those before a window
        yield from route_warnings(
            scenario, world.delays, network, topology=world.topology, hosts=world.hosts, outages=outages
        )
    elif world.topology is not None:  # `quorbit sky` also shows a constellation that has no replicas
        yield from isl_limit_warning(scenario, world.topology, members=(), outages=())


def _with_start(scenario: Scenario, constellation: Constellation | None) -> Scenario:
    """Record the start time, which may come from the element sets, so that the run can be repeated."""
    return scenario if constellation is None else with_derived(scenario, start=constellation.start)


def _delay_maps(
    scenario: Scenario, hosts: Sequence[str], voters: int, topology: Topology | None, outages: Sequence[Outage]
) -> tuple[DelayMap, DelayMap]:
    """Build `World.delays` and `World.all_delays`. The first committee consists of the first `voters` hosts."""
    endpoints = [*hosts, *(client.at for client in scenario.client)]
    # A flood goes over all links, also those that lead to clients.
    receivers = None if scenario.network.dissemination == Flood.name else len(hosts)
    all_delays = build_delay_map(scenario, endpoints, topology, outages, receivers)
    if voters >= len(all_delays.endpoints):
        return all_delays, all_delays
    return Among(all_delays, voters), all_delays


def _isls_at_start(topology: Topology | None) -> IntArray:
    if topology is None:
        return np.empty((0, 2), dtype=np.int64)
    return topology.links_at(-topology.constellation.epoch.flown_s).isl


@_reporting_unreadable_tables()
def world_for(scenario: Scenario, world: World) -> World:
    """Reuse a built world for another scenario with the same network. Raises ValueError if the network differs.

    The seed must be the same, because it may determine the placement of replicas. Raises ScenarioError if the other
    scenario exceeds a limit.
    """
    load_scenario_protocol(scenario)  # as `build_world` does; the world of a stored run was built without it
    load_scenario_attacks(scenario)
    built = world.scenario
    wanted = _as_if_built(scenario, world)
    input_warnings = _input_warnings(wanted)
    has_same_warnings = input_warnings == _input_warnings(built)
    if wanted == built and wanted._origin == built._origin and has_same_warnings:
        return world

    _refuse_other_network(wanted, built)
    check_run_needs(scenario, world.membership)

    warnings = list(world.warnings)
    if not has_same_warnings:
        warnings = [*input_warnings, *without(warnings, *_INPUT_KINDS)]
    if _terms_of_delta(wanted) != _terms_of_delta(built):
        warnings = [*without(warnings, Kind.SHORT_DELTA), *short_delta_warning(wanted, world.delays)]
    world = replace(world, scenario=wanted, warnings=tuple(warnings))
    return world.with_leaders({}) if world.leaders else world  # another scenario may have other leaders


def _as_if_built(scenario: Scenario, world: World) -> Scenario:
    """Fill in what `build_world` would, if it gave `world`: the start time and the faults' drawn targets."""
    start = world.scenario.start if scenario.start is None else scenario.start
    dated = with_derived(scenario, start=start)
    drawn = with_drawn_targets(dated, world.directory, partial(_isls_at_start, world.topology))
    return with_lossy_lasers(drawn, Lasers(world.directory, world.topology))


def _input_warnings(scenario: Scenario) -> list[RunWarning]:
    """Return the warnings of the `_INPUT_KINDS`."""
    return [*scenario_warnings(scenario), *trace_warnings(scenario), *key_warnings(scenario)]


def _terms_of_delta(scenario: Scenario) -> tuple[object, ...]:
    """Return all that the warning about a short Δ depends on, apart from the network."""
    return scenario.consensus.delta_ms, derives_delta(scenario), delta_span(scenario)


def _refuse_other_network(wanted: Scenario, built: Scenario) -> None:
    """Raise ValueError if two scenarios differ in a key that shapes their world."""
    free_keys = set(_NON_NETWORK_KEYS)
    # The episodes of recurring faults, such as eclipses, and the epochs are planned for the run's duration.
    if any(fault.recurs for fault in built.fault) or built.consensus.epochs:
        free_keys.remove("duration_s")
    # A window that counts blocks inherits its links from the time before it, and one in seconds does not.
    if joins_flight(wanted) != joins_flight(built):
        free_keys.remove("duration_blocks")
    if wanted.consensus.epochs != built.consensus.epochs:
        free_keys.remove("consensus")

    shaping_keys = [key for key in Scenario.model_fields if key not in free_keys]
    if differing := [key for key in shaping_keys if getattr(wanted, key) != getattr(built, key)]:
        raise ValueError(
            f"this world was built for another scenario, which differs in {', '.join(differing)}; "
            "leave it out, or build one with build_world(scenario)"
        )


def _check_network_file(scenario: Scenario) -> None:
    """Raise TableError if `network.file`, which names the hosts, cannot be read."""
    network = scenario.network
    if network.contact_file is not None:
        read_contacts(network.contact_file, scenario.start)
    elif network.file is not None:
        network.matrix_reader(network.file)


def _reusable_parts(scenario: Scenario, before: World | None) -> tuple[Constellation | None, Topology | None]:
    """Return the (constellation, topology) of the earlier world `before`, for reuse in building `scenario`.

    A part is None if `scenario` needs a different one.
    """
    if before is None:
        return None, None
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
