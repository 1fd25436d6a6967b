"""Reads a client's single transactions, and watches the replicas of an algorithm without a chain finish."""

from quorbit import Observer, Result, run_study, simulate

FILE = "2.0.0/scenarios/default_network_pbft.toml"

for result in (simulate(FILE), Result.read("2.0.0/stored/run_with_client")):
    assert result.ok and result.scenario.network.model == "full"
    final = [row for row in result.transactions.to_pylist() if row["final_ns"] is not None]
    assert final and all(row["submitted_ns"] < row["entered_ns"] <= row["proposed_ns"] for row in final)
    assert sum(result.latency_windows["submitted"].to_pylist()) == len(result.transactions)


class Finishers(Observer):
    def __init__(self):
        self.replicas = set()

    def finished(self, now_ns, replica):
        self.replicas.add(replica)


finishers = Finishers()
auction = simulate("2.0.0/scenarios/chainless_auction.toml", observers=[finishers])
assert finishers.replicas == {0, 1, 2, 3}
assert 20 <= auction.outcome.done_ms == Result.read("2.0.0/stored/run_without_chain").outcome.done_ms < 21

study = run_study("2.0.0/study.toml", repeat=1, bus="virtual", workers=1)
assert len(study.runs) == 2
