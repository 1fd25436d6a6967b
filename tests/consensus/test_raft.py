"""Raft, rule by rule, against the extended version of its paper."""

from collections import deque
from copy import replace

import pytest

from quorbit.consensus.protocols.raft import (
    ACKNOWLEDGE,
    ELECTION,
    HEARTBEAT,
    AppendEntries,
    Behind,
    Granted,
    LeaderHeartbeat,
    Outdated,
    Raft,
    RaftParameters,
    RaftPromise,
    RequestVote,
)
from quorbit.protocol import (
    GENESIS,
    Adopted,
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
    ReplicaId,
    Send,
    View,
)
from tests.consensus.stage import DELTA_NS, seat, tell, vote
from tests.fuzz.mutants import HastyRaft

N = 5
TIMEOUT_NS = 8 * DELTA_NS
PUBLISHED = RaftParameters(prevote=False)
"""The rules of the paper, without what was found out later."""


def entry(parent: Block, term: int, leader: int = 1, count: int = 0) -> Block:
    payload = Payload(parent.payload.end, count, count)
    return Block(parent.id, Height(parent.height + 1), View(term), ReplicaId(leader), payload)


FIRST = entry(GENESIS, 1)
SECOND = entry(FIRST, 1)
RIVAL = entry(FIRST, 2, leader=2)


def started(me: int, parameters: RaftParameters | None = None, protocol: type[Raft] = Raft) -> Raft:
    replica = protocol(seat(me, parameters or RaftParameters(), N, committee=Committee.of(N, resilience=2)))
    replica.start({}, 0)
    return replica


def following(me: int, *blocks: Block, parameters: RaftParameters | None = None) -> Raft:
    """A replica whose log consists of these blocks."""
    replica = started(me, parameters)
    for block in blocks:
        tell(replica, block.proposer, AppendEntries(block, Height(0)))
    return replica


def leading(parameters: RaftParameters | None = None) -> Raft:
    """The leader of the first term, which has its own first block."""
    leader = started(1, parameters)
    tell(leader, 1, AppendEntries(FIRST, Height(0)))
    tell(leader, 1, vote(ACKNOWLEDGE, 1, FIRST))
    return leader


def said(effects: list[Effect]) -> list[Message]:
    return [effect.message for effect in effects if isinstance(effect, Send | Broadcast)]


def promises(effects: list[Effect]) -> list[RaftPromise]:
    kept = [effect.value for effect in effects if isinstance(effect, Persist)]
    return [value for value in kept if isinstance(value, RaftPromise)]


# Section 5.2: elections


def test_the_first_term_has_a_leader_from_the_start() -> None:
    """It proposes at once, and not again if it crashes and comes back: its place in the term is persisted before."""
    leader = Raft(seat(1, RaftParameters(), N, committee=Committee.of(N, resilience=2)))
    effects = list(leader.start({}, 0))
    assert said(effects) == [AppendEntries(FIRST, Height(0))]
    assert [type(effect) for effect in effects].index(Persist) < [type(effect) for effect in effects].index(Broadcast)
    again = Raft(seat(1, RaftParameters(), N, committee=Committee.of(N, resilience=2)))
    assert said(list(again.start({"promise": promises(effects)[-1]}, 9))) == []


def test_a_replica_without_a_leader_asks_who_would_vote_for_it_and_then_for_votes() -> None:
    """Three of five are a majority. Asking begins no term; the new leader begins with a block of its own term."""
    replica = following(2, FIRST)
    question = RequestVote(View(2), View(1), Height(1), early=True)
    effects = list(replica.fire(ELECTION, 2 * TIMEOUT_NS))
    assert said(effects) == [question]
    assert not [effect for effect in effects if isinstance(effect, Entered)]
    for sender in (2, 2, 3):
        assert said(tell(replica, sender, Granted(View(2), early=True))) == []
    effects = tell(replica, 4, Granted(View(2), early=True))
    assert said(effects) == [replace(question, early=False)]
    assert Entered(View(2), timed_out=True) in effects
    assert [promise.view for promise in promises(effects)] == [2]
    for sender, message in ((2, Granted(View(2), early=False)), (3, Granted(View(2), early=False))):
        assert said(tell(replica, sender, message)) == []
    assert said(tell(replica, 0, Granted(View(2), early=False))) == [AppendEntries(RIVAL, Height(0))]


def test_without_prevote_the_term_begins_with_the_question() -> None:
    replica = following(2, FIRST, parameters=PUBLISHED)
    assert said(list(replica.fire(ELECTION, TIMEOUT_NS))) == [RequestVote(View(2), View(1), Height(1), early=False)]


def test_a_replica_votes_once_a_term_and_makes_it_durable_first() -> None:
    replica = following(0, FIRST)
    request = RequestVote(View(2), View(1), Height(1), early=False)
    effects = tell(replica, 3, request, TIMEOUT_NS)
    assert [effect for effect in effects if isinstance(effect, Persist | Send)][-2:] == [
        Persist("promise", RaftPromise(View(2), ReplicaId(3), FIRST.id, Height(1))),
        Send(ReplicaId(3), Granted(View(2), early=False)),
    ]
    assert said(tell(replica, 4, request, TIMEOUT_NS)) == []
    assert said(tell(replica, 3, request, TIMEOUT_NS)) == [Granted(View(2), early=False)]


@pytest.mark.parametrize("early", [False, True])
@pytest.mark.parametrize(
    ("last_view", "last_height", "votes"), [(1, 2, True), (1, 3, True), (2, 1, True), (1, 1, False), (0, 9, False)]
)
def test_votes_go_only_to_logs_that_are_as_new(last_view: int, last_height: int, votes: bool, early: bool) -> None:
    """Section 5.4.1: the later last term is newer, and of one term the longer log."""
    replica = following(0, FIRST, SECOND)
    request = RequestVote(View(2), View(last_view), Height(last_height), early)
    answer = said(list(replica.receive(ReplicaId(3), request, TIMEOUT_NS)))
    assert answer == ([Granted(View(2), early)] if votes else [])


def test_who_hears_a_leader_would_vote_for_nobody_else() -> None:
    """Section 9.6 of the thesis; the leader itself would not either."""
    question = RequestVote(View(2), View(9), Height(9), early=True)
    replica = following(0, FIRST)
    assert said(list(replica.receive(ReplicaId(3), question, TIMEOUT_NS - 1))) == []
    assert said(list(replica.receive(ReplicaId(3), question, TIMEOUT_NS))) == [Granted(View(2), early=True)]
    assert said(list(leading().receive(ReplicaId(3), question, 9 * TIMEOUT_NS))) == []


def test_a_leader_that_no_majority_answers_steps_down() -> None:
    """Section 6.2 of the thesis. Its own answer and two others are enough, once a timeout."""
    leader = leading()
    for sender in (0, 2):
        tell(leader, sender, vote(ACKNOWLEDGE, 1, FIRST))
    leader.fire(ELECTION, TIMEOUT_NS)
    assert leader.leads
    tell(leader, 1, vote(ACKNOWLEDGE, 1, FIRST))
    tell(leader, 0, vote(ACKNOWLEDGE, 1, FIRST))
    leader.fire(ELECTION, 2 * TIMEOUT_NS)
    assert not leader.leads
    assert list(leader.fire(HEARTBEAT, 2 * TIMEOUT_NS)) == []


def test_a_later_term_ends_an_earlier_one() -> None:
    """Section 5.1: whoever says something of an old term is told, and a leader that hears of a new one follows."""
    replica = following(0, FIRST, RIVAL)
    for message in (
        AppendEntries(SECOND, Height(0)),
        LeaderHeartbeat(View(1), FIRST.id, Height(1), Height(1)),
        RequestVote(View(1), View(9), Height(9), early=False),
        RequestVote(View(2), View(9), Height(9), early=True),
    ):
        assert tell(replica, 1, message) == [Send(ReplicaId(1), Outdated(View(2)))]
    leader = leading()
    assert Entered(View(2), timed_out=True) in tell(leader, 0, Outdated(View(2)))
    assert not leader.leads
    assert said(tell(leader, 3, vote(ACKNOWLEDGE, 1, FIRST))) == []


# Section 5.3: log replication


def test_an_entry_is_durable_before_it_is_acknowledged_and_final_when_the_leader_says_so() -> None:
    replica = following(0, FIRST)
    effects = tell(replica, 1, AppendEntries(SECOND, Height(1)))
    wanted = [effect for effect in effects if isinstance(effect, Persist | Adopted | Send | Committed)]
    assert wanted[:5] == [
        Persist(SECOND.id, SECOND),
        Persist("promise", RaftPromise(View(1), ReplicaId(1), SECOND.id, Height(2))),
        Adopted(SECOND),
        Send(ReplicaId(1), vote(ACKNOWLEDGE, 1, SECOND)),
        Committed(FIRST),
    ]


def test_what_contradicts_the_leader_goes_and_what_comes_twice_changes_nothing() -> None:
    replica = following(0, FIRST, SECOND)
    assert Adopted(RIVAL) in tell(replica, 2, AppendEntries(RIVAL, Height(0)))
    third = entry(RIVAL, 2, leader=2)
    tell(replica, 2, AppendEntries(third, Height(0)))
    assert tell(replica, 2, AppendEntries(RIVAL, Height(0)))[-1] == Send(ReplicaId(2), vote(ACKNOWLEDGE, 2, RIVAL))
    assert replica.tip == third


def test_a_majority_makes_a_block_final_and_the_others_hear_of_it_at_once() -> None:
    """With the next block or, where that has to wait, with a heartbeat."""
    leader = leading()
    assert said(tell(leader, 0, vote(ACKNOWLEDGE, 1, FIRST))) == []
    effects = tell(leader, 2, vote(ACKNOWLEDGE, 1, FIRST))
    assert Committed(FIRST) in effects
    assert said(effects) == [AppendEntries(SECOND, Height(1))]
    patient = leading(RaftParameters(block_interval_ms=1))
    tell(patient, 0, vote(ACKNOWLEDGE, 1, FIRST))
    known = LeaderHeartbeat(View(1), FIRST.id, Height(1), Height(1))
    assert said(tell(patient, 2, vote(ACKNOWLEDGE, 1, FIRST))) == [known]
    assert Committed(FIRST) in tell(following(0, FIRST), 1, known)


def test_a_window_lets_blocks_follow_each_other_unconfirmed() -> None:
    """A vote for a block is one for all below it."""
    leader = started(1, RaftParameters(window=2))
    assert said(tell(leader, 1, AppendEntries(FIRST, Height(0))))[-1] == AppendEntries(SECOND, Height(0))
    assert said(tell(leader, 1, AppendEntries(SECOND, Height(0)))) == [vote(ACKNOWLEDGE, 1, SECOND)]
    effects = [effect for sender in (1, 0, 2) for effect in tell(leader, sender, vote(ACKNOWLEDGE, 1, SECOND))]
    assert [effect for effect in effects if isinstance(effect, Committed)] == [Committed(FIRST), Committed(SECOND)]


# Section 5.4.2


class Cluster:
    """Replicas whose messages arrive at once, among those that can hear each other, unless they are lost."""

    def __init__(self, protocol: type[Raft]) -> None:
        self._protocol = protocol
        self._stores: list[dict[str | bytes, object]] = [{} for _ in range(N)]
        self._replicas: dict[int, Raft] = {}
        self._now_ns = 0
        self.final: list[list[Block]] = [[] for _ in range(N)]

    def start(self, who: int, *others: int) -> None:
        """Start a replica, perhaps again, while it can hear these others."""
        self._now_ns += 9 * TIMEOUT_NS
        committee = Committee.of(N, resilience=2)
        self._replicas[who] = self._protocol(seat(who, PUBLISHED, N, committee=committee))
        self._carry_out(who, self._replicas[who].start(dict(self._stores[who]), self._now_ns), {who, *others}, ())

    def fire(self, who: int, timer: str, *others: int, lost: tuple[type[Message], ...] = ()) -> None:
        """Let a timer run out."""
        self._now_ns += 9 * TIMEOUT_NS
        self._carry_out(who, self._replicas[who].fire(timer, self._now_ns), {who, *others}, lost)

    def _carry_out(self, who: int, effects: object, group: set[int], lost: tuple[type[Message], ...]) -> None:
        pending = deque([(who, effects)])
        while pending:
            sender, effects = pending.popleft()
            for effect in effects:
                if isinstance(effect, Persist):
                    self._stores[sender][effect.key] = effect.value
                elif isinstance(effect, Committed):
                    self.final[sender].append(effect.block)
                elif isinstance(effect, Send | Broadcast):
                    for to in sorted(group) if isinstance(effect, Broadcast) else group & {effect.to}:
                        if to == sender or not isinstance(effect.message, lost):
                            answer = self._replicas[to].receive(ReplicaId(sender), effect.message, self._now_ns)
                            pending.append((to, answer))


@pytest.mark.parametrize(("protocol", "agree"), [(Raft, True), (HastyRaft, False)])
def test_blocks_of_earlier_terms_are_final_only_below_one_of_the_leaders_own(protocol: type[Raft], agree: bool) -> None:
    """Figure 8: a majority may have an old block, and yet lose it to a leader whose last term is later."""
    cluster, silent = Cluster(protocol), (AppendEntries, LeaderHeartbeat)
    for who in (0, 2, 3, 4):
        cluster.start(who)
    cluster.start(1, 2)  # (a) replica 1 leads term 1, and only replica 2 has its block when it crashes
    cluster.fire(0, ELECTION, 3, 4, lost=silent)  # (b) replica 0 leads term 2, and alone has another block there
    cluster.start(1)
    cluster.fire(1, ELECTION, 2, 3, lost=silent)  # it hears of term 2
    cluster.fire(1, ELECTION, 2, 3, lost=silent)  # (c) replica 1 leads term 3, and a majority gets its block
    cluster.fire(1, HEARTBEAT, 2, 3, lost=(AppendEntries,))
    for who in (2, 3):
        cluster.fire(who, "fetch", 1, lost=(AppendEntries,))
    assert cluster.final[1][0] == FIRST
    cluster.start(0)
    cluster.fire(0, ELECTION, 2, 3, 4)  # it hears of term 3
    cluster.fire(0, ELECTION, 2, 3, 4)  # (d) replica 0 has a later last term than that block, but not than term 3
    for who in (2, 3):
        cluster.fire(who, "fetch", 0)
    assert (len({chain[0] for chain in cluster.final if chain}) == 1) == agree


# As etcd does it


def test_a_leader_whose_majority_is_catching_up_stays():
    leader = leading()
    for follower in (0, 2, 3):
        (answer,) = said(tell(started(follower), 1, LeaderHeartbeat(View(1), FIRST.id, Height(1), Height(0))))
        assert answer == Behind(View(1))
        tell(leader, follower, answer)
    leader.fire(ELECTION, TIMEOUT_NS)
    assert leader.leads
    for follower in (0, 2, 3):
        tell(leader, follower, Behind(View(0)))
    leader.fire(ELECTION, 2 * TIMEOUT_NS)
    assert not leader.leads, "answers of another term do not count"


def test_a_replica_that_hears_a_leader_ignores_a_real_request_for_votes():
    request = RequestVote(View(2), View(1), Height(1), early=False)
    for replica in (following(0, FIRST), leading()):
        assert tell(replica, 3, request, TIMEOUT_NS - 1) == []
    assert said(tell(following(0, FIRST, parameters=PUBLISHED), 3, request)) == [Granted(View(2), early=False)]


def test_the_lease_ends_with_a_candidacy_a_new_term_or_a_restart():
    candidate, in_new_term, restarted = following(0, FIRST), following(0, FIRST), started(0)
    candidate.fire(ELECTION, 0)
    tell(in_new_term, 2, Outdated(View(2)))
    restarted.start({"promise": RaftPromise(View(1), None, GENESIS.id, Height(0))}, 0)
    for replica in (candidate, in_new_term, restarted):
        assert said(tell(replica, 3, RequestVote(View(3), View(1), Height(1), early=True))) == [Granted(View(3), True)]
