"""The commit rule of Mysticeti and its relatives on graphs drawn by hand, and the rules by which members grow them.

The cases are those of the authors' committer (github.com/asonnino/mysticeti, `crates/consensus/tests`).
"""

from collections.abc import Iterable, Sequence
from copy import replace

import pytest

from quorbit.consensus.protocols.mysticeti import (
    FAMILIES,
    RESILIENCE,
    Committer,
    DagParameters,
    FetchRounds,
    FetchVertices,
    Mysticeti,
    Reference,
    Relative,
    Vertex,
    Vertices,
)
from quorbit.consensus.protocols.mysticeti_sync import ASKED_AT_ONCE, SPARE_LIMIT, WAITING_LIMIT
from quorbit.protocol import (
    GENESIS,
    Block,
    Broadcast,
    Committed,
    Committee,
    Effect,
    Height,
    Payload,
    Persist,
    Reason,
    Rejected,
    ReplicaId,
    Send,
    SetTimer,
    View,
)
from tests.consensus.stage import DELTA_NS, seat, tell

TIMEOUT_NS = 2 * DELTA_NS


def graph(family: Relative, n: int, leaders: int = 1) -> Committer:
    committee = Committee.of(n, resilience=RESILIENCE.get(family, 3))
    return Committer(committee, family, leaders, lambda number: ReplicaId(number % n))


def vertex(number: int, author: int, below: Iterable[Vertex], count: int = 0) -> Vertex:
    """A vertex on these; its author's own comes first, as it must."""
    below = sorted(below, key=lambda each: each.name.author != author)
    own = below[0].block if below and below[0].name.author == author else GENESIS
    payload = Payload(own.payload.end, count, count)
    block = Block(own.id, Height(own.height + 1), View(number), ReplicaId(author), payload)
    return Vertex(block, tuple(each.name for each in below))


def layer(held: Committer, number: int, authors: Iterable[int], below: Sequence[Vertex]) -> list[Vertex]:
    made = [vertex(number, author, below) for author in authors]
    for each in made:
        held.insert(each)
    return made


def full(held: Committer, first: int, last: int, below: Sequence[Vertex], n: int) -> Sequence[Vertex]:
    """Rounds in which everybody names everybody."""
    for number in range(first, last + 1):
        below = layer(held, number, range(n), below)
    return below


def without(vertices: Iterable[Vertex], author: int) -> list[Vertex]:
    return [each for each in vertices if each.name.author != author]


@pytest.mark.parametrize("n", [4, 20])
@pytest.mark.parametrize("family", FAMILIES)
def test_a_slot_is_committed_by_its_decision_round_and_not_before(family: Relative, n: int) -> None:
    held = graph(family, n)
    wave = held.family.wave
    first = 1 if held.family.every_round else wave
    below = full(held, 1, first + wave - 2, (), n)
    assert [*held.decide()] == []
    full(held, first + wave - 1, first + wave - 1, below, n)
    assert [each.name.round for each in held.decide()] == [first]
    assert [*held.decide()] == [], "each once"


@pytest.mark.parametrize("n", [4, 20])
@pytest.mark.parametrize("family", FAMILIES)
def test_a_slot_that_nobody_supports_is_skipped_and_holds_up_nothing(family: Relative, n: int) -> None:
    held = graph(family, n)
    wave = held.family.wave
    first = 1 if held.family.every_round else wave
    below: Sequence[Vertex] = without(full(held, 1, first, (), n), first % n)
    below = full(held, first + 1, first + 2 * wave, below, n)
    committed = [each.name.round for each in held.decide()]
    assert committed[0] == first + (1 if held.family.every_round else wave)
    assert held.is_settled(first)


@pytest.mark.parametrize("n", [4, 20])
@pytest.mark.parametrize("certificates", [0, 1])
def test_a_later_slot_decides_an_undecided_one_by_the_certificates_it_reaches(n: int, certificates: int) -> None:
    """Neither a quorum of certificates nor one of non-votes: one certificate commits, and none skips."""
    held = graph("mysticeti", n)
    quorum = held.family.advance
    first = full(held, 1, 1, (), n)
    votes = layer(held, 2, range(quorum), first) + layer(held, 2, range(quorum, n), without(first, 1))
    certifying = layer(held, 3, range(certificates), votes)
    others = layer(held, 3, range(certificates, n), votes[1:])
    assert [*held.decide()] == []
    below = full(held, 4, 5, [*certifying, *others], n)
    assert [*held.decide()] == [], "the slot of round 4 is the first that may decide"
    full(held, 6, 6, below, n)
    assert [each.name.round for each in held.decide()] == [*([1] if certificates else []), 2, 3, 4]


def test_a_slot_that_less_than_a_quorum_does_not_support_is_not_skipped() -> None:
    """f+1 members are not enough: the others may certify it, and one of them may know."""
    held = graph("mysticeti", 4)
    first = full(held, 1, 1, (), 4)
    votes = layer(held, 2, [0, 1], first) + layer(held, 2, [2, 3], without(first, 1))
    full(held, 3, 3, votes, 4)
    assert [*held.decide()] == []
    assert not held.is_settled(1)


def test_of_two_vertices_of_one_place_only_the_certified_one_is_committed() -> None:
    held = graph("mysticeti", 4)
    first = full(held, 1, 1, (), 4)
    twin = vertex(1, 1, (), count=1)
    held.insert(twin)
    below = layer(held, 2, [0, 2, 3], [*without(first, 1), twin]) + layer(held, 2, [1], first)
    full(held, 3, 3, below, 4)
    assert [*held.decide()] == [twin]


# The run without commits: Qiu, Xiao and Shao, IEEE S&P 2026, section 3.2


@pytest.mark.parametrize(("jumping", "committed"), [(True, 0), (False, 190)])
def test_free_jumps_allow_an_endless_run_without_commits(jumping: bool, committed: int) -> None:
    """Of ten members three are Byzantine, and make two vertices a round: one that supports the leader and certifies
    nothing, and one that does neither. Of the seven others two at a time, in turn, jump over a round."""
    held = graph("mysticeti", 10)
    supporting: list[Vertex] = []
    idle: list[Vertex] = []
    rounds = 200
    for number in range(1, rounds + 1):
        present = [(number + i) % 7 for i in range(5 if jumping else 7)]
        honest = layer(held, number, present, supporting)
        leader = (number - 1) % 10
        # Six supporters and one who is none: no certificate, but a right to the next round.
        few = [each for each in supporting if each.name.author < 7 or each.name.author == leader][:6]
        few += [each for each in idle if each.name.author not in {one.name.author for one in few}]
        voting = layer(held, number, (7, 8, 9), few)
        nothing = layer(held, number, (7, 8, 9), without([*few, *idle], leader)[-7:])
        supporting, idle = [*honest, *voting], nothing
    assert len([*held.decide()]) >= committed if committed else not [*held.decide()]


# Members


def member(me: int, **parameters: object) -> Mysticeti:
    replica = Mysticeti(seat(me, DagParameters(**parameters)))
    replica.start({}, 0)
    return replica


def made(effects: Sequence[Effect]) -> list[Vertex]:
    said = [effect.message for effect in effects if isinstance(effect, Broadcast)]
    return [message for message in said if isinstance(message, Vertex)]


def test_the_next_vertex_waits_for_the_leader_until_two_deltas_have_passed() -> None:
    """Round 1's leader is replica 1."""
    replica = member(0)
    for author in (0, 2, 3):
        tell(replica, author, vertex(1, author, ()))
    assert not made(replica.fire("next", 0))
    (late,) = made(replica.fire("round", TIMEOUT_NS))
    assert [each.author for each in late.references] == [0, 2, 3]
    replica = member(0)
    for author in range(4):
        tell(replica, author, vertex(1, author, ()))
    (second,) = made(replica.fire("next", 0))
    assert (second.block.view, len(second.references)) == (2, 4)


@pytest.mark.parametrize(("free", "rounds"), [(False, [5, 6]), (True, [6])])
def test_who_is_late_makes_the_vertices_that_it_has_missed(free: bool, rounds: list[int]) -> None:
    """Unless their slots are decided, as those of rounds 1 to 4 are here."""
    replica = member(0, free_jumps=free)
    below = [vertex(1, author, ()) for author in range(4)]
    for number in range(2, 7):
        for each in below:
            tell(replica, each.name.author, each)
        below = [vertex(number, author, below) for author in (1, 2, 3)]
    assert [each.block.view for each in made(replica.fire("next", 0))] == rounds


def test_a_late_vertex_is_named_even_if_somebody_ahead_has_named_it() -> None:
    """In the authors' `core.rs` too, only what the named vertices stand on need not be named again."""
    replica = member(0)
    first = [vertex(1, author, ()) for author in range(4)]
    for each in first[:3]:
        tell(replica, each.name.author, each)
    second = [*made(replica.fire("next", 0)), *(vertex(2, author, first[:3]) for author in (1, 2))]
    for each in [*second, first[3], vertex(3, 1, [*second, first[3]])]:
        tell(replica, each.name.author, each)
    (third,) = made(replica.fire("next", 0))
    assert third.references == (*(each.name for each in second), first[3].name)


def test_who_jumps_over_the_round_that_it_leads_makes_that_vertex_at_once() -> None:
    """Replica 0 leads round 4 and hears of it late. The others wait for its vertex only as long as it may wait itself,
    so that it must not wait for theirs."""
    replica = member(0)
    below = [vertex(1, author, ()) for author in range(4)]
    for number in (2, 3, 4):
        for each in below:
            tell(replica, each.name.author, each)
        # One of three does not support the first leader: nothing is decided, and round 4 must not be left out.
        below = [
            vertex(number, author, without(below, 1) if (number, author) == (2, 3) else below) for author in (1, 2, 3)
        ]
    for each in below:
        tell(replica, each.name.author, each)
    assert [each.block.view for each in made(replica.fire("next", 0))] == [2, 3, 4]
    assert [each.block.view for each in made(replica.fire("round", TIMEOUT_NS))][-1] == 5


@pytest.mark.parametrize(
    ("wrong", "reason"),
    [
        (vertex(2, 1, [vertex(1, 1, ()), vertex(1, 2, ())]), Reason.UNJUSTIFIED_VIEW),
        (vertex(2, 1, [vertex(2, author, ()) for author in range(3)]), Reason.MALFORMED),
        (vertex(2, 1, [vertex(1, 1, ()), vertex(1, 2, ()), vertex(1, 2, (), 1)]), Reason.MALFORMED),
        (vertex(1, 2, ()), Reason.WRONG_LEADER),
    ],
)
def test_a_vertex_names_a_quorum_of_the_round_before_once_each(wrong: Vertex, reason: Reason) -> None:
    assert tell(member(0), 1, wrong) == [Rejected(ReplicaId(1), reason)]


def test_a_vertex_goes_on_where_its_author_ended() -> None:
    first = [vertex(1, author, ()) for author in range(4)]
    replica = member(0)
    for each in first:
        tell(replica, each.name.author, each)
    right = vertex(2, 1, first)
    wrong = replace(right, block=vertex(2, 1, ()).block)
    assert tell(replica, 1, wrong) == [Rejected(ReplicaId(1), Reason.WRONG_PARENT)]


def test_what_is_missing_is_asked_for_with_all_below_it() -> None:
    first = [vertex(1, author, ()) for author in range(4)]
    second = vertex(2, 1, first)
    replica, other = member(0), member(2)
    assert not [effect for effect in tell(replica, 1, second) if isinstance(effect, Persist)]
    (asked,) = [effect for effect in replica.fire("fetch", DELTA_NS) if isinstance(effect, Send)]
    assert asked.to == 1
    assert isinstance(asked.message, FetchVertices)
    for each in first:
        tell(other, each.name.author, each)
    (answer,) = tell(other, 0, asked.message)
    assert isinstance(answer, Send)
    assert isinstance(answer.message, Vertices)
    for each in first:
        tell(replica, each.name.author, each)
    assert second.name.vertex in replica.graph.held


def made_up(number: int) -> Vertex:
    """A vertex of replica 3 whose references nobody has made."""
    named = (Reference(View(1), ReplicaId(i), bytes([i]) + number.to_bytes(31, "big")) for i in (3, 0, 1, 2))
    return Vertex(vertex(2, 3, ()).block, tuple(named))


def asked_for(effects: Iterable[Effect]) -> dict[int, set[bytes]]:
    """The vertices that are asked for, by whom is asked."""
    found: dict[int, set[bytes]] = {}
    for effect in effects:
        if isinstance(effect, Send) and isinstance(effect.message, FetchVertices):
            assert len(effect.message.vertices) <= ASKED_AT_ONCE
            found.setdefault(effect.to, set()).update(effect.message.vertices)
    return found


def test_a_missing_vertex_is_requested_at_once_and_only_once() -> None:
    replica, first = member(0), [vertex(1, author, ()) for author in range(4)]
    assert SetTimer("fetch", 1) in tell(replica, 1, vertex(2, 1, first), 0)
    assert asked_for(replica.fire("fetch", 1)) == {1: {first[1].name.vertex}}
    assert SetTimer("fetch", 1) in tell(replica, 2, vertex(2, 2, first), 5)
    assert asked_for(replica.fire("fetch", 6)) == {2: {first[2].name.vertex}}


def test_the_timeout_grows_while_nothing_is_decided_and_falls_back_after_a_decision() -> None:
    """Up to round 13 every leader gets two votes of four, which neither commit nor skip it."""
    replica, below, timeouts = member(0), [], []
    for number in range(1, 19):
        leader = (number - 1) % 4
        against = {(leader + 1) % 4, (leader + 2) % 4} if number <= 13 else ()
        below = [vertex(number, author, without(below, leader) if author in against else below) for author in range(4)]
        for each in below:
            tell(replica, each.name.author, each)
        effects = replica.fire("next", 0)
        timeouts += [factor for factor in range(1, 9) if SetTimer("round", factor * TIMEOUT_NS) in effects]
    assert timeouts[:14] == [1] * 8 + [2] * 3 + [3] * 3
    assert timeouts[-1] == 1


def test_all_that_is_missing_is_asked_for_however_much_is_made_up() -> None:
    """Made-up names are older than anything else, and there may be any number of them."""
    replica = member(0)
    for number in range(1000):
        tell(replica, 3, made_up(number))
    first = [vertex(1, author, ()) for author in range(4)]
    tell(replica, 1, vertex(2, 1, first))
    asked = asked_for(replica.fire("fetch", DELTA_NS))
    assert first[1].name.vertex in asked[1]
    assert len(asked[3]) == 1000


@pytest.mark.validate
def test_who_names_what_nobody_has_fills_no_room_but_its_own() -> None:
    replica = member(0)
    first = [vertex(1, author, ()) for author in range(4)]
    tell(replica, 1, vertex(2, 1, first))
    for number in range(2 * WAITING_LIMIT):
        tell(replica, 3, made_up(number))
    assert len(replica._wanted) <= WAITING_LIMIT
    assert first[1].name.vertex in replica._wanted


def test_second_vertices_of_a_place_are_held_only_if_somebody_stands_on_them() -> None:
    """A Byzantine member with a thousand histories takes no memory for good, and costs no fetch where it was heard."""
    replica, first = member(0), [vertex(1, author, ()) for author in range(4)]
    for each in first:
        tell(replica, each.name.author, each)
    others = [vertex(1, 3, (), number) for number in range(1, 1000)]
    for other in others:
        assert tell(replica, 3, other) == [Rejected(ReplicaId(3), Reason.EQUIVOCATION)]
    assert len(replica.graph.held) == 4
    assert len(replica._spare) == SPARE_LIMIT
    tell(replica, 1, vertex(2, 1, [*first[:3], others[-1]]))
    assert others[-1].name.vertex in replica.graph.held
    assert not replica._wanted
    (second,) = made(replica.fire("next", 0))
    assert first[3].name in second.references
    assert others[-1].name not in second.references


def test_the_next_part_of_what_is_missing_is_asked_for_as_soon_as_one_has_come() -> None:
    """Who was cut off for long has more to make up for than one answer brings."""
    first = [vertex(1, author, ()) for author in range(4)]
    second = [vertex(2, author, first) for author in range(4)]
    replica, at_once = member(0), SetTimer("fetch", 1)
    tell(replica, 1, vertex(3, 1, second))
    assert at_once in tell(replica, 1, Vertices(tuple(first)))
    assert at_once not in tell(replica, 1, Vertices(tuple(first))), "it has brought nothing"
    tell(replica, 1, Vertices(tuple(second)))
    assert not replica._wanted
    assert list(replica.fire("fetch", 1)) == []


def test_a_block_that_two_vertices_carry_is_committed_once():
    replica, first = member(0), [vertex(1, author, ()) for author in range(4)]
    second = [vertex(2, author, first) for author in range(4)]
    again = vertex(2, 3, first[1:])
    assert again.block == second[3].block
    below = [vertex(3, author, [*second[:3], again if author == 1 else second[3]]) for author in range(4)]
    vertices = [*first, *second, again, *below]
    for number in range(4, 9):
        below = [vertex(number, author, below) for author in range(4)]
        vertices += below
    for each in vertices:
        tell(replica, each.name.author, each)
    assert again.name.vertex in replica.graph.held
    committed = [each.block for each in replica.fire("next", 0) if isinstance(each, Committed)]
    assert committed.count(again.block) == 1


def test_a_restarted_member_makes_no_second_vertex_and_commits_nothing_twice() -> None:
    replica, store = member(0), {}
    effects: list[Effect] = list(Mysticeti(seat(0, DagParameters())).start({}, 0))
    below = made(effects) + [vertex(1, author, ()) for author in (1, 2, 3)]
    for _ in range(5):
        for each in below:
            effects += tell(replica, each.name.author, each)
        more = list(replica.fire("next", 0))
        effects += more
        below = made(more) + [
            vertex(each.block.view + 1, each.name.author, below) for each in below if each.name.author
        ]
    assert [effect for effect in effects if isinstance(effect, Committed)]
    for effect in effects:
        if isinstance(effect, Persist):
            store[effect.key] = effect.value
    again = list(Mysticeti(seat(0, DagParameters())).start(store, 0))
    assert {each.name.vertex for each in made(again)} <= store.keys(), "nothing but what it had made"
    assert not [effect for effect in again if isinstance(effect, Committed)]


def test_a_vertex_that_names_real_vertices_under_false_places_is_rejected():
    """Otherwise it could claim any round, or count one vote as a quorum's."""
    replica, first = member(0), [vertex(1, author, ()) for author in range(4)]
    for each in first:
        tell(replica, each.name.author, each)
    far = vertex(10**9, 3, first)
    far = Vertex(far.block, tuple(replace(each, round=10**9 - 1) for each in far.references))
    thrice = Vertex(vertex(2, 3, first).block, tuple(Reference(1, each, first[3].name.vertex) for each in (3, 0, 1)))
    for false in (far, thrice):
        assert tell(replica, 3, false) == [Rejected(3, Reason.MALFORMED)]


def history(rounds, size_bytes):
    """The vertices of replicas 1 to 3, round by round, and a member that holds them all."""
    layers, source = [[]], member(1)
    for number in range(1, rounds + 1):
        layers.append([vertex(number, author, layers[-1], size_bytes) for author in (1, 2, 3)])
        for each in layers[-1]:
            tell(source, each.name.author, each)
    return layers[1:], source


def sent(effects):
    return [effect.message for effect in effects if isinstance(effect, Send)]


def test_a_member_that_is_behind_fetches_each_vertex_once_with_one_request_at_a_time():
    (layers, source), late, fetched = history(40, 3000), member(0), []
    for each in (*layers[-2], *layers[-1]):
        tell(late, each.name.author, each)
    while requests := sent(late.fire("fetch", DELTA_NS)):
        assert len(requests) == 1
        assert sent(late.fire("fetch", 2 * DELTA_NS)) == [], "its answer is under way"
        (answer,) = sent(tell(source, 0, *requests))
        assert answer.payload_bytes < requests[0].max_bytes + 3000
        fetched += answer.vertices
        tell(late, 1, answer, DELTA_NS)
        late.fire("next", DELTA_NS)
    assert fetched == [each for found in layers[:-2] for each in found]
    assert late.graph.top == 40


def test_one_author_alone_cannot_make_a_member_ask_for_rounds():
    (layers, _), late = history(10, 0), member(0)
    tell(late, 3, layers[-1][2])
    assert [type(each) for each in sent(late.fire("fetch", DELTA_NS))] == [FetchVertices]


@pytest.mark.parametrize("by_name", [False, True])
def test_a_peer_that_keeps_asking_is_served_the_graph_twice(by_name):
    layers, source = history(20, 10_000)
    request = FetchVertices((layers[-1][0].name.vertex,), 0) if by_name else FetchRounds(((0, 99),) * 4, 10**9)
    served = sum(answer.payload_bytes for _ in range(100) for answer in sent(tell(source, 0, request)))
    assert 1_200_000 < served < 1_260_000
    assert tell(source, 2, FetchRounds((), 1)) == [Rejected(2, Reason.MALFORMED)]


def test_the_peer_that_sent_a_vertex_is_asked_for_its_references():
    """After a partition the next peers in the rotation may lack them too, and each would cost a longer timeout."""
    (layers, _), late = history(3, 0), member(0)
    tell(late, 1, layers[2][0])
    assert {each.to for each in late.fire("fetch", DELTA_NS) if isinstance(each, Send)} == {1}
    tell(late, 1, Vertices((layers[1][0],)), DELTA_NS + 1)
    assert {each.to for each in late.fire("fetch", DELTA_NS + 2) if isinstance(each, Send)} == {1}


def test_an_author_that_drips_its_history_does_not_stay_the_only_source():
    history, below = [], []
    for number in range(1, 9):
        below = [vertex(number, author, below) for author in range(4)]
        history.append(below[1])
    replica, asked = Mysticeti(seat(0, DagParameters())), set()
    replica.start({}, 0)
    for step, each in enumerate(reversed(history[2:])):
        now_ns = step * DELTA_NS * 9 // 10
        effects = [*tell(replica, 1, each, now_ns), *replica.fire("fetch", now_ns + 1)]
        asked |= {effect.to for effect in effects if isinstance(effect, Send)}
    assert asked - {1}
