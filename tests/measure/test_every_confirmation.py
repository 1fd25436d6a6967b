"""Every client has a time until confirmation, but only some scenarios are summarised and judged by it."""

import pytest

from quorbit import simulate
from quorbit.measure.confirmation import _Replies
from quorbit.study.metrics.metric import Metric
from quorbit.study.runs.row import row_of
from quorbit.study.verdict.side_metrics import _pace_metrics
from tests.ideal import make_scenario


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


@pytest.mark.parametrize(("outage_s", "confirmed"), [([0.2, 1.0], 1), ([0.2], 0)])
def test_a_reply_waits_until_its_client_has_a_route_again(tmp_path, monkeypatch, outage_s, confirmed):
    """The client's station fails after the one transaction has arrived, but before it is committed."""
    (tmp_path / "trace.csv").write_text("at_s\n0.01\n")
    tables = {
        "duration_s": 16,  # the links change after 15 s
        "constellation": "iridium",
        "ground_stations": ["London"],
        "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 300}},
        "committee": [{"on": "s1", "count": 4}],
        "compute": {"signatures": "modelled"},
        "client": [{"at": "gs/London", "trace": str(tmp_path / "trace.csv")}],
        "fault": [{"kind": "outage", "target": "gs/London", "window_s": outage_s}],
    }
    tries_ns, resend = [], _Replies.resend
    monkeypatch.setattr(_Replies, "resend", lambda *given: tries_ns.append(given[1]) or resend(*given))
    result = simulate(make_scenario(tables))
    assert tries_ns == [10**9] * confirmed  # no routes are computed for a client that is down
    assert 200 < result.consensus.transaction_latency_ms.max < 900
    taken_ms = result.workload.confirmation_ms
    assert (0 if taken_ms is None else taken_ms.count) == confirmed
    assert taken_ms is None or 990 < taken_ms.max < 1100
