"""Every client has a time until confirmation, but only some scenarios are summarised and judged by it."""

import pytest

from quorbit import make_scenario, simulate
from quorbit.study.metrics.metric import Metric
from quorbit.study.runs.row import row_of
from quorbit.study.verdict.side_metrics import _pace_metrics


@pytest.fixture(scope="module")
def result():
    tables = {
        "duration_s": 2,
        "consensus": {"protocol": "pbft"},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 50},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "client": [{"at": "lab/0", "transactions_per_s": 20}],
    }
    return simulate(make_scenario(tables))


def test_a_confirmation_adds_the_reply_of_a_second_replica(result):
    assert result.workload.confirmation_ms.p50 == pytest.approx(
        result.consensus.transaction_latency_ms.p50 + 50, rel=0.03
    )


def test_the_summary_and_the_parts_stay_with_the_transaction_latency(result):
    assert result.answer.startswith("Median transaction latency is ")
    assert result.running.confirmation_ms is None
    assert result.workload.median_parts_ms.reply == 0


def test_a_study_stays_with_the_transaction_latency(result):
    rows = [row_of(result, "key", "variant", 1)]
    assert _pace_metrics(rows, Metric("consensus.finality_ms.p50")) == ["consensus.transaction_latency_ms.mean"]
