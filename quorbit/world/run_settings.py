"""Converts a scenario into the run configuration that hosts and channels use, with times in nanoseconds."""

import math
from collections.abc import Callable, Collection, Iterator
from copy import replace
from dataclasses import dataclass
from functools import cache, cached_property
from typing import TYPE_CHECKING, Any

import msgspec

from quorbit.consensus.byzantine import TIMEOUTS_PER_VIEW, Adversary, Schedule, declaration_of
from quorbit.consensus.epochs.participant import SyncRules
from quorbit.consensus.execution_on_arrival import can_execute_on_arrival
from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.forecast import NO_FORECAST
from quorbit.consensus.pace import Pace, pace_of
from quorbit.consensus.pacemaker import ViewTimer, epoch_ns
from quorbit.consensus.replica import Dag, Lockstep, ProtocolFacts, Replica, Term, leader_schedule
from quorbit.consensus.types import Committee, Planes, ReplicaId, View
from quorbit.network.delivery.channel_stack import ChannelConfig
from quorbit.network.delivery.faults import NETWORK_FAULTS, Blackhole, FaultSpec, Strike, Window
from quorbit.network.transport.connections import TransportConfig
from quorbit.node.cpu import Cpu
from quorbit.node.external.command import command_of
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.run_config import RunConfig
from quorbit.scenario import Fault, Scenario
from quorbit.scenario.fault_kinds import FAULTS, harm_of
from quorbit.scenario.features import Features, features_of
from quorbit.scenario.merge.default_network import least_give_up_s
from quorbit.scenario.merge.key_sources import is_given
from quorbit.scenario.merge.origin import FIRST_LEADER
from quorbit.scenario.mistakes import ScenarioError
from quorbit.scenario.quantities import milliseconds, seconds
from quorbit.scenario.shared_parameters import keys_of_parameter, shared_parameters
from quorbit.scenario.transport_keys import GIVE_UP_ROUND_TRIPS
from quorbit.world.client_settings import SubmissionRules, application_config_of, submission_rules_of
from quorbit.world.fault_effects import crashes_of, windows_down
from quorbit.world.fault_targets import victims_of
from quorbit.world.first_leader import FirstLeader
from quorbit.world.forecasts import Forecaster, endpoint_of
from quorbit.world.host_rates import host_limits_of
from quorbit.world.messaging_rules import MessagingRules, messaging_rules_of
from quorbit.world.slowest_route import scale_with_slowest_route
from quorbit.world.stakes import committee_with, format_stake

if TYPE_CHECKING:
    from quorbit.world.build import World

SLOWEST_TRANSFER_BITS_PER_S = 100e6
"""A new voter asks another host for the state if the transfer is slower than this. Each further attempt gets longer."""


@dataclass(frozen=True, eq=False)
class Setup:
    """Everything needed to start a run: the scenario with its network (`world`), the protocol, and derived settings."""

    world: World
    protocol: type[Replica]
    planned: World | None = None
    """The world as it was planned, if a served run has been cut short since. Forecasts remain those of the plan."""
    observed_down: list[tuple[tuple[int, int | None], ...]] | None = None
    """The downtimes in the traces of a finished run on real nodes, which replace the planned ones in `down`."""

    @property
    def scenario(self) -> Scenario:
        """The scenario to run. If it gave no `start` time, one has been derived from its satellites' orbital data."""
        return self.world.scenario

    @cached_property
    def facts(self) -> ProtocolFacts:
        """The protocol's declared properties, such as its fault tolerance, adjusted for the scenario's parameters."""
        return self.protocol.facts_with(protocol_parameters(self.scenario, self.protocol))

    @cached_property
    def pace(self) -> Pace:
        return scenario_pace(self.scenario, self.protocol)

    @cached_property
    def view_timer(self) -> ViewTimer:
        """The timer of the first view, which a long block interval may lengthen."""
        return view_timer_of(self.scenario, self.protocol)

    @cached_property
    def features(self) -> Features:
        """The optional simulation features, such as gossip or faults, that this run's scenario turns on."""
        return features_of(self.scenario)

    @cached_property
    def config(self) -> RunConfig:
        """The protocol and run settings that all replicas share."""
        config = run_config_of(self.world, self.protocol)
        if not (self.scenario.flown_s and self.facts.has_leaders) or is_given(self.scenario, FIRST_LEADER):
            return config
        return replace(config, first_leader=self.first_leader.choose())

    @cached_property
    def first_leader(self) -> FirstLeader:
        """The search for the leader with which a window begins."""
        committee, parameters = (
            committee_of(self.world, self.protocol),
            protocol_parameters(self.scenario, self.protocol),
        )

        @cache
        def leader_with(first: int) -> int | None:
            forecast = NO_FORECAST if self.forecaster is None else self.forecaster.forecast
            lead = leader_schedule(self.protocol, committee, forecast, parameters, first)
            try:
                return lead(committee, View(self.protocol.opening_view(committee)))
            except Exception:  # the run meets the same error in a handler, and reports it as the protocol's
                return None

        return FirstLeader(self.world, self.facts, committee, self.view_timer.length_ns, leader_with)

    @cached_property
    def messaging(self) -> MessagingRules:
        """The settings for how replicas send and broadcast messages. Losses and faults are in `config.conditions`."""
        return messaging_rules_of(self.world, self.features, self.facts)

    @cached_property
    def submissions(self) -> SubmissionRules | None:
        """The settings for client transactions, mempools and batches; None without clients and batches."""
        return submission_rules_of(self.scenario, self.facts, self.censored)

    @cached_property
    def censored(self) -> tuple[int, ...]:
        """The clients that Byzantine replicas attack. Clients are numbered after the replicas."""
        aimed = [each for each in self.config.adversaries if declaration_of(each.behaviour).aims_at == "clients"]
        return tuple(sorted({client for adversary in aimed for client in adversary.victims or ()}))

    @cached_property
    def down(self) -> list[tuple[tuple[int, int | None], ...]]:
        """For each replica, the periods in which it is down, as (begin, end) in ns. The end is None if it never
        restarts."""
        return list(_downtimes(self.world)) if self.observed_down is None else self.observed_down

    @cached_property
    def unplanned_down(self) -> list[tuple[int, Window]]:
        """The host and the window of each downtime on real nodes that no crash of the scenario began."""
        if self.observed_down is None:
            return []
        planned = crashes_of(self.world)
        return [
            (host, Window(begin_ns, end_ns))
            for host, downtimes in enumerate(self.observed_down)
            for begin_ns, end_ns in downtimes
            if not any(begin_ns in window for _, window in planned[host])
        ]

    @property
    def committee(self) -> Committee:
        """The size, stakes and quorum of the committee, which are the same in every epoch."""
        return self.config.committee

    @property
    def hosts(self) -> int:
        """The number of hosts: all replicas that ever vote, and all followers. Clients are numbered after them."""
        return self.config.hosts

    def view_name(self, view: int) -> str:
        return self.protocol.view_name(self.committee, view)

    @cached_property
    def forecaster(self) -> Forecaster | None:
        """The source of predicted delays and positions; None unless the protocol asks for them."""
        interval_s, horizon_s = self.facts.forecast_interval_s, self.facts.forecast_horizon_s
        return None if interval_s is None else Forecaster(self.planned or self.world, interval_s, horizon_s)

    @cached_property
    def terms(self) -> Callable[[int], Term]:
        """A function that gives the forecast and the leaders of each epoch's committee."""
        forecast = NO_FORECAST if self.forecaster is None else self.forecaster.forecast
        return self.config.terms(self.protocol, forecast, self._route_rate if self.world.network.hop_by_hop else None)

    def _route_rate(self, source: int, target: int, now_ns: int) -> int | None:
        """Return the bytes per second of a route's slowest link; None if there is no route, or no finite rate."""
        ns_per_byte: float = self.world.all_delays.at(now_ns).ns_per_byte.item(source, target)
        return round(1e9 / ns_per_byte) if ns_per_byte else None

    def proposers(self, view: int, epoch: int = 0) -> Collection[ReplicaId]:
        """Return the replicas that are allowed to propose blocks in a view."""
        return self.protocol.proposers(self.committee, view, self.terms(epoch).leaders)

    @cached_property
    def honest(self) -> frozenset[int]:
        """The replicas that are never Byzantine."""
        return frozenset(range(self.hosts)) - self.config.faulty


def run_config_of(world: World, protocol: type[Replica]) -> RunConfig:
    scenario = world.scenario
    _check_leaders(scenario, protocol)
    timeout_ms, folder = scenario.consensus.timeout_ms, scenario.consensus.protocol_folder
    crashes = any(FAULTS[fault.kind].stops_nodes for fault in scenario.active_faults)
    committee = committee_of(world, protocol)
    all_propose = isinstance(protocol.facts.shape, Dag)
    on_arrival = _executes_on_arrival(scenario, protocol)
    return RunConfig(
        protocol=str(scenario.consensus.protocol),
        command=command_of(scenario.consensus.protocol),
        protocol_folder=None if folder is None else str(folder),
        parameters=scenario.consensus.parameters,
        own_parameters=_own_parameters_of(world),
        committee=committee,
        delta_ns=milliseconds(scenario.consensus.delta_ms),
        timeout_ns=None if timeout_ms is None else milliseconds(timeout_ms),
        first_leader=scenario.consensus.first_leader,
        recent_voters=scenario.consensus.leaders == "recent_voters",
        keeps_leader=scenario.consensus.keeps_leader,
        seed=scenario.seed,
        duration_ns=seconds(scenario.run_s),
        transactions_per_s=scenario.workload.transactions_per_s or 0.0,
        transaction_bytes=scenario.workload.transaction_bytes,
        block_max_bytes=scenario.workload.block_limit_bytes(committee.n, all_propose=all_propose),
        full_blocks=scenario.workload.block_bytes is not None,
        signatures=scenario.compute.signatures,
        cpu=cpu_of(scenario, on_arrival=on_arrival),
        cpus=_cpus_of(world, on_arrival=on_arrival),
        conditions=replace(conditions_of(world), transport=_transport_of(world), host_limits=host_limits_of(world)),
        adversaries=adversaries_of(world, protocol),
        membership=world.membership,
        sync=None if world.membership is None else _sync_rules_of(world, protocol),
        application=application_config_of(scenario),
        downtimes=tuple(_downtimes(world)) if crashes else (),
    )


def _executes_on_arrival(scenario: Scenario, protocol: type[Replica]) -> bool:
    takes_time = any(each.execute_us for each in scenario.group_computes)
    return takes_time and scenario.compute.execute != "on_commit" and can_execute_on_arrival(protocol)


def slowest_bits_per_s(scenario: Scenario) -> float:
    """Return the lowest bit rate of the scenario's links."""
    network = scenario.network
    gbps = [network.terrestrial_rate_gbps, *map(network.free_isl_rate_of, scenario.shell)]
    gsl = [rates for each in scenario.ground_station for rates in (each.gsl_rate_mbps, network.gsl_rate_mbps)]
    mbps = [rate for rates in gsl if rates is not None for rate in (rates.up, rates.down) if rate is not None]
    mbps += scenario.own_uplinks_mbps
    return min([1e9 * rate for rate in gbps] + [1e6 * rate for rate in mbps], default=math.inf)


def retry_ns_of(scenario: Scenario, protocol: type[Replica]) -> int:
    """Return the time within which a host hears of a new final block, if the chain is healthy."""
    delta_ns = milliseconds(scenario.consensus.delta_ms)
    interval_s = sum_in_order(scenario_pace(scenario, protocol).waits_s.values())
    # A healthy chain grows at least once per block interval and view timeout, and a proof takes 2 Δ to arrive.
    return seconds(interval_s) + view_ns_of(scenario, protocol.facts) + 2 * delta_ns


def _sync_rules_of(world: World, protocol: type[Replica]) -> SyncRules:
    """Compute the timeouts and sizes with which non-voting hosts fetch the chain and prepare to join a committee."""
    scenario = world.scenario
    retry_ns, delta_ns = retry_ns_of(scenario, protocol), milliseconds(scenario.consensus.delta_ms)
    epochs = scenario.consensus.epochs
    rules = SyncRules(retry_ns=retry_ns, delta_ns=delta_ns)
    if epochs is None:
        return rules
    lead_ns, state_bytes = seconds(min(epochs.lead_s, epochs.length_s)), epochs.state_bytes or 0
    exchange_ns = 8 * delta_ns if state_bytes or scenario.application else 0
    return replace(
        rules,
        lead_ns=lead_ns,
        state_bytes=epochs.state_bytes,
        transfer_ns=exchange_ns + round(state_bytes * 8e9 / SLOWEST_TRANSFER_BITS_PER_S),
    )


def _check_leaders(scenario: Scenario, protocol: type[Replica]) -> None:
    """Raise `ScenarioError` if a protocol that was given as a class cannot choose leaders as the scenario asks."""
    leaders = scenario.consensus.leaders
    if leaders != "in_turn" and not protocol.facts.recent_voters:
        raise ScenarioError([f'consensus.leaders = "{leaders}": does not apply to {protocol.facts.name}'])


def _own_parameters_of(world: World) -> tuple[dict[str, Any], ...]:
    own = [table.parameters or {} for table in world.scenario.committee]
    return tuple(own[group] for group in world.groups) if any(own) else ()


def _cpus_of(world: World, *, on_arrival: bool) -> tuple[Cpu, ...]:
    tables = world.scenario.committee
    if all(table.compute is None for table in tables):
        return ()
    cpus = [cpu_of(world.scenario, group, on_arrival=on_arrival) for group in range(len(tables))]
    return tuple(cpus[group] for group in world.groups)


def cpu_of(scenario: Scenario, group: int | None = None, *, on_arrival: bool = False) -> Cpu:
    """Convert `[compute]`, or that of the `[[committee]]` table number `group`, to CPU costs in integers."""
    compute = scenario.compute if group is None else scenario.group_computes[group]
    assert compute.verification != "published", "loading a scenario replaces it"

    def rounded(cost_us: float | None) -> int:
        return round((cost_us or 0.0) * 1e3)

    return Cpu(
        sign_ns=rounded(compute.sign_us),
        verify_ns=rounded(compute.verify_us),
        signature_bytes=compute.signature_bytes,
        verification=compute.verification,
        batch_base_ns=rounded(compute.batch_base_us),
        batch_ns=rounded(compute.batch_us),
        aggregate_base_ns=rounded(compute.aggregate_base_us),
        aggregate_ns=rounded(compute.aggregate_us),
        hash_ps_per_byte=round(compute.hash_us_per_mb),  # the same number: 1e-6/1e6 s
        execute_ns=rounded(compute.execute_us),
        executes_on_arrival=on_arrival,
    )


def committee_of(world: World, protocol: type[Replica]) -> Committee:
    """Build the committee of a world's replicas, with the scenario's quorum or else the protocol's default.

    Raises `ScenarioError` if a single replica's stake is a quorum.
    """
    scenario = world.scenario
    parameters = protocol_parameters(scenario, protocol)
    facts = protocol.facts_with(parameters)
    planes = planes_of(world, getattr(parameters, "plane_size", None)) if facts.by_plane else ()
    committee = committee_with(world.weights, facts, scenario.consensus.quorum, planes)
    most = max(committee.stakes or [0])
    if most >= committee.quorum:
        most_of_all = " of ".join(format_stake(votes, committee) for votes in (most, committee.total))
        share = f"{most_of_all} votes, which are a quorum"
        raise ScenarioError([f"committee.weight: one replica has {share}; give it fewer, or the others more"])
    return replace(committee, seed=scenario.seed)


def planes_of(world: World, size: int | None = None) -> Planes:
    """Group the replicas by orbital plane, or into runs of `size` consecutive replicas if `size` is given.

    Returns () if there would be only one group, or only one replica in each group.
    """

    def plane_of(replica: int, endpoint: str) -> object:
        if size is not None:
            return replica // size
        place = endpoint_of(world, endpoint)
        # Outside any plane, replicas are grouped by endpoint.
        return endpoint if place.plane is None else (place.shell, place.plane)

    planes: dict[object, list[ReplicaId]] = {}
    for replica, endpoint in enumerate(world.delays.endpoints):
        planes.setdefault(plane_of(replica, endpoint), []).append(ReplicaId(replica))
    return tuple(map(tuple, planes.values())) if 1 < len(planes) < len(world.delays.endpoints) else ()


def protocol_parameters(scenario: Scenario, protocol: type[Replica]) -> Any:
    """Convert the parameters of all replicas to the protocol's `Parameters` struct, with defaults filled in."""
    return msgspec.convert(shared_parameters(scenario), protocol.Parameters)


def scenario_pace(scenario: Scenario, protocol: type[Replica]) -> Pace:
    return pace_of(protocol, protocol_parameters(scenario, protocol), scenario.consensus.delta_ms)


def epoch_length_ns(scenario: Scenario, facts: ProtocolFacts) -> int | None:
    """Return the length of a protocol's epochs in ns, or None unless the protocol advances on a fixed clock."""
    if not isinstance(facts.shape, Lockstep):
        return None
    timeout_ms = scenario.consensus.timeout_ms
    timeout_ns = None if timeout_ms is None else milliseconds(timeout_ms)
    assert facts.timeout_deltas is not None, "a lock-step protocol has epochs"
    parameters = protocol_parameters(scenario, load_protocol(scenario.consensus.protocol))
    return epoch_ns(timeout_ns, milliseconds(scenario.consensus.delta_ms), facts.timeout_deltas, parameters)


def conditions_of(world: World) -> ChannelConfig:
    """Collect the scenario's message loss, network faults and crashes into the settings for message delivery."""
    scenario = world.scenario
    faults = [
        _fault_spec(world, number, fault)
        for number, fault in enumerate(scenario.fault)
        if fault.kind in NETWORK_FAULTS and not fault.idle
    ]
    common = ChannelConfig(loss=scenario.network.loss, faults=tuple(faults))
    return world.network.channel_config(common, _downtimes(world))


def _transport_of(world: World) -> TransportConfig | None:
    """Build the settings for TCP or QUIC connections between replicas, or return None without connections."""
    # `quorbit emulate` does not use these settings.
    rules = world.scenario.network.transport.rules
    if rules is None:
        return None
    if world.scenario.flown_s:  # a lead-in would warm only the connections of its own few leaders
        rules = replace(rules, warm=True)
    rules = replace(rules, give_up_ns=give_up_s_of(world) * 1e9)
    return TransportConfig(rules, seconds(world.scenario.run_s), tuple(_downtimes(world)))


def give_up_s_of(world: World) -> float:
    """Return `network.transport.give_up_s`, or its default for the world's routes."""
    if written_s := world.scenario.network.transport.give_up_s:
        return written_s
    least_s = least_give_up_s(world.scenario)

    def default_s(slowest_ms: float) -> float:
        return max(least_s, GIVE_UP_ROUND_TRIPS * 2 * slowest_ms / 1e3)

    return scale_with_slowest_route(world, len(world.all_delays.endpoints), default_s, least_s)


def _downtimes(world: World) -> Iterator[tuple[tuple[int, int | None], ...]]:
    for crashes in crashes_of(world):
        yield tuple(windows_down(crashes))


def adversaries_of(world: World, protocol: type[Replica]) -> tuple[Adversary, ...]:
    round_ns = TIMEOUTS_PER_VIEW * protocol.facts.views_per_turn * view_timer_of(world.scenario, protocol).length_ns
    return tuple(
        adversary
        for number, fault in enumerate(world.scenario.fault)
        if fault.behaviour is not None
        for adversary in _adversaries(world, number, fault, round_ns)
    )


def view_ns_of(scenario: Scenario, facts: ProtocolFacts) -> int:
    """Return the timeout of the first view in ns, without room for the block interval; 0 if there are no views."""
    timeout_ms = scenario.consensus.timeout_ms
    if timeout_ms is not None:
        return milliseconds(timeout_ms)
    return round((facts.timeout_deltas or 0) * milliseconds(scenario.consensus.delta_ms))


def view_timer_of(scenario: Scenario, protocol: type[Replica], delta_ms: float | None = None) -> ViewTimer:
    """Return the timer of the first view, with the scenario's Δ or with `delta_ms`."""
    consensus = scenario.consensus
    if consensus.timeout_ms is not None:
        return ViewTimer(milliseconds(consensus.timeout_ms))
    parameters = protocol_parameters(scenario, protocol)
    deltas = protocol.facts_with(parameters).timeout_deltas or 0
    return ViewTimer.derive(protocol, parameters, milliseconds(delta_ms or consensus.delta_ms), deltas)


def leader_timeout(setup: Setup) -> tuple[str, float]:
    """Return the key that decides how long replicas wait for a leader, and its value in ms."""
    scenario, consensus = setup.scenario, setup.scenario.consensus
    for name in getattr(setup.protocol.Parameters, "replace_timeout", ())[:1]:
        if (value_ms := shared_parameters(scenario).get(name)) is not None:
            return " and ".join(keys_of_parameter(scenario, name)), value_ms
    if consensus.timeout_ms is None:
        return "consensus.delta_ms", consensus.delta_ms
    return "consensus.timeout_ms", consensus.timeout_ms


def _adversaries(world: World, number: int, fault: Fault, round_ns: int) -> Iterator[Adversary]:
    """Convert the Byzantine `fault` into `Adversary` settings, which say which replicas misbehave, how and when.

    `number` is the fault's index in the scenario. Replicas with identical time windows share one `Adversary`.
    """
    assert fault.behaviour is not None, "a byzantine fault has a behaviour"
    victims, schedule = fault.victim_names, None
    if fault.leaders is not None and fault.partitions is not None:
        schedule = Schedule(fault.leaders, fault.partitions, round_ns, fault.votes_reach or ())
    times: dict[int, list[tuple[int, int | None]]] = {}
    for episode in world.episodes[number]:
        for replica in sorted(episode.target.replicas):
            times.setdefault(replica, []).append((episode.window.begin_ns, episode.window.end_ns))
    together: dict[tuple[tuple[int, int | None], ...], list[int]] = {}
    for replica, windows in times.items():
        together.setdefault(tuple(windows), []).append(replica)
    for ((begin_ns, end_ns), *again_ns), replicas in together.items():
        yield Adversary(
            number=number,
            behaviour=fault.behaviour,
            replicas=tuple(sorted(replicas)),
            begin_ns=begin_ns,
            end_ns=end_ns,
            again_ns=tuple(again_ns),
            others=tuple(sorted(times.keys() - replicas)),
            victims=None if victims is None else tuple(sorted(victims_of(fault.behaviour, world.target(victims)))),
            delay_ns=milliseconds(fault.values["delay_ms"]) if "delay_ms" in fault.values else None,
            schedule=schedule,
            habits=fault.habits or (),
        )


def _fault_spec(world: World, number: int, fault: Fault) -> FaultSpec:
    if harm_of(fault.kind, fault.targets) == "relays":
        places = [
            Strike(window.begin_ns, window.end_ns, (), (), tuple(sorted(at.endpoints)), tuple(sorted(at.links)))
            for window, at in ((each.window, each.target) for each in world.episodes[number])
        ]
        # Links drop a transport's data in whole bursts, so a share of its packets is left to the connections.
        drops_some_packets = world.scenario.network.transport.rules is not None and fault.values.get("rate", 1) < 1
        if world.network.hop_by_hop and not drops_some_packets:
            return FaultSpec(number, Blackhole.name, tuple(places), fault.values)
        return FaultSpec(number, Blackhole.name, world.network.by_routes(places, len(world.hosts)), fault.values)
    return FaultSpec(
        number=number,
        kind=fault.kind,
        strikes=tuple(
            Strike(
                begin_ns=each.window.begin_ns,
                end_ns=each.window.end_ns,
                members=tuple(sorted(each.target.replicas | each.target.clients)),
                pairs=tuple(sorted(each.target.pairs)),
            )
            for each in world.episodes[number]
        ),
        values=fault.values,
    )
