"""Mysticeti-C: Babel et al., NDSS 2025 (arXiv 2310.14821), and variants that differ only in parameters.

Each replica proposes one vertex per round, which references a quorum's vertices of the previous round. Votes and
certificates are not separate messages: they are read off the graph. `mysticeti_committer.py` decides the leaders'
slots, and `mysticeti_sync.py` receives and fetches vertices. This module proposes and orders them.

- Order: what a committed slot's vertex reaches and is not yet ordered, by round and then by author. A block that
  repeats ordered transactions, from a Byzantine author's fork, is skipped.
- Next round (paper, algorithm 3): with a quorum of the round before, and the vertices of its leaders, and for these
  rounds' predecessors a quorum of votes or of non-votes; or once 2Δ have passed. As in the authors'
  `ready_new_block`, a replica does not wait for a leader to which its host has no connection.
- Late replicas: a replica with a quorum of a round advances to the next, and so may jump over rounds. It then makes at
  once the vertices of all missed rounds, except rounds whose slots are decided. Without this (`free_jumps`) there
  are endless runs without any commit: Qiu, Xiao and Shao, IEEE S&P 2026, who restrict jumps too (algorithm 4). In their
  run three replicas are Byzantine. Where replicas may jump over a round of which they have a quorum, as here and in
  Sui's `threshold_clock.rs`, messages that are late within Δ are enough: `scenarios/attacks/round_jumping.toml`.

Deviations: no fast path for owned objects. There is no garbage collection of the graph, unlike in the authors' code.
The common coin is a hash of the round and the run's seed, so it costs no messages and is known in advance, unlike that
of the papers. All messages that arrive in one instant are handled before the next vertex is made. A quorum
is this project's, which is smaller than the authors' ⌊2n/3⌋+1 for some n. The authors' program waits only for leaders'
vertices, and not for the votes on earlier ones. The timeout grows while nothing is decided. The authors' program
relies on TCP, and sends a vertex once per connection (`synchronizer.rs`). Here messages may be lost, so a replica whose
round does not end repeats its vertex, as `consensus/reminders.py` says.

Faults: n > 3f; `blue_bottle` n > 5f, `nemo_nemo` n > 2f crashes and none Byzantine. Constant delay δ: a round each δ;
a leader's vertex is final after 3δ, all others after 4δ; n-1 messages per vertex. A silent leader's slot is skipped 2Δ
+ δ after its turn, and that of a disconnected one after δ.
"""

from collections.abc import Collection
from copy import replace
from itertools import filterfalse
from typing import Annotated, ClassVar, Literal

import msgspec

from quorbit.consensus.effects import Broadcast, Committed, Entered, Persist, SetTimer
from quorbit.consensus.key_roles import PROTOCOL_RULE, Refines, Varied
from quorbit.consensus.messages import GENESIS, Block
from quorbit.consensus.ordered_transactions import OrderedTransactions
from quorbit.consensus.pacemaker import timeout_ns
from quorbit.consensus.protocols.mysticeti_committer import FAMILIES, RESILIENCE, Committer, Family, Relative
from quorbit.consensus.protocols.mysticeti_messages import (
    FetchRounds,
    FetchVertices,
    Outline,
    Reference,
    Vertex,
    VertexId,
    Vertices,
)
from quorbit.consensus.protocols.mysticeti_sync import DagReplica
from quorbit.consensus.reminders import Reminder, needs_reminder
from quorbit.consensus.replica import Dag, ProtocolFacts, Recovered, Seat
from quorbit.consensus.types import BlockId, Committee, Height, View

# Variants import the classes of the other modules from here too.
__all__ = [
    "FAMILIES",
    "Committer",
    "DagParameters",
    "Family",
    "FetchRounds",
    "FetchVertices",
    "MahiMahi",
    "MahiMahiParameters",
    "Mysticeti",
    "Ordered",
    "Outline",
    "Reference",
    "Relative",
    "RoundParameters",
    "Vertex",
    "Vertices",
]

_ROUND, _NEXT = "round", "next"
USUAL_WAVES = 2
"""Waves for which a slot may be undecided before the timeout grows. The indirect rule needs two."""


class Ordered(msgspec.Struct, frozen=True):
    """The persisted count of the blocks that a replica has committed."""

    count: int


class RoundParameters(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The keys that a scenario may set for all protocols on a DAG."""

    leaders: Annotated[int, PROTOCOL_RULE] = 1
    """Number of leader slots in a leader round."""
    free_jumps: Annotated[bool, PROTOCOL_RULE] = False
    """If true, late replicas make no vertices for the rounds that they have missed, and may never commit."""
    round_interval_ms: Annotated[float, Varied("Pacing")] = 0
    """Minimum time between two vertices of a replica; 0 makes them as soon as the protocol allows."""

    per_replica: ClassVar[tuple[str, ...]] = ("round_interval_ms",)

    def __post_init__(self) -> None:
        if self.leaders < 1:
            raise ValueError("`leaders` must be at least 1")
        if self.round_interval_ms < 0:
            raise ValueError("`round_interval_ms` must not be negative")


class DagParameters(RoundParameters, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The keys that a scenario may set for Mysticeti and its variants."""

    family: Annotated[Relative, PROTOCOL_RULE] = "mysticeti"
    """The variant whose commit rule is used. blue_bottle needs n > 5f; nemo_nemo tolerates crashes of fewer than half
    of the replicas, but nothing Byzantine; the others need n > 3f."""
    disconnect_ms: Annotated[float | None, Refines("Timeouts")] = None
    """Time from a replica's crash until the others notice the lost connection, and no longer wait for it as a leader;
    when left out, Δ, as for a process whose sockets are closed. A satellite that loses power closes none: then give the
    keep-alive timeout."""

    per_replica: ClassVar[tuple[str, ...]] = (*RoundParameters.per_replica, "disconnect_ms")

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.disconnect_ms is None:
            return
        if self.disconnect_ms < 0:
            raise ValueError("`disconnect_ms` must not be negative")
        if not FAMILIES[self.family](Committee.of(1)).awaits_leaders:
            raise ValueError(f"`disconnect_ms` has no effect, because {self.family} waits for no leader; remove it")


class MahiMahiParameters(RoundParameters, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The keys that a scenario may set for Mahi-Mahi."""

    family: Annotated[Literal["mahi_mahi_4", "mahi_mahi_5"], PROTOCOL_RULE] = "mahi_mahi_4"
    """The variant: it decides a leader's block in a wave of four rounds, or of five."""


class Mysticeti(DagReplica):
    """One replica of Mysticeti, or of a variant in `FAMILIES`."""

    _unused_hooks = ("choose_wait_ns",)
    facts = ProtocolFacts(
        name="mysticeti",
        paper="Babel et al., NDSS 2025, arXiv 2310.14821",
        fault_bound="n > 3f",
        responsive="yes, except after a silent leader",
        commit_delays="3δ, 4δ for others",
        period="n blocks every δ",
        messages_per_block="n-1",
        view_change="none: 2Δ of waiting",
        shape=Dag(decided_after=2),
        by_stake=True,
        timeout_deltas=2.0,
    )
    Parameters: ClassVar[type[msgspec.Struct]] = DagParameters

    @classmethod
    def facts_with(cls, parameters: DagParameters) -> ProtocolFacts:
        """Return the facts of the variant `parameters.family`. Only Mysticeti itself has a latency bound."""
        if parameters.family == "mysticeti":
            return cls.facts
        waits = FAMILIES[parameters.family](Committee.of(1)).awaits_leaders
        return replace(cls.facts, resilience=RESILIENCE.get(parameters.family, 3), shape=Dag(), common_coin=not waits)

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self._timeout_ns = timeout_ns(seat, 2.0)
        self._interval_ns = round(seat.parameters.round_interval_ms * 1e6)
        self._last: Vertex | None = None
        self._made_ns = 0
        self._before_timeout = True
        self._loose: dict[VertexId, Vertex] = {}
        """Vertices that no other vertex references, not counting references from those in `_new`."""
        self._new: list[Vertex] = []
        """Vertices that arrived after this replica's last vertex, or whose round was too late for it to
        reference them."""
        self._unordered: dict[VertexId, Vertex] = {}
        """The vertices of the graph that have not been ordered yet."""
        self._committed = 0
        """The number of committed blocks."""
        self._transactions = OrderedTransactions()
        self._to_repeat = 0

    # Events

    def on_start(self, recovered: Recovered) -> None:
        ordered = recovered.get("ordered")
        self._to_repeat = 0 if ordered is None else ordered.count
        self._last = recovered.get("made")
        held = {each.name.vertex: each for key, each in recovered.items() if isinstance(key, bytes)}
        for vertex in sorted(held.values(), key=lambda each: each.name.round):
            if vertex.name.author == self.me and not vertex.signature:
                # It was made, but never sent.
                self.emit(Broadcast(vertex))
            elif all(each.vertex in self.graph.held for each in vertex.references):
                self._insert(vertex)
        self._order()
        self._advance()

    def on_timer(self, timer: str) -> None:
        if timer == _ROUND:
            self.emit(SetTimer(_ROUND, self.choose_timeout_ns(self._round, self._timeout_ns)))
            self._before_timeout = False
            if self._last is not None and self._last.name.round == self._round:
                # No replica advances without a quorum of this round, so resend in case the vertex was lost.
                self._repeat(self._last)
            self._make()
        elif timer == _NEXT:
            self._order()
            self._advance()
        else:
            super().on_timer(timer)

    def _repeat(self, vertex: Vertex) -> None:
        """Broadcast this replica's `vertex` again, or only its name if it is large."""
        block = vertex.block
        reminder = Reminder(block.view, block.height, BlockId(vertex.name.vertex))
        self.emit(Broadcast(reminder if needs_reminder(self, block) else vertex))

    def _on_added(self) -> None:
        self.emit(SetTimer(_NEXT, 0))

    def _insert(self, vertex: Vertex) -> None:
        super()._insert(vertex)
        if len(self.graph.at(vertex.name.round)[vertex.name.author]) == 1:
            # An equivocating vertex is stored only because another references it, so it needs no new reference.
            self._loose[vertex.name.vertex] = vertex
        self._new.append(vertex)
        self._unordered[vertex.name.vertex] = vertex

    # Proposing vertices

    def _advance(self) -> None:
        """Move to a new round if the DAG allows it, and propose any vertices that are due."""
        newest = self.graph.top
        while newest > 0 and self.graph.size(newest) < self.graph.family.advance:
            newest -= 1
        if newest + 1 > self._round:
            self._round, self._before_timeout = newest + 1, True
            self.emit(SetTimer(_ROUND, self.choose_timeout_ns(self._round, self._leader_timeout_ns())))
        self._make()

    def _leader_timeout_ns(self) -> int:
        """Return the wait for a round's leaders. It grows by its first value per further wave without a decision."""
        family = self.graph.family
        if not family.awaits_leaders:
            return self._timeout_ns
        overdue_waves = self.graph.undecided_before(self._round) // family.wave - USUAL_WAVES
        return self._timeout_ns * (1 + max(0, overdue_waves))

    def _make(self) -> None:
        """Propose a DAG vertex for each round that this replica has missed, and then for the current round."""
        last = 0 if self._last is None else self._last.name.round
        if last >= self._round:
            return
        missed = () if self.parameters.free_jumps else range(last + 1, self._round)
        due = [each for each in missed if not self.graph.is_settled(each)]
        # The current round must wait for the previous round's leaders, or for the timeout.
        if not self._before_timeout or self._is_ready_to_propose():
            due.append(self._round)
        if not due:
            return
        if wait_ns := max(0, self._made_ns + self._interval_ns - self.now_ns) if last else 0:
            self.emit(SetTimer(_NEXT, wait_ns))
            return
        for number in due:
            self._make_for(View(number))
        if due[-1] == self._round:
            self.__enter_round()

    def __enter_round(self) -> None:
        """Report the round whose vertex was just made, and whether this replica gave up on a leader for it."""
        timed_out = not self._before_timeout
        if self._seat.timeout_ns is None and self._interval_ns + self.delta_ns > self._timeout_ns:
            # The interval can use up the timer, which then shows neither a missing leader nor a lost vertex.
            # A longer timer would only let silent leaders slow the pace.
            timed_out = timed_out and not self._is_ready_to_propose()
            self.emit(SetTimer(_ROUND, self.choose_timeout_ns(self._round, self._timeout_ns)))
        self.emit(Entered(View(self._round), timed_out))

    def _is_ready_to_propose(self) -> bool:
        """Return True if this replica may propose in the current round without waiting for the timeout.

        For round r, it needs the leaders' vertices of round r-1, and a quorum for or against each leader of round r-2.
        Leaders to which the host has no connection do not count.
        """
        family, before = self.graph.family, self._round - 1
        if not family.awaits_leaders or before == 0:
            return True
        held, connected = self.graph.at(before), self._seat.connected
        if any(leader not in held and connected(leader) for leader in self.graph.leaders(before)):
            return False
        if family.wave == 2:
            return True
        found = (self.graph.votes(before - 1, leader) for leader in self.graph.leaders(before - 1) if connected(leader))
        return all(votes >= family.advance or against >= family.skip for votes, against in found)

    def _make_for(self, number: View) -> None:
        own = () if self._last is None else (self._last,)
        parent = self._last.block if self._last is not None else GENESIS
        before = [vertices[0] for author, vertices in sorted(self.graph.at(number - 1).items()) if author != self.me]
        block = Block(parent.id, Height(parent.height + 1), number, self.me, self.payload_for(parent))
        vertex = Vertex(block, tuple(each.name for each in (*own, *before, *self._unreferenced_vertices(number - 1))))
        self._last, self._made_ns = vertex, self.now_ns
        self.emit(Persist(vertex.name.vertex, vertex), Persist("made", vertex), Broadcast(vertex))

    def _unreferenced_vertices(self, number: int) -> Collection[Vertex]:
        """Return the older DAG vertices that no vertex references yet, so that this replica's next vertex can do so.

        `number` is the round of that next vertex. Only the newest such vertex of each other replica is returned.
        """
        came, self._new, referenced = self._new, [], set[VertexId]()
        for vertex in came:
            if vertex.name.round > number:
                self._new.append(vertex)
                continue
            referenced.update(vertex.referenced)
        for name in referenced:
            self._loose.pop(name, None)
        late = [each for each in self._loose.values() if each.name.round < number and each.name.author != self.me]
        return {each.name.author: each for each in sorted(late, key=lambda each: each.name.round)}.values()

    # The order

    def _order(self) -> None:
        """Commit the blocks in the causal history of each newly committed leader vertex, in order."""
        count = self._committed
        for anchor in self.graph.decide():
            for vertex in self._unordered_history(anchor):
                repeats = self._repeats_block(vertex)
                del self._unordered[vertex.name.vertex]
                if not repeats and self._transactions.admit(vertex.block):
                    self._committed += 1
                    if self._committed > self._to_repeat:
                        self.emit(Committed(vertex.block))
        if self._committed > max(count, self._to_repeat):
            self.emit(Persist("ordered", Ordered(self._committed)))

    def _repeats_block(self, vertex: Vertex) -> bool:
        """Return True if an ordered vertex has the block of `vertex`. A Byzantine author can use a block twice."""
        rivals = self.graph.at(vertex.name.round)[vertex.name.author]
        return any(each.name.vertex not in self._unordered and each.block.id == vertex.block.id for each in rivals)

    def _unordered_history(self, anchor: Vertex) -> list[Vertex]:
        """Return `anchor` and the unordered vertices that it reaches, in their final order."""
        found, seen = [anchor], set[VertexId]()
        for vertex in found:
            if seen.issuperset(vertex.referenced):
                continue
            new = [*filterfalse(seen.__contains__, vertex.referenced)]
            seen.update(new)
            found += [self._unordered[name] for name in new if name in self._unordered]
        return sorted(found, key=lambda vertex: (vertex.name.round, vertex.name.author, vertex.name.vertex))


class MahiMahi(Mysticeti):
    """One replica of Mahi-Mahi, which waits for no leader. Its timer only resends a vertex that may have been lost.

    Leaders are drawn at random. In a rotation, an undecided slot could wait for ever for slots of the same distant
    leader, one wave after another.
    """

    facts = replace(
        Mysticeti.facts,
        name="mahi_mahi",
        paper="Jovanovic et al., 2024, arXiv 2410.08670",
        responsive="yes",
        commit_delays="4δ, 5δ for others",
        view_change="none, and no waiting",
        shape=Dag(),
        common_coin=True,
    )
    Parameters = MahiMahiParameters
