"""Transaction latency over time and by client: the measurements, the figure, the rows and the metrics of studies."""

from functools import cache

import numpy as np
import pytest
from matplotlib.colors import to_hex

from quorbit import Result, simulate
from quorbit.report.answer.compose import answer
from quorbit.report.client_rows import client_rows
from quorbit.report.figures.canvas import DIM, LOST
from quorbit.report.run_tables import cells, facts_table
from quorbit.report.summary import summary_table
from quorbit.study.metrics.metric import Metric
from quorbit.study.runs import row
from quorbit.study.runs.row import row_of
from tests.ideal import make_scenario

LAB = {
    "duration_s": 4,
    "consensus": {"protocol": "pbft", "delta_ms": 100, "parameters": {"block_interval_ms": 100}},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
    "compute": {"signatures": "modelled"},
}
LOADED = {"workload": {"transactions_per_s": 1000, "transaction_bytes": 100, "block_max_bytes": 15_000}}


def run(**tables):
    return simulate(make_scenario(LAB | LOADED | tables))


def no_quorum(*window_s):
    return [{"kind": "crash", "target": ["replica/2", "replica/3"], "window_s": list(window_s)}]


def latency_panel(result):
    _, panel = result.plot.blocks().axes
    return panel


def shade_of(panel):
    (shade,) = (each for each in panel.collections if each.get_label() == "share not final by the end")
    return shade


def test_the_windows_add_up_to_the_runs_transactions():
    result = run()
    windows = result.latency_windows.to_pydict()
    assert sum(windows["submitted"]) == result.workload.submitted
    assert sum(windows["final"]) == result.workload.final
    assert all(final <= submitted for final, submitted in zip(windows["final"], windows["submitted"], strict=True))
    longest_ns = max(filter(None, windows["longest_ns"]))
    assert longest_ns / 1e6 == pytest.approx(result.consensus.transaction_latency_ms.max, abs=1e-3)
    assert to_hex(shade_of(latency_panel(result)).get_facecolor()[0]) == DIM  # only the last ones are on their way


def test_the_figure_shows_a_backlog_that_outlasts_the_slow_blocks():
    result = run(duration_s=7, fault=no_quorum(1, 2))
    blocks = result.blocks.to_pydict()
    later_ns = [took for at, took in zip(blocks["proposed_ns"], blocks["finality_ns"], strict=True) if at > 3e9]
    assert max(filter(None, later_ns)) < 50e6
    (median,) = (line for line in latency_panel(result).lines if line.get_label() == "median")
    before, during, after = np.interp([0.5, 3.2, 6.5], *median.get_data())
    assert during > 3 * max(before, after)


def test_transactions_that_never_became_final_fill_the_panel():
    shade = shade_of(latency_panel(run(fault=no_quorum(2))))
    (outline,) = shade.get_paths()
    assert outline.contains_point((3, 0.05))
    assert not outline.contains_point((1, 0.95))
    assert to_hex(shade.get_facecolor()[0]) == LOST


def test_a_run_without_submission_times_has_only_the_panel_of_blocks(unpacked):
    stored = Result.read(unpacked("1.5.0/stored/run_in_blocks"))
    for result in (stored, run(duration_s=1, workload={"block_bytes": 1000})):
        assert len(result.latency_windows) == 0
        assert len(result.plot.blocks().axes) == 1


@cache
def with_clients():
    """Client 1 waits for the leader until its replica shares, and client 2 sends to a replica that is down."""
    clients = [{"at": f"lab/{i}", "to": f"replica/{i}", "transactions_per_s": 50} for i in (0, 1, 3)]
    workload = {"share_interval_ms": 400}
    return run(client=clients, workload=workload, fault=[{"kind": "crash", "target": "replica/3"}])


def test_each_client_has_its_own_latency():
    result = with_clients()
    near, far, cut_off = result.running.by_client.values()
    assert (near.at, far.at, cut_off.at) == ("lab/0", "lab/1", "lab/3")
    assert near.latency_ms.max < 150 < far.latency_ms.p50
    assert near.latency_ms.count + far.latency_ms.count == result.workload.final
    assert near.submitted + far.submitted + cut_off.submitted == result.workload.submitted
    assert (cut_off.latency_ms, cut_off.final_share) == (None, 0)
    assert result.running.slowest_client == cut_off


def test_clients_that_sent_nothing_or_only_at_the_end_are_no_trouble():
    result = run(duration_s=0.5, workload={}, client=[{"at": "lab/0", "transactions_per_s": 2}] * 40)
    clients = result.running.by_client.values()
    assert {bool(each.submitted) for each in clients if each.latency_ms is None} == {False, True}
    assert result.running.slowest_client.latency_ms is not None
    assert answer(result).headline.startswith("Median transaction latency is ")
    assert not result.warnings


def test_a_client_whose_late_transaction_was_lost_is_unserved(tmp_path):
    (tmp_path / "late.csv").write_text("at_s\n0.47\n")
    late = {"at": "lab/3", "to": "replica/3", "trace": str(tmp_path / "late.csv")}
    down = [{"kind": "crash", "target": "replica/3"}]
    result = run(duration_s=0.5, workload={}, client=[{"at": "lab/0", "transactions_per_s": 100}, late], fault=down)
    assert (result.running.slowest_client.client, result.running.slowest_client.unserved) == (1, True)


def test_a_lead_in_does_not_count_for_a_client():
    tables = {key: value for key, value in LAB.items() if key != "duration_s"} | {"duration_blocks": 10}
    tables["consensus"] = {"protocol": "pbft", "delta_ms": 100}
    result = simulate(make_scenario(tables | {"client": [{"at": "lab/1", "transactions_per_s": 500}]}))
    (client,) = result.running.by_client.values()
    assert result.engine.lead_in_s
    assert client.latency_ms == result.running.transaction_latency_ms
    assert client.submitted == result.workload.submitted
    assert not list(client_rows(result, 6))


def test_the_summary_lists_the_clients_slowest_first():
    for table in (summary_table, facts_table):
        rows = [each for each in cells(table(with_clients())) if each[0].startswith("Client")]
        assert [label for label, _ in rows] == ["Client 2 at lab/3", "Client 1 at lab/1", "Client 0 at lab/0"]
        assert rows[0][1].startswith("nothing final")


def test_many_clients_take_few_rows_and_columns(monkeypatch):
    result = run(
        duration_s=1, workload={}, client=[{"at": f"lab/{i % 4}", "transactions_per_s": 30} for i in range(12)]
    )
    rows = list(client_rows(result, 6))
    fastest = min(result.running.by_client.values(), key=lambda each: each.latency_ms.p50)
    assert [len(rows), rows[4][0], rows[5][0]] == [6, "7 other clients", f"Client {fastest.client} at {fastest.at}"]
    monkeypatch.setattr(row, "MOST_CLIENTS", 2)
    numbers = row_of(result, "key", "variant", 1).numbers
    assert {key.split(".")[2] for key in numbers if key.startswith("running.by_client.")} == {"0", "1"}
    slowest_ms = max(each.latency_ms.p50 for each in result.running.by_client.values())
    assert numbers["running.slowest_client.latency_ms.p50"] == slowest_ms


def test_a_clients_latency_is_a_metric_that_covers_its_own_transactions():
    metric, result = Metric("running.by_client.1.latency_ms.p50"), with_clients()
    found = row_of(result, "key", "variant", 1)
    far = result.running.by_client["1"]
    assert metric.value(found.numbers, ok=True) == far.latency_ms.p50
    assert (metric.label.heading, metric.better) == ("Median latency of client 1 (ms)", "less")
    ((finished, among),) = metric.among
    assert (found.numbers[finished], found.numbers[among.key]) == (far.latency_ms.count, far.submitted)
