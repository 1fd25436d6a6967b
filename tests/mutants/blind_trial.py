"""Twelve protocols with one implementation mistake each, for measuring what `quorbit fuzz` finds.

They were written from the protocols alone, without knowledge of the fuzzer or its adversaries, and were not changed
after it first ran on them. Each docstring gives the mistake and an execution within the fault bound that exposes it.
Run one with `quorbit fuzz tests.mutants.blind_trial:NAME`.
"""

from copy import replace

from quorbit.consensus.protocols.autobahn import Autobahn
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.consensus.protocols.hotstuff2 import HotStuff2
from quorbit.consensus.protocols.jolteon import Jolteon
from quorbit.consensus.protocols.minimmit import Minimmit
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.consensus.protocols.raft import Raft
from quorbit.consensus.protocols.simplex import Simplex
from quorbit.consensus.protocols.streamlet import Streamlet
from quorbit.consensus.protocols.tendermint import Tendermint
from quorbit.protocol import Timeout, genesis_certificate

# Safety


class RaftCommitsOldTerm(Raft):
    """A new leader first replicates the entries that it inherited, and commits them by counting acknowledgements.

    Figure 8 of the paper, with three replicas: A appends a in term 1 and B appends b at the same height in term 2, and
    neither entry reaches another replica. A wins term 3, replicates a to C, commits it and is cut off. B wins term 4
    with the vote of C, because b has the later term, and commits b.
    """

    def _lead(self):
        if self.tip.height <= self.tree.final.height:
            super()._lead()
            return
        self.leads, self._request = True, None
        self._votes.forget_views(self.view)
        self._watch_followers()
        self._broadcast_as_leader(self._heartbeat())


class AutobahnConfirmsBeforePersisting(Autobahn):
    """The prepare certificate behind a confirm vote is kept in memory, and persisted only with the next promise.

    Leader A, B and Byzantine Z prepare and confirm a cut, and only A learns the decision. B restarts, and then reports
    its vote but no certificate. C has seen nothing and Z reports nothing, so the next leader finds fewer than f+1
    votes and has another cut decided.
    """

    def _promise(self, slot, **changes):
        if "seen" not in changes:
            return super()._promise(slot, **changes)
        state = self._slots[slot]
        state.promise = replace(state.promise, **changes)
        return state.promise


class PbftReportsPreparedOnce(Pbft):
    """Prepared certificates are cleared with the other state of a view, once the view change has been sent.

    A quorum prepares a block in view 0, and only A receives the commit votes before it is cut off. The others ask for
    view 1, whose new-view message is lost. Their requests for view 2 report nothing prepared, so its leader has another
    block committed at that height.
    """

    def _ask_for(self, view):
        super()._ask_for(view)
        self.prepared.clear()


class TendermintKeepsOldLockRound(Tendermint):
    """A replica that locks again on the same block does not update the round of its lock.

    A locks on x in round 0. Round 1 has a polka for y, which no honest replica sees in time. In round 2, A, B and
    Byzantine Z precommit x, and only B decides. In round 3, y is proposed with the polka of round 1. That is newer than
    the lock that A has recorded, so A, C and Z decide y.
    """

    def _lock(self, polka):
        before = self.locked
        super()._lock(polka)
        if before is not None and before.block == self.locked.block:
            self.locked = before
            self._persist_promise()


class StreamletForgetsLongestChain(Streamlet):
    """A restart restores the last vote and proposal, but not the longest notarized chain.

    A, B and C notarize blocks 1, 2 and 3 in consecutive epochs. Only A sees the last certificate, finalizes block 2 and
    is cut off. B and C restart. D knows only block 1 and extends it, B and C vote for that shorter chain, and three
    consecutive epochs finalize it.
    """

    def on_start(self, recovered):
        if "promise" in recovered:
            recovered = {**recovered, "promise": replace(recovered["promise"], longest=genesis_certificate("vote"))}
        super().on_start(recovered)


class MinimmitCountsOpponentTwice(Minimmit):
    """The proof of no progress adds nullify votes and rival votes, so a replica that sends both counts twice.

    Of six replicas, four honest ones and Byzantine Z vote for x, and A finalizes it. The fifth honest replica
    nullifies. Z sends B, which has only its own vote for x, both a nullify vote and a rival vote. B counts three
    opponents and nullifies, which completes a nullification, and the next leader builds a chain without x.
    """

    def _contradict(self):
        if self.voted == self.view > self.nullified:
            groups = self._nullifying.voters(self.view), self._notarizing.rivals(self.vote)
            if sum(map(self.committee.votes, groups)) >= self._certificate_size:
                self._nullify()


# Liveness


class RaftIgnoresStaleLeader(Raft):
    """Messages from the leader of an older term are dropped without an answer.

    C wins a pre-vote and enters term 2, but its vote requests are lost, and B hears leader A of term 1 again. A and B
    now ignore the pre-votes of C because of their lease, and C ignores A. C never commits again.
    """

    def _follows(self, leader, view):
        return view >= self.view and super()._follows(leader, view)


class AutobahnAcknowledgesOnce(Autobahn):
    """A car whose batch is already held is dropped as a duplicate, without a new acknowledgement.

    The cars of all lanes arrive, and a short outage loses their acknowledgements. Each replica repeats its car for
    ever, no lane grows, and no new batch is committed. A restart stops the lane of one replica in the same manner.
    """

    def _on_car(self, sender, car):
        if sender == self.me or car.block.id not in self.lanes.held:
            super()._on_car(sender, car)


class SimplexRepeatsOnlyNullify(Simplex):
    """A replica that is stuck repeats its nullify vote, but not the chain with which it entered the view.

    A and B see view v notarized and enter v+1, whose leader is C. An outage keeps those votes and chains from C and D.
    After it, A and B nullify v+1 for ever and C and D nullify v, and neither view gets a quorum.
    """

    def _time_out(self):
        self._nullify()
        self._set_timer()


class JolteonTimeoutOmitsCertificate(Jolteon):
    """A timeout does not carry the timeout certificate with which its sender entered the view.

    D has crashed. A, B and C give up view v, and the timeout of A is lost, so only A enters v+1. From then on A sends
    timeouts for v+1, which are fewer than f+1, and B and C send timeouts for v, which are fewer than a quorum.
    """

    def _timeout(self, view):
        return Timeout(view, self.high)


class HotStuffOmitsLivenessRule(HotStuff):
    """The voting rule requires a block to extend the lock, even if its certificate is newer than the lock.

    Of seven replicas, only A sees the certificate of a child of x, and locks on x. A Byzantine leader has a sibling y
    of x certified in a later view, and both Byzantine replicas then fall silent. All leaders extend y, A refuses, and
    the four other honest replicas are no quorum.
    """

    def _safe(self, block, justify):
        return self.tree.extends(block, self.locked)


class HotStuff2DropsTimeoutWithUnknownBlock(HotStuff2):
    """A timeout whose certificate names a missing block is dropped, and the block is not fetched.

    A is cut off while B, C and D certify more blocks. D crashes before it proposes in its view, and A returns. B and C
    need the timeout of A to leave that view, but A drops their timeouts and stays in its old view.
    """

    def _on_timeout(self, sender, timeout):
        high = timeout.high_certificate
        if self.tree.get(high.block, high.height) is not None:
            super()._on_timeout(sender, timeout)


SAFETY = (
    RaftCommitsOldTerm,
    AutobahnConfirmsBeforePersisting,
    PbftReportsPreparedOnce,
    TendermintKeepsOldLockRound,
    StreamletForgetsLongestChain,
    MinimmitCountsOpponentTwice,
)
LIVENESS = (
    RaftIgnoresStaleLeader,
    AutobahnAcknowledgesOnce,
    SimplexRepeatsOnlyNullify,
    JolteonTimeoutOmitsCertificate,
    HotStuffOmitsLivenessRule,
    HotStuff2DropsTimeoutWithUnknownBlock,
)
