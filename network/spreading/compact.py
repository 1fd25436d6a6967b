"""Compact blocks: a block is sent with references to its transactions, and the receiver requests only those that it
lacks.

A receiver that knows every transaction has the block as soon as the compact form arrives. Otherwise it asks the sender
and waits for the reply. Source: Corallo, "Compact Block Relay", Bitcoin BIP 152. BIP 152's low-bandwidth mode
corresponds to compact blocks with gossip that announces a block before sending it.

What a receiver lacks is drawn once for each block, whichever peer sends it. Until the block is complete, the receiver
asks the sender of each copy. After that it asks nobody.
"""

import random
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import NamedTuple

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.clock import Actions
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding
from quorbit.network.delivery.message_rng import MessageRng

Sizes = Callable[..., tuple[int, int]]
"""`sizes(parcel, size_bytes)` returns the size of a message's compact form and the number of bytes that it omits."""

MORE_DELAYS = 2
"""Additional one-way delays if the receiver lacks transactions: one for the request and one for the reply."""
_WHETHER, _HOW_MUCH = range(2)
"""The two draws for a block and a receiver: whether it lacks transactions, and what share of them."""


class RelayedBlock(NamedTuple):
    """The state of one block. The sender and the time of its first broadcast determine what each receiver lacks."""

    origin: int
    sent_ns: int
    have: bytearray
    """Marks the replicas that have the complete block."""


type CompactMessage[Cargo] = tuple[int, int, RelayedBlock, Cargo, Actions[Cargo]]
"""One copy: its sender, the number of bytes omitted, its block, the full message, and each receiver's callback."""


@dataclass(frozen=True)
class CompactRules:
    """Settings for compact blocks: how often a receiver lacks some of a block's transactions, and how many bytes."""

    misses: float = 0.0
    """Share of compact blocks for which the receiver lacks some transactions."""
    missing: Sequence[float] = (0.1,)
    """Share of the omitted bytes that the receiver lacks on a miss. Each miss draws one of these values at random."""
    request_bytes: int = 64


class Compact(Forwarding):
    """A wrapper of a forwarding that sends references for a block's transactions. Receivers request what they lack."""

    def __init__(
        self,
        forwarding: Forwarding,
        sizes: Sizes,
        rules: Sequence[CompactRules | None],
        rng: random.Random,
        up: Callable[[int], bool] = lambda member: True,
        name_of: Callable[..., Hashable] = lambda parcel: parcel,
    ) -> None:
        """Wrap `forwarding` so that blocks are sent in compact form, with references in place of their transactions.

        - `sizes`: a function that gives a message's compact size and the number of bytes omitted
        - `rules`: each replica's settings, or None for a replica that uses only full blocks
        - `up`: a function that says whether a replica is running
        - `name_of`: a function that gives the same value for all messages with the same block
        """
        # A replica that is down neither requests nor supplies missing transactions. Requests are not retried, because
        # protocols fetch missing blocks themselves.
        self._up = up
        self._forwarding = forwarding
        self.sizes = sizes
        self.rules = rules
        self._name_of = name_of
        self._blocks: dict[Hashable, RelayedBlock] = {}
        self._message_rng = MessageRng(rng.getrandbits(64))
        members = range(len(rules))
        self._take_header = [partial(self._on_header, member) for member in members]
        self._take_request = [partial(self._on_request, member) for member in members]
        self._take_complete = [partial(self._on_complete, member) for member in members]

    def note_sender(self, source: int, parcel: object, now_ns: int) -> RelayedBlock:
        """Note that `source` has the block in `parcel`, and return the block's state.

        Call this when a broadcast begins, because gossip may send the first copy only later.
        """
        name = self._name_of(parcel)
        if name not in self._blocks:
            self._blocks[name] = RelayedBlock(source, now_ns, bytearray(len(self.rules)))
        block = self._blocks[name]
        block.have[source] = True
        return block

    def spared_bytes(self, source: int, targets: Iterable[int], size_bytes: int, parcel: object) -> int:
        """Return the bytes omitted from the copies of `parcel` to `targets`. Later requests are not subtracted."""
        if self.rules[source] is None:
            return 0
        compact_copies = sum(self.rules[target] is not None for target in targets)
        _, left_out_bytes = self.sizes(parcel, size_bytes)
        return compact_copies * left_out_bytes

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Send the message `parcel` to each target, and return the arrival times.

        Where possible, a block is sent in compact form, with references in place of its transactions. Its arrival time
        is then reported as `UNDER_WAY` (not yet known), or as a `Drop` code if it is lost.
        """
        some = targets.tolist()
        return np.array(self.carry_few(source, some, size_bytes, parcel, actions, now_ns), dtype=np.int64)

    def carry_few[Cargo](
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        """Do what `carry` does for a few targets, and return a list."""
        _, left_out_bytes = self.sizes(parcel, size_bytes)
        if not left_out_bytes:
            return self._forwarding.carry_few(source, targets, size_bytes, parcel, actions, now_ns)
        if self.rules[source] is None:
            # This sender uses only full blocks, so all targets get the same copy.
            block = self.note_sender(source, parcel, now_ns)
            copy = source, 0, block, parcel, actions
            return self._forwarding.carry_few(source, targets, size_bytes, copy, self._take_complete, now_ns)
        return [self.carry_one(source, target, size_bytes, parcel, actions, now_ns) for target in targets]

    def carry_one[Cargo](
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        """Do what `carry` does for one target. A block is compact only if both ends support that."""
        compact_bytes, left_out_bytes = self.sizes(parcel, size_bytes)
        if not left_out_bytes or self.rules[target] is None:
            return self._forwarding.carry_one(source, target, size_bytes, parcel, actions, now_ns)
        block = self.note_sender(source, parcel, now_ns)
        copy = source, left_out_bytes, block, parcel, actions
        if self.rules[source] is None:
            # The block goes in full. Its arrival is still noted, so that a later compact copy causes no request.
            return self._forwarding.carry_one(source, target, size_bytes, copy, self._take_complete, now_ns)
        due_ns = self._forwarding.carry_one(source, target, compact_bytes, copy, self._take_header, now_ns)
        # The block may be complete only later, after a request for missing transactions.
        return UNDER_WAY if due_ns >= 0 else due_ns

    def _on_header[Cargo](self, me: int, copy: CompactMessage[Cargo], now_ns: int) -> None:
        """Deliver a compact block that has reached `me`, or first ask its sender for the missing transactions."""
        source, _, block, _, _ = copy
        rules = self.rules[me]
        assert rules is not None, "only who has rules is sent compact messages"
        lacks_nothing = block.have[me] or self._draw(block, me, _WHETHER) >= rules.misses
        if lacks_nothing or not self._up(me):
            self._on_complete(me, copy, now_ns)
        else:
            question = me, copy
            self._forwarding.carry_one(me, source, rules.request_bytes, question, self._take_request, now_ns)

    def _on_request[Cargo](self, me: int, question: tuple[int, CompactMessage[Cargo]], now_ns: int) -> None:
        """Send the transactions that the asker lacks of a block, which completes that block."""
        asker, copy = question
        if not self._up(me):
            return
        _, left_out_bytes, block, _, _ = copy
        rules = self.rules[asker]
        assert rules is not None, "only who has rules lacks anything"
        drawn = int(self._draw(block, asker, _HOW_MUCH) * len(rules.missing))
        lacked_bytes = round(left_out_bytes * rules.missing[drawn])
        self._forwarding.carry_one(me, asker, lacked_bytes, copy, self._take_complete, now_ns)

    def _on_complete[Cargo](self, me: int, copy: CompactMessage[Cargo], now_ns: int) -> None:
        _, _, block, parcel, actions = copy
        if self._up(me):
            block.have[me] = True
        actions[me](parcel, now_ns)

    def _draw(self, block: RelayedBlock, receiver: int, which: int) -> float:
        return self._message_rng.draw(block.origin, receiver, which, block.sent_ns)

    # Vectorised versions for batched mining, with the same outcomes. All arguments have one entry per delivery.

    def lack(self, origin: IntArray, sent_ns: IntArray, receiver: IntArray) -> BoolArray:
        """Return whether `receiver` lacks any transactions of the block that `origin` first broadcast at `sent_ns`."""
        uniforms = self._message_rng.draw_many(origin, receiver, np.full_like(receiver, _WHETHER), sent_ns)
        lacking: BoolArray = uniforms < self._misses[receiver]
        return lacking

    def lacked_bytes(
        self, origin: IntArray, sent_ns: IntArray, receiver: IntArray, left_out_bytes: IntArray
    ) -> IntArray:
        """Return how many of that block's `left_out_bytes` the `receiver` must fetch, if it lacks any."""
        uniforms = self._message_rng.draw_many(origin, receiver, np.full_like(receiver, _HOW_MUCH), sent_ns)
        first, count = self._shares_of[receiver].T
        shares = self._shares[first + (uniforms * count).astype(np.int64)]
        sizes: IntArray = np.rint(left_out_bytes * shares).astype(np.int64)
        return sizes

    @cached_property
    def _misses(self) -> FloatArray:
        """For each replica, the probability that it lacks some of the transactions that a compact block refers to."""
        return np.array([0.0 if rules is None else rules.misses for rules in self.rules])

    @cached_property
    def _shares(self) -> FloatArray:
        """All lists of `_kinds` in one array, so that the shares of many receivers can be drawn at once."""
        return np.concatenate([np.asarray(missing, np.float64) for missing in self._kinds])

    @cached_property
    def _shares_of(self) -> IntArray:
        """For each replica, the (offset, length) of its `CompactRules.missing` within `_shares`.

        With the lists [0.1] and [0.2, 0.5], `_shares` is [0.1, 0.2, 0.5], and a replica with the second has (1, 2).
        """
        counts = [len(missing) for missing in self._kinds]
        begins = np.cumsum([0, *counts]).tolist()
        place = {id(missing): (begins[kind], counts[kind]) for kind, missing in enumerate(self._kinds)}
        return np.array([(0, 0) if rules is None else place[id(rules.missing)] for rules in self.rules], np.int64)

    @cached_property
    def _kinds(self) -> list[Sequence[float]]:
        """The replicas' `CompactRules.missing`. A list that several replicas share appears once."""
        by_id = {id(rules.missing): rules.missing for rules in self.rules if rules is not None}
        return list(by_id.values())
