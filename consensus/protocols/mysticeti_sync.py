"""How a Mysticeti replica fills its graph: it validates vertices, fetches missing ones, and serves its peers.

- A missing vertex is requested at once from the author that references it, as in `handle_send_block` of Sui's
  `authority_service.rs`. Waiting Δ for it first would make the fetch outlast the wait for a leader.
- Missing vertices are all requested, as in the authors' synchronizer. Invented references can be older than real ones,
  so requesting the oldest first would starve the real ones. A replica that is several rounds behind asks one peer at a
  time for the rounds that it lacks of each author, earliest first (`consensus/fetcher.py`).
- Of several vertices of one author and round, a replica references the first to arrive. It stores another only if some
  vertex references it; so a Byzantine replica's other histories cost one fetch, not thousands, and take no memory for
  good.
"""

from dataclasses import dataclass, field
from typing import ClassVar

from quorbit.consensus.effects import Held, Persist, Reason, Send, SetTimer
from quorbit.consensus.fetcher import Fetcher, block_bytes
from quorbit.consensus.fetching import AnswerQuota
from quorbit.consensus.messages import GENESIS, MIN_ANSWER_BYTES, Message
from quorbit.consensus.protocols.mysticeti_committer import Committer
from quorbit.consensus.protocols.mysticeti_messages import (
    FetchRounds,
    FetchVertices,
    Vertex,
    VertexId,
    Vertices,
)
from quorbit.consensus.reminders import Reminder, ReminderPace
from quorbit.consensus.replica import Replica, Seat
from quorbit.consensus.types import ReplicaId, View

_FETCH = "fetch"
ASKED_AT_ONCE = 64
"""The largest number of vertices that one message asks for."""
HISTORY_ROUNDS = 16
"""Number of rounds that a request reaches back for an author's earlier vertices."""
WAITING_LIMIT = 4096
"""Limit on the vertices that wait for missing references. Beyond it, vertices of the author with most are evicted."""
SPARE_LIMIT = 16
"""Number of equivocating vertices kept per author, in case another vertex references them later."""
NEAR_ROUNDS = 2
"""Number of rounds above its own within which a replica fetches single vertices. If f+1 authors are further ahead, it
fetches whole rounds."""
REFERENCE_BYTES = 40
"""The approximate size of a reference."""


@dataclass(slots=True)
class _Wanted:
    """A missing DAG vertex that is being fetched: the pending request, and the received vertices that wait for it."""

    fetcher: Fetcher
    round: int
    """The earliest round of the vertices that reference the missing one."""
    depth: int
    """The number of rounds below `round` for which earlier vertices of the same author are requested too."""
    waiting: list[Vertex] = field(default_factory=list)
    named_by: dict[ReplicaId, None] = field(default_factory=dict)
    """The authors that reference it, in the order of their vertices' arrival."""


def _vertex_bytes(vertex: Vertex) -> int:
    return block_bytes(vertex.block) + REFERENCE_BYTES * len(vertex.references)


class DagReplica(Replica):
    """The base class of a replica that keeps a graph of vertices. The subclass proposes, and advances `_round`."""

    messages: ClassVar[tuple[type[Message], ...]] = (Vertex, FetchVertices, FetchRounds, Vertices, Reminder)

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        own, n = seat.parameters, seat.committee.n
        self.graph = Committer(seat.committee, own.family, min(own.leaders, n), self.leader, seat.storage)
        self._round = 0
        """The round of this replica's next vertex: the one after the latest round with a quorum."""
        self._wanted: dict[VertexId, _Wanted] = {}
        """The fetches of missing vertices, by vertex id."""
        self._ask_ns = 0
        """The time for which the fetch timer is set."""
        self._waits = dict.fromkeys(range(seat.committee.n), 0)
        """The number of waiting vertices of each author."""
        self._waiting: dict[VertexId, Vertex] = {}
        """The vertices that have arrived but still lack a referenced vertex, by id."""
        self._rounds_fetcher: Fetcher | None = None
        """The fetch of whole rounds, while this replica is behind."""
        self._quota = AnswerQuota(seat)
        self._reminders = ReminderPace(seat)
        self._spare: dict[VertexId, Vertex] = {}
        """Equivocating vertices that no other vertex references yet, by id."""

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if type(message) is Vertex:
            if message.block.proposer != sender:
                self.reject(sender, Reason.WRONG_LEADER)
            else:
                self._add_vertex(sender, message)
        elif type(message) is Vertices:
            self._on_vertices(sender, message)
        elif type(message) is FetchVertices:
            self._answer(sender, message)
        elif type(message) is FetchRounds:
            self._answer_rounds(sender, message)
        elif type(message) is Reminder:
            self._on_reminder(sender, message)
        else:
            self.reject(sender, Reason.UNKNOWN)

    def on_timer(self, timer: str) -> None:
        if timer == _FETCH:
            self._ask()

    # Receiving vertices

    def _add_vertex(self, sender: ReplicaId, vertex: Vertex) -> None:
        """Validate `vertex` and add it to the DAG, or buffer it and request its missing references."""
        if vertex.name.vertex in self.graph.held or vertex.name.vertex in self._waiting:
            return
        if fault := self._fault_in(vertex):
            self.reject(sender, fault)
            return
        name = vertex.name
        if name.author in self.graph.at(name.round) and name.vertex not in self._wanted:
            self._keep_spare(vertex)
            self.reject(sender, Reason.EQUIVOCATION)
            return
        pending = [vertex]
        while pending:
            vertex = pending.pop()
            is_usual = self.graph.extends_recent(vertex)
            missing = None if is_usual else self.graph.first_missing(vertex)
            if missing in self._spare:
                pending += (vertex, self._spare.pop(missing))
            elif missing is not None:
                self._wait(vertex, missing)
            elif vertex.name.vertex not in self.graph.held:
                if not (is_usual or self._names_true_places(vertex)):
                    self.reject(sender, Reason.MALFORMED)
                elif fault := self._fault_in_block(vertex):
                    self.reject(sender, fault)
                else:
                    self._insert(vertex)
                    self.emit(Persist(vertex.name.vertex, vertex), Held(vertex.block))
                    self._on_added()
                    pending += self._waited_for(vertex.name.vertex)

    def _keep_spare(self, vertex: Vertex) -> None:
        theirs = [name for name, each in self._spare.items() if each.name.author == vertex.name.author]
        if len(theirs) >= SPARE_LIMIT:
            del self._spare[theirs[0]]
        self._spare[vertex.name.vertex] = vertex

    def _fault_in(self, vertex: Vertex) -> Reason | None:
        """Return the reason to reject `vertex`, or None if its list of references is well formed.

        The list must include a quorum of the previous round, and at most one vertex per author and round.
        """
        # This check does not need the referenced vertices themselves.
        number, outline = vertex.block.view, vertex.outline
        if not outline.well_formed or outline.highest_author >= self.committee.n:
            return Reason.MALFORMED
        votes = outline.of_last_round
        if self.committee.stakes is not None:
            votes = self.committee.votes([each.author for each in vertex.references if each.round == number - 1])
        return Reason.UNJUSTIFIED_VIEW if number > 1 and votes < self.graph.family.advance else None

    def _names_true_places(self, vertex: Vertex) -> bool:
        """Return True if every reference in `vertex` gives the true round and author of its target."""
        # Quorums and votes are counted from the references, so false ones could fake a round or a certificate.
        return self.graph.names_truly(vertex)

    def _fault_in_block(self, vertex: Vertex) -> Reason | None:
        """Return the reason to reject the block in `vertex`, or None if it continues its author's previous block."""
        # The first reference in `vertex` leads to the author's previous block.
        first, block = next(iter(vertex.references), None), vertex.block
        own = first is not None and first.author == block.proposer
        last = self.graph.held[first.vertex].block if first is not None and own else GENESIS
        if block.parent != last.id or block.height != last.height + 1:
            return Reason.WRONG_PARENT
        return None if self.has_valid_payload(block, last) else Reason.INVALID_TRANSACTIONS

    def _insert(self, vertex: Vertex) -> None:
        self.graph.insert(vertex)
        self._quota.held_bytes += _vertex_bytes(vertex)

    def _on_added(self) -> None:
        """React to a received vertex that has joined the graph."""

    # Fetching missing vertices

    def _on_reminder(self, sender: ReplicaId, reminder: Reminder) -> None:
        """Ask `sender` for its last vertex if that was lost. The next reminder repeats the request."""
        name = reminder.block
        is_known = name in self.graph.held or name in self._waiting or name in self._spare
        if not is_known and self._reminders.admit(sender, self.now_ns):
            self.emit(Send(sender, FetchVertices((name,), reminder.view)))

    def _wait(self, vertex: Vertex, missing: VertexId) -> None:
        """Buffer `vertex` until the vertex `missing` arrives, and request that one."""
        if missing not in self._wanted and (not self._wanted or self.now_ns < self._ask_ns):
            self._ask_at(self.now_ns)
        self._want(missing, vertex).waiting.append(vertex)
        self._waiting[vertex.name.vertex] = vertex
        self._waits[vertex.name.author] += 1
        if len(self._waiting) > WAITING_LIMIT:
            self._evict_waiting()

    def _want(self, missing: VertexId, above: Vertex) -> _Wanted:
        """Schedule and return a fetch of `missing`, first from the author of `above`, which names it."""
        name, wanted, before = above.name, self._wanted.get(missing), self._wanted.get(above.name.vertex)
        if wanted is None:
            # An author that shows each replica a different history reveals more with each answer: double the depth.
            depth = min(2 * before.depth, HISTORY_ROUNDS) if before and before.fetcher.has_asked else 2
            fetcher = Fetcher.among(self._seat, name.author, self.now_ns)
            wanted = self._wanted[missing] = _Wanted(fetcher, name.round, depth)
        wanted.named_by[name.author] = None
        wanted.round = min(wanted.round, name.round)
        # The fetch of `above` goes on below it. A new one would begin at the author, who could drip its history.
        if before is not None and before.fetcher.has_asked and wanted.fetcher.older(before.fetcher) is before.fetcher:
            wanted.fetcher = before.fetcher.fork()
            if wanted.fetcher.due_ns < self._ask_ns:
                self._ask_at(wanted.fetcher.due_ns)
        return wanted

    def _waited_for(self, name: VertexId) -> list[Vertex]:
        """End the fetch of the vertex `name`, and remove and return the vertices that waited for it."""
        wanted = self._wanted.pop(name, None)
        waiting = [] if wanted is None else wanted.waiting
        for vertex in waiting:
            self._waits[vertex.name.author] -= 1
            del self._waiting[vertex.name.vertex]
        return waiting

    def _evict_waiting(self) -> None:
        """Drop the newer half of the buffered vertices of the author that has the most."""
        heaviest = max(self._waits, key=self._waits.__getitem__)
        theirs = [each.name for each in self._waiting.values() if each.name.author == heaviest]
        theirs.sort(key=lambda each: each.round)
        for each in theirs[len(theirs) // 2 :]:
            del self._waiting[each.vertex]
        self._waits[heaviest] = len(theirs) // 2
        for name, wanted in list(self._wanted.items()):
            wanted.waiting = [each for each in wanted.waiting if each.name.vertex in self._waiting]
            if not wanted.waiting:
                del self._wanted[name]

    def _ask(self) -> None:
        """Request the missing vertices that are overdue."""
        rounds = self._ask_for_rounds()
        near = [
            (name, wanted)
            for name, wanted in self._wanted.items()
            if rounds is None or wanted.round <= self._round + NEAR_ROUNDS
        ]
        for name, wanted in near:
            if name in self._waiting and wanted.fetcher.due_ns <= self.now_ns:
                self._want_other_references(wanted)
        questions: dict[tuple[ReplicaId, int], list[VertexId]] = {}
        times_ns = [self.now_ns + self.delta_ns, *(() if rounds is None else (rounds.due_ns,))]
        for name, wanted in list(self._wanted.items()):
            if name in self._waiting or (rounds is not None and wanted.round > self._round + NEAR_ROUNDS):
                continue
            if wanted.fetcher.due_ns <= self.now_ns:
                if wanted.fetcher.exhausted:
                    self._waited_for(name)  # no peer has it, so the reference was invented
                    continue
                peer = wanted.fetcher.ask(self.now_ns, name, wanted.named_by)
                questions.setdefault((peer, wanted.round - wanted.depth), []).append(name)
            times_ns.append(wanted.fetcher.due_ns)
        for (to, above), names in questions.items():
            for begin in range(0, len(names), ASKED_AT_ONCE):
                self.emit(Send(to, FetchVertices(tuple(names[begin : begin + ASKED_AT_ONCE]), View(max(0, above)))))
        if self._wanted:
            self._ask_at(min(times_ns))

    def _want_other_references(self, wanted: _Wanted) -> None:
        """Schedule fetches for all missing references of the vertices in `wanted.waiting`."""
        # They all wait for one missing vertex. Fetch whatever else they lack in parallel, not one after another.
        for vertex in wanted.waiting:
            for each in vertex.references:
                if each.vertex not in self.graph.held and each.vertex not in self._spare:
                    self._want(each.vertex, vertex)

    def _ask_for_rounds(self) -> Fetcher | None:
        """Fetch whole rounds and return the fetch's state, or return None if this replica is not far behind."""
        first: dict[ReplicaId, View] = {}
        for vertex in self._waiting.values():
            name = vertex.name
            first[name.author] = min(name.round, first.get(name.author, name.round))
        # Far behind means that f+1 authors, counted by voting weight, have sent vertices of much later rounds.
        ahead = [author for author, number in first.items() if number > self._round + NEAR_ROUNDS]
        if self.committee.votes(ahead) <= self.committee.f:
            self._end_fetch_of_rounds()
            return None
        if (fetcher := self._rounds_fetcher) is None:
            fetcher = self._rounds_fetcher = Fetcher.among(self._seat, ahead[0], self.now_ns)
            fetcher.peers = list(dict.fromkeys((*ahead, *fetcher.peers)))  # these are up, and have the rounds
        # Ask for each author's vertices between the last one in the graph and the first buffered one.
        if fetcher.due_ns <= self.now_ns:
            lowest, highest = max(0, self._round - HISTORY_ROUNDS), max(first.values())
            last = {author: number for number in range(lowest, self.graph.top + 1) for author in self.graph.at(number)}
            authors = map(ReplicaId, range(self.committee.n))
            gaps = tuple((View(last.get(author, lowest)), first.get(author, highest)) for author in authors)
            self.emit(Send(fetcher.ask(self.now_ns, gaps), FetchRounds(gaps, fetcher.max_bytes)))
        return fetcher

    def _end_fetch_of_rounds(self) -> None:
        """Let the peer that has just sent whole rounds keep its turn for the single vertices that are left."""
        rounds, self._rounds_fetcher = self._rounds_fetcher, None
        if rounds is not None and not rounds.in_flight:
            for wanted in self._wanted.values():
                wanted.fetcher = rounds.fork()

    def _on_vertices(self, sender: ReplicaId, answer: Vertices) -> None:
        """Add the fetched vertices to the DAG. If any was new, request what is still missing at once."""
        count = len(self.graph.held) + len(self._waiting)
        for vertex in answer.vertices:
            self._add_vertex(sender, vertex)
        if not self._wanted:
            self._rounds_fetcher = None
        elif self._close_requests(sender, answer) or len(self.graph.held) + len(self._waiting) != count:
            self._ask_at(self.now_ns)

    def _close_requests(self, sender: ReplicaId, answer: Vertices) -> bool:
        """Close the open requests to `sender` that `answer` belongs to, and return True if there were any."""
        size_bytes, rounds = sum(map(_vertex_bytes, answer.vertices)), self._rounds_fetcher
        if not answer.of_rounds:
            names = {each.name.vertex for each in answer.vertices}
            asked = [each.fetcher for each in self._wanted.values() if each.fetcher.key in names]
            # The sender keeps its turn, because it has the history of what it sent, and the next peers may not.
            return sum(each.answered(sender, self.now_ns, size_bytes, each.key, complete=True) for each in asked) > 0
        if rounds is None or not isinstance(gaps := rounds.key, tuple) or not answer.vertices:
            return False
        # The answer to an earlier request begins below the gaps of this one.
        first = answer.vertices[0].name
        fits = 0 <= first.author < len(gaps) and gaps[first.author][0] < first.round < gaps[first.author][1]
        return rounds.answered(sender, self.now_ns, size_bytes, gaps if fits else None)

    def _ask_at(self, at_ns: int) -> None:
        self._ask_ns = at_ns
        self.emit(SetTimer(_FETCH, max(1, at_ns - self.now_ns)))

    def _answer(self, sender: ReplicaId, request: FetchVertices) -> None:
        held = self.graph.held
        found = {name: held[name] for name in request.vertices[:ASKED_AT_ONCE] if name in held}
        max_bytes = sum(map(_vertex_bytes, found.values())) + MIN_ANSWER_BYTES
        chains = list(found.values())
        for vertex in chains:
            for each in vertex.references[:1]:
                own = each.author == vertex.name.author and each.round > request.above
                if own and each.vertex not in found and len(chains) < HISTORY_ROUNDS * ASKED_AT_ONCE:
                    chains.append(found.setdefault(each.vertex, held[each.vertex]))
        if taken := self._quota.take(sender, self.now_ns, chains, _vertex_bytes, max_bytes):
            self.emit(Send(sender, Vertices(tuple(sorted(taken, key=lambda each: each.name.round)))))

    def _answer_rounds(self, sender: ReplicaId, request: FetchRounds) -> None:
        gaps = request.gaps
        if len(gaps) != self.committee.n:
            self.reject(sender, Reason.MALFORMED)
            return
        end = min(self.graph.top + 1, max(below for _, below in gaps))
        found = (
            vertices[0]
            for number in range(max(0, min(above for above, _ in gaps)) + 1, end)
            for author, vertices in self.graph.at(number).items()
            if gaps[author][0] < number < gaps[author][1]
        )
        if taken := self._quota.take(sender, self.now_ns, found, _vertex_bytes, request.max_bytes):
            self.emit(Send(sender, Vertices(taken, of_rounds=True)))
