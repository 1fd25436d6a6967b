"""The receivers of a compact block fetch the transactions that were never shared with them."""

import pytest

from quorbit import load_scenario, simulate
from tests.ideal import make_scenario

SIZE_BYTES = 20_000


def scenario(protocol="mysticeti", workload=None, compact=None, **tables):
    return make_scenario(
        {
            "duration_s": 1,
            "consensus": {"protocol": protocol, "delta_ms": 200},
            "committee": [{"on": "laboratory", "count": 4}],
            "network": {"model": "fixed", "delay_ms": 20, "compact": {"enabled": True, **(compact or {})}},
            "workload": {"transaction_bytes": SIZE_BYTES, **(workload or {})},
            "client": [{"at": "lab/0", "to": "replica/0", "transactions_per_s": 100}],
            "compute": {"signatures": "modelled"},
        }
        | tables
    )


@pytest.mark.parametrize(
    ("protocol", "workload", "compact", "crosses"),
    [
        ("mysticeti", {}, {}, True),
        ("autobahn", {}, {}, True),
        ("pbft", {"share": "none"}, {}, True),
        ("pbft", {"share": "all"}, {}, True),
        ("mysticeti", {}, {"misses": 0}, False),
    ],
)
def test_a_transaction_reaches_each_replica_once_unless_misses_is_written(protocol, workload, compact, crosses):
    result = simulate(scenario(protocol, workload, compact))
    copies = result.to_dict()["network"]["sent_bytes"] / (SIZE_BYTES * result.workload.final)
    assert 3 <= copies < 6 if crosses else copies < 2


def test_a_type_of_receiver_has_the_same_default():
    kinds = [{"name": "far"}, {"name": "near", "misses": 0.5}]
    groups = [{"on": "laboratory", "count": 2, "receiver": kind["name"]} for kind in kinds]
    far, near = scenario(compact={"receiver": kinds}, committee=groups).network.compact.receiver
    assert (far.misses, far.missing, near.misses, near.missing) == (1, (1,), 0.5, (1,))


def test_all_replicas_know_a_load_without_clients():
    assert scenario(workload={"transactions_per_s": 100}, client=[]).network.compact.misses == 0


@pytest.mark.parametrize(
    ("protocol", "compact", "settings", "misses"),
    [
        ("mysticeti", {}, [], 1),
        ("mysticeti", {}, ["consensus.protocol=pbft"], 0),
        ("pbft", {}, ["consensus.protocol=mysticeti"], 1),
        ("mysticeti", {"misses": 0}, [], 0),
        ("mysticeti", {"misses": 0}, ["seed=2"], 0),
    ],
)
def test_a_stored_scenario_keeps_what_was_written_and_derives_the_rest(protocol, compact, settings, misses, tmp_path):
    file = tmp_path / "scenario.toml"
    file.write_text(scenario(protocol, compact=compact).toml())
    loaded = load_scenario(file, settings).network.compact
    assert (loaded.misses, loaded.missing) == (misses, (1,) if misses else (0.1,))
