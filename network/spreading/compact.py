"""Compact blocks: a block is sent with references to its transactions, and the receiver requests only those that it
lacks.

A receiver that knows every transaction has the block as soon as the compact form arrives. Otherwise it asks the sender
and waits for the reply. Source: Corallo, "Compact Block Relay", Bitcoin BIP 152. BIP 152's low-bandwidth mode
corresponds to compact blocks with gossip that announces a block before sending it.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property, partial

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.clock import Actions, Cargo
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding
from quorbit.network.delivery.message_rng import MessageRng

Sizes = Callable[..., tuple[int, int]]
"""`sizes(parcel, size_bytes)` returns the size of a message's compact form and the number of bytes that it omits."""

CompactMessage = tuple[int, int, Cargo, Actions[Cargo]]
"""A compact message: its sender, the number of bytes omitted, the full message, and each receiver's callback."""


MORE_DELAYS = 2
"""Additional one-way delays if the receiver lacks transactions: one for the request and one for the reply."""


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
    ) -> None:
        """Wrap `forwarding` so that blocks are sent in compact form, with references in place of their transactions.

        - `sizes`: a function that gives a message's compact size and the number of bytes omitted
        - `rules`: each replica's settings, or None for a replica that uses only full blocks
        - `up`: a function that says whether a replica is running
        """
        self.spared_bytes = 0
        """Total bytes omitted from compact copies. Later requests and replies are not subtracted."""
        # A replica that is down neither requests nor supplies missing transactions. Requests are not retried, because
        # protocols fetch missing blocks themselves.
        self._up = up
        self._forwarding = forwarding
        self.sizes = sizes
        self.rules = rules
        self._message_rng = MessageRng(rng.getrandbits(64))
        members = range(len(rules))
        self._take_header = [partial(self._on_header, member) for member in members]
        self._take_request = [partial(self._on_request, member) for member in members]

    def carry(
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Send the message `parcel` to each target, and return the arrival times.

        Where possible, a block is sent in compact form, with references in place of its transactions. Its arrival time
        is then reported as `UNDER_WAY` (not yet known), or as a `Drop` code if it is lost.
        """
        some = targets.tolist()
        return np.array(self.carry_few(source, some, size_bytes, parcel, actions, now_ns), dtype=np.int64)

    def carry_few(
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        """Do what `carry` does for a few targets, and return a list."""
        if self.rules[source] is None or not self.sizes(parcel, size_bytes)[1]:
            return self._forwarding.carry_few(source, targets, size_bytes, parcel, actions, now_ns)
        return [self.carry_one(source, target, size_bytes, parcel, actions, now_ns) for target in targets]

    def carry_one(
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        """Do what `carry` does for one target. A block is compact only if both ends support that."""
        compact_bytes, left_out_bytes = self.sizes(parcel, size_bytes)
        if not left_out_bytes or self.rules[source] is None or self.rules[target] is None:
            return self._forwarding.carry_one(source, target, size_bytes, parcel, actions, now_ns)
        self.spared_bytes += left_out_bytes
        compact = source, left_out_bytes, parcel, actions
        due_ns = self._forwarding.carry_one(source, target, compact_bytes, compact, self._take_header, now_ns)
        return UNDER_WAY if due_ns >= 0 else due_ns

    def _on_header(self, me: int, compact: CompactMessage[Cargo], now_ns: int) -> None:
        source, left_out_bytes, parcel, actions = compact
        rules = self.rules[me]
        assert rules is not None, "only who has rules is sent compact messages"
        if self._message_rng.draw(source, me, left_out_bytes, now_ns) >= rules.misses or not self._up(me):
            actions[me](parcel, now_ns)
        else:
            question = me, compact
            self._forwarding.carry_one(me, source, rules.request_bytes, question, self._take_request, now_ns)

    def _on_request(self, me: int, question: tuple[int, CompactMessage[Cargo]], now_ns: int) -> None:
        asker, (_, left_out_bytes, parcel, actions) = question
        if not self._up(me):
            return
        rules = self.rules[asker]
        assert rules is not None, "only who has rules lacks anything"
        uniform = self._message_rng.draw(asker, me, left_out_bytes, now_ns)
        size_bytes = round(left_out_bytes * rules.missing[int(uniform * len(rules.missing))])
        self._forwarding.carry_one(me, asker, size_bytes, parcel, actions, now_ns)

    # Vectorised versions for batched mining

    def lack(self, source: IntArray, target: IntArray, left_out_bytes: IntArray, now_ns: IntArray) -> BoolArray:
        """Decide at random whether the receiver of a compact block lacks any of the transactions that the block refers
        to.

        This handles many deliveries at once: all arguments and the result have one entry per delivery. `left_out_bytes`
        is the size of the omitted transactions.
        """
        # Deciding the deliveries one by one gives the same outcomes.
        lacking: BoolArray = self._message_rng.draw_many(source, target, left_out_bytes, now_ns) < self._misses[target]
        return lacking

    def lacked_bytes(self, asker: IntArray, asked: IntArray, left_out_bytes: IntArray, now_ns: IntArray) -> IntArray:
        """Draw at random how many bytes of transactions the replica `asker` must fetch from `asked` to complete a
        block.

        `left_out_bytes` is the size of all transactions omitted from the block. All arguments and the result have one
        entry per request.
        """
        # Handling the requests one by one gives the same outcomes.
        uniforms = self._message_rng.draw_many(asker, asked, left_out_bytes, now_ns)
        first, count = self._shares_of[asker].T
        shares = self._shares[first + (uniforms * count).astype(np.int64)]
        sizes: IntArray = np.rint(left_out_bytes * shares).astype(np.int64)
        return sizes

    @cached_property
    def _misses(self) -> FloatArray:
        """For each replica, the probability that it lacks some of the transactions that a compact block refers to."""
        return np.array([0.0 if rules is None else rules.misses for rules in self.rules])

    @cached_property
    def _shares(self) -> FloatArray:
        """A flat lookup table for drawing at random what fraction of a block's transaction bytes a receiver lacks."""
        # The array concatenates the distinct `CompactRules.missing` lists, for fast sampling.
        return np.concatenate([np.asarray(missing, np.float64) for missing in self._kinds])

    @cached_property
    def _shares_of(self) -> IntArray:
        """For each replica, the (offset, length) of its part of the lookup table `_shares`.

        That part lists the fractions of a block's transaction bytes that the replica may lack.
        """
        counts = [len(missing) for missing in self._kinds]
        begins = np.cumsum([0, *counts]).tolist()
        place = {id(missing): (begins[kind], counts[kind]) for kind, missing in enumerate(self._kinds)}
        return np.array([(0, 0) if rules is None else place[id(rules.missing)] for rules in self.rules], np.int64)

    @cached_property
    def _kinds(self) -> list[Sequence[float]]:
        return list({id(rules.missing): rules.missing for rules in self.rules if rules is not None}.values())
