"""HotStuff-2: Malkhi and Nayak, 2023 (IACR ePrint 2023/397), pipelined.

One proposal per view, whose votes are the second phase of the parent too, as rules over
`consensus/chained.py`.

- Propose: a leader that holds the certificate of the view before proposes at once. Any other may have missed a newer
  lock, and waits for P + Δ first: once a quorum's timeouts have arrived, every honest replica sends its own within P =
  Δ (f+1 of them are honest and went to all). Those arrive within another Δ, so the leader then knows every honest lock.
- Vote: the parent's certificate is at least as new as the lock.
- Lock: the certificate that the block voted for carries. Only votes lock, so that an honest lock is never newer than
  what the replica has reported in its last timeout, and cannot rise without the leader knowing.
- Commit: a block whose child is certified in the view right after its own.

Responsive except for that wait: views after a certificate never wait, nor does the second honest leader in a row.

Deviations: those of `consensus/chained.py`. In particular its pacemaker: timeouts go to all in every view, O(n²) each,
where the paper synchronises views once in f+1 for O(n) each on average; the timeouts also carry the locks that the
paper sends to the leader upon entering a view. A proposal after a timeout carries the timeout certificate that shows
that its view may begin, which the paper leaves to its pacemaker. The leader waits for at most half a timeout, because a
scenario may set one below 4Δ, and a wait that outlasted the view would end every later view too. Safety does not depend
on the wait.
We found no program by the authors, so we could not check how one waits for a crashed leader.

With round-robin leaders a commit takes three live leaders in a row, two who propose and one who collects the last
votes.

Faults: n > 3f. Constant delay δ: block b is proposed at 2δ(b-1) and committed at 2δ(b+1)+δ, so finality is 5δ and
the period 2δ; 2(n-1) messages per block, all in steady state with round-robin leaders. A crashed leader costs two
timeouts, as in HotStuff, and the next leader's wait: it proposes 2T + 3δ + 2Δ after the block whose votes were lost.
"""

import msgspec

from quorbit.consensus.chained import PHASE, ChainedPromise, ChainedReplica
from quorbit.consensus.messages import Block, QuorumCertificate
from quorbit.consensus.replica import Chained, ProtocolFacts, Seat
from quorbit.consensus.types import ReplicaId, View

WAIT_DELTAS = 2


class HotStuff2Promise(ChainedPromise, frozen=True):
    """HotStuff-2's persisted state: the fields of `ChainedPromise` and the view of the lock."""

    locked: View


class HotStuff2(ChainedReplica):
    """One replica of HotStuff-2."""

    facts = ProtocolFacts(
        name="hotstuff2",
        paper="Malkhi and Nayak, ePrint 2023/397, pipelined",
        fault_bound="n > 3f",
        responsive="yes, except right after a timeout",
        commit_delays="5δ",
        period="2δ",
        messages_per_block="2(n-1)",
        view_change="n(n-1) timeouts and 2Δ of waiting",
        shape=Chained(chain=2),
        by_stake=True,
        recent_voters=True,
        timeout_deltas=10.0,
        one_vote_per=("view",),
        final_phase=PHASE,
    )

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.locked = View(0)

    def _hold_back_ns(self) -> int:
        """Return how much longer the leader must wait before proposing, in ns.

        After a timeout, the leader waits twice the delay bound Δ, but leaves half of the view for its block. It need
        not wait if it has the previous view's certificate.
        """
        if not self._timed_out():
            return 0
        wait_ns = min(WAIT_DELTAS * self.delta_ns, self._timeout_ns // 2)
        return max(0, self._turn_began_ns + wait_ns - self.now_ns)

    def _on_certificate(self, sender: ReplicaId, certificate: QuorumCertificate) -> None:
        """Handle a new certificate, and then try to propose: a leader may have been waiting for this certificate."""
        super()._on_certificate(sender, certificate)
        self._propose()

    def _safe(self, block: Block, justify: QuorumCertificate) -> bool:
        """Return True if the parent's certificate `justify` is at least as new as the lock."""
        return justify.view >= self.locked

    def _vote(self, block: Block, justify: QuorumCertificate) -> None:
        """Lock on the parent's certificate `justify`, and vote for `block`."""
        self.locked = justify.view
        super()._vote(block, justify)

    def _on_certified(self, newest: Block) -> None:
        """Commit the parent of `newest` if the two blocks have consecutive views."""
        self._commit_chain(newest, 2)

    def _promise(self) -> HotStuff2Promise:
        return HotStuff2Promise(**msgspec.structs.asdict(super()._promise()), locked=self.locked)

    def _recall(self, promise: ChainedPromise) -> None:
        assert isinstance(promise, HotStuff2Promise), "it is what `_promise()` made"
        super()._recall(promise)
        self.locked = promise.locked
