"""No protocol repeats a large block that may still be in transit, and each recovers one that was lost."""

import pytest

from quorbit import Observer, simulate
from quorbit.consensus.epochs.messages import InEpoch
from quorbit.consensus.reminders import Reminder, is_cheap_to_repeat
from quorbit.node.connection_lanes import BLOCKS, lane_of
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.node.wire import Envelope
from quorbit.protocol import GENESIS, Block, Broadcast, Committee, Payload, Send
from tests.consensus.stage import DELTA_NS, seat, tell
from tests.ideal import make_scenario

FULL_UPLINKS = {
    "duration_s": 12,
    "network": {"model": "fixed", "delay_ms": 20, "transport": {"kind": "tcp", "warm": True}},
    "committee": [{"on": "laboratory", "count": 4, "uplink_mbps": 5}],
    "workload": {"transactions_per_s": 1000, "transaction_bytes": 2500, "block_max_bytes": 250_000},
    "compute": {"signatures": "modelled"},
}
"""A broadcast of a block takes 1.24 s."""
LANES = ["mysticeti", "mahi_mahi", "autobahn"]


class Copies(Observer):
    """The bytes of transactions in the first proposal of each block or view, and in all other messages."""

    _reads_placeholders = True

    def __init__(self):
        self.proposed_bytes, self.repeated_bytes, self._proposals = 0, 0, set()

    def sent(self, now_ns, envelope, due_ns, taken_ns):
        message = envelope.message
        proposal = message.proposes(), getattr(message, "view", None)
        if proposal == (None, None) or proposal in self._proposals:
            self.repeated_bytes += message.payload_bytes * len(due_ns)
        elif message.payload_bytes:
            self._proposals.add(proposal)
            self.proposed_bytes += message.payload_bytes * len(due_ns)


def run(name, settings, **more):
    seen = Copies()
    scenario = make_scenario(FULL_UPLINKS, set={"consensus.protocol": name, **settings})
    return simulate(scenario, observers=[seen], **more), seen


@pytest.mark.validate
@pytest.mark.parametrize("protocol", BUILT_IN)
def test_each_peer_gets_about_one_copy_of_a_block_that_outlasts_every_timer(protocol):
    # On one connection, Raft's heartbeats would wait for the block, and each new leader's parent would be fetched.
    lanes = "by_type" if protocol == "raft" else "one"
    _, seen = run(protocol, {"consensus.delta_ms": 100, "network.transport.lanes": lanes})
    assert seen.repeated_bytes < 0.1 * seen.proposed_bytes


@pytest.mark.validate
@pytest.mark.parametrize("lanes", ["one", "by_type"])
@pytest.mark.parametrize("protocol", ["mysticeti", "mahi_mahi"])
@pytest.mark.ci_covers("protocol", "lanes")
def test_an_overloaded_dag_commits_what_its_uplinks_carry(protocol, lanes):
    result, _ = run(protocol, {"duration_s": 60, "network.transport.lanes": lanes})
    payload_bytes_per_s = 5e6 / 8 * 1448 / 1500
    assert result.workload.steady_transactions_per_s == pytest.approx(4 * payload_bytes_per_s / 3 / 2500, rel=0.05)


def losing_first_copies(protocol):
    """The protocol, in which no peer gets the first broadcast of any block."""

    class Lossy(protocol):
        made = None

        def emit(self, *effects):
            for effect in effects:
                block = effect.message.proposes() if type(effect) is Broadcast else None
                is_first = block is not None and block != self.made
                self.made = block or self.made
                super().emit(Send(self.me, effect.message) if is_first else effect)

    return Lossy


@pytest.mark.validate
@pytest.mark.parametrize("protocol", [*LANES, "raft"])
def test_a_large_block_that_was_lost_is_fetched_after_a_reminder(protocol):
    settings = {"duration_s": 4, "consensus.delta_ms": 50, "committee.0.uplink_mbps": 100}
    settings |= {"workload.block_max_bytes": 25_000}
    result, seen = run(protocol, settings, protocol=losing_first_copies(load_protocol(protocol)))
    assert result.safety.ok
    assert result.consensus.committed_blocks > 10
    assert result.workload.final > 100
    assert seen.proposed_bytes == 0


@pytest.mark.validate
@pytest.mark.parametrize(("protocol", "parameters"), [("pbft", {}), ("orbitbft", {"plane_size": 2})])
def test_a_large_pre_prepare_that_was_lost_is_sent_again_on_request(protocol, parameters):
    """PBFT repeats its messages only after a view change, so each block takes a view."""
    settings = {"consensus.delta_ms": 25, "committee.0": {"on": "laboratory", "count": 8}}
    settings |= {"duration_s": 4, "workload.block_max_bytes": 25_000, "consensus.parameters": parameters}
    result, _ = run(protocol, settings, protocol=losing_first_copies(load_protocol(protocol)))
    assert result.safety.ok
    assert result.consensus.committed_blocks >= 3


@pytest.mark.parametrize("name", LANES)
def test_a_burst_of_reminders_causes_one_request(name):
    protocol = load_protocol(name)
    replica, reminder = protocol(seat(0, protocol.Parameters())), Reminder(1, 1, b"lost")
    replica.start({}, 0)
    answers = [tell(replica, 1, reminder, now_ns) for now_ns in (0, 1, DELTA_NS - 1, DELTA_NS)]
    assert [[effect.to for effect in effects] for effects in answers] == [[1], [], [], [1]]


@pytest.mark.parametrize(("n", "is_cheap"), [(4, True), (5, False)])
def test_the_copies_for_all_peers_decide_whether_a_block_is_large(n, is_cheap):
    block = Block(GENESIS.id, 1, 1, 0, Payload(0, 1, 10_000))
    assert is_cheap_to_repeat(block, Committee.of(n)) == is_cheap


@pytest.mark.parametrize("message", [Reminder(1, 1, b""), InEpoch(0, Reminder(1, 1, b""))])
def test_a_reminder_cannot_overtake_its_block(message):
    assert lane_of(Envelope(0, message)) == BLOCKS
