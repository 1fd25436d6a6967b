"""Missing ancestors: asked for late, downwards, in pieces, from one replica after the other."""

import pytest

from quorbit.consensus import chain
from quorbit.consensus.chain import BLOCKS_PER_ANSWER, MISSING_LIMIT, ORPHAN_LIMIT
from quorbit.consensus.fetcher import HEADER_BYTES, ROUNDS, block_bytes
from quorbit.consensus.messages import MIN_ANSWER_BYTES
from quorbit.consensus.protocols.longest_chain import LongestChain, LongestChainParameters, Mined
from quorbit.protocol import (
    GENESIS,
    Ancestors,
    Block,
    BlockId,
    Effect,
    Fetch,
    Height,
    Held,
    Message,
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


def replica(me: int = 0) -> LongestChain:
    """A chain replica with the simplest rules of all."""
    made = LongestChain(seat(me, LongestChainParameters(confirmations=10**6)))
    made.start({}, 0)
    return made


def line(length: int, parent: Block = GENESIS, by: int = 1, size_bytes: int = 0) -> list[Block]:
    blocks = [parent]
    for view in range(1, length + 1):
        blocks.append(Block(blocks[-1].id, blocks[-1].height + 1, view, by, Payload(0, 0, size_bytes)))
    return blocks[1:]


def held(effects: list[Effect]) -> list[Block]:
    return [effect.block for effect in effects if type(effect) is Held]


def asked(effects: list[Effect]) -> list[tuple[int, int]]:
    """(whom, for which height) of every fetch."""
    return [
        (effect.to, effect.message.height)
        for effect in effects
        if isinstance(effect, Send) and isinstance(effect.message, Fetch)
    ]


def test_nothing_is_asked_for_until_delta_has_passed() -> None:
    one, two = line(2)
    late = replica()
    assert tell(late, 1, Mined(two)) == [SetTimer("fetch", DELTA_NS)]
    assert held(tell(late, 1, Mined(one))) == [one, two]
    assert list(late.fire("fetch", DELTA_NS)) == []


def test_the_sender_is_asked_first_and_then_one_after_the_other_but_never_oneself() -> None:
    late = replica(me=3)
    tell(late, 1, Mined(line(2)[1]))
    now_ns, whom = DELTA_NS, []
    for deltas in (2, 4, 8, 8, 8):
        effects = list(late.fire("fetch", now_ns))
        whom += asked(effects)
        assert effects[-1] == SetTimer("fetch", deltas * DELTA_NS)
        now_ns += deltas * DELTA_NS
    assert whom == [(1, 1), (2, 1), (1, 1), (0, 1), (1, 1)], "the sender is asked again after each silent peer"


def test_every_missing_block_gets_its_own_delta() -> None:
    late = replica()
    tell(late, 1, Mined(line(2)[1]), 0)
    tell(late, 2, Mined(line(2, by=2)[1]), 90)
    first = list(late.fire("fetch", 100))
    assert asked(first) == [(1, 1)]
    assert first[-1] == SetTimer("fetch", 90)
    assert asked(list(late.fire("fetch", 190))) == [(2, 1)]


def test_a_block_that_nobody_has_is_given_up() -> None:
    late = replica()
    tell(late, 1, Mined(line(2)[1]))
    now_ns, count = DELTA_NS, 0
    while effects := list(late.fire("fetch", now_ns)):
        count += len(asked(effects))
        now_ns += 2 * DELTA_NS
    assert count == ROUNDS * 4 + 7, "8 turns go to peers other than the sender, and a return follows all but the last"
    assert tell(late, 1, Mined(line(2)[1]), now_ns) == [SetTimer("fetch", DELTA_NS)], "named again, wanted again"


def fetch_all(late: LongestChain, source: LongestChain, now_ns: int = DELTA_NS) -> tuple[int, list[Effect]]:
    """Answer what is asked until nothing is; how many answers it took, and the last effects."""
    effects, answers = list(late.fire("fetch", now_ns)), 0
    while requests := [e for e in effects if isinstance(e, Send)]:
        assert len(requests) == 1, "one piece at a time"
        (answer,) = [e.message for e in tell(source, 0, requests[0].message) if isinstance(e, Send)]
        assert sum(map(block_bytes, answer.blocks[:-1])) < requests[0].message.max_bytes
        answers += 1
        effects = tell(late, requests[0].to, answer, now_ns)
    return answers, effects


def test_a_long_gap_is_fetched_in_pieces_and_held_lowest_first() -> None:
    """Far beyond the recursion limit and beyond `MISSING_LIMIT`."""
    length = 3 * MISSING_LIMIT
    blocks = line(length)
    source, late = replica(1), replica(0)
    for block in blocks:
        tell(source, 1, Mined(block))
    tell(late, 1, Mined(blocks[-1]))
    answers, effects = fetch_all(late, source)
    assert held(effects) == blocks
    assert answers == 3, "500, 1,000 and 2,000 headers fill the requested bytes"
    assert not late._missing
    assert not late._orphans


@pytest.mark.parametrize("size_bytes", [0, 250, 4000])
def test_an_answer_has_the_requested_bytes_whatever_the_size_of_its_blocks(size_bytes: int) -> None:
    blocks = line(600, size_bytes=size_bytes)
    (sent,) = tell(holding(blocks), 0, Fetch(blocks[-1].id, blocks[-1].height, Height(0)))
    assert 0 <= sum(map(block_bytes, sent.message.blocks)) - MIN_ANSWER_BYTES < block_bytes(blocks[0])


def test_while_a_gap_is_fetched_only_its_lower_end_is_asked_for() -> None:
    blocks = line(200, size_bytes=500)
    source, late = replica(1), replica(0)
    for block in blocks:
        tell(source, 1, Mined(block))
    tell(late, 1, Mined(blocks[-1]))
    (request,) = [e.message for e in late.fire("fetch", DELTA_NS) if isinstance(e, Send)]
    (answer,) = [e.message for e in tell(source, 0, request) if isinstance(e, Send)]
    assert len(asked(tell(late, 1, answer, DELTA_NS))) == 1
    # The answer to that was lost: one question again, not one for each of the blocks that came.
    assert len(asked(list(late.fire("fetch", 4 * DELTA_NS)))) == 1
    # The same answer once more changes nothing.
    assert tell(late, 1, answer, 4 * DELTA_NS) == []


def test_what_was_not_asked_for_is_rejected() -> None:
    assert tell(replica(), 2, Ancestors((line(1)[0],))) == [Rejected(ReplicaId(2), Reason.UNREQUESTED)]


def test_an_answer_of_another_height_is_malformed() -> None:
    late = replica()
    two = line(2)[1]
    liar = Block(two.id, Height(9), View(1), ReplicaId(2), Payload(0, 0, 0))
    tell(late, 2, Mined(liar))
    assert tell(late, 2, Ancestors((two,))) == [Rejected(ReplicaId(2), Reason.MALFORMED)]


def test_a_child_that_lies_about_its_height_does_not_join_with_its_parent() -> None:
    late = replica()
    one, two = line(2)
    liar = Block(one.id, Height(5), View(9), ReplicaId(2), Payload(0, 0, 0))
    tell(late, 2, Mined(liar))
    assert held(tell(late, 1, Mined(one))) == [one]
    assert held(tell(late, 1, Mined(two))) == [two]


def test_names_that_nobody_has_do_not_fill_memory() -> None:
    late = replica()
    for i in range(3 * MISSING_LIMIT):
        tell(late, 2, Mined(Block(BlockId(b"%d" % i), Height(9), View(1), ReplicaId(2), Payload(0, 0, 0))))
    assert len(late._missing) <= MISSING_LIMIT


def made_up(number: int, by: int) -> Block:
    return Block(BlockId(b"%d" % number), Height(9), View(1), ReplicaId(by), Payload(0, 0, 0))


@pytest.mark.parametrize("liars", [(2,), (2, 3)])
def test_a_name_that_an_honest_replica_needs_outlives_all_made_up_ones(liars):
    """Also if a liar was the first to name it, or several name the same things."""
    late, (_, needed) = replica(), line(2)
    for by in (2, 1):
        tell(late, by, Mined(Block(needed.id, Height(3), View(3), ReplicaId(by), Payload(0, 0, 0))))
    for number in range(3 * MISSING_LIMIT):
        for liar in liars:
            tell(late, liar, Mined(made_up(number, liar)))
    assert needed.id in late._missing
    assert len(late._missing) <= MISSING_LIMIT


@pytest.mark.validate
def test_messages_of_an_honest_replica_wait_however_many_others_do():
    late, (one, two) = replica(), line(2)
    for number in range(3 * MISSING_LIMIT):
        if number == MISSING_LIMIT:
            tell(late, 1, Mined(two))
        tell(late, 2, Mined(Block(one.id, Height(2), View(number), ReplicaId(2), Payload(0, 0, 0))))
    assert len(late._missing[one.id].messages) == MISSING_LIMIT
    assert two in held(tell(late, 1, Mined(one)))


@pytest.mark.validate
def test_a_chain_without_an_end_does_not_fill_memory_and_keeps_nobody_else_from_being_fetched():
    late, top = replica(), 100 * ORPHAN_LIMIT
    blocks = [Block(BlockId(bytes(32)), Height(top - 2 * ORPHAN_LIMIT), View(1), ReplicaId(2), Payload(0, 0, 0))]
    for number in range(1, 2 * ORPHAN_LIMIT):
        blocks.append(Block(blocks[-1].id, Height(blocks[0].height + number), View(1), ReplicaId(2), Payload(0, 0, 0)))
    honest = line(70)
    tell(late, 1, Mined(honest[-1]))
    tell(late, 1, Ancestors(tuple(reversed(honest[10:-1]))))
    tell(late, 2, Mined(blocks.pop()))
    while blocks:
        tell(late, 2, Ancestors(tuple(reversed(blocks[-BLOCKS_PER_ANSWER:]))))
        del blocks[-BLOCKS_PER_ANSWER:]
        assert len(late._orphans) <= ORPHAN_LIMIT
    assert held(tell(late, 1, Ancestors(tuple(reversed(honest[:10]))))) == honest


def test_a_gap_longer_than_the_room_is_fetched_in_parts(monkeypatch):
    monkeypatch.setattr(chain, "ORPHAN_LIMIT", 300)
    monkeypatch.setattr(chain, "BLOCKS_PER_ANSWER", 300 * BLOCKS_PER_ANSWER // ORPHAN_LIMIT)
    blocks, source, late = line(1000), replica(1), replica(0)
    for block in blocks:
        tell(source, 1, Mined(block))
    for attempt in range(1, 5):
        tell(late, 1, Mined(blocks[-1]))
        fetch_all(late, source, attempt * DELTA_NS)
    assert late.tip == blocks[-1]


def test_an_answer_longer_than_any_honest_one_is_malformed():
    late, blocks = replica(), line(2 * BLOCKS_PER_ANSWER, by=2)
    tell(late, 2, Mined(blocks[-1]))
    assert tell(late, 2, Ancestors(tuple(reversed(blocks[:-1])))) == [Rejected(ReplicaId(2), Reason.MALFORMED)]


def test_who_answers_little_is_not_asked_next():
    late, blocks = replica(), line(600, by=2)
    tell(late, 2, Mined(blocks[-1]))
    (first,) = [e.to for e in late.fire("fetch", DELTA_NS) if isinstance(e, Send)]
    (after_little,) = [e.to for e in tell(late, 2, Ancestors((blocks[-2],)), DELTA_NS) if isinstance(e, Send)]
    much = Ancestors(tuple(reversed(blocks[-2 - MIN_ANSWER_BYTES // HEADER_BYTES : -2])))
    (after_much,) = [e.to for e in tell(late, 3, much, DELTA_NS) if isinstance(e, Send)]
    assert (first, after_little, after_much) == (2, 3, 3)


def test_blocks_that_arrive_unasked_do_not_keep_the_turn_with_a_silent_peer():
    (*blocks, top), late, whom = line(30, by=2, size_bytes=2 * MIN_ANSWER_BYTES), replica(), []
    tell(late, 2, Mined(top))
    for now_ns in range(DELTA_NS, 4 * DELTA_NS, DELTA_NS):
        whom += asked([*late.fire("fetch", now_ns), *tell(late, 1, Ancestors((blocks.pop(),)), now_ns)])
    assert [peer for peer, _ in whom] == [2, 3]


def test_an_answer_counts_although_a_liar_has_sent_its_blocks_first():
    (*blocks, top), late = line(30, by=2, size_bytes=2 * MIN_ANSWER_BYTES), replica()
    tell(late, 2, Mined(top))
    late.fire("fetch", DELTA_NS)
    assert not asked(tell(late, 1, Ancestors((blocks[-1], blocks[-2])), DELTA_NS))
    assert asked(tell(late, 2, Ancestors((blocks[-1],)), DELTA_NS)) == [(2, blocks[-3].height)]


def test_unknown_blocks_are_not_answered() -> None:
    assert tell(replica(), 2, Fetch(BlockId(b"?"), Height(3), Height(0))) == []


def test_a_branch_below_the_final_block_is_fetched_down_to_where_it_left() -> None:
    deep = LongestChain(seat(0, LongestChainParameters(confirmations=1)))
    deep.start({}, 0)
    for block in line(150):
        tell(deep, 1, Mined(block))
    other, source = line(160, by=2), replica(1)
    for block in other:
        tell(source, 2, Mined(block))
    tell(deep, 2, Mined(other[-1]))
    _, effects = fetch_all(deep, source)
    assert held(effects) == other
    assert deep.tip == other[-1]


def holding(blocks):
    source = replica(1)
    for block in blocks:
        tell(source, block.proposer, Mined(block))
    return source


def sent(effects):
    return [effect.message for effect in effects if isinstance(effect, Send)]


def test_an_answer_ends_with_the_block_that_reaches_the_bytes_asked_for():
    blocks = line(50, size_bytes=10_000)
    (answer,) = sent(tell(holding(blocks), 0, Fetch(blocks[-1].id, 50, 0, 35_000)))
    assert [block.height for block in answer.blocks] == [50, 49, 48, 47]


def test_a_peer_that_keeps_asking_is_served_the_chain_twice():
    blocks = line(50, size_bytes=10_000)
    source, fetch = holding(blocks), Fetch(blocks[-1].id, 50, 0, 10**9)
    served = sum(answer.payload_bytes for _ in range(100) for answer in sent(tell(source, 2, fetch)))
    assert 1_000_000 <= served < 1_000_000 + 2 * MIN_ANSWER_BYTES


def test_blocks_that_came_in_waiting_proposals_are_not_fetched():
    blocks, late = line(9), replica()
    for block in blocks[5:]:
        tell(late, 1, Mined(block))
    assert sent(late.fire("fetch", DELTA_NS)) == [Fetch(blocks[4].id, 5, 0)]
    assert sent(late.fire("fetch", DELTA_NS + 1)) == []
    assert held(tell(late, 1, Ancestors(tuple(reversed(blocks[:5]))))) == blocks


def test_a_request_ends_above_what_is_held_or_being_fetched():
    blocks = line(20)
    late = holding(blocks[:4])
    for block in (blocks[9], blocks[19]):
        tell(late, 1, Mined(block))
    assert [(each.height, each.above) for each in sent(late.fire("fetch", DELTA_NS))] == [(9, 4), (19, 9)]


def test_made_up_names_at_every_height_cost_one_round_trip():
    blocks, late = line(60), replica()
    for height in range(2, 60):
        tell(late, 2, Mined(Block(b"%d" % height, height, 1, 2, Payload(0, 0, 0))))
    tell(late, 1, Mined(blocks[-1]))
    source, requests = holding(blocks), sent(late.fire("fetch", DELTA_NS))[-1:]
    for _ in range(2):
        effects = tell(late, 1, *sent(tell(source, 0, *requests)), DELTA_NS)
        requests = sent(effects)
    assert held(effects) == blocks


@pytest.mark.parametrize("wrong", [0, 1, 1000])
def test_a_block_that_was_first_named_under_a_wrong_height_is_fetched_from_any_peer(wrong):
    blocks, late = line(3), replica()
    tell(late, 2, Mined(Block(blocks[1].id, wrong + 1, 1, 2, Payload(0, 0, 0))))
    tell(late, 1, Mined(blocks[2]))
    source = holding(blocks)
    (answer,) = [each for request in sent(late.fire("fetch", DELTA_NS)) for each in sent(tell(source, 0, request))]
    assert held(tell(late, 3, answer)) == blocks


def test_a_fetched_child_corrects_the_height_that_its_sender_claimed_for_the_parent():
    blocks, late = line(4, by=2), replica()
    tell(late, 2, Mined(Block(blocks[1].id, 1001, 1, 2, Payload(0, 0, 0))))
    tell(late, 2, Mined(blocks[3]))
    tell(late, 2, Ancestors((blocks[2],)))
    assert held(tell(late, 3, Ancestors((blocks[1], blocks[0])))) == blocks


def test_a_newly_missing_block_does_not_wait_for_the_backoff_of_another():
    late = replica()
    tell(late, 2, Mined(made_up(0, 2)))
    for now_ns in (DELTA_NS, 3 * DELTA_NS, 7 * DELTA_NS):
        late.fire("fetch", now_ns)
    assert tell(late, 1, Mined(line(2)[1]), 8 * DELTA_NS) == [SetTimer("fetch", DELTA_NS)]


def test_a_restart_resumes_a_fetch_where_it_was():
    blocks, late = line(100), replica()
    tell(late, 1, Mined(blocks[-1]))
    effects = tell(late, 1, Ancestors(tuple(reversed(blocks[40:-1]))))
    again = LongestChain(seat(0, LongestChainParameters(confirmations=10**6)))
    again.start({each.key: each.value for each in effects if isinstance(each, Persist)}, 0)
    assert again.tip == GENESIS
    assert sent(again.fire("fetch", DELTA_NS)) == [Fetch(blocks[39].id, 40, 0)]
    assert held(tell(again, 1, Ancestors(tuple(reversed(blocks[:40]))))) == blocks[:-1]


def test_after_a_fetch_the_newest_waiting_message_is_handled_first():
    """It takes a replica to the current view, so that it does not propose in those that are over."""
    blocks, late, handled = line(5), replica(), []
    for block in blocks[2:]:
        tell(late, 1, Mined(block))
    late.fire("fetch", DELTA_NS)
    late._on_mined = lambda sender, message: handled.append(message.block.height)
    tell(late, 1, Ancestors((blocks[1], blocks[0])))
    assert handled == [5, 4, 3]


class Unhurried(LongestChain):
    """Puts every block off once, and emits nothing for it."""

    put_off = False

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        self.put_off = not self.put_off
        if self.put_off:
            self.handle_later(sender, message)
        else:
            super().on_message(sender, message)


def test_a_message_put_off_is_handled_in_the_same_event_even_if_nothing_was_emitted() -> None:
    unhurried = Unhurried(seat(0, LongestChainParameters()))
    unhurried.start({}, 0)
    (one,) = line(1)
    assert held(tell(unhurried, 1, Mined(one))) == [one]


@pytest.mark.parametrize("names_parents", [False, True])
def test_blocks_that_arrive_unasked_postpone_the_fetch_by_at_most_delta(names_parents):
    (*blocks, top), late, asked_ns = line(30), replica(), []
    tell(late, 1, Mined(top))
    for now_ns in range(10, 3 * DELTA_NS, 10):
        if now_ns % 40 == 0:
            block = blocks.pop()
            if names_parents:
                tell(late, 2, Mined(Block(block.parent, block.height, 99, 2, Payload(0, 0, 0))), now_ns)
            tell(late, 2, Ancestors((block,)), now_ns)
        asked_ns += [now_ns for _ in asked(list(late.fire("fetch", now_ns)))]
    assert DELTA_NS <= asked_ns[0] <= (1 + names_parents) * DELTA_NS


@pytest.mark.parametrize("namers", [(1, 2), (2, 1)])
def test_a_liar_that_supplies_a_block_cannot_have_its_parent_evicted(namers, monkeypatch):
    monkeypatch.setattr(chain, "MISSING_LIMIT", 32)
    blocks, late = line(5), replica()
    for by in namers:
        tell(late, by, Mined(Block(blocks[4].id, 6, 6, by, Payload(0, 0, 0))))
        tell(late, 2, Ancestors((blocks[4], blocks[3])))
    for number in range(100):
        tell(late, 2, Mined(made_up(number, 2)))
    assert held(tell(late, 1, Ancestors(tuple(reversed(blocks[:3])))))[:5] == blocks
