"""Minimmit: Chou, Lewis-Pye and O'Grady, "Minimmit: Fast Finality with Even Faster Blocks", FC 2026 (arXiv 2508.10862).

Algorithm 1 of section 4, as rules over `consensus/notarizing.py`. There is one round of votes and two sizes of quorum:
2f+1 votes notarize a block, 2f+1 nullify a view, and either is enough to enter the next view; n-f votes make the block
and all below it final. A correct replica votes for one block per view (lines 9-11), at the latest when it leaves the
view with the block's notarization (line 20), so that the block of a correct leader gets n-f votes although no replica
waits for them. It nullifies a view in which it has not voted 2Δ after entering it (13-14). Once it has voted it
nullifies only upon proof of no progress: 2f+1 others that nullify or vote for another block (24-28).

Why that is safe (section 5.1): if n-f replicas vote for a block, at most 2f, Byzantine ones included, are left to
nullify or to vote for another. So a final block has neither a notarized rival nor a nullification beside it, and every
later chain goes through it. Why it is live (5.2): of n-f correct replicas at most 2f vote for a block that is not
notarized, and the others, n-3f ≥ 2f+1 of them, are the proof that its voters need.

Deviations: those of `consensus/notarizing.py`, and:
- A replica that skips ahead with a longer chain votes for its newest block by line 20, whichever view it was in itself.
- Notarizations and nullifications of past views are not relayed: a proposal carries those that it needs.
- Every leader gets the full timeout. The authors' specification lists, as an extension, nullifying at once if the
  leader has been offline in recent views.
- Of two proposals the first gets the vote; in the paper neither does, if both are there in time.
- The timer fires a nanosecond after 2Δ: line 9 comes before line 13, so what arrives just at 2Δ is in time.
- The network may lose messages: when the timer fires again, or after a vote, the replica resends its votes of this
  view, and the chain with which it entered it.

Faults: n > 5f. Constant delay δ: commit at 2δ, a block every 2δ; (n-1)+2n(n-1) = 2n²-n-1 messages per block: proposal,
votes, and the relayed notarization. A crashed leader costs 2Δ+δ and 2n(n-1) messages at most (nullify, chain), an
equivocating one 2Δ+2δ at most. In a partition each part of 2f+1 replicas continues, with blocks that are not final.
Where f = 0 (n < 6) one vote notarizes, and there is a block every δ.
"""

from quorbit.consensus.effects import Broadcast, Persist, Reason
from quorbit.consensus.messages import Block, QuorumCertificate, Vote
from quorbit.consensus.notarizing import NOTARIZE, Notarized, NotarizingPromise, NotarizingReplica, Nullify
from quorbit.consensus.replica import AllToAll, ProtocolFacts, Seat
from quorbit.consensus.types import BlockId, Height, ReplicaId, View


class VotePromise(NotarizingPromise, frozen=True):
    """The voting state that a Minimmit replica persists across restarts.

    It includes the replica's last vote, so that the replica can recognise votes for a competing block.
    """

    vote: Vote


class Minimmit(NotarizingReplica):
    """One replica of Minimmit."""

    facts = ProtocolFacts(
        name="minimmit",
        paper="Chou, Lewis-Pye and O'Grady, FC 2026",
        fault_bound="n > 5f",
        responsive="yes",
        commit_delays="2δ",
        period="2δ",
        messages_per_block="2n²-n-1",
        view_change="2Δ+δ, n(n-1) nullify votes, n(n-1) chains",
        shape=AllToAll(phases=1),
        by_stake=True,
        timeout_deltas=2.0,
        timeout_follows_pace=True,
        one_vote_per=("view",),
        final_phase=NOTARIZE,
        resilience=5,
        small_certificates=True,
    )

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self._timer_ns += 1
        self.vote = Vote(NOTARIZE, View(0), Height(0), self.chain.notarization.block)
        """The last vote to notarize a block."""

    def _promise(self) -> Persist:
        return Persist(
            "promise", VotePromise(self.view, self.voted, self._proposed, self.nullified, self.chain, self.vote)
        )

    def _recall(self, promise: NotarizingPromise) -> None:
        assert isinstance(promise, VotePromise), "it is what `_promise()` made"
        super()._recall(promise)
        self.vote = promise.vote

    # Voting: lines 9-11 and 19-21

    def _has_not_voted(self, view: View) -> bool:
        """Return True if this replica has neither voted for a block in `view` nor voted to skip that view."""
        return view > max(self.voted, self.nullified)

    def _cast(self, view: View, height: Height, block: BlockId) -> Vote:
        self.voted, self.vote = view, Vote(NOTARIZE, view, height, block)
        self._parent_seen_ns = self.now_ns
        return self.vote

    def _consider(self, block: Block) -> None:
        if self._has_not_voted(block.view):
            vote = self._cast(block.view, block.height, block.id)
            self.emit(self._promise(), Broadcast(vote))
            self._contradict()

    def _vote_in_passing(self, newest: QuorumCertificate) -> Vote | None:
        return self._cast(newest.view, newest.height, newest.block) if self._has_not_voted(newest.view) else None

    # Nullifying: lines 13-14 and 24-28

    def _time_out(self) -> None:
        if self._has_not_voted(self.view):
            self._nullify()
        else:
            self._resend()
        self._set_timer()

    def _resend(self) -> None:
        if self.voted == self.view:
            self.emit(Broadcast(self.vote))
        if self.nullified == self.view:
            self.emit(Broadcast(Nullify(self.view)))
        if self.view > 1:
            self.emit(Broadcast(Notarized(self.chain)))

    def _contradict(self) -> None:
        """Vote to skip the current view if the block that this replica voted for can no longer become final.

        That is certain once 2f+1 replicas have voted to skip the view or for another block (the paper's lines 24-28).
        """
        if self.voted == self.view > self.nullified:
            against = self._nullifying.voters(self.view) | self._notarizing.rivals(self.vote)
            if self.committee.votes(against) >= self._certificate_size:
                self._nullify()

    def _on_nullify(self, sender: ReplicaId, vote: Nullify) -> None:
        super()._on_nullify(sender, vote)
        if vote.view == self.view:
            self._contradict()

    # Notarized and final: lines 19 and 31-32

    def _on_vote(self, sender: ReplicaId, vote: Vote) -> None:
        if vote.phase != NOTARIZE:
            self.reject(sender, Reason.UNKNOWN)
            return
        self._count_to_notarize(sender, vote)
        self._count_to_finalize(sender, vote)
        if vote.view == self.view and vote.block != self.vote.block:
            self._contradict()
