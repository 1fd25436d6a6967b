"""Whether the backlog grows: on commits at given times, and in drawn runs at a known share of their capacity."""

from copy import replace
from types import SimpleNamespace

import numpy as np
import pytest
from scipy.stats import t

from quorbit.measure.backlog import STUDENT, estimate_backlog_growth
from quorbit.measure.throughput import format_growth
from tests.laboratory import MS
from tests.measure.drawn_loads import warns
from tests.measure.test_throughput import told


def growth(commits_ms, end_ms, capacity, *, blocks=1, since_ns=0):
    """A transaction arrives every ms. Each commit has `blocks` blocks, which together take up to `capacity`."""
    counts, final = [], 0
    for at_ms in commits_ms:
        count = min(capacity, at_ms - final)
        counts += [count / blocks] * blocks
        final += count
    final_ns = np.repeat(np.array(commits_ms) * MS, blocks)
    metrics = SimpleNamespace(
        between_commits=False, final_ns=(None, final_ns), final_counts=np.array(counts), since_ns=since_ns, mined=False
    )
    metrics.whole = metrics
    pool = SimpleNamespace(arrived=lambda at_ns: at_ns // MS, lost=lambda at_ns: 0)
    return estimate_backlog_growth(metrics, pool, end_ms * MS)


def every(interval_ms, begin_ms, end_ms):
    return list(range(begin_ms + interval_ms, end_ms + 1, interval_ms))


def test_the_quantiles_are_students():
    assert {segments: round(t.ppf(0.975, segments - 1), 3) for segments in range(3, 11)} == STUDENT


@pytest.mark.parametrize("blocks", [1, 4], ids=["chain", "dag"])
@pytest.mark.parametrize("commits", [6, 10, 13, 20, 37, 500])
@pytest.mark.parametrize(("capacity", "per_s"), [(600, 400), (920, 80), (1000, 0), (1200, 0)])
def test_the_growth_is_what_blocks_cannot_take_wherever_the_run_ends(capacity, per_s, commits, blocks):
    for after_ms in (0, 1, 400, 999):
        found = growth(every(1000, 0, 1000 * commits), 1000 * commits + after_ms, capacity, blocks=blocks)
        assert (found.per_s, found.se) == pytest.approx((per_s, 0), abs=1e-9)
        assert found.stable is (per_s == 0)


def test_a_run_from_just_after_a_commit_until_another_is_read_at_its_last_commit():
    found = growth(every(1000, 0, 13_000), 13_000, 700, since_ns=3000 * MS + 1)
    assert (found.per_s, found.segments, found.stable) == (pytest.approx(300), 5, False)


@pytest.mark.parametrize(("capacity", "per_s"), [(500, 250), (700, 0)])
def test_the_timeout_of_a_crashed_leader_in_every_rotation_is_no_noise(capacity, per_s):
    """Three blocks follow each other within 400 ms, every 2 s."""
    commits_ms = [begin_ms + at_ms for begin_ms in range(0, 16_000, 2000) for at_ms in (1600, 1800, 2000)]
    for end_ms in range(14_000, 16_000, 100):
        found = growth([at_ms for at_ms in commits_ms if at_ms <= end_ms], end_ms, capacity)
        assert (found.per_s, found.se, found.stable) == (pytest.approx(per_s), pytest.approx(0), per_s == 0)


@pytest.mark.parametrize(
    "commits_ms",
    [
        [100],
        every(100, 0, 3000),
        every(100, 0, 7900),
        [*every(100, 0, 5000), 9600],
        [100, *every(100, 1900, 2100), *every(100, 3900, 7500)],
    ],
    ids=["one commit", "early", "late", "hardly resumed", "the third stall"],
)
def test_a_chain_that_stalls_is_unstable(commits_ms):
    assert growth(commits_ms, 10_000, 1000).stable is False


def test_a_stall_at_the_end_adds_to_the_growth_of_an_overload():
    """Half of the load is left for 4 s, and all of it for 1 s."""
    assert growth(every(100, 0, 9000), 10_000, 50).per_s == pytest.approx(600)


def test_a_stall_whose_backlog_has_drained_is_no_growth():
    found = growth([*every(100, 0, 6000), *every(100, 7000, 10_000)], 10_000, 200)
    assert (found.per_s, found.stable) == (pytest.approx(0), True)


def test_stalls_in_the_first_half_hide_no_overload():
    found = growth([*every(500, 0, 1000), *every(500, 3000, 4000), *every(500, 8000, 20_000)], 20_000, 400)
    assert (found.per_s, found.se, found.stable) == (pytest.approx(200), pytest.approx(0), False)


@pytest.mark.parametrize(("capacity", "stable"), [(100, False), (700, None), (2000, None)])
def test_few_commits_show_only_a_load_far_above_capacity(capacity, stable):
    assert growth([1000, 2000, 3000], 3500, capacity).stable is stable


@pytest.mark.parametrize(("segments", "interval"), [(4, "68.2 to 132"), (10, "77.4 to 123"), (None, "77.4 to 123")])
def test_the_printed_interval_has_the_degrees_of_freedom_of_the_estimate(segments, interval):
    """Older results do not say how many segments they had."""
    found = replace(
        told([7] * 19, gap_ms=10), backlog_growth_per_s=100.0, backlog_growth_se=10.0, backlog_growth_segments=segments
    )
    assert format_growth(found) == f"100 per second (95 % interval {interval})"


@pytest.mark.validate
@pytest.mark.ci_cases("6")
@pytest.mark.parametrize("runs", [6, 50])
def test_short_runs_warn_of_overload_and_of_no_other_load(runs):
    """At most 6 % of the overloads are missed, and at most 4 % of the other runs warn."""
    assert sum(not warns(seed, 1.3, 1.6) for seed in range(1000, 1000 + runs)) <= 0.06 * runs
    assert sum(warns(seed, 0.85, 0.85) for seed in range(2000, 2000 + runs)) <= 0.04 * runs
