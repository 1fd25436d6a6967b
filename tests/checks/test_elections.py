"""The check of elected leaders, event by event: what it lets pass and what it does not."""

from quorbit.checks.raft_guarantees import Elections
from quorbit.consensus.protocols.raft import AppendEntries, Raft
from quorbit.protocol import GENESIS, Block, Committee, Height, Payload, ReplicaId, View

N = 3


def entry(parent: Block, term: int, leader: int, count: int = 0) -> Block:
    payload = Payload(parent.payload.end, count, count)
    return Block(parent.id, Height(parent.height + 1), View(term), ReplicaId(leader), payload)


FIRST = entry(GENESIS, 1, 1)
SECOND = entry(FIRST, 1, 1)


def elections(*events: Block | tuple[int, Block]) -> list[str]:
    """What the check finds where leaders propose these blocks and, for a pair, a replica commits one."""
    check = Elections(frozenset(range(N)), lambda view: Raft.view_name(Committee.of(N), view))
    for event in events:
        if isinstance(event, Block):
            check.entered(0, event.proposer, event.view, True)
            check.proposed(0, event.proposer, event, AppendEntries(event, Height(0)))
        else:
            check.committed(0, ReplicaId(event[0]), event[1])
    return check.violations


def test_leaders_may_extend_their_log_and_replace_what_is_not_final() -> None:
    """The second of two blocks was never final, and its leader may see it again on the way."""
    assert not elections(FIRST, SECOND, (1, FIRST), (0, FIRST), entry(FIRST, 2, 2), SECOND, entry(FIRST, 3, 1))


def test_a_term_has_one_leader() -> None:
    assert elections(FIRST, entry(FIRST, 1, 2)) == ["term 1 has two leaders, replicas 1 and 2"]


def test_a_leader_drops_nothing_of_its_log() -> None:
    again = entry(FIRST, 1, 1, count=1)
    assert elections(FIRST, SECOND, again) == ["replica 1, the leader of term 1, has dropped height 2 of its own log"]


def test_a_leader_has_all_that_was_final_before_it() -> None:
    """Whichever is seen first: an earlier leader may find out later that a majority has its block."""
    without = entry(FIRST, 2, 2)
    found = ["replica 2 leads term 2 without height 2, final since term 1"]
    assert elections(FIRST, SECOND, (1, FIRST), (1, SECOND), without) == found
    assert elections(FIRST, SECOND, without, (1, FIRST), (1, SECOND)) == found


def test_what_a_later_leader_made_final_an_earlier_one_may_lack() -> None:
    """Its first block makes older ones final, which the leader between the two did not need to have."""
    third = entry(SECOND, 3, 0)
    assert not elections(FIRST, SECOND, entry(FIRST, 2, 2), third, (0, FIRST), (0, SECOND), (0, third))


def test_a_block_is_final_since_the_term_of_its_first_commit() -> None:
    """The leader of term 1 returns, and fetches the blocks of term 2 without entering it."""
    second = entry(FIRST, 2, 2)
    third = entry(second, 2, 2)
    assert not elections(FIRST, (1, FIRST), second, third, (2, second), (2, third), (1, second), (1, third))


def test_a_former_leader_may_not_commit_a_rival_of_a_final_block() -> None:
    rival = entry(FIRST, 2, 2)
    found = elections(FIRST, SECOND, (1, FIRST), rival, (2, rival), (1, SECOND))
    assert found == ["replica 2 leads term 2 without height 2, final since term 1"]


def test_liars_are_not_its_business() -> None:
    check = Elections(frozenset({0}), str)
    for leader in (1, 2):
        block = entry(GENESIS, 1, leader)
        check.proposed(0, ReplicaId(leader), block, AppendEntries(block, Height(0)))
    assert check.verdict().ok
