"""Raft's leadership transfer, rule by rule, against section 3.10 of Ongaro's thesis and etcd's `raft.go`."""

import pytest

from quorbit.consensus.protocols.raft import (
    ACKNOWLEDGE,
    AppendEntries,
    Granted,
    LeaderHeartbeat,
    Raft,
    RequestVote,
    TimeoutNow,
    TransferVote,
)
from quorbit.node.wire import decoder, encode
from quorbit.protocol import Message, Send, SetTimer
from tests.consensus.stage import tell, vote
from tests.consensus.test_raft import FIRST, SECOND, TIMEOUT_NS, following, leading, promises, said

ABORT = "transfer_timeout"


def transfer(replica, peer):
    """Call the transfer, and return its effects. An outdated heartbeat's answer is an event without any."""
    replica.transfer_leadership(peer)
    return list(replica.receive(0, Granted(0, early=True), 0))


def acknowledge(leader, *senders, block=FIRST):
    return [message for sender in senders for message in said(tell(leader, sender, vote(ACKNOWLEDGE, 1, block)))]


def proposals(messages):
    return [each for each in messages if type(each) is AppendEntries]


def test_a_peer_with_the_whole_log_is_told_at_once():
    leader = leading()
    acknowledge(leader, 3)
    assert transfer(leader, 3) == [SetTimer(ABORT, TIMEOUT_NS), Send(3, TimeoutNow(1))]


def test_a_peer_that_lags_is_told_only_when_it_has_the_last_proposal():
    leader = leading()
    assert proposals(acknowledge(leader, 2, 3)) != []
    last = leader._proposed
    assert [type(each) for each in said(transfer(leader, 3))] == [LeaderHeartbeat]
    assert acknowledge(leader, 3) == acknowledge(leader, 4, block=last) == []
    assert acknowledge(leader, 3, block=last) == [TimeoutNow(1)]


def test_a_lost_request_is_repeated():
    leader = leading()
    transfer(leader, 3)
    assert acknowledge(leader, 3, 3) == [TimeoutNow(1)] * 2


@pytest.mark.parametrize("abort", [lambda leader: leader.fire(ABORT, TIMEOUT_NS), lambda leader: transfer(leader, 1)])
def test_the_leader_commits_but_proposes_nothing_until_the_transfer_is_aborted(abort):
    leader = leading()
    transfer(leader, 4)
    assert proposals(acknowledge(leader, 2, 3)) == []
    assert leader.tree.final == FIRST
    assert len(proposals(said(abort(leader)))) == 1
    assert acknowledge(leader, 4, block=leader._proposed) == []


def test_a_repeated_call_does_not_put_off_the_abort_but_another_peer_does():
    leader = leading()
    transfer(leader, 3)
    assert transfer(leader, 3) == []
    assert SetTimer(ABORT, TIMEOUT_NS) in transfer(leader, 4)
    assert TimeoutNow(1) not in acknowledge(leader, 3)


def test_a_follower_cannot_transfer():
    assert transfer(following(2, FIRST), 3) == []


@pytest.mark.parametrize("peer", [-1, 5, None, "2"])
def test_the_peer_must_exist(peer):
    with pytest.raises(ValueError, match="only to 0 to 4"):
        leading().transfer_leadership(peer)


def test_the_peer_begins_the_next_term_without_a_pre_vote_and_only_once():
    peer = following(3, FIRST)
    effects = tell(peer, 1, TimeoutNow(1))
    assert said(effects) == [TransferVote(2, 1, 1, early=False)]
    assert promises(effects)[0].view == 2
    assert tell(peer, 1, TimeoutNow(1)) == []


@pytest.mark.parametrize("voter", [leading, lambda: following(2, FIRST)])
def test_only_a_transfer_ends_the_lease(voter):
    replica = voter()
    assert tell(replica, 3, RequestVote(2, 1, 1, early=False)) == []
    assert said(tell(replica, 3, TransferVote(2, 1, 1, early=False))) == [Granted(2, early=False)]
    assert not replica.leads


def test_a_transfer_wins_no_vote_for_a_shorter_log():
    assert said(tell(following(2, FIRST, SECOND), 3, TransferVote(2, 1, 1, early=False))) == []


def test_a_former_leader_proposes_when_it_is_elected_again():
    leader = leading()
    transfer(leader, 3)
    tell(leader, 3, TransferVote(2, 1, 1, early=False))
    tell(leader, 3, TimeoutNow(2))
    messages = [each for voter in (0, 2, 3) for each in said(tell(leader, voter, Granted(3, early=False)))]
    assert [each.block.view for each in proposals(messages)] == [3]


def test_a_variant_may_have_its_own_message_of_the_same_name():
    class TimeoutNow(Message, frozen=True, array_like=True, tag=True):
        view: int

    assert decoder((*Raft.messages, TimeoutNow)).decode(encode(TimeoutNow(1))) == TimeoutNow(1)
