"""MonadBFT against its paper (arXiv 2502.20692) and its authors' node. What is shared is in `test_hotstuff`."""

from copy import replace

import pytest

from quorbit.consensus.chained import PHASE
from quorbit.consensus.protocols.monadbft import (
    REFUSE,
    Advance,
    FreshProposal,
    MonadBft,
    MonadPromise,
    Recovery,
    Reproposal,
    TipCertificate,
    TipTimeout,
    rank,
)
from quorbit.protocol import (
    GENESIS,
    Adopted,
    Ancestors,
    BftParameters,
    Block,
    Broadcast,
    Committed,
    Effect,
    Entered,
    Held,
    Message,
    Persist,
    Reason,
    Rejected,
    ReplicaId,
    Send,
    SetTimer,
    Speculated,
    View,
    genesis_certificate,
)
from tests.consensus.stage import DELTA_NS, certificate, chain, child, seat, spoken, tell, vote

TIMEOUT_NS = 8 * DELTA_NS
HIGH = genesis_certificate(PHASE)
FIRST = child(GENESIS, 1)
SECOND = child(FIRST, 2)


def started(me: int) -> MonadBft:
    replica = MonadBft(seat(me, BftParameters()))
    replica.start({}, 0)
    return replica


def holding(me: int, *blocks: Block) -> MonadBft:
    """A replica that has been told these blocks, each on the one before."""
    replica = started(me)
    for parent, block in zip([GENESIS, *blocks], blocks, strict=False):
        tell(replica, block.proposer, on(parent, block))
    return replica


def on(parent: Block, block: Block, gave_up: TipCertificate | None = None, refused: bool = False) -> FreshProposal:
    """A proposal, after a timeout or a refusal of what stood on the same parent."""
    justify = HIGH if parent is GENESIS else certificate(PHASE, parent.view, parent)
    return FreshProposal(block, justify, gave_up, certificate(REFUSE, block.view, parent) if refused else None)


def gave_up(view: int, *tips: FreshProposal | None, high: Block | None = None) -> TipCertificate:
    """Replicas 0, 1 and 2 gave up `view`, and report these tips or, for None, the certificate of `high`."""
    known = HIGH if high is None else certificate(PHASE, high.view, high)
    reports = [TipTimeout(View(view), known, None, tip) for tip in (*tips, None, None, None)[:3]]
    return TipTimeout.certified({ReplicaId(i): report for i, report in enumerate(reports)})


def votes(effects: list[Effect]) -> list[Effect]:
    return [effect for effect in effects if isinstance(effect, Send)]


def said(effects: list[Effect]) -> list[Message]:
    return [effect.message for effect in effects if isinstance(effect, Broadcast)]


# Vote, speculate, commit


def test_votes_go_to_the_next_leader_and_to_the_one_who_has_proposed() -> None:
    """What is certified is expected to stay. The tip is durable before the vote for it."""
    replica = holding(0, FIRST)
    effects = tell(replica, 2, on(FIRST, SECOND))
    assert spoken(effects) == [
        Held(SECOND),
        Speculated(FIRST),
        Entered(View(2)),
        SetTimer("view", TIMEOUT_NS),
        Adopted(SECOND),
        Send(ReplicaId(3), vote(PHASE, 2, SECOND)),
        Send(ReplicaId(2), vote(PHASE, 2, SECOND)),
    ]
    kept = [effect.value for effect in effects if isinstance(effect, Persist)]
    assert [each.tip for each in kept if isinstance(each, MonadPromise)] == [on(FIRST, SECOND)]


def test_a_replica_votes_once_a_view() -> None:
    replica = holding(0, FIRST)
    assert not votes(tell(replica, 1, on(GENESIS, child(GENESIS, 1, count=1))))
    replica = started(0)
    replica.fire("view", TIMEOUT_NS)
    assert not votes(tell(replica, 1, on(GENESIS, FIRST)))


def test_the_leader_of_a_view_tells_all_that_it_is_certified() -> None:
    """So a next leader that is silent takes nothing away."""
    leader = holding(1, FIRST)
    tell(leader, 0, vote(PHASE, 1, FIRST))
    tell(leader, 2, vote(PHASE, 1, FIRST))
    known = certificate(PHASE, 1, FIRST, 0, 2, 3)
    assert spoken(tell(leader, 3, vote(PHASE, 1, FIRST))) == [
        Speculated(FIRST),
        Entered(View(2)),
        SetTimer("view", TIMEOUT_NS),
        Broadcast(Advance(known)),
    ]
    assert spoken(tell(holding(0, FIRST), 1, Advance(known))) == [
        Speculated(FIRST),
        Entered(View(2)),
        SetTimer("view", TIMEOUT_NS),
    ]


def test_two_certificates_of_consecutive_views_commit_the_block_below() -> None:
    replica = holding(0, FIRST, SECOND)
    assert replica.tree.final == GENESIS
    effects = tell(replica, 2, Advance(certificate(PHASE, 2, SECOND)))
    assert [effect for effect in effects if isinstance(effect, Speculated | Committed)] == [
        Speculated(SECOND),
        Committed(FIRST),
    ]


def test_a_block_that_was_proposed_again_commits_nothing_but_its_child_does() -> None:
    """`get_committable_id`: the certificate's view must follow that of the certificate in its block."""
    replica = holding(0, FIRST, SECOND)
    tell(replica, 3, Reproposal(View(3), gave_up(2, on(FIRST, SECOND))))
    again, fourth = certificate(PHASE, 3, SECOND), child(SECOND, 4)
    assert not [e for e in tell(replica, 3, Advance(again)) if isinstance(e, Committed)]
    tell(replica, 0, FreshProposal(fourth, again))
    effects = tell(replica, 0, Advance(certificate(PHASE, 4, fourth)))
    assert [e for e in effects if isinstance(e, Committed)] == [Committed(FIRST), Committed(SECOND)]


def test_refusals_are_no_certificate() -> None:
    """They are signed like votes, for a block that is certified, in a later view than it was."""
    replica = holding(0, FIRST)
    refusals = certificate(REFUSE, 1, FIRST)
    assert tell(replica, 1, Advance(refusals)) == [Rejected(ReplicaId(1), Reason.WEAK_CERTIFICATE)]
    assert tell(replica, 2, FreshProposal(SECOND, refusals)) == [Rejected(ReplicaId(2), Reason.WEAK_CERTIFICATE)]


# Give up


def test_a_timeout_reports_the_tip_until_something_as_new_is_certified() -> None:
    replica = holding(0, FIRST)
    assert said(list(replica.fire("view", TIMEOUT_NS))) == [TipTimeout(View(1), HIGH, None, on(GENESIS, FIRST))]
    known = certificate(PHASE, 1, FIRST)
    tell(replica, 1, Advance(known))
    assert said(list(replica.fire("view", TIMEOUT_NS))) == [TipTimeout(View(2), known)]


@pytest.mark.parametrize(
    ("lower", "higher"),
    [
        ((1, 2), (0, 3)),  # an older tip
        ((1, 2), (2, 0)),  # a tip, and the certificate of its view
        ((0, 3), (2, 3)),  # of two tips of one view, the one on an older certificate
        ((1, 0), (0, 2)),
    ],
)
def test_what_is_newer_ranks_higher(lower: tuple[int, int], higher: tuple[int, int]) -> None:
    """`HighExtendRank`: each is (view of the certificate, view of the tip on it)."""
    assert rank(View(lower[0]), View(lower[1])) < rank(View(higher[0]), View(higher[1]))


def test_a_timeout_certificate_holds_the_highest_report() -> None:
    first, second = on(GENESIS, FIRST), on(FIRST, SECOND)
    assert gave_up(2, first, second).tip == second
    assert gave_up(2, first, None, high=FIRST).tip is None
    hidden = replace(gave_up(2, first, second), tip=first, high=first.justify)
    assert tell(holding(0, FIRST), 3, Reproposal(View(3), hidden)) == [
        Rejected(ReplicaId(3), Reason.WEAK_CERTIFICATE),
    ]


@pytest.mark.parametrize(
    "tip",
    [
        on(GENESIS, child(GENESIS, 3)),
        on(GENESIS, child(GENESIS, 3), gave_up(2, on(GENESIS, FIRST))),
        replace(on(GENESIS, child(GENESIS, 3)), refusal=certificate(REFUSE, 2, GENESIS)),
        replace(on(GENESIS, child(GENESIS, 3)), refusal=certificate(REFUSE, 3, FIRST)),
        replace(on(GENESIS, child(GENESIS, 3)), refusal=certificate(PHASE, 3, GENESIS)),
        replace(on(GENESIS, child(GENESIS, 3)), refusal=certificate(REFUSE, 3, GENESIS, 0, 1)),
    ],
)
def test_a_tip_without_a_right_to_its_view_does_not_count(tip: FreshProposal) -> None:
    """`verify_tip`: else two Byzantine replicas could pass over any honest tip."""
    assert tell(started(0), 2, TipTimeout(View(3), HIGH, None, tip)) == [
        Rejected(ReplicaId(2), Reason.UNJUSTIFIED_VIEW),
    ]


def test_a_tip_is_no_newer_than_the_view_given_up() -> None:
    assert tell(started(0), 2, TipTimeout(View(1), HIGH, None, on(FIRST, SECOND))) == [
        Rejected(ReplicaId(2), Reason.MALFORMED)
    ]


# Propose after a timeout


def test_the_next_leader_proposes_the_highest_tip_again() -> None:
    """It has to: a new block on the certificate below is rejected."""
    leader = holding(3, FIRST, SECOND)
    tip = on(FIRST, SECOND)
    tell(leader, 0, TipTimeout(View(2), HIGH, None, on(GENESIS, FIRST)))
    tell(leader, 1, TipTimeout(View(2), tip.justify, None, tip))
    again = said(tell(leader, 3, TipTimeout(View(2), tip.justify, None, tip)))
    assert [type(each) for each in again] == [Reproposal]
    assert isinstance(again[0], Reproposal)
    assert again[0].timeout_certificate.tip == tip
    replica = holding(0, FIRST)
    assert votes(tell(replica, 3, again[0])) == [
        Send(ReplicaId(0), vote(PHASE, 3, SECOND)),
        Send(ReplicaId(3), vote(PHASE, 3, SECOND)),
    ]
    assert replica.tip == tip
    instead = on(FIRST, child(FIRST, 3), again[0].timeout_certificate)
    assert tell(holding(0, FIRST), 3, instead) == [Rejected(ReplicaId(3), Reason.UNJUSTIFIED_VIEW)]


def test_a_tip_is_proposed_again_in_the_next_view_only() -> None:
    """Its timeout certificate is that of the view before: later ones may report what is newer."""
    tip = on(FIRST, SECOND)
    assert votes(tell(holding(0, FIRST), 3, Reproposal(View(3), gave_up(2, tip))))
    late = tell(holding(0, FIRST), 0, Reproposal(View(4), gave_up(2, tip)))
    assert late == [Rejected(ReplicaId(0), Reason.UNJUSTIFIED_VIEW)]


def test_without_any_tip_a_new_block_stands_on_the_highest_certificate() -> None:
    third = child(FIRST, 3)
    known = gave_up(2, high=FIRST)
    assert votes(tell(holding(0, FIRST), 3, on(FIRST, third, known)))
    older = on(GENESIS, child(GENESIS, 3), known)
    assert tell(holding(0, FIRST), 3, older) == [Rejected(ReplicaId(3), Reason.UNJUSTIFIED_VIEW)]


# Recover


def test_a_leader_that_lacks_the_tip_asks_for_it_and_may_replace_it_once_a_quorum_lacks_it_too() -> None:
    leader, tip = holding(3, FIRST), on(FIRST, SECOND)
    for sender in (0, 1, 2):
        asked = said(tell(leader, sender, TipTimeout(View(2), tip.justify, None, tip)))
    known = gave_up(2, tip, tip, tip)
    assert asked == [Recovery(View(3), known)]
    refusal = vote(REFUSE, 3, FIRST)
    assert votes(tell(leader, 3, asked[0])) == [Send(ReplicaId(3), refusal)]
    tell(leader, 3, refusal)
    tell(leader, 0, refusal)
    replaced = said(tell(leader, 1, refusal))
    new = FreshProposal(child(FIRST, 3), tip.justify, known, certificate(REFUSE, 3, FIRST, 0, 1, 3))
    assert replaced == [new]
    assert votes(tell(holding(0, FIRST), 3, new))
    assert tell(holding(0, FIRST), 3, replace(new, timeout_certificate=None)) == [
        Rejected(ReplicaId(3), Reason.UNJUSTIFIED_VIEW)
    ]


def test_who_has_the_tip_sends_it_and_the_leader_proposes_it_again() -> None:
    tip = on(FIRST, SECOND)
    known = gave_up(2, tip, tip, tip)
    assert votes(tell(holding(0, FIRST, SECOND), 3, Recovery(View(3), known))) == [
        Send(ReplicaId(3), Ancestors((SECOND,))),
    ]
    leader = holding(3, FIRST)
    for sender in (0, 1, 2):
        tell(leader, sender, TipTimeout(View(2), tip.justify, None, tip))
    assert said(tell(leader, 0, Ancestors((SECOND,)))) == [Reproposal(View(3), known)]


def test_after_a_refusal_only_that_block_or_one_in_its_place_gets_a_vote() -> None:
    """`is_safe_to_vote`: else a block could be certified in the view in which a quorum has passed over its rival."""
    other = on(GENESIS, child(GENESIS, 2), gave_up(1))
    tip = on(FIRST, SECOND)

    def refusing() -> MonadBft:
        replica = holding(0, FIRST)
        assert votes(tell(replica, 3, Recovery(View(3), gave_up(2, tip)))) == [
            Send(ReplicaId(3), vote(REFUSE, 3, FIRST))
        ]
        assert not votes(tell(replica, 3, Recovery(View(3), gave_up(2, tip)))), "once a view"
        return replica

    assert not votes(tell(refusing(), 3, Reproposal(View(3), gave_up(2, other))))
    assert votes(tell(refusing(), 3, Reproposal(View(3), gave_up(2, tip))))
    assert votes(tell(refusing(), 3, on(FIRST, child(FIRST, 3), gave_up(2, tip), refused=True)))


def test_who_has_voted_refuses_nothing() -> None:
    replica = holding(0, FIRST)
    known = gave_up(2, high=FIRST)
    assert votes(tell(replica, 3, on(FIRST, child(FIRST, 3), known)))
    assert not votes(tell(replica, 3, Recovery(View(3), gave_up(2, on(FIRST, SECOND)))))


# Restarts


def test_a_restarted_replica_reports_its_tip_and_keeps_to_its_refusal() -> None:
    replica = started(0)
    tip = on(FIRST, SECOND)
    effects = tell(replica, 1, on(GENESIS, FIRST))
    store = {effect.key: effect.value for effect in effects if type(effect) is Persist}
    again = MonadBft(seat(0, BftParameters()))
    again.start(store, 0)
    assert said(list(again.fire("view", TIMEOUT_NS))) == [TipTimeout(View(1), HIGH, None, on(GENESIS, FIRST))]
    effects += tell(replica, 3, Recovery(View(3), gave_up(2, tip)))
    store |= {effect.key: effect.value for effect in effects if type(effect) is Persist}
    again = MonadBft(seat(0, BftParameters()))
    again.start(store, 0)
    assert (again.refused, again.refused_in) == (SECOND, 3)


def test_a_fetched_block_commits_its_parent_if_their_views_are_consecutive() -> None:
    """How it was proposed is not known then, but no certificate is older than its block."""
    replica = started(0)
    blocks = chain(3)
    replica.hold(blocks[0])
    replica.hold(blocks[1])
    effects = tell(replica, 2, Advance(certificate(PHASE, 2, blocks[1])))
    assert Committed(blocks[0]) in effects


def test_a_leader_that_keeps_asking_for_the_tip_is_not_served_for_ever() -> None:
    tip, replica = on(FIRST, SECOND), holding(0, FIRST, SECOND)
    recovery = Recovery(View(3), gave_up(2, tip, tip, tip))
    assert [bool(votes(tell(replica, 3, recovery))) for _ in range(600)][::599] == [True, False]
