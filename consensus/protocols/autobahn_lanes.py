"""The lanes of Autobahn: each replica sends its own chain of batches, and acknowledges those of the others.

Missing batches are fetched as `consensus/fetching.py` says. Each lane has one request under way, which works its way
down from the highest gap, so that no batch is requested twice.
"""

from __future__ import annotations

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
from quorbit.consensus.fetching import BACKOFF_DELTAS, TURN_DELTAS, AnswerQuota, Request, block_bytes
from quorbit.consensus.messages import GENESIS, MIN_ANSWER_BYTES, NO_BLOCK, AnyPayload, Block, Message
from quorbit.consensus.protocols.autobahn_messages import (
    EMPTY,
    Acknowledge,
    Availability,
    Batches,
    Car,
    FetchBatches,
    Tip,
)
from quorbit.consensus.replica import Recovered, Replica, Seat
from quorbit.consensus.types import BlockId, Height, ReplicaId, View

FULL_ANSWERS = 4
"""The number of lanes that are fetched with answers of the full size at once. More lanes share those bytes."""
_LANE = "lane"

Claim = tuple[ReplicaId, Tip]
"""A batch as a peer names it: lane, height and id. A Byzantine peer may give a real id the wrong lane or height."""


def _claim_of(block: Block) -> Claim:
    return block.proposer, Tip(block.height, block.id)


@dataclass(slots=True)
class _Missing:
    """A batch that others refer to and that is not here."""

    request: Request
    can_be_had: bool
    """True if f+1 members have said that they hold it."""
    above: int = 0
    """The height above which the last request asked for its lane."""
    share: int = 1
    """The number of lanes among which that request divided its bytes."""


@dataclass(slots=True)
class _SlowStart:
    """The limit on a lane's batches while it works off a backlog, which at full size would block a thin link.

    As in TCP, it begins small after a restart or a timeout. It doubles until acknowledgements take Δ/4 longer than they
    did, and then grows slowly.
    """

    max_bytes: int = MIN_ANSWER_BYTES
    fastest_ns: float = inf

    def grow(self, round_trip_ns: int, delta_ns: int) -> None:
        """Raise the limit, because a batch was acknowledged after this time."""
        self.fastest_ns = min(self.fastest_ns, round_trip_ns)
        queued = round_trip_ns > self.fastest_ns + delta_ns // 4
        self.max_bytes += MIN_ANSWER_BYTES // 8 if queued else self.max_bytes


class HeldLanes:
    """The batches that a member has of each lane. All of them can be had by others too."""

    def __init__(self, n: int) -> None:
        self.held: dict[BlockId, Block] = {GENESIS.id: GENESIS}
        """Batches that are here with all that lies below them."""
        self.early: dict[BlockId, Block] = {}
        """Batches that lack something below."""
        self._children: dict[BlockId, list[Block]] = {}
        """Early batches, by parent."""
        self.missing: dict[Claim, _Missing] = {}
        self.cars: dict[BlockId, Car] = {}
        """Batches that are not ordered yet, as their members have signed them."""
        self._places: set[tuple[ReplicaId, Height]] = set()
        self.newest = [EMPTY] * n
        """The highest batch of each lane whose car has come."""
        self.certified = [EMPTY] * n
        """The highest one of each lane that f+1 have acknowledged."""
        self.acknowledged = [EMPTY] * n
        """The highest one of each lane that this member has acknowledged."""
        self.top = [GENESIS.height] * n
        """The height up to which each lane is held."""
        self.ordered = [GENESIS.height] * n
        """The height up to which each lane is committed."""

    def get(self, name: BlockId) -> Block | None:
        """The batch of that name, if it is here."""
        return self.held.get(name) or self.early.get(name)

    def downwards(self, name: BlockId, above: Height) -> Iterator[Block]:
        """Yield a batch and those below it that are higher than `above`, as far as they are here."""
        block = self.get(name)
        while block is not None and block.height > max(0, above):
            yield block
            block = self.get(block.parent)

    def vouches_for(self, lane: int, tip: Tip) -> bool:
        """True if this is a batch of the lane that can surely be had: because it is here, or others hold it."""
        block = self.get(tip.block)
        if block is not None:
            return tip == EMPTY or (block.proposer, block.height) == (lane, tip.height)
        missing = self.missing.get((ReplicaId(lane), tip))
        return missing is not None and missing.can_be_had

    def has_rival(self, block: Block) -> bool:
        """True if another batch has its place, and nobody refers to this one."""
        taken = (block.proposer, block.height) in self._places
        return taken and self.get(block.id) is None and _claim_of(block) not in self.missing

    def note(self, car: Car) -> None:
        """Remember what a car tells of its lane."""
        block = car.block
        self.cars[block.id] = car
        if block.height > self.newest[block.proposer].height:
            self.newest[block.proposer] = Tip(block.height, block.id)
        if car.before is not None and car.before.tip.height > self.certified[block.proposer].height:
            self.certified[block.proposer] = car.before.tip

    def add(self, block: Block) -> list[Block]:
        """Take in a batch; returns those that are held now and were not before, lowest first."""
        if self.missing:
            self.missing.pop(_claim_of(block), None)
        self._places.add((block.proposer, block.height))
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
        """Those tips of a cut below which something is missing that is not ordered yet."""
        return [
            (ReplicaId(lane), tip)
            for lane, tip in enumerate(tips)
            if tip.height > self.ordered[lane] and tip.block not in self.held
        ]

    def order(self, tips: Sequence[Tip]) -> list[Block]:
        """What a cut adds to the order, if nothing is lacking."""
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
    """The part of a replica that deals with batches. A subclass agrees on their order."""

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.lanes = HeldLanes(seat.committee.n)
        self._last: Car | None = None
        """My own lane's last batch."""
        self._made_ns = 0
        self._acknowledged: dict[ReplicaId, bytes] = {}
        """Who has acknowledged it."""
        self._repeats = 0
        """The number of times that it was sent again."""
        self._slow_start: _SlowStart | None = None
        self._quota = AnswerQuota(seat.delta_ns)

    @abstractmethod
    def _go_on(self) -> None:
        """Handle the news that a lane has grown."""

    @abstractmethod
    def _order(self) -> None:
        """Commit the decided batches that are held now."""

    @abstractmethod
    def _come_back(self, sender: ReplicaId) -> None:
        """Handle the news that messages of `sender` were missed."""

    @abstractmethod
    def _ask_at(self, at_ns: int) -> None:
        """Schedule the requests for what is missing."""

    def _recover_lanes(self, recovered: Recovered) -> None:
        """Rebuild the lanes from the persisted batches, and request those that were still missing below them."""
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
        else:
            self.reject(sender, Reason.UNKNOWN)

    def on_timer(self, timer: str) -> None:
        if timer == _LANE:
            self._grow()

    # My lane

    def _grow(self) -> None:
        """Send the next batch of my lane, if the last one can be had; otherwise that one again."""
        parent, before = GENESIS, None
        if self._last is not None:
            parent = self._last.block
            if not self._can_be_had():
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
        """Return the transactions of my next batch: all that fit, except during a slow start."""
        payload, slow = self.payload_for(parent), self._slow_start
        if slow is not None and self._last is not None and not self._repeats:
            slow.grow(self.now_ns - self._made_ns, self.delta_ns)
        if slow is not None and payload.size_bytes > slow.max_bytes:
            return self._seat.payloads(self.now_ns, slow.max_bytes, parent)
        self._slow_start = None
        return payload

    def _repeat(self) -> None:
        """Send my last batch again. Transactions may have piled up meanwhile."""
        self._repeats += 1
        self._slow_start = _SlowStart()
        self._send_last()

    def _send_last(self) -> None:
        """Send my last batch, and wait 2Δ for acknowledgements. A large one gets longer: it may still be under way."""
        assert self._last is not None, "a batch has been made"
        for_size = 2 * (1 + self._last.payload_bytes // MIN_ANSWER_BYTES)
        deltas = min(for_size, BACKOFF_DELTAS * (1 + self._repeats), TURN_DELTAS)
        self.emit(Broadcast(self._last), SetTimer(_LANE, deltas * self.delta_ns))

    def _on_acknowledge(self, sender: ReplicaId, message: Acknowledge) -> None:
        if message.lane != self.me:
            self.reject(sender, Reason.MALFORMED)
            return
        mine = self._last is not None and _claim_of(self._last.block) == (message.lane, message.tip)
        if mine and sender not in self._acknowledged and not self._can_be_had():
            self._acknowledged[sender] = message.signature
            if self._can_be_had():
                self.lanes.certified[self.me] = message.tip
                self._grow()
                self._go_on()

    def _can_be_had(self) -> bool:
        """True if f+1 members have acknowledged my last batch. I am not enough, whatever my stake: the lane would grow
        without end in no time."""
        others = len(self._acknowledged) > 1 or self.committee.n == 1
        return others and self.committee.votes(self._acknowledged) > self.committee.f

    # All lanes

    def _on_car(self, sender: ReplicaId, car: Car) -> None:
        if car.block.proposer != sender:
            self.reject(sender, Reason.WRONG_LEADER)
        else:
            self._take_in(sender, car, self.now_ns + self.delta_ns)

    def _take_in(self, sender: ReplicaId, car: Car, ask_ns: int) -> None:
        """Add a batch to its lane. If something below is missing, it is asked for: at that time, or at once if it is
        too much to be on its way."""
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
                self._come_back(sender)
            self._go_on()
        elif block.id in self.lanes.held:
            # My acknowledgement was lost, or the batch was fetched without its car.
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
        """Acknowledge a held batch, unless another one of its lane was acknowledged at that height or above."""
        last = self.lanes.acknowledged[block.proposer]
        if block.height > last.height or block.id == last.block:
            tip = self.lanes.acknowledged[block.proposer] = Tip(block.height, block.id)
            self.emit(Send(block.proposer, Acknowledge(block.proposer, tip)))

    def _want(self, lane: ReplicaId, tip: Tip, source: ReplicaId, ask_ns: int, *, can_be_had: bool = True) -> None:
        """Note that a batch is missing. Unless it comes by itself, request it at `ask_ns`, first from `source`."""
        if self.lanes.get(tip.block) is not None:
            return
        missing = self.lanes.missing.get((lane, tip))
        if missing is None or (can_be_had and not missing.can_be_had and not missing.request.in_flight):
            self.lanes.missing[lane, tip] = _Missing(Request(self._seat, source, ask_ns), can_be_had)
            self._ask_at(ask_ns)
        elif can_be_had:
            missing.can_be_had = True

    def _request_batches(self) -> list[int]:
        """Send the requests for batches that are due. Returns the times in ns at which the next ones are."""
        chosen: dict[ReplicaId | Claim, Claim] = {}

        def rank(claim: Claim) -> tuple[bool, bool, Height]:
            request = self.lanes.missing[claim].request
            return request.in_flight, request.due_ns <= self.now_ns, claim[1].height

        for claim, missing in self.lanes.missing.items():
            # A batch that may not exist must not hold up the rest of its lane.
            queue = claim[0] if missing.can_be_had else claim
            chosen[queue] = max(chosen.get(queue, claim), claim, key=rank)
        # A Byzantine lane can open new gaps at its top for ever, so its lowest gap waits for one turn at most.
        gaps = [claim for claim, missing in self.lanes.missing.items() if missing.can_be_had]
        lowest = {claim[0]: claim for claim in sorted(gaps, key=lambda each: -each[1].height)}
        for claim in lowest.values():
            if self.lanes.missing[claim].request.due_ns + TURN_DELTAS * self.delta_ns <= self.now_ns:
                chosen[claim] = claim
        for claim in chosen.values():
            if self.lanes.missing[claim].request.due_ns <= self.now_ns:
                self._request(claim)
        return [self.lanes.missing[claim].request.due_ns for claim in chosen.values()]

    def _request(self, claim: Claim) -> None:
        """Ask the next peer for a missing batch and, if it is known to exist, for the gap below it."""
        (lane, tip), missing = claim, self.lanes.missing[claim]
        top = self.lanes.top[lane]
        # At or below the top it is on a fork of unknown depth, so each request reaches twice as far down.
        missing.above = min(top, max(0, 2 * tip.height - top - 1)) if missing.can_be_had else max(0, tip.height - 1)
        missing.share = ceil(len({each for each, _ in self.lanes.missing}) / FULL_ANSWERS)
        peer = missing.request.send(self.now_ns)
        self.emit(Send(peer, FetchBatches(tip, Height(missing.above), missing.request.max_bytes // missing.share)))

    def _send_batches(self, sender: ReplicaId, question: FetchBatches) -> None:
        below = self.lanes.downwards(question.tip.block, question.above)
        if found := self._quota.take(sender, self.now_ns, below, block_bytes, question.max_bytes):
            self.emit(Send(sender, Batches(found, self.lanes.cars.get(question.tip.block))))

    def _on_batches(self, sender: ReplicaId, message: Batches) -> None:
        claims = [claim for claim in map(_claim_of, message.blocks) if claim in self.lanes.missing]
        asked = {claim: each for claim in claims if (each := self.lanes.missing[claim]).request.in_flight}
        if message.car is not None:
            self._take_in(sender, message.car, self.now_ns)
        for block in message.blocks:
            if self.lanes.get(block.id) is not None:
                continue
            missing = self.lanes.missing.get(_claim_of(block))
            if missing is None:
                self.reject(sender, Reason.UNREQUESTED)
            if missing is None or not missing.can_be_had:
                # A batch that only a proposal names counts with its car, which the sender may not have.
                break
            self._add(block, sender, self.now_ns)
        for claim, answered in asked.items():
            if claim not in self.lanes.missing:
                self._fetch_rest(sender, message, claim, answered)
        if any(claim not in self.lanes.missing for claim in claims):
            self._go_on()

    def _fetch_rest(self, sender: ReplicaId, answer: Batches, claim: Claim, answered: _Missing) -> None:
        """Hand a request that was answered down to the next gap of its lane, with what it has measured."""
        (lane, tip), missing = claim, self.lanes.missing
        gaps = [
            each for each in missing if each[0] == lane and each[1].height < tip.height and missing[each].can_be_had
        ]
        lower = max(gaps, key=lambda each: each[1].height, default=None)
        if lower is not None and not missing[lower].request.in_flight:
            missing[lower] = answered
            answered.can_be_had = True
            size_bytes = answered.share * sum(map(block_bytes, answer.blocks))
            complete = answer.blocks[-1].height <= answered.above + 1
            if answered.request.answered(sender, self.now_ns, size_bytes, complete=complete):
                self._request(lower)
        if missing:
            self._ask_at(self.now_ns)
