"""Streamlet: Chan and Shi, "Streamlet: Textbook Streamlined Blockchains", AFT 2020 (ePrint 2020/088).

Section 3, under partial synchrony; `View` is its epoch e, from (e-1)·E to e·E on the clock that all share, E = 2Δ (and
a nanosecond, so that a vote which takes all of Δ is in time).

- Propose: the leader of an epoch extends a longest notarized chain that it knows.
- Vote: for the first proposal of the epoch's leader, if it extends a chain that is notarized and no shorter than any
  the voter has seen; to all, and within the epoch. A quorum of votes notarizes the block.
- Finalize: of three adjacent blocks of a notarized chain from consecutive epochs, the second and all below it.
  Epochs must be consecutive and lengths are what is compared: comparing epochs instead can stall.

Deviations:
- Leaders rotate round robin instead of being drawn from a hash; of equally long chains the newest is extended.
- The paper echoes every message to all, O(n³) per block. Here a proposal carries its parent's certificate, missing
  blocks are fetched, and a replica that refuses a proposal because it knows a longer chain broadcasts that chain's
  certificate and last block. So a Byzantine leader whose block only some have seen notarized costs the next honest
  leader its epoch, but not the leader after that, who then has everything that it needs. A large block goes only to
  the replicas whose votes the certificate lacks: a copy for all would fill every uplink for as long as a proposal does.
- For liveness the paper needs honest leaders in a row, and so does this: with n = 4 three of them always are. If the
  first is refused, its two followers and the next Byzantine leader's block, without which nothing could be refused, are
  the three in a row; if that leader stays silent, the next three honest ones are.
- A leader that is still fetching a notarized chain two blocks longer than its own skips its epoch: a quorum would
  refuse its block, which would only waste bandwidth.
- Without the paper's echoes, a Byzantine leader can keep its block from one replica, which then needs more than an
  epoch to fetch it for the next proposal. So a replica may vote for such a proposal during the following epoch, unless
  it has voted there already, and it skips its own turn as leader meanwhile. Safety depends only on the order of votes.
- A certificate also covers its block's ancestors: an honest replica saw them notarized before it voted.
- The scenario's `block_interval_ms` makes epochs longer than 2Δ; with `propose_empty` off, a leader skips its epoch if
  there are no transactions to propose or to finalize. So an epoch without a proposal then times out only if the chain
  has transactions to finalize, or a change of committee is due.
- We found no program by the authors, so we could not check how one waits for a crashed leader.

Faults: n > 3f. Not responsive. Constant delay δ: a block is final E + 2δ after its proposal, when the next epoch's
block is notarized; one block per epoch; (n-1) + n(n-1) = n²-1 messages per block. A crashed leader costs its epoch, and
the two blocks before it wait for the next three in a row. Epochs never grow: if a full block takes longer than one, the
backlog of a short pause can stop the chain for good.
"""

from collections.abc import Iterator

import msgspec

from quorbit.consensus.chain import ChainReplica
from quorbit.consensus.effects import Adopted, Broadcast, Entered, Persist, Reason, Send, SetTimer
from quorbit.consensus.messages import (
    Ancestors,
    Block,
    Certificate,
    Fetch,
    Message,
    Proposal,
    QuorumCertificate,
    Vote,
    genesis_certificate,
)
from quorbit.consensus.pacemaker import BftParameters, epoch_ns
from quorbit.consensus.reminders import is_cheap_to_repeat
from quorbit.consensus.replica import Lockstep, ProtocolFacts, Recovered, Seat
from quorbit.consensus.types import Height, ReplicaId, View

PHASE = "vote"
EPOCH_DELTAS = 2.0
_EPOCH = "epoch"


class Echo(Message, frozen=True, array_like=True, tag=True):
    """A message with the certificate and last block of the sender's longest notarized chain.

    A replica broadcasts it when a leader has proposed on a shorter chain.
    """

    notarization: QuorumCertificate
    block: Block | None = None

    _is_relay = True

    def certificates(self) -> Iterator[Certificate]:
        yield self.notarization

    @property
    def payload_bytes(self) -> int:
        return 0 if self.block is None else self.block.payload.size_bytes

    @property
    def payload_count(self) -> int:
        return 0 if self.block is None else self.block.payload.count


class StreamletPromise(msgspec.Struct, frozen=True):
    """The voting state that a replica persists, so that it never contradicts its earlier messages after a restart."""

    voted: View
    proposed: View
    longest: QuorumCertificate


class Streamlet(ChainReplica):
    """One replica of Streamlet."""

    _unused_hooks = ("choose_timeout_ns", "choose_wait_ns")
    facts = ProtocolFacts(
        name="streamlet",
        paper="Chan and Shi, AFT 2020",
        fault_bound="n > 3f",
        responsive="no",
        commit_delays="E+2δ, E = 2Δ",
        period="E",
        messages_per_block="n²-1",
        view_change="none: a failed epoch passes",
        shape=Lockstep(),
        by_stake=True,
        timeout_deltas=EPOCH_DELTAS,
        timeout_follows_pace=True,
        paced_by_delta=True,
        one_vote_per=("view",),
        final_phase=PHASE,
    )
    Parameters = BftParameters
    parameters: BftParameters
    messages = (Proposal, Vote, Echo, Fetch, Ancestors)

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.view = View(0)
        self.voted = View(0)
        self.longest = genesis_certificate(PHASE)
        """The certificate of the head of the longest notarized chain seen."""
        self._epoch_ns = epoch_ns(seat.timeout_ns, seat.delta_ns, EPOCH_DELTAS, self.parameters)
        self._proposed = self._echoed = View(0)
        self._expects_block = self.parameters.propose_empty
        """False in an epoch that its leader may have skipped, which therefore does not time out."""
        self._heard_length = 0
        """The length of the longest notarized chain that a proposal has proved, even if its blocks are missing."""
        self._delayed: set[View] = set()
        """This epoch and the one before, if their proposals arrived in time but had to wait for their parents."""
        self._votes = seat.tally(seat.committee.quorum, seat.committee.stakes)

    def length(self, certificate: QuorumCertificate) -> int:
        """Return the number of blocks in the chain that ends with the block notarized by `certificate`."""
        return certificate.height

    # Events

    def on_start(self, recovered: Recovered) -> None:
        self.recover_tree(recovered)
        promise: StreamletPromise | None = recovered.get("promise")
        if promise is not None:
            self.voted, self._proposed, self.longest = promise.voted, promise.proposed, promise.longest
        self._begin_epoch()

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if type(message) is Vote:
            self._on_vote(sender, message)
        elif type(message) is Proposal:
            self._on_proposal(sender, message)
        elif type(message) is Echo:
            self._on_echo(sender, message)
        else:
            super().on_message(sender, message)

    def on_timer(self, timer: str) -> None:
        if timer == _EPOCH:
            self._begin_epoch()
        else:
            super().on_timer(timer)

    # Propose

    def _begin_epoch(self) -> None:
        """Enter the epoch that corresponds to the current time, and propose if this replica is its leader."""
        # Epochs follow the clock, regardless of the last one's outcome.
        self.view = View(self.now_ns // self._epoch_ns + 1)
        self._delayed &= {self.view - 1}
        self.emit(
            Entered(self.view, self._expects_block and self.longest.view < self.view - 1),
            SetTimer(_EPOCH, self.view * self._epoch_ns - self.now_ns),
        )
        # Transactions in this replica's mempool do not count, because the leader may not have them yet.
        self._expects_block = (
            self.parameters.propose_empty or self._is_handover_due() or self._has_unfinished_transactions()
        )
        if self.leader(self.view) == self.me and self._proposed < self.view:
            self._propose()

    def _is_handover_due(self) -> bool:
        end_ns = self._seat._epoch_end_ns
        return end_ns is not None and self.now_ns >= end_ns

    def _has_unfinished_transactions(self) -> bool:
        head = self.tree.get(self.longest.block, self.longest.height)
        blocks = () if head is None else self.tree.ancestors(head, self.tree.final.height)
        return any(block.payload.count for block in blocks)

    def _propose(self) -> None:
        parent = self.tree.get(self.longest.block, self.longest.height)
        behind = self._heard_length - self.length(self.longest)
        if parent is None or behind > 1 or (behind > 0 and self._delayed):
            return
        payload = self.payload_for(parent)
        if self._expects_block or payload.count:
            self._proposed = self.view
            block = Block(parent.id, Height(parent.height + 1), self.view, self.me, payload)
            self._persist_promise()
            self.emit(Broadcast(Proposal(block, self.longest)))

    # Vote

    def _on_proposal(self, sender: ReplicaId, proposal: Proposal) -> None:
        block, justify = proposal.block, proposal.justify
        if fault := self._fault_in(sender, proposal):
            self.reject(sender, fault)
            return
        self._expects_block |= block.view == self.view
        self._heard_length = max(self._heard_length, self.length(justify))
        if not self.holds_or_waits(justify.block, justify.height, sender, proposal):
            if block.view == self.view:
                self._delayed.add(block.view)
            return
        if not self.hold_if_valid(sender, block):
            return
        self._learn(justify)
        if (block.view != self.view and block.view not in self._delayed) or self.voted >= block.view:
            return
        if self.length(justify) >= self.length(self.longest):
            self.voted = block.view
            self._persist_promise()
            self.emit(Broadcast(Vote(PHASE, block.view, block.height, block.id)))
        elif self._echoed < block.view:
            self._echoed = block.view
            self._echo()

    def _echo(self) -> None:
        """Send the longest chain's certificate and last block to all, but a large block to none that signed it."""
        longest = self.longest
        block = self.tree.get(longest.block, longest.height)
        if block is None or is_cheap_to_repeat(block, self.committee):
            self.emit(Broadcast(Echo(longest, block)))
            return
        others = [peer for peer in map(ReplicaId, range(self.committee.n)) if peer != self.me]
        self.emit(*(Send(peer, Echo(longest, None if peer in longest.signers else block)) for peer in others))

    def _fault_in(self, sender: ReplicaId, proposal: Proposal) -> Reason | None:
        block, justify = proposal.block, proposal.justify
        if sender != self.leader(block.view) or block.proposer != sender:
            return Reason.WRONG_LEADER
        if block.parent != justify.block or block.height != justify.height + 1:
            return Reason.WRONG_PARENT
        if not self._sound(justify):
            return Reason.WEAK_CERTIFICATE
        if block.view <= justify.view or proposal.timeout_certificate is not None:
            return Reason.MALFORMED
        return None

    def _on_vote(self, sender: ReplicaId, vote: Vote) -> None:
        if vote.phase != PHASE:
            self.reject(sender, Reason.UNKNOWN)
        elif vote.height > self.tree.final.height:
            certificate = self._votes.add(sender, vote)
            if certificate is not None:
                self._on_echo(sender, Echo(certificate))

    # Notarized chains

    def _on_echo(self, sender: ReplicaId, echo: Echo) -> None:
        """Validate the certificate in `echo`, and apply it once its block is stored."""
        # The certificate was either built from votes here or sent by a peer.
        certificate, block = echo.notarization, echo.block
        if certificate.height <= self.tree.final.height:
            return
        if not self._sound(certificate):
            self.reject(sender, Reason.WEAK_CERTIFICATE)
        elif block is not None and (block.id, block.height) != (certificate.block, certificate.height):
            self.reject(sender, Reason.MALFORMED)
        elif block is not None and not self.holds_or_waits(block.parent, block.height - 1, sender, echo):
            return
        else:
            if block is not None:
                self.hold(block)
            if self.holds_or_waits(certificate.block, certificate.height, sender, echo):
                self._learn(certificate)

    def _sound(self, certificate: QuorumCertificate) -> bool:
        """Return True if a quorum of distinct replicas signed `certificate`. The host has verified the signatures."""
        if certificate.view == 0:
            return certificate == genesis_certificate(PHASE)
        return certificate.phase == PHASE and certificate.proves(self.committee.quorum, self.committee.stakes)

    def _learn(self, certificate: QuorumCertificate) -> None:
        """Act on a `certificate` that notarizes a stored block."""
        newest = self.tree.get(certificate.block, certificate.height)
        if newest is None or newest.height <= self.tree.final.height:
            return
        length, longest = self.length(certificate), self.length(self.longest)
        if length > longest or (length == longest and certificate.view > self.longest.view):
            self.longest = certificate
            self.emit(Adopted(newest))
        for last in self.tree.ancestors(newest, self.tree.final.height + 1):
            if self.finalizes(last):
                self.commit(self.tree.parent(last))
                self._votes.forget_heights(self.tree.final.height)
                return

    def finalizes(self, last: Block) -> bool:
        """Return True if `last`, its parent and its grandparent come from consecutive epochs."""
        middle = self.tree.parent(last)
        return last.view == middle.view + 1 == self.tree.parent(middle).view + 2

    def _persist_promise(self) -> None:
        self.emit(Persist("promise", StreamletPromise(self.voted, self._proposed, self.longest)))
