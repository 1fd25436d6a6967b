"""The state machine of all fetches: sizes, timeouts, turns, and what any two liars among seven can do to it."""

from itertools import combinations

import pytest

from quorbit import simulate
from quorbit.consensus.fetcher import MAX_ANSWER_BYTES, TURN_DELTAS, Fetcher, Timing
from quorbit.consensus.messages import MIN_ANSWER_BYTES
from tests.cases import sample, validated
from tests.consensus.stage import DELTA_NS, seat
from tests.ideal import make_scenario


def fetch_from(source, n=7):
    return Fetcher.among(seat(0, None, n), source, 0)


def sizes(round_trip_ns, answers):
    """The sizes asked for if every peer answers in full, after `round_trip_ns(size)`."""
    fetcher, now_ns, found = fetch_from(1), 0, []
    for _ in range(answers):
        peer = fetcher.ask(now_ns)
        found.append(fetcher.max_bytes)
        now_ns += round_trip_ns(fetcher.max_bytes)
        assert fetcher.answered(peer, now_ns, fetcher.max_bytes)
    return found


def test_answers_double_on_a_fast_link():
    assert sizes(lambda size: 10, 10) == [*(MIN_ANSWER_BYTES << each for each in range(8)), *[MAX_ANSWER_BYTES] * 2]


@pytest.mark.parametrize("bytes_per_delta", [100_000, 300_000, 2_000_000])
def test_no_answer_occupies_a_thin_link_for_a_whole_delta(bytes_per_delta):
    found = sizes(lambda size: 20 + size * DELTA_NS // bytes_per_delta, 100)
    assert bytes_per_delta / 4 < max(found) < 1.3 * bytes_per_delta / 2 + 2 * MIN_ANSWER_BYTES


def test_a_late_answer_lengthens_the_timeout_of_the_next_request_but_not_of_the_open_one():
    fetcher = fetch_from(1)
    assert [fetcher.ask(0), fetcher.ask(fetcher.due_ns)] == [1, 2]
    assert not fetcher.answered(1, 5 * DELTA_NS, MIN_ANSWER_BYTES)
    assert (fetcher.peer, fetcher.due_ns) == (2, 6 * DELTA_NS)
    assert fetcher.ask(6 * DELTA_NS) == 3
    assert (fetcher.due_ns, fetcher.max_bytes) == (16 * DELTA_NS, MIN_ANSWER_BYTES)


def test_a_peer_that_answers_just_before_each_timeout_loses_its_turn():
    fetcher, now_ns = fetch_from(1), 0
    while fetcher.ask(now_ns) == 1:
        now_ns = fetcher.due_ns - 1
        fetcher.answered(1, now_ns, fetcher.max_bytes)
        assert now_ns < 2 * TURN_DELTAS * DELTA_NS


@pytest.mark.parametrize(("peer", "key"), [(5, "asked"), (1, "earlier")])
@pytest.mark.parametrize("size_bytes", [100, MAX_ANSWER_BYTES])
def test_only_the_answer_to_the_open_request_changes_it(peer, key, size_bytes):
    fetcher = fetch_from(1)
    fetcher.ask(0, "asked")
    assert not fetcher.answered(peer, 1, size_bytes, key)
    assert (fetcher.in_flight, fetcher.peer, fetcher.due_ns) == (True, 1, 2 * DELTA_NS)
    assert fetcher.answered(1, 2, size_bytes, "asked")
    assert not fetcher.answered(1, 3, size_bytes, "asked"), "a duplicate"


def test_peers_take_turns_until_the_fetch_is_exhausted():
    fetcher, asked = fetch_from(0, n=4), []
    while not fetcher.exhausted:
        asked.append(fetcher.ask(fetcher.due_ns))
    assert asked == [1, 2, 3] * 4


def test_the_older_of_two_fetches_goes_on():
    old, young = fetch_from(1), Fetcher.among(seat(0, None, 7), 5, 1)
    assert young.older(old) is old.older(young) is old


def state_of(fetcher, now_ns, liars):
    """All that decides the future of `fetcher`, with times counted from `now_ns`. Sizes only matter as full or not."""
    times_ns = (fetcher.due_ns, fetcher._asked_ns, fetcher._turn_ends_ns)
    late = frozenset(
        (peer, min(now_ns - at_ns, fetcher._timing.turn_ns)) for peer, at_ns in fetcher._late.items() if peer in liars
    )
    back = fetcher._return and (fetcher._return.silent_peer, fetcher._return.ends_ns - now_ns)
    turn = fetcher.peer, fetcher._heard, back, fetcher._returned_to
    return turn, fetcher._timeout_ns, late, *(None if each is None else each - now_ns for each in times_ns)


def place_in_rotation(fetcher):
    return fetcher._return.silent_peer if fetcher._return else fetcher.peer


def longest_hold(timing, liars, first, lacking=(), named_by=(), n=7):
    """Try every behaviour of `liars`, and return the longest time from the start until an honest holder is asked.

    The honest peers in `lacking` do not have the data, and stay silent.
    At each instant a liar may send any number of answers: full or short, to the open request or to another,
    and before or after a timer of that instant.
    """
    fetcher, useless = Fetcher(0, range(n), first, 0, timing), {*liars, *lacking}
    silent_turns = min(len(lacking), len(liars) + 1) if set(named_by) - useless else len(lacking)
    bound_ns = len(liars) * timing.liar_ns + silent_turns * 2 * (timing.turn_ns if liars else timing.backoff_ns)
    reached, now_ns = [fetcher], 0
    while True:
        pending, seen = reached, {}
        while pending:
            fetcher = pending.pop()
            if fetcher.peer not in useless or seen.setdefault(state_of(fetcher, now_ns, liars), fetcher) is not fetcher:
                continue
            following = place_in_rotation(fetcher) % (n - 1) + 1
            if fetcher.due_ns <= now_ns:
                after = fetcher.fork()
                asked = after.ask(now_ns, "asked", named_by)
                if after._return and not fetcher._return:
                    assert asked in named_by
                    assert place_in_rotation(after) == fetcher.peer
                else:
                    assert asked == (following if fetcher.in_flight else fetcher.peer), "the rotation is strict"
                pending.append(after)
            for liar in liars:
                for key, size_bytes in (("asked", MAX_ANSWER_BYTES), ("asked", 1), ("other", MAX_ANSWER_BYTES)):
                    after = fetcher.fork()
                    closed = after.answered(liar, now_ns, size_bytes, key)
                    assert closed == (fetcher.in_flight and liar == fetcher.peer and key == "asked")
                    assert closed or (after.peer, after.due_ns) == (fetcher.peer, fetcher.due_ns)
                    assert after.peer in (fetcher.peer, following)
                    pending.append(after)
        reached = [each for each in seen.values() if each.due_ns > now_ns]
        if not reached:
            return now_ns
        assert now_ns < bound_ns, "the liars hold the fetch for longer than the bound"
        now_ns += 1


def worst_case(timing):
    """The longest hold of one liar and of two, over all their places among the six peers and all first peers."""
    return [
        max(longest_hold(timing, liars, first) for liars in combinations(range(1, 7), count) for first in range(1, 7))
        for count in (1, 2)
    ]


def test_up_to_two_liars_among_seven_cost_a_bounded_time():
    timing = Timing(timeout_ns=1, backoff_ns=2, turn_ns=4, queueing_ns=0)
    one, two = worst_case(timing)
    assert timing.turn_ns < one <= timing.liar_ns < two <= 2 * timing.liar_ns


@pytest.mark.validate
def test_the_bound_holds_with_the_constants_of_replicas_in_steps_of_two_deltas():
    """Two liars in a row are the worst case, and all their places are alike."""
    timing = Timing(*(each // (2 * DELTA_NS) for each in Timing.of(DELTA_NS)))
    assert timing.liar_ns < longest_hold(timing, (6, 1), 6) <= 2 * timing.liar_ns


SMALL_TIMING = Timing(timeout_ns=1, backoff_ns=2, turn_ns=4, queueing_ns=0)


@pytest.mark.parametrize("count", [0, *validated([1, 2])])
@pytest.mark.ci_cases("1")
def test_the_bound_holds_with_honest_peers_that_lack_the_data(count):
    """Only peer 6 has the data, and the rotation reaches it last. The liars name the data before it does."""
    for liars in [*combinations(range(1, 6), count)][: sample(2, 10)]:
        lacking = set(range(1, 6)) - set(liars)
        for named_by in (liars, liars[:1], (*liars, 6), (*liars[:1], 6), (6,)):
            assert longest_hold(SMALL_TIMING, liars, 1, lacking, named_by) > 0


def test_liars_gain_no_time_by_naming_the_data():
    for named_by in ((1,), (2,), (1, 2)):
        assert longest_hold(SMALL_TIMING, (1, 2), 1, (), named_by) <= 2 * SMALL_TIMING.liar_ns


def test_the_wait_for_a_peer_that_named_the_data_does_not_grow_with_the_committee():
    few, many = (longest_hold(SMALL_TIMING, (1,), 1, range(2, n - 1), (1, n - 1), n) for n in (7, 100))
    assert few == many


def test_returns_alternate_with_the_rotation_and_do_not_exhaust_the_fetch():
    fetcher, asked = fetch_from(1), []
    while not fetcher.exhausted:
        asked.append(fetcher.ask(fetcher.due_ns, named_by=(1, 0, 2)))
    assert asked[:11] == [1, 2, 3, 1, 4, 2, 5, 1, 6, 2, 1]
    assert asked.count(6) == 3


def test_an_answer_during_a_return_does_not_extend_it():
    fetcher = fetch_from(1)
    for _ in range(3):
        now_ns = fetcher.due_ns
        peer = fetcher.ask(now_ns, named_by=(1,))
    ends_ns = fetcher.due_ns
    assert fetcher.answered(peer, now_ns + 10, fetcher.max_bytes)
    assert (peer, fetcher.ask(ends_ns - 1, named_by=(1,)), fetcher.due_ns) == (1, 1, ends_ns)


@pytest.mark.validate
@pytest.mark.parametrize("block_bytes", [1000, 1_000_000])
def test_miners_that_all_lack_the_longer_chain_fetch_it_soon_after_a_partition(block_bytes):
    """Two pools outgrow 40 miners. Asking each of those in turn would take 160 s."""
    tables = {
        "duration_s": 300,
        "consensus": {"protocol": "longest_chain", "delta_ms": 500, "parameters": {"block_interval_s": 5}},
        "committee": [{"on": "laboratory", "count": 2, "weight": 40}, {"on": "laboratory", "count": 40}],
        "network": {"model": "fixed", "delay_ms": 50},
        "workload": {"block_bytes": block_bytes},
        "compute": {"signatures": "modelled"},
        "fault": [{"kind": "partition", "target": ["replica/0", "replica/1"], "window_s": [10, 220]}],
    }
    result = simulate(make_scenario(tables))
    assert result.consensus.stale_blocks > 6
    blocks = result.blocks.to_pylist()
    hidden = max(row for row, block in enumerate(blocks) if block["proposer"] < 2 and block["proposed_ns"] < 219e9)
    held_ns = [each["held_ns"] for each in result.arrivals.to_pylist() if each["row"] == hidden]
    assert len(held_ns) == 42
    assert all(at_ns is not None and at_ns < 260e9 for at_ns in held_ns)
