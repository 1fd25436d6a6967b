"""Decides where a study judges a substitute, because its default or named metric can mislead."""

from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from quorbit.diagnosis.compared_times import DONE
from quorbit.measure.stale_shares import contradicts_estimate
from quorbit.result.outcome import UNFINISHED
from quorbit.scenario import Scenario
from quorbit.scenario.shared_parameters import waits_for_transactions
from quorbit.study.design.factors import Design
from quorbit.study.design.names import as_line
from quorbit.study.findings import Caveat
from quorbit.study.metrics.defaults import COUNTED_STALE, FINALITY, PAUSE, PROPAGATION, RUNNING_FINALITY, STALL
from quorbit.study.metrics.estimates import count_copies
from quorbit.study.metrics.metric import Metric
from quorbit.study.runs.row import Row
from quorbit.study.verdict.caveats import measured_names
from quorbit.study.verdict.side_metrics import losses_beside
from quorbit.world.host_strata import FEWEST_BLOCKS

_MOST_VALUES: Final = 3
"""Number of a protocol's own values that a table shows unasked."""
_LATENCIES: Final = {
    FINALITY: "consensus.transaction_latency_ms.p50",
    RUNNING_FINALITY: "running.transaction_latency_ms.p50",
}
"""These apply only to a quiet chain, whose finality includes empty blocks that wait for the next heartbeat."""
SUBSTITUTES: Final = {
    COUNTED_STALE: "consensus.stale_rate.estimated",
    "consensus.fork_rate.value": "consensus.fork_rate.estimated",
    "consensus.transactions_per_s": "running.transactions_per_s",
    **_LATENCIES,
}
"""For each metric that can mislead, one that answers the same question better."""


class Preferences(NamedTuple):
    """What a user has asked for. `Findings` stores and describes these fields."""

    wants_count: bool = False
    wants_latency: bool = False
    theory: bool = False


class Substitution(NamedTuple):
    substitutes: dict[str, str]
    beside: list[str]
    """The metrics that the table must have too."""
    notes: list[Caveat]

    def apply(self, metric: str) -> str:
        return self.substitutes.get(metric, metric)


def names_count(metrics: Iterable[str]) -> bool:
    """Return True if a counted stale rate or fork rate is among the metrics that a user has named."""
    return any(Metric(key).is_counted_fork_rate for key in metrics if key)


def prefers_latency(scenarios: Iterable[Scenario], metrics: Iterable[str]) -> bool:
    """Return True if some chain is quiet, and finality is not among the `metrics` that a user has named.

    All variants are then judged by latency, because a comparison needs one metric.
    """
    named = {Metric(key).key for key in metrics if key}
    return named.isdisjoint(_LATENCIES) and any(map(waits_for_transactions, scenarios))


def choose_substitutes(
    rows: Sequence[Row], metric: str, columns: Collection[str], design: Design, preferences: Preferences
) -> Substitution:
    """Replace each metric whose substitute the runs have, unless it is a count that was asked for or is safer."""
    chosen = Substitution({}, [], [])
    shown = [metric, *columns]
    losses = losses_beside(rows, metric, shown)
    for key in _list_candidates(shown, losses):
        if not _has_substitute(key, rows, wants_latency=preferences.wants_latency):
            continue
        is_count = Metric(key).is_counted_fork_rate
        if is_count and preferences.wants_count and (preferences.theory or columns):
            continue  # the user has laid out the table
        doubts = _describe_doubts(key, design, rows) if is_count else []
        chosen.notes.extend(doubts)
        chosen.beside.extend((SUBSTITUTES[key], key))
        if is_count and (doubts or preferences.wants_count):
            continue
        chosen.substitutes[key] = SUBSTITUTES[key]
        if is_count and key == metric:
            chosen.beside.append(PROPAGATION)
    if metric == DONE and not columns:
        _add_own_values(chosen, rows)
    # A pause that the user has named is no loss, and stays. Stored rows may have no stalls.
    if PAUSE in losses and all(STALL in row.numbers for row in rows if PAUSE in row.numbers):
        chosen.substitutes[PAUSE] = STALL
    return chosen


def _add_own_values(chosen: Substitution, rows: Sequence[Row]) -> None:
    """Show the last values of an algorithm without a chain. If no run of it finishes, judge the first of them."""
    names = list(dict.fromkeys(*measured_names(row) for row in rows))
    keys = [f"measured.{name}.last" for name in names[:_MOST_VALUES]]
    chosen.beside.extend(keys)
    if keys and all(row.outcome == UNFINISHED for row in rows):
        chosen.substitutes[DONE] = keys[0]
        clause = f"no replica finished, so the study compares the last value of {names[0]}"
        text = f"N{clause[1:]}; --metric chooses another."
        chosen.notes.append(Caveat(UNFINISHED, [], clause, text, marked=False, per_metric=True))


def _has_substitute(key: str, rows: Sequence[Row], *, wants_latency: bool) -> bool:
    """Return True if every run with a value of the metric `key` also has one of its substitute.

    One latency is enough, since runs without transactions would otherwise bring back the finality of empty blocks.
    """
    if key not in SUBSTITUTES:
        return False
    metric, substitute = Metric(key), Metric(SUBSTITUTES[key])
    values = [row.value_of(substitute) for row in rows if row.value_of(metric) is not None]
    if key in _LATENCIES:
        return wants_latency and any(each is not None for each in values)
    if metric.is_counted_fork_rate and not values:  # unlike the count, the estimate needs no final block
        return any(row.value_of(substitute) is not None for row in rows)
    return bool(values) and None not in values


def _list_candidates(shown: Sequence[str], losses: Sequence[str]) -> list[str]:
    has_fork_rate = any(Metric(key).counts_forks for key in shown)  # a preset's predicted rate would stand there twice
    return list(dict.fromkeys(shown if has_fork_rate else [*shown, *losses]))


def _describe_doubts(key: str, design: Design, rows: Sequence[Row]) -> list[Caveat]:
    """Return a note if the count `key` must lead although the runs have estimates."""
    noun = Metric(key).label.noun
    if names := list(dict.fromkeys(row.variant for row in rows if "consensus.unsampled_gaps" in row.numbers)):
        kind, clause = "contact_gaps", f"the estimated {noun} can miss gaps in contact, so rely on the count"
    elif names := _find_rare_miners(rows):
        kind, clause = "rare_miners", f"some miners found too few blocks to estimate the {noun}, so rely on the count"
    elif names := find_contradictions(key, rows):
        kind, clause = "contradicted", f"the counted {noun} contradicts its estimate, so rely on the count"
    else:
        return []
    text = as_line(design, clause, names)
    return [Caveat(kind, names, clause, text, marked=False, per_metric=True)]


def _find_rare_miners(rows: Sequence[Row]) -> list[str]:
    """Return the variants whose runs together have too few blocks of some miners, and no sample blocks."""
    runs: dict[str, list[Row]] = {}
    for row in rows:
        if SUBSTITUTES[COUNTED_STALE] in row.numbers:
            runs.setdefault(row.variant, []).append(row)
    return [name for name in runs if _count_rare_blocks(runs[name]) < FEWEST_BLOCKS]


def _count_rare_blocks(rows: Sequence[Row]) -> float:
    return sum(row.numbers.get("consensus.rare_miner_blocks", FEWEST_BLOCKS) for row in rows) / count_copies(rows)


def find_contradictions(key: str, rows: Sequence[Row]) -> list[str]:
    """Return the variants whose counted rate `key` is significantly beyond the tolerance of its estimate."""
    metric = Metric(key)
    runs: dict[str, list[Row]] = {}
    for row in rows:
        if row.value_of(metric) is not None:
            runs.setdefault(row.variant, []).append(row)
    return [name for name in runs if _contradicts(key, runs[name], len(runs))]


def _contradicts(key: str, rows: Sequence[Row], variants: int) -> bool:
    """Test the count of all these runs together, of which those with one seed count once.

    Each run's blocks are expected at that run's own estimate, so differences between repetitions are no evidence.
    """
    rate = key.removesuffix(".value")
    count = round(sum(row.numbers[f"{rate}.count"] for row in rows))
    total = round(sum(row.numbers[f"{rate}.of"] for row in rows))
    expected = sum(row.numbers[f"{rate}.of"] * row.numbers[SUBSTITUTES[key]] for row in rows) / total
    copies = count_copies(rows)
    return contradicts_estimate(round(count / copies), round(total / copies), expected, variants)
