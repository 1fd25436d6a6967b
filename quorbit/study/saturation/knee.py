"""Searches for the knee: the highest load that a scenario carries.

A run with full blocks gives a first guess, where there can be one. The search then tries loads until it has one on each
side of the knee. It lengthens its runs as they show the latency, repeats a doubtful run at a greater length, and
discards the failures of runs that were too short.
"""

import math
from collections.abc import Generator
from copy import replace
from dataclasses import dataclass
from typing import Final

from quorbit.consensus.replica import Dag
from quorbit.scenario import Fault, Scenario
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.study.runs.row import Row
from quorbit.study.saturation.bracket import ABOVE, WIDE_STEP, Bracket, Trial, throughput_of
from quorbit.study.saturation.loads import can_fill_blocks, offered_rate, round_rate, with_full_blocks, with_load

LEAST_BLOCKS: Final = 30
LEAST_LATENCIES: Final = 10
LEAST_TRANSACTIONS: Final = 500
"""A run has reached a steady state if it has this many final blocks, mean latencies and transactions."""
MOST_STRETCH: Final = 20
"""The search makes a scenario's runs at most this many times as long."""
MOST_STEPS: Final = 20
_LONGER: Final = 3
"""The factor by which the repetition of a doubtful run is longer."""
_SHORT_STEP: Final = 1.4
"""The factor between a load and the next, if the knee is probably near."""
_FIRST_S: Final = 1.0
"""The first length of runs in seconds for a scenario that counts blocks."""
_PAST_FAULTS: Final = 4
"""Runs last this many times as long as their faults need to begin and end. The first third of a run does not count."""
_MARGIN: Final = 1.2
"""Runs are lengthened by this factor more than they lack, so that the next one does not lack a little again."""

type Search[Found] = Generator[Scenario, Row, Found]
"""A generator that yields each scenario to run, receives that run's results as a `Row`, and returns what it found."""


@dataclass(frozen=True)
class Lengths:
    """The limits on the length of a search's runs, in seconds."""

    shortest_s: float
    longest_s: float
    steady_s: float = 0.0
    """The length that the highest carried load needs for a steady state."""

    def at(self, rate: float) -> float:
        """Return the length of a run at `rate` transactions per second."""
        needed_s = max(self.steady_s, _two_digits(LEAST_TRANSACTIONS / rate) if rate else 0.0)
        return min(self.longest_s, max(self.shortest_s, needed_s))

    def after(self, carried: Trial) -> Lengths:
        """Return the lengths that a trial calls for, which has carried the highest load so far."""
        needed_s = _steady_s(carried.row, carried.duration_s, carried.latency_s)
        is_near = needed_s <= carried.duration_s <= 2 * needed_s
        return replace(self, steady_s=carried.duration_s if is_near else _two_digits(_MARGIN * needed_s))

    def is_too_short(self, trial: Trial) -> bool:
        return 2 * trial.duration_s < self.at(trial.rate)


@dataclass(frozen=True)
class Knee:
    """The result of the search in one repetition of one variant."""

    scenario: Scenario
    """The scenario that the search offered its loads to. It may count more blocks than the variant, or none."""
    lengths: Lengths
    bracket: Bracket
    bracketed: bool
    """True if the search converged."""
    with_full_blocks: float = 0.0
    """The throughput with full blocks; 0 if the scenario has no such run."""

    @property
    def highest_per_s(self) -> float:
        """The throughput to which the curve's loads are relative: the capacity, or else the highest that was seen."""
        return self.bracket.throughput

    @property
    def capacity_per_s(self) -> float | None:
        """The knee; 0 if nothing became final. None unless a load was carried and a higher one was not."""
        is_enclosed = self.bracket.carried is not None and self.bracket.failed
        return self.highest_per_s if is_enclosed or not self.highest_per_s else None

    @property
    def sustains_nothing(self) -> bool:
        return bool(self.bracket.failed) and not self.highest_per_s

    def rate_at(self, share: float) -> float:
        """Return `share` times the knee. A chain that sustains nothing still gets a load, to show what stops it."""
        offered = self.bracket.rate_for(self.highest_per_s)
        return round_rate(share * (offered or LEAST_TRANSACTIONS / self.lengths.shortest_s))

    def scenario_at(self, share: float) -> Scenario:
        """Return the scenario at `share` times the knee. All shares get the same length."""
        return with_load(self.scenario, self.rate_at(share), self.lengths.at(self.highest_per_s))


def search_knee(scenario: Scenario) -> Search[Knee]:
    """Search for the highest load that a scenario carries."""
    scenario = _outlast_faults(scenario)
    longest_s = scenario.duration_s * (1 if scenario.duration_blocks else MOST_STRETCH)
    if can_fill_blocks(scenario):
        steady, full = yield from _fill_blocks_until_steady(scenario)
        if full:
            knee = yield from close_in(steady, Lengths(steady.duration_s, longest_s), ABOVE * full)
            return replace(knee, with_full_blocks=full)
    # An overload can stop the commits, and a run that counts blocks would then go on until its limit.
    shortest_s = min(_FIRST_S, longest_s) if scenario.duration_blocks else scenario.duration_s
    in_seconds = replace(scenario, duration_blocks=None)
    rate = max(offered_rate(scenario), LEAST_TRANSACTIONS / shortest_s)
    return (yield from close_in(in_seconds, Lengths(shortest_s, longest_s), rate, WIDE_STEP))


def _outlast_faults(scenario: Scenario) -> Scenario:
    """Lengthen a scenario in seconds, so that a fault which begins or ends only once does not decide the knee.

    A fault that lasts to the end of the written run lasts to the end of the longer ones too.
    """
    faults = tuple(_without_late_end(each, scenario.duration_s) for each in scenario.fault)
    if faults != scenario.fault:
        scenario = replace(scenario, fault=faults)
    needed_s = _PAST_FAULTS * min(last_fault_change_s(scenario), scenario.duration_s)
    if scenario.duration_blocks or needed_s <= scenario.duration_s:
        return scenario
    return replace(scenario, duration_s=needed_s)


def last_fault_change_s(scenario: Scenario) -> float:
    """Return the last time at which a fault that does not recur begins or ends, or 0."""
    return max((max(each.window_s) for each in scenario.active_faults if not each.recurs), default=0.0)


def _without_late_end(fault: Fault, duration_s: float) -> Fault:
    if fault.every_s is not None or fault.end_s is None or fault.end_s < duration_s:
        return fault
    return replace(fault, window_s=(fault.begin_s,))


def close_in(scenario: Scenario, lengths: Lengths, first_rate: float, growth: float = _SHORT_STEP) -> Search[Knee]:
    """Try loads from `first_rate` on, until the knee is known. The default `growth` suits a good first guess."""
    trials: dict[float, Trial] = {}
    bracket, rate = Bracket.of([]), round_rate(first_rate)
    for _ in range(MOST_STEPS):
        trial = yield from _try_load(scenario, rate, lengths)
        if not trial.row.numbers:  # a run that was refused or killed is no overload
            break
        trials[rate] = trial
        if Bracket.of(trials.values()).carried is trial:
            lengths = lengths.after(trial)
        bracket = Bracket.of(each for each in trials.values() if each.is_carried or not lengths.is_too_short(each))
        is_near = any(not each.is_carried and 2 * rate >= each.rate >= rate for each in trials.values())
        following = bracket.choose_rate(_SHORT_STEP if is_near else growth)
        if following is None:
            return Knee(scenario, lengths, bracket, bracketed=True)
        if following * lengths.longest_s < LEAST_BLOCKS:  # so few transactions tell nothing
            break
        rate = round_rate(following)
    return Knee(scenario, lengths, bracket, bracketed=False)


def _try_load(scenario: Scenario, rate: float, lengths: Lengths) -> Search[Trial]:
    """Run a load, and once more for longer if the result is doubtful."""
    trial = yield from _run_trial(scenario, rate, lengths.at(rate))
    if trial.is_doubtful:
        scenario, duration_s = _stretched(scenario, trial.duration_s, _LONGER)
        trial = yield from _run_trial(scenario, rate, min(lengths.longest_s, duration_s), shorter=trial)
    if trial.is_carried and trial.has_long_wait() and _has_own_queues(scenario):
        grows = yield from _slowest_queue_grows(scenario, trial, lengths)
        return replace(trial, has_growing_queue=grows)
    return trial


def _stretched(scenario: Scenario, duration_s: float, factor: float) -> tuple[Scenario, float]:
    """Return the scenario and the duration for a run that is `factor` times as long."""
    if scenario.duration_blocks:
        scenario = replace(scenario, duration_blocks=math.ceil(factor * scenario.duration_blocks))
    return scenario, _two_digits(factor * duration_s)


def _has_own_queues(scenario: Scenario) -> bool:
    """Return True if each replica must send its own part of the load, so that one can fall behind alone."""
    workload = scenario.workload
    is_unshared = bool(scenario.client) and workload.share == "none"
    return is_unshared or workload.batches is not None or isinstance(load_scenario_protocol(scenario).facts.shape, Dag)


def _slowest_queue_grows(scenario: Scenario, trial: Trial, lengths: Lengths) -> Search[bool]:
    """Compare the trial's longest wait with that of a longer run, or of a shorter one if it may not be longer.

    The total backlog and the mean latency hide one replica's queue among the others. Random waits also have a higher
    maximum in a longer run, so what a light load waits does not count.
    """
    may_be_longer = 2 * trial.row.numbers["engine.virtual_s"] <= lengths.longest_s
    stretched, duration_s = _stretched(scenario, trial.duration_s, _LONGER if may_be_longer else 1 / _LONGER)
    other = yield from _run_once(stretched, trial.rate, min(lengths.longest_s, duration_s))
    shorter, longer = (trial, other) if may_be_longer else (other, trial)
    if not longer.waits_longer_than(shorter):
        return False
    light_rate = round_rate(trial.rate / WIDE_STEP)
    light = yield from _run_once(stretched if may_be_longer else scenario, light_rate, longer.duration_s)
    return longer.has_long_wait(light.longest_latency_s)


def _run_once(scenario: Scenario, rate: float, duration_s: float) -> Search[Trial]:
    return Trial(rate, duration_s, (yield with_load(scenario, rate, duration_s)))


def _run_trial(scenario: Scenario, rate: float, duration_s: float, shorter: Trial | None = None) -> Search[Trial]:
    """Run a load. If it is carried without some unserved transactions, check that a light load has those too."""
    row = yield with_load(scenario, rate, duration_s)
    trial = Trial(rate, duration_s, row, shorter)
    if not (row.unserved_share and trial.is_carried):
        return trial
    light_rate = round_rate(min(rate / WIDE_STEP, LEAST_TRANSACTIONS / row.numbers["engine.virtual_s"]))
    light = yield with_load(scenario, light_rate, duration_s)
    return replace(trial, row=_without_load_effect(row, light))


def _without_load_effect(row: Row, light: Row) -> Row:
    """Return `row` with the unserved share of the `light` run, if its own is higher beyond chance.

    The excess is an overload, as when a DAG leaves a replica with a narrow uplink behind.
    """
    count = light.numbers.get("workload.submitted", 0.0) / 2  # the others are in the warm-up, or too late
    excess = row.unserved_share - light.unserved_share
    if not count or excess <= 3 * math.sqrt((light.unserved_share + 1 / count) / count):
        return row
    stranded_share = max(0.0, row.stranded_share - excess)
    return replace(row, unserved_share=light.unserved_share, stranded_share=stranded_share)


def _fill_blocks_until_steady(scenario: Scenario) -> Search[tuple[Scenario, float]]:
    """Find a run length at which the throughput with full blocks is steady. Returns (scenario, throughput)."""
    row = yield with_full_blocks(scenario)
    if blocks := scenario.duration_blocks:  # its lead-in makes it steady
        stretch = min(MOST_STRETCH, LEAST_TRANSACTIONS / (row.numbers.get("workload.final") or math.inf))
        return replace(scenario, duration_blocks=math.ceil(blocks * max(1, stretch))), throughput_of(row)
    longest_s = MOST_STRETCH * scenario.duration_s
    for _ in range(2):
        needed_s = _steady_s(row, scenario.duration_s, _startup_s(row, scenario.duration_s))
        if needed_s <= scenario.duration_s or scenario.duration_s >= longest_s:
            break
        scenario = replace(scenario, duration_s=min(longest_s, _two_digits(_MARGIN * needed_s)))
        row = yield with_full_blocks(scenario)
    return scenario, throughput_of(row)


def _steady_s(row: Row, duration_s: float, wait_s: float) -> float:
    """Return the length that a run needs for a steady state, if its transactions wait for `wait_s`."""
    blocks = max(8.0, row.numbers.get("consensus.committed_blocks", 0.0))  # fewer give no pace
    return max(duration_s * LEAST_BLOCKS / blocks, LEAST_LATENCIES * wait_s)


def _startup_s(row: Row, duration_s: float) -> float:
    """Estimate the warm-up time of a run with full blocks: at least the median finality time."""
    # The estimate is the time lost before throughput is steady, as with cold connections. It sets the warm-up of later
    # runs: at 70 % load, the start-up backlog is gone after 3.3 times the lost time.
    steady = throughput_of(row)
    lost_s = duration_s * (1 - row.numbers["consensus.transactions_per_s"] / steady) if steady else 0.0
    return max(lost_s, row.numbers.get("consensus.finality_ms.p50", 0.0) / 1e3)


def _two_digits(value: float) -> float:
    return float(f"{value:.2g}")
