"""Autobahn: Giridharan et al., "Autobahn: Seamless high speed BFT", SOSP 2024 (arXiv 2401.10369).

Data dissemination is separate from agreement. Each replica has a lane, its own chain of batches, which grows as long as
f+1 replicas are connected. Agreement is on cuts: one batch of each lane, which includes all its predecessors. So the
first cut after an outage commits the whole backlog, however large. The rules are those of the authors'
`primary/src/core.rs` (github.com/neilgiri/autobahn-artifact, branch `autobahn`).

This module has the agreement; `autobahn_lanes` has the lanes, and `autobahn_messages` the messages of both.

- Lanes: a replica broadcasts a batch in a car, and every replica that has the previous batch acknowledges it. f+1
  acknowledgements prove that it is available; the next car carries that proof.
- Slots: each decides one cut. The leader of slot s proposes once it knows the cut proposed in slot s-1, has new batches
  from a quorum of lanes, and slot s-k is decided, where k is `parallel_slots`.
- Votes: a replica votes for a cut if it knows that each batch is available, from its car or from a proof.
- Fast path: the votes of all n decide. Slow path: a quorum's votes make a certificate, which the leader shows to all,
  and a quorum that has seen it decides.
- View change, for one slot alone: a replica that times out reports the newest certificate that it has seen, and its
  own last vote. Of a quorum's reports the newest certificate's cut survives, or a newer one that f+1 report to have
  voted for; if there is neither, the new leader may propose any cut.
- Order: slot by slot, and within a slot by height and then by lane, whatever is not yet ordered.

A block is a batch of a lane: its latency runs from the moment when its replica sends it until it is committed.

Deviations:
- The slow path does not wait until the fast one has failed, unless `fast_path_wait_ms` says so: both run concurrently.
- Reports count votes for a cut from any view: after a fast decision a new leader proposes the same cut again, and
  may find some reports from the old view and some from its own.
- A cut names the one that was decided k slots before, so the proofs of the last k slots prove all others. The authors'
  leader shows the certificate of slot s-k; here a replica that lacks that decision asks for it.
- All replicas acknowledge, not only f+1, and there is no reputation penalty for batches that others had to fetch.
- What was missed is fetched in parts, as `consensus/fetcher.py` says, and not in one exchange. After a restart or
  a timeout a lane's batches begin small, too. A batch that lacks acknowledgements is repeated as
  `consensus/reminders.py` says.
- A Byzantine replica's lane may fork. The branch that a cut names then counts, above the height already ordered.
  A batch that repeats transactions of the other branch is skipped.
- A slot's timeout doubles with each view. The authors' is constant (`core.rs`), and they skip no crashed leader either
  (`leader.rs`). With any replica down, their fast path waits out `fast_path_timeout` (by default 500 ms) in each slot.

Faults: n > 3f. Constant delay δ: a batch is final at all others 4δ after it was sent, and 6δ on the slow path: δ to the
leader, and from there to all and back once or twice, and to all. With `optimistic_tips` off it takes 2δ more, for the
acknowledgements and the car that carries them. Each lane adds a batch every 2δ, and slots follow at the same rate.
"""

from collections.abc import Collection, Iterable
from copy import replace
from dataclasses import dataclass, field
from itertools import count
from typing import Annotated, Any, ClassVar

import msgspec

from quorbit.consensus.effects import (
    Broadcast,
    CancelTimer,
    Committed,
    Entered,
    Persist,
    Reason,
    Send,
    SetTimer,
)
from quorbit.consensus.fetcher import Fetcher
from quorbit.consensus.key_roles import PROTOCOL_RULE, Needs, Refines, Varied
from quorbit.consensus.messages import GENESIS, Message, QuorumCertificate, Vote
from quorbit.consensus.pacemaker import ViewTimer, timeout_ns
from quorbit.consensus.protocols.autobahn_lanes import LaneReplica
from quorbit.consensus.protocols.autobahn_messages import (
    CONFIRM,
    EMPTY,
    PREPARE,
    Acknowledge,
    Batches,
    Car,
    Commit,
    Confirm,
    Cuts,
    FetchBatches,
    FetchCuts,
    GiveUp,
    LaneCut,
    Prepare,
    Proven,
    Tip,
)
from quorbit.consensus.protocols.autobahn_messages import Availability as Availability
from quorbit.consensus.reminders import Reminder
from quorbit.consensus.replica import LaneCuts, ProtocolFacts, Recovered, Seat
from quorbit.consensus.storage import GrowingMap
from quorbit.consensus.tally import Tally
from quorbit.consensus.types import BlockId, Committee, Height, ReplicaId, View

TIMEOUT_DELTAS = 5.0
"""The default timeout for a proposal, and then for the decision, in multiples of Δ. The next leader has new batches
within 3Δ and its proposal takes Δ; the slow path takes 4Δ from the votes to the decision."""
MAX_DOUBLINGS = 10
_NEXT, _FETCH = "next", "fetch"
_SLOT, _REPORT, _CONFIRM = "slot ", "report ", "confirm "


def _stride(committee: Committee) -> int:
    """Return how many view numbers each slot gets: a slot and a view within it are packed into one number."""
    # One more than a multiple of n, so that each slot starts one round-robin leader further on than the slot before.
    return committee.n * (2**20 // committee.n) + 1


def _decision_bytes(proven: Proven) -> int:
    """Estimate how many bytes a decided proposal and its certificate take up in a message."""
    # 40 bytes per hash and 68 per signer.
    signers = 0 if proven.certificate is None else len(proven.certificate.signers)
    return 40 * (1 + len(proven.cut.tips)) + 68 * signers


class Promise(msgspec.Struct, frozen=True):
    """A replica's persisted state for one slot: its view, proposal, vote and newest certificate."""

    view: View
    """The replica's current view in the slot."""
    given_up: View
    """The latest view that timed out. The replica votes in neither it nor an earlier one."""
    proposed_in: View = View(0)
    voted_in: View = View(0)
    voted: LaneCut | None = None
    seen: Proven | None = None


class OrderedBatches(msgspec.Struct, frozen=True):
    """The number of batches that a replica has committed, as it is persisted."""

    count: int


class AutobahnParameters(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The keys that a scenario may set for Autobahn."""

    parallel_slots: Annotated[int, Refines("Pacing")] = 4
    """Number of slots that may be in progress at once."""
    optimistic_tips: Annotated[bool, PROTOCOL_RULE] = True
    """If true, leaders propose batches as soon as they have them; otherwise once f+1 replicas have
    acknowledged them."""
    fast_path: Annotated[bool, PROTOCOL_RULE] = True
    """If true, the votes of all replicas decide at once."""
    fast_path_wait_ms: Annotated[
        float, Refines("Timeouts"), Needs(lambda own, _: own.fast_path, "without fast_path = true")
    ] = 0
    """Time that a leader with a quorum of votes waits for the remaining ones before it begins the slow path."""
    batch_interval_ms: Annotated[float, Varied("Pacing")] = 0
    """Minimum time between two batches of a lane; 0 makes them as soon as the protocol allows."""

    per_replica: ClassVar[tuple[str, ...]] = ("fast_path_wait_ms", "batch_interval_ms")

    def __post_init__(self) -> None:
        if self.parallel_slots < 1:
            raise ValueError("`parallel_slots` must be at least 1")
        if self.fast_path_wait_ms < 0 or self.batch_interval_ms < 0:
            raise ValueError("`fast_path_wait_ms` and `batch_interval_ms` must not be negative")


@dataclass(slots=True)
class _Slot:
    """A replica's voting state for one slot (a position in the log) that is not decided yet."""

    promise: Promise
    leads: bool
    """True if this replica leads the slot's first view."""
    gave_up: dict[ReplicaId, GiveUp] = field(default_factory=dict)
    """The latest timeout message of each replica in this slot."""
    waiting: tuple[ReplicaId, Prepare] | None = None
    """A proposal, with its sender, whose vote is deferred until all its batches are known to be available."""
    own: LaneCut | None = None
    """This replica's last proposal in the slot."""
    certificate: QuorumCertificate | None = None
    """A quorum's prepare votes for `own`."""


def surviving(reports: Collection[GiveUp], committee: Committee) -> LaneCut | None:
    """Return the proposal that a new leader must repeat because it may already be decided, or None if there is none.

    `reports` are the timeout messages of a quorum. Each names its sender's last vote and newest certificate.
    """
    # Choose the newest proposal that has a certificate or f+1 reported votes.
    # This covers both ways to decide. Slow path: a quorum confirmed the proposal, so an honest replica reports its
    # certificate, and honest votes for other proposals are from the same or older views. Fast path: all replicas voted
    # for it, so f+1 honest replicas report that vote, and at most f report another.
    survivor, newest = None, View(-1)
    votes: dict[BlockId, list[tuple[View, ReplicaId]]] = {}
    cuts = {each.voted.name: each.voted for each in reports if each.voted is not None}
    for each in reports:
        if each.seen is not None and each.seen.certificate is not None and each.seen.certificate.view > newest:
            survivor, newest = each.seen.cut, each.seen.certificate.view
        if each.voted is not None:
            votes.setdefault(each.voted.name, []).append((each.voted_in, each.replica))
    for name, voters in sorted(votes.items()):
        since = _latest_view_with_votes(voters, committee, committee.f + 1)
        if since is not None and since > newest:
            survivor, newest = cuts[name], since
    return survivor


def _latest_view_with_votes(said: Iterable[tuple[View, ReplicaId]], committee: Committee, votes: int) -> View | None:
    """Return the latest view that replicas with a total weight of `votes` have reached, or None if there is none.

    `said` lists (view, replica) pairs. For example, with replicas of weight 1 in views 2, 5 and 7, `votes=2` gives 5.
    """
    counted: list[ReplicaId] = []
    for view, replica in sorted(said, reverse=True):
        counted.append(replica)
        if committee.votes(counted) >= votes:
            return view
    return None


class Autobahn(LaneReplica):
    """One replica of Autobahn."""

    _unused_hooks = ("choose_wait_ns",)
    facts = ProtocolFacts(
        name="autobahn",
        paper="Giridharan et al., SOSP 2024, arXiv 2401.10369",
        fault_bound="n > 3f",
        responsive="yes",
        commit_delays="4δ fast, else 6δ",
        period="n blocks per 2δ",
        messages_per_block="2n+1-3/n",
        view_change="n² reports, for one slot",
        shape=LaneCuts(),
        by_stake=True,
        timeout_deltas=TIMEOUT_DELTAS,
        final_phase=CONFIRM,
        verifies_in_batches=True,  # `verify_batch` in the authors' primary/src/messages.rs
    )
    Parameters = AutobahnParameters
    parameters: AutobahnParameters
    messages: ClassVar[tuple[type[Message], ...]] = (
        *(Car, Acknowledge, FetchBatches, Batches, Reminder),
        *(Prepare, Vote, Confirm, Commit, GiveUp, FetchCuts, Cuts),
    )
    _intervals_per_view = 1

    @classmethod
    def facts_with(cls, parameters: AutobahnParameters) -> ProtocolFacts:
        """Return Autobahn's static properties, including the message pattern that these `parameters` produce."""
        # The pattern depends on `optimistic_tips` and `fast_path`.
        shape = LaneCuts(certified=not parameters.optimistic_tips, whole=parameters.fast_path)
        return replace(cls.facts, shape=shape)

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self._stride = _stride(seat.committee)
        self._slots: dict[int, _Slot] = {}
        self.decided: GrowingMap[int, Proven] = seat.storage.create_map(Proven)
        self._next: dict[int, int] = {}
        """Slots that are `parallel_slots` apart form a chain. This maps each chain's first slot to its next undecided
        one."""
        self._known = LaneCut(Height(0), GENESIS.id, (EMPTY,) * seat.committee.n)
        """The cut of the latest slot for which one has been proposed or decided."""
        self._early: dict[ReplicaId, Prepare] = {}
        """Each replica's last proposal for a slot that may not begin yet."""
        self._named: dict[int, BlockId] = {}
        """Slots whose decision is missing, each with the hash of its cut as given by a later decision."""
        self._cuts_fetcher: Fetcher | None = None
        """The fetch of the decisions of the slots in `_named`."""
        self._quorums = Tally(seat.committee.quorum, seat.committee.stakes)
        self._unanimous = Tally(seat.committee.total, seat.committee.stakes)
        self._ordered = 0
        """The slot up to which all batches are committed."""
        self._count = self._to_repeat = 0
        self._back_ns = -2 * seat.delta_ns
        """The time at which this replica last detected that it had been disconnected."""
        self._asking_ns = -1
        """The time for which the fetch timer is set; -1 if it is not set."""

    @property
    def _timeout_ns(self) -> int:
        return timeout_ns(self._seat, TIMEOUT_DELTAS)

    @classmethod
    def turn(cls, committee: Committee, view: int, height: int | None) -> int:
        """Return the position of `view` in the rotation of leaders: slot 3, view 1 gives 4."""
        # For a transaction batch, `view` is the batch's height and is returned unchanged.
        slot, number = divmod(view, _stride(committee))
        return slot + number

    @classmethod
    def opening_view(cls, committee: Committee) -> int:
        return _stride(committee)

    @classmethod
    def view_name(cls, committee: Committee, view: int) -> str:
        """Format `view` for people, as "slot 3, view 0"."""
        slot, number = divmod(view, _stride(committee))
        return f"slot {slot}, view {number}"

    @classmethod
    def decision_in(cls, persisted: msgspec.Struct) -> tuple[int, BlockId] | None:
        return (persisted.cut.slot, persisted.cut.name) if type(persisted) is Proven else None

    # Events

    def on_start(self, recovered: Recovered) -> None:
        ordered, values = recovered.get("ordered"), recovered.values()
        self._to_repeat = 0 if ordered is None else ordered.count
        self._recover_lanes(recovered)
        for proven in sorted((each for each in values if isinstance(each, Proven)), key=lambda each: each.cut.slot):
            self.decided[proven.cut.slot] = proven
            self._follow_chain(self.me, proven)
        for promise in (each for each in values if isinstance(each, Promise)):
            if self._may_begin(slot := promise.view // self._stride):
                self._slots[slot] = _Slot(promise, self.leader(self._first_view(slot)) == self.me)
                if promise.voted is not None and slot > self._known.slot:
                    self._known = promise.voted
        self._order()
        for slot in self._slots:
            self._start_view_timer(slot)
        self._begin()
        if self._last is None:
            self._grow()
        else:
            # The last batch may never have been sent, and its acknowledgements were lost in the crash.
            self._repeat()

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if type(message) is Vote:
            self._on_vote(sender, message)
        elif type(message) is Prepare:
            self._on_prepare(sender, message)
        elif type(message) is Confirm:
            self._on_confirm(sender, message)
        elif type(message) is Commit:
            self._on_commit(sender, message)
        elif type(message) is GiveUp:
            self._on_give_up(sender, message)
        elif type(message) is FetchCuts:
            self._send_cuts(sender, message)
        elif type(message) is Cuts:
            self._on_cuts(sender, message)
        else:
            super().on_message(sender, message)

    def on_timer(self, timer: str) -> None:
        if timer == _NEXT:
            self._propose()
        elif timer == _FETCH:
            self._ask()
        elif timer.startswith(_SLOT):
            slot = int(timer.removeprefix(_SLOT))
            if slot in self._slots:
                self._give_up(slot)
        elif timer.startswith(_REPORT):
            self._report(int(timer.removeprefix(_REPORT)))
        elif timer.startswith(_CONFIRM):
            self._confirm(int(timer.removeprefix(_CONFIRM)))
        else:
            super().on_timer(timer)

    # Slots

    def _first_view(self, slot: int) -> View:
        return View(slot * self._stride)

    def _next_in_chain(self, slot: int) -> int:
        """Return the next slot in the pipeline of `slot`. With 4 pipelines, slots 1, 5, 9, ... share one."""
        first = (slot - 1) % self.parameters.parallel_slots + 1
        return self._next.get(first, first)

    def _may_begin(self, slot: int) -> bool:
        """Return True if `slot` is the next one to decide in its pipeline."""
        # Only one slot of a pipeline is active at a time, which lets a pipeline keep its persisted state under one key.
        return slot == self._next_in_chain(slot)

    def _begin(self) -> None:
        """Start each consensus slot that no longer has to wait for earlier slots."""
        # Slot s waits for a decision in slot s - `parallel_slots`, if that slot exists, and for a proposal in slot s -
        # 1.
        firsts = range(1, min(self.parameters.parallel_slots, self._known.slot + 1) + 1)
        for slot in sorted(map(self._next_in_chain, firsts)):
            # A proposal for a later slot counts too, because a Byzantine leader need not wait for earlier slots.
            if slot not in self._slots and slot <= self._known.slot + 1:
                self._open(slot)
                self._on_lane_growth()

    def _open(self, slot: int) -> None:
        view = self._first_view(slot)
        self._slots[slot] = _Slot(Promise(view, View(view - 1)), self.leader(view) == self.me)
        self.emit(Entered(view))
        # Only a slot's first proposal waits for new batches, and the vote for it restarts the timer.
        self._start_view_timer(slot, ViewTimer.of(type(self), self._seat, TIMEOUT_DELTAS).extra_ns)

    def _start_view_timer(self, slot: int, extra_ns: int = 0) -> None:
        """Start the timer of the current view of `slot`. The timeout doubles with each view of the slot."""
        view = self._slots[slot].promise.view
        number = view % self._stride
        usual_ns = (self._timeout_ns << min(number, MAX_DOUBLINGS)) + extra_ns
        self.emit(SetTimer(f"{_SLOT}{slot}", self.choose_timeout_ns(view, usual_ns)))

    def _promise(self, slot: int, **changes: Any) -> Promise:
        """Apply `changes` to this replica's voting state for `slot`, and persist and return the new state."""
        promise = self._slots[slot].promise = replace(self._slots[slot].promise, **changes)
        self.emit(Persist(f"{_SLOT}{slot % self.parameters.parallel_slots}", promise))
        return promise

    def _learn(self, cut: LaneCut) -> None:
        """Remember `cut` as the latest known proposal, and start any slot that was waiting for it.

        Nothing happens if a proposal for a later slot is already known.
        """
        if cut.slot >= self._known.slot:
            self._known = cut
            self._begin()

    # The leader

    def _on_lane_growth(self) -> None:
        """Retry the votes that were waiting for transaction batches, now that new batches have arrived."""
        # A timer without delay lets the proposal run after all other events of this instant.
        for slot, state in self._slots.items():
            if state.waiting is not None:
                self.handle_later(*state.waiting)
                state.waiting = None
            if state.leads and self._owes_proposal(slot):
                self.emit(SetTimer(_NEXT, 0))

    def _owes_proposal(self, slot: int) -> bool:
        promise = self._slots[slot].promise
        return max(promise.given_up, promise.proposed_in) < promise.view == self._first_view(slot)

    def _propose(self) -> None:
        """Send a proposal in each slot that this replica leads and that is ready for one."""
        tips = self._tips()
        moved = [lane for lane, tip in enumerate(tips) if tip.height > self._known.tips[lane].height]
        # The slot after the latest known proposal waits until a quorum has sent new batches. Earlier slots do not.
        last = self._known.slot + 1 if self._covers(moved) else self._known.slot
        for slot, state in self._slots.items():
            if state.leads and slot <= last and self._owes_proposal(slot):
                self._lead(slot, self._first_view(slot), tips)

    def _covers(self, lanes: Iterable[int]) -> bool:
        return self.committee.votes([ReplicaId(lane) for lane in lanes]) >= self.committee.quorum

    def _tips(self) -> tuple[Tip, ...]:
        """Return each replica's latest batch that is proven available, or with `optimistic_tips` its latest."""
        return tuple(self.lanes.newest if self.parameters.optimistic_tips else self.lanes.certified)

    def _lead(self, slot: int, view: View, tips: tuple[Tip, ...], given_up: tuple[GiveUp, ...] = ()) -> None:
        before = self.decided.get(slot - self.parameters.parallel_slots)
        cut = surviving(given_up, self.committee)
        if cut is None:
            cut = LaneCut(Height(slot), GENESIS.id if before is None else before.cut.name, tips)
        self._slots[slot].own, self._slots[slot].certificate = cut, None
        self._promise(slot, proposed_in=view)
        self.emit(Broadcast(Prepare(view, cut, given_up)))

    def _on_vote(self, sender: ReplicaId, vote: Vote) -> None:
        state = self._slots.get(vote.height)
        if vote.phase not in (PREPARE, CONFIRM):
            self.reject(sender, Reason.UNKNOWN)
        elif state is None or state.own is None:
            return
        elif (vote.view, vote.block) == (state.promise.proposed_in, state.own.name):
            certificate = self._quorums.add(sender, vote)
            if vote.phase == CONFIRM:
                decisive = certificate
            else:
                decisive = self._unanimous.add(sender, vote) if self.parameters.fast_path else None
                if certificate is not None:
                    state.certificate = certificate
                    wait_ns = round(self.parameters.fast_path_wait_ms * 1e6) if self.parameters.fast_path else 0
                    self.emit(SetTimer(f"{_CONFIRM}{vote.height}", wait_ns))
            if decisive is not None:
                self.emit(Broadcast(Commit(state.own, decisive)))

    def _confirm(self, slot: int) -> None:
        """Start a second round of votes in `slot` (the slow path), by broadcasting the first round's certificate."""
        state = self._slots.get(slot)
        if state is not None and state.own is not None and state.certificate is not None:
            self.emit(Broadcast(Confirm(state.own, state.certificate)))

    # The others

    def _on_prepare(self, sender: ReplicaId, message: Prepare) -> None:
        cut, view = message.cut, message.view
        slot = view // self._stride
        if slot < 1 or slot != cut.slot or len(cut.tips) != self.committee.n:
            self.reject(sender, Reason.MALFORMED)
        elif sender != self.leader(view):
            self.reject(sender, Reason.WRONG_LEADER)
        elif slot < self._next_in_chain(slot):
            return
        elif not self._may_begin(slot):
            self._early[sender] = message
        elif fault := self._fault_in_proposal(message):
            self.reject(sender, fault)
        elif self._follows(slot, view):
            state = self._slots[slot]
            first = state.promise.voted if state.promise.voted_in >= view else state.waiting and state.waiting[1].cut
            if first not in (None, cut):
                self.reject(sender, Reason.EQUIVOCATION)
                return
            self._learn(cut)
            if state.promise.voted_in < view:
                self._vote(sender, message)

    def _fault_in_proposal(self, message: Prepare) -> Reason | None:
        cut, view = message.cut, message.view
        before = self.decided.get(cut.slot - self.parameters.parallel_slots)
        if cut.before != (GENESIS.id if before is None else before.cut.name):
            return Reason.WRONG_PARENT
        if view == self._first_view(cut.slot):
            return Reason.MALFORMED if message.given_up else None
        if any(self._fault_in_report(each) or each.view // self._stride != cut.slot for each in message.given_up):
            return Reason.WEAK_CERTIFICATE
        replicas = {each.replica for each in message.given_up if each.view >= view - 1}
        if len(replicas) < len(message.given_up) or self.committee.votes(replicas) < self.committee.quorum:
            return Reason.UNJUSTIFIED_VIEW
        return None if surviving(message.given_up, self.committee) in (None, cut) else Reason.WRONG_PARENT

    def _follows(self, slot: int, view: View) -> bool:
        """Return True if this replica may still vote in `view` of the consensus instance `slot`.

        If it may, and that view is later than its current one, the replica also enters the view.
        """
        if slot not in self._slots:
            self._open(slot)
        promise = self._slots[slot].promise
        if view < promise.view or view <= promise.given_up:
            return False
        if view > promise.view:
            self._enter(slot, view)
        return True

    def _vote(self, sender: ReplicaId, message: Prepare) -> None:
        """Vote for the proposal once all its batches are known to be available, and fetch the unknown ones."""
        cut, view, state = message.cut, message.view, self._slots[message.cut.slot]
        unknown = [(lane, tip) for lane, tip in enumerate(cut.tips) if not self.lanes.vouches_for(lane, tip)]
        for lane, tip in unknown:
            self._want(ReplicaId(lane), tip, sender, self.now_ns + self.delta_ns, available=False)
        state.waiting = (sender, message) if unknown else None
        if not unknown:
            self._promise(cut.slot, voted_in=view, voted=cut)
            self.emit(Send(sender, Vote(PREPARE, view, cut.slot, cut.name)))
            self._start_view_timer(cut.slot)

    def _on_confirm(self, sender: ReplicaId, message: Confirm) -> None:
        cut, certificate = message.cut, message.certificate
        if not self._is_proof(cut, certificate, PREPARE, self.committee.quorum):
            self.reject(sender, Reason.WEAK_CERTIFICATE)
        elif sender != self.leader(certificate.view):
            self.reject(sender, Reason.WRONG_LEADER)
        elif self._may_begin(cut.slot) and self._follows(cut.slot, certificate.view):
            self._learn(cut)
            self._promise(cut.slot, seen=Proven(cut, certificate))
            self.emit(Send(sender, Vote(CONFIRM, certificate.view, cut.slot, cut.name)))

    def _is_proof(self, cut: LaneCut, certificate: QuorumCertificate, phase: str, votes: int) -> bool:
        """Return True if signers with a weight of at least `votes` certify the proposal `cut` in `phase`."""
        about = (certificate.phase, certificate.height, certificate.view // self._stride, certificate.block)
        return about == (phase, cut.slot, cut.slot, cut.name) and certificate.proves(votes, self.committee.stakes)

    def _decides(self, cut: LaneCut, certificate: QuorumCertificate) -> bool:
        return self._is_proof(cut, certificate, CONFIRM, self.committee.quorum) or self._is_proof(
            cut, certificate, PREPARE, self.committee.total
        )

    # View changes

    def _enter(self, slot: int, view: View) -> None:
        self._slots[slot].waiting = None
        self._promise(slot, view=view)
        self.emit(Entered(view, timed_out=True))
        self._start_view_timer(slot)

    def _give_up(self, slot: int, view: View | None = None) -> None:
        """Stop voting in `slot` up to `view` (by default its current view), and broadcast a timeout."""
        promise = self._slots[slot].promise
        self._promise(slot, given_up=max(promise.given_up, promise.view if view is None else view))
        self._report(slot)
        self._start_view_timer(slot)

    def _report(self, slot: int) -> None:
        """Broadcast the timeout message for `slot`, and repeat it every 2Δ until the replica votes again."""
        state = self._slots.get(slot)
        promise = Promise(View(0), View(-1)) if state is None else state.promise
        seen_in = promise.seen.certificate.view if promise.seen and promise.seen.certificate else View(0)
        if max(promise.voted_in, seen_in, self._first_view(slot)) <= promise.given_up:
            self.emit(Broadcast(GiveUp(promise.given_up, self.me, promise.seen, promise.voted, promise.voted_in)))
            self.emit(SetTimer(f"{_REPORT}{slot}", 2 * self.delta_ns))

    def _fault_in_report(self, message: GiveUp) -> bool:
        """Return True if the timeout `message` is inconsistent, so that no honest replica could have sent it."""
        slot, seen = message.view // self._stride, message.seen
        if slot < 1 or message.voted_in > message.view or (message.voted is not None and message.voted.slot != slot):
            return True
        if seen is None:
            return False
        certificate = seen.certificate
        return (
            certificate is None
            or seen.cut.slot != slot
            or certificate.view > message.view
            or not self._is_proof(seen.cut, certificate, PREPARE, self.committee.quorum)
        )

    def _on_give_up(self, sender: ReplicaId, message: GiveUp) -> None:
        slot = message.view // self._stride
        if message.replica != sender or self._fault_in_report(message):
            self.reject(sender, Reason.MALFORMED)
        elif slot < self._next_in_chain(slot):
            self._send_decision(sender, slot)
        elif slot in self._slots:
            state = self._slots[slot]
            if sender not in state.gave_up or state.gave_up[sender].view < message.view:
                state.gave_up[sender] = message
                self._change_view(slot, state)
        elif sender != self.me:
            # Decisions that this slot needs are missing. The latest ones suffice, because they refer to all others.
            above = max(self._first_undecided() - 1, slot - self.parameters.parallel_slots - 1)
            self.emit(Send(sender, FetchCuts(Height(above), Height(slot))))

    def _change_view(self, slot: int, state: _Slot) -> None:
        """Act on the timeout messages received for `slot`."""
        said = [(each.view, replica) for replica, each in state.gave_up.items()]
        joined = _latest_view_with_votes(said, self.committee, self.committee.f + 1)
        if joined is not None and joined > state.promise.given_up:
            self._give_up(slot, joined)
        over = _latest_view_with_votes(said, self.committee, self.committee.quorum)
        if over is None or over < state.promise.view:
            return
        view = View(over + 1)
        self._enter(slot, view)
        if self.leader(view) == self.me and state.promise.proposed_in < view:
            reports = tuple(each for _, each in sorted(state.gave_up.items()) if each.view >= over)
            self._lead(slot, view, self._tips(), reports)

    def _send_decision(self, sender: ReplicaId, slot: int) -> None:
        """Send `sender` the certificate of `slot` or, if that is no longer stored, a later one that builds on it."""
        for later in range(slot, self._next_in_chain(slot), self.parameters.parallel_slots):
            proven = self.decided.get(later)
            if sender != self.me and proven is not None and proven.certificate is not None:
                self.emit(Send(sender, Commit(proven.cut, proven.certificate)))
                return

    # Decisions

    def _on_commit(self, sender: ReplicaId, message: Commit) -> None:
        if not self._decides(message.cut, message.certificate):
            self.reject(sender, Reason.WEAK_CERTIFICATE)
        elif message.cut.slot not in self.decided:
            self._decide(sender, Proven(message.cut, message.certificate))

    def _decide(self, source: ReplicaId, proven: Proven) -> None:
        """Persist a decision, start the next slots, and commit the ordered batches, fetching from `source`."""
        cut = proven.cut
        self.decided[cut.slot] = proven
        self.emit(Persist(f"cut {cut.slot}", proven))
        self._follow_chain(source, proven)
        for slot in [slot for slot in self._slots if slot < self._next_in_chain(slot)]:
            del self._slots[slot]
            self.emit(CancelTimer(f"{_SLOT}{slot}"))
        if proven.certificate is not None:
            for lane, tip in self.lanes.lacking(cut.tips):
                self._want(lane, tip, source, self.now_ns)
        self._begin()
        for sender, message in list(self._early.items()):
            if message.cut.slot <= self._next_in_chain(message.cut.slot):
                self.handle_later(sender, self._early.pop(sender))
        self._order()

    def _follow_chain(self, source: ReplicaId, proven: Proven) -> None:
        """Record that the slot in `proven` is decided, so that the next slot in its pipeline may start."""
        # Deciding slot s lets slot s + `parallel_slots` run. The decision builds on that of s - `parallel_slots`.
        cut, apart = proven.cut, self.parameters.parallel_slots
        self._quota.held_bytes += _decision_bytes(proven)
        self._next[(cut.slot - 1) % apart + 1] = max(self._next_in_chain(cut.slot), cut.slot + apart)
        if cut.slot > self._known.slot:
            self._known = cut
        self._named.pop(cut.slot, None)
        if cut.slot > apart and cut.slot - apart not in self.decided:
            if self._cuts_fetcher is None:
                self._cuts_fetcher = Fetcher.among(self._seat, source, self.now_ns)
                self._ask_at(self.now_ns)
            self._named[cut.slot - apart] = cut.before

    def _order(self) -> None:
        """Commit the batches of decided slots in order, stopping at the first slot with a missing batch."""
        before = self._count
        while (proven := self.decided.get(self._ordered + 1)) is not None:
            if lacking := self.lanes.lacking(proven.cut.tips):
                for lane, tip in lacking:
                    self._want(lane, tip, lane, self.now_ns)
                break
            # A vote for an uncertified tip may precede the check of its transactions, so all skip an invalid one here.
            for block in filter(self._is_valid, self.lanes.order(proven.cut.tips)):
                if not self.lanes.ordered_transactions.admit(block):
                    continue
                self._count += 1
                if self._count > self._to_repeat:
                    self.emit(Committed(block))
            self._ordered += 1
            self._forget(self._ordered)
        if self._count > max(before, self._to_repeat):
            self.emit(Persist("ordered", OrderedBatches(self._count)))

    def _forget(self, slot: int) -> None:
        """Free memory after `slot` is committed: drop its votes, and the certificate of a much older slot."""
        for tally in (self._quorums, self._unanimous):
            tally.forget_heights(Height(slot))
        old = self.decided.get(slot - 4 * self.parameters.parallel_slots)
        if old is not None:
            self.decided[old.cut.slot] = Proven(old.cut)

    # Fetching missing batches and decisions

    def _on_reconnect(self, sender: ReplicaId) -> None:
        """Catch up after a disconnection from `sender`."""
        if self.now_ns < self._back_ns + 2 * self.delta_ns:
            return
        self._back_ns = self.now_ns
        if sender != self.me:
            self.emit(Send(sender, FetchCuts(Height(self._first_undecided() - 1), None)))
        if self._last is not None and not self._is_last_available():
            self._repeat()
        for slot in self._slots:
            self._report(slot)

    def _ask_at(self, at_ns: int) -> None:
        if self._asking_ns < 0 or at_ns < self._asking_ns:
            self._asking_ns = at_ns
            self.emit(SetTimer(_FETCH, max(1, at_ns - self.now_ns)))

    def _ask(self) -> None:
        """Request the overdue batches and decisions, and set the timer for the next requests."""
        self._asking_ns = -1
        proposed = [state.waiting[1].cut.tips for state in self._slots.values() if state.waiting is not None]
        for (lane, tip), missing in list(self.lanes.missing.items()):
            if not missing.available and not any(tips[lane] == tip for tips in proposed):
                del self.lanes.missing[lane, tip]
        times_ns = self._request_batches()
        fetcher = self._cuts_fetcher = self._cuts_fetcher if self._named else None
        if fetcher is not None:
            if fetcher.due_ns <= self.now_ns:
                latest = max(self._named)
                peer, above = fetcher.ask(self.now_ns, latest), Height(self._first_undecided() - 1)
                self.emit(Send(peer, FetchCuts(above, Height(latest + 1), fetcher.max_bytes)))
            times_ns.append(fetcher.due_ns)
        if times_ns:
            self._ask_at(min(times_ns))

    def _first_undecided(self) -> int:
        return next(slot for slot in count(self._ordered + 1) if slot not in self.decided)

    def _send_cuts(self, sender: ReplicaId, question: FetchCuts) -> None:
        latest = self._known.slot if question.below is None else min(question.below - 1, self._known.slot)
        decisions = (self.decided[slot] for slot in range(latest, max(0, question.above), -1) if slot in self.decided)
        if found := self._quota.take(sender, self.now_ns, decisions, _decision_bytes, question.max_bytes):
            self.emit(Send(sender, Cuts(found)))

    def _on_cuts(self, sender: ReplicaId, message: Cuts) -> None:
        fetcher, first = self._cuts_fetcher, self._first_undecided()
        for proven in message.decisions:
            cut, certificate = proven.cut, proven.certificate
            if cut.slot in self.decided:
                continue
            if certificate is not None and self._decides(cut, certificate):
                self._decide(sender, proven)
            elif self._named.get(cut.slot) == cut.name:
                self._decide(sender, Proven(cut))
        slots = [each.cut.slot for each in message.decisions]
        if fetcher is not None and slots and slots[0] in self.decided:
            size_bytes = sum(map(_decision_bytes, message.decisions))
            if fetcher.answered(sender, self.now_ns, size_bytes, slots[0], complete=slots[-1] <= first):
                self._ask_at(self.now_ns)
