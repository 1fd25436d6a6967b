"""Checks that catching up is efficient: a replica receives each missed block about once."""

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Final

from quorbit.checks.invariants import Check, Verdict, not_applicable
from quorbit.consensus.messages import Block, blocks_in
from quorbit.consensus.replica import Dag
from quorbit.consensus.types import BlockId, ReplicaId
from quorbit.network.arrays import IntArray
from quorbit.network.delivery.forwarding import UNDER_WAY
from quorbit.node.wire import Envelope
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.world.run_settings import Setup, slowest_bits_per_s

FACTOR: Final = 3
"""Maximum ratio of fetched bytes to missed bytes."""
ALLOWANCE_BYTES: Final = 1_000_000
"""Bytes that a replica may fetch beyond `FACTOR`, because a small request may go to several peers."""


@dataclass(slots=True)
class _Counters:
    """Counts the transaction bytes that one replica has fetched and missed since its last restart."""

    fetched: int = 0
    missed: int = 0
    blocks: set[BlockId] = field(default_factory=set)


class FetchedBytes(Check):
    """Checks that a replica which catches up does not download the same blocks many times.

    The limit is `FACTOR` times the size of the blocks that the replica missed, plus `ALLOWANCE_BYTES`.
    """

    # Only transaction bytes count. Downloaded bytes are those in the unicast messages that bring blocks to the replica,
    # except proposals. Missed bytes are those of the distinct downloaded blocks above the replica's committed height. A
    # restart resets both counts.

    name = "fetched bytes"
    kind = "liveness"
    subject = "answers with transactions"

    def __init__(self, setup: Setup) -> None:
        super().__init__()
        self._inapplicable_reason = _why_not_applicable(setup)
        self._delta_ns = round(setup.scenario.consensus.delta_ms * 1e6)
        self._bytes_per_delta = slowest_bits_per_s(setup.scenario) / 8 * self._delta_ns / 1e9
        self._one_chain = not (isinstance(setup.facts.shape, Dag) or setup.facts.forks)
        self._heights: dict[ReplicaId, int] = {}
        self._down: set[ReplicaId] = set()
        self._counters: defaultdict[ReplicaId, _Counters] = defaultdict(_Counters)
        self._all = _Counters()
        self._blocks = 0
        self._blamed: set[ReplicaId] = set()
        self._has_transport = setup.scenario.network.transport.rules is not None
        self._under_way: dict[Envelope, int] = {}
        """When each answer was sent whose arrival time the transport has yet to decide."""

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if self._one_chain:
            self._heights[replica] = block.height

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        self._down.add(replica)
        self._counters.pop(replica, None)

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self._down.discard(replica)

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        to, message = envelope.to, envelope.message
        if to is None or self._inapplicable_reason or not message.payload_bytes or message.proposes() is not None:
            return
        blocks = blocks_in(message)
        if not blocks or to in self._down or (due_ns[0] < 0 and due_ns[0] != UNDER_WAY):
            return
        if due_ns[0] != UNDER_WAY:
            self._note_delay(due_ns[0] - now_ns)
        elif self._has_transport:  # a wait in a queue alone is no excuse: the needless copies may have caused it
            self._under_way[envelope] = now_ns
        self.seen += 1
        counters = self._counters[to]
        new = [each for each in blocks if each.id not in counters.blocks and each.height > self._heights.get(to, 0)]
        counters.blocks.update(each.id for each in new)
        self._blocks += len(new)
        for each in (counters, self._all):
            each.fetched += message.payload_bytes
            each.missed += sum(block.payload.size_bytes for block in new)
        if counters.fetched > FACTOR * counters.missed + ALLOWANCE_BYTES and to not in self._blamed:
            self._blamed.add(to)
            self.violate(f"replica {to} has {_describe_counters(counters)}", now_ns, [to], ())

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        if envelope in self._under_way:
            self._note_delay(now_ns - self._under_way.pop(envelope))

    def _note_delay(self, delay_ns: int) -> None:
        if delay_ns > self._delta_ns:
            self._inapplicable_reason = "answers take longer than Δ"

    def verdict(self) -> Verdict:
        reason = self._inapplicable_reason
        if not reason and self._all.missed > self._blocks * self._bytes_per_delta:
            reason = "the slowest link takes longer than Δ for one block"
        if reason:
            return not_applicable(self.name, self.kind, reason)
        if not self.seen:
            return super().verdict()
        detail = _describe_counters(self._all)
        return Verdict(self.name, self.kind, not self.broken, detail, tuple(self.violations), self.first)


def _describe_counters(counters: _Counters) -> str:
    return f"fetched {counters.fetched:,} bytes for {counters.missed:,} that were missed"


def _why_not_applicable(setup: Setup) -> str:
    """Return why the limit on a replica's catch-up downloads does not apply to this run, or "" if it applies.

    The limit does not apply if faults or waits for a link may force a replica to repeat its requests many times. So
    it holds under faults that make a replica absent, and not under those that make responses lost, late or false.
    """
    for fault in setup.scenario.active_faults:
        kind = FAULTS[fault.kind]
        if not (kind.stops_nodes or kind.harms == "places" or kind.isolates()):
            return f"under {fault.kind} faults, requests may have to be repeated"
    return "" if setup.world.network.contacts is None else "answers wait for contacts"
