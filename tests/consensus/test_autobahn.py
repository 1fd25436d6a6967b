"""Autobahn: lanes that grow by acknowledgements, votes for cuts, and what survives a view change."""

from collections.abc import Sequence

import pytest

from quorbit.consensus.messages import MIN_ANSWER_BYTES
from quorbit.consensus.protocols.autobahn import (
    CONFIRM,
    EMPTY,
    PREPARE,
    Acknowledge,
    Autobahn,
    AutobahnParameters,
    Availability,
    Batches,
    Car,
    Commit,
    Confirm,
    Cuts,
    FetchBatches,
    FetchCuts,
    GiveUp,
    LaneCut,
    Prepare,
    Proven,
    Tip,
    surviving,
)
from quorbit.consensus.reminders import Reminder
from quorbit.protocol import (
    GENESIS,
    Block,
    Broadcast,
    Committed,
    Committee,
    Effect,
    Height,
    Message,
    Payload,
    Persist,
    QuorumCertificate,
    Reason,
    Rejected,
    ReplicaId,
    Send,
    SetTimer,
    View,
    Vote,
)
from tests.consensus.stage import DELTA_NS, seat, tell


def member(me: int = 0, store: dict | None = None, **parameters: object) -> Autobahn:
    replica = Autobahn(seat(me, AutobahnParameters(**parameters)))
    replica.start(store or {}, 0)
    return replica


def said[Said: Message](effects: Sequence[Effect], kind: type[Said]) -> list[Said]:
    return [
        effect.message
        for effect in effects
        if isinstance(effect, Send | Broadcast) and isinstance(effect.message, kind)
    ]


def lane(author: int, length: int, count: int = 0) -> list[Car]:
    """The first batches of a member; another `count` makes others."""
    cars: list[Car] = []
    for height in range(1, length + 1):
        parent = cars[-1].block if cars else GENESIS
        payload = Payload(parent.payload.end, count, count)
        block = Block(parent.id, Height(height), View(height), ReplicaId(author), payload)
        signers = (ReplicaId(0), ReplicaId(1))
        before = Availability(tip(parent), signers, (b"", b"")) if cars else None
        cars.append(Car(block, before))
    return cars


def tip(block: Block) -> Tip:
    return Tip(block.height, block.id)


def view(slot: int, number: int = 0) -> View:
    """All that these tests need of a slot's views is that they are numbered without a gap."""
    return View(member()._first_view(slot) + number)


def cut(slot: int, *heights: int, before: LaneCut | None = None) -> LaneCut:
    """A cut of four lanes at these heights."""
    tips = tuple(tip(lane(author, height)[-1].block) if height else EMPTY for author, height in enumerate(heights))
    return LaneCut(Height(slot), GENESIS.id if before is None else before.name, tips)


def votes(phase: str, of: LaneCut, number: int = 0, signers: int = 3) -> QuorumCertificate:
    replicas = tuple(ReplicaId(i) for i in range(signers))
    return QuorumCertificate(view(of.slot, number), replicas, (b"",) * signers, phase, of.slot, of.name)


# Lanes


def test_a_lane_grows_when_f_plus_1_have_acknowledged_its_last_batch() -> None:
    """One of the acknowledgements is the member's own."""
    replica = Autobahn(seat(0, AutobahnParameters()))
    (first,) = said(replica.start({}, 0), Car)
    acknowledge = Acknowledge(ReplicaId(0), tip(first.block))
    assert first.before is None
    assert not said(tell(replica, 0, acknowledge), Car)
    assert not said(tell(replica, 0, acknowledge), Car), "nobody counts twice"
    (second,) = said(tell(replica, 2, acknowledge), Car)
    assert second.block.parent == first.block.id
    assert second.before is not None
    assert (second.before.tip, second.before.signers) == (tip(first.block), (0, 2))


@pytest.mark.parametrize("height", [0, 2])
def test_an_acknowledgement_under_a_wrong_height_does_not_count(height: int) -> None:
    """Its signature would go into the next car, which would then verify nowhere."""
    replica = Autobahn(seat(0, AutobahnParameters()))
    (first,) = said(replica.start({}, 0), Car)
    tell(replica, 0, Acknowledge(ReplicaId(0), tip(first.block)))
    assert not said(tell(replica, 3, Acknowledge(ReplicaId(0), Tip(Height(height), first.block.id))), Car)
    (second,) = said(tell(replica, 2, Acknowledge(ReplicaId(0), tip(first.block))), Car)
    assert second.before.signers == (0, 2)


def test_a_proof_of_availability_has_one_signature_per_signer() -> None:
    with pytest.raises(ValueError, match="one signature per signer"):
        Availability(EMPTY, (ReplicaId(0), ReplicaId(1)), (b"",))


def test_a_batch_that_was_fetched_without_its_car_is_acknowledged_when_the_car_comes() -> None:
    replica, (car,), decided = member(), lane(1, 1), cut(1, 0, 1, 0, 0)
    tell(replica, 2, Commit(decided, votes(CONFIRM, decided)))
    assert not said(tell(replica, 2, Batches((car.block,))), Acknowledge)
    assert said(tell(replica, 1, car), Acknowledge) == [Acknowledge(ReplicaId(1), tip(car.block))]


@pytest.mark.parametrize(("wrong_lane", "wrong_height"), [(3, 7), (0, 1)])
def test_a_batch_that_is_first_named_in_a_wrong_place_is_still_requested_in_the_right_one(
    wrong_lane: int, wrong_height: int
) -> None:
    replica, (car,) = member(), lane(3, 1)
    tips = [EMPTY] * 4
    tips[wrong_lane] = Tip(Height(wrong_height), car.block.id)
    tell(replica, 1, Prepare(view(1), LaneCut(Height(1), GENESIS.id, tuple(tips))))
    tell(replica, 2, Prepare(view(2), cut(2, 0, 0, 0, 1)))
    assert Send(ReplicaId(2), FetchBatches(tip(car.block), Height(0))) in replica.fire("fetch", DELTA_NS)
    assert [vote.height for vote in said(tell(replica, 2, Batches((car.block,), car)), Vote)] == [2]


def test_a_leader_cannot_keep_a_replica_requesting_batches_that_do_not_exist() -> None:
    replica = member()
    tell(replica, 1, Prepare(view(1), cut(1, 0, 0, 0, 1)))
    assert tell(replica, 1, Prepare(view(1), cut(1, 0, 0, 0, 2))) == [Rejected(ReplicaId(1), Reason.EQUIVOCATION)]
    assert len(said(replica.fire("fetch", DELTA_NS), FetchBatches)) == 1
    decided = cut(1, 0, 0, 0, 0)
    tell(replica, 2, Commit(decided, votes(CONFIRM, decided, 1)))
    assert not said(replica.fire("fetch", 3 * DELTA_NS), FetchBatches)


def test_a_batch_that_nobody_acknowledges_is_sent_again() -> None:
    replica = Autobahn(seat(0, AutobahnParameters()))
    first = said(replica.start({}, 0), Car)
    assert said(replica.fire("lane", 2 * DELTA_NS), Car) == first


def test_a_reminder_of_a_batch_that_has_arrived_is_acknowledged_again() -> None:
    replica, (car,) = member(), lane(1, 1)
    reminder = Reminder(car.block.view, car.block.height, car.block.id)
    acknowledgements = said(tell(replica, 1, car), Acknowledge)
    assert said(tell(replica, 1, reminder), Acknowledge) == acknowledgements != []
    assert tell(replica, 2, reminder) == [Rejected(ReplicaId(2), Reason.MALFORMED)]


def test_who_holds_a_lane_up_to_a_batch_acknowledges_it() -> None:
    """Only then can all below it be had from one member."""
    first, second = lane(1, 2)
    replica = member()
    assert not said(tell(replica, 1, second), Acknowledge)
    assert [each.tip for each in said(tell(replica, 1, first), Acknowledge)] == [tip(first.block), tip(second.block)]
    assert [each.tip for each in said(tell(replica, 1, second), Acknowledge)] == [tip(second.block)], "it was lost"


@pytest.mark.parametrize(
    ("sender", "wrong", "reason"),
    [
        (2, lane(1, 1)[0], Reason.WRONG_LEADER),
        (1, Car(lane(1, 2)[1].block), Reason.WEAK_CERTIFICATE),
        (1, Car(lane(1, 2)[1].block, lane(1, 3)[2].before), Reason.WRONG_PARENT),
        (1, Car(lane(1, 2)[1].block, Availability(tip(lane(1, 1)[0].block), (ReplicaId(1),) * 2, (b"",) * 2)),
         Reason.WEAK_CERTIFICATE),
    ],
)  # fmt: skip
def test_a_car_proves_that_the_batch_before_can_be_had(sender: int, wrong: Car, reason: Reason) -> None:
    assert tell(member(), sender, wrong) == [Rejected(ReplicaId(sender), reason)]


def test_a_second_batch_for_one_place_is_refused() -> None:
    replica = member()
    tell(replica, 1, lane(1, 1)[0])
    assert tell(replica, 1, lane(1, 1, count=1)[0]) == [Rejected(ReplicaId(1), Reason.EQUIVOCATION)]


def test_a_gap_of_small_batches_comes_in_one_answer() -> None:
    cars = lane(1, 50)
    other, replica = member(2), member()
    for car in cars:
        tell(other, 1, car)
    tell(replica, 1, cars[0])
    tell(replica, 1, cars[-1], 7)
    (question,) = said(replica.fire("fetch", 8), FetchBatches)
    assert (question.tip, question.above) == (tip(cars[-2].block), 1)
    (answer,) = said(tell(other, 0, question), Batches)
    assert len(answer.blocks) == 48
    tell(replica, 2, answer)
    assert replica.lanes.top[1] == 50
    assert not replica.lanes.missing


def holding(cars: Sequence[Car]) -> Autobahn:
    """Start replica 2, and give it these batches."""
    replica = member(2)
    for car in cars:
        tell(replica, car.block.proposer, car)
    return replica


def test_a_long_gap_is_fetched_once_in_growing_parts_with_one_request_under_way() -> None:
    cars = lane(1, 31, count=10_000)
    other, replica, decided = (
        holding(cars),
        member(),
        LaneCut(Height(1), GENESIS.id, (EMPTY, tip(cars[9].block), EMPTY, EMPTY)),
    )
    tell(replica, 1, cars[-1])
    tell(replica, 1, Commit(decided, votes(CONFIRM, decided)))
    effects, sizes = replica.fire("fetch", 1), []
    while questions := said(effects, FetchBatches):
        (question,) = questions
        assert not said(replica.fire("fetch", 1), FetchBatches)
        (answer,) = said(tell(other, 0, question), Batches)
        sizes.append(len(answer.blocks))
        effects = tell(replica, 1, answer, 1)
    assert sizes == [4, 7, 13, 6]
    assert replica.lanes.top[1] == 31


def test_many_lanes_share_the_bytes_of_their_answers() -> None:
    replica = Autobahn(seat(0, AutobahnParameters(), n=13))
    replica.start({}, 0)
    for author in range(1, 13):
        (*_, last) = lane(author, 3)
        signers = tuple(map(ReplicaId, range(5)))
        tell(replica, author, Car(last.block, Availability(last.before.tip, signers, (b"",) * 5)))
    questions = said(replica.fire("fetch", 1), FetchBatches)
    assert len(questions) == 12
    assert sum(each.max_bytes for each in questions) <= 4 * MIN_ANSWER_BYTES


def test_a_deep_fork_is_fetched_in_few_round_trips() -> None:
    cars = lane(1, 60, count=1)
    other, replica = holding(cars), holding(lane(1, 60))
    decided = LaneCut(Height(1), GENESIS.id, (EMPTY, tip(cars[-1].block), EMPTY, EMPTY))
    tell(replica, 1, Commit(decided, votes(CONFIRM, decided)))
    effects = replica.fire("fetch", 1)
    for _ in range(6):
        (question,) = said(effects, FetchBatches)
        effects = tell(replica, 1, said(tell(other, 0, question), Batches)[0], 1)
    assert len([effect for effect in effects if isinstance(effect, Committed)]) == 60


def test_a_peer_that_requests_the_same_batches_again_and_again_is_served_only_its_quota() -> None:
    cars = lane(1, 10, count=100_000)
    other, question = holding(cars), FetchBatches(tip(cars[-1].block), Height(0), 10**9)
    answers = [each for _ in range(10) for each in said(tell(other, 3, question), Batches)]
    assert sum(each.payload_bytes for each in answers) <= 2_100_000
    assert said(tell(other, 0, question), Batches)


def with_backlog(size_bytes: int) -> Autobahn:
    """Make replica 0, whose mempool never has less than so many bytes."""

    def payloads(now_ns: int, max_bytes: int, parent: Block) -> Payload:
        return Payload(parent.payload.end, 1, min(size_bytes, max_bytes))

    return Autobahn(seat(0, AutobahnParameters(), payloads=payloads, block_max_bytes=10**6))


def test_a_large_batch_is_not_sent_again_while_it_may_be_under_way() -> None:
    assert SetTimer("lane", 8 * DELTA_NS) in with_backlog(10**6).start({}, 0)
    assert SetTimer("lane", 2 * DELTA_NS) in with_backlog(1_000).start({}, 0)


@pytest.mark.parametrize(
    ("round_trips_ns", "sizes_kb"),
    [([10] * 6, [32, 64, 128, 256, 512, 1000]), ([10, 10, 20, 40, 40], [32, 64, 128, 132, 136])],
    ids=["fast link", "thin link"],
)
def test_after_a_timeout_batches_begin_small(round_trips_ns: list[int], sizes_kb: list[int]) -> None:
    replica = with_backlog(10**6)
    replica.start({}, 0)
    (car,), now_ns, found_kb = said(replica.fire("lane", 800), Car), 800, []
    for round_trip_ns in round_trips_ns:
        now_ns += round_trip_ns
        acknowledge = Acknowledge(ReplicaId(0), tip(car.block))
        (car,) = said(tell(replica, 0, acknowledge, now_ns) + tell(replica, 1, acknowledge, now_ns), Car)
        found_kb.append(car.payload_bytes // 1000)
    assert found_kb == sizes_kb


def test_what_is_missing_is_asked_for_until_it_comes() -> None:
    """Of one replica after the other, with a timeout that doubles from 2Δ to 8Δ."""
    replica, cars = member(), lane(1, 2)
    tell(replica, 1, cars[1])
    asked, now_ns = [], DELTA_NS
    for deltas in (2, 4, 8, 8):
        effects = replica.fire("fetch", now_ns)
        asked += [effect.to for effect in effects if isinstance(effect, Send)]
        assert SetTimer("fetch", deltas * DELTA_NS) in effects
        now_ns += deltas * DELTA_NS
    assert asked == [1, 2, 3, 1]


def test_who_was_cut_off_asks_what_was_decided_and_sends_its_last_batch_again() -> None:
    replica = member()
    effects = tell(replica, 1, lane(1, 5)[-1])
    assert len(said(effects, FetchCuts)) == len(said(effects, Car)) == 1
    assert not said(tell(replica, 2, lane(2, 5)[-1]), FetchCuts), "once is enough"


def test_an_answer_that_brings_nothing_new_has_no_effect() -> None:
    """Not even on the next leader, which otherwise sets a timer to look at its lanes."""
    replica, (car,) = member(1), lane(2, 1)
    tell(replica, 2, car)
    assert tell(replica, 3, Batches((car.block,))) == []


def test_batches_that_nobody_has_asked_for_are_refused() -> None:
    made_up = Batches((lane(1, 1)[0].block,))
    assert Rejected(ReplicaId(2), Reason.UNREQUESTED) in tell(member(), 2, made_up)


# Cuts


def test_the_leader_proposes_when_a_quorum_of_lanes_has_moved() -> None:
    replica = member(1)
    tell(replica, 1, lane(1, 1)[0])
    tell(replica, 2, lane(2, 1)[0])
    assert not said(replica.fire("next", 0), Prepare)
    tell(replica, 3, lane(3, 1)[0])
    (proposal,) = said(replica.fire("next", 0), Prepare)
    assert proposal == Prepare(view(1), cut(1, 0, 1, 1, 1))
    assert not said(replica.fire("next", 0), Prepare)


@pytest.mark.parametrize(("knows", "votes_at_once"), [("car", True), ("proof", True), ("nothing", False)])
def test_who_votes_knows_that_each_batch_can_be_had(knows: str, votes_at_once: bool) -> None:
    """With the next car comes the proof for this one, and it does not take the batch itself."""
    replica, cars = member(), lane(2, 3)
    tell(replica, 2, cars[0])
    if knows != "nothing":
        tell(replica, 2, cars[1] if knows == "car" else cars[2])
    effects = tell(replica, 1, Prepare(view(1), cut(1, 0, 0, 2, 0)))
    assert bool(said(effects, Vote)) is votes_at_once
    if not votes_at_once:
        assert said(tell(replica, 2, cars[1]), Vote), "as soon as it has come"


def test_one_votes_once_a_view_and_never_in_one_that_is_given_up() -> None:
    replica = member()
    for author in (2, 3):
        tell(replica, author, lane(author, 1)[0])
    assert said(tell(replica, 1, Prepare(view(1), cut(1, 0, 0, 1, 0))), Vote)
    again = tell(replica, 1, Prepare(view(1), cut(1, 0, 0, 0, 1)))
    assert again == [Rejected(ReplicaId(1), Reason.EQUIVOCATION)]
    replica = member()
    tell(replica, 2, lane(2, 1)[0])
    (report,) = said(replica.fire("slot 1", 0), GiveUp)
    assert (report.view, report.voted) == (view(1), None)
    assert not said(tell(replica, 1, Prepare(view(1), cut(1, 0, 0, 1, 0))), Vote)
    assert not said(tell(replica, 1, Confirm(cut(1, 0, 0, 1, 0), votes(PREPARE, cut(1, 0, 0, 1, 0)))), Vote)


@pytest.mark.parametrize(
    ("fast", "voters", "kinds"), [(True, 4, [Commit]), (True, 3, [Confirm]), (False, 4, [Confirm])]
)
def test_all_votes_decide_and_a_quorum_has_to_vote_again(fast: bool, voters: int, kinds: list[type]) -> None:
    replica = member(1, fast_path=fast)
    for author in (1, 2, 3):
        tell(replica, author, lane(author, 1)[0])
    (proposal,) = said(replica.fire("next", 0), Prepare)
    tell(replica, 1, proposal)
    effects: list[Effect] = []
    for voter in range(voters):
        effects += tell(replica, voter, Vote(PREPARE, view(1), Height(1), proposal.cut.name))
    for decided in said(effects, Commit):
        effects += tell(replica, 1, decided)
    effects += replica.fire("confirm 1", 0)
    assert [type(each) for each in said(effects, Message) if isinstance(each, Commit | Confirm)] == kinds


@pytest.mark.parametrize(
    ("proof", "decides"),
    [
        (votes(CONFIRM, cut(1, 0, 1, 1, 1)), True),
        (votes(PREPARE, cut(1, 0, 1, 1, 1), signers=4), True),
        (votes(PREPARE, cut(1, 0, 1, 1, 1)), False),
        (votes(CONFIRM, cut(1, 0, 1, 1, 1), signers=2), False),
        (votes(CONFIRM, cut(1, 0, 1, 1, 0)), False),
        (votes(CONFIRM, cut(2, 0, 1, 1, 1)), False),
    ],
)
def test_what_proves_a_decision(proof: QuorumCertificate, decides: bool) -> None:
    replica = member()
    for author in (1, 2, 3):
        tell(replica, author, lane(author, 1)[0])
    effects = tell(replica, 1, Commit(cut(1, 0, 1, 1, 1), proof))
    committed = [effect.block.proposer for effect in effects if isinstance(effect, Committed)]
    assert committed == ([1, 2, 3] if decides else [])
    assert (Rejected(ReplicaId(1), Reason.WEAK_CERTIFICATE) in effects) is not decides


def test_one_cut_commits_all_that_has_piled_up() -> None:
    replica = member()
    for author, length in ((1, 30), (2, 1), (3, 40)):
        for car in lane(author, length):
            tell(replica, author, car)
    high = cut(1, 0, 30, 1, 40)
    committed = [each for each in tell(replica, 1, Commit(high, votes(CONFIRM, high))) if isinstance(each, Committed)]
    places = [(each.block.height, each.block.proposer) for each in committed]
    assert len(places) == 71
    assert places == sorted(places)


def chain(length: int) -> list[LaneCut]:
    """What was decided in slots that name each other, four apart, and have no batches."""
    cuts: list[LaneCut] = []
    for slot in range(1, length + 1):
        cuts.append(cut(slot, 0, 0, 0, 0, before=cuts[slot - 5] if slot > 4 else None))
    return cuts


def test_the_latest_decisions_prove_all_others() -> None:
    """A member that was cut off verifies as many certificates as slots may be under way."""
    replica, other, cuts = member(), member(2), chain(40)
    for each in cuts:
        tell(other, 1, Commit(each, votes(CONFIRM, each)))
    tell(replica, 1, Commit(cuts[-1], votes(CONFIRM, cuts[-1])))
    (question,) = said(replica.fire("fetch", 1), FetchCuts)
    assert (question.above, question.below) == (0, 37)
    (answer,) = said(tell(other, 0, question), Cuts)
    assert len([each for each in answer.decisions if each.certificate is not None]) < 16
    tell(replica, 2, answer)
    assert sorted(replica.decided) == [*range(1, 37), 40]


def test_many_decisions_are_fetched_in_parts_with_one_request_under_way() -> None:
    replica, other, cuts = member(), member(2), chain(300)
    for each in cuts:
        tell(other, 1, Commit(each, votes(CONFIRM, each)))
    for each in cuts[-4:]:
        tell(replica, 1, Commit(each, votes(CONFIRM, each)))
    counts = []
    while questions := said(replica.fire("fetch", 1), FetchCuts):
        assert not said(replica.fire("fetch", 1), FetchCuts)
        (answer,) = said(tell(other, 0, *questions), Cuts)
        counts.append(len(answer.decisions))
        tell(replica, 1, answer, 1)
    assert len(counts) == 2
    assert sum(counts) == 296
    assert len(replica.decided) == 300


def test_a_cut_that_no_decision_names_is_not_believed() -> None:
    replica, cuts = member(), chain(8)
    tell(replica, 1, Commit(cuts[-1], votes(CONFIRM, cuts[-1])))
    tell(replica, 2, Cuts((Proven(cut(4, 0, 1, 0, 0)), Proven(cuts[2]))))
    assert sorted(replica.decided) == [8]
    tell(replica, 2, Cuts((Proven(cuts[3]),)))
    assert sorted(replica.decided) == [4, 8]


def test_a_slot_waits_for_the_one_that_many_before() -> None:
    replica, cuts = member(3, parallel_slots=1), chain(1)
    tell(replica, 2, Prepare(view(2), cut(2, 0, 0, 0, 0, before=cuts[0])))
    assert not replica._slots[1].promise.voted
    effects = tell(replica, 1, Commit(cuts[0], votes(CONFIRM, cuts[0])))
    assert [vote.height for vote in said(effects, Vote)] == [2]


def run_ahead(replica: Autobahn) -> list[Effect]:
    """Tell a replica that slots 4, 8 and so on up to 40 are decided, and no others."""
    return [effect for each in chain(40)[3::4] for effect in tell(replica, 0, Commit(each, votes(CONFIRM, each)))]


def test_the_slots_that_a_leader_has_skipped_begin() -> None:
    replica = member(3)
    run_ahead(replica)
    first = chain(1)[0]
    assert SetTimer("slot 5", 5 * DELTA_NS) in tell(replica, 1, Commit(first, votes(CONFIRM, first)))


def test_the_leader_of_a_skipped_slot_proposes_without_a_timeout() -> None:
    replica = member(2)
    assert SetTimer("next", 0) in run_ahead(replica)
    assert [each.view for each in said(replica.fire("next", 0), Prepare)] == [view(2)]


# View changes

A, B = cut(1, 0, 1, 0, 0), cut(1, 0, 0, 1, 0)


def report(
    replica: int, voted: LaneCut | None, voted_in: int = 0, seen: LaneCut | None = None, seen_in: int = 0
) -> GiveUp:
    """What a member says that has given up view 3 of slot 1."""
    proven = None if seen is None else Proven(seen, votes(PREPARE, seen, seen_in))
    return GiveUp(view(1, 3), ReplicaId(replica), proven, voted, view(1, voted_in) if voted else View(0))


@pytest.mark.parametrize(
    ("reports", "survivor"),
    [
        ([report(0, None), report(1, None), report(2, A)], None),
        ([report(0, A), report(1, A), report(2, B)], A),
        # After a fast decision, some have voted for the same cut again in a later view.
        ([report(0, A, 1), report(1, A, 2), report(2, B, 3)], A),
        ([report(0, A, 1, A, 1), report(1, B, 0), report(2, B, 0)], A),
        # In one view there is one certificate at most, but f+1 may have voted for something else.
        ([report(0, A, 1, A, 1), report(1, B, 1), report(2, B, 1)], A),
        # f members cannot make an old vote look new.
        ([report(0, A, 1, A, 1), report(1, B, 0), report(2, B, 3)], A),
        ([report(0, A, 1, A, 1), report(1, B, 2), report(2, B, 2)], B),
        ([report(0, A, 1, A, 1), report(1, B, 2, B, 2), report(2, A, 1, A, 1)], B),
    ],
)
def test_what_may_be_decided_survives(reports: list[GiveUp], survivor: LaneCut | None) -> None:
    assert surviving(reports, Committee.of(4)) == survivor


@pytest.mark.parametrize(
    ("reports", "proposed", "reason"),
    [
        ([report(0, A), report(2, A), report(3, None)], A, None),
        ([report(0, A), report(2, A), report(3, None)], B, Reason.WRONG_PARENT),
        ([report(0, None), report(2, None), report(3, A)], B, None),
        ([report(0, None), report(2, None)], B, Reason.UNJUSTIFIED_VIEW),
        ([report(0, None), report(2, None), report(2, None)], B, Reason.UNJUSTIFIED_VIEW),
        ([report(0, None), report(2, None), report(3, A, 0, A, 4)], A, Reason.WEAK_CERTIFICATE),
    ],
)
def test_a_later_view_begins_with_a_quorum_of_reports(
    reports: list[GiveUp], proposed: LaneCut, reason: Reason | None
) -> None:
    replica = member(3)
    for author in (1, 2):
        tell(replica, author, lane(author, 1)[0])
    effects = tell(replica, 1, Prepare(view(1, 4), proposed, tuple(reports)))
    assert bool(said(effects, Vote)) is (reason is None)
    assert [effect.reason for effect in effects if isinstance(effect, Rejected)] == [reason] * (reason is not None)


def test_the_next_leader_proposes_what_survives() -> None:
    replica = member(2)
    for author in (1, 3):
        tell(replica, author, lane(author, 1)[0])
    own = said(replica.fire("slot 1", 0), GiveUp)
    effects: list[Effect] = []
    for voted, reporter in ((A, 0), (A, 1)):
        effects += tell(replica, reporter, GiveUp(view(1), ReplicaId(reporter), None, voted, view(1)))
    assert not said(effects, Prepare)
    (proposal,) = said(tell(replica, 2, own[0]), Prepare)
    assert (proposal.view, proposal.cut, len(proposal.given_up)) == (view(1, 1), A, 3)


def test_whoever_gives_up_a_decided_slot_is_told() -> None:
    replica, decided = member(), chain(1)[0]
    commit = Commit(decided, votes(CONFIRM, decided))
    tell(replica, 1, commit)
    assert tell(replica, 2, GiveUp(view(1), ReplicaId(2), None, None, View(0))) == [Send(ReplicaId(2), commit)]


def test_a_decision_whose_proof_is_dropped_is_proved_by_one_of_its_own_chain() -> None:
    replica = member()
    for each in chain(40):
        tell(replica, 1, Commit(each, votes(CONFIRM, each)))
    (answer,) = said(tell(replica, 2, GiveUp(view(2), ReplicaId(2), None, None, View(0))), Commit)
    assert answer.cut.slot == 26


# Crashes


def restarted(effects: Sequence[Effect], me: int = 0) -> Autobahn:
    """Start a replica with what these effects have persisted."""
    return member(me, {effect.key: effect.value for effect in effects if isinstance(effect, Persist)})


def test_a_missing_decision_is_requested_after_a_restart() -> None:
    latest = chain(8)[-1]
    again = restarted(tell(member(), 1, Commit(latest, votes(CONFIRM, latest))))
    assert [each.below for each in said(again.fire("fetch", 1), FetchCuts)] == [5]


def test_a_batch_above_a_gap_survives_a_restart_with_its_car_and_the_gap_is_requested() -> None:
    """The replica may have voted for it, and be the only honest one that has it."""
    cars = lane(1, 3)
    again = restarted(tell(member(), 1, cars[2]))
    assert said(again.fire("fetch", 1), FetchBatches) == [FetchBatches(tip(cars[1].block), Height(0))]
    (answer,) = said(tell(again, 2, FetchBatches(tip(cars[2].block), Height(2))), Batches)
    assert answer == Batches((cars[2].block,), cars[2])


def test_a_store_with_batches_and_no_cars_is_read() -> None:
    """That is how release 0.2.0 kept them."""
    cars = lane(1, 3)
    again = member(store={car.block.id: car.block for car in cars[:2]})
    assert [each.tip.height for each in said(tell(again, 1, cars[2]), Acknowledge)] == [3]


def test_a_restarted_replica_does_not_acknowledge_the_other_side_of_a_fork() -> None:
    replica, (first,), (rival,) = member(), lane(1, 1), lane(1, 1, count=1)
    effects = tell(replica, 1, first)
    effects += tell(
        replica, 1, Prepare(view(1), LaneCut(Height(1), GENESIS.id, (EMPTY, tip(rival.block), EMPTY, EMPTY)))
    )
    effects += tell(replica, 1, rival)
    assert [each.tip for each in said(effects, Acknowledge)] == [tip(first.block)]
    assert not said(tell(restarted(effects), 1, rival), Acknowledge)


def test_the_timeout_of_an_old_slot_does_not_overwrite_the_vote_in_a_later_one() -> None:
    """Slots 1 and 9 share a key in the store, and the decision of slot 5 is the first that this replica hears."""
    replica, cuts = member(), chain(9)
    effects = tell(replica, 1, Commit(cuts[4], votes(CONFIRM, cuts[4])))
    effects += tell(replica, 2, lane(2, 1)[0])
    effects += tell(replica, 1, Prepare(view(9), cuts[8]))
    assert said(effects, Vote)
    effects += replica.fire("slot 1", 5 * DELTA_NS)
    assert not said(tell(restarted(effects), 1, Prepare(view(9), cut(9, 0, 0, 1, 0, before=cuts[4]))), Vote)


def test_slots_that_were_under_way_begin_again() -> None:
    """Slot 2 is decided and slot 1 is not, of which nothing was persisted."""
    decided = cut(2, 0, 0, 0, 0)
    effects = Autobahn(seat(0, AutobahnParameters())).start({"cut 2": Proven(decided, votes(CONFIRM, decided))}, 0)
    timers = [effect.timer for effect in effects if isinstance(effect, SetTimer)]
    assert [timer for timer in timers if timer.startswith("slot")] == ["slot 1", "slot 3"]


def test_a_restarted_member_contradicts_nothing_and_commits_nothing_twice() -> None:
    store: dict[str | bytes, object] = {}
    replica = Autobahn(seat(0, AutobahnParameters()))
    effects: list[Effect] = list(replica.start({}, 0))
    (own,) = said(effects, Car)
    effects += tell(replica, 0, own)
    for author in (1, 2, 3):
        effects += tell(replica, author, lane(author, 1)[0])
    first, second = cut(1, 0, 1, 1, 0), cut(2, 0, 1, 1, 1)
    effects += tell(replica, 1, Commit(first, votes(CONFIRM, first)))
    effects += tell(replica, 2, Prepare(view(2), second))
    assert [effect.block.proposer for effect in effects if isinstance(effect, Committed)] == [1, 2]
    store.update((effect.key, effect.value) for effect in effects if isinstance(effect, Persist))
    again = Autobahn(seat(0, AutobahnParameters()))
    effects = list(again.start(store, 0))
    assert said(effects, Car) == [own]
    assert not [effect for effect in effects if isinstance(effect, Committed)]
    other = Prepare(view(2), cut(2, 0, 1, 0, 1))
    assert tell(again, 2, other) == [Rejected(ReplicaId(2), Reason.EQUIVOCATION)]
    effects = tell(again, 2, Commit(second, votes(CONFIRM, second)))
    assert [effect.block.proposer for effect in effects if isinstance(effect, Committed)] == [3]


def lane_of_cars(length):
    blocks = [GENESIS]
    for height in range(1, length + 1):
        blocks.append(Block(blocks[-1].id, height, height, 1, Payload(0, 0, 0)))
    proofs = [None, *(Availability(Tip(each.height, each.id), (1, 2), (b"", b"")) for each in blocks[1:-1])]
    return [Car(block, proof) for block, proof in zip(blocks[1:], proofs, strict=True)]


def test_an_author_that_drips_its_cars_does_not_stay_the_only_source():
    replica, asked = member(), []
    for step, car in enumerate(reversed(lane_of_cars(9)[4:])):
        effects = [*tell(replica, 1, car, 90 * step), *replica.fire("fetch", 90 * step + 1)]
        asked += [each.to for each in effects if isinstance(each, Send) and isinstance(each.message, FetchBatches)]
    assert asked == [1, 2]


def test_an_invalid_batch_is_not_acknowledged():
    replica = Autobahn(seat(0, AutobahnParameters(), valid=lambda block, parent, now_ns: block.proposer != 1))
    replica.start({}, 0)
    effects = tell(replica, 1, lane_of_cars(1)[0])
    assert Rejected(1, Reason.INVALID_TRANSACTIONS) in effects
    assert not any(isinstance(each, Send) and isinstance(each.message, Acknowledge) for each in effects)
