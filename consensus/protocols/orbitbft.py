"""OrbitBFT: agreement in each orbital plane first, then among the planes' representatives, all of it PBFT.

After Sun, Liu, Xu and Cheng, ICDCS 2026 (arXiv 2605.08132), who divide a constellation by its planes, because these
keep their shape, and let consensus in a plane come before consensus between planes. Of the paper only the abstract
and the first lines were available, so the steps are our own. One decision:

- Only the first replica of each plane, its representative, has a vote in the committee. The leader proposes to the
  other representatives. The unmodified `Pbft` class does that: the committee assigns the votes, and broadcasts go only
  to the replicas that have votes.
- A representative passes a proposal to PBFT only once its plane has agreed on it. For that it leads another PBFT,
  among the plane's replicas alone (`consensus/groups.py`) and about this block alone. A quorum of the plane has then
  received the block.
- When a block is final, each representative sends the certificate to its plane. The other replicas trust only a quorum
  of representatives, never a single one.
- Bypass: a replica that hears nothing from its representative asks all of them for a view change, as in PBFT. That
  changes no view, because the replica has no vote. But a representative that has committed more answers with the proof,
  and with the blocks.

If every plane has a single replica, there is nothing to agree on first, and this is PBFT: on the ground, and in
laboratories unless `plane_size` says otherwise.

Deviations from the abstract: messages take the network's routes, and the protocol does not relay them hop by hop.
Votes are not collected by leaders, which would make the number of messages linear. A representative is never
replaced: if it is faulty, its plane has no vote but still learns the decisions.
We found no public program, so we could not check how one waits for a crashed leader.

Faults: of m planes, F = ⌊(m-1)/3⌋ may be lost. A plane is lost if its representative fails, or more than ⌊(s-1)/3⌋ of
its s replicas. So F faulty replicas are tolerated wherever they sit, but F+1 representatives are enough to break
agreement, whereas PBFT tolerates ⌊(n-1)/3⌋ of all n. Constant delay δ: the leader's proposal, three delays in the
planes, two among the representatives: final after 6δ for these, and after 7δ for the others. Messages for a decision:
2m²-m-1 among representatives, and 2s²-s-1 and s-1 in each plane, 2m²+2ms²-3m-1 in all if the planes are of equal size.
"""

from collections.abc import Iterator, Sequence
from copy import replace
from dataclasses import dataclass, field
from typing import Annotated, Any

from quorbit.consensus.chain import blocks_in
from quorbit.consensus.effects import Broadcast, Effect, Persist, Reason, Send, Settled
from quorbit.consensus.groups import GROUP_PREFIX, Group, Within
from quorbit.consensus.key_roles import PROTOCOL_RULE
from quorbit.consensus.messages import Ancestors, Block, Evidence, Fetch, Message, Vote
from quorbit.consensus.pacemaker import ViewTimer, WindowPace
from quorbit.consensus.protocols.pbft import (
    FetchPrePrepare,
    NewView,
    Pbft,
    PbftParameters,
    PrePrepare,
    StableCheckpoint,
    ViewChange,
)
from quorbit.consensus.reminders import Reminder
from quorbit.consensus.replica import PlaneByPlane, ProtocolFacts, Recovered, Seat
from quorbit.consensus.tally import Tally
from quorbit.consensus.types import BlockId, Height, ReplicaId

TIMEOUT_DELTAS = 12.0
"""The default view timeout in multiples of Δ: PBFT's timeout plus the time for agreement within a plane. A decision
takes up to 7Δ."""


class InPlane(
    Within[
        PrePrepare | Vote | ViewChange | StableCheckpoint | NewView | Fetch | Ancestors | Reminder | FetchPrePrepare
    ],
    frozen=True,
    array_like=True,
    tag=True,
):
    """A message of the PBFT instance in which the replicas of one orbital plane agree on one block.

    The `group` field holds the id of that block.
    """

    height: Height = Height(0)
    """The block's height."""
    proposal: PrePrepare | None = None
    """The global leader's signed proposal of the block. It is attached only to the plane's own pre-prepare."""

    def evidence(self) -> Iterator[Evidence]:
        yield from super().evidence()
        if self.proposal is not None:
            yield self.proposal.block.proposer, self.proposal.statement(), self.proposal.signature


@dataclass(slots=True)
class PlaneAgreement:
    """This replica's part in the PBFT instance that its orbital plane runs to agree on one block."""

    block: Block
    group: Group | None
    """The PBFT instance within the plane; None once the plane has agreed."""


@dataclass(slots=True)
class OwnPlane:
    """The replicas in this replica's orbital plane, and the state of their agreements on blocks."""

    members: tuple[ReplicaId, ...]
    """The replicas of the plane. The first is its representative."""
    representatives: tuple[ReplicaId, ...]
    """The representatives of all planes."""
    agreements: dict[BlockId, PlaneAgreement] = field(default_factory=dict)
    """The plane's running and finished agreements on blocks that are not final yet."""
    deferred: dict[BlockId, tuple[ReplicaId, PrePrepare]] = field(default_factory=dict)
    """Proposals, with their senders, that the representative defers until its plane has agreed on them."""
    seen_before_crash: frozenset[BlockId] = frozenset()
    """The blocks that the replica had received before a crash. It may have voted on them in its plane, and those votes
    are not persisted, so it stays out of their agreements. They are listed by id, because a watermark such as the
    highest view could be moved by one Byzantine proposal."""

    def forget(self, final: Height) -> None:
        """Drop this orbital plane's state for blocks that are already final. `final` is the highest final height."""
        self.agreements = {name: each for name, each in self.agreements.items() if each.block.height > final}
        self.deferred = {name: each for name, each in self.deferred.items() if each[1].block.height > final}


class OrbitBftParameters(PbftParameters, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The keys that a scenario may set for OrbitBFT."""

    plane_size: Annotated[int | None, PROTOCOL_RULE] = None
    """Number of consecutive replicas that form a plane; when left out, replicas whose satellites share an orbital plane
    form one, and every other replica is a plane of its own."""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.plane_size is not None and self.plane_size < 1:
            raise ValueError("`plane_size` must be at least 1")


class OrbitBft(Pbft):
    """One replica of OrbitBFT."""

    facts = ProtocolFacts(
        name="orbitbft",
        paper="our reading of the abstract of Sun et al., arXiv 2605.08132",
        fault_bound="m > 3F planes",
        responsive="yes",
        commit_delays="7δ (our reading)",
        period="6δ (window 1)",
        messages_per_block="≈2m(m+s²)",
        view_change="m² view changes, m-1 new views",
        shape=PlaneByPlane(),
        by_stake=True,
        by_plane=True,
        timeout_deltas=TIMEOUT_DELTAS,
        one_vote_per=("view", "height"),
        final_phase=Pbft.facts.final_phase,
    )
    Parameters = OrbitBftParameters
    parameters: OrbitBftParameters
    messages = (*Pbft.messages, InPlane)  # type: ignore[assignment]  # one more than PBFT has

    def __init__(self, seat: Seat) -> None:
        planes = seat.committee.planes
        if planes:
            # Votes go only to representatives, so they are delivered individually and cannot be batched.
            seat = replace(seat, tally=Tally)
        super().__init__(seat)
        if planes:
            self._pace = WindowPace(seat, ViewTimer.of(type(self), seat, TIMEOUT_DELTAS))
        # None if every plane has a single replica. It is one attribute because a `Replica` should have few.
        self._plane = next(
            (OwnPlane(plane, tuple(each[0] for each in planes)) for plane in planes if self.me in plane), None
        )

    # Events

    def on_start(self, recovered: Recovered) -> None:
        if self._plane is not None:
            self._plane.seen_before_crash = frozenset(block.id for block in blocks_in(recovered))
        super().on_start(recovered)

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        plane = self._plane
        if plane is None:
            super().on_message(sender, message)
        elif type(message) is InPlane:
            self._on_in_plane(plane, sender, message)
        elif type(message) is PrePrepare and self._is_for_plane(plane, sender, message):
            self._submit_to_plane(plane, sender, message)
        elif type(message) is ViewChange and sender not in plane.representatives:
            self._on_non_voter_view_change(sender, message)
        else:
            super().on_message(sender, message)

    def on_timer(self, timer: str) -> None:
        if self._plane is None or not timer.startswith(GROUP_PREFIX):
            super().on_timer(timer)
            return
        for agreement in list(self._plane.agreements.values()):
            if agreement.group is not None:
                self._apply_plane_effects(self._plane, agreement, agreement.group.fire(timer, self.now_ns))

    # Among representatives

    def emit(self, *effects: Effect) -> None:
        """Emit `effects`, but send broadcasts only to the representatives, one replica from each orbital plane.

        Only representatives vote, so any other replica's broadcast votes are dropped.
        """
        plane = self._plane
        if plane is None:
            super().emit(*effects)
            return
        for effect in effects:
            if type(effect) is not Broadcast or effect.to is not None:
                super().emit(effect)
            elif self.me == plane.members[0] or type(effect.message) is not Vote:
                super().emit(Broadcast(effect.message, plane.representatives))

    def persist_final(self) -> None:
        """Persist the newest final block, and drop the state kept for blocks that are now final.

        If this replica represents its orbital plane, it also sends the commit certificate to the rest of the plane.
        """
        super().persist_final()
        plane, final = self._plane, self.tree.final.height
        if plane is None:
            return
        first, *others = plane.members
        if self.me == first and others:
            self.emit(Broadcast(StableCheckpoint(self.committed), tuple(others)))
        elif self.me != first and final % self.parameters.checkpoint_interval == 0:
            # Replicas without a vote receive no checkpoint votes, so they prune here.
            self.tree.prune(final)
        plane.forget(final)

    def _on_non_voter_view_change(self, sender: ReplicaId, change: ViewChange) -> None:
        """Send the newest commit certificate to a non-voting replica that is behind."""
        if change.committed.height < self.committed.height:
            self.emit(Send(sender, StableCheckpoint(self.committed)))

    # In the plane

    def _lacks_pre_prepare(self, reminder: Reminder) -> bool:
        is_deferred = self._plane is not None and reminder.block in self._plane.deferred
        return not is_deferred and super()._lacks_pre_prepare(reminder)

    def _is_for_plane(self, plane: OwnPlane, sender: ReplicaId, proposal: PrePrepare) -> bool:
        """Return True if this replica represents a plane that has yet to agree on `proposal`."""
        # The proposal must come from the leader of its view, and that view must not be later than this replica's.
        block, agreement = proposal.block, plane.agreements.get(proposal.block.id)
        return (
            len(plane.members) > 1
            and self.me == plane.members[0]
            and sender == self.leader(proposal.view) == block.proposer
            and block.view == proposal.view <= self.view
            and block.height > self.tree.final.height
            and (agreement is None or agreement.group is not None)
        )

    def _submit_to_plane(self, plane: OwnPlane, sender: ReplicaId, proposal: PrePrepare) -> None:
        """Start the plane's agreement on `proposal`, unless it is running, and defer the proposal until then."""
        block = proposal.block
        if self.holds_or_waits(block.parent, block.height - 1, sender, proposal):
            plane.deferred[block.id] = sender, proposal
            if self.hold_if_valid(sender, block):
                self._join(plane, block, proposal)

    def _join(self, plane: OwnPlane, block: Block, proposal: PrePrepare | None) -> PlaneAgreement | None:
        """Return the PBFT instance in which this orbital plane agrees on `block`, starting the instance if needed.

        Returns None for a block that this replica saw before a crash. Joining again could make it vote twice.
        """
        if block.id in plane.agreements or block.id in plane.seen_before_crash:
            return plane.agreements.get(block.id)

        def within(message: Any, signers: tuple[ReplicaId, ...]) -> InPlane:
            return InPlane(block.id, message, signers, block.height, proposal if type(message) is PrePrepare else None)

        seat = replace(
            self._seat,
            payloads=lambda now_ns, most, parent: block.payload,
            parameters=PbftParameters(),
            timeout_ns=self._timeout_ns,
        )
        group = Group(Pbft, plane.members, block.id, seat, within)
        agreement = plane.agreements[block.id] = PlaneAgreement(block, group)
        self._apply_plane_effects(plane, agreement, group.start({}, self.now_ns))
        return agreement

    def _on_in_plane(self, plane: OwnPlane, sender: ReplicaId, message: InPlane) -> None:
        """Handle a `message` of the PBFT instance that runs among the replicas of this replica's orbital plane."""
        name, height, proposal = BlockId(message.group), message.height, message.proposal
        if sender not in plane.members or (proposal is not None and not self._is_proposal_of(proposal, name, height)):
            self.reject(sender, Reason.MALFORMED)
            return
        if height <= self.tree.final.height:
            return
        if proposal is not None and self.holds_or_waits(proposal.block.parent, height - 1, sender, message):
            self.hold_if_valid(sender, proposal.block)
        block = self.holds_or_waits(name, height, sender, message)
        agreement = None if block is None else self._join(plane, block, proposal)
        if agreement is not None and agreement.group is not None:
            self._apply_plane_effects(plane, agreement, agreement.group.receive(sender, message, self.now_ns))

    def _is_proposal_of(self, proposal: PrePrepare, name: BlockId, height: Height) -> bool:
        """Return True if `proposal` holds the block `name` at `height`, made by the leader of its view."""
        # This check keeps other replicas from starting agreements on invented blocks.
        block = proposal.block
        return (block.id, block.height, block.proposer) == (name, height, self.leader(proposal.view))

    def _apply_plane_effects(self, plane: OwnPlane, agreement: PlaneAgreement, effects: Sequence[Effect]) -> None:
        """Emit the `effects` of the PBFT instance within an orbital plane, and stop that instance when it decides.

        `Persist` effects are dropped. So are effects after the decision, because each instance decides only one block.
        """
        for effect in effects:
            if type(effect) is not Persist:
                self.emit(effect)
            if type(effect) is Settled:
                agreement.group = None
                if agreement.block.id in plane.deferred:
                    self.handle_later(*plane.deferred.pop(agreement.block.id))
                return
