"""Nothing is wasted on a healthy network, under any built-in protocol.

Without loss or faults, and with a sufficient Δ, a block's payload reaches each peer once, however it is carried. Pushed
gossip is an exception, and so is the one below. Five copies of a block take 2.4 s here, far longer than `retry_ms`.
"""

from functools import cache

import pytest

from quorbit import Observer, simulate
from quorbit.consensus.protocols.mysticeti_sync import DagReplica
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.node.transactions.client_intake import REQUEST
from tests.laws.harness import Case

pytestmark = pytest.mark.validate

BLOCK_BYTES, PEERS = 600_000, 5
TUNED = {"restart_after_idle": False}
WAYS = {
    "tcp": {"transport": TUNED},
    "quic": {"transport": {"kind": "quic"}},
    "lanes": {"transport": TUNED | {"lanes": "by_type"}},
    "announced": {"transport": TUNED, "dissemination": "gossip", "gossip": {"push": 0, "lazy": 8}},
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
