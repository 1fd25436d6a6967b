"""The lanes of Autobahn: each replica sends its own chain of batches, and acknowledges those of the others.

Missing batches are fetched as `consensus/fetcher.py` says. Each lane has one request in flight, which works its way
down from the highest gap, so that no batch is requested twice.
"""

from abc import abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import ceil, inf

from quorbit.consensus.effects import (
    Broadcast,
    Held,
    Persist,
    Reason,
    Send,
    SetTimer,
)
from quorbit.consensus.fetcher import BACKOFF_DELTAS, TURN_DELTAS, Fetcher, block_bytes
from quorbit.consensus.fetching import AnswerQuota
from quorbit.consensus.messages import GENESIS, MIN_ANSWER_BYTES, NO_BLOCK, AnyPayload, Block, Message
from quorbit.consensus.ordered_transactions import OrderedTransactions
from quorbit.consensus.protocols.autobahn_messages import (
    EMPTY,
    Acknowledge,
    Availability,
    Batches,
    Car,
    FetchBatches,
    Tip,
)
from quorbit.consensus.reminders import Reminder, ReminderPace, needs_reminder
from quorbit.consensus.replica import Recovered, Replica, Seat
from quorbit.consensus.storage import GrowingMap, Storage
from quorbit.consensus.types import BlockId, Height, ReplicaId, View

FULL_ANSWERS = 4
"""Number of lanes that can be fetched at once with full-size answers. If more lanes have gaps, they share
those bytes."""
_LANE = "lane"

Claim = tuple[ReplicaId, Tip]
"""A peer's reference to a batch: lane, height and id. A Byzantine peer may give a real id the wrong lane or height."""


def _claim_of(block: Block) -> Claim:
    return block.proposer, Tip(block.height, block.id)


@dataclass(slots=True)
class _Missing:
    """The state of the fetch of a batch that others refer to and that has not arrived."""

    fetcher: Fetcher
    available: bool
    """True if the batch is known to be available, because f+1 replicas have acknowledged it."""
    above: int = 0
    """The height above which the last request asked for its lane."""
    share: int = 1
    """The number of lanes among which that request divided its bytes."""


@dataclass(slots=True)
class _SlowStart:
    """A growing limit on the size of a replica's batches, so that a backlog of transactions does not block a slow link.

    As in TCP, the limit starts small after a restart or a timeout. It doubles with each batch until acknowledgements
    slow down, and then grows in small steps.
    """

    max_bytes: int = MIN_ANSWER_BYTES
    fastest_ns: float = inf

    def grow(self, round_trip_ns: int, delta_ns: int) -> None:
        """Raise the limit on the batch size, now that a batch was acknowledged after `round_trip_ns`."""
        # Slow means more than Δ/4 longer than the fastest round trip.
        self.fastest_ns = min(self.fastest_ns, round_trip_ns)
        queued = round_trip_ns > self.fastest_ns + delta_ns // 4
        self.max_bytes += MIN_ANSWER_BYTES // 8 if queued else self.max_bytes


class HeldLanes:
    """A replica's store of transaction batches. Each sender's batches form a chain, called its lane."""

    # Every stored batch is also available from other replicas.

    def __init__(self, n: int, storage: Storage) -> None:
        self.held: GrowingMap[BlockId, Block] = storage.create_map(Block, n)
        """The batches that have arrived together with all earlier batches of their lane, by id."""
        self.held[GENESIS.id] = GENESIS
        self.early: dict[BlockId, Block] = {}
        """The batches that have arrived while an earlier batch of their lane is missing, by id."""
        self._children: dict[BlockId, list[Block]] = {}
        """Early batches, by parent."""
        self.missing: dict[Claim, _Missing] = {}
        self.cars: dict[BlockId, Car] = {}
        """The signed cars of the batches that are not ordered yet, by id."""
        self._places: GrowingMap[tuple[ReplicaId, Height], bool] = storage.create_map(bool, n)
        """The lane and height of each batch that has arrived."""
        self.newest = [EMPTY] * n
        """The highest batch of each lane whose car has come."""
        self.certified = [EMPTY] * n
        """The highest batch of each lane that f+1 replicas have acknowledged."""
        self.acknowledged = [EMPTY] * n
        """The highest batch of each lane that this replica has acknowledged."""
        self.top = [GENESIS.height] * n
        """The height up to which each lane has been received without gaps."""
        self.ordered = [GENESIS.height] * n
        """The height up to which each lane is committed."""
        self.ordered_transactions = OrderedTransactions()

    def get(self, name: BlockId) -> Block | None:
        """Return the batch with the id `name`, or None if it has not arrived."""
        return self.held.get(name) or self.early.get(name)

    def downwards(self, name: BlockId, above: Height) -> Iterator[Block]:
        """Yield the batch `name` and its predecessors above the height `above`, up to the first missing one."""
        block = self.get(name)
        while block is not None and block.height > max(0, above):
            yield block
            block = self.get(block.parent)

    def vouches_for(self, lane: int, tip: Tip) -> bool:
        """Return True if `lane` made the batch `tip`, and this replica has it or has proof that others do."""
        block = self.get(tip.block)
        if block is not None:
            return tip == EMPTY or (block.proposer, block.height) == (lane, tip.height)
        missing = self.missing.get((ReplicaId(lane), tip))
        return missing is not None and missing.available

    def has_rival(self, block: Block) -> bool:
        """Return True if the author of the transaction batch `block` has already sent a different batch at the same
        height.

        Always returns False for a batch that this replica is fetching.
        """
        taken = (block.proposer, block.height) in self._places
        return taken and self.get(block.id) is None and _claim_of(block) not in self.missing

    def note(self, car: Car) -> None:
        """Store a received batch message (`car`), and update how far its sender's chain of batches has got."""
        block = car.block
        self.cars[block.id] = car
        if block.height > self.newest[block.proposer].height:
            self.newest[block.proposer] = Tip(block.height, block.id)
        # A car carries a new batch, and the proof that the sender's previous batch is available.
        if car.before is not None and car.before.tip.height > self.certified[block.proposer].height:
            self.certified[block.proposer] = car.before.tip

    def add(self, block: Block) -> list[Block]:
        """Store a batch, and return those that now have all their predecessors, oldest first."""
        if self.missing:
            self.missing.pop(_claim_of(block), None)
        self._places[block.proposer, block.height] = True
        if block.parent not in self.held:
            self.early[block.id] = block
            self._children.setdefault(block.parent, []).append(block)
            return []
        joined = [block]
        for each in joined:
            self.early.pop(each.id, None)
            self.held[each.id] = each
            self.top[each.proposer] = max(self.top[each.proposer], each.height)
            joined.extend(self._children.pop(each.id, ()))
        return joined

    def lacking(self, tips: Sequence[Tip]) -> list[tuple[ReplicaId, Tip]]:
        """Return the batches that this replica still needs before it can commit a proposal, as (author, batch) pairs.

        `tips` is the proposal: the newest batch of each author. A batch is also listed if an earlier one is missing.
        """
        return [
            (ReplicaId(lane), tip)
            for lane, tip in enumerate(tips)
            if tip.height > self.ordered[lane] and tip.block not in self.held
        ]

    def order(self, tips: Sequence[Tip]) -> list[Block]:
        """Mark the transaction batches up to `tips` as committed, and return those that were not committed before.

        `tips` has the last batch to commit from each replica. All batches up to there must have arrived.
        """
        # The result is in commit order: by height, and then by replica.
        found = []
        for lane, tip in enumerate(tips):
            block = self.held[tip.block] if tip.height > self.ordered[lane] else GENESIS
            while block.height > self.ordered[lane]:
                found.append(block)
                self.cars.pop(block.id, None)
                block = self.held[block.parent]
            self.ordered[lane] = max(self.ordered[lane], tip.height)
        return sorted(found, key=lambda block: (block.height, block.proposer))


class LaneReplica(Replica):
    """The part of an Autobahn replica that sends, acknowledges and fetches batches of transactions.

    A subclass adds the consensus that orders the batches.
    """

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.lanes = HeldLanes(seat.committee.n, seat.storage)
        self._last: Car | None = None
        """The last car of this replica's own lane."""
        self._made_ns = 0
        self._acknowledged: dict[ReplicaId, bytes] = {}
        """The signatures of the replicas that have acknowledged the last car."""
        self._repeats = 0
        """The number of times that the last car was resent."""
        self._slow_start: _SlowStart | None = None
        self._quota = AnswerQuota(seat)
        self._reminders = ReminderPace(seat)

    @abstractmethod
    def _on_lane_growth(self) -> None:
        """React to the arrival of new batches, for example by voting or proposing."""

    @abstractmethod
    def _order(self) -> None:
        """Commit the transaction batches that consensus has decided on, as far as they have arrived."""

    @abstractmethod
    def _on_reconnect(self, sender: ReplicaId) -> None:
        """React to a gap in the messages from `sender`, which suggests that the two replicas were disconnected."""

    @abstractmethod
    def _ask_at(self, at_ns: int) -> None:
        """Schedule the next requests for missing data for the time `at_ns`."""

    def _recover_lanes(self, recovered: Recovered) -> None:
        """Rebuild every replica's chain of batches from the persisted state, and request any missing predecessors."""
        self._last = recovered.get("made")
        if self.now_ns > 0:
            self._slow_start = _SlowStart()
        lanes = self.lanes
        for key, kept in recovered.items():
            if not isinstance(key, bytes):
                continue
            if isinstance(kept, Car):
                lanes.note(kept)
            batch = kept.block if isinstance(kept, Car) else kept
            self._quota.held_bytes += block_bytes(batch)
            for block in lanes.add(batch):
                height = lanes.acknowledged[block.proposer].height
                if block.height >= height:
                    # Where a lane has forked, it is not known which of the two batches was acknowledged.
                    name = block.id if block.height > height else NO_BLOCK
                    lanes.acknowledged[block.proposer] = Tip(block.height, name)
        for block in lanes.early.values():
            self._want(block.proposer, Tip(Height(block.height - 1), block.parent), block.proposer, self.now_ns)

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if type(message) is Acknowledge:
            self._on_acknowledge(sender, message)
        elif type(message) is Car:
            self._on_car(sender, message)
        elif type(message) is FetchBatches:
            self._send_batches(sender, message)
        elif type(message) is Batches:
            self._on_batches(sender, message)
        elif type(message) is Reminder:
            self._on_reminder(sender, message)
        else:
            self.reject(sender, Reason.UNKNOWN)

    def on_timer(self, timer: str) -> None:
        if timer == _LANE:
            self._grow()

    # This replica's own lane

    def _grow(self) -> None:
        """Broadcast the next batch, or resend the last one if its acknowledgements weigh less than f+1."""
        parent, before = GENESIS, None
        if self._last is not None:
            parent = self._last.block
            if not self._is_last_available():
                self._repeat()
                return
            if wait_ns := max(0, self._made_ns + round(self.parameters.batch_interval_ms * 1e6) - self.now_ns):
                self.emit(SetTimer(_LANE, wait_ns))
                return
            signers = tuple(sorted(self._acknowledged))
            signatures = tuple(self._acknowledged[signer] for signer in signers)
            before = Availability(Tip(parent.height, parent.id), signers, signatures)
        height = Height(parent.height + 1)
        block = Block(parent.id, height, View(height), self.me, self._payload(parent))
        self._last, self._made_ns, self._acknowledged, self._repeats = Car(block, before), self.now_ns, {}, 0
        self.emit(Persist("made", self._last))
        self._send_last()

    def _payload(self, parent: Block) -> AnyPayload:
        """Return the transactions for this replica's next batch, which follows the batch `parent`."""
        payload, slow = self.payload_for(parent), self._slow_start
        if slow is not None and self._last is not None and not self._repeats:
            slow.grow(self.now_ns - self._made_ns, self.delta_ns)
        if slow is not None and payload.size_bytes > slow.max_bytes:
            return self._seat.payloads(self.now_ns, slow.max_bytes, parent)
        self._slow_start = None
        return payload

    def _repeat(self) -> None:
        """Resend this replica's last batch, and limit the size of the next ones in case transactions have piled up."""
        self._repeats += 1
        self._slow_start = _SlowStart()
        self._send_last()

    def _send_last(self) -> None:
        """Broadcast the last batch, or a reminder of a large one, and set its timeout: 2Δ, or longer if it is large."""
        assert self._last is not None, "a batch has been made"
        for_size = 2 * (1 + self._last.payload_bytes // MIN_ANSWER_BYTES)
        deltas = min(for_size, BACKOFF_DELTAS * (1 + self._repeats), TURN_DELTAS)
        block = self._last.block
        # A peer can fetch the batch only with its signed car, which this replica has from its own first broadcast.
        reminds = block.id in self.lanes.cars and needs_reminder(self, block)
        message = Reminder(block.view, block.height, block.id) if reminds else self._last
        self.emit(Broadcast(message), SetTimer(_LANE, deltas * self.delta_ns))

    def _on_acknowledge(self, sender: ReplicaId, message: Acknowledge) -> None:
        if message.lane != self.me:
            self.reject(sender, Reason.MALFORMED)
            return
        mine = self._last is not None and _claim_of(self._last.block) == (message.lane, message.tip)
        if mine and sender not in self._acknowledged and not self._is_last_available():
            self._acknowledged[sender] = message.signature
            if self._is_last_available():
                self.lanes.certified[self.me] = message.tip
                self._grow()
                self._on_lane_growth()

    def _is_last_available(self) -> bool:
        """Return True if enough replicas have acknowledged this replica's last batch: a voting weight of f+1.

        At least one acknowledgement must come from another replica, if there is one.
        """
        # Otherwise a replica with a large stake could make batches endlessly in zero time.
        others = len(self._acknowledged) > 1 or self.committee.n == 1
        return others and self.committee.votes(self._acknowledged) > self.committee.f

    # All lanes

    def _on_car(self, sender: ReplicaId, car: Car) -> None:
        if car.block.proposer != sender:
            self.reject(sender, Reason.WRONG_LEADER)
            return
        block, missing = car.block, self.lanes.missing
        awaited = missing.get(_claim_of(block))
        self._add_car(sender, car, self.now_ns + self.delta_ns)
        below = missing.get((sender, Tip(Height(block.height - 1), block.parent)))
        # The fetch goes on below this car. A new one would begin at the author, who could drip its cars for ever.
        if awaited and awaited.available and below:
            below.fetcher = below.fetcher.older(awaited.fetcher)

    def _on_reminder(self, sender: ReplicaId, reminder: Reminder) -> None:
        """Acknowledge the last batch of `sender` again, or ask for it if it was lost."""
        block = self.lanes.get(reminder.block)
        if block is None:
            if self._reminders.admit(sender, self.now_ns):
                tip = Tip(reminder.height, reminder.block)
                self.emit(Send(sender, FetchBatches(tip, Height(max(0, tip.height - 1)))))
        elif block.height < 1 or block.proposer != sender:
            self.reject(sender, Reason.MALFORMED)
        elif block.id in self.lanes.held:
            self._acknowledge(block)

    def _add_car(self, sender: ReplicaId, car: Car, ask_ns: int) -> None:
        """Validate and store the batch in `car`. If its predecessor is missing, request that at `ask_ns`."""
        # A missing previous batch may still be in transit. If several are missing, the request goes out at once.
        block = car.block
        if fault := self._fault_in(car):
            self.reject(sender, fault)
        elif self.lanes.has_rival(block):
            self.reject(sender, Reason.EQUIVOCATION)
        elif self.lanes.get(block.id) is None:
            self.lanes.note(car)
            gap = block.height - self.lanes.top[block.proposer] > 2 and self.lanes.get(block.parent) is None
            self._add(block, sender, self.now_ns if gap else ask_ns)
            if gap:
                self._on_reconnect(sender)
            self._on_lane_growth()
        elif block.id in self.lanes.held:
            # The acknowledgement was lost, or the batch was fetched without its car.
            self._acknowledge(block)

    def _fault_in(self, car: Car) -> Reason | None:
        block, before = car.block, car.before
        if not 0 <= block.proposer < self.committee.n or int(block.view) != block.height:
            return Reason.MALFORMED
        if before is None:
            return None if (block.height, block.parent) == (1, GENESIS.id) else Reason.WEAK_CERTIFICATE
        if (before.tip.height + 1, before.tip.block) != (block.height, block.parent) or before.tip.height < 1:
            return Reason.WRONG_PARENT
        proven = self.committee.votes(set(before.signers)) > self.committee.f
        return None if proven else Reason.WEAK_CERTIFICATE

    def _add(self, block: Block, source: ReplicaId, ask_ns: int) -> None:
        # A vote may promise a batch before those below it have come, and other voters will ask for its car.
        self.emit(Persist(block.id, self.lanes.cars.get(block.id, block)))
        self._quota.held_bytes += block_bytes(block)
        joined = self.lanes.add(block)
        if not joined:
            self._want(block.proposer, Tip(Height(block.height - 1), block.parent), source, ask_ns)
            return
        self.emit(*map(Held, joined))
        for each in joined:
            if each.id in self.lanes.cars:
                self._acknowledge(each)
        self._order()

    def _acknowledge(self, block: Block) -> None:
        """Confirm the receipt of the transaction batch `block` to its author. All its predecessors must have arrived.

        Nothing is sent if this replica has already acknowledged a conflicting or newer batch from that author.
        """
        last = self.lanes.acknowledged[block.proposer]
        if not self._is_valid(block):
            self.reject(block.proposer, Reason.INVALID_TRANSACTIONS)
        elif block.height > last.height or block.id == last.block:
            tip = self.lanes.acknowledged[block.proposer] = Tip(block.height, block.id)
            self.emit(Send(block.proposer, Acknowledge(block.proposer, tip)))

    def _is_valid(self, block: Block) -> bool:
        """Return True if the transactions of a batch are valid. All its predecessors must have arrived."""
        return self.has_valid_payload(block, self.lanes.held[block.parent])

    def _want(self, lane: ReplicaId, tip: Tip, source: ReplicaId, ask_ns: int, *, available: bool = True) -> None:
        """Schedule a request to the peer `source` for the missing transaction batch `tip`, at the time `ask_ns`.

        `lane` is the batch's author. `available` says whether the batch is known to exist.
        """
        # No request is sent if the batch arrives before `ask_ns`.
        if self.lanes.get(tip.block) is not None:
            return
        missing = self.lanes.missing.get((lane, tip))
        if missing is None or (available and not missing.available and not missing.fetcher.in_flight):
            self.lanes.missing[lane, tip] = _Missing(Fetcher.among(self._seat, source, ask_ns), available)
            self._ask_at(ask_ns)
        elif available:
            missing.available = True

    def _request_batches(self) -> list[int]:
        """Request the missing transaction batches whose wait is over. Returns the times in ns at which to ask again."""
        chosen: dict[ReplicaId | Claim, Claim] = {}

        def rank(claim: Claim) -> tuple[bool, bool, Height]:
            fetcher = self.lanes.missing[claim].fetcher
            return fetcher.in_flight, fetcher.due_ns <= self.now_ns, claim[1].height

        for claim, missing in self.lanes.missing.items():
            # A batch that may not exist must not hold up the rest of its lane.
            queue = claim[0] if missing.available else claim
            chosen[queue] = max(chosen.get(queue, claim), claim, key=rank)
        # A Byzantine lane can open new gaps at its top for ever, so its lowest gap waits for one turn at most.
        gaps = [claim for claim, missing in self.lanes.missing.items() if missing.available]
        lowest = {claim[0]: claim for claim in sorted(gaps, key=lambda each: -each[1].height)}
        for claim in lowest.values():
            if self.lanes.missing[claim].fetcher.due_ns + TURN_DELTAS * self.delta_ns <= self.now_ns:
                chosen[claim] = claim
        for claim in chosen.values():
            if self.lanes.missing[claim].fetcher.due_ns <= self.now_ns:
                self._request(claim)
        return [self.lanes.missing[claim].fetcher.due_ns for claim in chosen.values()]

    def _request(self, claim: Claim) -> None:
        """Ask the next peer for a missing transaction batch. `claim` is the pair (author, batch reference).

        If the batch is known to exist, the author's earlier missing batches are requested too.
        """
        (lane, tip), missing = claim, self.lanes.missing[claim]
        top = self.lanes.top[lane]
        # At or below the top it is on a fork of unknown depth, so each request reaches twice as far down.
        missing.above = min(top, max(0, 2 * tip.height - top - 1)) if missing.available else max(0, tip.height - 1)
        missing.share = ceil(len({each for each, _ in self.lanes.missing}) / FULL_ANSWERS)
        peer = missing.fetcher.ask(self.now_ns, claim)
        self.emit(Send(peer, FetchBatches(tip, Height(missing.above), missing.fetcher.max_bytes // missing.share)))

    def _send_batches(self, sender: ReplicaId, question: FetchBatches) -> None:
        below = self.lanes.downwards(question.tip.block, question.above)
        if found := self._quota.take(sender, self.now_ns, below, block_bytes, question.max_bytes):
            self.emit(Send(sender, Batches(found, self.lanes.cars.get(question.tip.block))))

    def _on_batches(self, sender: ReplicaId, message: Batches) -> None:
        claims = [claim for claim in map(_claim_of, message.blocks) if claim in self.lanes.missing]
        asked = {claim: each for claim in claims if (each := self.lanes.missing[claim]).fetcher.in_flight}
        if message.car is not None:
            self._add_car(sender, message.car, self.now_ns)
        for block in message.blocks:
            if self.lanes.get(block.id) is not None:
                continue
            missing = self.lanes.missing.get(_claim_of(block))
            if missing is None:
                self.reject(sender, Reason.UNREQUESTED)
            if missing is None or not missing.available:
                # A batch known only from a proposal is accepted only with its car, which the sender may not have.
                break
            self._add(block, sender, self.now_ns)
        for claim, answered in asked.items():
            if claim not in self.lanes.missing:
                self._pass_fetch_down(claim, answered)
        if message.blocks:
            self._close_request(sender, message.blocks)
        if any(claim not in self.lanes.missing for claim in claims):
            self._on_lane_growth()

    def _pass_fetch_down(self, claim: Claim, arrived: _Missing) -> None:
        """Let the fetch of the batch `claim`, which has `arrived`, go on at the next gap below it in its lane."""
        (lane, tip), missing = claim, self.lanes.missing
        gaps = [each for each in missing if each[0] == lane and each[1].height < tip.height and missing[each].available]
        lower = max(gaps, key=lambda each: each[1].height, default=None)
        if lower is not None:
            below = missing[lower].fetcher
            if not below.in_flight or below.older(arrived.fetcher) is arrived.fetcher:
                missing[lower], arrived.available = arrived, True
        if missing:
            self._ask_at(self.now_ns)

    def _close_request(self, sender: ReplicaId, blocks: Sequence[Block]) -> None:
        """Ask for the next gap of a lane if `blocks` answer its open request, from whichever peer they came."""
        asked = _claim_of(blocks[0])
        for claim, missing in self.lanes.missing.items():
            if missing.fetcher.key == asked and claim != asked:
                size_bytes = missing.share * sum(map(block_bytes, blocks))
                complete = blocks[-1].height <= missing.above + 1
                if missing.fetcher.answered(sender, self.now_ns, size_bytes, asked, complete=complete):
                    self._request(claim)
