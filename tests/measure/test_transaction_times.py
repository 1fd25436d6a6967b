"""The table `transactions` has a row for each transaction of a client, and agrees with the run's metrics."""

import numpy as np
import pytest

from quorbit import Result, load_scenario, simulate
from quorbit.report.exports.formats import export_run
from tests.measure.transaction_sums import assert_transactions_add_up, columns_of
from tests.simulation.client_runs import FREE, MINING, run, trace

MS = 1_000_000
TWO = [{"at": "lab/1", "transactions_per_s": 150}, {"at": "lab/3", "transactions_per_s": 50}]
CRASH = {"kind": "crash", "target": "replica/1", "window_s": [0.3, 0.6]}
CENSOR = {"kind": "byzantine", "behaviour": "censor", "target": "replica/0", "victims": "lab/3"}
SEVEN = [{"on": "laboratory", "count": 7}]


def test_a_final_a_lost_a_pending_and_a_travelling_transaction(tmp_path):
    client = {"at": "lab/0", "to": "replica/1", "trace": trace(tmp_path, 0.1, 0.4, 0.985, 0.995)}
    result, _ = run([client], duration_s=1, fault=[CRASH])
    final, lost, pending, travelling = result.transactions.to_pylist()
    block = result.blocks.to_pylist()[final["block"]]
    assert block["transactions"] == 1
    assert final == {
        "client": 0,
        "submitted_ns": 100 * MS,
        "replica": 1,
        "entered_ns": 110 * MS,
        "block": final["block"],
        "proposed_ns": block["proposed_ns"],
        "final_ns": block["proposed_ns"] + 30 * MS,  # PBFT's three steps
        "confirmed_ns": block["proposed_ns"] + 40 * MS,
    }
    nothing = dict.fromkeys(final) | {"client": 0}
    assert lost == nothing | {"submitted_ns": 400 * MS}
    assert pending == nothing | {"submitted_ns": 985 * MS, "replica": 1, "entered_ns": 995 * MS}
    assert travelling == nothing | {"submitted_ns": 995 * MS}


def test_transactions_of_one_instant_keep_their_clients_and_fates(tmp_path):
    clients = [{"at": f"lab/{replica}", "trace": trace(tmp_path, *[0.1] * 3)} for replica in (2, 1)]
    result, _ = run(clients, duration_s=0.5, workload={"transaction_bytes": 100, "mempool_max_bytes": 200})
    assert result.transactions["client"].to_pylist() == [0, 0, 0, 1, 1, 1]
    assert result.transactions["replica"].to_pylist() == [2, 2, None, 1, 1, None]
    assert_transactions_add_up(result)


def test_a_transaction_that_a_busy_replica_has_not_hashed_yet_has_not_entered(tmp_path):
    client = {"at": "lab/1", "trace": trace(tmp_path, 0.1, sizes=[500_000])}
    result, _ = run([client], duration_s=0.2, compute=FREE | {"hash_us_per_mb": 1e6})
    assert result.transactions.select(["replica", "entered_ns"]).to_pylist() == [{"replica": None, "entered_ns": None}]


@pytest.mark.parametrize(
    "tables",
    [
        {"fault": [CRASH]},
        {"fault": [CENSOR], "protocol": "hotstuff"},
        {"workload": {"batches": {"max_delay_ms": 30}}, "protocol": "jolteon"},
        {"protocol": "mysticeti"},
        {"consensus": {"epochs": {"length_s": 0.4, "count": 4}}, "committee": SEVEN},
        {"follower": [{"on": "laboratory", "count": 2}], "application": {}},
        {"consensus": MINING | {"parameters": {"block_interval_s": 0.03, "confirmations": 1}}},
        {"workload": {"block_max_bytes": 500, "mempool_max_bytes": 2000}},
    ],
    ids=["crash", "censor", "batches", "dag", "epochs", "followers", "miners", "overload"],
)
def test_counts_and_means_are_those_of_the_run(tables):
    result, _ = run(TWO, duration_s=1, **tables)
    assert result.workload.final > 10
    assert_transactions_add_up(result)
    columns = columns_of(result)
    for number, client in enumerate(result.running.by_client.values()):
        taken_ns = (columns["final_ns"] - columns["submitted_ns"])[columns["client"] == number]
        assert len(taken_ns) == client.submitted
        assert np.nanmean(taken_ns) / MS == pytest.approx(client.latency_ms.mean, abs=1e-3)


def test_confirmations_equal_those_of_each_client():
    """The run's own mean is computed from the table, but those of its clients are not."""
    result, _ = run(TWO, duration_s=1, consensus={"epochs": {"length_s": 0.4, "count": 4}}, committee=SEVEN)
    columns = columns_of(result)
    for number, client in enumerate(result.running.by_client.values()):
        taken_ns = (columns["confirmed_ns"] - columns["submitted_ns"])[columns["client"] == number]
        assert np.isfinite(taken_ns).sum() == client.confirmation_ms.count > 10
        assert np.nanmean(taken_ns) / MS == pytest.approx(client.confirmation_ms.mean, abs=1e-3)


def test_a_lead_in_has_rows_too():
    result, _ = run(TWO, duration_s=9, duration_blocks=10)
    assert (columns_of(result)["proposed_ns"] < result.engine.lead_in_s * 1e9).any()
    assert_transactions_add_up(result)


@pytest.mark.validate
@pytest.mark.parametrize("example", ["booked_passes", "clients_hotstuff", "ledger"])
def test_examples(example):
    assert_transactions_add_up(simulate(load_scenario(example)))


@pytest.mark.parametrize("workload", [{}, {"batches": {}}])
def test_a_load_without_clients_has_no_rows(workload):
    result, _ = run([], duration_s=0.5, workload={"transactions_per_s": 100} | workload)
    assert result.workload.final
    assert not len(result.transactions)


def test_the_table_is_stored_and_exported(tmp_path):
    result, _ = run(TWO, duration_s=0.7, fault=[CRASH])
    result.write(tmp_path / "run")
    assert Result.read(tmp_path / "run").transactions.equals(result.transactions)
    export_run(result, tmp_path / "transactions.csv")
    assert len((tmp_path / "transactions.csv").read_text().splitlines()) == 1 + result.workload.submitted
