"""Adversaries that send well-formed messages at a harmful pace, in bulk, or with false contents.

They break no rule that a single message could show, so `quorbit.fuzz.pauses` judges them by the pause that they cause.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from copy import replace
from itertools import islice
from typing import Any, Final, cast

from msgspec import UNSET

from quorbit.consensus.byzantine.wrapper import Byzantine, Part, proposed_block, rewritten
from quorbit.consensus.effects import Broadcast, Effect, Held, Send, SetTimer
from quorbit.consensus.fetcher import MAX_ANSWER_BYTES
from quorbit.consensus.messages import Ancestors, AnyPayload, Block, Fetch, LanePayload, Message, Payload, votes_in
from quorbit.consensus.types import BlockId, Height, ReplicaId
lazy from quorbit.consensus.protocols.autobahn_messages import Tip

REMEMBERED: Final = 1024
"""Number of the newest blocks, and of its own proposals, that an adversary keeps."""
REQUESTS: Final = 32
"""Number of requests that `ask_for_everything` sends to each peer at once."""
ADVANCE: Final = 64
"""Number of blocks that `propose_in_advance` adds to its proposal."""


class _Periodic(Byzantine):
    """An adversary that remembers blocks, and acts at regular times once it has one."""

    only_aimed = by_pause = True

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._blocks = deque[Block](maxlen=REMEMBERED)
        self._period_ns = self.view_timeout_ns
        self._running = False

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        self._blocks.extend(each.block for each in effects if isinstance(each, Held))
        kept = super().edit(effects)
        if self._running or not (self._blocks and self.active):
            return kept
        self._running = True
        return [*kept, SetTimer(self._timer, 0)]

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        if timer != self._timer:
            return super().fire(timer, now_ns)
        self.now_ns = now_ns
        self._running = self.active
        if not self._running:
            return ()
        self.count_deviation()
        to = tuple(ReplicaId(each) for each in sorted(self.victims) if each != self.me)
        return [*(Broadcast(each, to) for each in self._messages()), SetTimer(timer, max(1, self._period_ns))]

    def _messages(self) -> Iterable[Message]:
        """Return the messages that the victims get in this period."""
        raise NotImplementedError


class Drip(_Periodic):
    name = "drip"
    does = "stops voting, and sends the victims (every second other replica) old blocks unasked, one more every 0.9 Δ"
    takes = ("victims",)

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._period_ns = part.seat.delta_ns * 9 // 10
        self._proposals = deque[Message](maxlen=REMEMBERED)
        self._depth = 0
        """The distance from the newest block to the oldest one that was sent."""

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        for each in effects:
            self._depth += self._running and isinstance(each, Held) and Ancestors in self._part.protocol.messages
            if isinstance(each, Broadcast) and each.message.proposes() and each.message not in self._proposals:
                self._proposals.append(each.message)
        return super().edit(effects)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        return self.send_only_to(outgoing, lambda to: False)

    def _messages(self) -> Iterable[Message]:
        self._depth += 1
        if Ancestors not in self._part.protocol.messages:
            return islice(reversed(self._proposals), self._depth - 1, self._depth)
        # A victim may miss any of the newest blocks first, and may notice that only after some periods.
        blocks = tuple(islice(reversed(self._blocks), self._depth + 2))
        starts = sorted({max(start, self._depth - 16) for start in range(3)})
        return [Ancestors(blocks[start:]) for start in starts if start < len(blocks)]


class Lure(_Periodic):
    """An adversary that makes a lagging replica turn to it first. A second one can then `drip` the answers."""

    name = "lure"
    does = (
        "stops voting and answering, and shows the victims (every second other replica) its newest certificate or "
        "proposal every 0.25 Δ"
    )
    takes = ("victims",)

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._period_ns = part.seat.delta_ns // 4
        self._bait: list[Message] = []

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        for message in (each.message for each in effects if isinstance(each, Send | Broadcast)):
            if message.proposes() or any(message.certificates()):
                self._bait = [message]
        return super().edit(effects)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        return self.send_only_to(outgoing, lambda to: False)

    def _messages(self) -> Iterable[Message]:
        return self._bait


class AskForEverything(_Periodic):
    name = "ask_for_everything"
    does = f"asks each peer for the whole chain {REQUESTS} times at once, and again after each view timeout"

    @property
    def victims(self) -> frozenset[int]:
        return frozenset(range(self.n))

    def _messages(self) -> Iterable[Message]:
        # The types are looked up by name, so that a run does not import protocols that it does not use.
        kinds: dict[str, Any] = {kind.__name__: kind for kind in self._part.protocol.messages}
        top = self._blocks[-1]
        request = Fetch(top.id, top.height, Height(0), MAX_ANSWER_BYTES)
        if "FetchRounds" in kinds:
            request = kinds["FetchRounds"](((0, top.view),) * self.n, MAX_ANSWER_BYTES)
        elif "FetchBatches" in kinds:
            request = kinds["FetchBatches"](Tip(top.height, top.id), 0, MAX_ANSWER_BYTES)
        return [request] * REQUESTS if type(request) in kinds.values() else ()


class ProposeInAdvance(Byzantine):
    name = "propose_in_advance"
    does = (
        f"adds {ADVANCE} empty blocks to its first proposal, hides them from the previous replica, and votes for one "
        "of them every 0.8 view timeouts"
    )
    suits = "leaders"
    only_aimed = by_pause = True

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._due_ns: dict[BlockId, int] = {}

    def edit_message(self, outgoing: Send | Broadcast) -> Iterator[Effect]:
        message, block = outgoing.message, proposed_block(outgoing.message)
        due_ns = max((self._due_ns.get(vote[3], 0) for vote in votes_in(message)), default=0)
        yield self.later(due_ns - self.now_ns, [outgoing]) if due_ns > self.now_ns else outgoing
        if block is None or self._due_ns:
            return
        for number in range(1, ADVANCE + 1):
            payload = self.seat.payloads(self.now_ns, 0, block)
            if isinstance(block.payload, LanePayload) and block.payload.stamp:
                stamp = block.payload.stamp
                payload = LanePayload(payload.first, 0, 0, payload.lanes, getattr(payload, "content", UNSET), stamp)
            block = Block(block.id, Height(block.height + 1), block.view, self.me, payload)
            self._due_ns[block.id] = self.now_ns + number * self.view_timeout_ns * 4 // 5
            ahead = cast(Send | Broadcast, replace(outgoing, message=rewritten(message, block=block)))
            yield from self.send_only_to(ahead, lambda to: to != (self.me - 1) % self.n)


class ForgeContent(Byzantine):
    name = "forge_content"
    does = (
        "proposes blocks that skip, repeat or invent transactions, in turn; with epochs, it also sends new voters "
        "false states, which it makes from the true one"
    )
    only_aimed = by_pause = True
    groups_apart = False

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._forged = 0

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        block = proposed_block(outgoing.message)
        if block is None or not self._is_proposal(outgoing.message):
            return (outgoing,)
        self._forged += 1
        forged = replace(block, payload=_forge(block.payload.emptied(), self._forged % 3))
        return self.send_instead(outgoing, rewritten(outgoing.message, block=forged))


def _forge(empty: AnyPayload, way: int) -> AnyPayload:
    """Return a payload that, by `way`, invents a transaction (0), skips some (1) or starts again (2)."""

    def moved(first: int) -> int:
        return first if way == 0 else 0 if way == 2 and empty.first else first + 10**6

    count = int(way == 0)
    if isinstance(empty, Payload):
        return Payload(moved(empty.first), count, 0)
    lanes = (*((lane, moved(first), 0) for lane, first, _ in empty.lanes), *[(10**6, 0, 1)] * count)
    return replace(empty, first=moved(empty.first), count=count, lanes=lanes)
