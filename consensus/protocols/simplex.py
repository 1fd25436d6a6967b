"""Simplex: Chan and Pass, "Simplex Consensus: A Simple and Fast Consensus Protocol", TCC 2023 (ePrint 2023/463).

The protocol of section 2, as rules over `consensus/notarizing.py`; `View` is its iteration h. In every view the leader
proposes one block on a notarized chain; each replica broadcasts a vote to notarize the first proposal that it sees. A
replica enters view h+1 with a notarized chain of length h, which it relays to all; if its timer of view h has not fired
by then, it also votes to finalize h, to all. If the timer fires first, 3Δ after h began, it votes for the dummy block ⊥
of h instead ("nullify"), and a quorum of those notarizes ⊥. A quorum of finalize votes makes the block and all below it
final. No honest replica both finalizes and nullifies one view, so a final block has no notarized ⊥ beside it, and every
later chain goes through it.

The next proposal follows a notarization at once and does not wait for the finalize votes.

Deviations: those of `consensus/notarizing.py`, and:
- Leaders rotate round robin instead of being drawn from a hash.
- Every leader gets the full timeout, as in the paper. Commonware's Simplex nullifies at once if the leader has been
  inactive in recent views (`skip_timeout`), so crashes cost it less.
- A replica that skips ahead with a longer chain votes to finalize that chain's newest block, because its timer never
  fired.
- A finalize vote names the block, and there is none for ⊥, which could never become final.
- The network may lose messages: a replica that has nullified its view repeats that vote at every timeout, with its
  chain.

Faults: n > 3f. Constant delay δ: commit at 3δ, a block every 2δ; (n-1)+3n(n-1) = 3n²-2n-1 messages per block: proposal,
notarize, finalize and the relayed chain, which carries a quorum of signatures. A crashed leader costs 3Δ+δ and 2n(n-1)
messages at most (nullify, chain).
"""

from quorbit.consensus.effects import Broadcast, Reason
from quorbit.consensus.messages import Block, QuorumCertificate, Vote
from quorbit.consensus.notarizing import FINALIZE, NOTARIZE, Notarized, NotarizingReplica
from quorbit.consensus.replica import AllToAll, ProtocolFacts
from quorbit.consensus.types import ReplicaId


class Simplex(NotarizingReplica):
    """One replica of Simplex."""

    facts = ProtocolFacts(
        name="simplex",
        paper="Chan and Pass, TCC 2023",
        fault_bound="n > 3f",
        responsive="yes",
        commit_delays="3δ",
        period="2δ",
        messages_per_block="3n²-2n-1",
        view_change="3Δ+δ, n(n-1) nullify votes, n(n-1) chains",
        shape=AllToAll(phases=2, relayed=True),
        by_stake=True,
        timeout_deltas=3.0,
        timeout_follows_pace=True,
        one_vote_per=("view",),
        final_phase=FINALIZE,
    )

    # Step 2: dummy blocks

    def _time_out(self) -> None:
        """Vote to skip the current view, because its timer has expired."""
        again = self.nullified == self.view
        self._nullify()
        self._set_timer()
        if again and self.view > 1:
            self.emit(Broadcast(Notarized(self.chain)))

    # Step 3: notarizing

    def _consider(self, block: Block) -> None:
        """Vote to notarize the view's first proposal, even if the view has timed out."""
        if block.view > self.voted:
            self.voted = block.view
            self._parent_seen_ns = self.now_ns
            self.emit(self._promise(), Broadcast(Vote(NOTARIZE, block.view, block.height, block.id)))

    # Step 4: finalize votes

    def _vote_in_passing(self, newest: QuorumCertificate) -> Vote | None:
        """Return the vote to finalize the block that `newest` notarizes; None after a vote to skip its view."""
        if newest.view <= self.nullified:
            return None
        return Vote(FINALIZE, newest.view, newest.height, newest.block)

    # Steps 3 and 5: notarized, final

    def _on_vote(self, sender: ReplicaId, vote: Vote) -> None:
        if vote.phase == NOTARIZE:
            self._count_to_notarize(sender, vote)
        elif vote.phase == FINALIZE:
            self._count_to_finalize(sender, vote)
        else:
            self.reject(sender, Reason.UNKNOWN)
