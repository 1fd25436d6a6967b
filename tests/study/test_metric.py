"""What a study knows of the number by which it compares, and what it says beside the verdict."""

import pytest

from quorbit.scenario.labels import Label
from quorbit.study.analysis import analyse
from quorbit.study.metrics.labels import is_count
from quorbit.study.metrics.metric import Metric, _metric_definitions
from quorbit.study.runs.row import Row

COMMITTED = {"consensus.committed_blocks": 9.0, "network.messages": 90.0, "network.bytes": 900.0}


def verdict(metric: str, runs: dict[str, list[dict[str, float]]]) -> str:
    rows = [
        Row(key="", variant=name, repetition=number, ok=True, numbers=COMMITTED | numbers)
        for name, some in runs.items()
        for number, numbers in enumerate(some)
    ]
    return analyse(rows, metric, ("start",)).answer


def test_every_number_of_a_result_says_what_is_better() -> None:
    """A new one needs LESS, MORE or NEITHER in its annotation, or in that of what it is part of."""
    assert [key for key, definition in _metric_definitions().items() if definition.better is None] == []


@pytest.mark.parametrize(
    ("metric", "better"),
    [
        ("workload.final", True),
        ("workload.final_share", True),
        ("consensus.chain_quality.min", True),
        ("consensus.leader_share_ratio.min", True),
        ("faults.0.recovery.committed_blocks", True),
        ("consensus.leader_share_ratio.max", False),
        ("network.bytes", False),
        ("workload.dropped.mempool_full", False),
    ],
)
def test_who_is_ahead_follows_from_the_definition(metric: str, better: bool) -> None:
    assert Metric(metric).more_is_better is better
    first = "many" if better else "few"
    runs = {"few": [{metric: 0.1 + 0.001 * i} for i in range(4)], "many": [{metric: 0.9 + 0.001 * i} for i in range(4)]}
    assert f'than with "{first}"' in verdict(metric, runs)


@pytest.mark.parametrize(
    ("metric", "what"),
    [
        ("consensus.finality_ms.p50", "median finality"),
        ("consensus.finality_ms.p99", "p99 finality"),
        ("consensus.block_interval_ms.mean", "mean block interval"),
        ("consensus.view_changes", "view changes"),
        ("consensus.stale_blocks", "stale blocks"),
        ("network.messages", "messages"),
    ],
)
@pytest.mark.parametrize(("repetitions", "apart"), [(1, 1.0), (4, 1.0), (4, 0.0)])
def test_a_verdict_says_what_it_is_about(metric: str, what: str, repetitions: int, apart: float) -> None:
    """Also where one repetition tells nothing, and where variants tie."""
    runs = {
        name: [{metric: value + 0.001 * i} for i in range(repetitions)] for name, value in (("a", 1), ("b", 1 + apart))
    }
    assert what in verdict(metric, runs).splitlines()[0].lower()


def test_nobody_is_ahead_by_a_number_that_cannot_be_better() -> None:
    runs = {"few": [{"consensus.proposed_blocks": 5.0}] * 3, "many": [{"consensus.proposed_blocks": 9.0}] * 3}
    assert 'is higher with "many" than with "few": 9 against 5' in verdict("consensus.proposed_blocks", runs)


@pytest.mark.parametrize(
    ("metric", "behind", "words"),
    [
        ("consensus.committed_blocks", 12.0, "12.00 against 20.00, a factor of 1.67."),
        ("consensus.transactions_per_s", 12.0, "12.00 against 20.00 tx/s, a factor of 1.67."),
        ("consensus.view_changes", 30.0, "30.00 against 20.00, a factor of 1.50 (95 % interval 1.29 to 1.74)."),
        ("consensus.finality_ms.p50", 30.0, "30.00 against 20.00 ms, a factor of 1.50."),
    ],
)
def test_a_ratio_is_at_least_1_and_follows_the_values(metric: str, behind: float, words: str) -> None:
    runs = {name: [{metric: value + 1e-4 * i} for i in range(3)] for name, value in (("a", 20.0), ("b", behind))}
    assert words in verdict(metric, runs)


def test_no_interval_reaches_beyond_what_is_possible() -> None:
    """Three repetitions that differ much leave room for more transactions than anybody has sent."""
    offered = {"workload.submitted_per_s": 1000.0}
    runs = {
        "steady": [{"consensus.transactions_per_s": value, **offered} for value in (998.0, 1000.0, 999.0)],
        "shaky": [{"consensus.transactions_per_s": value, **offered} for value in (990.0, 300.0, 700.0)],
    }
    text = verdict("consensus.transactions_per_s", runs)
    assert "(" in text
    rows = [Row(key="", variant="a", repetition=i, ok=True, numbers=each) for i, each in enumerate(runs["shaky"])]
    (variant,) = analyse(rows, "consensus.transactions_per_s", ("start",)).to_dict()["variants"]
    assert 0 == variant["from"] < variant["mean"] < variant["to"] == 1000.0


@pytest.mark.parametrize(
    ("metric", "limit", "factor"),
    [
        ("consensus.transactions_per_s", "workload.submitted_per_s", 1),
        ("workload.goodput_bytes_per_s", "workload.submitted_per_s", 1000),
        ("workload.final", "workload.submitted", 1),
    ],
)
def test_no_interval_is_cut_at_a_load_that_was_drawn(metric: str, limit: str, factor: int) -> None:
    """With full blocks, only the transactions that became final count as submitted."""
    runs = [{"consensus.transactions_per_s": each, limit: each, metric: factor * each} for each in (70.0, 77.0, 85.0)]
    rows = [Row(key="", variant="a", repetition=i, ok=True, numbers=each) for i, each in enumerate(runs)]
    (found,) = analyse(rows, metric, ("start",)).variants
    assert found.end - found.mean == pytest.approx(found.mean - found.start)


def test_no_interval_is_cut_at_its_own_mean() -> None:
    """Compact blocks can carry more bytes of transactions than were sent."""
    key = "workload.goodput_share"
    rows = [Row(key="", variant="a", repetition=i, ok=True, numbers={key: each}) for i, each in enumerate((2, 3, 4))]
    assert analyse(rows, key, ("start",)).variants[0].end > 4


def test_the_interval_of_a_predicted_share_ends_at_100_percent() -> None:
    key = "consensus.by_committee.farm.stale_rate.predicted"
    rows = [Row(key="", variant="a", repetition=i, ok=True, numbers={key: each}) for i, each in enumerate((1e-4, 0.9))]
    (variant,) = analyse(rows, key, ("start",)).to_dict()["variants"]
    assert variant["to"] == 1.0


def test_what_survivors_leave_out_stands_beside_the_verdict() -> None:
    """Those transactions that became final were as fast as the others."""

    def run(final: float, latency_ms: float) -> dict[str, float]:
        key = "consensus.transaction_latency_ms.p50"
        return {"workload.submitted": 1000.0, "workload.final": final, key: latency_ms}

    runs = {"all": [run(980, 100 + i) for i in range(4)], "fewer": [run(540, 100 + i) for i in range(4)]}
    text = verdict("consensus.transaction_latency_ms.p50", runs)
    assert 'With "fewer", only 54 % of the transactions finish' in text
    assert "within" not in text


def test_who_never_committed_is_named() -> None:
    key = "consensus.finality_ms.p50"
    rows = [
        Row(key="", variant="pbft", repetition=i, ok=True, numbers={key: 100.0 + i}, never_committed=(6,) if i else ())
        for i in range(3)
    ]
    text = analyse(rows, key, ("start",)).verdict
    assert "Replica 6 committed nothing in 2 of 3 runs" in text


def test_a_number_that_runs_do_not_have_is_no_failure_to_commit() -> None:
    text = verdict("consensus.speculative_finality_ms.p50", {"pbft": [{}, {}]})
    assert "No value in 2 of 2 repetitions (this metric exists only in protocols that speculate)." in text


def test_the_verdict_on_blocks_says_where_transactions_are_final_sooner() -> None:
    """A chain that stands still between blocks looks fast by the blocks that it has."""

    def run(finality_ms: float, latency_ms: float) -> dict[str, float]:
        return {"consensus.finality_ms.p50": finality_ms, "consensus.transaction_latency_ms.mean": latency_ms}

    runs = {
        "rare": [run(100 + i, 2000 + i) for i in range(4)],
        "steady": [run(150 + i, 240 + i) for i in range(4)],
    }
    text = verdict("consensus.finality_ms.p50", runs)
    assert '"steady" is slower than "rare"' in text
    assert 'Mean transaction latency is lower with "steady" than with "rare": 241.5 against 2,001.5 ms' in text
    runs["rare"] = [run(100 + i, 250 + i) for i in range(4)]
    assert "transaction latency" not in verdict("consensus.finality_ms.p50", runs)


def test_repetitions_that_differ_too_much_are_no_tie() -> None:
    """Two that may differ a hundredfold are not alike: nobody knows yet."""
    key = "consensus.transaction_latency_ms.p50"
    runs = {"calm": [{key: 200.0 + i} for i in range(4)], "wild": [{key: value} for value in (210, 200, 8000, 9000)]}
    text = verdict(key, runs)
    assert text.endswith('"wild" shows no clear difference from "calm" (95 % interval of the ratio: 0.22 to 199).')


@pytest.mark.parametrize(("text", "counts"), [("Orbital planes", True), ("Run length in blocks", False)])
def test_the_main_noun_decides_whether_a_label_is_a_count(text: str, counts: bool) -> None:
    assert is_count(Label(text)) == counts
