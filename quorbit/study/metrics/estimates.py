"""A variant's estimate from its runs: which bound its metric gets, which values are exact, and where intervals end."""

import math
from collections.abc import Sequence
from copy import replace
from typing import Protocol

import numpy as np

from quorbit.study.metrics.metric import Metric, Numbers
from quorbit.study.metrics.ranking import Estimate, estimate, pool_rate
from quorbit.study.metrics.rare_events import bound_count, bound_share, count_nonzero_runs, is_mostly_at_limit


class Run(Protocol):
    """What an estimate reads of a run's row."""

    @property
    def numbers(self) -> Numbers: ...

    @property
    def mined(self) -> bool: ...

    def counts_for(self, metric: Metric) -> bool: ...


def estimate_rate(metric: Metric, runs: Sequence[Run], values: Sequence[float]) -> Estimate:
    """Estimate a rate, such as the fork rate, from all runs together, because one may have too few events."""
    if _is_exact(metric, runs, values):
        return Estimate(0.0, 0.0, 0.0, len(values))
    keys = [metric.key.removesuffix("value") + key for key in ("count", "of")]
    found = [[run.numbers.get(key, 0.0) for key in keys] for run in runs if run.counts_for(metric)]
    hits, of = np.array([counts for counts in found if counts[1]], dtype=np.float64).reshape(-1, 2).T
    if not len(of):
        return estimate(np.array(values, dtype=np.float64))
    return pool_rate(hits, of, by_place=_follows_place(metric, runs), copies=copies_for(metric, runs))


def count_copies(runs: Sequence[Run]) -> float:
    """Return the number of mining runs per seed, or 1 without any.

    The seed decides when each miner finds a block, so runs with one seed are one sample of blocks.
    """
    seeds = [run.numbers["seed"] for run in runs if run.mined and "seed" in run.numbers]
    return len(seeds) / len(set(seeds)) if seeds else 1.0


def copies_for(metric: Metric, runs: Sequence[Run]) -> float:
    """Return how many of a variant's runs count the same blocks for `metric`; 1 if all are independent."""
    if not metric.counts_blocks:
        return 1.0
    return count_copies([run for run in runs if run.counts_for(metric) and metric.key in run.numbers])


def bound_interval(plain: Estimate, metric: Metric, runs: Sequence[Run], values: Sequence[float]) -> Estimate:
    """Widen a variant's interval for the events that its runs may have missed, and limit it to possible values."""
    found, least = _allow_for_missed_events(plain, metric, runs, values), metric.least
    if not math.isfinite(found.half):
        return found
    least = -math.inf if least is None or found.mean < least else least
    return replace(found, low=max(found.low, least), high=min(found.high, _find_fixed_limit(metric, runs, found.mean)))


def estimate_loss(key: str, runs: Sequence[Run], values: Sequence[float], mined_blocks: float) -> Estimate:
    """Estimate the share `key` of a table's metrics over several tables. One that the runs rarely saw gets a bound."""
    found = estimate(np.array(values))
    if key.endswith(".predicted") or (key.startswith("stale_rate") and all(map(_cannot_fork, runs))):
        return found
    return bound_share(found, values, mined_blocks, count_copies(runs))


def _allow_for_missed_events(found: Estimate, metric: Metric, runs: Sequence[Run], values: Sequence[float]) -> Estimate:
    if not values or metric.is_share or _is_exact(metric, runs, values):
        return found
    if metric.counts_events:
        return bound_count(found, values, copies_for(metric, runs))
    if metric.is_share_of_heads:
        blocks = sum(run.numbers.get("consensus.proposed_blocks", 0) for run in runs if run.counts_for(metric))
        return bound_share(found, values, None if _follows_place(metric, runs) else blocks)
    if metric.is_plain_share and not metric.is_prediction and is_mostly_at_limit(values):
        return bound_share(found, values)
    if metric.is_amount and not any(values):  # nothing says how large a rare value would be
        return replace(found, has_few_events=True)
    return count_nonzero_runs(found, values)


def _find_fixed_limit(metric: Metric, runs: Sequence[Run], mean: float) -> float:
    """Return the largest possible value of a variant, or infinity unless all its runs have the same.

    A limit that differs between runs, such as the load that was drawn, says nothing about the runs not made.
    """
    counted = (run for run in runs if run.counts_for(metric) and metric.key in run.numbers)
    limits = [math.inf if (limit := metric.most(run.numbers)) is None else limit for run in counted]
    if not limits or not math.isclose(min(limits), max(limits)):
        return math.inf
    if math.isclose(mean, limits[0]):  # the logarithms of a geometric mean have rounding errors
        return mean
    return limits[0] if mean < limits[0] else math.inf


def _is_exact(metric: Metric, runs: Sequence[Run], values: Sequence[float]) -> bool:
    """Return True if the runs could not have had another value."""
    if metric.needs_faults:
        return not any(map(_has_faults, runs))
    return set(values) == {0} and (metric.is_prediction or (metric.needs_forks and all(map(_cannot_fork, runs))))


def _follows_place(metric: Metric, runs: Sequence[Run]) -> bool:
    """Return True if the place of a table's hosts may decide a share for a whole run. Mining draws each block anew."""
    return metric.is_of_one_table and not all(run.mined for run in runs)


def _cannot_fork(run: Run) -> bool:
    """Return True for a run with one leader per view, and neither faults nor view changes."""
    led = "consensus.view_timeout_ms" in run.numbers and not run.mined
    return led and not run.numbers.get("consensus.view_changes") and not _has_faults(run)


def _has_faults(run: Run) -> bool:
    return any(key.startswith("faults.") for key in run.numbers)
