"""Predicts each host group's stale rate, which is too small to count in a short run.

A small miner may not even find a block in such a run. So a second, short simulation sends sample blocks from every
table through the same network, and `bounds/stale_races.py` evaluates their delays.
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
from quorbit.consensus.messages import GENESIS, Message
from quorbit.consensus.protocols.longest_chain import LongestChain, LongestChainParameters, Mined, mined
from quorbit.consensus.replica import Recovered, Replica
from quorbit.consensus.types import ReplicaId
from quorbit.measure.block_log import NOT_YET
from quorbit.network.arrays import SECOND_NS, BoolArray, FloatArray, IntArray
from quorbit.scenario.dishes import SLOT_S
from quorbit.virtual.assemble import assemble
from quorbit.world.fault_windows import episodes_of
from quorbit.world.host_rates import uplinks_gbps

if TYPE_CHECKING:
    from quorbit.measure.metrics import ConsensusMetrics
    from quorbit.network.spreading.reachability import Reachability
    from quorbit.result.model import Result
    from quorbit.world.build import World
    from quorbit.world.run_settings import Setup

SAMPLES: Final = 32
"""Number of sample blocks of each table."""
SIMILAR_RATES: Final = 4
"""Link rates that count as similar differ by less than this factor."""
SAMPLED_SHARE: Final = 0.9
"""The part of the simulation in which samples are sent. The rest lets the last ones arrive."""
INTERMITTENT_SAMPLES: Final = 200
"""Number of sample blocks that the miners which lose contact share. Each of them gets at least `SAMPLES`."""
INTERMITTENT_S: Final = 86_400.0
"""The time over which such miners are sampled, since their passes differ over a day."""
MOST_INTERMITTENT_POWER: Final = 0.25
"""With more power than this out of contact, the other miners' chain no longer wins almost always."""
MOST_SAMPLING_ERROR: Final = 0.25
"""The largest standard error, as a share of a table's rate, with which that rate is still predicted."""
MOST_EXECUTION_WAIT: Final = 0.1
"""The share of a block's mean delay that it may wait for the execution of others. Sample blocks are not executed."""


class _Planned(NamedTuple):
    """A sample block: its time, its miner, and the share of all hash power that it stands for."""

    at_ns: int
    miner: int
    power: float


def with_predicted_losses(result: Result, setup: Setup) -> Result:
    """Return `result` with predicted stale rates, if its scenario names a table or has `build_ms` or `slot_ms`."""
    if result.partial or not result.consensus.committed_blocks or not _asks_for_prediction(setup):
        return result
    if why := why_no_races(setup.scenario, setup.protocol):
        return _without_prediction(result, why)
    rules, groups = _rules_of(setup), np.array(setup.world.groups)
    if rules is None:
        return _without_prediction(result, "the miners break ties in different ways")
    if _waits_for_execution(result, setup, rules):
        return _without_prediction(result, "blocks wait while earlier ones are executed; count it in a longer run")
    world = _sampled_world(setup.world, result, _sampling_time_s(result, rules, groups))
    intermittent = _find_intermittent(world, rules.power)
    if intermittent.any():
        world = _sampled_world(setup.world, result, INTERMITTENT_S, INTERMITTENT_S)
        intermittent |= _find_intermittent(world, rules.power)
    if rules.power[intermittent].sum() > MOST_INTERMITTENT_POWER:
        return _without_prediction(result, "over a quarter of the power is out of contact at times")
    planned = sorted(_plan_samples(rules.power, groups, intermittent, world.network.duration_ns))
    if any(fault.of_dish for fault in world.scenario.fault):
        in_slots = sorted(_across_dish_slots(planned, groups, rules))
        planned = [each for each in in_slots if each.at_ns < world.network.duration_ns]
    samples = _send_samples(world, planned, rules.power > 0, intermittent)
    if samples is None:
        return _without_prediction(result, "some blocks never reach a miner")
    losses = predict_losses(samples, rules, intermittent)
    steady = ~intermittent[samples.miner]
    if _rests_on_few_samples(losses.stale[steady], groups[samples.miner[steady]]):
        why = "it would rest on a few sample blocks, such as those that met an outage; count it in a longer run"
        return _without_prediction(result, why)
    return msgspec.structs.replace(result, consensus=_with_losses(result.consensus, samples, losses, groups))


def sample_stale_rates(result: Result, setup: Setup, count: int) -> dict[str, float]:
    """Predict each table's stale rate from about `count` sample blocks; empty if some block never reaches a miner.

    A few blocks are enough to compare two network models. The miners must stay in contact.
    """
    rules, groups = _rules_of(setup), np.array(setup.world.groups)
    assert rules is not None, "the run itself has predicted rates"
    duration_s, intermittent = rules.interval_s * count, np.zeros(setup.hosts, dtype=np.bool_)
    world = _sampled_world(setup.world, result, duration_s, duration_s)
    strata, mines = _stratify(world), rules.power > 0
    per_stratum = math.ceil(count * len(np.unique(groups[mines])) / len(np.unique(strata[mines])))
    planned = sorted(_plan_samples(rules.power, strata, intermittent, world.network.duration_ns, per_stratum))
    samples = _send_samples(world, planned, mines, intermittent)
    if samples is None:
        return {}
    shares = _with_losses(result.consensus, samples, predict_losses(samples, rules, intermittent), groups).by_committee
    return {name: rate for name, share in (shares or {}).items() if (rate := share.stale_rate.predicted)}


def _stratify(world: World) -> IntArray:
    """Return each host's stratum: a number that it shares with the hosts of its table that have similar link rates.

    A few samples of a whole table would miss its one slow host, or give it far too much weight.
    """
    down_mbps = {f"gs/{each.name}": getattr(each.gsl_rate_mbps, "down", None) for each in world.scenario.ground_station}
    downlinks_mbps = [down_mbps.get(host) or math.inf for host in world.hosts]
    hosts = len(world.groups)
    rates = np.array([uplinks_gbps(world)[:hosts], downlinks_mbps[:hosts]])
    kinds = np.vstack([world.groups, np.floor(np.log(rates) / np.log(SIMILAR_RATES))])
    return np.unique(kinds, axis=1, return_inverse=True)[1].reshape(-1)


def count_samples(setup: Setup) -> int:
    """Return the number of sample blocks that follow a run, without those of miners that lose contact."""
    if not _asks_for_prediction(setup) or why_no_races(setup.scenario, setup.protocol):
        return 0
    return SAMPLES * sum(any(table.weights) for table in setup.scenario.committee)


def _asks_for_prediction(setup: Setup) -> bool:
    if not issubclass(setup.protocol.Parameters, LongestChainParameters) or setup.config.adversaries:
        return False
    parameters = setup.config.parameters_of(0, setup.protocol)
    named = any(table.name or table.parameters for table in setup.scenario.committee)
    return bool(named or parameters.build_ms or parameters.slot_ms)


def _without_prediction(result: Result, why: str) -> Result:
    return msgspec.structs.replace(
        result, warnings=[*result.warnings, f"no host group's stale rate is estimated: {why}"]
    )


def _rules_of(setup: Setup) -> MiningRules | None:
    """Collect the settings that decide races; None if the miners do not all break ties alike."""
    each = [setup.config.parameters_of(host, setup.protocol) for host in range(setup.hosts)]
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


def _waits_for_execution(result: Result, setup: Setup, rules: MiningRules) -> bool:
    transactions = np.mean(result.blocks["transactions"].to_numpy())
    each_ns = np.array([setup.config.cpu_of(host).execute_ns for host in range(setup.hosts)])
    execution_s = transactions * each_ns[rules.power > 0].max() / SECOND_NS
    # A block finds a CPU busy for this share of the time, and then waits for half an execution, at either end.
    wait_s = execution_s / rules.interval_s * execution_s
    delay_s = (result.propagation.mean_weighted_ms or 0.0) / 1e3 + rules.build_s.mean()
    return bool(wait_s > MOST_EXECUTION_WAIT * delay_s)


def _sampling_time_s(result: Result, rules: MiningRules, groups: IntArray) -> float:
    """Return the time in which to send the samples, so that they queue behind one another no more than blocks do."""
    tables, spread_ms = len(np.unique(groups[rules.power > 0])), result.propagation.t90_ms
    if tables == 1 or spread_ms is None:
        return SAMPLES * rules.interval_s
    gap_s = min(spread_ms.p50 / 1e3, rules.interval_s)
    round_s = 2 * tables * gap_s / SAMPLED_SHARE  # all tables send within half a round
    return SAMPLES * max(rules.interval_s, round_s)


def _sampled_world(world: World, result: Result, least_s: float, most_s: float = np.inf) -> World:
    """Return the world for the samples: with blocks of the run's mean size, and a duration in these limits."""
    scenario, workload = world.scenario, world.scenario.workload
    if workload.block_bytes is None:
        size_bytes = round(np.mean(result.blocks["payload_bytes"].to_numpy()))
        sizes = {"block_bytes": size_bytes, "block_max_bytes": size_bytes} if size_bytes else {}
        workload = workload.model_copy(update={"transactions_per_s": 0.0, "block_bytes_of": None, **sizes})
    # Faults and listed contacts or delays belong to the run's own period.
    listed = (scenario.network.file and not world.delays.constant) or scenario.network.bookings
    timed = listed or any(not fault.of_dish for fault in scenario.active_faults)
    duration_s = scenario.duration_s if timed else min(max(scenario.duration_s, least_s), most_s)
    changed = {"workload": workload, "client": (), "duration_s": duration_s}
    scenario = scenario.model_copy(update=changed)
    episodes = world.episodes if timed else episodes_of(scenario, world.directory, world.constellation)
    return replace(world, scenario=scenario, episodes=episodes)


def _times_ns(count: int, duration_ns: int, phase: float) -> list[int]:
    """Return `count` evenly spaced times, of which the first is at the share `phase` of their spacing."""
    return [round((part + phase) * SAMPLED_SHARE * duration_ns / count) for part in range(count)]


def _find_intermittent(world: World, power: FloatArray) -> BoolArray:
    return find_cut_off_miners(world, power, _times_ns(SAMPLES, world.network.duration_ns, 0.25))


def _plan_samples(
    power: FloatArray, groups: IntArray, intermittent: BoolArray, duration_ns: int, per_table: int = SAMPLES
) -> Iterator[_Planned]:
    """Yield the sample blocks of each table, from miners in proportion to their power, and of each intermittent one."""
    steady = np.where(intermittent, 0.0, power)
    tables = np.unique(groups[steady > 0]).tolist()
    for number, table in enumerate(tables):
        ends = np.cumsum(np.where(groups == table, steady, 0.0))
        miners = np.searchsorted(ends, (np.arange(per_table) + 0.5) * ends[-1] / per_table).tolist()
        times_ns = _times_ns(per_table, duration_ns, 0.25 + number / len(tables) / 2)
        yield from (_Planned(*sample, ends[-1] / per_table) for sample in zip(times_ns, miners, strict=True))
    lone = np.flatnonzero(intermittent).tolist()
    for number, miner in enumerate(lone):
        count = max(SAMPLES, INTERMITTENT_SAMPLES // len(lone))
        times_ns = _times_ns(count, duration_ns, (number + 0.4) / len(lone))
        yield from (_Planned(at_ns, miner, power[miner] / count) for at_ns in times_ns)


def _across_dish_slots(planned: Sequence[_Planned], groups: IntArray, rules: MiningRules) -> Iterator[_Planned]:
    """Move each table's samples to evenly spaced times within a dish's slot, so that the right share meets its gap."""
    counts, seen = Counter(int(groups[each.miner]) for each in planned), Counter[int]()
    for each in planned:
        table = int(groups[each.miner])
        at_s = SLOT_S * (each.at_ns / SECOND_NS // SLOT_S + (seen[table] + 0.5) / counts[table])
        seen[table] += 1
        if rules.slot_s:  # a block is then published at a fixed time within the chain's own slot
            at_s = at_s // rules.slot_s * rules.slot_s + float(rules.build_s[each.miner])
        # Each sample keeps an instant of its own, since blocks are matched with samples by their order.
        yield each._replace(at_ns=round(at_s * SECOND_NS) + seen.total())


def _send_samples(
    world: World, planned: Sequence[_Planned], mines: BoolArray, intermittent: BoolArray
) -> Samples | None:
    """Simulate the spread of the sample blocks, or return None if the network loses some between miners in contact."""
    times_ns: dict[int, list[int]] = defaultdict(list)
    for each in planned:
        times_ns[each.miner].append(each.at_ns)
    machine, end_ns = assemble(world, _sender_of(times_ns)), world.network.duration_ns
    while machine.clock.run(end_ns, 10_000):
        pass
    block_log = machine.watch.block_log
    at_ns, miner, power = map(np.array, zip(*planned, strict=True))
    missing = block_log.held_ns == NOT_YET
    if missing[~intermittent[miner]][:, mines & ~intermittent].any():
        return None
    delay_s = np.where(missing, NEVER_S, (block_log.held_ns - block_log.proposed_ns[:, None]) / SECOND_NS)
    if intermittent.any() and (mesh := machine.messaging.mesh) is not None:
        # Sample blocks form no chain, so no tip announces them when their miner reconnects.
        usual_s = np.median(delay_s[~intermittent[miner]], axis=0)
        for sample in np.flatnonzero(intermittent[miner]).tolist():
            sent = planned[sample]
            if wait_s := _wait_for_contact_s(mesh.reachability, sent, mines & ~intermittent, end_ns):
                delay_s[sample] = np.minimum(delay_s[sample], wait_s + usual_s)
    return Samples(miner, at_ns / SECOND_NS, delay_s, power)


def _wait_for_contact_s(reachability: Reachability, sample: _Planned, steady: BoolArray, end_ns: int) -> float:
    """Return the time from a sample until its miner can reach one of the `steady` miners."""
    at_ns = sample.at_ns
    while at_ns <= end_ns and reachability.separated(at_ns)[sample.miner, steady].all():
        at_ns = reachability.next_edge_ns(at_ns)
    return (at_ns - sample.at_ns) / SECOND_NS if at_ns <= end_ns else NEVER_S


def _sender_of(times_ns: Mapping[int, Sequence[int]]) -> type[Replica]:
    """Return a protocol in which each replica publishes blocks at its given times, and reports those that arrive."""

    class SampleSender(Replica):
        facts, Parameters, messages = LongestChain.facts, LongestChain.Parameters, (Mined,)

        def on_start(self, recovered: Recovered) -> None:
            own_ns = times_ns.get(self.me, ())
            self.emit(*(SetTimer(str(number), at_ns) for number, at_ns in enumerate(own_ns, start=1)))

        def on_timer(self, timer: str) -> None:
            self.emit(Broadcast(mined(GENESIS, self.me, int(timer), self.payload_for(GENESIS))))

        def on_message(self, sender: ReplicaId, message: Message) -> None:
            assert isinstance(message, Mined), "nothing else is sent"
            self.emit(Held(message.block))

    return SampleSender


def _rests_on_few_samples(stale: FloatArray, tables: IntArray) -> bool:
    """Return True if the mean of some table's samples, which are in order of time, is too uncertain.

    The error is estimated from successive differences, because each miner has its fixed number of samples in a row.
    """
    for table in np.unique(tables):
        own = stale[tables == table]
        if len(own) > 1 and np.sqrt(np.mean(np.diff(own) ** 2) / 2 / len(own)) > MOST_SAMPLING_ERROR * own.mean():
            return True
    return False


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
    stale = float(np.average(losses.stale, weights=samples.power))
    forks = min(1.0, losses.forks_per_stale_block * stale / (1 - stale))
    return change(
        found,
        by_committee=shares,
        stale_rate=change(found.stale_rate, predicted=stale, estimated=stale),
        fork_rate=change(found.fork_rate, predicted=forks, estimated=forks),
    )
