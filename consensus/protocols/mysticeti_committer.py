"""The commit rules of Mysticeti and its variants.

They are those of the authors' committer, `crates/consensus` of github.com/asonnino/mysticeti (August 2026), and so are
the numbers in `FAMILIES`.

- Slots: a leader round has `leaders` slots, the first for the round's leader, the next for the one after it.
  Variants that wait for no leader draw the round's leader with a common coin; in the others, leaders take turns.
- Vote: a vertex of the voting round supports the slot's vertex that it reaches first, following its references.
- Certificate: a vertex of the decision round that names a quorum of votes.
- Direct rule: commit on a quorum of certificates, skip on a quorum of vertices of the voting round that support none.
- Indirect rule: the next committed slot that is a wave or more later decides: commit if it reaches a certificate,
  otherwise skip. Undecided slots hold up all that come after them.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import filterfalse
from typing import Literal, NamedTuple

from quorbit.consensus.protocols.mysticeti_messages import (
    Reference,
    Vertex,
    VertexId,
)
from quorbit.consensus.storage import IN_MEMORY, GrowingMap, Storage
from quorbit.consensus.types import Committee, ReplicaId

CACHED_ROUNDS = 4
"""Number of decided rounds that stay indexed for fast access, because new vertices still reference them."""


class Family(NamedTuple):
    """The quorum sizes and round counts that define the commit rule of one Mysticeti variant."""

    wave: int
    """Rounds from a slot to its decision round, both included."""
    every_round: bool
    """True if every round has slots; otherwise one in each wave does."""
    awaits_leaders: bool
    advance: int
    """The quorum, in votes: for a vertex's references to the previous round, for a certificate, and for a direct
    commit."""
    skip: int
    link: int
    """Votes of the certificates that a later committed slot must reach to commit an undecided one (the
    indirect rule)."""


Relative = Literal[
    "mysticeti",
    "cordial_miners",
    "cordial_miners_async",
    "mahi_mahi_4",
    "mahi_mahi_5",
    "blue_bottle",
    "nemo_nemo",
]
FAMILIES: dict[Relative, Callable[[Committee], Family]] = {
    "mysticeti": lambda all_: Family(3, True, True, all_.quorum, all_.quorum, 1),
    "cordial_miners": lambda all_: Family(3, False, True, all_.quorum, all_.total, 1),
    "cordial_miners_async": lambda all_: Family(5, False, False, all_.quorum, all_.total, 1),
    "mahi_mahi_4": lambda all_: Family(4, True, False, all_.quorum, all_.quorum, 1),
    "mahi_mahi_5": lambda all_: Family(5, True, False, all_.quorum, all_.quorum, 1),
    "blue_bottle": lambda all_: Family(2, True, True, all_.quorum, all_.quorum, 2 * all_.total // 5 + 1),
    "nemo_nemo": lambda all_: Family(2, True, True, all_.quorum, all_.total, 1),
}

RESILIENCE: dict[Relative, Literal[2, 3, 5]] = {"blue_bottle": 5, "nemo_nemo": 2}
"""The resilience k, as in n > k·f, of the variants for which it is not 3."""


Round = dict[ReplicaId, list[Vertex]]
"""The vertices of one round, by author."""
SKIPPED = "skipped"
Status = Vertex | str | None
"""A slot's vertex if it is committed, `SKIPPED`, or None while it is undecided."""


@dataclass(slots=True)
class _Votes:
    """The votes on one slot, among the first `counted` vertices of its voting round."""

    counted: int = 0
    in_favour: set[ReplicaId] = field(default_factory=set)
    against: set[ReplicaId] = field(default_factory=set)
    voters: defaultdict[VertexId, dict[VertexId, ReplicaId]] = field(default_factory=lambda: defaultdict(dict))
    """For each vertex of the slot, the vertices that vote for it, with their authors."""


@dataclass(slots=True)
class _Certifiers:
    """The authors of certificates for one vertex, among the first `counted` vertices of its decision round."""

    counted: int = 0
    authors: set[ReplicaId] = field(default_factory=set)


@dataclass(slots=True)
class _Tallies:
    """What a replica has worked out about the slots of one round. It is kept so that each vertex is counted once."""

    supported: dict[tuple[VertexId, ReplicaId], VertexId | None] = field(default_factory=dict)
    certifies: dict[tuple[VertexId, VertexId], bool] = field(default_factory=dict)
    votes: defaultdict[ReplicaId, _Votes] = field(default_factory=lambda: defaultdict(_Votes))
    certifiers: defaultdict[VertexId, _Certifiers] = field(default_factory=lambda: defaultdict(_Certifiers))


class Committer:
    """A replica's copy of the DAG, with the rules that decide which leaders' vertices are committed.

    A vertex is stored only after all vertices that it references.
    """

    def __init__(
        self,
        committee: Committee,
        family: Relative,
        leaders: int,
        leader: Callable[[int], ReplicaId],
        storage: Storage = IN_MEMORY,
    ) -> None:
        self.committee = committee
        self.family = FAMILIES[family](committee)
        self.slots = leaders
        self._leader = leader
        self._rounds: GrowingMap[int, list[Vertex]] = storage.create_map(list[Vertex])
        """The vertices of each round, in the order of their arrival."""
        self.held: GrowingMap[VertexId, Vertex] = storage.create_shared_map(Vertex, committee.n)
        self.top = 0
        self._next = (1, 0)
        """The first slot that is undecided: its round, and its number there."""
        self._may_decide = False
        """True if a round with a quorum has grown since the last `decide`. No other round can decide a slot."""
        self._tallies = defaultdict[int, _Tallies](_Tallies)
        self._recent_from = 0
        """The first round that `_recent` and `_recent_names` cover."""
        self._recent: dict[int, Round] = {}
        self._recent_names: dict[VertexId, Reference] = {}

    def insert(self, vertex: Vertex) -> None:
        """Add `vertex` to the graph. All vertices that it references must already be there."""
        name = vertex.name
        self.held[name.vertex] = vertex
        arrived = self._arrived(name.round)
        arrived.append(vertex)
        self._rounds[name.round] = arrived  # a map on disk returns a copy
        if name.round >= self._recent_from:
            self._recent.setdefault(name.round, {}).setdefault(name.author, []).append(vertex)
            self._recent_names[name.vertex] = name
        self.top = max(self.top, name.round)
        if not self._may_decide:
            self._may_decide = self.size(name.round) >= min(self.family.advance, self.family.skip)

    def at(self, number: int) -> Round:
        """Return the vertices of a round by author. Only a Byzantine author has more than one."""
        if number >= self._recent_from:
            return self._recent.get(number) or {}
        found: Round = {}
        for vertex in self._arrived(number):
            found.setdefault(vertex.name.author, []).append(vertex)
        return found

    def _arrived(self, number: int) -> list[Vertex]:
        return self._rounds.get(number) or []

    def first_missing(self, vertex: Vertex) -> VertexId | None:
        """Return the first of the vertices that `vertex` references which is not in the graph, or None."""
        older = filterfalse(self._recent_names.__contains__, vertex.referenced)
        return next(filterfalse(self.held.__contains__, older), None)

    def names_truly(self, vertex: Vertex) -> bool:
        """Return True if every reference in `vertex` gives the true round and author of its target."""
        return all(self.held[each.vertex].name == each for each in vertex.references)

    def extends_recent(self, vertex: Vertex) -> bool:
        """Return True if `vertex` truly names only recent vertices of the graph. This usual case is tested fastest."""
        return tuple(map(self._recent_names.get, vertex.referenced)) == vertex.references

    def size(self, number: int) -> int:
        """Return the total voting weight of the replicas that have a vertex in one round. `number` is the round."""
        return self.committee.votes(self._recent.get(number) or self.at(number))

    def leaders(self, number: int) -> list[ReplicaId]:
        """Return the leaders of the round `number`, if any, in commit order and without duplicates."""
        if number <= 0 or not (self.family.every_round or number % self.family.wave == 0):
            return []
        if self.family.awaits_leaders:
            return [*dict.fromkeys(self._leader(number + slot) for slot in range(self.slots))]
        # One coin per round chooses all its leaders. Separate draws could give two slots to the same replica.
        first = self._leader(number)
        return [ReplicaId((first + slot) % self.committee.n) for slot in range(self.slots)]

    def is_settled(self, number: int) -> bool:
        """Return True if all rounds up to and including `number` are decided: each leader is committed or skipped."""
        return self._next[0] > number

    def undecided_before(self, number: int) -> int:
        """Return the number of leader rounds from the first undecided one to the round `number`."""
        return (number - self._next[0]) // (1 if self.family.every_round else self.family.wave)

    def decide(self) -> Iterator[Vertex]:
        """Apply the commit rules, and yield the newly committed leader vertices in order."""
        if not self._may_decide:
            return
        self._may_decide = False
        later: deque[tuple[int, int, Status]] = deque()
        for number in range(self.top, self._next[0] - 1, -1):
            for slot, leader in reversed([*enumerate(self.leaders(number))]):
                later.appendleft(
                    (
                        number,
                        slot,
                        self._decide_directly(number, leader) or self._decide_indirectly(later, number, leader),
                    )
                )
        for number, slot, status in later:
            if (number, slot) < self._next:
                continue
            if status is None:
                return
            self._next = (number, slot + 1) if slot + 1 < len(self.leaders(number)) else (number + 1, 0)
            if self._next[1] == 0:
                self._evict_through(number)
            if isinstance(status, Vertex):
                yield status

    def _evict_through(self, number: int) -> None:
        """Free what was cached for deciding the rounds up to `number`."""
        # A replica that is about to propose also counts the votes of rounds that are already decided.
        for decided in [each for each in self._tallies if each <= number]:
            del self._tallies[decided]
        while self._recent_from <= number - CACHED_ROUNDS:
            for vertices in self._recent.pop(self._recent_from, {}).values():
                for vertex in vertices:
                    self._recent_names.pop(vertex.name.vertex, None)
            self._recent_from += 1

    def supported(self, vertex: Vertex, number: int, author: ReplicaId) -> VertexId | None:
        """Return the id of the vertex by `author` in round `number` that the later `vertex` votes for, or None.

        A vertex votes for an earlier one by referencing it, directly or indirectly.
        """
        # A Byzantine author may have made several. The vote goes to the first one that the references lead to.
        known, key = self._tallies[number].supported, (vertex.name.vertex, author)
        if key not in known:
            known[key] = self._find(vertex, number, author)
        return known[key]

    def _find(self, vertex: Vertex, number: int, author: ReplicaId) -> VertexId | None:
        for each in vertex.references:
            if each.round == number and each.author == author:
                return each.vertex
            if each.round > number and (found := self.supported(self.held[each.vertex], number, author)):
                return found
        return None

    def votes(self, number: int, leader: ReplicaId) -> tuple[int, int]:
        """Return the voting weight for and against committing the vertex that `leader` made in round `number`.

        Each replica votes with its own vertex in a later round, the voting round. The vote is in favour if that
        vertex's references lead to the leader's vertex, and against otherwise.
        """
        votes = self._count_votes(number, leader)
        return self.committee.votes(votes.in_favour), self.committee.votes(votes.against)

    def _count_votes(self, number: int, leader: ReplicaId) -> _Votes:
        votes = self._tallies[number].votes[leader]
        for vertex in self._arrived(self._voting(number))[votes.counted :]:
            votes.counted += 1
            name, chosen = vertex.name, self.supported(vertex, number, leader)
            if chosen is None:
                votes.against.add(name.author)
            else:
                votes.in_favour.add(name.author)
                votes.voters[chosen][name.vertex] = name.author
        return votes

    def _voting(self, number: int) -> int:
        return number + max(1, self.family.wave - 2)

    def _decide_directly(self, number: int, leader: ReplicaId) -> Status:
        if self.size(self._voting(number)) >= self.family.skip <= self.votes(number, leader)[1]:
            return SKIPPED
        deciding = number + self.family.wave - 1
        if self.size(deciding) < self.family.advance:
            return None
        for vertex in self.at(number).get(leader, ()):
            certifiers = self._tallies[number].certifiers[vertex.name.vertex]
            new, certifying = self._arrived(deciding)[certifiers.counted :], certifiers.authors
            certifiers.counted += len(new)
            certifying.update(each.name.author for each in new if self._certifies(each, vertex))
            if self.committee.votes(certifying) >= self.family.advance:
                return vertex
        return None

    def _decide_indirectly(self, later: Iterable[tuple[int, int, Status]], number: int, leader: ReplicaId) -> Status:
        """Commit or skip the vertex of `leader` in round `number` by Mysticeti's indirect rule, used if votes do not
        decide.

        `later` has the outcomes of the later leaders, one of which settles the question. Returns the vertex to commit,
        `SKIPPED`, or None if it is too early to tell.
        """
        # The anchor decides: the first later leader that is not skipped and is at least `family.wave` rounds later.
        for anchor_round, _, anchor in later:
            if anchor_round < number + self.family.wave or anchor == SKIPPED:
                continue
            return self._decide_from_anchor(anchor, number, leader) if isinstance(anchor, Vertex) else None
        return None

    def _decide_from_anchor(self, anchor: Vertex, number: int, leader: ReplicaId) -> Status:
        reached = self._reached(anchor, number + self.family.wave - 1)
        linked = [
            vertex
            for vertex in self.at(number).get(leader, ())
            if self.committee.votes({each.name.author for each in reached if self._certifies(each, vertex)})
            >= self.family.link
        ]
        return min(linked, key=lambda vertex: vertex.name.vertex, default=SKIPPED)

    def _reached(self, anchor: Vertex, number: int) -> list[Vertex]:
        """Return the vertices in round `number` that the later vertex `anchor` references, directly or indirectly."""
        seen, pending = {anchor.name.vertex}, [anchor]
        found: list[Vertex] = []
        while pending:
            for each in pending.pop().references:
                if each.round >= number and each.vertex not in seen:
                    seen.add(each.vertex)
                    (found if each.round == number else pending).append(self.held[each.vertex])
        return found

    def _certifies(self, vertex: Vertex, leader: Vertex) -> bool:
        known = self._tallies[leader.name.round].certifies
        key = (vertex.name.vertex, leader.name.vertex)
        if key not in known:
            known[key] = self._has_votes(vertex, leader)
        return known[key]

    def _has_votes(self, vertex: Vertex, leader: Vertex) -> bool:
        number, author, name = leader.name.round, leader.name.author, leader.name.vertex
        if vertex.name.round == number + 1:
            return self.supported(vertex, number, author) == name
        voters = self._count_votes(number, author).voters[name]
        votes = set(map(voters.__getitem__, filter(voters.__contains__, vertex.referenced)))
        return self.committee.votes(votes) >= self.family.advance
