"""A third set of twelve protocols with one mistake each, written without knowledge of how the fuzzer searches.

Each docstring gives the mistake and an execution within the fault bound that exposes it. The replicas are called A, B,
C and so on; Z is Byzantine. Try one with `quorbit fuzz tests.mutants.third_blind_trial:NAME`.
"""

from copy import replace

from quorbit.consensus.effects import Adopted, Broadcast, Reason
from quorbit.consensus.notarizing import Nullify
from quorbit.consensus.protocols.autobahn import Autobahn
from quorbit.consensus.protocols.hotstuff2 import HotStuff2
from quorbit.consensus.protocols.jolteon import Jolteon
from quorbit.consensus.protocols.minimmit import Minimmit
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.consensus.protocols.raft import Raft
from quorbit.consensus.protocols.simplex import Simplex
from quorbit.consensus.protocols.streamlet import Streamlet
from quorbit.consensus.protocols.tendermint import Tendermint

# Safety


class RaftTruncatesWithoutConflict(Raft):
    """A follower cuts its log after the block that a leader's message names, even if the later blocks do not conflict.

    With n = 3, the leader A sends a heartbeat and then the block X, which overtakes the heartbeat on the route to B.
    B acknowledges X, and A commits it and is cut off. The late heartbeat removes X from the log of B. B then votes for
    C, which never had X, and they commit another block at that height.
    """

    def _adopt_log(self, leader, block, final):
        if block != self.tip:
            self.tip = block
            self._persist_promise()
            self.emit(Adopted(block))
        super()._adopt_log(leader, block, final)


class AutobahnVotesAfterTimeout(Autobahn):
    """A replica that has reported a timeout still votes in that view, until it enters the next one.

    The proposal X of the leader A is late. B, C and D time out and report no vote. X arrives before those reports, all
    four vote for it, and A decides on the fast path and is cut off. The reports leave the next leader free, and B, C
    and D decide another cut.
    """

    def _follows(self, slot, view):
        return super()._follows(slot, view) or view == self._slots[slot].promise.view


class PbftForgetsAcceptedBlocks(Pbft):
    """A restart restores the prepared certificates, but not the pre-prepares that were accepted in the view.

    Z leads view 0. A, B and Z prepare X, and only A commits it. B restarts and accepts Y from Z for the same height, so
    C prepares Y with the votes of B and Z. C leads view 1 with the view changes of C, B and Z. Both certificates are of
    view 0, so the first one survives, and B, C and Z commit Y.
    """

    def _recover_promise(self, recovered):
        super()._recover_promise(recovered)
        self.accepted = {}


class JolteonAcceptsOldTimeoutCertificate(Jolteon):
    """A proposal may carry the timeout certificate of any earlier view, and not only that of the previous view.

    An early view times out, and Z keeps its timeout certificate. Later A alone commits X and is cut off. In its next
    view Z proposes a rival of X, on the certificate of the parent of X and with the old timeout certificate. B, C and Z
    vote for the rival and for its child, and B and C commit the rival.
    """

    def _fault_in(self, sender, proposal):
        fault = super()._fault_in(sender, proposal)
        justify, gave_up = proposal.justify, proposal.timeout_certificate
        if fault is Reason.UNJUSTIFIED_VIEW and gave_up is not None:
            earlier = max(justify.view, gave_up.view) < proposal.block.view
            return None if earlier and self._covers(justify, gave_up) else fault
        return fault


class SimplexNullifiesBeforePersisting(Simplex):
    """A vote to nullify is sent at once, and persisted only with the next promise.

    All four vote to notarize X in view v, but the votes are late. B, C and D nullify v, and only D receives all three
    of those votes. B and C restart, learn the notarization from A and vote to finalize X, which only A commits. D leads
    v+1 and proposes Y on the dummy block of v. B, C and D notarize and finalize Y.
    """

    def _nullify(self):
        self.nullified = self.view
        self.emit(Broadcast(Nullify(self.view)))


class MinimmitVotesInPassingAfterNullify(Minimmit):
    """A replica that leaves a view with a notarization votes for its block, even if it has nullified that view.

    With n = 6, A, E and F vote for X, and B, C and D time out and nullify. B and C see the notarization first and vote
    for X, so A alone gets five votes, commits X and is cut off. D sees the nullification first, leads the next view,
    and proposes a rival of X. B, C, D, E and F vote for the rival and commit it.
    """

    def _vote_in_passing(self, newest):
        return self._cast(newest.view, newest.height, newest.block) if newest.view > self.voted else None


# Liveness


class RaftRefusesShorterLog(Raft):
    """A voter refuses a candidate whose log is shorter than its own, even if that log ends in a later term.

    With n = 3, A appends a block in term 1, wins term 2 and appends another; neither reaches B or C. B wins term 3 with
    the vote of C and appends one block. C crashes for good, B steps down, and the network heals. A refuses B, whose log
    is shorter, and B refuses A, whose last term is older.
    """

    def _on_request_vote(self, sender, request):
        if request.last_height < self.tip.height:
            request = replace(request, last_view=0)
        super()._on_request_vote(sender, request)


class AutobahnCountsReportsByExactView(Autobahn):
    """A timeout report counts only for the view that it names, and not for the earlier views of its slot.

    A leads view 1 of a slot and has crashed for good. B, C and D time out in view 0, and the reports of B are lost, so
    only B enters view 1. B times out there and repeats only that report. C and D have two reports for view 0, which are
    no quorum, and one for view 1, which is too few to join. The slot is never decided.
    """

    def _change_view(self, slot, state):
        reports = state.gave_up
        for view in sorted({report.view for report in reports.values()}):
            state.gave_up = {replica: report for replica, report in reports.items() if report.view == view}
            super()._change_view(slot, state)
        state.gave_up = reports


class TendermintForgetsValidBlock(Tendermint):
    """A restart restores the lock, but not the valid block that a proposer must propose again.

    Only A and B see the polka for X in round 0, and lock on it. Both restart in round 1, whose proposal is lost. From
    then on every proposer makes a new block, A and B prevote nil, and the prevotes of C and D are no polka.
    """

    def _recover_promise(self, recovered):
        restarted = super()._recover_promise(recovered)
        self.valid = None
        return restarted


class PbftRestartsTimerOnRepeatedViewChange(Pbft):
    """Every view change that leaves a quorum asking for the view restarts the timer, even a repeated one.

    B, the leader of view 1, has crashed for good. A short outage makes A, C and D ask for view 1. They resend their
    view changes after each base timeout, which restarts the doubled timer before it fires. No replica asks for view 2.
    """

    def _on_view_change(self, sender, change):
        if self.changing and change.view == self.view and self._changes.get(sender) == change:
            del self._changes[sender]
        super()._on_view_change(sender, change)


class HotStuff2TimesOutOnce(HotStuff2):
    """A replica broadcasts its timeout once per view, and does not repeat it when the timer fires again.

    A partition separates A and B from C and D for longer than a timeout, while all are in view v. Each replica has two
    timeouts for v, which are no quorum. After the partition no replica sends anything.
    """

    def _give_up(self, view):
        if view > self._gave_up:
            super()._give_up(view)


class StreamletTrustsUncheckedLength(Streamlet):
    """A replica records the chain length that a proposal claims before it checks the proposal's certificate.

    Z sends all a proposal on a certificate for a great height, which only Z has signed, and then stays silent. A, B and
    C reject the proposal, but conclude that they are far behind. Each skips all its epochs as leader from then on.
    """

    def _on_proposal(self, sender, proposal):
        self._heard_length = max(self._heard_length, self.length(proposal.justify))
        super()._on_proposal(sender, proposal)


SAFETY = (
    RaftTruncatesWithoutConflict,
    AutobahnVotesAfterTimeout,
    PbftForgetsAcceptedBlocks,
    JolteonAcceptsOldTimeoutCertificate,
    SimplexNullifiesBeforePersisting,
    MinimmitVotesInPassingAfterNullify,
)
LIVENESS = (
    RaftRefusesShorterLog,
    AutobahnCountsReportsByExactView,
    TendermintForgetsValidBlock,
    PbftRestartsTimerOnRepeatedViewChange,
    HotStuff2TimesOutOnce,
    StreamletTrustsUncheckedLength,
)
