"""Bounds for metrics that count events, of which a study may have seen few or none.

A t interval has no width if all repetitions agree, and a paired one has none if both variants saw the same events.
With few events, either is often a coincidence. The intervals here follow from the number of events instead.
"""

import math
from collections.abc import Sequence
from copy import replace
from typing import Final

import numpy as np

from quorbit.measure.statistics import NORMAL_95, wilson
from quorbit.network.arrays import BoolArray, FloatArray
from quorbit.study.metrics.ranking import FEW_EVENTS, SIGNIFICANCE_LEVEL, Contender, Estimate, are_few

MANY_EVENTS: Final = 30
"""From this number of events on, the spread between the repetitions alone gives the interval of a count."""


def bound_share(found: Estimate, values: Sequence[float], trials: float | None = None, copies: float = 1.0) -> Estimate:
    """Widen the interval of a mean of shares to Wilson's, if some of these `values` are 0 or 1.

    `trials` is the number of independent trials in all repetitions together. Without it, a repetition's draws may
    decide its whole share, as in `pool_rate`. If several repetitions are `copies` of one sample, any share is widened.
    """
    uniform = sum(value in (0, 1) for value in values)
    if not uniform and not (trials and copies > 1):
        return found
    trials = trials / copies if trials else len(values) ** 2 / uniform
    events = found.mean * trials
    widened = _include(found, *wilson(events, trials))
    return replace(widened, trials=trials, has_few_events=are_few(events, trials))


def is_mostly_at_limit(shares: Sequence[float]) -> bool:
    """Return True if a share is 0 in nearly all repetitions, or 100 % in nearly all."""
    return any(_are_rare(np.array(shares) != limit) for limit in (0, 1))


def bound_count(found: Estimate, values: Sequence[float], copies: float = 1.0) -> Estimate:
    """Widen the interval of a mean of few events per run to the score interval of a Poisson count.

    A count that is the same in all repetitions and not 0 follows from the scenario, and stays exact. If several
    repetitions are `copies` of one sample, their agreement says nothing, however many events they have.
    """
    if copies == 1 and min(values) == max(values) > 0:
        return found
    samples = len(values) / copies
    events = found.mean * samples
    if events < MANY_EVENTS or copies > 1:
        middle = events + NORMAL_95**2 / 2
        high = middle + math.sqrt(middle**2 - events**2)
        found = _include(found, events**2 / high / samples, high / samples)
    return replace(found, trials=samples, has_few_events=events < FEW_EVENTS)


def count_nonzero_runs(found: Estimate, values: Sequence[float]) -> Estimate:
    """Take each run with a value above 0 as one event, if any other metric is 0 in only some repetitions."""
    if min(values) != 0 or not found.mean:
        return found
    events = sum(map(bool, values))
    return replace(found, trials=events / found.mean, has_few_events=events < FEW_EVENTS)


def bound_difference(
    contender: Contender, reference: Estimate, values: Sequence[float | None], reference_values: Sequence[float | None]
) -> Contender:
    """Widen the comparison of a variant with a `reference` to what their numbers of events allow."""
    own = contender.estimate
    if math.isnan(contender.ratio):
        return contender
    one, base = (np.array(each, dtype=np.float64) for each in (values, reference_values))
    contender = _bound_equal_pairs(contender, one, base)
    if not (own.trials and reference.trials):
        return contender
    if not own.mean:
        return replace(contender, high=max(contender.high, own.high / reference.mean))
    events, reference_events = one * own.trials / own.count, base * reference.trials / reference.count
    # Pairing cancels only the events that both variants share. This is the variance of the ratio's logarithm, with one
    # unshared event added to each side (Bonett & Price, Statistics in Medicine 2006).
    unshared = float(np.nansum(np.abs(events - reference_events)))
    variance = (unshared + 2) / (own.mean * own.trials + 1) / (reference.mean * reference.trials + 1)
    return _widen_ratio(contender, math.exp(NORMAL_95 * math.sqrt(variance)))


def _bound_equal_pairs(contender: Contender, one: FloatArray, base: FloatArray) -> Contender:
    """Widen a ratio's interval if the two variants have the same value in most repetitions.

    They then differ only in rare runs, such as those with a fork, and a study may have seen none. Such a run is taken
    to move the value by as much as the repetitions vary.
    """
    both = ~np.isnan(one - base)
    one, base = one[both], base[both]
    if len(one) < 2 or not _are_rare(~np.isclose(one, base, rtol=1e-9, atol=0)):
        return contender
    # The largest share of runs that so many repetitions can all miss: 26 % at ten. This is the "rule of three".
    unseen = 1 - SIGNIFICANCE_LEVEL ** (1 / len(one))
    spread = float(base.std(ddof=1) / np.abs(base).mean()) if base.any() else 0.0
    return _widen_ratio(contender, math.exp(unseen * spread))


def _are_rare(happened: BoolArray) -> bool:
    """Return True if something happened in few repetitions, and in at most half of them."""
    count = int(happened.sum())
    return count < FEW_EVENTS and 2 * count <= len(happened)


def _widen_ratio(contender: Contender, factor: float) -> Contender:
    low = min(contender.low, contender.ratio / factor)
    high = max(contender.high, contender.ratio * factor)
    return replace(contender, low=low, high=high)


def _include(found: Estimate, low: float, high: float) -> Estimate:
    """Widen an interval so that it includes another. That of a single value is infinite, and is replaced."""
    if found.count < 2:
        return replace(found, low=low, high=high)
    return replace(found, low=min(found.low, low), high=max(found.high, high))
