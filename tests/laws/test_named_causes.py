"""An answer names what mattered, and blames nothing else. The truth comes from undoing each disturbance."""

from collections import Counter
from functools import cache
from itertools import combinations
from math import inf

import pytest

from quorbit import ScenarioError, simulate
from quorbit.measure.result_structs import flat_numbers
from quorbit.measure.stalls import total_ns
from quorbit.report.answer.compose import answer
from quorbit.report.answer.line import SHORT_TIMEOUT
from quorbit.result.compared_figures import GOES_ON, PASSES_CHECKS, SAFE, STALLED, STARTED
from quorbit.virtual.reruns.cross_check import with_cross_check
from tests.cases import sample
from tests.laws import disturbed_scenarios
from tests.laws.harness import Tally, rng_for

pytestmark = [pytest.mark.validate, pytest.mark.seeded, pytest.mark.falls_behind]

MUST_BE_NAMED, MUST_NOT_BE_CLEARED, MAY_BE_BLAMED = 2, 1.25, 1.04
RARE_STALE = 0.05
"""Added to a stale rate, so that a second stale block among a hundred does not double the headline."""


def main_figures(result):
    """Return the figures that the law protects. Each is the worse the higher it is."""
    consensus, running = result.consensus, result.running
    headline = running.finality_ms.p50 if running.finality_ms else inf
    if consensus.reversals is not None:
        headline = RARE_STALE + (consensus.stale_rate.value or 0)
    interval_ms = consensus.round_interval_ms or consensus.block_interval_ms
    figures = [headline, interval_ms.mean if interval_ms else inf, 1 / (running.transactions_per_s or 1e-9)]
    for client in (running.by_client or {}).values():
        figures += [client.latency_ms.p50, client.latency_ms.p90] if client.latency_ms else [inf, inf]
    return figures


def own_figures(result, metric):
    """Return the figures of a line that is about `metric`."""
    if metric in (SAFE, STARTED, GOES_ON, PASSES_CHECKS):
        kinds = (result.outcome.kind == kind for kind in ("unsafe", "stopped", "split"))
        return [1 + each for each in (*kinds, goes_on(result), result.running.finality_ms is None, result.ok)]
    if metric == "stalls":
        return [result.stalls.longest_ms, total_ns(result.stalls.periods)]
    if metric == STALLED:
        return [total_ns(result.stalls.periods)]
    return [dict(flat_numbers(result.to_dict())).get(metric, inf)]


def goes_on(result):
    return result.running.finality_ms is not None and not result.outcome.is_interrupted


def factor(figures, others):
    """Return the largest factor by which one of `figures` exceeds its counterpart."""
    return max(1 if one == other else one / (other or 1e-12) for one, other in zip(figures, others, strict=True))


def movement(figures, others):
    return max(factor(figures, others), factor(others, figures))


def list_mistakes(drawn, tally, subjects):
    without = cache(lambda *undone: simulate(drawn.scenario_without(undone)))
    run, numbers = without(), range(len(drawn.disturbances))
    if run.outcome.kind == "unsafe":  # such an answer has no figures
        tally["unsafe"] += 1
        return
    checked = with_cross_check(run, forced=False)

    def moves(number, metric):
        others = [each for each in numbers if each != number]
        for undone in (some for count in numbers for some in combinations(others, count)):
            pair = without(*undone), without(*sorted([*undone, number]))
            if movement(*(own_figures(each, metric) for each in pair)) >= MAY_BE_BLAMED:
                return True
        return False

    tally["compared"] += 1
    for result in (run, checked):
        found = answer(result)
        claims = [line.claim for line in (found.first, *found.others)]
        for number, disturbance in enumerate(drawn.disturbances):
            figures, undone = main_figures(run), main_figures(without(number))
            subject = number if isinstance(disturbance, dict) else SHORT_TIMEOUT
            own = [each for each in claims if subject in each.subjects]
            if isinstance(disturbance, dict):
                matters = factor(figures, undone) >= MUST_BE_NAMED
            elif disturbance[0] == disturbed_scenarios.SHORT_TIMEOUT:
                matters = goes_on(without(number)) and not goes_on(run)
            else:
                continue
            is_harmful = matters or factor(figures, undone) >= MUST_NOT_BE_CLEARED
            subjects["harmful" if is_harmful else "other"] += 1
            if matters and all(each.stance == "clears" for each in own):
                yield f"disturbance {number} is not named in\n{found.text}"
            if any(each.stance == "clears" for each in own) and movement(figures, undone) >= MUST_NOT_BE_CLEARED:
                yield f"fault {number} is cleared in\n{found.text}"
            blamed_for = [each.metric for each in own if each.stance == "blames"]
            if result is checked and subject == number and not all(moves(number, each) for each in blamed_for):
                yield f"fault {number} is blamed in\n{found.text}"


@pytest.mark.parametrize("family", disturbed_scenarios.FAMILIES, ids=lambda family: family.__name__)
def test_an_answer_names_what_mattered_and_blames_nothing_else(family):
    tally, subjects, mistakes = Tally(), Counter(), []
    for number in range(sample(8, 40)):
        drawn = disturbed_scenarios.draw(family, rng_for("causes", family.__name__, number))
        try:
            drawn.scenario_without(())
        except ScenarioError:
            tally["refused"] += 1
            continue
        mistakes += (f"draw {number}: {each}\n{drawn}" for each in list_mistakes(drawn, tally, subjects))
    assert not mistakes, "\n\n".join(mistakes)
    tally.check()
    assert subjects["harmful"]
    assert subjects["other"]
