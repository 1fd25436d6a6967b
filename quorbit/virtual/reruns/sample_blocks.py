"""Estimates stale rates from sample blocks: each host group's, and that of a chain with a few unlike miners.

A small miner may not even find a block in a short run. So a second, short simulation sends sample blocks from every
stratum of miners through the same network, and `bounds/stale_races.py` evaluates their delays.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec
import numpy as np

from quorbit.bounds.fork_rates import find_cut_off_miners, why_no_races
from quorbit.bounds.simulated_races import MiningRules
from quorbit.bounds.stale_races import NEVER_S, Losses, Samples, predict_losses
from quorbit.consensus.effects import Broadcast, Held, SetTimer
from quorbit.consensus.messages import GENESIS, Message, Payload
from quorbit.consensus.protocols.longest_chain import LongestChain, LongestChainParameters, Mined, mined
from quorbit.consensus.replica import Recovered, Replica
from quorbit.consensus.types import ReplicaId
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.stale_shares import ENOUGH_STALE
from quorbit.measure.throughput import FULL
from quorbit.network.arrays import SECOND_NS, BoolArray, FloatArray, IntArray
from quorbit.scenario.dishes import SLOT_S
from quorbit.virtual.assemble import assemble
from quorbit.virtual.reruns.sample_checks import are_crowded, are_lost, rests_on_few_samples, waits_for_cpus
from quorbit.virtual.reruns.sample_monitor import UNMONITORED, SampleMonitor, SamplesStoppedError
from quorbit.world.fault_windows import episodes_of
from quorbit.world.host_strata import has_rare_miners, stratify

if TYPE_CHECKING:
    from quorbit.measure.metrics import ConsensusMetrics
    from quorbit.network.spreading.reachability import Reachability
    from quorbit.result.model import Result
    from quorbit.world.build import World
    from quorbit.world.run_settings import Setup

SAMPLES: Final = 32
"""Number of sample blocks of each stratum."""
FEW_SAMPLES: Final = 12
"""The same where only the whole chain's rate is wanted."""
WIDER_SPACING: Final = 10
"""Samples that overlap are sent again, this many times as far apart."""
SAMPLED_SHARE: Final = 0.9
"""The part of the simulation in which samples are sent. The rest lets the last ones arrive."""
INTERMITTENT_SAMPLES: Final = 200
"""Number of sample blocks that the miners which lose contact share. Each of them gets at least `SAMPLES`."""
INTERMITTENT_S: Final = 86_400.0
"""The time over which such miners are sampled, since their passes differ over a day."""
MOST_INTERMITTENT_POWER: Final = 0.25
"""With more power than this out of contact, the other miners' chain no longer wins almost always."""
_EVENTS_PER_CHECK: Final = 20
"""Few, because on a moving network a single event may compute all routes."""


class _NoEstimateError(Exception):
    """Says why a few blocks, sampled or mined, do not give the stale rate."""

    def __init__(self, why: str, remedy: str = "count it in a longer run") -> None:
        super().__init__(why)
        self.remedy = remedy


class _Planned(NamedTuple):
    """A sample block: its time, its miner, and the share of all hash power that it stands for."""

    at_ns: int
    miner: int
    power: float


def with_predicted_losses(result: Result, setup: Setup, monitor: SampleMonitor) -> Result:
    """Return `result` with the rates of sample blocks, if its scenario asks for them or its own blocks are too few.

    If they are interrupted, the result is partial, and has no estimates.
    """
    own = result.consensus
    is_short = own.stale_rate.estimated is not None and has_rare_miners(setup, own.proposed_blocks)
    if is_short:
        result = _with_estimates(result, None, None)
    by_group = _asks_for_prediction(setup)
    if result.partial or not own.committed_blocks or not (by_group or is_short):
        return result
    try:
        rules = _checked_rules(result, setup)
    except _NoEstimateError as error:
        return _with_refusal(result, error, by_group=by_group)
    try:
        samples, losses = _sample_losses(result, setup, rules, monitor, by_group=by_group)
    except SamplesStoppedError:
        return _as_interrupted(result, by_group=by_group)
    except _NoEstimateError as error:  # the run's own blocks are no better
        return _with_refusal(_with_estimates(result, None, None), error, by_group=by_group)
    if not by_group:  # `predicted` remains the formula's
        return _with_estimates(result, *_rates_of_chain(samples, losses))
    return msgspec.structs.replace(result, consensus=_with_losses(own, samples, losses, np.array(setup.world.groups)))


def _checked_rules(result: Result, setup: Setup) -> MiningRules:
    """Return the settings that decide races. Raises `_NoEstimateError` if sample blocks would miss other causes."""
    if why := why_no_races(setup.scenario, setup.protocol):
        raise _NoEstimateError(why, remedy="")
    rules = _rules_of(setup)
    if rules is None:
        raise _NoEstimateError("the miners break ties in different ways", remedy="")
    if waits_for_cpus(result, setup, rules, _mean_payload(result)):
        raise _NoEstimateError("blocks queue at the miners' CPUs")
    return rules


def _sample_losses(
    result: Result, setup: Setup, rules: MiningRules, monitor: SampleMonitor, *, by_group: bool
) -> tuple[Samples, Losses]:
    strata, mines = stratify(setup, by_group=by_group), rules.power > 0
    count = SAMPLES if by_group else FEW_SAMPLES
    needed_s = count * _round_s(result, rules, strata)
    world = _sampled_world(setup.world, needed_s)
    intermittent = _find_intermittent(world, rules.power, monitor)
    if intermittent.any():
        world = _sampled_world(setup.world, INTERMITTENT_S, INTERMITTENT_S)
        intermittent |= _find_intermittent(world, rules.power, monitor)
    elif setup.scenario.client:
        world = _world_with_clients(setup.world, result, needed_s)
    if rules.power[intermittent].sum() > MOST_INTERMITTENT_POWER:
        raise _NoEstimateError("over a quarter of the power is out of contact at times", remedy="")

    def take_samples(world: World) -> Samples:
        planned = _schedule_samples(world, rules, strata, intermittent, count)
        return _send_samples(world, setup, planned, _mean_payload(result), mines, intermittent, monitor)

    samples = take_samples(world)
    if not intermittent.any() and are_crowded(samples, strata, mines):
        samples = take_samples(_with_wider_spacing(world))
    if are_lost(samples, mines & ~intermittent):
        raise _NoEstimateError("some blocks reach a miner very late or never")
    losses = predict_losses(samples, rules, intermittent, monitor.begin("evaluated", len(samples.miner)))
    groups = np.array(setup.world.groups)[samples.miner] if by_group else np.zeros_like(samples.miner)
    for group in np.unique(groups):  # only the rates that the result has must be precise
        own = (groups == group) & ~intermittent[samples.miner]
        if rests_on_few_samples(losses.stale[own], samples.power[own], strata[samples.miner[own]]):
            raise _NoEstimateError("it would rest on a few sample blocks, such as those that met an outage")
    return samples, losses


def _with_wider_spacing(world: World) -> World:
    if world.scenario.client:  # they may overload a link, and no spacing would then help
        raise _NoEstimateError("blocks queue behind one another and the clients' transactions")
    if _is_timed(world):
        raise _NoEstimateError("the run is too short to send sample blocks one after another", "lengthen it")
    return _sampled_world(world, WIDER_SPACING * world.scenario.duration_s)


def _schedule_samples(
    world: World, rules: MiningRules, strata: IntArray, intermittent: BoolArray, count: int
) -> list[_Planned]:
    planned = sorted(_plan_samples(rules.power, strata, intermittent, world.network.duration_ns, count))
    if not any(fault.of_dish for fault in world.scenario.fault):
        return planned
    in_slots = sorted(_across_dish_slots(planned, strata, rules))
    return [each for each in in_slots if each.at_ns < world.network.duration_ns]


def sample_stale_rates(result: Result, setup: Setup, count: int) -> dict[str, float]:
    """Predict each table's stale rate from about `count` sample blocks; empty if some block never reaches a miner.

    A few blocks are enough to compare two network models. The miners must stay in contact.
    """
    rules, groups = _rules_of(setup), np.array(setup.world.groups)
    assert rules is not None, "the run itself has predicted rates"
    duration_s, intermittent = rules.interval_s * count, np.zeros(setup.hosts, dtype=np.bool_)
    world = _sampled_world(setup.world, duration_s, duration_s)
    strata, mines = stratify(setup, by_group=True), rules.power > 0
    per_stratum = math.ceil(count * len(np.unique(groups[mines])) / len(np.unique(strata[mines])))
    planned = sorted(_plan_samples(rules.power, strata, intermittent, world.network.duration_ns, per_stratum))
    samples = _send_samples(world, setup, planned, _mean_payload(result), mines, intermittent, UNMONITORED)
    if are_lost(samples, mines):
        return {}
    shares = _with_losses(result.consensus, samples, predict_losses(samples, rules, intermittent), groups).by_committee
    return {name: rate for name, share in (shares or {}).items() if (rate := share.stale_rate.predicted)}


def count_samples(setup: Setup) -> int:
    """Return the number of sample blocks that follow a run, without those of miners that lose contact."""
    scenario, by_group = setup.scenario, _asks_for_prediction(setup)
    if why_no_races(scenario, setup.protocol):
        return 0
    blocks = scenario.duration_s / setup.config.parameters_of(0, setup.protocol).block_interval_s
    if not by_group and (scenario.active_faults or not has_rare_miners(setup, blocks)):
        return 0
    strata = stratify(setup, by_group=by_group)[np.array(setup.committee.weights) > 0]
    return (SAMPLES if by_group else FEW_SAMPLES) * len(np.unique(strata))


def _asks_for_prediction(setup: Setup) -> bool:
    if not issubclass(setup.protocol.Parameters, LongestChainParameters) or setup.config.adversaries:
        return False
    parameters = setup.config.parameters_of(0, setup.protocol)
    named = any(table.name or table.parameters for table in setup.scenario.committee)
    return bool(named or parameters.build_ms or parameters.slot_ms)


def _with_refusal(result: Result, error: _NoEstimateError, *, by_group: bool) -> Result:
    """Add a warning that says why there is no estimate. A run that has counted enough needs no remedy."""
    subject = "no host group's stale rate is estimated" if by_group else "the stale rate is not estimated"
    needs_remedy = error.remedy and result.consensus.stale_rate.count < ENOUGH_STALE
    warning = f"{subject}: {error}; {error.remedy}" if needs_remedy else f"{subject}: {error}"
    return msgspec.structs.replace(result, warnings=[*result.warnings, warning])


def _as_interrupted(result: Result, *, by_group: bool) -> Result:
    error = _NoEstimateError("the run was stopped after its own blocks, during the sample blocks", remedy="")
    refused = _with_refusal(_with_estimates(result, None, None), error, by_group=by_group)
    return msgspec.structs.replace(refused, partial=True)


def _rules_of(setup: Setup) -> MiningRules | None:
    """Collect the settings that decide races; None if the miners do not all break ties alike."""
    each = [setup.config.parameters_of(host, setup.protocol) for host in range(setup.hosts)]
    # A variant may have its own `Parameters`, without `build_ms` and `slot_ms`.
    each = [msgspec.convert(own, LongestChainParameters, from_attributes=True) for own in each]
    if len({own.tie_break for own in each}) > 1:
        return None
    weights, shared = np.array(setup.committee.weights), each[0]
    return MiningRules(
        power=weights / weights.sum(),
        build_s=np.array([own.build_ms / 1e3 for own in each]),
        interval_s=shared.block_interval_s,
        slot_s=shared.slot_ms / 1e3,
        fetch_s=setup.config.delta_ns / SECOND_NS,
        first_seen=shared.tie_break == "first_seen" and not shared.slot_ms,
        seed=setup.scenario.seed,
    )


def _round_s(result: Result, rules: MiningRules, strata: IntArray) -> float:
    """Return the time for one sample of each stratum, in which they queue behind one another no more than blocks do."""
    count, spread_ms = len(np.unique(strata[rules.power > 0])), result.propagation.t90_ms
    if count == 1 or spread_ms is None:
        return rules.interval_s
    gap_s = min(spread_ms.p50 / 1e3, rules.interval_s)
    return max(rules.interval_s, 2 * count * gap_s / SAMPLED_SHARE)  # all strata send within half a round


def _is_timed(world: World) -> bool:
    """Return True if faults, or listed contacts, delays or transactions, tie the samples to the run's own period."""
    scenario, network = world.scenario, world.scenario.network
    is_listed = (network.file and not world.delays.constant) or network.bookings
    has_trace = any(client.trace for client in scenario.client)
    return bool(is_listed) or has_trace or any(not fault.of_dish for fault in scenario.active_faults)


def _sampled_world(world: World, least_s: float, most_s: float = np.inf) -> World:
    """Return a world without transactions, and with a duration in these limits."""
    scenario = world.scenario
    workload = scenario.workload.model_copy(update={"transactions_per_s": 0.0})
    idle = replace(world, scenario=scenario.model_copy(update={"workload": workload, "client": ()}))
    return _with_duration(idle, min(max(scenario.duration_s, least_s), most_s))


def _world_with_clients(world: World, result: Result, duration_s: float) -> World:
    """Return a world in which sample blocks share the links with the clients' transactions, as mined ones do.

    No sample empties a mempool. So mempools have no limit, and clients send only as much as the run's mempools took.
    """
    scenario = world.scenario
    taken = 1 - result.workload.dropped.get(FULL, 0) / max(1, result.workload.submitted)
    clients = tuple(
        each.model_copy(update={"transactions_per_s": each.transactions_per_s and taken * each.transactions_per_s})
        for each in scenario.client
        if taken
    )
    workload = scenario.workload.model_copy(update={"mempool_max_bytes": None})
    loaded = replace(world, scenario=scenario.model_copy(update={"workload": workload, "client": clients}))
    return _with_duration(loaded, duration_s)


def _with_duration(world: World, duration_s: float) -> World:
    if _is_timed(world):
        return world
    scenario = world.scenario.model_copy(update={"duration_s": duration_s})
    return replace(world, scenario=scenario, episodes=episodes_of(scenario, world.directory, world.constellation))


def _mean_payload(result: Result) -> Payload:
    count, size_bytes = (round(np.mean(result.blocks[name].to_numpy())) for name in ("transactions", "payload_bytes"))
    return Payload(0, count, size_bytes)


def _times_ns(count: int, duration_ns: int, phase: float) -> list[int]:
    """Return `count` evenly spaced times, of which the first is at the share `phase` of their spacing."""
    return [round((part + phase) * SAMPLED_SHARE * duration_ns / count) for part in range(count)]


def _find_intermittent(world: World, power: FloatArray, monitor: SampleMonitor) -> BoolArray:
    times_ns = _times_ns(SAMPLES, world.network.duration_ns, 0.25)
    return find_cut_off_miners(world, power, monitor.checking(times_ns))


def _plan_samples(
    power: FloatArray, strata: IntArray, intermittent: BoolArray, duration_ns: int, per_stratum: int
) -> Iterator[_Planned]:
    """Yield the sample blocks of each stratum, from its miners by their power, and of each intermittent one."""
    steady = np.where(intermittent, 0.0, power)
    mining = np.unique(strata[steady > 0]).tolist()
    for number, stratum in enumerate(mining):
        ends = np.cumsum(np.where(strata == stratum, steady, 0.0))
        miners = np.searchsorted(ends, (np.arange(per_stratum) + 0.5) * ends[-1] / per_stratum).tolist()
        times_ns = _times_ns(per_stratum, duration_ns, 0.25 + number / len(mining) / 2)
        yield from (_Planned(*sample, ends[-1] / per_stratum) for sample in zip(times_ns, miners, strict=True))
    lone = np.flatnonzero(intermittent).tolist()
    for number, miner in enumerate(lone):
        count = max(SAMPLES, INTERMITTENT_SAMPLES // len(lone))
        times_ns = _times_ns(count, duration_ns, (number + 0.4) / len(lone))
        yield from (_Planned(at_ns, miner, power[miner] / count) for at_ns in times_ns)


def _across_dish_slots(planned: Sequence[_Planned], strata: IntArray, rules: MiningRules) -> Iterator[_Planned]:
    """Move each stratum's samples to evenly spaced times within a dish's slot, so that a fair share meets its gap."""
    counts, seen = Counter(int(strata[each.miner]) for each in planned), Counter[int]()
    for each in planned:
        stratum = int(strata[each.miner])
        at_s = SLOT_S * (each.at_ns / SECOND_NS // SLOT_S + (seen[stratum] + 0.5) / counts[stratum])
        seen[stratum] += 1
        if rules.slot_s:  # a block is then published at a fixed time within the chain's own slot
            at_s = at_s // rules.slot_s * rules.slot_s + float(rules.build_s[each.miner])
        # Each sample keeps an instant of its own, since blocks are matched with samples by their order.
        yield each._replace(at_ns=round(at_s * SECOND_NS) + seen.total())


def _send_samples(
    world: World,
    setup: Setup,
    planned: Sequence[_Planned],
    payload: Payload,
    mines: BoolArray,
    intermittent: BoolArray,
    monitor: SampleMonitor,
) -> Samples:
    """Simulate the spread of the sample blocks. One that never arrives takes `NEVER_S`."""
    times_ns: dict[int, list[int]] = defaultdict(list)
    for each in planned:
        times_ns[each.miner].append(each.at_ns)
    machine, end_ns = assemble(world, _sender_of(setup.protocol, times_ns, payload)), world.network.duration_ns
    block_log = machine.watch.block_log
    advance = monitor.begin("sent", len(planned))
    while machine.clock.run(end_ns, _EVENTS_PER_CHECK):
        advance(len(block_log.blocks))
    at_ns, miner, power = map(np.array, zip(*planned, strict=True))
    missing = block_log.held_ns == NOT_YET
    delay_s = np.where(missing, NEVER_S, (block_log.held_ns - block_log.proposed_ns[:, None]) / SECOND_NS)
    if intermittent.any() and (mesh := machine.messaging.mesh) is not None:
        # Sample blocks form no chain, so no tip announces them when their miner reconnects.
        usual_s = np.median(delay_s[~intermittent[miner]], axis=0)
        for sample in monitor.checking(np.flatnonzero(intermittent[miner]).tolist()):
            sent = planned[sample]
            if wait_s := _wait_for_contact_s(mesh.reachability, sent, mines & ~intermittent, end_ns):
                delay_s[sample] = np.minimum(delay_s[sample], wait_s + usual_s)
    delay_s = np.minimum(NEVER_S, delay_s + _execution_s(setup, payload, miner))
    return Samples(miner, at_ns / SECOND_NS, delay_s, power)


def _execution_s(setup: Setup, payload: Payload, miners: IntArray) -> FloatArray:
    """Return the time for which each host executes the samples of `miners` on arrival, indexed [sample, host].

    Relaying does not wait for it, so it adds to a delay once. Simulated, it would make samples queue that are sent
    more often than blocks are mined.
    """
    costs = (setup.config.cpu_of(host).block_cost(payload.size_bytes, payload.count) for host in range(setup.hosts))
    each_s = np.array([cost.on_arrival_ns / SECOND_NS for cost in costs])
    return np.where(miners[:, None] == np.arange(setup.hosts), 0.0, each_s)


def _wait_for_contact_s(reachability: Reachability, sample: _Planned, steady: BoolArray, end_ns: int) -> float:
    """Return the time from a sample until its miner can reach one of the `steady` miners."""
    at_ns = sample.at_ns
    while at_ns <= end_ns and reachability.separated(at_ns)[sample.miner, steady].all():
        at_ns = reachability.next_edge_ns(at_ns)
    return (at_ns - sample.at_ns) / SECOND_NS if at_ns <= end_ns else NEVER_S


def _sender_of(protocol: type[Replica], times_ns: Mapping[int, Sequence[int]], payload: Payload) -> type[Replica]:
    """Return a protocol in which each replica publishes blocks at its given times, and reports those that arrive."""

    class SampleSender(Replica):
        facts, Parameters, messages = LongestChain.facts, protocol.Parameters, (Mined,)

        def on_start(self, recovered: Recovered) -> None:
            own_ns = times_ns.get(self.me, ())
            self.emit(*(SetTimer(str(number), at_ns) for number, at_ns in enumerate(own_ns, start=1)))

        def on_timer(self, timer: str) -> None:
            self.emit(Broadcast(mined(GENESIS, self.me, int(timer), payload)))

        def on_message(self, sender: ReplicaId, message: Message) -> None:
            assert isinstance(message, Mined), "nothing else is sent"
            self.emit(Held(message.block))

    return SampleSender


def _rates_of_chain(samples: Samples, losses: Losses) -> tuple[float, float]:
    """Return the stale rate and the fork rate."""
    stale = float(np.average(losses.stale, weights=samples.power))
    return stale, min(1.0, losses.forks_per_stale_block * stale / (1 - stale))


def _with_estimates(result: Result, stale: float | None, forks: float | None) -> Result:
    change, found = msgspec.structs.replace, result.consensus
    stale_rate, fork_rate = change(found.stale_rate, estimated=stale), change(found.fork_rate, estimated=forks)
    return change(result, consensus=change(found, stale_rate=stale_rate, fork_rate=fork_rate))


def _with_losses(found: ConsensusMetrics, samples: Samples, losses: Losses, groups: IntArray) -> ConsensusMetrics:
    """Return the metrics `found` with the predicted rates of the whole committee, and of each table that mines."""
    change = msgspec.structs.replace
    shares = dict(found.by_committee or {})
    for table, (name, share) in enumerate(shares.items()):
        if (own := groups[samples.miner] == table).any():
            stale, held_up = (
                float(np.average(each[own], weights=samples.power[own])) for each in (losses.stale, losses.held_up)
            )
            rate = change(share.stale_rate, predicted=stale, estimated=stale)
            shares[name] = change(share, stale_rate=rate, out_of_contact=held_up or None)
    stale, forks = _rates_of_chain(samples, losses)
    return change(
        found,
        by_committee=shares,
        stale_rate=change(found.stale_rate, predicted=stale, estimated=stale),
        fork_rate=change(found.fork_rate, predicted=forks, estimated=forks),
    )
