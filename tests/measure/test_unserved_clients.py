"""A client that is not served costs its own share of the transactions, and is no overload of the chain."""

import pytest

from quorbit.report.answer.compose import answer
from quorbit.report.answer.time_sentences import describe_unfinished
from quorbit.report.run_tables import is_overloaded
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario

pytestmark = pytest.mark.validate
CITIES = ("toronto", "sao-paulo", "new-york", "mumbai")


def run_in_laboratory(**tables):
    usual = {
        "duration_s": 10,
        "consensus": {"protocol": "pbft"},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 50},
        "client": [{"at": f"lab/{number}", "transactions_per_s": 20} for number in range(4)],
    }
    return simulate(make_scenario(usual | tables))


def run_without_toronto(**workload):
    """Run four equal clients, of which the first has to wait for a satellite."""
    tables = {
        "seed": 165,
        "constellation": "iridium",
        "duration_blocks": 20,
        "client": [{"at": f"gs/{city}", "transactions_per_s": 16} for city in CITIES],
        "consensus": {"protocol": "raft"},
        "committee": [{"on": "orbit", "count": 4, "select": "random", "uplink_mbps": [20, 5, 20, 5]}],
        "network": {"model": "full", "dissemination": "gossip", "gossip": {"push": 0, "lazy": 16}},
        "compute": {"signatures": "modelled"},
        "workload": {"transaction_bytes": 1000, **workload},
    }
    return simulate(make_scenario(tables))


def test_one_unserved_client_of_four_leaves_a_quarter_pending():
    result = run_without_toronto(block_max_bytes=50_000, batches={"max_delay_ms": 200})
    workload, clients = result.workload, result.running.by_client.values()
    assert workload.stable is False
    assert workload.backlog > workload.final  # most of it is from the lead-in
    assert workload.submitted == sum(each.submitted for each in clients)
    pending = 1 - workload.final_share
    assert 0.2 < pending < 0.35  # with those in flight
    assert f"{100 * pending:.3g}" in str(list(describe_unfinished(result)))
    assert answer(result).headline == "No transaction became final for client 0 at gs/toronto."
    assert not is_overloaded(result)


def test_an_unserved_client_hides_no_overload():
    result = run_without_toronto(block_max_bytes=2000)
    assert result.running.by_client["0"].unserved
    assert is_overloaded(result)


def test_a_full_link_from_a_client_is_still_an_overload():
    tables = {
        "duration_s": 8,
        "ground_stations": ["London", "Paris"],
        "consensus": {"protocol": "raft", "parameters": {"block_interval_ms": 100}},
        "committee": [{"on": "terrestrial", "select": ["net/London"]}],
        "network": {"model": "full", "terrestrial_rate_gbps": 0.001},
        "workload": {"transaction_bytes": 5000},
        "client": [{"at": "net/Paris", "transactions_per_s": 60}],
    }
    result = simulate(make_scenario(tables))
    assert any("have not reached a replica" in warning for warning in result.warnings)
    assert is_overloaded(result)


def test_the_share_of_a_censored_client_leaves_out_the_lead_in():
    censor = {"kind": "byzantine", "behaviour": "censor", "target": "replica/1", "victims": "lab/3"}
    result = run_in_laboratory(
        at_s=30,
        consensus={"protocol": "hotstuff"},
        workload={"block_max_bytes": 1000, "transaction_bytes": 250},
        fault=[censor],
    )
    own = result.running.by_client["3"].final_share
    assert 0 < own < 0.5
    assert result.workload.censored.final_share == pytest.approx(own, rel=0.02)
