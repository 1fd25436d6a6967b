"""Replicas that share node processes give the results of virtual time, with clients, gossip and simulated crashes."""

from copy import replace

import pytest

from quorbit.node.process.frame_types import parse_frame
from quorbit.node.process.parcels import GossipCopy, decode_parcel, encode_parcel
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes

GROUPS = [(0, 2, 4), (1, 3), (5,)]
CLIENTS = [
    {"at": "lab/0", "transactions_per_s": 150, "to": "replica/1"},
    {"at": "lab/1", "transactions_per_s": 100, "to": "replica/2"},
]
CRASH = {"kind": "crash", "target": "replica/2", "window_s": [0.1003, 0.2507]}
PUSH = {"peers": 3, "push": 3, "lazy": 0}
PULL = {"peers": 3, "push": 0, "lazy": 3, "heartbeat_ms": 7}
VIRTUAL_ONLY = {"copies", "egress_mbps", "egress_peak_mbps", "ingress_mbps", "leader_egress_kb"}
CASES = {
    "crash": {"fault": [CRASH]},
    "clients": {"client": CLIENTS, "workload": {"share": "all", "share_interval_ms": 20}},
    "small mempools, slow hashing and a crash": {
        "client": CLIENTS,
        "workload": {"share": "all", "mempool_max_bytes": 4000, "block_max_bytes": 3000, "transaction_bytes": 500},
        "compute": {"hash_us_per_mb": 100_000},
        "fault": [CRASH],
    },
    "lost batches": {
        "client": CLIENTS,
        "workload": {"share": "all", "share_interval_ms": 20},
        "fault": [{"kind": "outage", "target": "replica/3", "window_s": [0.1, 0.2]}],
    },
    "push gossip": {"network": {"dissemination": "gossip", "gossip": PUSH}},
    "pull gossip with clients and a crash": {
        "network": {"dissemination": "gossip", "gossip": PULL, "validation_us": 300},
        "client": CLIENTS,
        "workload": {"share": "all"},
        "fault": [CRASH],
    },
    "unequal processors": {
        "committee": [{"on": "laboratory", "count": 3, "compute": {"verify_us": each}} for each in (10, 2000)]
    },
    "unequal parameters": {
        "committee": [{"on": "laboratory", "count": 3, "parameters": {"block_interval_ms": each}} for each in (0, 50)]
    },
    "tcp": {"network": {"transport": {"kind": "tcp", "lanes": "by_type"}}, "client": CLIENTS},
    "connections that give up": {
        "duration_s": 1.5,
        "network": {"transport": {"kind": "tcp", "give_up_s": 0.2}},
        "fault": [{"kind": "partition", "target": "replica/3", "window_s": [0.2, 0.7]}],
    },
}
QUICK = {"small mempools, slow hashing and a crash", "pull gossip with clients and a crash"}


@pytest.fixture
def fixed_shares(monkeypatch):
    """Give virtual time the rule for uplinks that nodes in real time have."""
    monkeypatch.setattr("quorbit.world.messaging_rules.has_own_uplinks", lambda world: False)


def scenario(network=None, **tables):
    return make_scenario(
        {
            "duration_s": 0.5,
            "consensus": {"protocol": "hotstuff", "delta_ms": 30},
            "committee": [{"on": "laboratory", "count": 6}],
            "network": {"model": "pairs", "delay_low_ms": 5, "delay_high_ms": 20, **(network or {})},
            **tables,
        }
    )


@pytest.mark.parametrize(
    "case", [case if case in QUICK else pytest.param(case, marks=pytest.mark.validate) for case in CASES]
)
async def test_packed_replicas_give_the_results_of_virtual_time(case):
    made = scenario(**CASES[case])
    real, ideal = InstantNodes(made, GROUPS).run(), simulate(made)
    ours, theirs = real.to_dict(), ideal.to_dict()
    assert real.ok
    assert (ours["engine"]["undelivered"], ours["engine"]["frames_refused"]) == (0, {})
    assert ours["consensus"]["committed_blocks"] >= 3
    assert ours["consensus"] == theirs["consensus"]
    assert ours["workload"] == theirs["workload"]
    assert ours["faults"] == theirs["faults"]
    assert ours["network"] == {key: value for key, value in theirs["network"].items() if key not in VIRTUAL_ONLY}
    assert real.messages == ideal.messages
    assert real.replicas["cpu_ns"] == ideal.replicas["cpu_ns"]
    assert any("simulated inside" in each for each in real.warnings) == (CRASH in CASES[case].get("fault", ()))


@pytest.mark.validate
async def test_cardano_gives_the_results_of_virtual_time(fixed_shares):
    made = make_scenario({"chain": "cardano", "duration_blocks": 15}, ["committee.count=6", "network.gossip.peers=3"])
    real, ideal = InstantNodes(made, GROUPS).run(), simulate(made)
    assert real.ok
    assert real.consensus.committed_blocks >= 3
    assert (real.consensus, real.propagation) == (ideal.consensus, ideal.propagation)


@pytest.mark.validate
@pytest.mark.parametrize("kind", ["crash", "partition"])
async def test_replaced_peers_and_their_tips_give_the_results_of_virtual_time(kind, fixed_shares):
    fault = {"kind": kind, "target": ["replica/1", "replica/2"], "window_s": [20.5, 150.5]}
    tables = {"chain": "cardano", "duration_blocks": 20, "fault": [fault]}
    made = make_scenario(tables, ["committee.count=6", "network.gossip.peers=3"])
    real, ideal = InstantNodes(made, GROUPS).run(), simulate(made)
    assert real.network.by_kind["peertip"].messages == ideal.network.by_kind["peertip"].messages > 0
    assert (real.consensus, real.propagation) == (ideal.consensus, ideal.propagation)


@pytest.mark.validate
async def test_a_block_that_is_arriving_is_not_requested_again(fixed_shares):
    slow = ["committee.count=6", "committee.uplink_mbps=0.06", "network.gossip.retry_ms=1000"]
    made = make_scenario({"chain": "cardano", "duration_blocks": 5}, slow)
    real, ideal = InstantNodes(made, GROUPS).run(), simulate(made)
    assert real.propagation.pooled_ms.p50 > 4000
    assert real.network.gossip.duplicates == 0
    assert real.propagation == ideal.propagation


@pytest.mark.validate
async def test_gasper_gives_the_results_of_virtual_time_over_gossip_and_after_a_crash():
    crash = CRASH | {"window_s": [0.5003, 0.9507]}
    consensus = {"protocol": "gasper", "delta_ms": 50, "parameters": {"slots_per_epoch": 4}}
    made = scenario(**CASES["push gossip"], duration_s=3.5, consensus=consensus, fault=[crash])
    real, ideal = InstantNodes(made, GROUPS).run(), simulate(made)
    assert real.ok
    assert real.consensus.committed_blocks >= 8
    assert real.propagation == ideal.propagation
    # A block's hash covers the signatures of its attestations, which differ between the two modes.
    chain = replace(real.consensus.main_chain, head=ideal.consensus.main_chain.head)
    assert replace(real.consensus, main_chain=chain) == ideal.consensus


async def test_a_relay_cannot_suppress_a_gossiped_broadcast_by_sending_other_content_under_its_name():
    made = scenario(duration_s=0.3, **CASES["push gossip"])

    class WithForger(InstantNodes):
        def _publish(self, sender, to, payload):
            body = parse_frame(payload).body
            copy = decode_parcel(body.message) if body.is_parcel else None
            if isinstance(copy, GossipCopy) and copy.origin == sender != 5:
                # Replica 5 is quicker than the origin, with a copy in which one bit of the signature is wrong.
                signature = self.dispatchers[GROUPS[0]]._decode(copy.content).signature
                wrong = copy.content.replace(signature, bytes([signature[0] ^ 1]) + signature[1:])
                forged = encode_parcel(replace(copy, content=wrong))
                self.replicas[5].runner.stream.send(1, (-1,), forged, True)
            super()._publish(sender, to, payload)

    real = WithForger(made, GROUPS).run()
    assert real.consensus.committed_blocks > 0
    assert real.to_dict()["consensus"] == simulate(made).to_dict()["consensus"]
