"""Finds the caveats of a study: reasons why some of its numbers may mislead. All outputs take them from here.

For example, a latency counts only the blocks and transactions that became final. A run that stopped early or dropped
most of its load can therefore appear to be the fastest.
"""

import math
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from statistics import mean, median
from typing import Final

from quorbit.diagnosis.caveats import UNDELIVERED, UNREACHABLE_REPLICA, RunCaveat
from quorbit.diagnosis.compared_times import DONE
from quorbit.diagnosis.run_length import advise_length
from quorbit.diagnosis.silent_connections import SILENT_CONNECTIONS
from quorbit.measure.lead_in import counted_s
from quorbit.measure.result_structs import OutOf
from quorbit.report.number_format import counted, named_replicas
from quorbit.result.outcome import SPLIT, STOPPED, UNDECIDED, UNFINISHED, WITHOUT_CHAIN
from quorbit.run_warnings import Kind, with_fields, without
from quorbit.scenario.labels import Label
from quorbit.scenario.quantities import unknown_name_message
from quorbit.study.design.factors import Design, drop_shared_words, list_levels
from quorbit.study.design.names import as_line
from quorbit.study.findings import FAILED, Caveat, GroupedWarning
from quorbit.study.metrics.metric import Metric, is_function
from quorbit.study.runs.row import Row, mean_block_bytes
from quorbit.study.verdict.spared_leaders import find_spared_leaders
from quorbit.time_units import format_duration

Runs = Mapping[str, Sequence[Row]]
"""The runs of each variant."""

REVERSED: Final = "reversed"
SILENT: Final = "silent"
BUSY_TAIL_SHARE: Final = 0.25
"""A run is overloaded if this share of it, at its end, passes without a final block while the processors work."""
COMPLETE: Final = 0.9
"""A measured latency gets a footnote if less than this share of the blocks or transactions finished. Only those that
had enough time to finish are counted."""
MIN_RANKED_SHARE: Final = 0.5
"""A variant is not ranked if its share of finished blocks or transactions is below this fraction of the highest such
share among the variants."""
CUT_DROPS: Final = ("network.drops.no_route", "network.drops.partition")
NOTHING_COMMITTED: Final = "nothing was committed"
FILLED: Final = 0.5
"""In a study that varies the block size limit, blocks count as unfilled if their mean size is below this
share of it."""
MOST_STAKE: Final = 0.9
"""If a host group has more than this share of the stake, it is no surprise that only its replicas led."""
MOST_UNDECIDED: Final = 0.1
"""With a larger share of undecided runs, the success rate of the decided ones is too biased to be compared."""
_BESIDE_NUMBERS: Final = ("to", "and", "more", "of", "no", "two", "is", "are", "ms", "s", "min", "h")


@dataclass(frozen=True)
class Caveats:
    """The reasons why a study's values of one metric may mislead."""

    found: list[Caveat]
    advantages: dict[str, str]
    """For each variant with an advantage that may cost it its rank, a clause such as "stopped after 1 s"."""
    finished: list[dict[str, float]]
    """For the blocks and the transactions behind the metric: each variant's finished share of those that were due."""


def select_runs(runs: Runs, keep: Callable[[Row], bool]) -> dict[str, list[Row]]:
    """Return each variant's runs of which `keep` is true."""
    return {name: list(filter(keep, rows)) for name, rows in runs.items()}


def find_caveats(metric: Metric, runs: Runs, design: Design, over: Collection[str]) -> Caveats:
    """Find the reasons why a study's values of `metric` may mislead, such as stalled runs or a partitioned network."""
    valid = select_runs(runs, lambda row: row.counts_for(metric))
    partial = _find_partial_values(metric, runs, valid)
    found, advantages = partial.found, partial.advantages
    found += _find_reversals(runs)
    if metric.is_output:
        found += _find_halted(valid, metric)
    if metric.label.unit == "ms" and "leader" in over:
        found += _find_undrawn_leaders(valid)
    for caveat in find_spared_leaders(valid, design):
        found.append(caveat)
        if not caveat.comparable:
            advantages |= dict.fromkeys(caveat.variants, "unequal faults")
    found += _collect_run_caveats(metric, runs)
    found += [*_find_failures(metric, runs), *_find_unfilled_blocks(valid, design)]
    found += [*_find_silent_replicas(runs, design), *_find_idle_keys(valid, design)]
    return Caveats(found, advantages, partial.finished)


def _find_partial_values(metric: Metric, runs: Runs, valid: Runs) -> Caveats:
    """Return the caveats on values that cover only a part of the runs.

    If several reasons explain a variant's value, only the most specific is reported.
    """
    stopped = dict(_find_stopped(valid)) if metric.misses_stops else {}
    advantages = {name: f"stopped after {format_duration(after_s, digits=2)}" for name, after_s in stopped.items()}
    found = list(_describe_stopped(stopped, metric))
    if metric.is_success:
        advantages = {name: "undecided in too many runs" for name, rows in runs.items() if _is_often_undecided(rows)}
        found += _describe_open_rates(metric, runs)
    else:
        found += _find_partitions(runs)
    if len(advantages) == len(runs):  # none has an advantage then
        advantages = {}
    finished = []
    for key, among in metric.among:
        progress = {}
        for name, rows in valid.items():
            if name not in stopped and (measured := _measure_progress(metric, rows, key, among)):
                progress[name] = measured
        finished.append({name: each.of_due for name, each in progress.items()} | dict.fromkeys(stopped, 0.0))
        best = max((each.of_due for each in progress.values()), default=0.0)
        for name, each in progress.items():
            if each.of_due < MIN_RANKED_SHARE * best:
                advantages[name] = f"finished only {_format_shares([each.share])} of the {among.things}"
        explained = {*caveat.variants for caveat in found}
        found += _describe_incomplete({name: progress[name] for name in progress if name not in explained}, among)
    if metric.among:
        explained = {*caveat.variants for caveat in found}
        found += _describe_undecided({name: rows for name, rows in valid.items() if name not in explained}, metric)
    return Caveats(found, advantages, finished)


def _is_often_undecided(rows: Sequence[Row]) -> bool:
    return bool(rows) and mean(row.outcome == UNDECIDED for row in rows) > MOST_UNDECIDED


# Times that cover only a part of a run


@dataclass(frozen=True)
class _Progress:
    share: float
    """The share of all blocks or transactions that finished."""
    due: float
    """The share of all blocks or transactions that were submitted early enough to finish before the run ended."""
    overloaded: bool
    is_steady: bool = False
    """True if the metric leaves out a warm-up or lead-in that all runs have completed."""
    needed_blocks: float = 0.0

    @property
    def of_due(self) -> float:
        return min(1.0, self.share / self.due) if self.due else 1.0


def _measure_progress(metric: Metric, rows: Sequence[Row], key: str, among: OutOf) -> _Progress | None:
    """Compare the fraction of blocks or transactions that became final in some runs with the fraction that had time to.

    `rows` has a summary per run. `key` names the count of finished items, and `among.key` the count of all items.
    Returns None if nothing finished.
    """
    rows = [row for row in rows if row.numbers.get(among.key) and row.numbers.get(key)]
    if not rows:
        return None
    total = sum(row.numbers[among.key] for row in rows)
    due = sum(_count_due(row, key, among) for row in rows)
    overloaded = among.things == "transactions" and 2 * sum(row.overloaded for row in rows) > len(rows)
    overloaded |= all(map(_ends_busy, rows))
    is_steady = metric.key.startswith("running.") and all(row.numbers.get("running.warm_up_s") for row in rows)
    is_steady |= all("engine.counted_blocks" in row.numbers and "engine.lead_in_s" in row.numbers for row in rows)
    share = sum(row.numbers[key] for row in rows) / total
    return _Progress(share, due / total, overloaded, is_steady, _needed_blocks(rows))


def _count_due(row: Row, key: str, among: OutOf) -> float:
    """Estimate how many of a run's blocks or transactions had enough time to become final before the run ended.

    `key` names the count of finished items, and `among.key` the count of all items.
    """
    numbers = row.numbers
    if among.things == "transactions":
        pace_ms = _transaction_pace_ms(row)
    else:
        pace_ms = numbers.get(key.removesuffix("count") + "p50", 0.0)
    under_way = pace_ms / 1e3 / (counted_s(numbers) or float("inf"))
    return max(0.0, numbers[among.key] * (1 - under_way) - 1)


def _transaction_pace_ms(row: Row) -> float:
    """Return the time that a transaction needs without an overload: to its replica, for a block, and to finality."""
    numbers = row.numbers
    wait_ms = numbers.get("consensus.block_interval_ms.mean", 0.0)
    if "engine.counted_blocks" in numbers and not row.overloaded:  # steady, also with batches or unshared mempools
        wait_ms = max(wait_ms, numbers.get("workload.in_mempool_ms.mean", 0.0))
    return numbers.get("workload.to_replica_ms.p50", 0.0) + wait_ms + numbers.get("consensus.finality_ms.p50", 0.0)


def _describe_incomplete(progress: Mapping[str, _Progress], among: OutOf) -> Iterator[Caveat]:
    kinds: dict[str, dict[str, float]] = {"overloaded": {}, "incomplete": {}, "short": {}}
    for name, each in progress.items():
        if each.overloaded:
            kinds["overloaded"][name] = each.share
        elif each.of_due < COMPLETE:
            kinds["incomplete"][name] = each.share
        elif each.due < MIN_RANKED_SHARE and not each.is_steady:
            kinds["short"][name] = each.due
    for kind, shares in kinds.items():
        if shares:
            some = f"{_format_shares(shares.values())} of the {among.things}"
            blocks = min(progress[name].needed_blocks for name in shares)
            advice = f"; {advise_length(0, blocks)}" if blocks else ""
            covered = f"cover only the {some} that finished."
            summary, text = {
                "overloaded": ("the chain is overloaded", f"Overloaded: the backlog grows. Times {covered}"),
                "incomplete": (f"only {some} finish", f"Incomplete: times {covered}"),
                "short": (
                    "the runs are too short for a steady state",
                    f"Runs too short: only the first {_format_shares(shares.values())} of a run leaves"
                    f" {among.things} enough time to finish{advice}.",
                ),
            }[kind]
            yield Caveat(kind, list(shares), summary, text)


def _find_stopped(runs: Runs) -> Iterator[tuple[str, float]]:
    """Yield (variant name, stop time in seconds) for each variant that stopped finalising blocks in all its runs."""
    # The stop time is the median time of the last final block. A stall in only some runs does not count, because it may
    # be a mere pause, for example while the next leaders are down.
    made = select_runs(runs, lambda row: bool(row.last_final_s))
    for name, rows in made.items():
        if rows and all(row.outcome == STOPPED for row in rows):
            yield name, median(row.numbers.get("outcome.at_s", row.last_final_s) for row in rows)


def _ends_busy(row: Row) -> bool:
    """Return True if the last final block came early, and the median processor worked for longer than that."""
    if not row.last_final_s:
        return False
    share = row.last_final_s / row.numbers["engine.virtual_s"]
    return row.numbers.get("compute.utilisation.p50", 0.0) > share and 1 - share >= BUSY_TAIL_SHARE


def _describe_stopped(stopped: Mapping[str, float], metric: Metric) -> Iterator[Caveat]:
    if stopped:
        after = format_times(stopped.values())
        text = f"Stopped after {after}: {'times' if metric.among else 'values'} cover only the blocks before that."
        yield Caveat("stopped", list(stopped), f"the chain stopped after {after}", text)


def _describe_undecided(runs: Runs, metric: Metric) -> Iterator[Caveat]:
    paused = select_runs(runs, lambda row: row.outcome == UNDECIDED and bool(row.last_final_s))
    if names := [name for name, rows in paused.items() if rows]:
        advice = advise_duration((*own for own in paused.values()), metric)
        text = f"Undecided: runs end in a long pause, and times cover only the blocks before it; {advice}."
        # Any run may end while the next leaders are down. A variant whose runs mostly do so has stalled.
        for has_stalled, some in groupby(names, key=lambda name: 2 * len(paused[name]) > len(runs[name])):
            yield Caveat(UNDECIDED, list(some), "runs end in a long pause", text, comparable=not has_stalled)


def _describe_open_rates(metric: Metric, runs: Runs) -> Iterator[Caveat]:
    """Yield the range of success rates that a variant's undecided runs leave open: all of them may fail, or none."""
    found: dict[str, list[str]] = {}
    for name, rows in runs.items():
        if undecided := sum(is_open(row, metric) for row in rows):
            values = [row.numbers[metric.key] for row in rows if metric.key in row.numbers]
            total = len(values) + undecided
            low, high = (100 * (sum(values) + more) / total for more in (0, undecided))
            clause = f"undecided in {undecided} of {total} runs, so {low:.3g} to {high:.3g} % of them succeed"
            found.setdefault(clause, []).append(name)
    for clause, names in found.items():
        yield Caveat(UNDECIDED, names, clause, f"U{clause[1:]}. The rate counts only decided runs.", comparable=True)


def is_open(row: Row, metric: Metric) -> bool:
    """Return True if `metric` is the success rate, and the run was too short to have one."""
    return metric.is_success and row.outcome == UNDECIDED and metric.key not in row.numbers


def advise_duration(undecided: Iterable[Row], metric: Metric) -> str:
    """Return the advice of a length that should decide all these runs. A time is rounded up to three digits."""
    rows = list(undecided)
    needed_s = math.ceil(max(row.numbers["outcome.needed_s"] for row in rows))
    step_s = 10 ** max(0, len(str(needed_s)) - 3)
    needed_blocks = _needed_blocks(rows) if metric.suits_counted_runs else None
    return advise_length(step_s * math.ceil(needed_s / step_s), needed_blocks)


def _needed_blocks(rows: Sequence[Row]) -> float:
    """Return the number of blocks that these runs should count; 0 unless that is the remedy for all of them."""
    return min(row.numbers.get("outcome.needed_blocks", 0.0) for row in rows)


# Other reasons to doubt a value


def _collect_run_caveats(metric: Metric, runs: Runs) -> Iterator[Caveat]:
    """Yield each caveat of the runs themselves once, for all variants in which a run has it.

    Blocks that never arrived bias only times. Beside other metrics, they are just among the study's warnings.
    """
    may_be_time = metric.label.unit == "ms" or metric.is_own
    irrelevant = () if may_be_time else (UNREACHABLE_REPLICA, UNDELIVERED)
    found: dict[tuple[str, str], tuple[RunCaveat, dict[str, None]]] = {}
    for name, rows in runs.items():
        for row in rows:
            for caveat in (each for each in row.caveats if each.kind not in irrelevant):
                found.setdefault((caveat.footnote, caveat.kind), (caveat, {}))[1][name] = None
    for (text, _), (caveat, names) in found.items():
        yield Caveat(caveat.kind, list(names), caveat.summary, text, comparable=True)


def _find_reversals(runs: Runs) -> Iterator[Caveat]:
    reverted = select_runs(
        runs, lambda row: bool(row.numbers.get("consensus.reversed_blocks")) and row.outcome != SPLIT
    )
    counts = {name: len(rows) for name, rows in reverted.items()}
    if names := [name for name, count in counts.items() if count]:
        made = counted(sum(len(runs[name]) for name in names), "run")
        clause = f"final blocks were reversed in {sum(counts.values())} of {made}"
        yield Caveat(REVERSED, names, clause, f"F{clause[1:]}.", comparable=True)


def _find_halted(runs: Runs, metric: Metric) -> Iterator[Caveat]:
    """Yield a caveat on the means that include a halted chain. They are right, but may describe no single run."""
    halted = select_runs(runs, lambda row: row.has_halted and row.value_of(metric) is not None)
    if names := [name for name, rows in halted.items() if rows]:
        text = "Includes runs in which the chain stopped, or committed no block."
        yield Caveat("halted", names, "includes halted chains", text, comparable=True)


def _find_undrawn_leaders(runs: Runs) -> Iterator[Caveat]:
    """Yield a caveat if a leader makes all blocks of a run, and every repetition drew it from one host group.

    The runs may then agree closely, so that the interval does not show what is missing.
    """
    found: dict[str, list[str]] = {}
    for name, rows in runs.items():
        if any(row.mined or _may_skip_leaders(row) for row in rows):
            continue
        led = set[str]()
        for row in rows:
            blocks = row.by_host_group("final_share.count")
            led.update(filter(blocks.get, blocks))
        if len(led) == 1 and rows[0].by_host_group("power_share")[table := led.pop()] <= MOST_STAKE:
            found.setdefault(table, []).append(name)
    for table, names in found.items():
        clause = f'only host group "{table}" led'
        text = f"O{clause[1:]}, so times and intervals hold only for its leaders; raise --repeat."
        yield Caveat("leaders", names, clause, text, comparable=True)


def _may_skip_leaders(row: Row) -> bool:
    return any(row.numbers.get(key) for key in ("consensus.view_changes", "consensus.downtime.at_once"))


def _find_partitions(runs: Runs) -> Iterator[Caveat]:
    """Yield a caveat for mining variants whose chain split, and another for those that a passing cut made fork."""
    mined = select_runs(runs, lambda row: row.mined)
    if split := [name for name, rows in mined.items() if any(row.outcome == SPLIT for row in rows)]:
        text = "Partitioned: replicas cannot all reach each other, so forks come from the partition, not from latency."
        yield Caveat("partitioned", split, "the network is partitioned", text)
    if healed := [name for name, rows in mined.items() if name not in split and any(map(_forked_while_cut, rows))]:
        text = "Partitioned for a time: some forks come from the partition, and not from latency."
        yield Caveat("partitioned", healed, "some forks come from a partition", text, comparable=True)


def _forked_while_cut(row: Row) -> bool:
    was_cut = row.partitioned or any(row.numbers.get(key) for key in CUT_DROPS)
    return was_cut and bool(row.numbers.get("consensus.stale_blocks"))


def _find_failures(metric: Metric, runs: Runs) -> Iterator[Caveat]:
    """Yield caveats about runs that failed or gave no value for `metric`. Runs with the same cause share one caveat."""
    reasons: dict[str, dict[str, int]] = {}
    repetitions = len({row.repetition for rows in runs.values() for row in rows})
    for name, rows in runs.items():
        lacking = [row for row in rows if row.value_of(metric) is None and not is_open(row, metric)]
        if metric.is_output:  # a halted chain lacks a value only because of the other runs
            lacking.sort(key=lambda row: row.outcome == STOPPED)
        if count := len(lacking) + repetitions - len(rows):
            why = _explain_failure(lacking[0], metric) if lacking else "the run was not made"
            similar = next((other for other in reasons if normalise_warning(other) == normalise_warning(why)), why)
            reasons.setdefault(similar, {})[name] = count
    if (general := _describe_lack(metric)) in reasons:  # it also holds for runs that committed nothing
        for why in [why for why in reasons if why.endswith(NOTHING_COMMITTED)]:
            reasons[general] |= reasons.pop(why)
    for why, counts in reasons.items():
        some = " to ".join(dict.fromkeys(map(str, (min(counts.values()), max(counts.values())))))
        is_nowhere = why == general and sum(counts.values()) == sum(map(len, runs.values()))
        cause = f"this metric exists {metric.condition}" if is_nowhere and metric.condition else why
        clause = f"no value in {some} of {repetitions} repetitions ({cause})"
        yield Caveat(FAILED, list(counts), clause, f"N{clause[1:]}.")


def _explain_failure(row: Row, metric: Metric) -> str:
    lacks_blocks = not row.numbers.get("consensus.committed_blocks") and not (row.ok and metric.is_reported)
    lacks_blocks &= row.outcome not in WITHOUT_CHAIN
    if row.outcome == UNFINISHED and metric.key == DONE:
        return "no replica finished"
    if lacks_blocks and row.outcome == STOPPED and row.outcome_detail:
        return row.outcome_detail
    if row.error:
        return row.error
    if lacks_blocks:
        return NOTHING_COMMITTED
    if metric.measured_name is not None and f"measured.{metric.measured_name}.count" in row.numbers:
        return "no value was reported, or held, in the time that this statistic covers"
    if metric.measured_name is not None and (names := measured_names(row)):
        return unknown_name_message(metric.measured_name, "measured value", names)
    return _describe_lack(metric)


def measured_names(row: Row) -> list[str]:
    counts = (key for key in row.numbers if key.startswith("measured.") and key.endswith(".count"))
    return [key.removeprefix("measured.").removesuffix(".count") for key in counts]


def _describe_lack(metric: Metric) -> str:
    if is_function(metric.key):
        return f"{metric.key} returned no number"
    if metric.measured_name is not None:
        return "no honest replica measured a value of this name"
    if ".missed_signatures." in metric.key:
        return "only some protocols count missed signatures, and only with several host groups"
    if metric.key.startswith(("network.delays_ms.", "network.by_link_class.")):
        return 'the waits at links are measured only if network.model = "links" is written'
    return f"the run has no {metric.label.noun}"


def _find_silent_replicas(runs: Runs, design: Design) -> Iterator[Caveat]:
    """Yield a caveat if some replicas committed nothing while others did: the latencies leave them out."""
    affected = select_runs(runs, lambda row: bool(row.never_committed))
    silent = {name: rows for name, rows in affected.items() if rows}
    if silent:
        rows = [*own for own in silent.values()]
        sets = {tuple(row.never_committed) for row in rows}
        who = named_replicas(sets.pop()) if len(sets) == 1 else f"up to {max(map(len, sets)):,} of the replicas"
        clause = f"{who} committed nothing in {len(rows)} of {sum(len(runs[name]) for name in silent)} runs"
        yield Caveat(SILENT, list(silent), clause, as_line(design, clause, silent), marked=False)


# Varied keys without effect


def _find_unfilled_blocks(runs: Runs, design: Design) -> Iterator[Caveat]:
    """If the study varies `block_max_bytes`, yield a caveat for the variants whose blocks stay far below that limit."""
    for index, factor in enumerate(design.factors):
        if factor.key != "workload.block_max_bytes" or not factor.numeric:
            continue
        unfilled = {}
        for name, rows in runs.items():
            measured = [mean_block_bytes(row.numbers) for row in rows]
            sizes = [size for size in measured if size is not None]
            limit = design.level(name, index).number or 0
            if sizes and mean(sizes) < FILLED * limit:
                unfilled[name] = mean(sizes)
        if unfilled:
            ends = (float(f"{size:.2g}") for size in (min(unfilled.values()), max(unfilled.values())))
            held = " to ".join(drop_shared_words(list(dict.fromkeys(map(Label("", "B").value, ends)))))
            clause = f"blocks held only {held} on average, because the load did not fill them"
            yield Caveat("unfilled", list(unfilled), clause, f"B{clause[1:]}.")


def _find_idle_keys(runs: Runs, design: Design) -> Iterator[Caveat]:
    """Yield a caveat if varying a setting had no effect, meaning that different values gave identical runs."""
    for index, factor in enumerate(design.factors):
        if factor.key.startswith("mqtt."):
            continue  # no such value has run, as the runs' warning says
        found: dict[tuple[int, ...], list[str]] = {}
        for group in design.groups(index):
            alike: dict[tuple[object, ...], list[str]] = {}
            for name in group:
                if results := tuple(_identify(row) for row in runs[name] if row.digest):
                    alike.setdefault(results, []).append(name)
            for names in (names for names in alike.values() if len(names) > 1):
                found.setdefault(tuple(design.variants[name][index] for name in names), []).extend(names)
        for levels, names in found.items():
            noun, same = factor.label.noun, list_levels(factor, levels)
            clause = f"{noun} had no effect: {same} gave identical runs"
            if len(levels) < len(factor.levels):
                clause = f"some values of the {noun} gave identical runs: {same}"
            yield Caveat("no_effect", names, clause, as_line(design, clause, names, without=index), marked=False)


def _identify(row: Row) -> tuple[object, ...]:
    """Return what identical runs share. The digest lacks transactions' waits, sample blocks and measured values."""
    keys = sorted(key for key in row.numbers if key.endswith(".stale_rate.predicted") or key.startswith("measured."))
    return row.repetition, row.digest, *map(row.numbers.get, ("consensus.transaction_latency_ms.p50", *keys))


# Warnings of runs


def group_warnings(rows: Iterable[Row]) -> list[GroupedWarning]:
    """Collect the warnings of all runs, and merge warnings whose texts differ only in numbers and endpoint names."""
    groups: dict[tuple[str, int], list[tuple[str, str]]] = {}
    for row in rows:
        seen: list[str] = []
        # Similar warnings of one run are about different things, such as two faults.
        for text in _warnings_beyond_footnotes(row):
            skeleton = normalise_warning(text)
            groups.setdefault((skeleton, seen.count(skeleton)), []).append((row.variant, text))
            seen.append(skeleton)
    merged = []
    for found in groups.values():
        variants, texts = zip(*found, strict=True)
        merged.append(
            GroupedWarning(texts[0], list(dict.fromkeys(variants)), len(found), identical=len(set(texts)) == 1)
        )
    return merged


def _warnings_beyond_footnotes(row: Row) -> list[str]:
    """Return a run's warnings, without those of caveats whose footnote says the same."""
    in_footnotes = [each for each in row.caveats if not each.detail or each.kind == SILENT_CONNECTIONS]
    of_caveats = [each.warning for each in in_footnotes]
    warnings = [with_fields(text, of_caveats) for text in row.warnings]
    topics = [(Kind.CAVEAT, each.kind) for each in in_footnotes]
    return [str(each) for each in without(warnings, *topics)]


def normalise_warning(text: str) -> str:
    """Strip the numbers, units and endpoint names from a warning, so that similar warnings compare equal."""
    words = (word.strip(",;:()") for word in text.split() if not re.search(r"[\d/]", word))
    return " ".join(word.removesuffix("s") for word in words if word not in _BESIDE_NUMBERS)


def format_times(times_s: Collection[float]) -> str:
    """Format the range of some times, with two digits: "0.63 s to 2 s"."""
    return " to ".join(dict.fromkeys(format_duration(each, digits=2) for each in (min(times_s), max(times_s))))


def _format_shares(shares: Iterable[float]) -> str:
    """Format the range of some shares: "8 to 31 %". A share below 1 is never rounded up to 100 %."""
    ordered = sorted(shares)
    ends = (f"{min(100 * share, 99):.2g}" for share in (ordered[0], ordered[-1]))
    return f"{' to '.join(dict.fromkeys(ends))} %"
