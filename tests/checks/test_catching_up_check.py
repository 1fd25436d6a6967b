"""The check that a host which is up and connected catches up."""

import re

import numpy as np
import pytest

from quorbit import simulate
from quorbit.checks.catching_up import CATCHING_UP, _late_spans
from quorbit.consensus.epochs.chain_server import ChainServer
from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.fuzz.trial import attempt
from quorbit.protocol import Fetch
from tests.ideal import make_scenario
from tests.laboratory import constant
from tests.simulation.runs import crash, partition
from tests.simulation.test_view_changes import run

pytestmark = pytest.mark.falls_behind


def serving_from(begin_s, protocol=Pbft):
    class Stingy(protocol):
        def on_message(self, sender, message):
            if not isinstance(message, Fetch) or self.now_ns > begin_s * 1e9:
                super().on_message(sender, message)

    return Stingy


def tables(**changes):
    return {
        "duration_s": 4,
        "consensus": {"protocol": "pbft", "delta_ms": 20, "parameters": {"block_interval_ms": 100}},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 5},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": [crash(3, 0.2, 1)],
        "expect": {},
    } | changes


def warning(protocol, **changes):
    result = simulate(make_scenario(tables(**changes)), protocol=protocol)
    assert result.ok, "it is only a warning"
    found = result.safety.failures().get(CATCHING_UP)
    assert found is None or found in result.warnings
    return found


def test_a_replica_that_never_catches_up_is_named():
    assert "replica 3 at lab/3 stayed behind from 1 s to 4 s and lacks 3" in warning(serving_from(9))


def test_a_replica_that_catches_up_far_too_late_is_named():
    assert "blocks late" in warning(serving_from(3))


def test_a_follower_that_never_catches_up_is_named(monkeypatch):
    changes = {"follower": [{"on": "laboratory", "count": 1}], "fault": [crash(4, 0.2, 1)]}
    assert warning(Pbft, **changes) is None
    monkeypatch.setattr(ChainServer, "answer", lambda *_, follows: iter(()))
    assert "follower 4 at lab/4" in warning(Pbft, **changes)


def other_voters_in(epoch, folder):
    """The tables in which replicas 4 to 7 vote in one epoch, replicas 0 to 3 in all others, and host 8 follows."""
    file, usual = folder / "committees.csv", "lab/0,lab/1,lab/2,lab/3\n"
    file.write_text(usual * epoch + "lab/4,lab/5,lab/6,lab/7\n" + usual * 9)
    epochs = {"length_s": 1, "lead_s": 0.3, "count": 4, "select": "file", "file": str(file)}
    return {
        "duration_s": 6,
        "consensus": tables()["consensus"] | {"epochs": epochs},
        "committee": [{"on": "laboratory", "count": 8}],
        "follower": [{"on": "laboratory", "count": 1}],
    }


def ignore_followers(monkeypatch):
    answer = ChainServer.answer
    monkeypatch.setattr(ChainServer, "answer", lambda *args, follows: () if follows else answer(*args, follows=False))


@pytest.mark.parametrize("window_s", [[2.5], [2.5, 5]])
def test_a_follower_is_not_blamed_while_the_voters_of_a_missed_epoch_are_down(tmp_path, monkeypatch, window_s):
    changes = other_voters_in(1, tmp_path)
    away = crash(8, 0.2, 2.6)
    assert warning(Pbft, **changes, fault=[away, *(crash(host, *window_s) for host in range(4, 8))]) is None

    ignore_followers(monkeypatch)
    assert "follower 8 at lab/8" in warning(Pbft, **changes, fault=[away])


@pytest.mark.parametrize("back_s", [0.8, 3.9])
def test_the_lost_voters_of_a_later_epoch_excuse_only_its_own_blocks(tmp_path, monkeypatch, back_s):
    fault = [crash(8, 0.2, back_s), *(crash(host, 3.8) for host in range(4, 8))]
    changes = other_voters_in(2, tmp_path) | {"fault": fault}
    assert warning(Pbft, **changes) is None

    ignore_followers(monkeypatch)
    assert "follower 8 at lab/8" in warning(Pbft, **changes)


def test_a_warning_counts_no_block_of_a_lost_epoch(tmp_path, monkeypatch):
    """Epochs 0 and 1 last a second each, at ten blocks a second."""
    fault = [crash(8, 0.2, 3.9), *(crash(host, 3.8) for host in range(4, 8))]
    ignore_followers(monkeypatch)
    found = warning(Pbft, **other_voters_in(2, tmp_path), fault=fault)
    assert 15 <= int(re.search(r"lacks (\d+) final blocks", found)[1]) <= 22


@pytest.mark.parametrize(("transport", "loss", "warns"), [("tcp", 0, True), ("tcp", 0.01, False), ("none", 0.01, True)])
def test_losses_excuse_a_host_if_they_slow_its_transport(transport, loss, warns):
    network = {"model": "fixed", "delay_ms": 5, "loss": loss, "transport": {"kind": transport}}
    assert bool(warning(serving_from(9), network=network)) == warns


def listed(protocol, **changes):
    result = simulate(make_scenario(tables(**changes)), protocol=protocol)
    return next(check for check in result.safety.checks if check.name == CATCHING_UP)


def test_a_replica_that_catches_up_passes():
    check = listed(Pbft, fault=[crash(3, 0.2, 2)])
    assert (check.ok, check.applies) == (True, True)


@pytest.mark.parametrize(
    ("faults", "reason"),
    [
        ([], "no live replica was far behind"),
        ([partition([3], 0.2)], "replica 3 is still behind, but a fault may have lost"),
        ([crash(3, 0.2, 3.8)], "the run ends before"),
        ([{"kind": "outage", "target": "replica/3"}], "a route to a peer is missing"),
    ],
)
def test_the_check_says_why_it_does_not_apply(faults, reason):
    check = listed(serving_from(9), fault=faults)
    assert not check.applies
    assert reason in check.detail


@pytest.mark.parametrize("kind", ["duplicate", "loss"])
def test_a_fault_of_another_replica_excuses_nothing(kind):
    faults = [crash(3, 0.2, 1), {"kind": kind, "target": "replica/2", "rate": 0.001}]
    assert "replica 3" in warning(serving_from(9), fault=faults, duration_s=6)


@pytest.mark.parametrize(("struck", "warns"), [(6, True), (2, False)])
def test_under_gossip_only_a_fault_of_a_peer_is_an_excuse(struck, warns, tmp_path):
    (tmp_path / "ring.csv").write_text("from,to\n" + "".join(f"{host},{(host + 1) % 7}\n" for host in range(7)))
    gossip = {"dissemination": "gossip", "gossip": {"peers_file": str(tmp_path / "ring.csv")}}
    changes = {
        "duration_s": 7,
        "committee": [{"on": "laboratory", "count": 7}],
        "network": {"model": "fixed", "delay_ms": 2, **gossip},
        "fault": [crash(3, 0.2, 1), {"kind": "slow", "target": f"replica/{struck}", "delay_ms": 1}],
    }
    assert bool(warning(serving_from(9), **changes)) == warns


def test_a_fault_of_another_miner_excuses_nothing():
    changes = returning_miner(12, crash(3, 50, 200), {"kind": "loss", "target": "replica/2", "rate": 0.03})
    assert "replica 3" in warning(serving_from(999, LongestChain), **changes)


@pytest.mark.validate
@pytest.mark.parametrize(
    "fault",
    [
        {"kind": "loss", "rate": 0.5},
        {"kind": "slow", "delay_ms": 30_000},
        {"kind": "partition", "window_s": [190, 330]},
    ],
)
@pytest.mark.ci_cases("fault1")
def test_no_honest_miner_is_blamed_for_the_fault_of_another(fault):
    for seed in range(40):
        changes = returning_miner(seed, crash(3, 50, 200), fault | {"target": "replica/2"})
        assert CATCHING_UP not in simulate(make_scenario(tables(**changes))).safety.failures(), seed


def test_the_clock_starts_at_the_next_block_whatever_sets_the_pace():
    committee = [{"on": "laboratory", "count": 5, "parameters": {"timeout_commit_ms": 5000}}]
    consensus = {"protocol": "tendermint", "delta_ms": 100}
    assert warning(None, duration_s=60, consensus=consensus, committee=committee, fault=[crash(3, 5, 21.2)]) is None


@pytest.mark.parametrize(
    "changes",
    [
        {"duration_s": 1.7},
        {"fault": [crash(3, 0.2)]},
        {"fault": [partition([3], 0.2)]},
        {"fault": [crash(3, 0.2, 1), {"kind": "outage", "target": "replica/3", "window_s": [1.5]}]},
        {"fault": [crash(3, 0.2, 1), crash(1, 1.5), crash(2, 1.5)]},
    ],
    ids=["too short", "down", "partitioned", "no route", "no quorum"],
)
def test_a_run_that_cannot_tell_has_no_warning(changes):
    assert warning(serving_from(9), **changes) is None


@pytest.mark.parametrize(("rate_mbps", "warns"), [(1000, True), (5, False)])
def test_links_that_are_too_slow_for_the_chain_excuse_a_host(rate_mbps, warns):
    shell = {"name": "s", "planes": 6, "satellites_per_plane": 11, "altitude_km": 780, "inclination_deg": 86.4}
    changes = {
        "duration_s": 10,
        "consensus": {"protocol": "pbft", "delta_ms": 100, "parameters": {"block_interval_ms": 400}},
        "committee": [{"on": "s", "count": 4}],
        "shell": [shell],
        "network": {"isl_rate_gbps": rate_mbps / 1e3},
        "workload": {"block_bytes": 20_000},
    }
    assert bool(warning(serving_from(99), **changes)) == warns


@pytest.mark.parametrize(("buffer_mb", "warns"), [(1000, True), (0.03, False)])
def test_messages_that_a_full_buffer_drops_excuse_a_host(buffer_mb, warns):
    shell = {"name": "s", "planes": 6, "satellites_per_plane": 11, "altitude_km": 780, "inclination_deg": 86.4}
    changes = {
        "duration_s": 10,
        "consensus": {"protocol": "pbft", "delta_ms": 100, "parameters": {"block_interval_ms": 400}},
        "committee": [{"on": "s", "count": 4}],
        "shell": [shell],
        "network": {"model": "links", "isl_rate_gbps": 1, "isl_buffer_mb": buffer_mb},
        "workload": {"block_bytes": 20_000},
    }
    assert bool(warning(serving_from(99), **changes)) == warns


def test_the_fuzzer_counts_it_as_a_failure():
    assert attempt(tables(), serving_from(9)).failed == (CATCHING_UP,)


def test_gossip_that_takes_several_times_delta_is_no_backlog():
    slow = {"model": "fixed", "delay_ms": 19, "dissemination": "gossip", "gossip": {"peers": 3, "push": 0, "lazy": 30}}
    consensus = {"protocol": "longest_chain", "delta_ms": 20, "parameters": {"block_interval_s": 1, "confirmations": 1}}
    committee = [{"on": "laboratory", "count": 30}]
    assert warning(None, duration_s=30, network=slow, consensus=consensus, committee=committee, fault=[]) is None


def test_a_replica_that_never_catches_up_is_named_with_gossip_too():
    network = {"model": "fixed", "delay_ms": 5, "dissemination": "gossip"}
    assert "replica 3 at lab/3 stayed behind" in warning(serving_from(9), network=network)


def test_a_request_that_a_fault_lost_may_wait_for_the_longest_timeout():
    """Losses raise replica 0's timeout to 32Δ, and the last of them hits a request shortly before 1.9 s."""

    def fault(kind, window_s, replicas, **more):
        return {"kind": kind, "window_s": window_s, "target": [f"replica/{each}" for each in replicas], **more}

    result = run(
        "quorbit.starter.my_protocol:MyProtocol",
        constant(6, 7),
        3.0,
        fault("partition", [0.001, 1.064], [4, 2, 5, 1]),
        fault("partition", [0.226, 0.577], [5, 0, 4]),
        fault("loss", [0.2, 1.906], [1, 5, 0, 3, 4], rate=0.5),
        fault("loss", [0.15, 1.415], [3, 5], rate=0.5),
        parameters={"block_interval_ms": 10},
        delta_ms=20,
        seed=10,
        compute={"signatures": "modelled", "sign_us": 500, "verify_us": 0},
        workload={"transactions_per_s": 50},
    )
    commits = (row for row in result.arrivals.to_pylist() if row["replica"] == 0 and row["committed_ns"])
    assert 2.4e9 < min(row["committed_ns"] for row in commits) < 2.6e9
    assert not result.safety.failures()


def withheld_from_a_miner(seed):
    """One of four miners never sends its blocks to replica 3, which learns of them only from the others' next block."""
    parameters = {"block_interval_s": 3, "confirmations": 6}
    attack = {"kind": "byzantine", "behaviour": "withhold_block", "target": "replica/1", "victims": ["replica/3"]}
    return {
        "duration_s": 600,
        "seed": seed,
        "consensus": {"protocol": "longest_chain", "delta_ms": 60, "parameters": parameters},
        "network": {"model": "fixed", "delay_ms": 30},
        "fault": [attack],
    }


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("seed", range(6))
def test_a_miner_is_not_blamed_for_blocks_that_nobody_has_told_it_of(seed):
    assert warning(None, **withheld_from_a_miner(seed)) is None


@pytest.mark.validate
def test_a_miner_is_not_blamed_if_a_large_miner_withholds_many_blocks_in_a_row():
    committee = [{"on": "laboratory", "count": 1, "weight": weight} for weight in (1, 2.5, 1, 1)]
    for seed in range(5):
        assert warning(None, **withheld_from_a_miner(seed), committee=committee) is None


def test_a_miner_that_never_gets_the_withheld_blocks_is_named():
    changes = withheld_from_a_miner(0) | {"duration_s": 90}
    changes["committee"] = [{"on": "laboratory", "count": 3}, {"on": "laboratory", "count": 1, "weight": 0.01}]
    assert "replica 3 at lab/3 stayed behind" in warning(serving_from(999, LongestChain), **changes)


def returning_miner(seed, *faults, **parameters):
    """Replica 3 hardly ever mines, and blocks are rare compared with the time that it gets to catch up."""
    parameters |= {"block_interval_s": 20}
    return withheld_from_a_miner(seed) | {
        "duration_s": 450,
        "consensus": {"protocol": "longest_chain", "delta_ms": 60, "parameters": parameters},
        "committee": [{"on": "laboratory", "count": 3}, {"on": "laboratory", "count": 1, "weight": 1e-6}],
        "fault": list(faults),
    }


SLOW_BUILDING = {"slot_ms": 1000, "build_ms": 1500}


@pytest.mark.parametrize(
    "changes",
    [
        returning_miner(12, crash(3, 50, 300)),
        returning_miner(12, {"kind": "outage", "target": "replica/3", "window_s": [50, 300]}),
        returning_miner(10, crash(3, 50, 300), **SLOW_BUILDING),
    ],
    ids=["requests begin small", "no block since the outage", "the slot's block is being built"],
)
def test_a_miner_that_returns_is_named_only_if_it_stays_behind(changes):
    assert warning(None, **changes) is None
    assert "replica 3 at lab/3 stayed behind" in warning(serving_from(999, LongestChain), **changes)


def test_short_lags_in_a_row_do_not_add_up():
    assert warning(None, **withheld_from_a_miner(15)) is None


def test_a_lag_ends_if_the_host_catches_up_before_the_next_block():
    first_ns = np.repeat([0, 100], 4)
    spans = _late_spans(first_ns + 20, first_ns, retry_ns=10, end_ns=200)
    assert list(spans) == [(slice(0, 4), 20, 0), (slice(4, 8), 120, 0)]


def queues_after_a_restart():
    """Replica 0 has caught up at 57.8 s. What it sends then keeps replica 1's messages in a queue for 4 s."""
    shell = {"name": "s", "pattern": "walker_star", "planes": 6, "satellites_per_plane": 11, "phasing": 2}
    return {
        "seed": 122690919,
        "duration_s": 64,
        "consensus": {"protocol": "mysticeti", "delta_ms": 150},
        "committee": [{"on": "s", "select": "spread", "count": 4}],
        "follower": [{"on": "ground"}],
        "ground_station": [{"name": "svalbard", "latitude_deg": 78.2, "longitude_deg": 15.4}],
        "shell": [shell | {"altitude_km": 780, "inclination_deg": 86.4}],
        "network": {
            "model": "links",
            "isl_max_range_km": 8000,
            "isl_grazing_altitude_km": 0,
            "isl_rate_gbps": 0.005,
            "gsl_rate_mbps": {"up": 0.2, "down": 100},
        },
        "workload": {"transaction_bytes": 1000, "transactions_per_s": 41, "block_max_bytes": 15625},
        "fault": [crash(0, 1, 39.8), crash(4, 1, 39.8)],
    }


@pytest.mark.validate
def test_time_in_queues_is_allowed_for():
    assert warning(None, **queues_after_a_restart()) is None


def test_a_replica_is_named_only_if_it_lags_for_longer_than_the_longest_queue():
    shell = {"name": "s", "planes": 6, "satellites_per_plane": 11, "altitude_km": 780, "inclination_deg": 86.4}
    changes = {
        "duration_s": 30,
        "consensus": {"protocol": "pbft", "delta_ms": 100, "parameters": {"block_interval_ms": 400}},
        "committee": [{"on": "s", "count": 4}],
        "follower": [{"on": "ground"}],
        "ground_station": [{"name": "svalbard", "latitude_deg": 78.2, "longitude_deg": 15.4}],
        "shell": [shell],
        "network": {"model": "links", "gsl_rate_mbps": {"up": 100, "down": 0.3}},
        "workload": {"block_bytes": 20_000},
    }
    result = simulate(make_scenario(tables(**changes)), protocol=serving_from(99))
    assert result.network.delays_ms.longest_queueing > 1000
    assert "replica 3" in result.safety.failures()[CATCHING_UP]
    assert warning(serving_from(9), **changes) is None
