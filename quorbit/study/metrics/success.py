"""The success rate: which runs count as a success, and how shares of successful repetitions are compared."""

import math
from copy import replace

from quorbit.measure.statistics import wilson
from quorbit.result.model import Result
from quorbit.result.outcome import PARTLY_FINISHED, SPLIT, STOPPED, UNDECIDED, UNFINISHED
from quorbit.study.metrics.ranking import Contender, Estimate, are_few


def judge_success(result: Result) -> float | None:
    """Return 1 if a run stayed safe and made progress to its end, 0 if not, and None if the run cannot tell.

    `expect.safety` and `expect.progress` do not matter: an attack that works as expected is no success of the protocol.
    An algorithm without a chain succeeds if it finishes.
    """
    failed = {check.kind for check in result.safety.checks if not check.ok and check.name != "progress"}
    if result.partial or result.invalid:
        return None
    if result.outcome.kind in (SPLIT, STOPPED, PARTLY_FINISHED, UNFINISHED) or failed & {"safety", "liveness"}:
        return 0.0
    return None if "model" in failed or result.outcome.kind == UNDECIDED else 1.0


def estimate_success(successes: float, count: int, undecided: int = 0) -> Estimate:
    """Return the share of successes among `count` independent repetitions, with its 95 % Wilson interval.

    Further runs that are `undecided` are no random sample, so the interval lets all of them fail, or all succeed.
    """
    low, _ = wilson(successes, count + undecided)
    _, high = wilson(successes + undecided, count + undecided)
    return Estimate(successes / count, low, high, count, count, are_few(successes, count))


def advise_repetitions(done: int) -> str:
    """Say what four times the repetitions would give. To prove that two rates tie can take thousands."""
    count = max(30, 4 * done)
    points = math.ceil(100 * estimate_success(count / 2, count).half)
    return f"--repeat {count} narrows each rate's interval to at most ±{points} percentage points"


def widen_ratio(contender: Contender, reference: Estimate) -> Contender:
    """Give the ratio of two success rates limits that follow from their Wilson intervals.

    A t interval would have no width where all repetitions agree. These combine the two intervals on a
    logarithmic scale (Zou and Donner, Statistics in Medicine 2008). They ignore the pairing, and so are rather wide.
    """
    own = contender.estimate
    if math.isnan(contender.ratio):
        return contender
    if not own.mean:
        return replace(contender, low=0.0, high=own.high / reference.low)
    below = math.hypot(math.log(own.mean / own.low), math.log(reference.high / reference.mean))
    above = math.hypot(math.log(own.high / own.mean), math.log(reference.mean / reference.low))
    return replace(contender, low=contender.ratio / math.exp(below), high=contender.ratio * math.exp(above))
