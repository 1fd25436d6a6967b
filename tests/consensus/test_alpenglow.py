"""Alpenglow, rule by rule: white paper v1.1, sections 2.4 to 2.7 and 3.3, with n = 6 and f = 1.

Four votes are 60 %, five 80 %, three 40 % and two 20 %. Replica 1 leads slots 1 to 4, replica 2 slots 5 to 8.
"""

from typing import Any

import pytest

from quorbit import load_scenario, simulate
from quorbit.consensus.protocols.alpenglow import (
    FINALIZE,
    NOTARIZE,
    Alpenglow,
    AlpenglowParameters,
    Certificates,
    FallbackCertificate,
    NotarizeFallback,
    Skip,
    SkipCertificate,
    SlotBlock,
    SlotPromise,
    window_start,
)
from quorbit.protocol import (
    GENESIS,
    Ancestors,
    Block,
    Broadcast,
    Committed,
    Committee,
    Effect,
    Entered,
    Height,
    Message,
    Payload,
    Persist,
    Reason,
    Rejected,
    ReplicaId,
    SetTimer,
    View,
)
from tests.consensus.stage import DELTA_NS, certificate, seat, tell, vote
from tests.laboratory import constant, run_matrix
from tests.simulation.runs import crash, failed, heights

N = 6
SLOT_NS = 160
ALL = tuple(ReplicaId(i) for i in range(N))


def child(parent: Block, view: int, count: int = 0) -> Block:
    """The block that the leader of a slot makes on `parent`."""
    leader = ReplicaId(((view - 1) // 4 + 1) % N)
    return Block(parent.id, Height(parent.height + 1), View(view), leader, Payload(parent.payload.end, count, count))


FIRST, RIVAL = child(GENESIS, 1), child(GENESIS, 1, count=1)
SECOND = child(FIRST, 2)
ELSEWHERE = child(GENESIS, 5)


def fresh(me: int = 0, **parameters: float) -> Alpenglow:
    committee = Committee.of(N, resilience=5, two_rounds=True)
    return Alpenglow(
        seat(me, AlpenglowParameters(**parameters), N, committee=committee, leaders=Alpenglow.facts.leaders())
    )


def started(me: int = 0, **parameters: float) -> Alpenglow:
    replica = fresh(me, **parameters)
    replica.start({}, 0)
    return replica


def hear(replica: Alpenglow, *letters: tuple[int, Message]) -> list[Message]:
    """What a replica says when it hears these; it hears its own words, too."""
    return said_by(replica, [effect for sender, message in letters for effect in tell(replica, sender, message)])


def said_by(replica: Alpenglow, effects: list[Effect]) -> list[Message]:
    """What is said, and what that leads to when it has come back."""
    words = [effect.message for effect in effects if isinstance(effect, Broadcast)]
    return words + [more for word in words for more in hear(replica, (replica.me, word))]


def votes(words: list[Message]) -> list[Message]:
    """The votes among them."""
    return [word for word in words if not isinstance(word, Certificates)]


def proposal(block: Block) -> tuple[int, Message]:
    return block.proposer, SlotBlock(block)


def yes(block: Block, *senders: int) -> list[tuple[int, Message]]:
    return [(sender, vote(NOTARIZE, block.view, block)) for sender in senders]


def no(view: int, *senders: int, fallback: bool = False) -> list[tuple[int, Message]]:
    return [(sender, Skip(View(view), fallback)) for sender in senders]


def skipped(*views: int, signers: tuple[ReplicaId, ...] = ALL[:4]) -> Certificates:
    """Skip certificates, made of unsigned votes."""
    empty, first = (b"",) * len(signers), (False,) * len(signers)
    return Certificates(skipped=tuple(SkipCertificate(View(view), signers, empty, first) for view in views))


def notarized(block: Block, *signers: int) -> Certificates:
    return Certificates(notarized=(certificate(NOTARIZE, block.view, block, *(signers or (1, 2, 3, 4))),))


def time_out(replica: Alpenglow, view: int) -> list[Message]:
    return said_by(replica, list(replica.fire(f"slot {view}", 1000)))


# Thresholds


@pytest.mark.parametrize("n", range(1, 60))
def test_the_quorum_is_three_fifths_and_less_than_a_fifth_may_be_faulty(n: int) -> None:
    committee = Committee.of(n, resilience=5, two_rounds=True)
    assert 5 * committee.quorum >= 3 * n > 5 * (committee.quorum - 1)
    assert 5 * committee.f < n <= 5 * (committee.f + 1)


# Section 2.6: windows, and where they may begin


def test_a_window_begins_with_timers_for_each_slot() -> None:
    effects = list(fresh().start({}, 0))
    timers = [SetTimer(f"slot {slot}", 3 * DELTA_NS + slot * SLOT_NS) for slot in range(1, 5)]
    assert effects == [Entered(View(1)), *timers, SetTimer("standstill", 40 * DELTA_NS)]
    assert [window_start(view) for view in (1, 4, 5, 8, 9)] == [1, 1, 5, 5, 9]


def test_a_leader_makes_a_block_at_the_end_of_each_of_its_slots() -> None:
    leader, parent = started(1), GENESIS
    for view in range(1, 5):
        effects = list(leader.fire("make", view * SLOT_NS))
        block = child(parent, view)
        assert Broadcast(SlotBlock(block)) in effects
        assert (SetTimer("make", SLOT_NS) in effects) == (view < 4)
        said_by(leader, effects)
        parent = block
    assert not leader.fire("make", 5 * SLOT_NS)


def test_a_vote_for_the_first_block_of_a_window_needs_all_skip_certificates_before_it() -> None:
    replica = started()
    assert hear(replica, proposal(ELSEWHERE)) == []
    assert votes(hear(replica, (3, skipped(1, 2, 4)))) == []
    assert votes(hear(replica, (3, skipped(3)))) == [vote(NOTARIZE, 5, ELSEWHERE)]


def test_a_certified_block_is_passed_over_only_if_its_slot_is_skipped() -> None:
    replica = started()
    assert votes(hear(replica, (3, skipped(1, 2, 3)), (3, notarized(child(GENESIS, 4))), proposal(ELSEWHERE))) == []
    assert votes(hear(replica, (3, skipped(4)))) == [vote(NOTARIZE, 5, ELSEWHERE)]


def test_a_later_block_needs_a_vote_for_the_one_before() -> None:
    replica = started()
    hear(replica, proposal(FIRST))
    assert votes(hear(replica, proposal(child(RIVAL, 2)), (1, Ancestors((RIVAL,))))) == []
    replica = started()
    time_out(replica, 1)
    hear(replica, proposal(FIRST), (3, notarized(FIRST)))
    assert votes(hear(replica, proposal(SECOND))) == []


def test_blocks_that_come_before_their_parent_get_their_vote_after_it() -> None:
    replica = started()
    assert hear(replica, proposal(SECOND)) == []
    assert votes(hear(replica, proposal(FIRST))) == [vote(NOTARIZE, 1, FIRST), vote(NOTARIZE, 2, SECOND)]


def test_of_two_blocks_in_a_slot_the_first_gets_the_vote() -> None:
    assert votes(hear(started(), proposal(FIRST), proposal(RIVAL))) == [vote(NOTARIZE, 1, FIRST)]


# Algorithm 2: skipping


def test_a_slot_that_times_out_takes_the_rest_of_its_window_with_it() -> None:
    replica = started()
    hear(replica, proposal(FIRST))
    assert time_out(replica, 1) == []
    assert time_out(replica, 2) == [Skip(View(2)), Skip(View(3)), Skip(View(4))]
    assert votes(hear(replica, proposal(SECOND))) == []
    assert time_out(replica, 3) == []


# Definition 16: falling back


def test_40_percent_for_another_block_are_worth_a_fallback_vote() -> None:
    """A fallback skips what is left of the window first."""
    replica = started()
    hear(replica, proposal(FIRST), proposal(RIVAL))
    assert votes(hear(replica, *yes(RIVAL, 2, 3))) == []
    left = [Skip(View(2)), Skip(View(3)), Skip(View(4))]
    both = [Skip(View(1), True), NotarizeFallback(View(1), Height(1), RIVAL.id)]
    assert sorted(votes(hear(replica, *yes(RIVAL, 4))), key=repr) == sorted([*left, both[1]], key=repr)


def test_20_percent_are_enough_if_the_rest_of_60_skip() -> None:
    replica = started()
    hear(replica, proposal(FIRST))
    time_out(replica, 2)
    other = started()
    time_out(other, 1)
    hear(other, proposal(FIRST), *yes(FIRST, 1, 2))
    assert votes(hear(other, *no(1, 3))) == [NotarizeFallback(View(1), Height(1), FIRST.id)]


def test_nobody_falls_back_before_its_own_vote_nor_to_its_own_block() -> None:
    replica = started()
    assert votes(hear(replica, *yes(RIVAL, 2, 3, 4))) == []
    replica = started()
    hear(replica, proposal(FIRST))
    assert not any(isinstance(word, NotarizeFallback) for word in hear(replica, *yes(FIRST, 1, 2), *no(1, 3, 4)))


def test_a_block_whose_parent_is_not_certified_gets_no_fallback_vote() -> None:
    """anza-xyz/alpenglow #361. The vote is cast as soon as the certificate is there."""
    replica = started()
    hear(replica, proposal(FIRST), proposal(SECOND))
    other = child(FIRST, 2, count=1)
    assert votes(hear(replica, proposal(other), *yes(other, 2, 3, 4))) == []
    words = votes(hear(replica, (3, notarized(FIRST))))
    assert NotarizeFallback(View(2), Height(2), other.id) in words


def test_who_voted_for_a_block_skips_if_40_percent_did_not() -> None:
    replica = started()
    hear(replica, proposal(FIRST), *yes(FIRST, 0, 1))
    assert votes(hear(replica, *no(1, 2, 3))) == []
    words = votes(hear(replica, *no(1, 4)))
    assert words == [Skip(View(2)), Skip(View(3)), Skip(View(4)), Skip(View(1), True)]
    assert votes(hear(replica, (3, notarized(FIRST)))) == []


def test_fallback_votes_make_certificates_together_with_the_first_ones() -> None:
    replica = started()
    words = hear(
        replica, *yes(FIRST, 1, 2), *((each, NotarizeFallback(View(1), Height(1), FIRST.id)) for each in (3, 4))
    )
    late = (False, False, True, True)
    proof = FallbackCertificate(View(1), ALL[1:5], (b"",) * 4, late, Height(1), FIRST.id)
    assert words == [Certificates(fallbacks=(proof,))]
    words = hear(replica, *no(2, 1, 2, 3), *no(2, 3, 4, fallback=True))
    assert words == [
        Certificates(skipped=(SkipCertificate(View(2), ALL[1:5], (b"",) * 4, (False, False, False, True)),))
    ]


# Finality


def test_60_percent_finalize_a_block_that_60_percent_have_notarized() -> None:
    replica = started()
    hear(replica, proposal(FIRST))
    assert votes(hear(replica, *yes(FIRST, 1, 2))) == []
    assert votes(hear(replica, *yes(FIRST, 3))) == [vote(FINALIZE, 1, FIRST)]
    finals = [(each, vote(FINALIZE, 1, FIRST)) for each in (1, 2, 3)]
    assert not any(isinstance(effect, Committed) for each in finals[:2] for effect in tell(replica, *each))
    assert Committed(FIRST) in tell(replica, *finals[2])


def test_80_percent_of_the_first_votes_make_a_block_final_at_once() -> None:
    replica = started()
    hear(replica, proposal(FIRST), *yes(FIRST, 1, 2, 3))
    assert replica.tree.final is GENESIS
    assert Committed(FIRST) in tell(replica, *yes(FIRST, 4)[0])


def test_who_has_skipped_or_fallen_back_does_not_finalize() -> None:
    replica = started()
    time_out(replica, 1)
    assert votes(hear(replica, proposal(FIRST), (3, notarized(FIRST)))) == []


def test_who_has_finalized_does_not_fall_back() -> None:
    replica = started()
    hear(replica, proposal(FIRST), proposal(RIVAL), (3, notarized(FIRST)))
    assert votes(hear(replica, *yes(RIVAL, 1, 2, 3), *no(1, 4))) == []


def test_what_is_too_weak_is_rejected() -> None:
    replica = started()
    weak = [
        notarized(FIRST, 1, 2, 3),
        skipped(1, signers=ALL[:3]),
        Certificates(final=(certificate(NOTARIZE, 1, FIRST, 0, 1, 2, 3),)),
        Certificates(final=(certificate(FINALIZE, 1, FIRST, 0, 1, 2),)),
        Certificates(notarized=(certificate(FINALIZE, 1, FIRST, 0, 1, 2, 3),)),
        Certificates(fallbacks=(FallbackCertificate(View(1), ALL[:3], (b"",) * 3, (True,) * 3, Height(1), FIRST.id),)),
    ]
    for message in weak:
        assert tell(replica, 3, message) == [Rejected(ReplicaId(3), Reason.WEAK_CERTIFICATE)]
    assert tell(replica, 3, SlotBlock(FIRST)) == [Rejected(ReplicaId(3), Reason.WRONG_LEADER)]
    assert tell(replica, 3, vote("commit", 1, FIRST)) == [Rejected(ReplicaId(3), Reason.UNKNOWN)]


def test_a_weak_certificate_makes_no_slot_however_many_come() -> None:
    """A message of 900 kB can name 100,000 slots, and each later skip vote would walk them all."""
    replica = started()
    known = len(replica._slots)
    far = tuple(SkipCertificate(View(number), (), (), ()) for number in range(10, 10_000))
    assert tell(replica, 3, Certificates(skipped=far)) == [Rejected(ReplicaId(3), Reason.WEAK_CERTIFICATE)]
    assert len(replica._slots) == known


# Section 3.3: standstill


def test_in_a_standstill_everything_is_said_again() -> None:
    replica = started()
    hear(replica, proposal(FIRST), *yes(FIRST, 1, 2, 3, 4), proposal(SECOND), (3, skipped(3)))
    again = [effect.message for effect in replica.fire("standstill", 9999) if isinstance(effect, Broadcast)]
    proof = Certificates(final=(certificate(NOTARIZE, 1, FIRST, 0, 1, 2, 3, 4),), skipped=skipped(3).skipped)
    assert again == [proof, vote(NOTARIZE, 2, SECOND)]
    assert SetTimer("standstill", 40 * DELTA_NS) not in fresh(standstill_deltas=0).start({}, 0)


@pytest.mark.validate
@pytest.mark.parametrize(
    ("deltas", "trouble"), [(40, set()), pytest.param(0, {"recovery"}, marks=pytest.mark.falls_behind)]
)
@pytest.mark.ci_cases("40-*")
def test_who_comes_back_without_certificates_is_freed_by_their_repetition_alone(deltas: int, trouble: set[str]) -> None:
    """The shipped scenario, after agave #13638: satellites miss certificates in a contact gap, and are then needed."""
    settings = [f"consensus.parameters.standstill_deltas={deltas}", "duration_s=45"]
    assert failed(simulate(load_scenario("attacks/missed_certificates", settings))) == trouble


# Restarts


def test_a_restarted_replica_remembers_its_votes_and_blocks() -> None:
    leader = fresh(1)
    effects = [*leader.start({}, 0), *leader.fire("make", SLOT_NS), *tell(leader, 1, SlotBlock(FIRST))]
    store: dict[Any, Any] = {effect.key: effect.value for effect in effects if type(effect) is Persist}
    again = fresh(1)
    assert SetTimer("make", SLOT_NS) not in again.start(store, 0)
    assert votes(hear(again, proposal(RIVAL))) == []
    assert time_out(again, 1) == []
    assert votes(hear(again, *yes(FIRST, 1, 2, 3, 4)))[0] == vote(FINALIZE, 1, FIRST)


# Where the fault bound does not hold: assumption 3


def equivocating(n: int, crashed: int) -> Any:
    """The leader shows two blocks to halves of those that vote, another replica is silent, and some are down."""
    voting = list(range(2, n - crashed))
    faults = [
        {"kind": "byzantine", "behaviour": "equivocate", "target": "replica/1", "window_s": [0]}
        | {"victims": [f"replica/{i}" for i in voting[: (len(voting) + 1) // 2]]},
        {"kind": "byzantine", "behaviour": "silent", "target": "replica/0", "window_s": [0]},
        *(crash(n - 1 - each, 0.0) for each in range(crashed)),
    ]
    return run_matrix(
        "alpenglow",
        constant(n, 10),
        3.0,
        consensus={"delta_ms": 20},
        fault=faults,
        workload={"transactions_per_s": 1000},
    )


@pytest.mark.validate
def test_an_equivocating_leader_stops_everybody_if_another_fifth_has_crashed() -> None:
    """Decentralized Thoughts, 24 January 2026: neither block has 40 %, and there is nothing to fall back to."""
    assert min(heights(equivocating(11, crashed=0))[2:]) > 20
    stuck = equivocating(11, crashed=2)
    assert failed(stuck) == {"progress"}
    assert max(heights(stuck)) == 0


def test_a_restart_resumes_the_fetch_of_a_final_block() -> None:
    effects = fresh().start({"proof": certificate(FINALIZE, 1, FIRST, 1, 2, 3, 4)}, 0)
    assert SetTimer("fetch", DELTA_NS) in effects


def test_a_leader_that_restarts_makes_no_blocks_in_a_window_that_had_begun() -> None:
    leader = fresh(1)
    leader.start({"promise": SlotPromise((), View(0))}, 10**6)
    assert not leader.fire("make", 10**6 + SLOT_NS)
    assert started(1).fire("make", SLOT_NS)
