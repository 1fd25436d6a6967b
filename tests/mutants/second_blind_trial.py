"""Twelve more protocols with one mistake each, written without knowledge of how the fuzzer searches.

Each docstring gives the mistake and an execution within the fault bound that exposes it. The replicas are called A, B,
C and so on; Z is Byzantine. Try one with `quorbit fuzz tests.mutants.second_blind_trial:NAME`.
"""

from copy import replace

from quorbit.consensus.chained import ChainedReplica
from quorbit.consensus.effects import CancelTimer, Entered, SetTimer
from quorbit.consensus.protocols.alpenglow import Alpenglow
from quorbit.consensus.protocols.autobahn import Autobahn, Promise
from quorbit.consensus.protocols.hotstuff2 import HotStuff2
from quorbit.consensus.protocols.minimmit import Minimmit
from quorbit.consensus.protocols.monadbft import MonadBft
from quorbit.consensus.protocols.mysticeti import Committer, Mysticeti, Vertex
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.consensus.protocols.raft import ELECTION, Raft
from quorbit.consensus.protocols.streamlet import Streamlet
from quorbit.consensus.protocols.tendermint import Tendermint

# Safety


class RaftCountsPreVoteAsVote(Raft):
    """A candidate matches answers by term alone, so a late pre-vote counts as a vote.

    With n = 3, A and B both ask for pre-votes for term 2, and C grants both. A begins the term with B's pre-vote, and
    then takes C's late pre-vote for a vote. B gets C's real vote. Term 2 has two leaders, and C acknowledges the blocks
    of both.
    """

    def _on_granted(self, sender, vote):
        if self._request is not None and vote.early:
            vote = replace(vote, early=self._request.early)
        super()._on_granted(sender, vote)


class AutobahnClearsVoteInNewView(Autobahn):
    """A replica clears its last vote when it enters the next view of a slot, so later reports omit it.

    All four vote for cut X in view 0, and the leader A decides on the fast path. A is cut off before its other messages
    arrive. B, C and D enter view 1, whose proposal is lost. Their reports for view 2 name no vote, so its leader is
    free, and they decide another cut.
    """

    def _enter(self, slot, view):
        state = self._slots[slot]
        state.promise = replace(state.promise, voted=None, voted_in=0)
        super()._enter(slot, view)


class PbftForgetsPendingViewChange(Pbft):
    """A restart restores the view number, but not that the view has only been requested.

    A, B and Z prepare X in view 0, and only A commits it. B and C ask for view 1 and restart. Its leader Z sends no new
    view, only a pre-prepare for Y at the same height. B and C accept it, and commit Y with Z's votes.
    """

    def _recover_promise(self, recovered):
        super()._recover_promise(recovered)
        self.changing = False


class TendermintUnlocksOnRoundSkip(Tendermint):
    """A replica that skips to a later round resets its lock, as it does for a new height.

    A, B and Z precommit X in round 0, and only A decides. C times out into round 1, where Z proposes Y. B sees the
    prevotes of C and Z, skips to round 1 and loses its lock. B, C and Z prevote and precommit Y.
    """

    def _skip_to(self, view):
        self._skipping = True
        super()._skip_to(view)
        self._skipping = False

    def _enter(self, view):
        if getattr(self, "_skipping", False):
            self.locked = None
        super()._enter(view)


class HotStuff2LocksAfterPersisting(HotStuff2):
    """The lock is raised after the vote was persisted, so the stored lock is one vote behind.

    X is certified in view v. A, B and Z vote for its child in view v+1, and A alone learns that certificate and commits
    X. B restarts before it persists anything else. When Z next leads after a timeout, it proposes a rival of X on the
    certificate of X's parent. B, C and Z vote for it and for its child, and B and C commit the rival.
    """

    def _vote(self, block, justify):
        ChainedReplica._vote(self, block, justify)
        self.locked = justify.view


class _CommitterPastUndecided(Committer):
    def _decide_indirectly(self, later, number, leader):
        return super()._decide_indirectly([each for each in later if isinstance(each[2], Vertex)], number, leader)


class MysticetiPassesUndecidedAnchor(Mysticeti):
    """The indirect rule takes the first committed later slot as its anchor, although an earlier one is undecided.

    The vertex of slot r has a single certificate, which the vertex of slot r+4 reaches and that of slot r+3 does not.
    A commits r+3 directly, and so skips r. B lacks one certificate for r+3, commits r+4 directly, and so commits r.
    They order the vertices of round r differently.
    """

    def __init__(self, seat):
        super().__init__(seat)
        self.graph = _CommitterPastUndecided(seat.committee, seat.parameters.family, self.graph.slots, self.leader)


# Liveness


class RaftStepsDownWithoutTimer(Raft):
    """A leader that steps down for lack of answers does not start its election timer.

    With n = 3, the leader A is cut off, appends a block that no other replica gets, and steps down. C crashes for good
    before a new leader is elected, and the network heals. A refuses to vote for B, whose log is shorter, and never
    stands for election itself.
    """

    def _on_silence(self):
        led = self.leads
        super()._on_silence()
        if led and not self.leads:
            self.emit(CancelTimer(ELECTION))


class AutobahnRestoresSlotsWithoutTimers(Autobahn):
    """A restart restores the open slots, but not their view timers.

    A leads a slot and crashes for good after its proposal. B and C vote in that slot, and then restart. Only D gives
    the view up, which is fewer than the f+1 that others join. The slot is never decided, and nothing after it is
    ordered.
    """

    def on_start(self, recovered):
        super().on_start(recovered)
        for promise in recovered.values():
            if isinstance(promise, Promise):
                self.emit(CancelTimer(f"slot {promise.view // self._stride}"))


class AlpenglowIgnoresFetchedFallbackBlock(Alpenglow):
    """A replica that could not fall back to a block because it lacked it does not try again when the block arrives.

    With n = 6, a leader's block reaches three others, and the leader crashes before it votes. The other two skip the
    slot. They fetch the block after the last vote has arrived, and never fall back to it. Three votes certify no block,
    two are too few for the voters to fall back to skipping, and repeated votes are ignored as duplicates.
    """

    def on_held(self, block):
        unclear, self._pending_fallbacks = self._pending_fallbacks, set()
        super().on_held(block)
        self._pending_fallbacks |= unclear


class MonadBftForgetsTimeoutCertificate(MonadBft):
    """A restart restores the view, but not the timeout certificate with which the replica entered it.

    D has crashed for good. A, B and C give up view v, but A's timeout is lost, so only A enters view v+1. A restarts.
    Its timeouts for v+1 now prove nothing and are too few to join, while B and C lack a third timeout for v.
    """

    def _recall(self, promise):
        super()._recall(promise)
        self.entered_by = None


class MinimmitIgnoresRivalVotes(Minimmit):
    """Only votes to nullify count as proof against a replica's block; votes for other blocks do not.

    With n = 6, the leader Z sends X to two replicas, Y to two others and nothing to the fifth, and stays silent.
    Neither block has the three votes that notarize it, and the single vote to nullify moves no other replica.
    """

    def _contradict(self):
        against = self.committee.votes(self._nullifying.voters(self.view))
        if self.voted == self.view > self.nullified and against >= self._certificate_size:
            self._nullify()


class StreamletCountsEpochs(Streamlet):
    """A replica counts epochs with its timer, from the last one that it stored, and does not read them off the clock.

    A is down for several epochs, and stays that many behind after its restart, so it never votes again. When D crashes
    for good, B and C are no quorum.
    """

    def _begin_epoch(self):
        self.view = max(self.view, self.voted, self._proposed) + 1
        self.emit(Entered(self.view, self.longest.view < self.view - 1), SetTimer("epoch", self._epoch_ns))
        if self.leader(self.view) == self.me:
            self._propose()


SAFETY = (
    RaftCountsPreVoteAsVote,
    AutobahnClearsVoteInNewView,
    PbftForgetsPendingViewChange,
    TendermintUnlocksOnRoundSkip,
    HotStuff2LocksAfterPersisting,
    MysticetiPassesUndecidedAnchor,
)
LIVENESS = (
    RaftStepsDownWithoutTimer,
    AutobahnRestoresSlotsWithoutTimers,
    AlpenglowIgnoresFetchedFallbackBlock,
    MonadBftForgetsTimeoutCertificate,
    MinimmitIgnoresRivalVotes,
    StreamletCountsEpochs,
)
