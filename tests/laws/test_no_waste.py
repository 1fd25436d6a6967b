"""Nothing is wasted on a healthy network, under any built-in protocol.

Without loss or faults, and with a sufficient Δ, a block's payload reaches each peer once, however it is carried. Pushed
gossip is an exception, and so is the one below. Five copies of a block take 2.4 s here, far longer than `retry_ms`.

Nor does a view time out because of the block interval, if messages arrive within Δ.
"""

from functools import cache

import numpy as np
import pytest

from quorbit import Observer, simulate
from quorbit.consensus.pace import pace_keys, units_per_s
from quorbit.consensus.protocols.mysticeti_sync import DagReplica
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.node.transactions.client_intake import REQUEST
from tests.laboratory import MS, constant, run_matrix
from tests.laws.harness import Case
from tests.simulation.runs import crash

pytestmark = pytest.mark.validate

BLOCK_BYTES, PEERS = 600_000, 5
TUNED = {"restart_after_idle": False}
WAYS = {
    "tcp": {"transport": TUNED},
    "quic": {"transport": {"kind": "quic"}},
    "lanes": {"transport": TUNED | {"lanes": "by_type"}},
    # On connections of their own, Autobahn's proposals overtake announced batches, of which 5 % are then fetched too.
    "announced": {"transport": TUNED | {"lanes": "one"}, "dissemination": "gossip", "gossip": {"push": 0, "lazy": 8}},
}
PARAMETERS = {"longest_chain": {"block_interval_s": 10}, "gasper": {"slots_per_epoch": 4}}


def case_of(protocol, way, delta_ms):
    settings = {
        "shell": [],
        "ground_stations": ["London", "New York", "Tokyo", "Sydney", "Singapore", "Frankfurt"],
        "committee": [{"on": "terrestrial", "uplink_mbps": 10}],
        "consensus": {"protocol": protocol, "delta_ms": delta_ms, "parameters": PARAMETERS.get(protocol, {})},
        "duration_s": 300 if load_protocol(protocol).facts.forks else 50,
        "network": {"model": "full"} | WAYS[way],
        "workload": {"block_bytes": BLOCK_BYTES},
        "compute.signatures": "modelled",
    }
    return Case("smoke", settings)


class SentPayload(Observer):
    """Counts what protocols hand to the network, whether it has left or not. Gossip has counters of its own."""

    _reads_placeholders = True

    size_bytes = 0

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        self.size_bytes += envelope.message.payload_bytes * len(due_ns)


@cache
def run(protocol, way, delta_ms=5000):
    """Return the network's metrics, the copies of each block per peer, and the throughput."""
    sent = SentPayload()
    result = simulate(case_of(protocol, way, delta_ms).load(), observers=[sent])
    assert result.ok
    assert result.consensus.committed_blocks >= 3
    needed_bytes = PEERS * sum(result.blocks["payload_bytes"].to_pylist())
    return result.network, sent.size_bytes / needed_bytes, result.running.transactions_per_s


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("protocol", BUILT_IN)
@pytest.mark.ci_covers("protocol", "way")
def test_each_peer_gets_a_block_once(protocol, way):
    network, copies, _ = run(protocol, way)
    case, most = case_of(protocol, way, 5000), 1
    if way == "announced":
        assert 0 < network.gossip.requests <= PEERS * network.gossip.rumours, case
        assert network.gossip.duplicates == 0, case
        # As in their authors' program, a referenced vertex is fetched at once, even if it is only late.
        if issubclass(load_protocol(protocol), DagReplica):
            most = 1.15
    assert 1 <= copies <= most, case


@pytest.mark.parametrize("protocol", ["raft", "mysticeti", "mahi_mahi"])
def test_a_reminder_stays_behind_its_block_under_quic(protocol):
    """Only too short a Δ causes reminders."""
    network, copies, per_s = run(protocol, "quic", 500)
    assert network.by_kind["reminder"].messages
    assert copies == 1
    assert per_s == pytest.approx(run(protocol, "tcp")[2], rel=0.02)


@pytest.mark.parametrize("model", ["full", "links"])
def test_an_author_sends_each_batch_once_through_a_nearly_full_uplink(model):
    """London's three copies take 90 % of its uplink. Sydney lags during slow start, and requests what is in transit."""
    settings = {
        "ground_stations": ["London", "New York", "Tokyo", "Sydney"],
        "duration_s": 20,
        "network": {"model": model, "transport": {"kind": "tcp", "warm": True}},
        "workload": {"transaction_bytes": 1000, "batches": {"max_delay_ms": 100}},
        "client": [{"at": "net/London", "transactions_per_s": 375}, {"at": "net/Tokyo", "transactions_per_s": 200}],
    }
    result = simulate(case_of("jolteon", "tcp", 2000).changed(settings).load())
    assert result.network.by_kind[REQUEST].messages
    assert result.network.uplink_utilisation == pytest.approx(0.9, abs=0.03)
    assert result.consensus.transaction_latency_ms.mean < 1000


# The longest chain has neither timers nor leaders, and its intervals are random.
PACED = [name for name in BUILT_IN if load_protocol(name).facts.has_leaders]
OPTIONS = PARAMETERS | {"orbitbft": {"plane_size": 2}}
VARIANTS = {name: (name, OPTIONS.get(name, {})) for name in PACED} | {
    "pbft_window": ("pbft", {"window": 4}),
    "raft_window": ("raft", {"window": 4}),
    "autobahn_serial": ("autobahn", {"parallel_slots": 1, "fast_path": False, "optimistic_tips": False}),
}
INTERVALS = 24
DELTA_MS = 500


def has_timeout_messages(result):
    return any(kind.endswith(("timeout", "view_change", "give_up")) for kind in result.network.by_kind)


def paced_case(variant, interval_s, delay_ms):
    protocol, options = VARIANTS[variant]
    key = pace_keys(load_protocol(protocol))[0]
    parameters = options | {key: interval_s * units_per_s(key)}
    settings = {
        "shell": [],
        "committee": [{"on": "laboratory", "count": 8}],
        "consensus": {"protocol": protocol, "delta_ms": DELTA_MS, "parameters": parameters},
        "duration_s": INTERVALS * interval_s,
        "network": {"model": "fixed", "delay_ms": delay_ms},
        "workload": {"block_bytes": 100},
        "compute.signatures": "modelled",
    }
    return Case("smoke", settings)


def run_without_timeouts(case):
    """A replica that times out alone changes no view, but it says so, or repeats its block."""
    sent = SentPayload()
    result = simulate(case.load(), observers=[sent])
    assert result.ok, case
    assert result.consensus.committed_blocks, case
    assert not result.consensus.view_changes, case
    assert not has_timeout_messages(result), case
    if issubclass(load_protocol(result.scenario.consensus.protocol), DagReplica):
        assert sent.size_bytes == 7 * sum(result.blocks["payload_bytes"].to_pylist()), case
    return result


@pytest.mark.parametrize("interval_s", [2, 6, 60])
@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.ci_cases("*-6", "hotstuff-*")
def test_a_protocol_keeps_its_pace_and_replaces_a_crashed_leader(variant, interval_s):
    case = paced_case(variant, interval_s, delay_ms=30)
    healthy = run_without_timeouts(case)
    pace_ms = healthy.consensus.round_interval_ms or healthy.consensus.block_interval_ms
    assert pace_ms.p50 == pytest.approx(1e3 * interval_s, abs=31), case

    proposed_s = healthy.blocks["proposed_ns"].to_numpy() / 1e9
    next_leader = healthy.blocks["proposer"].to_numpy()[proposed_s > 3.5 * interval_s][0]
    case = case.changed({"fault": [crash(next_leader, 3.5 * interval_s)], "duration_s": 2 * INTERVALS * interval_s})
    crashed = simulate(case.load())
    assert crashed.ok, case
    assert crashed.consensus.committed_blocks >= 0.75 * healthy.consensus.committed_blocks, case


@pytest.mark.parametrize("delay_ms", [10, 490])
@pytest.mark.parametrize("variant", [name for name in VARIANTS if name != "gasper"])  # its slots need several Δ
@pytest.mark.ci_cases("hotstuff-490", "pbft-490", "orbitbft-490")
def test_no_interval_lets_a_view_time_out(variant, delay_ms):
    for interval_s in np.arange(0.5, 8, 0.25).tolist():
        case = paced_case(variant, interval_s, delay_ms).changed({"duration_s": 8 + 5 * interval_s})
        run_without_timeouts(case)


@pytest.mark.parametrize("delay_ms", [240, 490])
def test_monadbft_waits_an_interval_and_four_delays_for_a_distant_leader(delay_ms):
    delays_ns = constant(4, 1)
    delays_ns[3, :3] = delays_ns[:3, 3] = delay_ms * MS
    for interval_s in (2, 2.25, 3, 3.25, 4, 6, 60):
        consensus = {"delta_ms": DELTA_MS, "parameters": {"block_interval_ms": 1e3 * interval_s}}
        result = run_matrix("monadbft", delays_ns, 10 * interval_s, consensus=consensus)
        assert result.consensus.committed_blocks
        assert not has_timeout_messages(result), interval_s
