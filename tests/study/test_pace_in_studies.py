"""Finality counts from a block's proposal, so a study must show in other ways how often blocks come."""

import pytest

from quorbit import simulate
from quorbit.study.analysis import analyse
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.metrics.defaults import FINALITY
from quorbit.study.runs.row import Row, row_of
from quorbit.study.verdict.side_metrics import THROUGHPUT, WAITS
from tests.ideal import make_scenario
from tests.study.verdicts import words_of

CHAIN = {
    "consensus": {"protocol": "pbft", "delta_ms": 100},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 40},
    "compute": {"signatures": "modelled"},
}
CYCLE_MS = 120


def run(**tables):
    return simulate(make_scenario(CHAIN | tables))


def interval_ms(result):
    (point,) = analyse([row_of(result, "", "only", 1)], FINALITY, ()).variants
    return point.block_interval_ms


@pytest.mark.parametrize("window", [1, 2, 4])
def test_a_window_makes_that_many_blocks_in_each_cycle(window):
    consensus = CHAIN["consensus"] | {"parameters": {"window": window}}
    assert interval_ms(run(duration_blocks=12, consensus=consensus)) == pytest.approx(CYCLE_MS / window, rel=0.03)


def test_the_wait_for_the_first_commit_is_no_part_of_the_interval():
    assert interval_ms(run(duration_s=0.8)) == pytest.approx(CYCLE_MS, rel=0.02)


@pytest.mark.parametrize(
    ("window_s", "outcome"),
    [([1], "stopped"), ([0, 3], "healthy"), ([0.5, 2.5], "healthy")],
    ids=["stop", "late start", "stall"],
)
def test_the_interval_includes_the_time_without_blocks(window_s, outcome):
    result = run(duration_s=5, fault=[{"kind": "crash", "target": "all", "window_s": window_s}])
    per_block_ms = 5000 / result.consensus.committed_blocks
    assert (result.outcome.kind, per_block_ms > 2 * CYCLE_MS) == (outcome, True)
    assert interval_ms(result) == pytest.approx(per_block_ms, rel=0.1)


def judge(*varied, **series):
    """Return the study of one value of each metric for each variant, which three repetitions move a little."""
    design = design_of(variants_of(varied))
    keys = {"finality": FINALITY, "throughput": THROUGHPUT, "latency": WAITS[1]}
    rows = []
    for place, name in enumerate(design.variants):
        for at in range(3):
            numbers = {keys[metric]: values[place] * (1 + at / 1000) for metric, values in series.items()}
            rows.append(Row(key="", variant=name, repetition=at, ok=True, numbers=numbers))
    return analyse(rows, FINALITY, ("chance",), design)


WINDOWS = "consensus.parameters.window=1,2,4"


@pytest.mark.parametrize(
    ("varied", "finality", "throughput", "words"),
    [
        (WINDOWS, [200, 200, 200], [400, 800, 1600], ["higher"]),
        (WINDOWS, [200, 300, 400], [400, 500, 600], ["higher"]),
        (WINDOWS, [200, 300, 400], [400, 300, 200], []),
        ("network.dissemination=unicast,gossip", [200, 200], [400, 200], ["lower"]),
        ("consensus.protocol=pbft,jolteon", [200, 200], [400, 800], []),
    ],
    ids=["hidden", "trade-off", "same story", "named values", "protocols"],
)
def test_the_throughput_of_filled_blocks_has_a_line_if_finality_hides_it(varied, finality, throughput, words):
    assert list(words_of(judge(varied, finality=finality, throughput=throughput), THROUGHPUT).values()) == words


def test_a_load_is_judged_by_its_latency_and_not_by_its_throughput():
    study = judge(WINDOWS, finality=[200] * 3, throughput=[400, 800, 1600], latency=[300] * 3)
    assert {each.metric for each in study.contrasts} == {FINALITY}


@pytest.mark.parametrize(
    ("varied", "latency", "start"),
    [
        ("consensus.delta_ms=20,60,200,600", [500, 300, 900, 2700], "Mean transaction latency rises as"),
        ("consensus.protocol=pbft,raft,jolteon,simplex", [300, 900, 1500, 2700], "Mean transaction latency is higher"),
    ],
)
def test_a_further_metric_has_one_line(varied, latency, start):
    study = judge(varied, finality=[200, 201, 202, 203], latency=latency)
    (line,) = (each.sentence for each in study.contrasts if each.metric == WAITS[1])
    assert line.startswith(start)
    assert "300" in line
    assert "2,70" in line


def test_in_a_grid_a_further_metric_has_one_line_for_each_key():
    grid = "consensus.delta_ms=100,200", "consensus.protocol=pbft,raft"
    study = judge(*grid, finality=[200, 201, 200, 201], latency=[300, 450, 3000, 9000])
    lines = {each.key: each.sentence for each in study.contrasts if each.metric == WAITS[1]}
    assert len(lines) == sum(each.metric == WAITS[1] for each in study.contrasts) == 2
    assert "9,009.0 against 300.3 to" in lines["consensus.delta_ms"]
