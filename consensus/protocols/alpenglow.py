"""Alpenglow: Kniep, Sliwinski and Wattenhofer, "Solana Alpenglow Consensus", white paper v1.1, 2025 (SIMD-0326).

Votor, the voting part (sections 2.4 to 2.7), by stake. Time is divided into slots, of which a leader has four in a row,
its window; it makes a block in each. All vote to notarize a slot's block or to skip the slot, and two paths to finality
run concurrently: 80 % of the stake notarize a block, or 60 % do and then 60 % vote to finalize it.

- Parents (definition 15): a window may begin on a certified block if all slots in between have skip certificates. Later
  slots must extend the block that the replica voted for in the slot before.
- Skip: a replica that has not voted in a slot when its timer fires, 3Δ after the latest time at which a correct leader
  would have finished, skips all slots of the window in which it has not voted.
- Fall back (definition 16): a replica that has voted otherwise in a slot also votes for a block with 40 % of the stake,
  or with 20 % if it has 60 % together with the skip votes, once the block's parent is certified. A replica that voted
  for a block also votes to skip if 40 % did not vote for the block with the most votes. 60 % of all these together are
  a certificate.
- Finalize: a replica votes to finalize once the block that it voted for is notarized, unless it has skipped or fallen
  back in this slot.
- Standstill (section 3.3): a replica for which nothing becomes final for 40Δ resends its certificates and votes.

Errata that are applied here: a fallback vote must check the parent (anza-xyz/alpenglow #361, agave #12328), the
final block counts as certified (agave #12888), and a replica that was cut off and has no skip certificates resumes from
the final block (agave #13638, #13650). Without `standstill_deltas` such replicas may wait for each other for ever.

Deviations:
- A block is one message, which is sent when its slot ends. So there is no first slice, whose absence tells others early
  that a leader has crashed, and a leader that has begun on the last block of the window before may still change that
  parent.
- Finalize votes name their block, so that 60 % of them are enough of a proof.
- Only a block's first certificate, the first proof of its finality, and skip certificates are relayed.
- A leader that restarts makes no blocks in a window that had begun before.
- A slot takes 1.6Δ, which is Solana's 400 ms at its Δ of 250 ms. Leaders rotate by stake, not at random.

Faults: Byzantine replicas have less than 20 % of the stake, n > 5f. A further 20 % may have crashed, but only if no
leader equivocates (assumption 3): otherwise two blocks with less than 40 % each can hold up a slot for ever. To
tolerate p crashes then takes n > 3f+3p (Abraham, Nayak and Ranchal-Pedrosa, Decentralized Thoughts, January 2026).
Constant delay δ: commit at 2δ if 80 % vote, else at 3δ; one block per slot, and δ more per window; (n-1)+4n(n-1) =
4n²-3n-1 messages per block: proposal, notarize, finalize and two certificates. A crashed leader costs 3Δ+2δ and a slot,
beside its four blocks.
"""

from collections.abc import Iterator, Mapping
from copy import replace
from dataclasses import dataclass, field
from typing import Annotated, Any, ClassVar

import msgspec

from quorbit.consensus.chain import ChainReplica
from quorbit.consensus.effects import Adopted, Broadcast, Entered, Persist, Reason, SetTimer
from quorbit.consensus.key_roles import Refines, Varied
from quorbit.consensus.messages import (
    NO_BLOCK,
    Ancestors,
    Block,
    CastVote,
    Certificate,
    Evidence,
    Fetch,
    Message,
    QuorumCertificate,
    Vote,
)
from quorbit.consensus.pacemaker import timeout_ns
from quorbit.consensus.replica import ProtocolFacts, Recovered, Seat, TwoPaths
from quorbit.consensus.types import BlockId, Height, ReplicaId, View

NOTARIZE, FINALIZE = "notarize", "finalize"
WINDOW = 4
"""Number of consecutive slots of one leader."""
SLOT_DELTAS = 1.6
"""Length of a slot in multiples of Δ: Solana's are of 400 ms, with a Δ of 250 ms."""
MAX_SLOTS_AHEAD = 1024
"""Number of slots after the last certified one in which votes are counted. It bounds the memory that an attacker can
fill."""
FALLBACKS = 3
"""Maximum number of notarize-fallback votes of one replica in one slot (definition 12)."""
_SLOT, _MAKE, _STANDSTILL = "slot ", "make", "standstill"

BlockRef = tuple[Height, BlockId]
"""A reference to a block: (height, id)."""


class AlpenglowParameters(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The keys that a scenario may set for Alpenglow."""

    block_interval_ms: Annotated[float, Varied("Pacing")] = 0
    """Length of a slot; 0 makes it 1.6Δ."""
    standstill_deltas: Annotated[float, Refines("Timeouts")] = 40
    """Time without a new final block after which a replica resends its certificates and votes, in multiples of Δ; 0 for
    never."""

    per_replica: ClassVar[tuple[str, ...]] = ("standstill_deltas",)

    def __post_init__(self) -> None:
        if self.block_interval_ms < 0:
            raise ValueError("`block_interval_ms` must not be negative")
        if self.standstill_deltas < 0:
            raise ValueError("`standstill_deltas` must not be negative")


class SlotBlock(Message, frozen=True, array_like=True, tag=True):
    """A message in which a leader proposes the block for one of its slots."""

    block: Block

    @property
    def kind(self) -> str:
        return "proposal"

    def proposes(self) -> Block:
        return self.block


class Skip(Message, frozen=True, array_like=True, tag=True):
    """A signed vote to skip a slot. `fallback` is True if the sender had already voted for a block in that slot."""

    view: View
    fallback: bool = False

    @property
    def kind(self) -> str:
        return "skip_fallback" if self.fallback else "skip"

    def votes(self) -> Iterator[CastVote]:
        if not self.fallback:
            yield NOTARIZE, self.view, Height(0), NO_BLOCK


class NotarizeFallback(Message, frozen=True, array_like=True, tag=True):
    """A fallback vote for a block, cast by a replica that has already voted differently in the same slot.

    This is not a subclass of `Vote`, because an honest replica may cast several in one slot.
    """

    view: View
    height: Height
    block: BlockId

    @property
    def kind(self) -> str:
        return "notarize_fallback"


class _MixedCertificate(Certificate, frozen=True, array_like=True):
    """A certificate that can contain both ordinary votes and fallback votes.

    A fallback vote is an extra vote by a replica that has already voted in the slot. `fallbacks[i]` is True if
    `signers[i]` cast one.
    """

    fallbacks: tuple[bool, ...]

    def __post_init__(self) -> None:
        super().__post_init__()
        if len(self.signers) != len(self.fallbacks):
            raise ValueError("a certificate of mixed votes needs the kind of each")

    def _evidence(self, first: Message, second: Message) -> Iterator[Evidence]:
        """Yield (signer, signed vote, signature); each signed the ordinary vote `first` or the fallback `second`."""
        for signer, signature, fallback in zip(self.signers, self.signatures, self.fallbacks, strict=True):
            yield signer, second if fallback else first, signature


class SkipCertificate(_MixedCertificate, frozen=True, array_like=True):
    """A certificate that replicas with 60 % of the stake voted to skip a slot, in their first vote or in a
    later one."""

    def evidence(self) -> Iterator[Evidence]:
        return self._evidence(Skip(self.view), Skip(self.view, fallback=True))


class FallbackCertificate(_MixedCertificate, frozen=True, array_like=True):
    """A proof that 60 % of the stake supports a block, counting both first votes and fallback votes.

    Later leaders may build on the block, but this proof is too weak for replicas to vote to finalize it.
    """

    height: Height
    block: BlockId

    def evidence(self) -> Iterator[Evidence]:
        named = self.view, self.height, self.block
        return self._evidence(Vote(NOTARIZE, *named), NotarizeFallback(*named))


class Certificates(Message, frozen=True, array_like=True, tag=True):
    """A message that relays certificates to other replicas.

    A replica relays a certificate when it first sees it, and resends all recent ones if nothing becomes final for a
    long time.
    """

    notarized: tuple[QuorumCertificate, ...] = ()
    final: tuple[QuorumCertificate, ...] = ()
    """Proofs of finality: finalize votes of 60 % of the stake, or notarize votes of 80 %."""
    fallbacks: tuple[FallbackCertificate, ...] = ()
    skipped: tuple[SkipCertificate, ...] = ()

    _is_relay = True

    def certificates(self) -> Iterator[Certificate]:
        yield from self.notarized
        yield from self.final
        yield from self.fallbacks
        yield from self.skipped


class Said(msgspec.Struct, frozen=True):
    """The votes of one replica in one slot."""

    view: View
    vote: Vote | None = None
    """The vote to notarize a block."""
    skip: bool = False
    skip_fallback: bool = False
    fallbacks: tuple[NotarizeFallback, ...] = ()
    final: bool = False
    """True if the replica has voted to finalize the block, after which it casts no other vote in the slot."""

    @property
    def voted(self) -> bool:
        """True if the replica has cast its first-round vote, to notarize or to skip."""
        return self.skip or self.vote is not None

    @property
    def bad(self) -> bool:
        """True if a skip vote or a fallback vote bars the replica from voting to finalize this slot."""
        return self.skip or self.skip_fallback or bool(self.fallbacks)

    def votes(self) -> Iterator[Message]:
        """Yield all votes of the replica in this slot as unsigned messages, for resending."""
        if self.vote is not None:
            yield self.vote
        if self.skip:
            yield Skip(self.view)
        if self.skip_fallback:
            yield Skip(self.view, fallback=True)
        yield from self.fallbacks
        if self.final and self.vote is not None:
            yield replace(self.vote, phase=FINALIZE)


class SlotPromise(msgspec.Struct, frozen=True):
    """The voting state that a replica persists, so that it never contradicts its earlier messages after a restart."""

    said: tuple[Said, ...]
    """The replica's votes in the slots from the last final one on."""
    made: View
    """The last slot for which the replica has proposed a block."""


@dataclass(slots=True)
class Slot:
    """A replica's state for one slot: the votes and certificates that it has received, and its own votes."""

    # The paper calls the received votes and certificates the Pool.

    said: Said
    proposed: Block | None = None
    """The first block that came from the leader."""
    came_ns: int = 0
    """The time at which `proposed` arrived."""
    votes: dict[ReplicaId, Vote | Skip] = field(default_factory=dict)
    """The first vote of each replica, to notarize a block or to skip."""
    notarizing: dict[BlockRef, int] = field(default_factory=dict)
    """The stake of the first-round votes for each block."""
    skipping: int = 0
    """The stake of the first-round votes to skip."""
    spoken: int = 0
    """The stake of all first-round votes."""
    fallbacks: dict[BlockRef, dict[ReplicaId, NotarizeFallback]] = field(default_factory=dict)
    skip_fallbacks: dict[ReplicaId, Skip] = field(default_factory=dict)
    finals: dict[ReplicaId, Vote] = field(default_factory=dict)
    finalizing: dict[BlockRef, int] = field(default_factory=dict)
    """Stake that finalizes each block."""
    certified: dict[BlockRef, FallbackCertificate | None] = field(default_factory=dict)
    """The blocks that may be built on, each with its fallback certificate, or with None if it is notarized or final."""
    notarized: QuorumCertificate | None = None
    skipped: SkipCertificate | None = None
    final: QuorumCertificate | None = None


def window_start(view: int) -> View:
    """Return the first slot of the leader's turn that contains the slot `view`: slots 5 to 8 give 5."""
    return View(view - (view - 1) % WINDOW)


def _block_ref(what: Block | Vote | NotarizeFallback | QuorumCertificate | FallbackCertificate) -> BlockRef:
    return what.height, what.id if isinstance(what, Block) else what.block


class Alpenglow(ChainReplica):
    """One replica of Alpenglow. A slot is a view."""

    _unused_hooks = ("choose_wait_ns",)
    facts = ProtocolFacts(
        name="alpenglow",
        paper="Kniep, Sliwinski and Wattenhofer, 2025, SIMD-0326",
        fault_bound="n > 5f",
        responsive="no: slots have a fixed length",
        commit_delays="2δ at 80%, else 3δ",
        period="1.6Δ",
        messages_per_block="4n²-3n-1",
        view_change="4.6Δ+2δ for four slots, n(n-1) skip votes each",
        shape=TwoPaths(),
        by_stake=True,
        timeout_deltas=3.0,
        paced_by_delta=True,
        timeout_follows_pace=True,
        one_vote_per=("view",),
        aggregates=True,
        final_phase=FINALIZE,
        resilience=5,
        two_rounds=True,
        views_per_turn=WINDOW,
    )
    Parameters = AlpenglowParameters
    messages = (SlotBlock, Vote, Skip, NotarizeFallback, Certificates, Fetch, Ancestors)

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        assert self.facts.timeout_deltas is not None, "there are slots to time out"
        self._timeout_ns = timeout_ns(seat, self.facts.timeout_deltas)
        self._slot_ns = round(seat.parameters.block_interval_ms * 1e6) or round(SLOT_DELTAS * seat.delta_ns)
        self._standstill_ns = round(seat.parameters.standstill_deltas * seat.delta_ns)
        total = seat.committee.total
        self._stakes = seat.committee.stakes or (1,) * seat.committee.n
        self._fast, self._weak, self._least = (-(-fifths * total // 5) for fifths in (4, 2, 1))
        """80 %, 40 % and 20 % of the stake."""
        self.view = View(0)
        """The first slot of the newest window that may have begun."""
        self._slots: dict[View, Slot] = {}
        """The state of each slot with any votes or certificates, from the last final one on."""
        self._parents: dict[View, list[BlockRef]] = {}
        """The blocks on which each window may begin, by its first slot."""
        self._watched: set[View] = set()
        """First slots of the windows whose timers have been set."""
        self._newest = View(0)
        """The last slot with a certificate."""
        self._pending_fallbacks: set[View] = set()
        """Slots with a fallback vote that is pending until its block arrives and the block's parent is certified."""
        self._proof: QuorumCertificate | None = None
        """The newest proof that a block is final. The block itself may still be missing."""
        self._made = View(0)
        """The last slot for which this replica has made a block."""
        self._making: View | None = None
        self._overdue = False
        """True if the block that is being made only waits for its parent."""
        self._adopted = View(0)

    # Events

    def on_start(self, recovered: Recovered) -> None:
        self.recover_tree(recovered)
        if "promise" in recovered:
            promise: SlotPromise = recovered["promise"]
            self._made = promise.made
            self._slots = {said.view: Slot(said) for said in promise.said}
        self._proof = recovered.get("proof")
        self._restart_from_final()
        self._await_standstill()
        if recovered:
            # This replica's window may be long over, and its blocks would carry all transactions since then.
            self._making = None
        if self._proof is not None and self._proof.view > self.tree.final.view:
            # The crash came while the final block was being fetched.
            self.handle_later(self.me, Certificates(final=(self._proof,)))

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if type(message) is Vote:
            self._on_vote(sender, message)
        elif type(message) is Certificates:
            self._on_certificates(sender, message)
        elif type(message) is SlotBlock:
            self._on_block(sender, message)
        elif type(message) is Skip:
            self._on_skip(sender, message)
        elif type(message) is NotarizeFallback:
            self._on_fallback(sender, message)
        else:
            super().on_message(sender, message)

    def on_timer(self, timer: str) -> None:
        if timer.startswith(_SLOT):
            self._time_out(View(int(timer.removeprefix(_SLOT))))
        elif timer == _MAKE:
            self._make()
        elif timer == _STANDSTILL:
            self._resend()
            self._await_standstill()
        else:
            super().on_timer(timer)

    def _slot(self, view: View) -> Slot:
        slot = self._slots.get(view)
        if slot is None:
            slot = self._slots[view] = Slot(Said(view))
        return slot

    def _open(self, view: View) -> Slot | None:
        """Return the state of slot `view`, created if needed; None if the slot is final or too far ahead."""
        return self._slot(view) if self.tree.final.view < view <= self._newest + MAX_SLOTS_AHEAD else None

    # Definition 15: where a window may begin

    def _start_ready_windows(self, view: View) -> None:
        """Start each leader's turn that has gained a valid parent block from a new certificate in slot `view`."""
        # A leader's turn, or window, is four consecutive slots.
        first = View(window_start(view) + WINDOW)
        while fresh := [each for each in self._valid_parents(first) if each not in self._parents.get(first, ())]:
            self._parents.setdefault(first, []).extend(fresh)
            self._begin(first)
            first = View(first + WINDOW)

    def _valid_parents(self, first: View) -> list[BlockRef]:
        """Return the certified blocks from which only skipped slots lead to the slot `first`."""
        found: list[BlockRef] = []
        for view in range(first - 1, first - 1 - WINDOW, -1):
            slot = self._slots.get(View(view))
            if slot is not None:
                found += slot.certified
            if slot is None or slot.skipped is None:
                return found
        return found + self._parents.get(View(first - WINDOW), [])

    def _begin(self, first: View) -> None:
        """Start the leader's turn that begins at slot `first`. Call this once a valid parent is known."""
        # This is the event ParentReady in algorithm 1 of the paper.
        if first > self.view:
            self.view = first
            self.emit(Entered(first, not self._slots[View(first - 1)].certified))
        self._set_window_timers(first)
        self._try_to_notarize(first)
        self._lead(first)

    def _set_window_timers(self, first: View) -> None:
        """Set the timeouts of one leader's four slots, starting at slot `first`, unless they are already set."""
        if first not in self._watched:
            self._watched.add(first)
            for slots in range(1, WINDOW + 1):
                slot, usual_ns = first + slots - 1, self._timeout_ns + slots * self._slot_ns
                self.emit(SetTimer(f"{_SLOT}{slot}", self.choose_timeout_ns(slot, usual_ns)))

    # Section 2.7: making blocks

    def _lead(self, first: View) -> None:
        """If this replica leads the four slots that start at slot `first`, schedule its first proposal."""
        # The proposal is due one slot duration after the previous slot's block arrived. If that block has not arrived,
        # the duration counts from now.
        if self.leader(first) == self.me and first > max(self._made, self._making or 0):
            before = self._slots[View(first - 1)]
            since_ns = self.now_ns if before.proposed is None else before.came_ns
            self._making = first
            self.emit(SetTimer(_MAKE, max(0, since_ns + self._slot_ns - self.now_ns)))

    def _make(self) -> None:
        """Propose the block that is due, and schedule the next unless this leader's turn is over."""
        view = self._making
        if view is None or view <= self.tree.final.view:
            self._making = None
            return
        parent = self._parent_of(view)
        self._overdue = parent is None
        if parent is None:
            return
        self._made = view
        self._making = View(view + 1) if view % WINDOW else None
        block = Block(parent.id, Height(parent.height + 1), view, self.me, self.payload_for(parent))
        self.emit(self._promise(), Broadcast(SlotBlock(block)))
        if self._making is not None:
            self.emit(SetTimer(_MAKE, self._slot_ns))

    def _parent_of(self, view: View) -> Block | None:
        """Return the block that this leader's proposal in slot `view` must extend, or None if it is missing."""
        if view != window_start(view):
            before = self._slots.get(View(view - 1))
            return None if before is None else before.proposed
        held = (self.tree.get(name, height) for height, name in self._parents[view])
        return next((block for block in held if block is not None), None)

    # Algorithm 2: votes of the first round, and to finalize

    def _on_block(self, sender: ReplicaId, message: SlotBlock) -> None:
        block = message.block
        if sender != self.leader(block.view) or block.proposer != sender:
            self.reject(sender, Reason.WRONG_LEADER)
        elif self._open(block.view) and self.holds_or_waits(block.parent, block.height - 1, sender, message):
            slot = self._open(block.view) if self.hold_if_valid(sender, block) else None
            if slot is not None and slot.proposed is None:
                slot.proposed, slot.came_ns = block, self.now_ns
                self._try_to_notarize(block.view)

    def _try_to_notarize(self, view: View) -> None:
        """Vote once in slot `view`, if its block's parent is valid. Then try the leader's next slot."""
        slot = self._open(view)
        if slot is None or slot.proposed is None or slot.said.voted or not self._has_valid_parent(slot.proposed):
            return
        vote = Vote(NOTARIZE, view, *_block_ref(slot.proposed))
        self._cast_vote(slot, vote, vote=vote)
        self._try_to_finalize(slot)
        self._try_fallback_votes(slot)
        if view % WINDOW:
            self._try_to_notarize(View(view + 1))

    def _has_valid_parent(self, block: Block) -> bool:
        """Return True if `block` extends a valid parent."""
        if block.view == window_start(block.view):
            return (block.height - 1, block.parent) in self._parents.get(block.view, ())
        before = self._slots.get(View(block.view - 1))
        return before is not None and before.said.vote is not None and before.said.vote.block == block.parent

    def _time_out(self, view: View) -> None:
        slot = self._open(view)
        if slot is not None and not slot.said.voted:
            self._skip_window(view)

    def _skip_window(self, view: View) -> None:
        """Vote to skip each slot of the turn of `view` in which this replica has not voted."""
        first = window_start(view)
        for each in range(first, first + WINDOW):
            slot = self._open(View(each))
            if slot is not None and not slot.said.voted:
                self._cast_vote(slot, Skip(View(each)), skip=True)
                self._try_fallback_votes(slot)

    def _try_to_finalize(self, slot: Slot) -> None:
        said, proof = slot.said, slot.notarized
        if proof is None or said.vote is None or said.bad or said.final:
            return
        if said.vote.block == proof.block:
            self._cast_vote(slot, Vote(FINALIZE, said.view, *_block_ref(proof)), final=True)

    def _cast_vote(self, slot: Slot, message: Message, **said: Any) -> None:
        slot.said = replace(slot.said, **said)
        self.emit(self._promise(), Broadcast(message))

    def _promise(self) -> Persist:
        said = tuple(slot.said for slot in self._slots.values() if slot.said.voted)
        return Persist("promise", SlotPromise(said, self._made))

    # Definition 16: falling back

    def _try_fallback_votes(self, slot: Slot) -> None:
        """Cast any fallback votes that the votes received in `slot` now require.

        A fallback vote is a second vote, for another block or for skipping, that lets a slot with split votes finish.
        """
        said = slot.said
        mine = 0 if said.vote is None else slot.notarizing.get(_block_ref(said.vote), 0)
        if not said.voted or said.final or slot.spoken - mine < self._least:
            return
        against = slot.spoken - max(slot.notarizing.values(), default=0)
        if said.vote is not None and not said.skip_fallback and against >= self._weak:
            self._skip_window(said.view)
            self._cast_vote(slot, Skip(said.view, fallback=True), skip_fallback=True)
        for named, stake in list(slot.notarizing.items()):
            together = stake >= self._least and stake + slot.skipping >= self.committee.quorum
            if (stake >= self._weak or together) and self._may_fall_back(slot, named):
                self._skip_window(said.view)
                vote = NotarizeFallback(said.view, *named)
                self._cast_vote(slot, vote, fallbacks=(*slot.said.fallbacks, vote))

    def _may_fall_back(self, slot: Slot, named: BlockRef) -> bool:
        """Return True if this replica may cast an additional (fallback) vote for a block in `slot`.

        `named` is the block's height and id. The block must have arrived, its parent must be certified, and this
        replica must not have voted for it yet.
        """
        # If the block or the parent's certificate is missing, the slot is marked for a later retry.
        said, (height, name) = slot.said, named
        if any(vote is not None and vote.block == name for vote in (said.vote, *said.fallbacks)):
            return False
        block = self.tree.get(name, height)
        if block is None:
            self.want(name, height, next(each for each, vote in slot.votes.items() if _is_for(vote, named)))
        elif self._is_certified(self.tree.parent(block)):
            return True
        self._pending_fallbacks.add(said.view)
        return False

    def _is_certified(self, block: Block) -> bool:
        slot = self._slots.get(block.view)
        return self.tree.is_final(block) or (slot is not None and _block_ref(block) in slot.certified)

    def _retry_fallbacks(self) -> None:
        """Retry the fallback votes that were waiting for a block or for its parent's certificate."""
        unclear, self._pending_fallbacks = sorted(self._pending_fallbacks), set()
        for view in unclear:
            slot = self._open(view)
            if slot is not None:
                self._try_fallback_votes(slot)

    # Definition 12: counting votes

    def _on_vote(self, sender: ReplicaId, vote: Vote) -> None:
        slot = self._open(vote.view)
        if vote.phase == NOTARIZE:
            if slot is not None and sender not in slot.votes:
                self._count_to_notarize(sender, vote, slot)
        elif vote.phase == FINALIZE:
            if slot is not None and sender not in slot.finals:
                self._count_to_finalize(sender, vote, slot)
        else:
            self.reject(sender, Reason.UNKNOWN)

    def _count_to_notarize(self, sender: ReplicaId, vote: Vote, slot: Slot) -> None:
        slot.votes[sender] = vote
        slot.spoken += self._stakes[sender]
        before = slot.notarizing.get(_block_ref(vote), 0)
        now = slot.notarizing[_block_ref(vote)] = before + self._stakes[sender]
        if before < self.committee.quorum <= now and slot.notarized is None:
            self._notarized(sender, slot, _certificate(vote, slot.votes))
        if before < self._fast <= now and slot.final is None:
            self._finalized(sender, slot, _certificate(vote, slot.votes))
        self._count_fallbacks(sender, slot, _block_ref(vote))
        self._try_fallback_votes(slot)

    def _count_to_finalize(self, sender: ReplicaId, vote: Vote, slot: Slot) -> None:
        slot.finals[sender] = vote
        before = slot.finalizing.get(_block_ref(vote), 0)
        now = slot.finalizing[_block_ref(vote)] = before + self._stakes[sender]
        if before < self.committee.quorum <= now and slot.final is None:
            self._finalized(sender, slot, _certificate(vote, slot.finals))

    def _on_skip(self, sender: ReplicaId, skip: Skip) -> None:
        slot = self._open(skip.view)
        if slot is None or sender in (slot.skip_fallbacks if skip.fallback else slot.votes):
            return
        if skip.fallback:
            slot.skip_fallbacks[sender] = skip
        else:
            slot.votes[sender] = skip
            slot.skipping += self._stakes[sender]
            slot.spoken += self._stakes[sender]
        if slot.skipped is None:
            skips = {each: vote for each, vote in slot.votes.items() if type(vote) is Skip}
            both = dict(sorted((slot.skip_fallbacks | skips).items()))
            if self.committee.votes(both) >= self.committee.quorum:
                self._skipped(
                    slot, SkipCertificate(skip.view, *_signed(both), tuple(each.fallback for each in both.values()))
                )
        self._try_fallback_votes(slot)

    def _on_fallback(self, sender: ReplicaId, vote: NotarizeFallback) -> None:
        slot = self._open(vote.view)
        if slot is not None and sum(sender in voters for voters in slot.fallbacks.values()) < FALLBACKS:
            slot.fallbacks.setdefault(_block_ref(vote), {}).setdefault(sender, vote)
            self._count_fallbacks(sender, slot, _block_ref(vote))

    def _count_fallbacks(self, sender: ReplicaId, slot: Slot, named: BlockRef) -> None:
        if named in slot.fallbacks and named not in slot.certified:
            first = {each: vote for each, vote in slot.votes.items() if _is_for(vote, named)}
            both = dict(sorted((slot.fallbacks[named] | first).items()))
            if self.committee.votes(both) >= self.committee.quorum:
                kinds = tuple(type(vote) is NotarizeFallback for vote in both.values())
                self._fell_back(sender, slot, FallbackCertificate(slot.said.view, *_signed(both), kinds, *named))

    # Definition 13: certificates, which are relayed when they are new

    def _on_certificates(self, sender: ReplicaId, message: Certificates) -> None:
        """Validate and apply each new certificate in `message`, even if its slot is far in the future."""
        quorum = self.committee.quorum
        for proof in message.notarized:
            if self._lacks(proof, "notarized"):
                if not self._proves(sender, proof, quorum if proof.phase == NOTARIZE else None):
                    return
                self._notarized(sender, self._slot(proof.view), proof)
        for fallback in message.fallbacks:
            slot = self._slots.get(fallback.view)
            if fallback.view > self.tree.final.view and (slot is None or _block_ref(fallback) not in slot.certified):
                if not self._proves(sender, fallback, quorum):
                    return
                self._fell_back(sender, self._slot(fallback.view), fallback)
        for skip in message.skipped:
            if self._lacks(skip, "skipped"):
                if not self._proves(sender, skip, quorum):
                    return
                self._skipped(self._slot(skip.view), skip)
        for proof in message.final:
            if self._lacks(proof, "final"):
                if not self._proves(sender, proof, {NOTARIZE: self._fast, FINALIZE: quorum}.get(proof.phase)):
                    return
                self._finalized(sender, self._slot(proof.view), proof)

    def _lacks(self, proof: Certificate, kind: str) -> bool:
        """Return True if the slot of `proof` is not final and has no certificate of this `kind`."""
        slot = self._slots.get(proof.view)
        return proof.view > self.tree.final.view and (slot is None or getattr(slot, kind) is None)

    def _proves(self, sender: ReplicaId, certificate: Certificate, enough: int | None) -> bool:
        """Return True if the signers hold `enough` stake. Otherwise report the message as rejected."""
        if enough is not None and certificate.proves(enough, self.committee.stakes):
            return True
        self.reject(sender, Reason.WEAK_CERTIFICATE)
        return False

    def _notarized(self, sender: ReplicaId, slot: Slot, proof: QuorumCertificate) -> None:
        slot.notarized = proof
        self.emit(Broadcast(Certificates(notarized=(proof,))))
        self._try_to_finalize(slot)
        self._certify(sender, slot, _block_ref(proof), None)

    def _fell_back(self, sender: ReplicaId, slot: Slot, proof: FallbackCertificate) -> None:
        self.emit(Broadcast(Certificates(fallbacks=(proof,))))
        self._certify(sender, slot, _block_ref(proof), proof)

    def _skipped(self, slot: Slot, proof: SkipCertificate) -> None:
        slot.skipped = proof
        self._newest = max(self._newest, proof.view)
        self.emit(Broadcast(Certificates(skipped=(proof,))))
        self._start_ready_windows(proof.view)

    def _finalized(self, sender: ReplicaId, slot: Slot, proof: QuorumCertificate) -> None:
        slot.final = proof
        if self._proof is None or proof.view > self._proof.view:
            self._proof = proof
            self.emit(Persist("proof", proof))
        self.emit(Broadcast(Certificates(final=(proof,))))
        self._certify(sender, slot, _block_ref(proof), None)
        self._set_window_timers(window_start(proof.view))
        block = self.tree.get(proof.block, proof.height)
        if block is not None:
            self._settle(block)

    def _certify(self, sender: ReplicaId, slot: Slot, named: BlockRef, proof: FallbackCertificate | None) -> None:
        """Record that the block `named` (height, id) is certified, and fetch it from `sender` if it is missing."""
        # Work that was waiting for the certificate resumes.
        known = named in slot.certified
        slot.certified[named] = proof
        if known:
            return
        height, name = named
        self._newest = max(self._newest, slot.said.view)
        block = self.tree.get(name, height)
        if block is None:
            self.want(name, height, sender)
        else:
            self._adopt(block)
        self._start_ready_windows(slot.said.view)
        self._retry_fallbacks()

    def _adopt(self, block: Block) -> None:
        if block.view > self._adopted:
            self._adopted = block.view
            self.emit(Adopted(block))

    # Final blocks

    def on_held(self, block: Block) -> None:
        """Resume the work that was waiting for `block` to arrive, such as committing it, voting or proposing."""
        slot = self._slots.get(block.view)
        if slot is not None and _block_ref(block) in slot.certified:
            self._adopt(block)
            if slot.final is not None and slot.final.block == block.id:
                self._settle(block)
        self._retry_fallbacks()
        if self._overdue:
            self._make()

    def _settle(self, block: Block) -> None:
        """Commit `block`, and drop the state of all earlier slots."""
        if block.height > self.tree.final.height:
            self.commit(block)
            self._restart_from_final()
            self._await_standstill()

    def _restart_from_final(self) -> None:
        """Continue the protocol from the last final block, and drop the state of earlier slots."""
        final = self.tree.final
        self._slots = {view: slot for view, slot in self._slots.items() if view >= final.view}
        self._parents = {first: blocks for first, blocks in self._parents.items() if first > final.view}
        self._watched = {first for first in self._watched if first + WINDOW > final.view}
        self._slot(final.view).certified.setdefault(_block_ref(final))
        self._newest = max(self._newest, final.view)
        self._start_ready_windows(final.view)
        if final.view % WINDOW:
            self._set_window_timers(window_start(final.view))

    # Section 3.3: standstill

    def _await_standstill(self) -> None:
        if self._standstill_ns:
            self.emit(SetTimer(_STANDSTILL, self._standstill_ns))

    def _resend(self) -> None:
        """Rebroadcast what peers may have missed, so that a stalled chain can continue."""
        later = [slot for slot in self._slots.values() if slot.said.view > self.tree.final.view]
        known = Certificates(
            notarized=tuple(slot.notarized for slot in later if slot.notarized is not None),
            final=() if self._proof is None else (self._proof,),
            fallbacks=tuple(proof for slot in later for proof in slot.certified.values() if proof is not None),
            skipped=tuple(slot.skipped for slot in later if slot.skipped is not None),
        )
        self.emit(Broadcast(known), *(Broadcast(vote) for slot in later for vote in slot.said.votes()))


def _is_for(vote: Vote | Skip, named: BlockRef) -> bool:
    return type(vote) is Vote and _block_ref(vote) == named


def _signed(votes: Mapping[ReplicaId, Message]) -> tuple[tuple[ReplicaId, ...], tuple[bytes, ...]]:
    return tuple(votes), tuple(vote.signature for vote in votes.values())


def _certificate(of: Vote, votes: Mapping[ReplicaId, Vote | Skip]) -> QuorumCertificate:
    """Build a certificate for the block that the vote `of` supports, from those `votes` that are for the same block."""
    same = dict(sorted((sender, vote) for sender, vote in votes.items() if _is_for(vote, _block_ref(of))))
    return QuorumCertificate(of.view, *_signed(same), of.phase, of.height, of.block)
