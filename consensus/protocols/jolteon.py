"""Jolteon: Gelashvili, Kokoris-Kogias, Sonnino, Spiegelman, Xiang, FC 2022 (arXiv 2106.10362). DiemBFT v4 is the same.

Section 3, as rules over `consensus/chained.py`; rounds are views.

- Vote: the certificate of the block's parent is of the view before, or the proposal carries a timeout certificate of
  the view before and the parent's certificate is at least as new as every high certificate reported in it. That is
  part of what makes a proposal well formed, so one that falls short is rejected, not only left without a vote.
- Lock: the highest certificate, which timeouts report; a quorum of reports cannot hide one that a commit rests on.
- Commit: a block whose child is certified in the view right after its own (two-chain). Without consecutive views this
  is the first Fast-HotStuff, whose replicas diverge.

Deviations: those of `consensus/chained.py`, and: timeouts go to all and a replica that sees f+1 times out too (DiemBFT
v4), so that every replica builds the timeout certificate and none has to send it to the next leader; a timeout that
carries a timeout certificate must cover it as a proposal must, so that a leader that enters a view by it can propose
there.
By default a crashed leader keeps its turns and its full timeout, as in the authors' github.com/asonnino/hotstuff
(`leader.rs`, `core.rs`). Aptos by default draws leaders by reputation, and seldom one that recently failed or was
idle (`leader_reputation.rs`), so crashes cost it less. `leaders = "recent_voters"` has that aim, but not that rule.

With round-robin leaders a commit takes three live leaders in a row, two who propose and one who collects the last
votes.

Faults: n > 3f. Constant delay δ: block b is proposed at 2δ(b-1) and committed at 2δ(b+1)+δ, so finality is 5δ and
the period 2δ; 2(n-1) messages per block, all in steady state with round-robin leaders. A crashed leader costs two
timeouts, as in HotStuff: one in the view whose votes it should have collected (that block is lost), and one in its own.
The next leader then proposes at once: 2T + 3δ after the lost block.
"""

from quorbit.consensus.chained import PHASE, ChainedReplica
from quorbit.consensus.messages import Block, QuorumCertificate, TimeoutCertificate
from quorbit.consensus.replica import Chained, ProtocolFacts


class Jolteon(ChainedReplica):
    """One replica of Jolteon."""

    facts = ProtocolFacts(
        name="jolteon",
        paper="Gelashvili et al., FC 2022",
        fault_bound="n > 3f",
        responsive="yes",
        commit_delays="5δ",
        period="2δ",
        messages_per_block="2(n-1)",
        view_change="n(n-1) timeouts",
        shape=Chained(chain=2),
        by_stake=True,
        recent_voters=True,
        timeout_deltas=8.0,
        one_vote_per=("view",),
        final_phase=PHASE,
        verifies_in_batches=True,  # `QC::verify` of github.com/asonnino/hotstuff
    )

    def _safe(self, block: Block, justify: QuorumCertificate) -> bool:
        """Return True: a proposal that breaks Jolteon's voting rule is rejected before this is called."""
        # The rule requires a certificate of the previous view for the block's parent. Alternatively, it accepts a
        # timeout certificate of the previous view that reports nothing newer than the parent's certificate.
        return True

    def _covers(self, high: QuorumCertificate, gave_up: TimeoutCertificate) -> bool:
        """Return True if `high` is at least as new as every certificate reported in `gave_up`."""
        # This is part of the voting rule in section 3 of the paper.
        return high.view >= max(gave_up.high_views)

    def _on_certified(self, newest: Block) -> None:
        """Commit the parent of `newest` if the two blocks have consecutive views (section 3, Commit)."""
        self._commit_chain(newest, 2)
