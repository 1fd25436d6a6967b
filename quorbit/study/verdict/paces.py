"""Tells whether the protocols of a study have the same pace, limit and load, without which it is unfair."""

from collections.abc import Collection, Mapping, Sequence
from itertools import permutations
from statistics import fmean
from typing import Final

from quorbit.consensus.replica import Dag
from quorbit.diagnosis.compared_times import format_factor
from quorbit.scenario import Scenario
from quorbit.scenario.checks.protocol import is_chainless, load_scenario_protocol
from quorbit.scenario.checks.timeline import needs_timeline
from quorbit.scenario.merge.protocol_swap import advise_no_pace
from quorbit.scenario.models import label_of
from quorbit.scenario.unused.missing_load import BLOCKS_WERE_EMPTY, gives_no_load
from quorbit.study.design.factors import Design, join_words
from quorbit.study.findings import Caveat
from quorbit.study.runs.row import Row
from quorbit.time_units import format_duration
from quorbit.world.run_settings import scenario_pace

PACES: Final = "paces"
LOADS_DIFFER: Final = 3.0
"""Protocols fill blocks of one size at their own pace. A footnote says so if their loads differ by this factor."""
EMPTY_BLOCKS: Final = "empty_blocks"
_CARRIED: Final = "workload.goodput_bytes_per_s"


def note_capacities(scenarios: Collection[Scenario]) -> list[Caveat]:
    """Return a note if a real chain's limit on a block's size allows more throughput under some of the protocols."""
    limited = [each for each in scenarios if each.real_chain is not None and each.workload.block_bytes is None]
    dags = [each for each in limited if isinstance(load_scenario_protocol(each).facts.shape, Dag)]
    if not 0 < len(dags) < len(limited):
        return []
    names = join_words([*dict.fromkeys(map(_protocol_of, dags))])
    clause = f"under {names}, each replica may fill a block, so the limit on throughput is that many times higher"
    return [Caveat(PACES, [], clause, f"U{clause[1:]}.", marked=False)]


def note_paces(scenarios: Collection[Scenario], varied: Collection[str] = ()) -> list[Caveat]:
    """Return a note if the protocols' paces differ, or if a real chain's pace slows some of them more than others.

    `varied` has the keys that the variants set. A pace among them differs on purpose.
    """
    paces = [(each, scenario_pace(each, load_scenario_protocol(each))) for each in scenarios]
    keys = [pace.key for each, pace in paces if pace.key and each.consensus.parameters.get(pace.key)]
    keys = [key for key in keys if {"consensus.parameters", f"consensus.parameters.{key}"}.isdisjoint(varied)]
    intervals_s: dict[str, set[float]] = {}
    for each, pace in paces:
        intervals_s.setdefault(_protocol_of(each), set()).add(round(pace.interval_s, 9))
    if len(intervals_s) < 2 or not keys or any(each.network.store_and_forward for each in scenarios):
        return []  # with store and forward, a run derives its pace from the passes
    names_by_pace: dict[str, list[str]] = {}
    for name, values in intervals_s.items():
        told = " or ".join(map(_format_pace, sorted(values)))
        names_by_pace.setdefault(told, []).append(name)
    if len(names_by_pace) > 1:
        listed = "; ".join(f"{told} for {join_words(names)}" for told, names in names_by_pace.items())
        return [Caveat(PACES, [], "the paces differ", f"The paces differ (between blocks, {listed}).", marked=False)]
    needs_pace = any(load_scenario_protocol(each).facts.forks for each in scenarios)
    are_real = all(each.real_chain for each in scenarios)
    are_slowed_alike = all(pace.finality_blocks == 1 for _, pace in paces)
    if needs_pace or not are_real or are_slowed_alike:
        return []
    clause = f"all keep the chain's pace of {next(iter(names_by_pace))}"
    advice = advise_no_pace(keys, may_count=not any(map(needs_timeline, scenarios)))
    return [Caveat(PACES, [], clause, f"A{clause[1:]}; {advice}.", marked=False)]


def note_loads(scenarios: Mapping[str, Scenario], design: Design, rows: Sequence[Row]) -> list[Caveat]:
    """Return a footnote for the protocols that carry far more bytes than a rival, because every block is filled."""
    loads: dict[str, list[float]] = {}
    for row in rows:
        if scenarios[row.variant].workload.block_bytes and not row.mined and row.numbers.get(_CARRIED):
            loads.setdefault(row.variant, []).append(row.numbers[_CARRIED])
    found = []
    for group in (*design.groups(factor) for factor in range(len(design.factors))):
        for one, other in permutations([name for name in group if name in loads], 2):
            ratio = fmean(loads[one]) / fmean(loads[other])
            own, its = scenarios[one], scenarios[other]
            if ratio > LOADS_DIFFER and _protocol_of(own) != _protocol_of(its) and own.workload == its.workload:
                found.append((ratio, one, other))
    if not found:
        return []
    ratio, one, other = max(found)
    factor = "up to " * bool(found[1:]) + format_factor(ratio)
    text = (
        f"The loads differ: every block is filled, so {_protocol_of(scenarios[one])} carries {factor} times the bytes"
        f" per second of {_protocol_of(scenarios[other])}; for one load, use workload.transactions_per_s instead of"
        " block_bytes."
    )
    return [Caveat("loads", [*dict.fromkeys(name for _, name, _ in found)], "the loads differ", text, comparable=True)]


def note_empty_blocks(variants: Mapping[str, Scenario], rows: Sequence[Row]) -> list[Caveat]:
    """Return a note if no variant gives a load. An attacker, or a user's protocol, can fill its blocks without one."""
    has_carried = any(row.numbers.get(_CARRIED) for row in rows if row.variant in variants)
    has_chain = not all(is_chainless(each.consensus.protocol) for each in variants.values())
    if has_carried or not has_chain or not all(map(gives_no_load, variants.values())):
        return []
    return [Caveat(EMPTY_BLOCKS, [], "the blocks were empty", BLOCKS_WERE_EMPTY, marked=False)]


def _format_pace(interval_s: float) -> str:
    return format_duration(interval_s) if interval_s else "no wait"


def _protocol_of(scenario: Scenario) -> str:
    return label_of("consensus.protocol").value(scenario.consensus.protocol)
