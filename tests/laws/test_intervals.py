"""An interval holds the truth, equal variants are rarely ranked, and a lack of events does not make variants equal.

Each case simulates a population of repetitions once. Its studies are drawn from that population, ten repetitions each
and with replacement. The true value is therefore known exactly: it is that of the whole population. `pytest -s` prints
the measured shares.
"""

import re
from collections import Counter
from copy import replace
from dataclasses import dataclass
from functools import cache
from statistics import geometric_mean

import pytest

from quorbit.study.analysis import analyse
from quorbit.study.metrics.metric import Metric
from quorbit.study.metrics.ranking import NEGLIGIBLE
from quorbit.study.output.tables import as_markdown
from quorbit.study.plan import plan_study
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.substitutes import Preferences
from tests.cases import sized
from tests.ideal import make_scenario
from tests.laws.harness import rng_for

pytestmark = pytest.mark.validate

REPETITIONS = 10
POPULATION = sized(60, 300)
STUDIES = sized(150, 600)
LEAST_COVERAGE = sized(0.85, 0.88)
"""90 %, less twice the sampling error of that many studies."""
MOST_RANKED = sized(0.10, 0.08)
EQUALITY = re.compile(r"\bstays\b|\btie\b|\bwithin\b|the same|by at most|\bleaves\b")

MINERS = {
    "duration_blocks": 40,
    "consensus": {"protocol": "longest_chain", "delta_ms": 300, "parameters": {"block_interval_s": 10}},
    "committee": [{"on": "laboratory", "count": 3}],
    "network": {"model": "fixed", "delay_ms": 20},
    "compute": {"signatures": "modelled"},
    "workload": {"block_bytes": 10_000, "transaction_bytes": 1000},
}
CLIENTS = {
    "duration_s": 1,
    "consensus": {"protocol": "pbft", "delta_ms": 300},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 20},
    "compute": {"signatures": "modelled"},
    "workload": {"transactions_per_s": 100},
}
SATELLITE = {
    "duration_s": 2,
    "ground_stations": ["Frankfurt", "London", "Paris", "Amsterdam"],
    "consensus": {"protocol": "tendermint"},
    "shell": [{"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 55}],
    "network": {"hybrid": True, "gsl_max_range_km": 3000},
    "compute": {"signatures": "modelled"},
    "workload": {"transactions_per_s": 0},
    "committee": [
        {"on": "terrestrial", "count": 4, "weight": 100},
        {"name": "far", "on": "orbit", "select": "random", "count": 1},
    ],
}
WORLDS = {
    # One or two blocks of a study go stale. The variants share their mining times, and so most of these forks.
    "rare_forks": (MINERS, "network.delay_ms=40,80"),
    "forks": (MINERS, "network.delay_ms=200,1200"),
    "clients": (CLIENTS, "network.delay_ms=20,30"),
    # The satellite's place decides nearly all signatures of a repetition.
    "satellite": (SATELLITE, "consensus.parameters.timeout_commit_ms=140,160"),
}
FINALITY, WAIT = "consensus.finality_ms.p50", "consensus.transaction_latency_ms.mean"
STALE, STALE_BLOCKS = "consensus.stale_rate.value", "consensus.stale_blocks"
THROUGHPUT, GOODPUT = "consensus.transactions_per_s", "workload.goodput_bytes_per_s"
MISSED = "consensus.by_committee.far.missed_signatures.value"


@dataclass(frozen=True)
class Population:
    """Many repetitions of two variants."""

    plan: object
    repetitions: list

    @property
    def names(self):
        return list(self.plan.design.variants)

    def truth(self, metric, name):
        runs = [row.numbers for rows in self.repetitions for row in rows if row.variant == name]
        if Metric(metric).is_share:
            hits, of = (sum(run[metric.removesuffix("value") + key] for run in runs) for key in ("count", "of"))
            return hits / of
        values = [run[metric] for run in runs]
        return geometric_mean(values) if all(values) else sum(values) / len(values)

    def draw(self, rng):
        """Return the rows of one study."""
        drawn = rng.choices(self.repetitions, k=REPETITIONS)
        return [replace(row, repetition=at) for at, rows in enumerate(drawn) for row in rows]

    def draw_equal(self, rng):
        """Return the rows of a study in which both variants are independent repetitions of the second."""
        return [
            replace(row, variant=name) for name in self.names for row in self.draw(rng) if row.variant == self.names[1]
        ]

    def compare(self, rows, metric):
        return Comparison.of(rows, metric, self.plan.sweep.over, self.plan.design)


@cache
def population_of(world):
    tables, vary = WORLDS[world]
    plan = plan_study(make_scenario(tables), {"vary": (vary,)})
    repetitions = [run_jobs(plan.jobs(number)) for number in range(1, POPULATION + 1)]
    assert all(row.ok for rows in repetitions for row in rows)
    return Population(plan, repetitions)


def share_of(outcomes, what):
    """Return the share of true outcomes. None stands for a study that had nothing to compare."""
    counts = Counter(outcomes)
    compared = counts[True] + counts[False]
    assert compared >= STUDIES / 3, f"{what}: only {compared} cases were compared"
    print(f"\n{what}: {100 * counts[True] / compared:.1f} % of {compared}")
    return counts[True] / compared


def cases(*pairs):
    return pytest.mark.parametrize(("world", "metric"), pairs)


MEASURED = cases(
    ("rare_forks", STALE),
    ("rare_forks", STALE_BLOCKS),
    ("rare_forks", THROUGHPUT),
    ("rare_forks", GOODPUT),
    ("forks", STALE),
    ("forks", FINALITY),
    ("clients", WAIT),
    ("clients", THROUGHPUT),
    ("satellite", FINALITY),
    ("satellite", MISSED),
)


@MEASURED
@pytest.mark.ci_cases("rare_forks-*")
def test_the_interval_of_a_mean_holds_the_truth(world, metric, request):
    population, rng = population_of(world), rng_for("means", world, metric)
    truths = {name: population.truth(metric, name) for name in population.names}
    intervals = []
    for _ in range(STUDIES):
        estimates = population.compare(population.draw(rng), metric).estimates
        intervals += [(each.low, truths[name], each.high) for name, each in estimates.items()]
    coverage = share_of([low <= truth <= high for low, truth, high in intervals], f"means of {metric} in {world}")
    if (world, metric) == ("satellite", FINALITY):
        # A known miss, which docs/reference/statistics.md reports. It must not get worse than it was measured.
        assert coverage >= sized(0.79, 0.83)
        assert all(0.999 * low <= truth <= 1.001 * high for low, truth, high in intervals)
        request.applymarker(pytest.mark.xfail(reason="most studies miss the rare places with a lower finality"))
    assert coverage >= LEAST_COVERAGE


@MEASURED
@pytest.mark.ci_cases("rare_forks-*")
def test_the_interval_of_a_ratio_holds_the_truth(world, metric):
    population, rng = population_of(world), rng_for("ratios", world, metric)
    reference, other = population.names
    truth = population.truth(metric, other) / population.truth(metric, reference)
    held = []
    for _ in range(STUDIES):
        found = population.compare(population.draw(rng), metric).against(other, reference)
        has_ratio = found.ratio >= 0
        held.append(found.low <= truth <= found.high if has_ratio else None)
    assert share_of(held, f"ratios of {metric} in {world}") >= LEAST_COVERAGE


@MEASURED
@pytest.mark.ci_cases("rare_forks-*stale_rate*")
def test_equal_variants_are_rarely_ranked(world, metric):
    population, rng = population_of(world), rng_for("equal", world, metric)
    seconds = [population.compare(population.draw_equal(rng), metric).standings[1] for _ in range(STUDIES)]
    ranked = [not each.ties if each.compared else None for each in seconds]
    assert share_of(ranked, f"equal variants ranked by {metric} in {world}") <= MOST_RANKED


@cases(("rare_forks", STALE), ("rare_forks", STALE_BLOCKS), ("satellite", MISSED))
@pytest.mark.ci_cases("rare_forks-*stale_rate*")
def test_different_variants_are_never_called_equal_for_lack_of_events(world, metric):
    population, rng = population_of(world), rng_for("different", world, metric)
    low, high = sorted(population.truth(metric, name) for name in population.names)
    assert high > 1.25 * low
    called_equal, alike, counted = [], 0, Preferences(wants_count=True)
    for _ in range(STUDIES // 3):
        rows = population.draw(rng)
        trend = analyse(rows, metric, population.plan.sweep.over, population.plan.design, preferences=counted)
        ranking = analyse(rows, metric, population.plan.sweep.over, preferences=counted)
        alike += trend.variants[0].mean == trend.variants[1].mean
        called_equal.append(bool(EQUALITY.search(f"{trend.verdict} {ranking.verdict} {as_markdown(ranking)}")))
    assert alike, "no study saw the same events in both variants"
    assert share_of(called_equal, f"different variants called equal in {metric} in {world}") == 0


@cases(("forks", STALE), ("forks", STALE_BLOCKS), ("forks", THROUGHPUT), ("clients", WAIT))
@pytest.mark.ci_cases("forks-*stale_rate*")
def test_a_clear_difference_is_found(world, metric):
    population, rng = population_of(world), rng_for("clear", world, metric)
    found = []
    for _ in range(STUDIES):
        best, second = population.compare(population.draw(rng), metric).standings
        found.append(best.name == population.names[0] and not second.ties)
    assert share_of(found, f"clear differences found in {metric} in {world}") >= 0.9


@cases(("rare_forks", THROUGHPUT), ("clients", THROUGHPUT))
@pytest.mark.ci_cases("rare_forks-*")
def test_a_negligible_difference_is_rarely_ranked(world, metric):
    population, rng = population_of(world), rng_for("negligible", world, metric)
    low, high = sorted(population.truth(metric, name) for name in population.names)
    assert low < high < (1 + NEGLIGIBLE) * low
    ranked = [not population.compare(population.draw(rng), metric).standings[1].ties for _ in range(STUDIES)]
    assert share_of(ranked, f"negligible differences ranked by {metric} in {world}") <= MOST_RANKED
