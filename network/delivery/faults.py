"""Network faults: partitions, loss, delay and duplication of messages between chosen endpoints during a time window.

Each kind is declared by its class (see `FaultKind`). To add one, write the class, add it to `NETWORK_FAULTS`, and list
it under `fault.kind` in `quorbit.scenario.features`, so that engines other than the general one accept it. A
message is affected if it is sent inside the window. Each fault counts the messages that it affected, so that a fault
without effect can be reported.
"""

import random
import zlib
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import ClassVar, Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from quorbit.network.arrays import NEVER_NS, BoolArray, IntArray
from quorbit.network.clock import Actions
from quorbit.network.delivery.channel import Channel, Drop
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding
from quorbit.network.key_declarations import Key

RngFactory = Callable[[str], np.random.Generator]
"""A factory that returns an independent random generator for each stream name."""


@dataclass(frozen=True)
class Window:
    """The half-open time interval [begin_ns, end_ns). An `end_ns` of None means no end."""

    begin_ns: int
    end_ns: int | None = None

    def __contains__(self, now_ns: int) -> bool:
        return self.begin_ns <= now_ns and (self.end_ns is None or now_ns < self.end_ns)


_NEVER = Window(0, 0)


Harms = Literal["messages", "replicas", "places", "relays"]
FuzzStream = Literal["with the others", "alone", "never"]


class FaultKind:
    """Base class whose class attributes describe one kind of fault: its name, its settings and what it affects.

    Scenario validation, fuzzing and the launcher read these attributes (see `network.key_declarations`). So do the
    explanations of a run, which therefore need not know a kind's name or class.
    """

    name: ClassVar[str]
    """The value of `fault.kind` that selects this fault."""
    does: ClassVar[str]
    """Short description of the fault's effect for the reference page."""
    harms: ClassVar[Harms]
    """The part of a run that the fault affects."""
    on_clients: ClassVar[bool] = False
    """True if the fault also affects clients at the target's endpoints."""
    keys: ClassVar[tuple[Key, ...]] = ()
    """The additional keys that this kind accepts in `[[fault]]`."""
    on_links: ClassVar[bool] = False
    """True if the fault can target individual links."""
    stops_nodes: ClassVar[bool] = False
    """True if the targeted replicas are down while the fault is active."""
    loses: ClassVar[bool] = True
    """True if the fault can keep messages from arriving. A `rate` among its `keys` is the share that it loses."""
    delays: ClassVar[bool] = False
    """True if the fault makes messages late, by the `delay_ms` among its `keys`."""
    divides: ClassVar[bool] = False
    """True if the fault blocks all messages between the affected endpoints while it is active."""
    mutes: ClassVar[bool] = False
    """True if the fault drops messages from its target, and none to it."""
    counted: ClassVar[str] = "messages"
    """The unit in which its effect is counted."""
    no_effect_reason: ClassVar[str] = ""
    """Explanation shown if such a fault had no effect because it is misconfigured; "" if having no effect can be
    legitimate."""
    certain: ClassVar[bool] = False
    """True if the fault always takes effect, so that fuzzing can check that it did."""
    drawn: ClassVar[FuzzStream] = "alone"
    """Which random stream fuzzing uses to generate this kind.

    "alone" is a separate stream, so that adding a kind does not change scenarios without it. The original kinds share
    one stream ("with the others"), and must keep it so that campaigns stay repeatable.
    """

    @classmethod
    def holds_up(cls) -> bool:
        return cls.loses or cls.delays

    @classmethod
    def isolates(cls) -> bool:
        """Return True if the fault blocks all messages between its target and the others, in both directions."""
        return cls.divides and not cls.mutes

    @classmethod
    def draw(cls, rng: random.Random, delta_ms: float, in_time: bool) -> dict[str, float]:
        """Draw random settings for a fault of this kind, for `quorbit fuzz`.

        `delta_ms` is the delay bound that the protocol assumes. If `in_time` is true, the fault adds at most that
        delay.
        """
        return {}


class AffectedPairs:
    """The messages that a fault affects: `pairs[source]` is a boolean mask of the affected receivers."""

    # Sources share rows to save memory. The endpoints that the fault is aimed at (the mask `named`) share the row
    # `from_named`. All other sources share the row `from_others`.

    def __init__(self, named: BoolArray, from_named: BoolArray, from_others: BoolArray) -> None:
        self._named = named
        self._rows = from_others, from_named
        self._own: dict[int, BoolArray] = {}
        """Rows of the sources that differ from both shared rows."""

    def __getitem__(self, source: int) -> BoolArray:
        row = self._own.get(source)
        return self._rows[int(self._named[source])] if row is None else row

    def to(self, target: int) -> BoolArray:
        """Return a mask of the sources whose messages to `target` are affected."""
        of_named, of_others = self._rows[1][target], self._rows[0][target]
        column: BoolArray = (self._named == of_named) if of_named != of_others else np.full(len(self._named), of_named)
        for source, row in self._own.items():
            column[source] = row[target]
        return column

    def add(self, source: int, target: int) -> None:
        """Mark messages from `source` to `target` as affected."""
        if not self[source][target]:
            self._own.setdefault(source, self[source].copy())[target] = True


@dataclass(frozen=True)
class Strike:
    """One interval in which a fault is active, with the endpoints that it affects."""

    begin_ns: int
    end_ns: int | None
    members: tuple[int, ...]
    """Endpoints whose incoming and outgoing messages are affected."""
    pairs: tuple[tuple[int, int], ...] = ()
    """Pairs of endpoints whose messages to each other are affected."""
    relays: tuple[str, ...] = ()
    """For a blackhole, the names of its satellites and stations."""
    links: tuple[tuple[str, str], ...] = ()
    crossings: bytes = b""
    """How many of those each route crosses, as a compressed matrix; empty if the links drop the traffic."""


@dataclass(frozen=True)
class FaultSpec:
    """A serialisable description of one network fault."""

    number: int
    """The fault's index among the scenario's faults."""
    kind: str
    strikes: tuple[Strike, ...]
    """The intervals in which the fault is active. They may overlap, and there may be none."""
    values: dict[str, float] = field(default_factory=dict)
    """The values of the keys that are specific to the fault's kind, in the scenario's units."""

    def fault(self, count: int, make_rng: RngFactory) -> NetworkFault:
        return NETWORK_FAULTS[self.kind].of(self, count, make_rng)


class Phases:
    """Splits time wherever one of a fault's intervals begins or ends, and finds the pairs affected in each phase."""

    def __init__(self, strikes: Sequence[Strike], touching: Callable[[Sequence[Strike]], AffectedPairs]) -> None:
        self._strikes = strikes
        self._touching = touching
        self._begins_ns = np.array([strike.begin_ns for strike in strikes], dtype=np.int64)
        self._ends_ns = np.array([NEVER_NS if each.end_ns is None else each.end_ns for each in strikes], dtype=np.int64)
        self.edges_ns = np.unique([self._begins_ns, self._ends_ns])
        # These two ascend, and so limit the search for active intervals, of which a repeated fault has many.
        self._last_end_ns = np.maximum.accumulate(self._ends_ns)
        self._next_begin_ns = np.minimum.accumulate(self._begins_ns[::-1])[::-1].copy()

    def at(self, now_ns: int) -> tuple[Window, AffectedPairs | None]:
        """Return the phase around `now_ns` as a window, and its affected pairs; None if the fault is inactive."""
        after = int(self.edges_ns.searchsorted(now_ns, side="right"))
        begin_ns = int(self.edges_ns[after - 1]) if after else 0
        window = Window(begin_ns, int(self.edges_ns[after]) if after < len(self.edges_ns) else None)
        near = slice(*(int(times.searchsorted(now_ns, "right")) for times in (self._last_end_ns, self._next_begin_ns)))
        on = (near.start + np.flatnonzero((self._begins_ns[near] <= now_ns) & (now_ns < self._ends_ns[near]))).tolist()
        return window, self._touching([self._strikes[index] for index in on]) if on else None


class Impairment(NamedTuple):
    """The loss probability and delay that an active fault applies to each packet between the affected endpoints.

    The transport model uses these values, because it applies faults to packets and not to whole messages.
    """

    fault: NetworkFault
    touched: AffectedPairs
    loss: float
    delay_ns: int
    counts: bool = True
    """False if another impairment of the same fault already counts these messages."""


class NetworkFault(FaultKind, ABC):
    """Base class of faults that drop, delay or duplicate messages during a time window.

    `touched` says which (source, target) pairs of endpoints are affected. It is an `AffectedPairs` or a boolean matrix.
    """

    harms: ClassVar[Harms] = "messages"
    on_clients = True
    with_transport: ClassVar[bool] = False
    """True if the kind also acts on connections. These never call `strike`, and ask `on_packets` instead. Any other
    kind is refused with a transport."""

    def __init__(self, window: Window, touched: AffectedPairs | BoolArray | None) -> None:
        self._window = window
        self._touched = touched
        self._phases: Phases | None = None
        """For a fault with several active intervals, the source of `_window` and `_touched` at other times."""
        self.affected = 0
        """Number of messages that this fault has changed so far."""

    @classmethod
    def of(cls, spec: FaultSpec, count: int, make_rng: RngFactory) -> NetworkFault:
        """Build a fault from its description, for a network of `count` endpoints."""

        def touching(strikes: Sequence[Strike]) -> AffectedPairs:
            named: BoolArray = np.zeros(count, dtype=np.bool_)
            for strike in strikes:
                named[list(strike.members)] = True
            return cls.passages(named, [*strike.pairs for strike in strikes])

        if len(spec.strikes) == 1:
            (only,) = spec.strikes
            return cls.made(Window(only.begin_ns, only.end_ns), touching(spec.strikes), spec, make_rng)
        fault = cls.made(_NEVER, None, spec, make_rng)
        if spec.strikes:
            fault._phases = Phases(spec.strikes, touching)
        return fault

    @classmethod
    def made(cls, window: Window, touched: AffectedPairs | None, spec: FaultSpec, make_rng: RngFactory) -> NetworkFault:
        """Construct a fault of the pairs `touched` during `window`. Subclasses read their settings from `spec`."""
        return cls(window, touched)

    @classmethod
    def passages(cls, named: BoolArray, pairs: Sequence[tuple[int, int]]) -> AffectedPairs:
        """Return which (sender, receiver) pairs a fault affects, given the endpoints and links that it targets.

        All messages to or from an endpoint in the boolean mask `named` are affected. So are all messages between the
        two endpoints of an entry in `pairs`.
        """
        touched = AffectedPairs(named, np.ones_like(named), named)
        for one, other in pairs:
            touched.add(one, other)
            touched.add(other, one)
        return touched

    def on(self, now_ns: int) -> bool:
        if self._phases is not None and now_ns not in self._window:
            self._window, self._touched = self._phases.at(now_ns)
        return self._touched is not None and now_ns in self._window

    def unchanged_ns(self, now_ns: int) -> tuple[int, int]:
        """Return the (begin, end) of the period around `now_ns` in which the fault neither starts nor stops.

        Call `self.on(now_ns)` immediately before this method.
        """
        begin_ns, end_ns = self._window.begin_ns, NEVER_NS if self._window.end_ns is None else self._window.end_ns
        if now_ns < begin_ns:
            return 0, begin_ns
        return (begin_ns, end_ns) if now_ns < end_ns else (end_ns, NEVER_NS)

    @property
    def off_ns(self) -> int | None:
        """The time at which the active fault next stops, or None for never. Call `self.on(now_ns)` first."""
        return self._window.end_ns

    @property
    def edges_ns(self) -> list[int]:
        if self._phases is not None:
            return self._phases.edges_ns.tolist()  # type: ignore[no-any-return]
        return [edge_ns for edge_ns in (self._window.begin_ns, self._window.end_ns) if edge_ns is not None]

    @property
    def on_packets(self) -> tuple[float, int]:
        """The share of affected packets that the fault drops, and the delay in ns that it adds to the rest."""
        return float(self.divides), 0

    def impairments(self, now_ns: int) -> Sequence[Impairment]:
        """Return the loss and delay that the fault applies to packets at `now_ns`."""
        if not any(self.on_packets) or not self.on(now_ns):
            return ()
        assert isinstance(self._touched, AffectedPairs), "the faults of a run are made by `of`"
        return [Impairment(self, self._touched, *self.on_packets)]

    def strike(self, source: int, targets: IntArray, due_ns: IntArray, now_ns: int) -> None:
        """Apply the fault to a message, by changing its arrival times `due_ns` in place."""
        if self.on(now_ns) and self._touched is not None:
            hit = self._touched[source].take(targets) & (due_ns >= 0)
            self.affected += self._change(due_ns, hit)

    @abstractmethod
    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        """Drop or delay the copies in the mask `hit`, by changing `due_ns` in place. Return how many changed."""


class PartitioningFault(NetworkFault):
    """Base class of partitions, which drop every affected message."""

    divides = True
    with_transport = True

    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        due_ns[hit] = Drop.PARTITION
        return int(hit.sum())


class Partition(PartitioningFault):
    """Drops all messages between two sides, in both directions."""

    name = "partition"
    does = "the target on one side, the rest on the other"
    drawn = "with the others"

    @classmethod
    def between(cls, window: Window, one_side: BoolArray) -> Partition:
        """Build a partition between the endpoints selected by the mask `one_side` and all others."""
        return cls(window, cls.passages(one_side, ()))

    @classmethod
    def passages(cls, named: BoolArray, pairs: Sequence[tuple[int, int]]) -> AffectedPairs:
        """Return the (source, target) pairs between an endpoint in the mask `named` and one outside it."""
        return AffectedPairs(named, ~named, named)


class OneWayPartition(PartitioningFault):
    """A fault that drops messages from the targeted endpoints to all others, but delivers messages in the opposite
    direction."""

    name = "one_way_partition"
    does = "messages from the target are lost, but those to it arrive"
    mutes = True

    @classmethod
    def passages(cls, named: BoolArray, pairs: Sequence[tuple[int, int]]) -> AffectedPairs:
        """Return the (source, target) pairs from an endpoint in the mask `named` to one outside it."""
        return AffectedPairs(named, ~named, np.zeros_like(named))


class RandomFault(NetworkFault):
    """Base class of faults that affect each matching message with a given probability."""

    def __init__(
        self, window: Window, touched: AffectedPairs | BoolArray | None, probability: float, rng: np.random.Generator
    ) -> None:
        super().__init__(window, touched)
        self._probability = probability
        self._rng = rng

    @classmethod
    def made(cls, window: Window, touched: AffectedPairs | None, spec: FaultSpec, make_rng: RngFactory) -> NetworkFault:
        """Construct the fault with the probability `rate` from `spec`, and a random stream of its own."""
        return cls(window, touched, spec.values["rate"], make_rng(f"fault/{spec.number}"))

    @classmethod
    def draw(cls, rng: random.Random, delta_ms: float, in_time: bool) -> dict[str, float]:
        return {"rate": round(rng.uniform(0.1, 1.0), 2)}

    def _chosen(self, hit: BoolArray) -> BoolArray:
        """Select each message in the mask `hit` independently with the fault's probability."""
        chosen: BoolArray = hit & (self._rng.random(len(hit)) < self._probability)
        return chosen


class Losing(RandomFault):
    """A fault that randomly drops messages sent to or from the targeted endpoints."""

    name = "loss"
    does = "messages are lost"
    keys = (
        Key(
            "rate",
            "positive share",
            "Share of the messages to and from the target that are lost.",
            example="0.1",
            label="Messages affected",
        ),
    )
    on_links = True
    with_transport = True
    drawn: ClassVar[FuzzStream] = "with the others"

    @property
    def on_packets(self) -> tuple[float, int]:
        """The pair (packet loss probability, added delay in ns). This fault only drops packets, so the delay is 0."""
        return self._probability, 0

    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        lost = self._chosen(hit)
        due_ns[lost] = Drop.FAULT_LOSS
        return int(lost.sum())


class LosingSent(Losing):
    """A fault that randomly drops messages sent by the targeted endpoints."""

    name = "outgoing_loss"
    does = "messages that the target sends are lost"
    mutes = True
    keys = (
        Key(
            "rate", "positive share", "Share of the messages from the target that are lost.", label="Messages affected"
        ),
    )
    on_links = False
    drawn = "alone"

    @classmethod
    def passages(cls, named: BoolArray, pairs: Sequence[tuple[int, int]]) -> AffectedPairs:
        """Return the (sender, receiver) pairs that this fault affects: those whose sender is in the mask `named`."""
        return AffectedPairs(named, np.ones_like(named), np.zeros_like(named))


class LosingReceived(Losing):
    """A fault that randomly drops messages sent to the targeted endpoints."""

    name = "incoming_loss"
    does = "messages to the target are lost"
    keys = (
        Key("rate", "positive share", "Share of the messages to the target that are lost.", label="Messages affected"),
    )
    on_links = False
    drawn = "alone"

    @classmethod
    def passages(cls, named: BoolArray, pairs: Sequence[tuple[int, int]]) -> AffectedPairs:
        """Return the (sender, receiver) pairs that this fault affects: those whose receiver is in the mask `named`."""
        return AffectedPairs(named, named, named)


class Slow(NetworkFault):
    """A fault that adds a fixed delay to messages sent to or from the targeted endpoints."""

    name = "slow"
    does = "messages are late"
    loses = False
    delays = True
    keys = (
        Key(
            "delay_ms",
            "ms",
            "Time in ms added to each message to or from the target.",
            label="Added delay",
            example="100",
        ),
    )
    on_links = True
    with_transport = True
    drawn = "with the others"

    def __init__(self, window: Window, touched: AffectedPairs | BoolArray | None, delay_ns: int) -> None:
        super().__init__(window, touched)
        self._delay_ns = delay_ns

    @classmethod
    def made(cls, window: Window, touched: AffectedPairs | None, spec: FaultSpec, make_rng: RngFactory) -> NetworkFault:
        return cls(window, touched, round(spec.values["delay_ms"] * 1e6))

    @classmethod
    def draw(cls, rng: random.Random, delta_ms: float, in_time: bool) -> dict[str, float]:
        """Draw a `delay_ms` of at most `delta_ms` if `in_time`, and at most four times that otherwise."""
        return {"delay_ms": round(delta_ms * rng.uniform(0.2, 1.0 if in_time else 4.0), 1)}

    @property
    def on_packets(self) -> tuple[float, int]:
        """The fault's effect on each packet, as (loss probability, added delay in ns). The loss probability is 0."""
        return 0.0, self._delay_ns

    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        due_ns[hit] += self._delay_ns
        return int(hit.sum())


class Duplicate(RandomFault):
    """A fault that randomly duplicates messages sent to or from the targeted endpoints.

    The second copy leaves at the same time and travels independently: it uses links, and can be delayed or lost. This
    class only chooses the messages; `DuplicatingForwarding` sends the extra copies.
    """

    name = "duplicate"
    does = "messages arrive twice"
    loses = False
    keys = (
        Key(
            "rate",
            "positive share",
            "Share of the messages to and from the target that are sent twice, as independent copies."
            " Copies that nodes make in a multicast or a flood are not doubled.",
            label="Messages affected",
        ),
    )
    on_links = True
    on_clients = False
    with_transport = True

    def again(self, source: int, targets: IntArray, due_ns: IntArray, now_ns: int) -> IntArray:
        """Return a random subset of `targets` that get a second copy. A dropped copy is never duplicated."""
        if not self.on(now_ns) or self._touched is None:
            return targets[:0]
        hit = self._touched[source].take(targets) & ((due_ns >= 0) | (due_ns == UNDER_WAY))
        chosen = targets[self._chosen(hit)]
        self.affected += len(chosen)
        return chosen

    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        return 0


class _Crossed(AffectedPairs):
    """What a blackhole covers in one phase: its relays and links, and how many of them each route crosses."""

    def __init__(self, count: NDArray[np.uint8], strikes: Sequence[Strike] = ()) -> None:
        self.count = count
        self.relays = {*strike.relays for strike in strikes}
        self.links = {pair for strike in strikes for link in strike.links for pair in (link, link[::-1])}

    def __getitem__(self, source: int) -> BoolArray:
        return np.greater(self.count[source, :], 0)

    def to(self, target: int) -> BoolArray:
        return np.greater(self.count[:, target], 0)


class Blackhole(RandomFault):
    """A fault that drops traffic in transit. Each of its relays and links on a route drops independently."""

    name = "blackhole"
    does = "satellites, stations or links drop the traffic that passes through them, and routing does not notice"
    harms = "relays"
    keys = (
        Key(
            "rate",
            "positive share",
            "Share of the passing traffic that each of them drops. When left out, all of it.",
            needed=False,
            label="Messages affected",
        ),
    )
    on_links = True
    on_clients = False
    with_transport = True
    drawn = "never"

    @classmethod
    def of(cls, spec: FaultSpec, count: int, make_rng: RngFactory) -> NetworkFault:
        def touching(strikes: Sequence[Strike]) -> AffectedPairs:
            if not strikes[0].crossings:
                return _Crossed(np.broadcast_to(np.uint8(0), (count, count)), strikes)
            matrix = np.frombuffer(zlib.decompress(strikes[0].crossings), np.uint8)
            return _Crossed(matrix.reshape(count, count))

        fault = cls(_NEVER, None, spec.values.get("rate", 1.0), make_rng(f"fault/{spec.number}"))
        fault._phases = Phases(spec.strikes, touching)
        return fault

    def _crossed(self, now_ns: int) -> _Crossed | None:
        return self._touched if self.on(now_ns) and isinstance(self._touched, _Crossed) else None

    def strike(self, source: int, targets: IntArray, due_ns: IntArray, now_ns: int) -> None:
        if (crossed := self._crossed(now_ns)) is not None:
            survival = (1 - self._probability) ** crossed.count[source].take(targets)
            self.affected += self._change(due_ns, (due_ns >= 0) & (self._rng.random(len(targets)) >= survival))

    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        due_ns[hit] = Drop.FAULT_LOSS
        return int(hit.sum())

    def impairments(self, now_ns: int) -> Sequence[Impairment]:
        """Return one impairment for the routes with at least one crossing, one for those with two, and so on."""
        if (crossed := self._crossed(now_ns)) is None:
            return ()
        most = min(int(crossed.count.max()), 1 if self._probability == 1 else 255)
        layers = (_Crossed((crossed.count > below).astype(np.uint8)) for below in range(most))
        return [Impairment(self, layer, self._probability, 0, counts=not below) for below, layer in enumerate(layers)]

    def places(self, now_ns: int) -> Sequence[str | tuple[str, str]]:
        """Return the relays and directed links for which `drops` may be true at `now_ns`."""
        crossed = self._crossed(now_ns)
        return () if crossed is None else (*crossed.relays, *crossed.links)

    def drops(self, place: str | tuple[str, str], now_ns: int) -> bool:
        """Decide the fate of one message that passes the relay or link `place`, where links are crossed one by one."""
        crossed = self._crossed(now_ns)
        if crossed is None or place not in (crossed.relays if isinstance(place, str) else crossed.links):
            return False
        dropped = self._rng.random() < self._probability
        self.affected += dropped
        return dropped


class FaultyChannel(Channel):
    """A channel that applies all active faults in order, from one list, because there may be thousands."""

    def __init__(self, inner: Channel, faults: Sequence[NetworkFault]) -> None:
        self._inner = inner
        self._faults = faults
        self._on: Sequence[NetworkFault] = ()
        self._unchanged_ns = 0, 0
        """The interval in which the cached list of active faults is valid."""

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        """Return the inner channel's arrival times after applying all active faults."""
        due_ns = self._inner.carry(source, targets, size_bytes, now_ns)
        for fault in self._active_at(now_ns):
            fault.strike(source, targets, due_ns, now_ns)
        return due_ns

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """Return the arrival time at one target, with a shortcut for the common case that no fault is active."""
        if self._active_at(now_ns):
            return super().carry_one(source, target, size_bytes, now_ns)
        return self._inner.carry_one(source, target, size_bytes, now_ns)

    def _active_at(self, now_ns: int) -> Sequence[NetworkFault]:
        """Return the faults that are active at `now_ns`. The list is cached until a fault begins or ends."""
        begin_ns, end_ns = self._unchanged_ns
        if not begin_ns <= now_ns < end_ns:
            self._on = [fault for fault in self._faults if fault.on(now_ns)]
            begins_ns, ends_ns = zip(*(fault.unchanged_ns(now_ns) for fault in self._faults), strict=True)
            self._unchanged_ns = max(begins_ns), min(ends_ns)
        return self._on


class DuplicatingForwarding(Forwarding):
    """Wraps a message delivery mechanism (`Forwarding`), and sends the extra copies that `duplicate` faults cause."""

    def __init__(self, inner: Forwarding, faults: Sequence[Duplicate]) -> None:
        self._inner = inner
        self._faults = faults

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Send a message and its random duplicates. Return the arrival times of the first copies."""
        due_ns = self._inner.carry(source, targets, size_bytes, parcel, actions, now_ns)
        # Do not duplicate clients' messages (sources beyond the receivers): transactions have no ids for deduplication.
        if source < len(actions):
            for fault in self._faults:
                chosen = fault.again(source, targets, due_ns, now_ns)
                if len(chosen):
                    self._inner.carry(source, chosen, size_bytes, parcel, actions, now_ns)
        return due_ns


NETWORK_FAULTS: dict[str, type[NetworkFault]] = {
    fault.name: fault
    for fault in (Partition, OneWayPartition, Losing, LosingSent, LosingReceived, Slow, Duplicate, Blackhole)
}


def with_duplicates(forwarding: Forwarding, faults: Iterable[NetworkFault]) -> Forwarding:
    """Wrap `forwarding` in `DuplicatingForwarding` if any of the faults duplicates messages."""
    duplicates = [fault for fault in faults if isinstance(fault, Duplicate)]
    return DuplicatingForwarding(forwarding, duplicates) if duplicates else forwarding
