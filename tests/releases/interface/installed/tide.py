"""Tide: a leader for each view of fixed length, which proposes on the newest certified block; two certified blocks of
neighbouring views make the first of them final. It has messages, a certificate and parameters of its own."""

from collections.abc import Iterator

import msgspec

from quorbit.protocol import (
    GENESIS,
    Adopted,
    Ancestors,
    BftParameters,
    Block,
    Broadcast,
    CancelTimer,
    Certificate,
    ChainReplica,
    Entered,
    Fetch,
    Height,
    Lockstep,
    Message,
    Persist,
    Proposal,
    ProtocolFacts,
    QuorumCertificate,
    Reason,
    Recovered,
    ReplicaId,
    Seat,
    Send,
    SetTimer,
    Tally,
    View,
    Vote,
    epoch_ns,
    genesis_certificate,
)


class Parameters(BftParameters, frozen=True, forbid_unknown_fields=True):
    """What a scenario may set."""

    patience: float = 3.0
    """Length of a view, in Δ."""


class Newest(Message, frozen=True, array_like=True, tag=True):
    """A replica tells the next leader of the newest certificate that it knows."""

    certificate: QuorumCertificate

    def certificates(self) -> Iterator[Certificate]:
        yield self.certificate


class Tide(ChainReplica):
    """A replica."""

    facts = ProtocolFacts(
        name="tide",
        paper="none",
        fault_bound="n > 3f",
        commit_delays="2 views",
        period="a view",
        messages_per_block="n²",
        timeout_deltas=3.0,
        one_vote_per=("phase", "view"),
    )
    Parameters = Parameters
    messages = (Proposal, Vote, Newest, *ChainReplica.messages)

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.view_ns = epoch_ns(seat.timeout_ns, seat.delta_ns, self.parameters.patience, self.parameters)
        self.votes = Tally(self.committee.quorum)
        self.view = View(0)

    def on_start(self, recovered: Recovered) -> None:
        self.recover_tree(recovered)
        self.voted = recovered.get("voted", GENESIS)
        self.newest = recovered.get("newest", genesis_certificate("tide"))
        self.begin_view()

    def on_timer(self, timer: str) -> None:
        if timer == "view":
            self.begin_view()
        elif timer == "propose":
            self.propose()
        else:
            super().on_timer(timer)

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if isinstance(message, Vote):
            self.on_vote(sender, message)
        elif isinstance(message, Proposal):
            self.on_proposal(sender, message)
        elif isinstance(message, Newest):
            self.learn(message.certificate, sender, message)
        else:
            assert isinstance(message, (Fetch, Ancestors))
            super().on_message(sender, message)

    def begin_view(self) -> None:
        self.view = View(self.now_ns // self.view_ns + 1)
        self.emit(
            Entered(self.view, self.newest.view < self.view - 1),
            CancelTimer("propose"),
            SetTimer("view", self.view * self.view_ns - self.now_ns),
            Send(self.leader(self.view), Newest(self.newest)),
        )
        if self.leader(self.view) == self.me:
            self.emit(SetTimer("propose", self.delta_ns))

    def propose(self) -> None:
        parent = self.tree.get(self.newest.block, self.newest.height) or self.tree.final
        block = Block(parent.id, Height(parent.height + 1), self.view, self.me, self.payload_for(parent))
        self.emit(Broadcast(Proposal(block, self.newest)))

    def on_proposal(self, sender: ReplicaId, proposal: Proposal) -> None:
        block, justify = proposal.block, proposal.justify
        if sender != self.leader(block.view) or block.parent != justify.block:
            self.reject(sender, Reason.MALFORMED)
        elif self.learn(justify, sender, proposal):
            self.hold(block)
            if block.view == self.view > self.voted.view and justify.view >= self.newest.view:
                self.voted = block
                vote = Vote("tide", block.view, block.height, block.id)
                self.emit(Persist("voted", block), Adopted(block), Broadcast(vote))

    def on_vote(self, sender: ReplicaId, vote: Vote) -> None:
        if self.holds_or_waits(vote.block, vote.height, sender, vote):
            certificate = self.votes.add(sender, vote)
            if certificate is not None:
                self.learn(certificate, sender, vote)

    def learn(self, certificate: QuorumCertificate, sender: ReplicaId, message: Message) -> bool:
        if certificate != genesis_certificate("tide") and not certificate.proves(self.committee.quorum):
            self.reject(sender, Reason.WEAK_CERTIFICATE)
            return False
        block = self.holds_or_waits(certificate.block, certificate.height, sender, message)
        if block is None:
            return False
        if certificate.view > self.newest.view:
            self.newest = certificate
            self.emit(Persist("newest", certificate))
            parent = self.tree.parent(block)
            if parent is not None and parent.height > self.tree.final.height and parent.view == block.view - 1:
                self.commit(parent)
                self.votes.forget_views(View(parent.view))
        return True


assert issubclass(Parameters, msgspec.Struct)
assert Lockstep() == Lockstep()
