"""The rules of a host with epochs, tested on one host whose protocol only records what it is given."""

from quorbit.consensus.effects import Committed, Reason, Rejected
from quorbit.consensus.epochs.instance import stamped
from quorbit.consensus.epochs.messages import Attestation, FinalBlocks, FinalityProof, extend_digest, wrapper_type
from quorbit.consensus.epochs.participant import Participant, SyncRules
from quorbit.consensus.membership import Membership
from quorbit.consensus.messages import (
    GENESIS,
    Ancestors,
    Block,
    LanePayload,
    Payload,
    Proposal,
    Vote,
    genesis_certificate,
)
from quorbit.consensus.types import Committee

MEMBERSHIP = Membership(hosts=5, committees=((0, 1, 2, 3), (0, 1, 2, 4)), length_ns=100)
WRAP = wrapper_type((Vote, Ancestors, Proposal), MEMBERSHIP.committees)
LAST = Block(GENESIS.id, 1, 1, 1, LanePayload(0, 0, 0, (), stamp=(0, 100)))
AFTER_LAST = Block(LAST.id, 2, 2, 2, LanePayload(0, 0, 0, (), stamp=(0, 101)))
DIGEST = extend_digest(b"", LAST)
VOTE = Vote("vote", 1, 1, LAST.id)


class Recorder:
    """A protocol that records its messages, and commits the blocks of each `Ancestors` message."""

    def __init__(self):
        self.received = []

    def start(self, recovered, now_ns):
        return ()

    def receive(self, sender, message, now_ns):
        self.received.append(message)
        return [Committed(block) for block in getattr(message, "blocks", ())]


def host():
    replicas = []

    def make(epoch, anchor):
        replicas.append(Recorder())
        return replicas[-1]

    participant = Participant(0, MEMBERSHIP, Committee.of(4), SyncRules(retry_ns=10), make, WRAP, lambda *_: (0, b""))
    participant.start({}, 0)
    return participant, replicas


def proven(*signers):
    return FinalBlocks(FinalityProof(0, 1, DIGEST, signers, (b"s",) * len(signers)), b"", (LAST,))


def test_the_next_epoch_starts_only_with_more_than_f_attestations_and_later_blocks_are_discarded():
    participant, replicas = host()
    effects = participant.receive(1, WRAP(0, Ancestors((LAST, AFTER_LAST))), 110)
    assert [each.block for each in effects if isinstance(each, Committed)] == [LAST]
    participant.receive(0, Attestation(0, 1, DIGEST), 110)
    participant.receive(1, Attestation(0, 1, b"another chain"), 111)
    participant.receive(4, Attestation(0, 1, DIGEST), 111)  # not a voter of that epoch
    assert len(replicas) == 1
    participant.receive(2, Attestation(0, 1, DIGEST), 112)
    assert len(replicas) == 2


def test_an_instance_gets_early_votes_of_its_epoch_and_none_of_an_old_one():
    participant, replicas = host()
    early = Vote("vote", 7, 7, LAST.id)
    participant.receive(4, WRAP(1, early), 105)
    participant.receive(1, proven(1, 2), 110)
    participant.receive(1, WRAP(0, VOTE), 111)
    assert [each.received for each in replicas] == [[], [early]]


def test_a_proof_needs_distinct_voters_of_its_own_epoch():
    participant, replicas = host()
    for signers in ((1,), (1, 1), (1, 4)):
        assert participant.receive(1, proven(*signers), 110) == [Rejected(1, Reason.WEAK_CERTIFICATE)]
    assert len(replicas) == 1


def test_a_block_from_the_future_does_not_reach_the_protocol():
    participant, replicas = host()
    assert participant.receive(1, WRAP(0, Ancestors((LAST,))), 99) == [Rejected(1, Reason.MALFORMED)]
    assert not replicas[0].received


def test_a_backdated_proposal_reaches_the_protocol_only_while_the_chain_stands_still():
    participant, replicas = host()
    old = Block(GENESIS.id, 1, 1, 1, LanePayload(0, 0, 0, (), stamp=(0, 99)))
    participant.receive(1, WRAP(0, Ancestors((old,))), 105)
    reached = []
    for block, now_ns in ((old, 109), (old, 110), (LAST, 110), (old, 115)):  # the retry timeout is 10
        replicas[0].received.clear()
        participant.receive(1, WRAP(0, Proposal(block, genesis_certificate("vote"))), now_ns)
        reached.append(bool(replicas[0].received))
    assert reached == [True, False, True, True]


def test_the_first_block_of_an_epoch_continues_after_the_last_block_of_the_previous_one():
    anchor = Block(GENESIS.id, 1, 1, 1, Payload(0, 5, 50))
    payloads = stamped(lambda now_ns, max_bytes, parent: Payload(parent.payload.end, 1, 10), 1, anchor)
    assert payloads(120, 100, GENESIS) == LanePayload(5, 1, 10, (), stamp=(1, 120))
