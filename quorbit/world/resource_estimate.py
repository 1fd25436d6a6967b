"""Estimates the memory and CPU time that a scenario needs, and refuses scenarios that need too much.

The limits apply to these estimates, never to counts. After making the engine faster or smaller, update the constants
here, and larger scenarios will pass. The constants were measured on one core of a cloud server, as the growth of
`peak_rss_mb` and `cpu_s` with each quantity alone. Estimates err on the low side, so that no feasible run is refused.

A long run of an ordinary scenario may take days. An extreme value, such as a timeout of a microsecond, is nearly always
a mistake of units, so it is allowed only seconds of CPU time.
"""

import math
import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

import msgspec

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.membership import Membership
from quorbit.consensus.pace import Pace, pace_of
from quorbit.consensus.replica import AllToAll, Chained, Checkpoints, Lockstep, ProtocolFacts, TwoPaths
from quorbit.network.delivery.delay_models import MODELS
from quorbit.network.delivery.faults import NETWORK_FAULTS
from quorbit.network.space.constants import DAY_S
from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.network.spreading.shreds import ShredRules, Shreds
from quorbit.node.capacity import LIFT_LIMIT_HINT, LIMITS_VARIABLE, free_bytes
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario import Scenario
from quorbit.scenario.checks.epochs import EPOCHS
from quorbit.scenario.checks.protocol import PARAMETERS, load_scenario_protocol
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import ABSENT, Mistake, ScenarioError
from quorbit.scenario.name_lookup import Places, as_committee_table
from quorbit.scenario.network_keys import Walker
from quorbit.scenario.shared_parameters import shared_parameters
from quorbit.world.route_memory import PAIR_IN_ORBIT_BYTES, RouteUse, fibre_bytes, route_bytes

LONGEST_DAYS: Final = 7
LONGEST_EXTREME_S: Final = 5

_SATELLITE_BYTES, _SATELLITE_S = 1_400, 6e-6
_LINKS_BYTES = 1_700
"""Additional memory per satellite in the models with queues, which simulate each link."""
_CLIENT_BYTES, _CLIENT_PAIR_BYTES, _CLIENT_PAIR_IN_ORBIT_BYTES = 2_500, 10, 50
"""Memory per client, and for the delay and route of one pair of client and replica."""
_FOLLOWER_BYTES = 20_000
"""Memory for the host and state machine of one follower."""
_FOLLOWER_PAIR_BYTES = 8
"""Memory for the delay from one host to a follower. In orbit only the voters' routes are computed."""
_SEAT_BYTES, _SEAT_S = 8_000, 2e-3
"""Memory and time for one voter's part in one epoch: its handover, and what is kept for the result."""
_FAULT_BYTES = 2
"""Memory per network fault for each replica or client."""
_CONNECTION_BYTES, _SPARSE_CONNECTION_BYTES, _CONNECTION_OVER_LINKS_BYTES = 570, 32, 1_500
"""Memory for one connection of a transport: in general, if it carries only broadcast votes, and under `links`."""
_CONNECTION_OVER_FIBRE_BYTES = 1_100
"""The same for broadcast votes on fibre with queues, where each pair of replicas has a link of its own."""
_NODE_BYTES = 20_000_000
"""Private memory of one node process: 15 MB under the stepped clock, and 18 to 21 MB in real time."""
_FORK_SERVERS_BYTES = 110_000_000
"""Memory of the two fork servers, most of which their nodes share."""
_TIME_BYTES = 100
"""Memory for one time at which links or delays change."""
_CONTACT_BYTES, _CONTACT_S = 100, 1e-6
"""Memory and CPU time to find one satellite's contacts at one instant, under store-and-forward."""
_KEPT_LINKS_S: Final = 1e-5
"""CPU time per satellite to choose links that depend on the earlier ones."""
_CHOICE_S, _UPDATE_S = 2e-4, 1e-6
"""CPU time for one link reconfiguration and for one delay update."""
_SAMPLE_BYTES, _SAMPLED_SATELLITE_BYTES, _SAMPLE_S = 120, 16, 5e-5
"""Memory and time for one sample of a fault's condition."""
_CRASH_BYTES, _CRASH_S = 1_000, 1e-4
_TRANSACTION_BYTES, _TRANSACTION_S, _SUBMISSION_S = 8, 3.5e-8, 2e-6
"""Memory and time for a transaction of the workload, and time for one that a client submits."""
_ROW_BYTES = 70
"""Memory for a client's transaction in the table `transactions`."""
_APPLIED_BYTES, _APPLIED_S = 200, 5e-6
"""Memory and time at one replica for a transaction that an application executes, without the application's own."""
_BLOCK_BYTES, _HOLDER_BYTES = 600, 16
"""Memory for a block, and per replica for the times at which it received and committed the block."""
_SHRED_BYTES = 28
"""Memory for one replica's position in the broadcast tree of one shred."""
_DELIVERY_S = 5e-6
_REPEATED_S = 5.5e-5
"""CPU time per receiver of a message that is sent on a timer."""
_IN_WINDOW_S = 1e-6
"""CPU time per block for each other block that is in flight at the same time."""

_EXTREME_PERIOD_S = 1e-4
"""Timers and intervals that are shorter are extreme: a satellite flies less than a metre in this time."""
_EXTREME_CRASH_PERIOD_S, _EXTREME_RATE_PER_S, _EXTREME_WINDOW = 0.1, 1e7, 1_000
_DELAY_IN_ORBIT_S, _DELAY_WAITING_S, _SHORTEST_PACE_S = 0.01, 60.0, 0.001


@dataclass(frozen=True)
class Need:
    """An estimate of the memory and CPU time that a run needs because of one scenario setting."""

    path: KeyPath
    value: object
    what: str
    """What needs the resources, as a plural noun phrase for the error message, such as "1,584 satellites"."""
    memory_bytes: float = 0.0
    cpu_s: float = 0.0
    extreme: bool = False
    """True if no real system has such a value, so that `LONGEST_EXTREME_S` applies."""


class _HostCounts(NamedTuple):
    """The numbers of a run's hosts, or lower limits for them."""

    replicas: int
    """The hosts that are not only followers. With epochs, they are more than the voters of one epoch."""
    followers: int
    """The hosts that only follow the chain."""
    following: int
    """The hosts that receive each block without voting on it."""


class NoMemoryError(ScenarioError):
    """A scenario needs more memory than is free: it may run on another machine, or later on this one."""


def check_needs(
    scenario: Scenario,
    *,
    on_nodes: bool = False,
    to_run: bool = True,
    membership: Membership | None = None,
    environment: Mapping[str, str] = os.environ,
) -> None:
    """Raise `ScenarioError` if this machine lacks the memory or time for a scenario, unless QUORBIT_LIMITS=off.

    With `to_run=False`, only building the network is considered. `membership` gives the exact number of hosts, once
    the voters of each epoch and the followers have been chosen.
    """
    places = Places(scenario)
    hosts = _count_hosts(places, membership)
    needs = needs_of(scenario, on_nodes, membership) if to_run else _network_needs(scenario, places, hosts, RouteUse())
    require_resources(scenario, needs, environment)


def check_run_needs(scenario: Scenario, membership: Membership | None) -> None:
    """Check as `check_needs` does, but for a network that is built already, and whose memory is no longer free."""
    places = Places(scenario)
    require_resources(scenario, _run_needs(scenario, places, _count_hosts(places, membership)))


def processes_bytes(count: int) -> float:
    """Return the memory of `count` node processes and their fork servers, without that of their replicas."""
    return float(_FORK_SERVERS_BYTES + count * _NODE_BYTES) if count else 0.0


def check_processes(scenario: Scenario, count: int) -> None:
    """Raise `ScenarioError` if this machine lacks the memory for `count` node processes, unless QUORBIT_LIMITS=off."""
    require_resources(scenario, [Need(("committee",), ABSENT, f"{count:,} processes", processes_bytes(count))])


def require_resources(scenario: Scenario, needs: Iterable[Need], environment: Mapping[str, str] = os.environ) -> None:
    """Raise `ScenarioError` if this machine cannot meet the given needs, unless QUORBIT_LIMITS=off."""
    if environment.get(LIMITS_VARIABLE) == "off":
        return
    needs = list(needs)
    if mistakes := list(exceeded_limits(needs, free_bytes())):
        error = scenario.error(mistakes)
        if list(exceeded_limits(needs, math.inf)):  # it would take too long anywhere
            raise error
        raise NoMemoryError(error.problems, error.keys)


def exceeded_limits(needs: Iterable[Need], free: float) -> Iterator[Mistake]:
    """Yield a mistake for each resource estimate in `needs` that exceeds `free` bytes of memory or the time limit.

    If each estimate fits in memory but their sum does not, the largest estimate is reported.
    """
    needs = list(needs)
    large = [need for need in needs if need.memory_bytes > free]
    total_bytes, with_rest = sum_in_order(need.memory_bytes for need in needs), ""
    if not large and total_bytes > free:
        large = [max(needs, key=lambda need: need.memory_bytes)]
        with_rest = f" the whole scenario {_format_gigabytes(total_bytes)},"
    for need in large:
        needed = _format_gigabytes(need.memory_bytes)
        text = f"would need {needed} of memory,{with_rest} and {_format_gigabytes(free)} are free"
        yield Mistake(need.path, f"{need.what} {text}; {LIFT_LIMIT_HINT}", need.value)
    for need in needs:
        if need in large:
            continue
        if need.cpu_s > LONGEST_DAYS * DAY_S:
            text = f"{_format_count(need.cpu_s / DAY_S)} days of computing, and {LONGEST_DAYS} are allowed"
        elif need.extreme and need.cpu_s > LONGEST_EXTREME_S:
            allowed = f"{LONGEST_EXTREME_S} s are allowed for so extreme a value"
            text = f"{_format_count(math.ceil(need.cpu_s))} s of computing, and {allowed}"
        else:
            continue
        yield Mistake(need.path, f"{need.what} would take about {text}; {LIFT_LIMIT_HINT}", need.value)


def needs_of(scenario: Scenario, on_nodes: bool = False, membership: Membership | None = None) -> Iterator[Need]:
    """Yield memory and CPU estimates for each part of a scenario that could become too large for this machine.

    Set `on_nodes` if the run uses real processes, and therefore runs in real time.
    """
    places = Places(scenario)
    hosts = _count_hosts(places, membership)
    yield from _network_needs(scenario, places, hosts, _route_use(scenario))
    yield from _run_needs(scenario, places, hosts, on_nodes)


def _run_needs(scenario: Scenario, places: Places, hosts: _HostCounts, on_nodes: bool = False) -> Iterator[Need]:
    yield from _handover_needs(scenario, places.replicas)
    yield from change_needs(scenario, scenario.run_s)
    yield from _load_needs(scenario, places.replicas + hosts.following)
    yield from _batch_needs(scenario, places.replicas)
    if on_nodes and isinstance(scale := scenario.mqtt.time_scale, int | float) and scale > 1:
        what = f"{scenario.run_s:g} emulated seconds"
        yield Need(("mqtt", "time_scale"), scale, what, cpu_s=scenario.run_s * scale)
    protocol = load_scenario_protocol(scenario)
    parameters = msgspec.convert(shared_parameters(scenario), protocol.Parameters)
    yield from _message_needs(scenario, parameters, places.replicas, hosts.following)
    yield from _connection_needs(scenario, protocol.facts, places.replicas)
    if scenario.consensus.protocol in BUILT_IN:  # the costs of other protocols are unknown
        yield from _timer_needs(scenario, protocol.facts, parameters, places.replicas)
        yield from _window_needs(scenario, parameters)


def _network_needs(scenario: Scenario, places: Places, hosts: _HostCounts, use: RouteUse) -> Iterator[Need]:
    if not scenario.network.laboratory:
        yield from _world_needs(scenario, places, use.periods)
    yield from _committee_needs(scenario, places, hosts.replicas + hosts.followers, use)
    yield from _later_voter_needs(scenario, places, hosts.replicas)
    yield from _follower_needs(scenario, places, hosts)


def _world_needs(scenario: Scenario, places: Places, periods: int) -> Iterator[Need]:
    network = scenario.network
    each_bytes = _SATELLITE_BYTES + (_LINKS_BYTES if MODELS[network.model].queues else 0)
    for number, shell in enumerate(scenario.shell):
        if isinstance(shell, Walker):
            key = "planes" if shell.planes >= shell.satellites_per_plane else "satellites_per_plane"
            count = places.satellites(shell)
            what = f"{count:,} satellites"
            memory_bytes, cpu_s = float(count * each_bytes), count * _SATELLITE_S
            yield Need(("shell", number, key), getattr(shell, key), what, memory_bytes, cpu_s)
    is_kept = network.isl_terminals is not None or not all(isinstance(shell, Walker) for shell in scenario.shell)
    if is_kept and (earlier := scenario.flown_s / network.reconfiguration_interval_s):
        what = f"the {_format_count(earlier)} earlier reconfigurations that decide which links are kept"
        cpu_s = earlier * sum(map(places.satellites, scenario.shell)) * _KEPT_LINKS_S
        yield Need(("at_s",), scenario.at_s, what, cpu_s=cpu_s)
    if network.hybrid and scenario.shell:
        stations = len(scenario.ground_station)
        what = f"the fibre between {stations:,} stations"
        yield Need(("network", "hybrid"), True, what, float(fibre_bytes(stations, periods)))
    if network.store_and_forward and places.replicas:
        times = (max(scenario.run_s, DAY_S) + DAY_S) / max(network.reconfiguration_interval_s, 1e-9)
        satellites = sum(map(places.satellites, scenario.shell))
        what = f"the contacts of {satellites:,} satellites, found at {times:,.0f} times,"
        seen = satellites * times
        yield Need(("network", "store_and_forward"), True, what, seen * _CONTACT_BYTES, seen * _CONTACT_S)


def change_needs(scenario: Scenario, until_s: float, *, delays: bool = True) -> Iterator[Need]:
    """Estimate the memory and CPU time for recomputing the satellite links periodically until `until_s`.

    If `delays` is true, the periodic updates of link delays are estimated too.
    """
    if scenario.network.laboratory:
        return
    changes = [("reconfiguration_interval_s", "link reconfigurations", _CHOICE_S)]
    changes += [("update_interval_s", "delay updates", _UPDATE_S)] if delays else []
    for key, what, each_s in changes:
        interval_s = getattr(scenario.network, key)
        times, extreme = until_s / max(interval_s, 1e-9), interval_s < _EXTREME_PERIOD_S
        what = f"{_format_count(times)} {what}"
        yield Need(("network", key), interval_s, what, times * _TIME_BYTES, times * each_s, extreme)


def sampling_need(scenario: Scenario, number: int, satellites: int, samples: float) -> Need:
    """Estimate the memory and CPU time for finding when a fault's orbital condition, such as an eclipse, holds.

    `number` is the fault's index. The positions of `satellites` satellites are computed at `samples` times.
    """
    what = f"{_format_count(samples)} positions of {satellites:,} satellites in duration_s = {scenario.duration_s:g}"
    memory_bytes = samples * (_SAMPLE_BYTES + satellites * _SAMPLED_SATELLITE_BYTES)
    return Need(("fault", number, "during"), scenario.fault[number].during, what, memory_bytes, samples * _SAMPLE_S)


def crash_need(scenario: Scenario, number: int, crashes: float, exposed_s: float, to_run: bool) -> Need:
    """Estimate the memory and CPU time for simulating the `crashes` random crashes of the fault with index `number`.

    `exposed_s` is the fault's duration summed over its replicas. It is used to detect an implausibly high crash rate.
    """
    path, per_day = ("fault", number, "crashes_per_day"), scenario.fault[number].crashes_per_day
    extreme = to_run and exposed_s < crashes * _EXTREME_CRASH_PERIOD_S
    return Need(path, per_day, f"{_format_count(crashes)} crashes", crashes * _CRASH_BYTES, crashes * _CRASH_S, extreme)


def repetition_need(scenario: Scenario, number: int, every_s: float) -> Need:
    """Estimate the memory and CPU time for the windows of the fault with index `number`, which cost as crashes do."""
    windows, extreme = scenario.run_s / every_s, every_s < _EXTREME_PERIOD_S
    what = f"{_format_count(windows)} windows"
    return Need(("fault", number, "every_s"), every_s, what, windows * _CRASH_BYTES, windows * _CRASH_S, extreme)


def _committee_needs(scenario: Scenario, places: Places, hosts: int, use: RouteUse) -> Iterator[Need]:
    """Estimate the memory that grows with the committee size, most of it quadratically."""
    sizes = [places.members(block) for block in scenario.committee]
    if not sizes:
        return
    number, replicas, clients = sizes.index(max(sizes)), places.replicas, len(scenario.client)
    laboratory = scenario.network.laboratory
    what = f"the routes between {replicas:,} replicas"
    yield Need(("committee", number, "count"), sizes[number], what, float(route_bytes(scenario, replicas, use)))
    pair_bytes = _CLIENT_PAIR_BYTES if laboratory else _CLIENT_PAIR_IN_ORBIT_BYTES
    what = f"{clients:,} clients of {hosts:,} replicas"
    yield Need(("client",), ABSENT, what, float(clients * (_CLIENT_BYTES + hosts * pair_bytes)))
    faults = sum(fault.kind in NETWORK_FAULTS for fault in scenario.fault)
    what = f"{faults:,} faults of the network between {hosts:,} replicas"
    yield Need(("fault",), ABSENT, what, float(faults * (hosts + clients) * _FAULT_BYTES))


def _count_hosts(places: Places, membership: Membership | None) -> _HostCounts:
    """Count a run's hosts. Without `membership`, return lower limits, because the hosts are not chosen yet."""
    if places.draft.network.laboratory:  # every candidate gets a host
        return _HostCounts(places.candidates, places.followers, places.followers)
    if membership is not None:
        replicas = len(membership.terms)
        following = len(membership.follower_set.difference(membership.committees[0]))
        return _HostCounts(replicas, membership.hosts - replicas, following)
    # Tables may select the same satellites or stations, and also those of the voters.
    tables = map(as_committee_table, places.draft.follower)
    followers = max(0, max(map(places.members, tables), default=0) - places.replicas)
    return _HostCounts(places.replicas, followers, followers)


def _later_voter_needs(scenario: Scenario, places: Places, replicas: int) -> Iterator[Need]:
    """Estimate the memory for the hosts that epochs add to the first committee. `replicas` counts both kinds."""
    if (epochs := scenario.consensus.epochs) is None or replicas <= places.replicas:
        return
    pair_bytes = _FOLLOWER_PAIR_BYTES if scenario.network.laboratory else PAIR_IN_ORBIT_BYTES
    memory_bytes = float((replicas - places.replicas) * (_FOLLOWER_BYTES + replicas * pair_bytes))
    if scenario.network.laboratory:
        sizes = [places.members(table) for table in scenario.committee]
        path = ("committee", sizes.index(max(sizes)), "count")
        yield Need(path, max(sizes), f"{replicas:,} candidates and their routes", memory_bytes)
    else:
        what = f"the {replicas:,} replicas of all epochs and their routes"
        yield Need((*EPOCHS, "length_s"), epochs.length_s, what, memory_bytes)


def _handover_needs(scenario: Scenario, voters: int) -> Iterator[Need]:
    """Estimate the memory and CPU time for all changes of a committee of `voters` replicas."""
    if (epochs := scenario.consensus.epochs) is not None:
        count = scenario.run_s // epochs.length_s
        what, seats = f"{count:,.0f} handovers, each to {voters:,} voters,", count * voters
        yield Need((*EPOCHS, "length_s"), epochs.length_s, what, seats * _SEAT_BYTES, seats * _SEAT_S)


def _follower_needs(scenario: Scenario, places: Places, hosts: _HostCounts) -> Iterator[Need]:
    """Estimate the memory for the followers and for the routes to them."""
    if not (followers := hosts.followers):
        return
    sizes = [places.members(as_committee_table(table)) for table in scenario.follower]
    senders = hosts.replicas + (followers if scenario.network.laboratory else 0)
    memory_bytes = float(followers * (_FOLLOWER_BYTES + senders * _FOLLOWER_PAIR_BYTES))
    path = ("follower", sizes.index(max(sizes)), "count")
    yield Need(path, max(sizes), f"{followers:,} followers and their routes", memory_bytes)


def _load_needs(scenario: Scenario, replicas: int) -> Iterator[Need]:
    rates: dict[KeyPath, float | None] = {("workload",): scenario.workload.transactions_per_s}
    rates |= {("client", number): client.transactions_per_s for number, client in enumerate(scenario.client)}
    each_bytes, submission_s, size_bytes = _TRANSACTION_BYTES, _SUBMISSION_S, scenario.workload.transaction_bytes
    if scenario.application is not None:
        each_bytes += size_bytes + replicas * _APPLIED_BYTES
        submission_s += replicas * _APPLIED_S
    for path, rate in rates.items():
        count = (rate or 0.0) * _least_run_s(scenario)
        what, extreme = f"{_format_count(count)} transactions", (rate or 0.0) > _EXTREME_RATE_PER_S
        each_s, row_bytes = (_TRANSACTION_S, 0) if path == ("workload",) else (submission_s, _ROW_BYTES)
        yield Need((*path, "transactions_per_s"), rate, what, count * (each_bytes + row_bytes), count * each_s, extreme)


def _batch_needs(scenario: Scenario, replicas: int) -> Iterator[Need]:
    """Estimate the memory and CPU time for transaction batches, which every replica receives and acknowledges."""
    workload, batches = scenario.workload, scenario.workload.batches
    if batches is None:
        return
    of_clients = sum_in_order(each.transactions_per_s or 0.0 for each in scenario.client)
    rate = (workload.transactions_per_s or 0.0) + of_clients
    per_s = {
        "max_delay_ms": replicas * 1e3 / batches.max_delay_ms,
        "max_bytes": rate * workload.transaction_bytes / batches.max_bytes,
    }
    key = max(per_s, key=per_s.__getitem__)
    count = min(rate, per_s[key]) * _least_run_s(scenario)
    path, what = ("workload", "batches", key), f"{_format_count(count)} batches, each for {replicas:,} replicas,"
    yield Need(path, getattr(batches, key), what, count * _TRANSACTION_BYTES, count * 2 * replicas * _SUBMISSION_S)


def _message_needs(scenario: Scenario, parameters: object, replicas: int, followers: int) -> Iterator[Need]:
    """Estimate the cost of blocks and their messages, assuming at most one block per round trip."""
    network = scenario.network
    blocks = _least_run_s(scenario) / max(
        _pace(scenario, parameters).interval_s, 2 * _delay_s(scenario), _SHORTEST_PACE_S
    )
    held_bytes = blocks * (_BLOCK_BYTES + _HOLDER_BYTES * (replicas + followers))
    delivery_s = blocks * (replicas + followers) * _DELIVERY_S
    what = f"{blocks:,.0f} blocks" + (f", each for {followers:,} followers," if followers else "")
    yield Need(("duration_s",), scenario.duration_s, what, held_bytes, delivery_s)
    if network.dissemination == Gossip.name:
        gossip = network.rules(GossipRules)
        rounds = min(gossip.rounds, 1 + _least_run_s(scenario) * 1e9 / gossip.round_ns) if gossip.round_ns else 1
        what = f"{rounds:,.0f} rounds for each message"
        pushed_s = delivery_s * rounds * min(gossip.push, replicas)
        yield Need(("network", "gossip", "rounds"), gossip.rounds, what, cpu_s=pushed_s)
    if network.dissemination == Shreds.name:
        shreds = network.rules(ShredRules)
        key = "data" if shreds.data >= shreds.parity else "parity"
        count = shreds.data + shreds.parity
        what, memory_bytes = f"{count:,} shreds of a message", count * replicas * _SHRED_BYTES
        yield Need(("network", "shreds", key), getattr(shreds, key), what, memory_bytes, delivery_s * count)


def _connection_needs(scenario: Scenario, facts: ProtocolFacts, replicas: int) -> Iterator[Need]:
    """Estimate the memory for the TCP or QUIC connections that replicas open to agree on the first block."""
    network = scenario.network
    if network.transport.rules is None:
        return
    count, each_bytes, model = replicas, _CONNECTION_BYTES, MODELS[network.model]
    if network.dissemination == Gossip.name:
        gossip = network.rules(GossipRules)
        if gossip.peers_file is None:
            count *= min(gossip.peers, gossip.push + gossip.lazy, replicas - 1)
    elif isinstance(facts.shape, AllToAll | TwoPaths | Lockstep):
        count = replicas * (replicas - 1)
        each_bytes = _CONNECTION_OVER_FIBRE_BYTES if model.queues and not scenario.shell else _SPARSE_CONNECTION_BYTES
    if model.queues and not model.shortcuts:
        each_bytes = _CONNECTION_OVER_LINKS_BYTES
    what = f"{count:,} connections between {replicas:,} replicas"
    key, value = (
        (("model",), network.model) if network.has_own_transport else (("transport", "kind"), network.transport.kind)
    )
    yield Need(("network", *key), value, what, float(count * each_bytes))


def _least_sign_us(scenario: Scenario) -> float:
    return min(each.sign_us for each in scenario.group_computes or [scenario.compute])


def _timer_needs(scenario: Scenario, facts: ProtocolFacts, parameters: object, replicas: int) -> Iterator[Need]:
    """Estimate the CPU time for simulating extremely short timeouts or intervals.

    A timer is assumed to fire at most once in the time that a replica needs to sign a message.
    """
    consensus, sign_us, delay_s = scenario.consensus, _least_sign_us(scenario), _delay_s(scenario)
    signing_s = max(sign_us / 1e6, 1e-9)

    def repeated(path: KeyPath, value: object, what: str, period_s: float, messages: int) -> Iterator[Need]:
        if period_s < _EXTREME_PERIOD_S:
            times = _least_run_s(scenario) / max(period_s, signing_s)
            yield Need(
                path, value, f"{_format_count(times)} {what}", cpu_s=times * messages * _REPEATED_S, extreme=True
            )

    if facts.timeout_deltas is not None:
        key = "delta_ms" if consensus.timeout_ms is None else "timeout_ms"
        view_s = (consensus.timeout_ms or facts.timeout_deltas * consensus.delta_ms) / 1e3
        if view_s < delay_s:
            yield from repeated(("consensus", key), getattr(consensus, key), "timeouts", view_s, replicas**2)
    if isinstance(shape := load_scenario_protocol(scenario).facts_with(parameters).shape, Checkpoints):
        slot_s = shape.epoch_s(consensus.delta_ms) / shape.slots_per_epoch
        where = (*PARAMETERS, "slot_ms") if shape.slot_ms else ("consensus", "delta_ms")
        yield from repeated(where, shape.slot_ms or consensus.delta_ms, "slots", slot_s, replicas**2)
    if deltas := getattr(parameters, "standstill_deltas", 0):
        path, period_s = (*PARAMETERS, "standstill_deltas"), deltas * consensus.delta_ms / 1e3
        if 1e-9 / 2 < period_s < delay_s:  # less is rounded to 0, which means never
            yield from repeated(path, deltas, "standstills", period_s, replicas**2)
    for number, fault in enumerate(scenario.fault):
        if fault.behaviour == "amnesia" and (delay_ms := fault.values.get("delay_ms")) is not None:
            yield from repeated(("fault", number, "delay_ms"), delay_ms, "restarts", delay_ms / 1e3, replicas**2)
    pace = _pace(scenario, parameters)
    if facts.reverts and pace.key and pace.interval_s:
        value = getattr(parameters, pace.key)
        yield from repeated((*PARAMETERS, pace.key), value, "blocks", pace.interval_s, replicas**2)
    elif facts.responsive.startswith("yes") and _is_unpaced(scenario, parameters) and not (delay_s >= 1e-6 or sign_us):
        yield from repeated(("compute", "sign_us"), 0, "blocks on a network without delay", 2 * delay_s, replicas)


def _window_needs(scenario: Scenario, parameters: object) -> Iterator[Need]:
    """Estimate the memory and CPU time for a leader that proposes `parameters.window` blocks in each round trip."""
    window = getattr(parameters, "window", 1)
    if window == 1 or not _is_unpaced(scenario, parameters):
        return
    round_trips = _least_run_s(scenario) / max(3 * _delay_s(scenario), _SHORTEST_PACE_S)
    signed = _least_run_s(scenario) / max(_least_sign_us(scenario) / 1e6, 1e-9)
    blocks = max(window, min(window * round_trips, signed))
    what, cpu_s = (
        f"{_format_count(blocks)} blocks, {window:,} of them in flight at once,",
        blocks * window * _IN_WINDOW_S,
    )
    yield Need((*PARAMETERS, "window"), window, what, window * _BLOCK_BYTES, cpu_s, window > _EXTREME_WINDOW)


def _least_run_s(scenario: Scenario) -> float:
    """Return the time that is simulated. If the run counts blocks, assume one per round trip."""
    if scenario.duration_blocks is None:
        return scenario.run_s
    blocks_s = scenario.duration_blocks * max(2 * _delay_s(scenario), _SHORTEST_PACE_S)
    return min(scenario.run_s, blocks_s)


def _route_use(scenario: Scenario) -> RouteUse:
    protocol = load_scenario_protocol(scenario)
    parameters = msgspec.convert(shared_parameters(scenario), protocol.Parameters)
    run_s, block_s = _least_run_s(scenario), max(_pace(scenario, parameters).interval_s, _SHORTEST_PACE_S)
    period_s = max(scenario.network.reconfiguration_interval_s, block_s)
    return RouteUse(
        periods=max(1, math.ceil(run_s / period_s)),
        blocks=math.ceil(run_s / block_s),
        bounds_all_pairs=isinstance(protocol.facts.shape, AllToAll | Chained),
    )


def _pace(scenario: Scenario, parameters: object) -> Pace:
    return pace_of(load_scenario_protocol(scenario), parameters, scenario.consensus.delta_ms)


def _is_unpaced(scenario: Scenario, parameters: object) -> bool:
    """Return True if leaders propose as fast as they can, without waiting for a block interval or for transactions."""
    return _pace(scenario, parameters).interval_s < 1e-6 and getattr(parameters, "propose_empty", True)


def _delay_s(scenario: Scenario) -> float:
    """Estimate the one-way delay between replicas."""
    typical_ms = MODELS[scenario.network.model].typical_ms
    in_orbit_s = _DELAY_WAITING_S if scenario.network.store_and_forward else _DELAY_IN_ORBIT_S
    return in_orbit_s if typical_ms is None else typical_ms(*scenario.network.values_ms) / 1e3


def _format_gigabytes(size_bytes: float) -> str:
    return f"{size_bytes / 1e9:,.1f} GB" if size_bytes < 1e10 else f"{_format_count(size_bytes / 1e9)} GB"


def _format_count(count: float) -> str:
    return f"{count:,.0f}" if count < 1e18 else f"{count:.1e}"
