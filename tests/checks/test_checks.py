"""The checks, event by event: what each lets pass and what it does not."""

from copy import replace
from typing import Any

import numpy as np
import pytest

from quorbit.checks.invariants import (
    Agreement,
    CertificateSoundness,
    Check,
    CommitOrder,
    Confirmations,
    NoDoubleVote,
    Validity,
    Verdict,
    bound_verdict,
    progress_verdict,
    recovery_verdict,
    reversals_verdict,
    something_happened_verdict,
)
from quorbit.checks.proposers import RecentVoterProposers
from quorbit.consensus.messages import Ancestors, UnsentProposal
from quorbit.consensus.notarizing import Nullify
from quorbit.consensus.protocols.alpenglow import Skip
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.consensus.protocols.minimmit import Minimmit
from quorbit.consensus.protocols.mysticeti import Vertex
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.consensus.types import round_robin
from quorbit.network.arrays import IntArray
from quorbit.node.keys import Modelled, Notary
from quorbit.node.transactions.mempool import Mempool
from quorbit.node.wire import Envelope
from quorbit.protocol import (
    GENESIS,
    Block,
    BlockId,
    Committee,
    Height,
    Message,
    Payload,
    Proposal,
    QuorumCertificate,
    ReplicaId,
    View,
    Vote,
    Within,
    genesis_certificate,
)

N = 4
NOBODY: IntArray = np.zeros(0, dtype=np.int64)
"""Due times of a message that went to nobody: no check looks at them."""


def block(parent: Block, view: int, count: int = 0, **changes: Any) -> Block:
    payload = Payload(parent.payload.end, count, 100 * count)
    made = Block(parent.id, Height(parent.height + 1), View(view), ReplicaId(view % N), payload)
    return replace(made, **changes)


ONE = block(GENESIS, 1)
TWO = block(ONE, 2)
RIVAL = block(GENESIS, 2)


@pytest.fixture
def notary() -> Notary:
    return Notary(Modelled(N, b"seed"), b"d")


def signed(notary: Notary, sender: int, message: Any) -> Envelope:
    signature = notary.sign(ReplicaId(sender), message)
    return Envelope(ReplicaId(sender), replace(message, signature=signature))


def commit(check: Check, replica: int, *blocks: Block) -> Check:
    for one in blocks:
        check.committed(0, ReplicaId(replica), one)
    return check


# Agreement and order


def test_one_chain_agrees_however_far_each_has_come() -> None:
    check = Agreement()
    commit(check, 0, ONE, TWO)
    commit(check, 1, ONE)
    assert check.verdict().ok
    assert check.verdict().detail == "3 commits"


def test_a_replica_that_commits_two_blocks_at_one_height_is_named_once() -> None:
    first = commit(commit(Agreement(), 3, ONE), 3, RIVAL).verdict().first
    assert first is not None
    assert first.sentence == f"height 1: replica 3 committed {ONE.id.hex()[:8]}, and later {RIVAL.id.hex()[:8]}"
    assert first.replicas == [3]


def test_two_blocks_at_one_height_disagree() -> None:
    verdict = commit(commit(Agreement(), 0, ONE), 1, RIVAL).verdict()
    assert not verdict.ok
    assert verdict.violations == (f"height 1: replica 0 has {ONE.id.hex()[:8]}, replica 1 has {RIVAL.id.hex()[:8]}",)
    assert verdict.first is not None
    assert verdict.first.sentence == verdict.violations[0]
    assert (verdict.first.at_s, verdict.first.replicas) == (0, [0, 1])
    assert verdict.first.blocks == [ONE.id.hex(), RIVAL.id.hex()]


def test_each_group_is_compared_with_itself_alone() -> None:
    """Two groups of the same replicas, and one of others, may each have a chain of their own."""
    check, low, high = Agreement(), (ReplicaId(0), ReplicaId(1)), (ReplicaId(2), ReplicaId(3))
    commit(check, 0, ONE)
    check.settled(0, ReplicaId(0), low, b"a", RIVAL)
    check.settled(0, ReplicaId(1), low, b"a", RIVAL)
    check.settled(0, ReplicaId(0), low, b"b", ONE)
    check.settled(0, ReplicaId(2), high, b"a", ONE)
    assert check.verdict().ok
    check.settled(7, ReplicaId(1), low, b"b", RIVAL)
    (violation,) = check.verdict().violations
    assert violation.startswith("in a group of 2, height 1: replica 0 has ")


def test_a_group_with_a_third_of_faulty_members_promises_nothing() -> None:
    for members, ok in ((range(3), True), (range(4), False)):
        check, group = Agreement(frozenset({0, 9})), tuple(map(ReplicaId, members))
        check.settled(0, ReplicaId(1), group, b"a", ONE)
        check.settled(0, ReplicaId(2), group, b"a", RIVAL)
        assert check.verdict().ok is ok


def test_agreement_is_by_parent_links_not_by_heights_alone() -> None:
    """The Fast-HotStuff attack commits different views at one height: two heights that both sides never share."""
    check = commit(Agreement(), 0, ONE)
    commit(check, 1, block(RIVAL, 3))
    assert not check.verdict().ok
    rootless = replace(ONE, parent=BlockId(b"elsewhere"))
    assert not commit(Agreement(), 0, rootless).verdict().ok


@pytest.mark.parametrize("blocks", [(TWO,), (ONE, ONE), (ONE, block(RIVAL, 3)), (TWO, ONE), (RIVAL, TWO)])
def test_commits_out_of_order_are_seen(blocks: tuple[Block, ...]) -> None:
    assert not commit(CommitOrder(N), 2, *blocks).verdict().ok
    assert commit(CommitOrder(N), 2, ONE, TWO).verdict().ok


def test_only_the_first_violations_are_put_in_words() -> None:
    check = commit(CommitOrder(N), 0, *[TWO] * 50)
    assert len(check.verdict().violations) == 5
    assert check.verdict().detail == "50 violations in 50 commits"


# Longest chains


THREE, FOUR = block(TWO, 3), block(block(TWO, 3), 4)
RIVALS = [RIVAL, block(RIVAL, 5), block(block(RIVAL, 5), 6), block(block(block(RIVAL, 5), 6), 7)]


def confirmed(*steps: tuple[Block, tuple[Block, ...]]) -> Check:
    """A miner adopts tips, one after the other, and commits blocks after each; two confirmations make one final."""
    check = Confirmations(N, deep=2)
    for made in (ONE, TWO, THREE, FOUR, *RIVALS):
        check.proposed(0, made.proposer, made, Proposal(made, genesis_certificate("vote")))
    for tip, blocks in steps:
        check.adopted(0, ReplicaId(1), tip)
        commit(check, 1, *blocks)
    return check


def test_a_longer_branch_may_replace_what_a_longest_chain_has_committed() -> None:
    steps = (ONE, ()), (TWO, (ONE,)), (THREE, (TWO,)), (RIVALS[3], tuple(RIVALS[:3]))
    check = confirmed(*steps)
    assert check.verdict().ok
    assert isinstance(check, Confirmations)
    assert check.first_reversal is not None
    assert check.first_reversal.blocks == [ONE.id.hex(), RIVAL.id.hex()]


class Counting(dict):
    """A dictionary that counts what is looked up."""

    asked = 0

    def get(self, *key):
        self.asked += 1
        return super().get(*key)


def test_each_block_is_found_in_few_steps_however_many_confirmations_it_needs():
    check = Confirmations(N, deep=3000)
    check._known = Counting(check._known)
    chain = [GENESIS]
    for height in range(1, 6001):
        chain.append(block(chain[-1], height))
        check.proposed(0, chain[-1].proposer, chain[-1], Proposal(chain[-1], genesis_certificate("vote")))
        check.adopted(0, ReplicaId(1), chain[-1])
        if height >= 3000:
            check.committed(0, ReplicaId(1), chain[height - 2999])
    assert check.verdict().ok
    assert check._known.asked < 40 * len(chain)


@pytest.mark.parametrize(
    ("steps", "what"),
    [
        ([(ONE, (ONE,))], "committed height 1 without 2 confirmations"),
        ([(THREE, (ONE, TWO, THREE))], "committed height 3 without 2 confirmations"),
        ([(THREE, (RIVAL,))], "committed height 1 without 2 confirmations"),
        ([(THREE, (TWO,))], "committed height 2 after height 0"),
        ([(TWO, (ONE,)), (THREE, (ONE,))], "committed height 1 after height 1"),
        ([(THREE, (ONE, TWO)), (RIVALS[3], (RIVALS[1],))], "committed height 2 after height 2"),
    ],
)
def test_a_longest_chain_commits_what_is_deep_enough_in_order(
    steps: list[tuple[Block, tuple[Block, ...]]], what: str
) -> None:
    assert what in confirmed(*steps).verdict().violations[0]


@pytest.mark.parametrize(("at_most", "ok"), [(None, True), (3, True), (2, False), (0, False)])
def test_reversals_fail_where_the_scenario_sets_a_limit(at_most: int | None, ok: bool) -> None:
    verdict = reversals_verdict(3, 90, at_most)
    assert verdict.ok is ok
    assert "3 of 90 committed blocks were reversed" in verdict.detail


# Validity


def validity(notary: Notary, protocol: Any = HotStuff) -> Validity:
    pool, committee = Mempool(lambda count: [10] * count, 100), Committee.of(N)
    return Validity(protocol.facts, committee, notary, pool, lambda block, _: [round_robin(committee, block.view)])


def propose(
    check: Validity, notary: Notary, made: Block, *, by: int | None = None, now_ns: int = 100, sign: bool = True
) -> None:
    sender = made.proposer if by is None else ReplicaId(by)
    message = Proposal(made, genesis_certificate("vote"))
    check.proposed(now_ns, sender, made, message)
    envelope = signed(notary, sender, message)
    if not sign:
        envelope = Envelope(sender, replace(message, signature=bytes(64)))
    check.sent(now_ns, envelope, NOBODY, now_ns)


def test_a_block_of_its_leader_with_submitted_payload_is_valid(notary: Notary) -> None:
    check = validity(notary)
    good = block(GENESIS, 1, count=3)
    propose(check, notary, good)
    propose(check, notary, block(good, 2, count=7))
    assert not check.verdict().applies, "proposals are judged when they are committed"
    commit(check, 0, good, block(good, 2, count=7))
    assert (check.verdict().ok, check.verdict().applies) == (True, True)


@pytest.mark.parametrize(
    ("made", "options", "what"),
    [
        (block(GENESIS, 1), {"by": 2}, "names replica 1 as its proposer"),
        (block(GENESIS, 1, proposer=ReplicaId(2)), {}, "does not lead view 1"),
        (block(TWO, 3), {}, "has a parent that nobody proposed"),
        (block(GENESIS, 1, height=Height(2)), {}, "has a parent that nobody proposed"),
        (block(GENESIS, 1, count=11), {}, "were not submitted"),
        (block(GENESIS, 1, payload=Payload(0, 1, 99)), {}, "were not submitted"),
        (block(GENESIS, 1), {"sign": False}, "was never sent with a good signature"),
    ],
)
def test_invalid_blocks_are_seen_when_they_are_committed(
    notary: Notary, made: Block, options: dict[str, Any], what: str
) -> None:
    check = validity(notary)
    propose(check, notary, made, **options)
    assert check.verdict().ok, "only commits count"
    (violation,) = commit(check, 3, made).verdict().violations
    assert what in violation
    assert ("self.leader(view)" in violation) == ("does not lead" in what)


def test_the_remedy_for_a_wrong_proposer_is_named_once(notary: Notary) -> None:
    check, made = validity(notary), block(GENESIS, 1, proposer=ReplicaId(2))
    propose(check, notary, made)
    first, second = commit(commit(check, 0, made), 3, made).verdict().violations
    assert first.endswith("view 1; let only self.leader(view) propose, or name others in the method proposers")
    assert second.endswith("view 1")


def test_recent_voters_may_lead_if_a_certificate_under_the_block_before_says_so(notary: Notary) -> None:
    """A Byzantine leader that shows two certificates under one block entitles two replicas."""
    entitled = RecentVoterProposers(lambda block, voters, ancestors: voters[0], lambda view: [ReplicaId(view % N)])
    third, late = block(TWO, 3), block(TWO, 4)
    assert entitled(ONE, Proposal(ONE, genesis_certificate("vote"))) == [1]
    assert entitled(TWO, Proposal(TWO, certificate(notary, 1, ONE, 0, 1, 2))) == {2}
    assert entitled(TWO, Proposal(TWO, certificate(notary, 1, ONE, 1, 2, 3))) == {2}
    assert entitled(third, Proposal(third, certificate(notary, 2, TWO, 0, 1, 2))) == {0, 1}
    assert entitled(late, Proposal(late, certificate(notary, 2, TWO, 0, 1, 2))) == [0], "a view was given up"


def test_a_block_from_nowhere_is_invalid(notary: Notary) -> None:
    assert "was never proposed" in commit(validity(notary), 0, ONE).verdict().violations[0]


def test_anothers_signature_does_not_make_a_block_its_proposers(notary: Notary) -> None:
    check = validity(notary)
    propose(check, notary, ONE, sign=False)
    check.sent(0, signed(notary, 3, Proposal(ONE, genesis_certificate("vote"))), NOBODY, 0)
    assert not commit(check, 0, ONE).verdict().ok


def test_only_its_proposer_may_commit_a_block_that_was_never_sent(notary: Notary) -> None:
    check = validity(notary)
    check.proposed(100, ONE.proposer, ONE, UnsentProposal(ONE))
    assert commit(check, ONE.proposer, ONE).verdict().ok
    (violation,) = commit(check, 3, ONE).verdict().violations
    assert violation == "replica 3 committed height 1, which was never sent with a good signature"


def test_a_proposer_may_not_commit_a_block_that_it_sent_only_with_a_bad_signature(notary: Notary) -> None:
    check = validity(notary)
    propose(check, notary, ONE, sign=False)
    assert not commit(check, ONE.proposer, ONE).verdict().ok


class Piece(Message, frozen=True, array_like=True, tag=True):
    parts: tuple[tuple[int, Block], ...]


@pytest.mark.parametrize(("sender", "sign", "is_valid"), [(1, True, True), (1, False, False), (2, True, False)])
def test_a_proposer_signs_for_its_block_anywhere_in_a_message(notary, sender, sign, is_valid):
    check, piece = validity(notary), Piece(((0, ONE),))
    check.proposed(100, ONE.proposer, ONE, UnsentProposal(ONE))
    check.proposed(100, TWO.proposer, TWO, UnsentProposal(TWO))
    check.sent(100, signed(notary, sender, piece) if sign else Envelope(sender, piece), NOBODY, 100)
    assert commit(check, 3, ONE).verdict().ok == is_valid


def test_a_proposer_may_send_its_block_before_it_reports_it(notary: Notary) -> None:
    check = validity(notary)
    check.sent(100, signed(notary, ONE.proposer, Ancestors((ONE,))), NOBODY, 100)
    check.proposed(100, ONE.proposer, ONE, UnsentProposal(ONE))
    assert commit(check, 3, ONE).verdict().ok


def test_miners_lead_nothing(notary: Notary) -> None:
    check = validity(notary, LongestChain)
    anyones = block(GENESIS, 1, proposer=ReplicaId(3))
    propose(check, notary, anyones)
    assert commit(check, 0, anyones).verdict().ok


# Votes


def vote(check: Check, notary: Notary, sender: int, phase: str, view: int, made: Block) -> Check:
    check.sent(0, signed(notary, sender, Vote(phase, View(view), made.height, made.id)), NOBODY, 0)
    return check


def test_one_vote_per_view_and_phase(notary: Notary) -> None:
    check = NoDoubleVote(HotStuff.facts, frozenset(range(N)))
    vote(check, notary, 0, "vote", 1, ONE)
    vote(check, notary, 0, "vote", 1, ONE)
    vote(check, notary, 0, "vote", 2, RIVAL)
    vote(check, notary, 1, "vote", 1, RIVAL)
    assert check.verdict().ok
    assert vote(check, notary, 0, "vote", 1, TWO).verdict().violations == ("replica 0 voted twice in view 1 (vote)",)


def test_pbft_votes_once_per_height_of_a_view(notary: Notary) -> None:
    check = NoDoubleVote(Pbft.facts, frozenset(range(N)))
    vote(check, notary, 0, "prepare", 0, ONE)
    vote(check, notary, 0, "prepare", 0, TWO)
    vote(check, notary, 0, "commit", 0, ONE)
    assert check.verdict().ok
    assert not vote(check, notary, 0, "prepare", 0, RIVAL).verdict().ok


def test_what_byzantine_replicas_vote_is_their_business(notary: Notary) -> None:
    check = NoDoubleVote(HotStuff.facts, frozenset({0, 1, 2}))
    vote(check, notary, 3, "vote", 1, ONE)
    assert vote(check, notary, 3, "vote", 1, RIVAL).verdict().ok


class OwnVote(Vote, frozen=True, array_like=True, tag=True):
    pass


class WeightedVote(Vote, frozen=True, array_like=True, tag=True):
    votes: int = 1


class Bundle(Message, frozen=True, array_like=True, tag=True):
    votes: tuple[Vote, ...]


class Acknowledgement(Message, frozen=True, array_like=True, tag=True):
    block: Block

    def votes(self):
        yield "acknowledge", View(1), self.block.height, self.block.id


class InGroup(Within[Vote], frozen=True, array_like=True, tag=True):
    pass


def for_block(made, phase="vote", kind=Vote):
    return kind(phase, View(1), made.height, made.id)


def verdict_on(notary, *messages):
    check = NoDoubleVote(HotStuff.facts, frozenset(range(N)))
    for message in messages:
        check.sent(0, signed(notary, 0, message), NOBODY, 0)
    return check.verdict()


@pytest.mark.parametrize(
    ("first", "second"),
    [
        pytest.param(for_block(ONE, kind=OwnVote), for_block(RIVAL, kind=OwnVote), id="subclass"),
        pytest.param(for_block(ONE), for_block(RIVAL, kind=WeightedVote), id="field_called_votes"),
        pytest.param(Acknowledgement(ONE), Acknowledgement(RIVAL), id="own_message"),
        pytest.param(InGroup(b"a", for_block(ONE)), InGroup(b"a", for_block(RIVAL)), id="group"),
        pytest.param(Nullify(View(1)), for_block(ONE, "finalize"), id="nullify_and_finalize"),
        pytest.param(for_block(ONE, "notarize"), Skip(View(1)), id="notarize_and_skip"),
        pytest.param(Vertex(ONE, ()), Vertex(ONE, (Vertex(GENESIS, ()).name,)), id="two_vertices_in_a_round"),
    ],
)
def test_every_message_that_acts_as_a_vote_is_checked(notary, first, second):
    repeated = verdict_on(notary, first, first)
    assert (repeated.ok, repeated.detail) == (True, "2 votes")
    assert not verdict_on(notary, first, second).ok


def test_votes_in_different_groups_and_fallback_votes_do_not_conflict(notary):
    assert verdict_on(notary, InGroup(b"a", for_block(ONE)), InGroup(b"b", for_block(RIVAL)), for_block(TWO)).ok
    assert verdict_on(notary, for_block(ONE, "notarize"), Skip(View(1), fallback=True)).ok


@pytest.mark.parametrize(
    "votes",
    [
        pytest.param(lambda self: 3, id="count"),
        pytest.param(lambda self, committee: 3, id="argument"),
        pytest.param(lambda self: [for_block(ONE)], id="messages"),
        pytest.param(lambda self: [(0, b"signature")], id="pairs"),
        pytest.param(property(lambda self: 3), id="property"),
    ],
)
def test_a_message_may_have_a_method_called_votes_with_another_meaning(notary, votes):
    plain, vote = (type(base)("Own", (base,), {"votes": votes}, frozen=True) for base in (Message, Vote))
    assert not verdict_on(notary, plain()).applies
    assert not verdict_on(notary, for_block(ONE, kind=vote), for_block(RIVAL, kind=vote)).ok


def test_a_message_may_have_a_field_called_votes(notary):
    assert not verdict_on(notary, Bundle((for_block(ONE), for_block(RIVAL)))).applies


# Certificates


def certificate(notary: Notary, view: int, made: Block, *signers: int) -> QuorumCertificate:
    one = Vote("vote", View(view), made.height, made.id)
    replicas = tuple(ReplicaId(i) for i in signers)
    signatures = tuple(notary.sign(i, one) if i < N else bytes(64) for i in replicas)
    return QuorumCertificate(View(view), replicas, signatures, "vote", made.height, made.id)


def soundness(
    notary: Notary, *certificates: QuorumCertificate, honest: frozenset[int] = frozenset(range(N))
) -> CertificateSoundness:
    check = CertificateSoundness(HotStuff.facts, Committee.of(N), notary, honest)
    for one in certificates:
        check.sent(0, signed(notary, 2, Proposal(TWO, one)), NOBODY, 0)
    return check


def test_a_quorum_of_good_signatures_is_sound_and_checked_once(notary: Notary) -> None:
    good = certificate(notary, 1, ONE, 0, 1, 3)
    check = soundness(notary, good, good, genesis_certificate("vote"), certificate(notary, 1, ONE, 0, 1, 2))
    assert check.verdict().ok
    assert check.seen == 2


@pytest.mark.parametrize(
    ("signers", "what"), [((0, 1), "2 distinct"), ((0, 1, 1), "2 distinct"), ((0, 1, 9), "signers")]
)
def test_too_few_duplicate_or_strange_signers_are_seen(notary: Notary, signers: tuple[int, ...], what: str) -> None:
    check = soundness(notary, certificate(notary, 1, ONE, *signers))
    assert what in check.verdict().violations[0]


def test_signatures_of_something_else_are_seen(notary: Notary) -> None:
    good = certificate(notary, 1, ONE, 0, 1, 3)
    check = soundness(notary, replace(good, view=View(2)))
    assert "does not verify" in check.verdict().violations[0]


def test_a_byzantine_replica_may_send_what_proves_nothing_but_nobody_may_pass_it_on(notary: Notary) -> None:
    weak = certificate(notary, 1, ONE, 0, 1)
    check = soundness(notary, weak, weak, honest=frozenset({0, 1, 3}))
    assert check.verdict().ok
    check.sent(0, signed(notary, 3, Proposal(TWO, weak)), NOBODY, 0)
    assert "sent by replica 3" in check.verdict().violations[0]


def test_two_quorums_contradict_each_other_whoever_sends_them(notary: Notary) -> None:
    both = certificate(notary, 2, RIVAL, 0, 1, 2), certificate(notary, 2, TWO, 0, 1, 3)
    assert not soundness(notary, *both, honest=frozenset({0, 1, 3})).verdict().ok


def test_two_quorums_of_one_view_contradict(notary: Notary) -> None:
    check = soundness(notary, certificate(notary, 2, RIVAL, 0, 1, 2), certificate(notary, 2, TWO, 0, 1, 3))
    assert "contradicts" in check.verdict().violations[0]


def test_smaller_certificates_contradict_when_together_they_name_a_quorum(notary: Notary) -> None:
    """Minimmit with f = 0: one vote is a certificate, and all four decide."""
    check = CertificateSoundness(Minimmit.facts, Committee.of(N, resilience=5), notary, frozenset(range(N)))
    for made, signer in [(RIVAL, 0), (TWO, 1), (TWO, 0), (TWO, 2)]:
        check.sent(0, signed(notary, 2, Proposal(TWO, certificate(notary, 2, made, signer))), NOBODY, 0)
    assert check.verdict().ok
    check.sent(0, signed(notary, 2, Proposal(TWO, certificate(notary, 2, TWO, 3, 1))), NOBODY, 0)
    assert "contradicts" in check.verdict().violations[0]


# Something happened


@pytest.mark.parametrize(
    ("commits", "expected", "ok"), [(0, True, False), (1, True, True), (0, False, True), (3, False, False)]
)
def test_progress_is_what_the_scenario_expects(commits: int, expected: bool, ok: bool) -> None:
    verdict = progress_verdict(commits, expected)
    assert verdict.ok is ok
    assert bool(verdict.violations) is not ok


def test_something_happened_if_messages_flowed_and_every_fault_can_have_an_effect() -> None:
    assert something_happened_verdict(4, 10, [("crash", "")]).ok
    assert something_happened_verdict(1, 0, []).ok
    assert something_happened_verdict(4, 0, []).violations == ("no message was delivered",)
    found = something_happened_verdict(4, 9, [("a", "no such laser"), ("b", "")])
    assert found.violations == ("fault a changed nothing: no such laser",)


def test_a_run_that_somebody_stopped_owes_nobody_progress() -> None:
    assert not progress_verdict(0, True).ok
    assert progress_verdict(0, True, stopped_early=True).ok
    assert something_happened_verdict(4, 0, [], stopped_early=True).ok


@pytest.mark.parametrize(
    ("idle", "busy"),
    [
        (progress_verdict(0, True, stopped_early=True), progress_verdict(1, True, stopped_early=True)),
        (reversals_verdict(3, 90, None), reversals_verdict(3, 90, 3)),
        (recovery_verdict({0: -1}, 5, 5), recovery_verdict({0: 5}, 5, 6)),
        (bound_verdict(None, "not applicable: no block became final"), bound_verdict(True, "ok: all 3 blocks")),
    ],
)
def test_a_check_that_has_nothing_to_say_does_not_apply(idle: Verdict, busy: Verdict) -> None:
    assert (idle.ok, idle.applies) == (True, False)
    assert idle.detail.startswith("not applicable: ")
    assert (busy.ok, busy.applies) == (True, True)
