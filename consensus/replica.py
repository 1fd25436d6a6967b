"""The replica interface: events in, effects out, no I/O.

Protocol authors subclass `Replica` (or `ChainReplica`, which also keeps a block tree and fetches missing blocks),
implement `on_start`, `on_message` and `on_timer`, and call `emit`. No handler is re-entered: a replica's messages to
itself come back through `receive` as separate events.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from random import Random
from typing import Any, ClassVar, Literal, NamedTuple, Protocol

import msgspec

from quorbit.consensus.certificate_rules import CertificateRule
from quorbit.consensus.effects import Effect, Finished, Reason, Rejected
from quorbit.consensus.forecast import NO_FORECAST, Forecast
from quorbit.consensus.messages import AnyPayload, Block, Message
from quorbit.consensus.recent_voters import Elect
from quorbit.consensus.storage import IN_MEMORY, Storage
from quorbit.consensus.tally import MakeBallots, MakeTally, Tally, brought_one_by_one
from quorbit.consensus.types import BlockId, Committee, Leaders, ReplicaId, View, round_robin

NOTHING: Sequence[Effect] = ()
"""The shared result of an event without effects. Most votes have none, so sharing it saves an allocation per
message."""

NOT_RETURNED = "a handler returns nothing: it asks for effects with emit()"

Payloads = Callable[[int, int, Block], AnyPayload]
"""`payloads(now_ns, max_bytes, parent)`: the transactions that may go into a child of `parent` now."""

ValidPayload = Callable[[Block, Block, int], bool]
"""`valid(block, parent, now_ns)`: True if the transactions of `block` exist, and continue those of `parent`."""

ViewNames = Callable[[int], str]
"""A function that formats a view number for people: `Replica.view_name`, bound to a committee."""
NUMBERED: ViewNames = "view {}".format

Recovered = Mapping[str | bytes, Any]
"""The values that a replica had persisted before it stopped, by key; empty at its first start."""


class StateMachine(Protocol):
    """The methods that a host calls, on honest replicas and Byzantine wrappers alike."""

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]: ...
    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]: ...
    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]: ...


class MakeMember(Protocol):
    """A factory of replicas that run `protocol` among `members`, a subset of the committee."""

    def __call__(self, protocol: type[Replica], seat: Seat, members: Sequence[ReplicaId]) -> StateMachine: ...


def honest_member(protocol: type[Replica], seat: Seat, members: Sequence[ReplicaId]) -> StateMachine:
    """Create an honest replica for running `protocol` among `members`, a subset of the committee."""
    # This is the default of `Seat.member`.
    return protocol(seat)


def always_valid(block: Block, parent: Block, now_ns: int) -> bool:
    return True


RouteRate = Callable[[ReplicaId], int | None]
RouteRates = Callable[[int, int, int], int | None]
"""`route_rates(source, target, now_ns)` returns the bytes per second of the slowest link between two hosts."""


def without_queues(peer: ReplicaId) -> None:
    return None


def always_connected(peer: ReplicaId) -> bool:
    return True


@dataclass(frozen=True, slots=True)
class Seat:
    """Everything that a replica gets when it is created, such as its number, its committee and its timeout."""

    me: ReplicaId
    """The replica's number."""
    committee: Committee
    """The voting replicas, with their quorum."""
    delta_ns: int
    """Δ, the upper bound on message delay that the protocol assumes."""
    timeout_ns: int | None
    """The view timeout; None selects the protocol's default, a multiple of Δ."""
    random: Random
    """The replica's own random generator, which derives from the run's seed."""
    payloads: Payloads
    """`payloads(now_ns, max_bytes, parent)` returns the transactions that may go into a child of `parent` now."""
    block_max_bytes: int
    """The limit on the size of a block's transactions."""
    parameters: Any
    """The scenario's `[consensus] parameters`, as the protocol's `Parameters`."""
    leaders: Leaders = round_robin
    """`leaders(committee, view)` returns the leader of a view."""
    tally: MakeTally = Tally
    """`tally(quorum, stakes)` creates a `Tally` that lets the simulator batch votes.

    A protocol that uses this factory promises two things: a vote has no effect until it completes a quorum, and a vote
    that was ignored is never used later. In large committees, most votes are then added to the tally without being
    delivered to the replica.
    """
    ballots: MakeBallots = brought_one_by_one
    """`ballots(quorum, counted, stakes)` returns a factory that creates a `Ballot` from its first vote. It is for
    protocols that also need the number of voters across all blocks.

    A protocol that uses it promises that a vote for which `counted(vote)` is true has no effect but to be counted. The
    exceptions are the vote with which a quorum has voted, and the later ones until a quorum agrees on one block.
    For example, with a quorum of 3 and votes for the blocks A, B, A, A, A, these are the third and the fourth vote.
    """
    elect: Elect | None = None
    """The rule that picks a leader from the previous certificate; None if `leaders` alone decides. Only protocols whose
    facts set `recent_voters` are given one."""
    member: MakeMember = honest_member
    """`member(protocol, seat, members)` creates the replica that `Group` runs among `members`. For a Byzantine replica
    it adds the wrappers, so that the replica misbehaves in its groups too."""
    storage: Storage = IN_MEMORY
    """Creates the collections that grow with the chain. Under `quorbit serve`, their old entries are kept on disk."""
    connected: Callable[[ReplicaId], bool] = always_connected
    """`connected(peer)` is False while the host has no connection to `peer`: from Δ after its crash until Δ after its
    restart. A protocol parameter `disconnect_ms` replaces the first Δ. Outages and Byzantine peers close no connection.
    Use it to avoid waiting, never for safety."""
    valid: ValidPayload = always_valid
    """The test behind `Replica.has_valid_payload`."""
    answer_bytes_per_s: int | None = None
    """A fixed rate at which one peer may fetch old data. Hosts leave it None, and the limit then follows each route."""
    forecast: Forecast = NO_FORECAST
    """Where the replicas are, and the predicted delays between them. The facts must set `forecast_interval_s`."""
    route_bytes_per_s: RouteRate = without_queues
    """`route_bytes_per_s(peer)` is the rate of the slowest link on the present route to `peer`. It is None without a
    route, or if links have no queues in which old data could delay votes."""
    skewed_clock: bool = False
    """True if the replica's clock may jump, so that it cannot tell how late a timer has fired."""
    keeps_leader: bool = False
    """True if `elect` returns the block's own proposer. It needs no voters, so it applies after a timeout too."""
    _epoch_end_ns: int | None = None
    """The scheduled end of the committee's term, if it has one. Only a block that is made from then on can end it."""


class Term(NamedTuple):
    """The parts of a `Seat` that all replicas of one committee share."""

    forecast: Forecast
    leaders: Leaders
    route_rates: RouteRates | None = None
    """None if links have no queues."""


# The message patterns below describe each protocol at zero load.
class AllToAll(msgspec.Struct, frozen=True):
    """The message pattern in which the leader proposes, and every replica then sends its vote to all others.

    `phases` is the number of such voting phases per block.
    """

    phases: int
    relayed: bool = False
    """True if all replicas relay the first phase's certificate, which can start the second phase in place of
    the votes."""


class TwoPaths(msgspec.Struct, frozen=True):
    """The message pattern in which a fast and a slow path race to finalize the leader's proposal.

    The fast path needs one all-to-all phase with 80 % of the votes. The slow path needs two phases with a quorum each.
    All replicas relay certificates.
    """


class PlaneByPlane(msgspec.Struct, frozen=True):
    """The message pattern of two-level consensus among satellites, with one representative per orbital plane.

    Each representative passes the leader's proposal to its plane, which votes on it. The representatives then vote
    among themselves, and tell their planes the decision. Each of the two levels has two all-to-all voting phases.
    """


class Chained(msgspec.Struct, frozen=True):
    """The message pattern of HotStuff-like protocols, in which votes go to the next leader.

    `chain` is the number of certified blocks in a row that it takes to commit the first of them.
    """

    chain: int
    returned: bool = False
    """True if votes also go to the proposer, which broadcasts the certificate once it has a quorum."""


class Star(msgspec.Struct, frozen=True):
    """The message pattern in which the leader proposes, collects the votes, and broadcasts the decision."""


class Lockstep(msgspec.Struct, frozen=True):
    """The message pattern in which blocks are proposed at fixed times, each followed by one all-to-all vote.

    A block becomes final once a quorum has voted for the next block.
    """


class Dag(msgspec.Struct, frozen=True):
    """The message pattern in which every replica proposes in every round, and the blocks are ordered afterwards."""

    decided_after: int | None = None
    """Number of rounds after a leader's block until a quorum's blocks make it final, provided that replicas wait for
    each round's leader. With None, the protocol has no lower bound on finality."""


class LaneCuts(Dag, frozen=True):
    """The message pattern of Autobahn: each replica builds its own chain, and a rotating leader orders the chains.

    The leader proposes the newest block of every chain, collects the votes and broadcasts the decision. It decides at
    once if all replicas have voted, or else after a second phase with a quorum.
    """

    certified: bool = False
    """True if a leader proposes a block only after f+1 replicas have confirmed receiving it."""
    whole: bool = True
    """True if unanimous votes decide without a second phase (the fast path)."""


class Lottery(msgspec.Struct, frozen=True):
    """The message pattern of mining: blocks appear at random times and may fork.

    It implies the facts `leaderless`, `ordinary_forks` and `reversible_commits`.
    """


class Checkpoints(msgspec.Struct, frozen=True):
    """The message pattern of Ethereum: one block per slot on a head that may change, and finality by epochs.

    It implies the fact `ordinary_forks`. The fuzzer runs such a protocol for enough epochs.
    """

    slots_per_epoch: int = 8
    slot_ms: float = 0
    """The length of a slot; 0 for 3Δ."""

    def slot_ns(self, delta_ns: int) -> int:
        """Return the length of a slot, given Δ."""
        return max(1, round(1e6 * self.slot_ms)) if self.slot_ms else 3 * delta_ns

    def epoch_s(self, delta_ms: float) -> float:
        """Return the length of an epoch, given Δ."""
        return self.slots_per_epoch * self.slot_ns(round(1e6 * delta_ms)) / 1e9


Shape = AllToAll | TwoPaths | PlaneByPlane | Chained | Star | Lockstep | Dag | Lottery | Checkpoints
"""A protocol's message pattern, from which the lower bound on its finality is computed."""

NOT_SAID = "not said"


class ProtocolFacts(msgspec.Struct, frozen=True, kw_only=True):
    """Static properties of a protocol, such as its fault tolerance and message pattern.

    `quorbit protocols` prints them, and the theoretical latency bounds are computed from them.
    """

    name: str
    """The protocol's short name."""
    paper: str = NOT_SAID
    """The publication that describes it. This text and the next six are only displayed."""
    fault_bound: str = NOT_SAID
    """The faults that it tolerates, such as "n > 3f"."""
    responsive: str = NOT_SAID
    """Whether it advances at the speed of the network, without waiting for Δ."""
    commit_delays: str = NOT_SAID
    """The time from a proposal to its commit in message delays, such as "7δ"."""
    period: str = NOT_SAID
    """The time between two blocks, such as "2δ"."""
    messages_per_block: str = NOT_SAID
    """The number of messages per block, such as "2(n-1)"."""
    view_change: str = NOT_SAID
    """The cost of replacing a leader, such as "n(n-1) timeouts"."""
    shape: Shape | None = None
    """The message pattern at zero load. None if no pattern fits; runs are then not compared with a lower bound."""
    timeout_deltas: float | None = None
    """The default view timeout in multiples of Δ; None where there are no views to time out."""
    one_vote_per: tuple[str, ...] = ()
    """The vote fields, such as "view", for each value of which an honest replica votes for at most one block
    per phase."""
    final_phase: str = ""
    """The phase whose votes make a block final."""
    resilience: Literal[2, 3, 5] = 3
    """The protocol needs n > resilience·f replicas to tolerate f faulty ones. With 2, it tolerates only crashes."""
    two_rounds: bool = False
    """True if an n > 5f protocol decides in a second round of votes. Its quorum is then ⌈(n+f+1)/2⌉ instead of n-f."""
    views_per_turn: int = 1
    """The number of views in a row that each leader has."""
    elected: bool = False
    """True if replicas elect each view's leader, as in Raft. Any replica may then lead a view, but at most one does."""
    by_stake: bool = False
    """True if the protocol weighs votes by `Committee.stakes`; False if every replica has one vote."""
    by_plane: bool = False
    """True if only the first replica of each orbital plane has votes. `Committee.planes` lists the planes."""
    recent_voters: bool = False
    """True if the protocol asks `Seat.elect` for its leaders, so that they may be recent voters or stay."""
    small_certificates: bool = False
    """True if 2f+1 votes, fewer than a quorum, make a certificate. Two certificates of one view may then conflict."""
    aggregates: bool = False
    """True if its authors' implementation combines the signatures of a certificate into one. `[compute] verification`
    is then "aggregate", unless the scenario says otherwise."""
    verifies_in_batches: bool = False
    """True if its authors' implementation verifies the signatures of a certificate in one batch."""
    forecast_interval_s: float | None = None
    """The time between two predictions in `Seat.forecast`; None if the protocol needs no forecast."""
    forecast_horizon_s: float | None = None
    """How far the protocol looks ahead at positions and sunlight, which are predicted for that long after the run's
    end. None if it needs neither."""
    common_coin: bool = False
    """True if each turn's leader is drawn with `Committee.coin`, in proportion to its votes, instead of in rotation."""
    leaderless: bool = False
    """True if any replica may propose a block at any time."""
    chainless: bool = False
    """True if the algorithm commits no blocks. Its results are its `Measured` values, and the time by which its
    replicas have called `finish`. It must be the same in `facts` and `facts_with`."""
    ordinary_forks: bool = False
    """True if honest replicas build on a head that may change, which they report with `Adopted`."""
    reversible_commits: bool = False
    """True if another branch may replace committed blocks. Runs then count reversals instead of checking agreement."""
    finality_blocks: int | None = None
    """The length of the chain that makes a block final, with that block. With None, it follows from the shape, or from
    a parameter `confirmations`."""
    timeout_follows_pace: bool = False
    """True if no view times out while its leader waits for the block interval, even with a written `timeout_ms`."""
    paced_by_delta: bool = False
    """True if the time between blocks grows with Δ, unless a parameter sets it. A larger Δ then lowers the capacity."""

    @property
    def has_leaders(self) -> bool:
        """True if only a view's leader may propose, or the replicas of a DAG in their rounds."""
        return not (self.leaderless or self.chainless or isinstance(self.shape, Lottery))

    @property
    def forks(self) -> bool:
        """True if forks occur without any fault, as declared or as the other facts imply."""
        return self.ordinary_forks or self.reverts or isinstance(self.shape, Checkpoints)

    @property
    def reverts(self) -> bool:
        """True if commits may be reversed, as declared or as the shape implies. No quorum then makes a block final."""
        return self.reversible_commits or isinstance(self.shape, Lottery)

    @property
    def forks_until_final(self) -> bool:
        """True if the head may change, but commits last."""
        return self.forks and not self.reverts

    @property
    def published_verification(self) -> str:
        """How the protocol's authors verify signatures: "aggregate", "batch" or "single" (one by one).

        A scenario adopts this method by setting `[compute] verification = "published"`.
        """
        if self.aggregates:
            return "aggregate"
        return "batch" if self.verifies_in_batches else "single"

    @property
    def crashes_only(self) -> bool:
        """True if faulty replicas may crash, but not lie."""
        return self.resilience == 2

    def turn_of(self, view: int) -> int:
        """Return the number of the leader's turn that contains `view`.

        A turn is the `views_per_turn` consecutive views of one leader. Turns and views both count from 1. With four
        views per turn, views 1 to 4 are turn 1.
        """
        return 1 + (view - 1) // self.views_per_turn

    def leaders(self, first: int = 0) -> Leaders:
        """Return a function that gives the leader of each view, rotating round robin.

        `first` moves the start of the rotation forward by that many leaders.
        """
        if first == 0 and self.views_per_turn == 1:
            return round_robin
        return lambda committee, view: round_robin(committee, View(self.turn_of(view) + first))

    def certificate_size(self, committee: Committee) -> int:
        """Return the number of votes that make a certificate in `committee`."""
        return 2 * committee.f + 1 if self.small_certificates else committee.quorum


class Replica(ABC):
    """The base class of all protocols. It calls the handlers and returns the effects that they emit, in order.

    A subclass sets the class attributes `facts`, `Parameters` and `messages`, and defines the handlers `on_start`,
    `on_message` and `on_timer`.
    """

    facts: ClassVar[ProtocolFacts]
    """The protocol's static properties."""
    Parameters: ClassVar[type[msgspec.Struct]]
    """The msgspec struct that declares the scenario's `[consensus] parameters`."""
    messages: ClassVar[tuple[type[Message], ...]]
    """All types of message that the protocol sends, for the wire format."""
    certificate_rule: ClassVar[CertificateRule | None] = None
    """How a run finds the validators that have signed a block. With None, it reports no missed signatures."""
    _unused_hooks: ClassVar[tuple[str, ...]] = ()
    """The `choose_` methods that a built-in protocol never calls, and that its variants therefore must not override."""
    _intervals_per_view: ClassVar[int] = 0
    """The block intervals for which `ViewTimer` makes room. It is no fact, since variants may declare those anew."""
    _view_has_whole_decision: ClassVar[bool] = False
    """True if every view needs `ViewTimer.for_whole_decision`."""

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        for hook in cls._unused_hooks:
            if overrides(cls, hook):
                raise TypeError(f"{cls.__name__} overrides {hook}, which its base protocol never calls; remove it")

    def __init__(self, seat: Seat) -> None:
        self.me = seat.me
        """This replica's number."""
        self.committee = seat.committee
        """The voting replicas, with their quorum."""
        self.parameters = seat.parameters
        """The scenario's `[consensus] parameters`, as an instance of `Parameters`."""
        self.now_ns = 0
        """The time of the event that is being handled."""
        self._seat = seat
        self._outbox: list[Effect] = []
        self._later: list[tuple[ReplicaId, Message]] = []

    # These two properties are not copied from the seat. CPython shares the attribute table of a class's instances only
    # up to 30 attributes; beyond that, a thousand replicas take more memory and more time.

    @property
    def delta_ns(self) -> int:
        """Δ, the upper bound on message delay that the protocol assumes."""
        return self._seat.delta_ns

    @property
    def random(self) -> Random:
        """The replica's own random generator."""
        return self._seat.random

    @classmethod
    def facts_with(cls, parameters: Any) -> ProtocolFacts:
        """Return the protocol's static properties, such as its fault tolerance, for the given `parameters`.

        Override this if a parameter selects a variant of the protocol with different properties.
        """
        return cls.facts

    @classmethod
    def turn(cls, committee: Committee, view: int, height: int | None) -> int | None:
        """Return the position of `view` in the rotation of leaders, counted from 1.

        Protocols such as PBFT commit many blocks in one view, so there the position also grows with the block `height`.
        For those protocols, the result is None if `height` is None.
        """
        # Normally a leader's turn lasts `facts.views_per_turn` views.
        if "height" not in cls.facts.one_vote_per:
            return cls.facts.turn_of(view)
        # These protocols count views from 0.
        return None if height is None else view + height

    @classmethod
    def opening_view(cls, committee: Committee) -> int:
        """Return the view of a new chain's first proposal, so that a window can begin with a leader that is up.

        It is 0 in protocols that commit many blocks per view and elect no leader, such as PBFT, and otherwise 1.
        """
        has_many_blocks_per_view = "height" in cls.facts.one_vote_per
        return 0 if has_many_blocks_per_view and not cls.facts.elected else 1

    @classmethod
    def view_name(cls, committee: Committee, view: int) -> str:
        """Format `view` for people. Override it if view numbers encode several values, such as height and round."""
        return NUMBERED(view)

    @classmethod
    def proposers(cls, committee: Committee, view: int, lead: Leaders) -> Collection[ReplicaId]:
        """Return the replicas that may propose a block in `view`. By default, that is only the view's leader.

        `lead(committee, view)` gives the leader of a view in this run.
        """
        return (lead(committee, View(view)),)

    @classmethod
    def voting_validators(cls, committee: Committee, parameters: Any, replica: ReplicaId, view: int) -> int:
        """Return the validators for which an `Attestation` of `replica` in `view` stands, with one bit for each.

        Override it if a replica runs several validators. The slashing rules hold for each of them alone.
        """
        return 1

    @classmethod
    def decision_in(cls, persisted: msgspec.Struct) -> tuple[int, BlockId] | None:
        """Return the slot and the hash of its value if persisting `persisted` records a decision; otherwise None.

        Override it if replicas agree on something other than blocks. The fuzzer then compares these decisions too,
        because different ones often commit the same blocks.
        """
        return None

    @classmethod
    def choose_leaders(cls, committee: Committee, forecast: Forecast, parameters: Any) -> Callable[[int], int]:
        """Return a function that gives the leader of each turn, for any integer. By default, all replicas take turns.

        The protocol, the checks and the lower bound follow it, so it must depend on nothing but these arguments. It is
        called once for each committee. For randomness, use `committee.coin`.
        """
        if cls.facts_with(parameters).common_coin:
            return lambda turn: round_robin(committee, View(committee.coin("leader", turn)))
        return lambda turn: round_robin(committee, View(turn))

    def choose_timeout_ns(self, view: int, usual_ns: int) -> int:
        """Return how long to wait for progress in `view`. The protocol itself would wait for `usual_ns`."""
        return usual_ns

    def choose_wait_ns(self, waited_ns: int) -> int:
        """Return how much longer this leader waits before it is asked again, or 0 or less to propose.

        `waited_ns` has passed since its turn began, or since its previous proposal if it keeps the lead. The protocol's
        own waits, such as the block interval, apply as well.
        """
        return 0

    def leader(self, view: int) -> ReplicaId:
        """Return the leader of `view`. To change it, override `choose_leaders`."""
        return self._seat.leaders(self.committee, View(view))

    def payload_for(self, parent: Block) -> AnyPayload:
        """Return the pending transactions to put into a new block that extends `parent`, up to the block size limit."""
        return self._seat.payloads(self.now_ns, self._seat.block_max_bytes, parent)

    def has_valid_payload(self, block: Block, parent: Block) -> bool:
        """Return True if the transactions of `block` exist and continue those of `parent`. Check this before voting."""
        return self._seat.valid(block, parent, self.now_ns)

    def emit(self, *effects: Effect) -> None:
        """Queue `effects`. The host carries them out in order once the current handler has returned."""
        self._outbox.extend(effects)

    def reject(self, sender: ReplicaId, reason: Reason) -> None:
        """Record that a message from `sender` was ignored, and why."""
        self._outbox.append(Rejected(sender, reason))

    def finish(self) -> None:
        """Report that this replica is done. Only its first call counts, also across restarts.

        It still gets messages and timers, until all honest replicas have finished or are down for good, which ends the
        run. Raises TypeError unless the protocol's facts have `chainless`.
        """
        if not self.facts.chainless:
            raise TypeError("finish() is for algorithms without a chain; declare ProtocolFacts(chainless=True)")
        self._outbox.append(Finished())

    def handle_later(self, sender: ReplicaId, message: Message) -> None:
        """Queue `message` for `on_message` right after the current handler. Use it for a message that arrived too
        early."""
        self._later.append((sender, message))

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        """Start the replica and return its effects. `recovered` is the state that it persisted before a
        crash, if any."""
        self.now_ns = now_ns
        if self.on_start(recovered) is not None:
            raise TypeError(NOT_RETURNED)
        return self._drain()

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        """Handle one message and return the effects. The host must already have verified its signatures."""
        self.now_ns = now_ns
        if self.on_message(sender, message) is not None:
            raise TypeError(NOT_RETURNED)
        return self._drain() if self._outbox or self._later else NOTHING

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        """Handle an expired timer and return the effects."""
        self.now_ns = now_ns
        if self.on_timer(timer) is not None:
            raise TypeError(NOT_RETURNED)
        return self._drain() if self._outbox or self._later else NOTHING

    def _drain(self) -> Sequence[Effect]:
        """Handle the messages of `handle_later`, and then take all effects out of the outbox."""
        for sender, message in self._later:
            # The handler may append to `_later`; the loop reaches those messages too.
            self.on_message(sender, message)
        self._later.clear()
        effects = self._outbox
        self._outbox = []
        return effects

    @abstractmethod
    def on_start(self, recovered: Recovered) -> None:
        """Initialise the protocol, at the first start and after each restart. `recovered` holds its persisted
        values."""

    @abstractmethod
    def on_message(self, sender: ReplicaId, message: Message) -> None:
        """Handle a message from `sender`, which may be this replica itself."""

    @abstractmethod
    def on_timer(self, timer: str) -> None:
        """Handle the expiry of the timer named `timer`."""


def overrides(protocol: type[Replica], method: str) -> bool:
    """Return True if `protocol` replaces the `method` of `Replica` that has this name."""
    defining_class = next(each for each in protocol.__mro__ if method in vars(each))
    return defining_class is not Replica


def leaders_rotate(protocol: type[Replica], parameters: Any) -> bool:
    """Return True if the replicas of `protocol` lead in turn; False if it chooses its leaders, or draws them."""
    return not overrides(protocol, "choose_leaders") and not protocol.facts_with(parameters).common_coin


def rotating_leaders(protocol: type[Replica], committee: Committee, first: int = 0) -> Leaders:
    """Return the leader of each view if replicas lead in turn. `first` skips that many turns."""
    if committee.stakes is None or not overrides(protocol, "turn"):
        return protocol.facts.leaders(first)

    def leader(voters: Committee, view: View) -> ReplicaId:
        # A view's number may hold a height and a round, but `round_robin` spreads only consecutive numbers by stake.
        turn = protocol.turn(voters, view, 0) or 0
        return round_robin(voters, View(turn + first))

    return leader


def leader_schedule(
    protocol: type[Replica], committee: Committee, forecast: Forecast, parameters: Any, first: int = 0
) -> Leaders:
    """Return the leader of each view, as `protocol` chooses it. `first` skips that many turns."""
    if leaders_rotate(protocol, parameters):
        return rotating_leaders(protocol, committee, first)
    # The first look-up calls the hook, so that its errors are reported like those of a handler.
    chosen_rule = cache(lambda: protocol.choose_leaders(committee, forecast, parameters))

    def leader(_: Committee, view: View) -> ReplicaId:
        leader_of_turn = chosen_rule()
        if not callable(leader_of_turn):
            raise TypeError(
                "choose_leaders must return a function of the turn, such as lambda turn: turn % committee.n"
            )
        turn = (protocol.turn(committee, view, 0) or 0) + first
        chosen = leader_of_turn(turn)
        if chosen not in range(committee.n):
            raise ValueError(f"choose_leaders gives {chosen!r} for turn {turn}, not one of 0 to {committee.n - 1}")
        return ReplicaId(int(chosen))

    return leader
