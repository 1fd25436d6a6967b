"""An application in the code of node processes: the roots of virtual time, restarts, and memory that stays flat."""

import pytest

from quorbit import ScenarioError, simulate
from quorbit.application import account_key, address_of, sign_transfer
from quorbit.launch.nodes_result import replay_result
from quorbit.launch.supported_on_nodes import check_for_nodes
from quorbit.node.process import node_clients
from quorbit.node.trace_observers import Observer
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes

ALONE = [(0,), (1,), (2,), (3,)]
CLIENTS = [{"at": f"lab/{i - 1}", "transactions_per_s": 60, "to": f"replica/{i}"} for i in (1, 2)]


def scenario(protocol="pbft", application="ledger", duration_s=0.4, **tables):
    return make_scenario(
        {
            "duration_s": duration_s,
            "consensus": {"protocol": protocol, "delta_ms": 40},
            "committee": [{"on": "laboratory", "count": 4}],
            "network": {"model": "pairs", "delay_low_ms": 10, "delay_high_ms": 20},
            "compute": {"signatures": "modelled"},
            "application": {"name": application},
            **tables,
        }
    )


class Roots(Observer):
    def __init__(self):
        self.of = {}

    def applied(self, now_ns, replica, execution):
        self.of[replica, execution.position] = execution


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("protocol", "application"), [("pbft", "tests.simulation.applications:Mixed"), ("mysticeti", "ledger")]
)
async def test_nodes_reach_the_roots_of_virtual_time_at_every_position(protocol, application):
    crash = {"kind": "crash", "target": "replica/2", "window_s": [0.1503, 0.2507]}
    made = scenario(protocol, application, 0.7, client=CLIENTS, fault=[crash], workload={"block_max_bytes": 1000})
    ours, theirs = Roots(), Roots()
    real, ideal = InstantNodes(made, [(0, 2), (1,), (3,)]).run(), simulate(made, observers=[theirs])
    replay_result(real, [ours])
    assert real.ok, real.safety.violations
    assert real.application.succeeded >= 5
    assert ours.of == theirs.of
    assert (real.application, real.workload) == (ideal.application, ideal.workload)


def transfer(nonce):
    return sign_transfer(account_key("alice"), address_of("bob"), 1, nonce)


def submit(nodes, answers, at_s, replica, transaction):
    nodes.at(round(at_s * 1e9), lambda *_: answers.append(nodes.replicas[replica].runner.submit(transaction).refusal))


async def test_transactions_from_outside_are_counted_and_applied():
    nodes, answers = InstantNodes(scenario(workload={"block_max_bytes": 1000}), ALONE), []
    offers = [(0.01, 1, transfer(0)), (0.02, 1, transfer(0)), (0.03, 2, b"?"), (0.04, 0, bytes(1001))]
    for offer in [*offers, (0.05, 3, transfer(1)), (0.35, 2, transfer(0))]:
        submit(nodes, answers, *offer)
    result = nodes.run()
    assert result.ok, result.safety.violations
    assert answers == [None, "duplicate", "invalid", "too_large", None, "duplicate"]
    assert (result.workload.submitted, result.workload.final, result.workload.backlog) == (6, 2, 0)
    assert result.workload.dropped == {"duplicate": 2, "invalid": 1, "too_large": 1}
    assert nodes.replicas[0].runner.executor.query("balance", b"bob").data == b"1000002"


@pytest.mark.parametrize(("killed", "at_s"), [(0, 0.45), (1, 0.36)], ids=["leader", "before sharing"])
async def test_a_waiting_transaction_survives_the_restart_of_a_process(killed, at_s):
    made = scenario(
        duration_s=1.6,
        consensus={"protocol": "pbft", "delta_ms": 100, "timeout_ms": 2000, "parameters": {"block_interval_ms": 300}},
    )
    nodes, answers = InstantNodes(made, ALONE), []
    submit(nodes, answers, 0.01, 1, transfer(0))
    submit(nodes, answers, 0.35, 1, transfer(1))
    nodes.at(round(at_s * 1e9), lambda *_: nodes.restart((killed,)))
    submit(nodes, answers, 0.5, killed, transfer(0))
    result = nodes.run()
    assert result.ok, result.safety.violations
    assert answers == [None, None, "duplicate"]
    assert (result.application.succeeded, result.application.duplicates, result.consensus.view_changes) == (2, 0, 0)


@pytest.mark.validate
async def test_a_process_forgets_committed_transactions(monkeypatch):
    monkeypatch.setattr(node_clients, "_RETAINED", 4)
    client = {"at": "lab/0", "transactions_per_s": 300, "to": "replica/1"}
    made = scenario(application="tests.simulation.applications:Journal", duration_s=0.8, client=[client])
    nodes = InstantNodes(made, [(0, 1), (2, 3)])
    result = nodes.run()
    assert result.application == simulate(made).application
    assert result.application.succeeded > 170
    for shared in nodes.shared.values():
        assert len(shared.lanes.contents._places) < 70
        assert len(shared.lanes.lanes[1].entered_ns.tolist()) < 120


def test_nodes_refuse_blocks_that_do_not_fit_into_a_frame():
    with pytest.raises(ScenarioError, match="block_max_bytes = 3000000: must be at most 2,000,000"):
        check_for_nodes(scenario(workload={"block_max_bytes": 3_000_000}))
