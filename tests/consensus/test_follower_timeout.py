"""A follower asks at once for a missing block, whatever it has asked before in vain."""

from quorbit.consensus.effects import Send
from quorbit.consensus.epochs.messages import FinalBlocks, FinalityProof, SyncRequest, extend_digest, wrapper_type
from quorbit.consensus.epochs.participant import _RETRY, Participant, SyncRules
from quorbit.consensus.membership import Membership
from quorbit.consensus.messages import GENESIS, Block, Payload, Vote
from quorbit.consensus.types import Committee

MEMBERSHIP = Membership(hosts=5, committees=((0, 1, 2, 3),), followers=(4,))
RETRY_NS = 100


def pushes(count):
    block, digest = GENESIS, b""
    for height in range(1, count + 1):
        block, before = Block(block.id, height, height, 0, Payload(0, 0, 0)), digest
        digest = extend_digest(before, block)
        yield FinalBlocks(FinalityProof(0, height, digest, (0, 1), (b"s", b"s")), before, (block,))


FIRST, SECOND, THIRD, FOURTH = pushes(4)


def asked(effects):
    requests = (each for each in effects if isinstance(each, Send) and isinstance(each.message, SyncRequest))
    return [each.to for each in requests if each.message.wants == "blocks"]


def follower():
    wrap = wrapper_type((Vote,), MEMBERSHIP.committees)
    host = Participant(4, MEMBERSHIP, Committee.of(4), SyncRules(retry_ns=RETRY_NS), None, wrap, lambda *_: (0, b""))
    host.start({}, 0)
    return host


def test_a_push_after_a_standstill_is_no_late_answer():
    host = follower()
    polled = [peer for turn in (1, 2, 3) for peer in asked(host.fire(_RETRY, turn * RETRY_NS))]
    host.receive(polled[0], FIRST, 310)
    assert asked(host.receive(polled[0], THIRD, 320)) == [polled[0]]
    assert asked(host.fire(_RETRY, 320 + RETRY_NS))


def test_an_answer_with_only_known_blocks_closes_the_request():
    host = follower()
    assert asked(host.receive(1, THIRD, 10)) == [1]
    host.receive(2, FIRST, 20)
    host.receive(1, FIRST, 30)
    assert asked(host.receive(2, FOURTH, 40)) == [2]
