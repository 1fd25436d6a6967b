"""MonadBFT: Jalalzai and Babel, 2025 (arXiv 2502.20692), as its authors' own node runs it.

A chained protocol in which the next leader cannot drop the last block. The rules are those of version 2 of the paper
("fast recovery"), read in `monad-consensus` and `monad-consensus-state` of github.com/category-labs/monad-bft (August
2026), and beside them version 1 as the Quint model github.com/informalsystems/monad-spec has it. Rounds are views. The
rules build on `consensus/chained.py`.

- Vote: once per view. Votes go to the leader of the view and to the next one. Either makes the certificate, and the
  former sends it to all: a next leader that has crashed or hides it costs its own view only.
- Tip: the newest block that a replica has voted for, as its leader signed it, until something as new is certified.
  Timeouts carry it, or else the highest certificate; a timeout certificate keeps the highest of all. A certificate
  outranks a tip of the same view. Of two tips of one view, the one on the newer certificate ranks higher.
- Propose after a timeout: the highest tip once more (`Reproposal`). Only if there is none may there be a new block at
  once, on the highest certificate.
- Recover: a leader that lacks the tip's block asks all for it. A replica that has the block sends it. One that lacks it
  refuses to endorse it, and in this view then votes only for that block or a replacement on the same parent. A quorum
  of refusals (the paper's no-endorsement certificate) lets the leader put a new block on the tip's parent.
- Commit: a block whose child carries its certificate of view v and is itself certified in view v+1.
- Speculate: a certified block. It can only be undone if its leader has signed two blocks of one view.

Deviations: those of `consensus/chained.py`. Timeouts carry no vote for the tip, which saves the authors a proposal
where a leader crashes together with the next one. A refusal is a vote, and names the block to build on in place of its
certificate's view. Timeouts are 8Δ, as in the related protocols here, and not 3Δ.
The authors' node adds its vote pacing and processing time to those 3Δ, for every leader alike (`pacemaker.rs`). It
draws each view's leader at random by stake, crashed or not (`weighted_round_robin.rs`); here leaders rotate.

Faults: n > 3f. Constant delay δ: block b is proposed at 2δ(b-1), certified for all 3δ later and final 5δ later; 4(n-1)
messages per block: the proposal, the votes twice, and the certificate. A crashed leader costs one timeout and no block.
"""

from collections.abc import Iterator, Mapping
from copy import replace

import msgspec

from quorbit.consensus.chained import PHASE, ChainedPromise, ChainedReplica
from quorbit.consensus.effects import Broadcast, Persist, Reason, Send, Speculated
from quorbit.consensus.messages import (
    Ancestors,
    Block,
    Certificate,
    Evidence,
    Fetch,
    Message,
    Proposal,
    QuorumCertificate,
    Timeout,
    TimeoutCertificate,
    Vote,
)
from quorbit.consensus.replica import Chained, ProtocolFacts, Seat
from quorbit.consensus.types import BlockId, ReplicaId, View

REFUSE = "refuse"
Rank = tuple[View, bool, View]


class FreshProposal(Proposal, frozen=True, array_like=True, tag=True):
    """A leader's proposal of a new block, with the certificates that entitle the leader to propose in this view."""

    # A replica keeps the last proposal that it voted for, called its tip, and reports it when it times out.

    timeout_certificate: TipCertificate | None = None
    refusal: QuorumCertificate | None = None
    """The no-endorsement certificate: a quorum's refusals of the tip that this block replaces."""

    @property
    def kind(self) -> str:
        return "proposal"

    def statement(self) -> Message:
        """Return what the leader signs: all but the timeout certificate, so that relays can leave that out."""
        return replace(self, signature=b"", timeout_certificate=None)

    def certificates(self) -> Iterator[Certificate]:
        yield from super().certificates()
        if self.refusal is not None:
            yield self.refusal

    def as_tip(self) -> FreshProposal:
        """Return a smaller copy of this proposal, for a voter to include in its timeout messages.

        The copy has no timeout certificate, unless the block would be invalid without it.
        """
        needless = self.refusal is not None or self.justify.view == self.block.view - 1
        return replace(self, timeout_certificate=None) if needless else self

    def signed(self) -> Iterator[Evidence]:
        """Yield every signature in this proposal, the leader's too, to verify it inside another's message."""
        yield self.block.proposer, self.statement(), self.signature
        yield from self.evidence()


class TipTimeoutVote(Message, frozen=True, array_like=True, tag=True):
    """The signed part of a MonadBFT timeout message. It says which `view` timed out, and how far the sender has got.

    `high_view` is the view of the certificate that the sender reports. `tip_view` is the view of the uncertified block
    that it last voted for, or 0.
    """

    # The reported certificate is the one that the uncertified block builds on, or else the sender's highest.

    view: View
    high_view: View
    tip_view: View


class TipCertificate(TimeoutCertificate, frozen=True, array_like=True):
    """MonadBFT's proof that a quorum timed out in one view.

    Each timeout message reports a certificate or a still uncertified proposal. This proof carries the newest of those.
    """

    tip_views: tuple[View, ...]
    high: QuorumCertificate
    """The certificate that `tip` builds on; without a tip, the highest reported certificate."""
    tip: FreshProposal | None

    def __post_init__(self) -> None:
        super().__post_init__()
        if len(self.signers) != len(self.tip_views):
            raise ValueError("a timeout certificate needs one tip's view per signer")

    def evidence(self) -> Iterator[Evidence]:
        reports = zip(self.signers, self.high_views, self.tip_views, self.signatures, strict=True)
        for signer, high_view, tip_view, signature in reports:
            yield signer, TipTimeoutVote(self.view, high_view, tip_view), signature
        yield from self.high.evidence() if self.tip is None else self.tip.signed()


class TipTimeout(Timeout, frozen=True, array_like=True, tag=True):
    """MonadBFT's timeout message. It also reports the sender's tip: the last uncertified proposal that it voted for."""

    timeout_certificate: TipCertificate | None = None
    tip: FreshProposal | None = None

    @property
    def kind(self) -> str:
        return "timeout"

    @property
    def reported(self) -> QuorumCertificate:
        """The sender's highest certificate or, if the message includes a proposal, the one that this extends."""
        return self.high_certificate if self.tip is None else self.tip.justify

    def statement(self) -> TipTimeoutVote:
        return TipTimeoutVote(self.view, self.reported.view, View(0) if self.tip is None else self.tip.block.view)

    def evidence(self) -> Iterator[Evidence]:
        yield from super().evidence()
        if self.tip is not None:
            yield from self.tip.signed()

    @staticmethod
    def certified(timeouts: Mapping[ReplicaId, Timeout]) -> TipCertificate:
        given = [timeout for timeout in timeouts.values() if isinstance(timeout, TipTimeout)]
        said = [timeout.statement() for timeout in given]
        highest = max(given, key=lambda timeout: rank(timeout.reported.view, timeout.statement().tip_view))
        return TipCertificate(
            highest.view,
            tuple(timeouts),
            tuple(timeout.signature for timeout in given),
            tuple(report.high_view for report in said),
            tuple(report.tip_view for report in said),
            highest.reported,
            highest.tip,
        )


def rank(high_view: View, tip_view: View) -> Rank:
    """Return a sort key that orders timeout messages by how far their senders have got.

    A timeout message reports a certificate from `high_view`. It may also report an uncertified proposal from
    `tip_view`, which is otherwise 0.
    """
    # Later views rank higher. Within one view a certificate outranks a proposal, and proposals rank by `high_view`.
    return (tip_view, False, high_view) if tip_view else (high_view, True, high_view)


class Reproposal(Message, frozen=True, array_like=True, tag=True):
    """A leader's message that proposes an earlier block again in `view`, after a timeout.

    The block is the newest uncertified proposal reported in the timeout certificate.
    """

    view: View
    timeout_certificate: TipCertificate

    def certificates(self) -> Iterator[Certificate]:
        yield self.timeout_certificate

    @property
    def payload_bytes(self) -> int:
        tip = self.timeout_certificate.tip
        return 0 if tip is None else tip.block.payload.size_bytes

    @property
    def payload_count(self) -> int:
        tip = self.timeout_certificate.tip
        return 0 if tip is None else tip.block.payload.count


class Recovery(Message, frozen=True, array_like=True, tag=True):
    """A leader's request for a missing block that it must propose again.

    Each replica answers with the block, or with a signed statement that it does not endorse the block.
    """

    view: View
    timeout_certificate: TipCertificate

    def certificates(self) -> Iterator[Certificate]:
        yield self.timeout_certificate


class Advance(Message, frozen=True, array_like=True, tag=True):
    """A message in which a leader broadcasts the certificate for its own view.

    It lets all replicas enter the next view, even if the next leader has failed.
    """

    certificate: QuorumCertificate

    _is_relay = True

    def certificates(self) -> Iterator[Certificate]:
        yield self.certificate


class MonadPromise(ChainedPromise, frozen=True):
    """MonadBFT's persisted voting state.

    Besides the fields of `ChainedPromise`, it holds the last proposal that the replica voted for. It also records which
    block the replica last refused to endorse, and in which view.
    """

    entered_by: TipCertificate | None
    tip: FreshProposal | None
    refused: Block | None
    refused_in: View


class MonadBft(ChainedReplica):
    """One replica of MonadBFT."""

    facts = ProtocolFacts(
        name="monadbft",
        paper="Jalalzai and Babel, arXiv 2502.20692",
        fault_bound="n > 3f",
        responsive="yes",
        commit_delays="5δ, speculative 3δ",
        period="2δ",
        messages_per_block="4(n-1)",
        view_change="n(n-1) timeouts",
        shape=Chained(chain=2, returned=True),
        by_stake=True,
        timeout_deltas=8.0,
        one_vote_per=("view",),
        aggregates=True,
        final_phase=PHASE,
    )
    messages = (FreshProposal, Reproposal, Vote, Advance, TipTimeout, Recovery, Fetch, Ancestors)
    entered_by: TipCertificate | None
    # A view ends when its own leader announces the certificate, and not with the next proposal.
    _intervals_per_view = 1
    _view_has_whole_decision = True

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.tip: FreshProposal | None = None
        self.refused: Block | None = None
        self.refused_in = View(0)
        self._proposals: dict[BlockId, FreshProposal] = {}
        """The original proposal of each block above the final one, where it is known."""
        self._refusal: QuorumCertificate | None = None
        self._asked_in = View(0)
        self._speculated = self.tree.final

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if type(message) is FreshProposal:
            self._on_proposal(sender, message)
        elif type(message) is Advance:
            self._on_advance(sender, message)
        elif type(message) is TipTimeout:
            self._on_timeout(sender, message)
        elif type(message) is Reproposal:
            self._on_reproposal(sender, message)
        elif type(message) is Recovery:
            self._on_recovery(sender, message)
        else:
            super().on_message(sender, message)

    # Vote

    def _on_proposal(self, sender: ReplicaId, proposal: Proposal) -> None:
        assert isinstance(proposal, FreshProposal), "no other kind is among the messages"
        if fault := self._fault_in(sender, proposal):
            self.reject(sender, fault)
        else:
            self._consider(sender, proposal, proposal.block.view, proposal)

    def _on_reproposal(self, sender: ReplicaId, again: Reproposal) -> None:
        tip = again.timeout_certificate.tip
        if fault := self._fault_after(sender, again):
            self.reject(sender, fault)
        elif tip is not None:
            self._consider(sender, tip, again.view, again)

    def _consider(self, sender: ReplicaId, tip: FreshProposal, view: View, message: FreshProposal | Reproposal) -> None:
        """Store a proposed block, and vote for it in `view` if that is safe.

        `tip` is the proposal, already validated, and `message` is the message that brought it.
        """
        # If the block's parent is missing, `message` is handled again once the parent has been fetched.
        block, justify = tip.block, tip.justify
        if not (parent := self.holds_or_waits(justify.block, justify.height, sender, message)):
            return
        if not self.has_valid_payload(block, parent):
            self.reject(sender, Reason.INVALID_TRANSACTIONS)
            return
        self._proposals.setdefault(block.id, tip.as_tip())
        self.hold(block)
        self._learn(justify)
        self._enter(view, message.timeout_certificate)
        if view == self.view > self.voted and self._safe(block, justify):
            self.tip = tip.as_tip() if block.view > self.high.view else None
            self._vote(block, justify)

    def _safe(self, block: Block, justify: QuorumCertificate) -> bool:
        """Return True if this replica may vote for `block`, which is normally the case.

        The exception is a view in which the replica told the leader that it lacks some block. It may then vote only for
        that block, or for another with the same parent.
        """
        refused = self.refused
        return refused is None or self.refused_in < self.view or block == refused or block.parent == refused.parent

    def _collectors(self, view: View) -> tuple[ReplicaId, ...]:
        """Return the recipients of the votes of `view`: the next leader, and the view's own leader."""
        own, following = self.leader(view), self.leader(view + 1)
        return (following,) if own == following else (following, own)

    # What makes a proposal well formed

    def _fault_in(self, sender: ReplicaId, proposal: Proposal) -> Reason | None:
        assert isinstance(proposal, FreshProposal), "no other kind is among the messages"
        if sender != proposal.block.proposer:
            return Reason.WRONG_LEADER
        if fault := self._fault_in_tip(proposal):
            return fault
        gave_up, justify = proposal.timeout_certificate, proposal.justify
        if proposal.refusal is None or justify.view == proposal.block.view - 1:
            return None
        if gave_up is None or gave_up.view != proposal.block.view - 1:
            return Reason.UNJUSTIFIED_VIEW
        # The block replaces the tip, so it must build on the tip's certificate.
        return None if gave_up.high.view == justify.view else Reason.UNJUSTIFIED_VIEW

    def _fault_in_tip(self, tip: FreshProposal) -> Reason | None:
        """Return the reason to reject the proposal `tip`, or None if it is valid."""
        block, justify, gave_up = tip.block, tip.justify, tip.timeout_certificate
        if block.proposer != self.leader(block.view):
            return Reason.WRONG_LEADER
        if block.parent != justify.block or block.height != justify.height + 1:
            return Reason.WRONG_PARENT
        if fault := self._fault_beside(justify, gave_up):
            return fault
        in_turn = justify.view == block.view - 1
        return (
            None if in_turn or self._has_refusal_certificate(tip) or self._without_tip(tip) else Reason.UNJUSTIFIED_VIEW
        )

    def _has_refusal_certificate(self, tip: FreshProposal) -> bool:
        """Return True if `tip` shows that a quorum refuses to endorse the earlier block that it replaces."""
        refusal, committee = tip.refusal, self.committee
        if refusal is None or refusal.phase != REFUSE or not refusal.proves(committee.quorum, committee.stakes):
            return False
        return refusal.view == tip.block.view and refusal.block == tip.justify.block

    def _without_tip(self, tip: FreshProposal) -> bool:
        """Return True if the leader was allowed to propose the new block in `tip` after the previous view timed out.

        It was if the timeout certificate lists no unfinished proposal, and the block extends the highest certified
        block that it lists.
        """
        # An unfinished (uncertified) proposal would have to be proposed again instead.
        gave_up = tip.timeout_certificate
        if gave_up is None or gave_up.view != tip.block.view - 1 or gave_up.tip is not None:
            return False
        return gave_up.high.view == tip.justify.view

    def _fault_after(self, sender: ReplicaId, message: Reproposal | Recovery) -> Reason | None:
        gave_up = message.timeout_certificate
        if sender != self.leader(message.view):
            return Reason.WRONG_LEADER
        if not self._sound(gave_up):
            return Reason.WEAK_CERTIFICATE
        return None if gave_up.view == message.view - 1 and gave_up.tip is not None else Reason.UNJUSTIFIED_VIEW

    def _sound(self, certificate: Certificate) -> bool:
        """Return True if a quorum signed `certificate`, and a timeout certificate holds their newest report."""
        if isinstance(certificate, QuorumCertificate):
            return certificate.phase == PHASE and super()._sound(certificate)
        assert isinstance(certificate, TipCertificate), "there are no others"
        tip, high = certificate.tip, certificate.high
        highest = max(map(rank, certificate.high_views, certificate.tip_views, strict=False), default=None)
        if not super()._sound(certificate) or highest != rank(high.view, View(0) if tip is None else tip.block.view):
            return False
        return self._sound(high) if tip is None else tip.justify == high and self._fault_in_tip(tip) is None

    # Lock, speculate, commit

    def _on_certificate(self, sender: ReplicaId, certificate: QuorumCertificate) -> None:
        news = certificate.view > self.high.view
        super()._on_certificate(sender, certificate)
        if news and self.high == certificate and self.leader(certificate.view) == self.me:
            self.emit(Broadcast(Advance(certificate)))

    def _on_advance(self, sender: ReplicaId, advance: Advance) -> None:
        certificate = advance.certificate
        if not self._sound(certificate):
            self.reject(sender, Reason.WEAK_CERTIFICATE)
        elif self.holds_or_waits(certificate.block, certificate.height, sender, advance):
            self._learn(certificate)
            self._enter(View(certificate.view + 1))

    def _on_certified(self, newest: Block) -> None:
        """Mark `newest` as speculatively final, and commit its parent if their views are consecutive."""
        if self.tip is not None and self.tip.block.view <= self.high.view:
            self.tip = None
        known = self._speculated if self.tree.extends(newest, self._speculated) else self.tree.final
        certified = [*self.tree.ancestors(newest, known.height)]
        self.emit(*map(Speculated, reversed(certified)))
        self._speculated = newest
        parent, proposal = self.tree.parent(newest), self._proposals.get(newest.id)
        # For a fetched block, the parent's certificate is only known to be no older than the parent's view.
        if self.high.view == (parent.view if proposal is None else proposal.justify.view) + 1:
            self.commit(parent)
            final = self.tree.final.height
            self._proposals = {name: each for name, each in self._proposals.items() if each.block.height > final}

    # Propose

    def _ground(self) -> QuorumCertificate:
        """Return the certificate of the block that the leader's next proposal extends."""
        return self.entered_by.high if self.entered_by is not None and self._timed_out() else self.high

    def _propose(self) -> None:
        if self.leader(self.view) != self.me or self._proposed >= self.view:
            return
        gave_up = self.entered_by if self._timed_out() else None
        tip = None if gave_up is None else gave_up.tip
        ground = self._ground()
        if tip is not None and self.tree.get(tip.block.id, tip.block.height) is not None:
            self._repropose()
        elif tip is not None and not self._may_pass_over(tip):
            self._recover(tip)
        elif self.tree.get(ground.block, ground.height) is None:
            self.want(ground.block, ground.height, ground.signers[0])
        else:
            super()._propose()

    def _proposal(self, block: Block, justify: QuorumCertificate, proof: TimeoutCertificate | None) -> Proposal:
        assert proof is None or isinstance(proof, TipCertificate), "there are no others"
        refusal = self._refusal if proof is not None and proof.tip is not None else None
        return FreshProposal(block, justify, proof, refusal)

    def _repropose(self) -> None:
        assert self.entered_by is not None, "only a timeout certificate holds a tip"
        self._proposed = self.view
        self.emit(Persist("promise", self._promise()))
        self.emit(Broadcast(Reproposal(self.view, self.entered_by)))

    def on_held(self, block: Block) -> None:
        """Handle a newly stored block and try to propose, because the leader may have been waiting for it."""
        super().on_held(block)
        self._propose()

    # Recover

    def _may_pass_over(self, tip: FreshProposal) -> bool:
        refusal = self._refusal
        return refusal is not None and refusal.view == self.view and refusal.block == tip.justify.block

    def _recover(self, tip: FreshProposal) -> None:
        self.want(tip.block.id, tip.block.height, tip.block.proposer)
        if self._asked_in < self.view and self.entered_by is not None:
            self._asked_in = self.view
            self.emit(Broadcast(Recovery(self.view, self.entered_by)))

    def _on_recovery(self, sender: ReplicaId, recovery: Recovery) -> None:
        tip = recovery.timeout_certificate.tip
        if fault := self._fault_after(sender, recovery):
            self.reject(sender, fault)
            return
        assert tip is not None, "without a tip there would be a fault"
        self._enter(recovery.view, recovery.timeout_certificate)
        if self.tree.get(tip.block.id, tip.block.height) is not None:
            self._serve(sender, tip.block, tip.block.height - 1, 0)
        elif recovery.view == self.view > max(self.voted, self.refused_in):
            self.refused, self.refused_in = tip.block, self.view
            self.emit(Persist("promise", self._promise()))
            self.emit(Send(sender, Vote(REFUSE, self.view, tip.justify.height, tip.justify.block)))

    def _on_vote(self, sender: ReplicaId, vote: Vote) -> None:
        if vote.phase != REFUSE:
            super()._on_vote(sender, vote)
        elif self.leader(vote.view) != self.me:
            self.reject(sender, Reason.WRONG_LEADER)
        elif vote.view == self.view and (refusal := self._votes.add(sender, vote)):
            self._refusal = refusal
            self._propose()

    # Timeouts

    def _timeout(self, view: View) -> Timeout:
        return TipTimeout(view, self.high, self.entered_by, self.tip)

    def _on_timeout(self, sender: ReplicaId, timeout: Timeout) -> None:
        assert isinstance(timeout, TipTimeout), "no other kind is among the messages"
        tip = timeout.tip
        fault = None if tip is None else self._fault_in_tip(tip)
        if tip is not None and tip.block.view > timeout.view:
            fault = Reason.MALFORMED
        if fault:
            self.reject(sender, fault)
        else:
            super()._on_timeout(sender, timeout)

    # Restarts

    def _promise(self) -> MonadPromise:
        shared = msgspec.structs.asdict(super()._promise())
        return MonadPromise(**shared, tip=self.tip, refused=self.refused, refused_in=self.refused_in)

    def _recall(self, promise: ChainedPromise) -> None:
        assert isinstance(promise, MonadPromise), "it is what `_promise()` made"
        super()._recall(promise)
        self.tip, self.refused, self.refused_in = promise.tip, promise.refused, promise.refused_in
