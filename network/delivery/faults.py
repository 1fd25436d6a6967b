"""Faults of the network: what befalls passages inside a window of time, for the members a scenario names.

Each is declared by its class (see `FaultKind`): to add one, write the class and put it into `NETWORK_FAULTS`. A passage
is touched when it leaves inside the window. Each fault counts what it did, so that one which never took effect can be
reported.
"""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import ClassVar, Literal, NamedTuple

import numpy as np

from quorbit.network.arrays import NEVER_NS, BoolArray, IntArray
from quorbit.network.clock import Actions, Cargo
from quorbit.network.delivery.channel import Channel, Drop
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding
from quorbit.network.menu import Key

Chance = Callable[[str], np.random.Generator]
"""`chance(name)` makes the random generator of one consumer, which no other consumer draws from."""


@dataclass(frozen=True)
class Window:
    """[begin_ns, end_ns); `end_ns` None lasts for ever."""

    begin_ns: int
    end_ns: int | None = None

    def __contains__(self, now_ns: int) -> bool:
        return self.begin_ns <= now_ns and (self.end_ns is None or now_ns < self.end_ns)


_NEVER = Window(0, 0)


Dice = Literal["with the others", "alone", "never"]


class FaultKind:
    """All that scenarios, their checks, fuzzing and the launcher need to know of a kind of fault (see
    `network.menu`)."""

    name: ClassVar[str]
    """Its name in `fault.kind`."""
    does: ClassVar[str]
    """A clause for the reference: the harm it does."""
    harms: ClassVar[Literal["messages", "replicas", "places"]]
    """The part of a run that it harms."""
    on_clients: ClassVar[bool] = False
    """True if clients at the target's places suffer it too."""
    keys: ClassVar[tuple[Key, ...]] = ()
    """Its own keys in `[[fault]]`."""
    on_links: ClassVar[bool] = False
    """True if single links can be its target."""
    stops_nodes: ClassVar[bool] = False
    """True if replicas are down while it strikes them."""
    divides: ClassVar[bool] = False
    """True if it keeps members apart from each other for as long as it lasts."""
    counted: ClassVar[str] = "messages"
    """The unit in which its effect is counted."""
    vain_because: ClassVar[str] = ""
    """The reason if such a fault can have no effect as it is described; "" if any may find nothing to do."""
    certain: ClassVar[bool] = False
    """True if it takes effect whatever else happens in a run, so that fuzzing can ask whether it did."""
    drawn: ClassVar[Dice] = "alone"
    """The dice with which fuzzing draws it. Kinds that are drawn "alone" have dice of their own, so that a new kind
    changes no scenario in which it is not drawn. The first kinds share dice "with the others", and must go on doing so
    for campaigns to repeat."""

    @classmethod
    def draw(cls, dice: random.Random, delta_ms: float, in_time: bool) -> dict[str, float]:
        """Values for the keys in a scenario of `quorbit fuzz`; with `in_time` nothing may be later than `delta_ms`."""
        return {}


class Passages:
    """The passages that a fault is about, as rows bool[target] by source: a matrix of which hardly any two rows differ.

    All sources that are `named` have one row, and all others another.
    """

    def __init__(self, named: BoolArray, from_named: BoolArray, from_others: BoolArray) -> None:
        self._named = named
        self._rows = from_others, from_named
        self._own: dict[int, BoolArray] = {}
        """Rows that are like neither."""

    def __getitem__(self, source: int) -> BoolArray:
        row = self._own.get(source)
        return self._rows[int(self._named[source])] if row is None else row

    def to(self, target: int) -> BoolArray:
        """Return the column of one target, bool[source]."""
        column: BoolArray = np.where(self._named, self._rows[1][target], self._rows[0][target])
        for source, row in self._own.items():
            column[source] = row[target]
        return column

    def add(self, source: int, target: int) -> None:
        """Add the passages from one member to another."""
        if not self[source][target]:
            self._own.setdefault(source, self[source].copy())[target] = True


@dataclass(frozen=True)
class Strike:
    """A time at which a fault is on, and whose passages it touches then."""

    begin_ns: int
    end_ns: int | None
    members: tuple[int, ...]
    """Members whose passages are touched, both ways."""
    pairs: tuple[tuple[int, int], ...] = ()
    """Pairs of members whose passages to each other are touched."""


@dataclass(frozen=True)
class FaultSpec:
    """One fault of the network in plain numbers, which can travel."""

    number: int
    """Its place among the scenario's faults."""
    kind: str
    strikes: tuple[Strike, ...]
    """The times at which it is on, which may overlap; there may be none."""
    values: dict[str, float] = field(default_factory=dict)
    """The keys of its kind, in the scenario's units."""

    def fault(self, count: int, chance: Chance) -> NetworkFault:
        """The fault itself, in a network of `count` members."""
        return NETWORK_FAULTS[self.kind].of(self, count, chance)


class Phases:
    """What a fault with several strikes touches from one edge of a strike to the next."""

    def __init__(self, strikes: Sequence[Strike], touching: Callable[[Sequence[Strike]], Passages]) -> None:
        self._strikes = strikes
        self._touching = touching
        self._begins_ns = np.array([strike.begin_ns for strike in strikes], dtype=np.int64)
        self._ends_ns = np.array([NEVER_NS if each.end_ns is None else each.end_ns for each in strikes], dtype=np.int64)
        self.edges_ns = np.unique([self._begins_ns, self._ends_ns])

    def at(self, now_ns: int) -> tuple[Window, Passages | None]:
        """The phase around a time, and what is touched in it, if anything is."""
        after = int(self.edges_ns.searchsorted(now_ns, side="right"))
        begin_ns = int(self.edges_ns[after - 1]) if after else 0
        window = Window(begin_ns, int(self.edges_ns[after]) if after < len(self.edges_ns) else None)
        on = np.flatnonzero((self._begins_ns <= now_ns) & (now_ns < self._ends_ns)).tolist()
        return window, self._touching([self._strikes[index] for index in on]) if on else None


class Impairment(NamedTuple):
    """What a fault does to single packets while it is on. A transport works with this instead of `strike`."""

    fault: NetworkFault
    touched: Passages
    loss: float
    delay_ns: int


class NetworkFault(FaultKind, ABC):
    """Base of the network's faults: `touched` says which passages the fault is about, as `Passages` or as
    bool[source, target]."""

    harms = "messages"
    on_clients = True

    def __init__(self, window: Window, touched: Passages | BoolArray | None) -> None:
        self._window = window
        self._touched = touched
        self._phases: Phases | None = None
        """Where the fault comes and goes: what `_window` and `_touched` are at other times."""
        self.affected = 0
        """Number of messages that this fault has changed so far."""

    @classmethod
    def of(cls, spec: FaultSpec, count: int, chance: Chance) -> NetworkFault:
        """The fault that a description stands for."""

        def touching(strikes: Sequence[Strike]) -> Passages:
            named: BoolArray = np.zeros(count, dtype=np.bool_)
            for strike in strikes:
                named[list(strike.members)] = True
            return cls.passages(named, [pair for strike in strikes for pair in strike.pairs])

        if len(spec.strikes) == 1:
            (only,) = spec.strikes
            return cls.made(Window(only.begin_ns, only.end_ns), touching(spec.strikes), spec, chance)
        fault = cls.made(_NEVER, None, spec, chance)
        if spec.strikes:
            fault._phases = Phases(spec.strikes, touching)
        return fault

    @classmethod
    def made(cls, window: Window, touched: Passages | None, spec: FaultSpec, chance: Chance) -> NetworkFault:
        """The fault with the values that its description gives."""
        return cls(window, touched)

    @classmethod
    def passages(cls, named: BoolArray, pairs: Sequence[tuple[int, int]]) -> Passages:
        """The passages to and from the members named, and those between the pairs."""
        touched = Passages(named, np.ones_like(named), named)
        for one, other in pairs:
            touched.add(one, other)
            touched.add(other, one)
        return touched

    def on(self, now_ns: int) -> bool:
        """True while the fault is on."""
        if self._phases is not None and now_ns not in self._window:
            self._window, self._touched = self._phases.at(now_ns)
        return self._touched is not None and now_ns in self._window

    def unchanged_ns(self, now_ns: int) -> tuple[int, int]:
        """From when and until when `on` answers as it did at a time, for which it was asked last."""
        begin_ns, end_ns = self._window.begin_ns, NEVER_NS if self._window.end_ns is None else self._window.end_ns
        if now_ns < begin_ns:
            return 0, begin_ns
        return (begin_ns, end_ns) if now_ns < end_ns else (end_ns, NEVER_NS)

    @property
    def off_ns(self) -> int | None:
        """When what `on` found changes; None for never."""
        return self._window.end_ns

    @property
    def edges_ns(self) -> list[int]:
        """The times at which the fault begins or ends."""
        if self._phases is not None:
            return self._phases.edges_ns.tolist()  # type: ignore[no-any-return]
        return [edge_ns for edge_ns in (self._window.begin_ns, self._window.end_ns) if edge_ns is not None]

    @property
    def on_packets(self) -> tuple[float, int]:
        """The share of touched packets that the fault loses, and the time in ns that it adds to the others."""
        return float(self.divides), 0

    def impairment(self, now_ns: int) -> Impairment | None:
        """Return what the fault does to packets at a time; None if nothing."""
        if not any(self.on_packets) or not self.on(now_ns):
            return None
        assert isinstance(self._touched, Passages), "the faults of a run are made by `of`"
        return Impairment(self, self._touched, *self.on_packets)

    def strike(self, source: int, targets: IntArray, due_ns: IntArray, now_ns: int) -> None:
        """Change in place the due times of one message that leaves `source` at `now_ns`; see `Channel.carry`."""
        if self.on(now_ns) and self._touched is not None:
            hit = self._touched[source].take(targets) & (due_ns >= 0)
            self.affected += self._change(due_ns, hit)

    @abstractmethod
    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        """Change `due_ns` in place where `hit`; returns how many messages were changed."""


class Dividing(NetworkFault):
    """Base of the faults that let nothing pass between members."""

    divides = True

    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        due_ns[hit] = Drop.PARTITION
        return int(hit.sum())


class Partition(Dividing):
    """Lets nothing pass between two sides."""

    name = "partition"
    does = "the target on one side, the rest on the other"
    drawn = "with the others"

    @classmethod
    def between(cls, window: Window, one_side: BoolArray) -> Partition:
        """The partition of those marked in `one_side`, bool[member], from all others."""
        return cls(window, cls.passages(one_side, ()))

    @classmethod
    def passages(cls, named: BoolArray, pairs: Sequence[tuple[int, int]]) -> Passages:
        """See `NetworkFault.passages`."""
        return Passages(named, ~named, named)


class OneWayPartition(Dividing):
    """Lets nothing pass from one side to the other, but everything back."""

    name = "one_way_partition"
    does = "the rest do not hear the target, which hears them"

    @classmethod
    def passages(cls, named: BoolArray, pairs: Sequence[tuple[int, int]]) -> Passages:
        """See `NetworkFault.passages`."""
        return Passages(named, ~named, np.zeros_like(named))


class Chancy(NetworkFault):
    """Base of the faults that strike a share of the touched messages."""

    def __init__(
        self, window: Window, touched: Passages | BoolArray | None, probability: float, rng: np.random.Generator
    ) -> None:
        super().__init__(window, touched)
        self._probability = probability
        self._rng = rng

    @classmethod
    def made(cls, window: Window, touched: Passages | None, spec: FaultSpec, chance: Chance) -> NetworkFault:
        """See `NetworkFault.made`."""
        return cls(window, touched, spec.values["rate"], chance(f"fault/{spec.number}"))

    @classmethod
    def draw(cls, dice: random.Random, delta_ms: float, in_time: bool) -> dict[str, float]:
        """See `FaultKind.draw`."""
        return {"rate": round(dice.uniform(0.1, 1.0), 2)}

    def _chosen(self, hit: BoolArray) -> BoolArray:
        """Those of the touched messages that it strikes."""
        chosen: BoolArray = hit & (self._rng.random(len(hit)) < self._probability)
        return chosen


class Losing(Chancy):
    """Loses touched messages with a probability."""

    name = "loss"
    does = "messages vanish"
    keys = (
        Key(
            "rate",
            "positive share",
            "Share of the messages to and from the target that are lost.",
            label="Messages affected",
        ),
    )
    on_links = True
    drawn: ClassVar[Dice] = "with the others"

    @property
    def on_packets(self) -> tuple[float, int]:
        """See `NetworkFault.on_packets`."""
        return self._probability, 0

    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        lost = self._chosen(hit)
        due_ns[lost] = Drop.FAULT_LOSS
        return int(lost.sum())


class LosingSent(Losing):
    """Loses messages that the target sends, and lets through what it receives from others."""

    name = "outgoing_loss"
    does = "messages that the target sends vanish"
    keys = (
        Key(
            "rate", "positive share", "Share of the messages from the target that are lost.", label="Messages affected"
        ),
    )
    on_links = False
    drawn = "alone"

    @classmethod
    def passages(cls, named: BoolArray, pairs: Sequence[tuple[int, int]]) -> Passages:
        """See `NetworkFault.passages`."""
        return Passages(named, np.ones_like(named), np.zeros_like(named))


class LosingReceived(Losing):
    """Loses messages on their way to the target, and lets through what it sends to others."""

    name = "incoming_loss"
    does = "messages to the target vanish"
    keys = (
        Key("rate", "positive share", "Share of the messages to the target that are lost.", label="Messages affected"),
    )
    on_links = False
    drawn = "alone"

    @classmethod
    def passages(cls, named: BoolArray, pairs: Sequence[tuple[int, int]]) -> Passages:
        """See `NetworkFault.passages`."""
        return Passages(named, named, named)


class Slow(NetworkFault):
    """Delays touched messages."""

    name = "slow"
    does = "messages are late"
    keys = (Key("delay_ms", "ms", "Time in ms added to each message to or from the target.", label="Added delay"),)
    on_links = True
    drawn = "with the others"

    def __init__(self, window: Window, touched: Passages | BoolArray | None, delay_ns: int) -> None:
        super().__init__(window, touched)
        self._delay_ns = delay_ns

    @classmethod
    def made(cls, window: Window, touched: Passages | None, spec: FaultSpec, chance: Chance) -> NetworkFault:
        """See `NetworkFault.made`."""
        return cls(window, touched, round(spec.values["delay_ms"] * 1e6))

    @classmethod
    def draw(cls, dice: random.Random, delta_ms: float, in_time: bool) -> dict[str, float]:
        """See `FaultKind.draw`."""
        return {"delay_ms": round(delta_ms * dice.uniform(0.2, 1.0 if in_time else 4.0), 1)}

    @property
    def on_packets(self) -> tuple[float, int]:
        """See `NetworkFault.on_packets`."""
        return 0.0, self._delay_ns

    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        due_ns[hit] += self._delay_ns
        return int(hit.sum())


class Duplicate(Chancy):
    """Touched messages are sent twice with a probability.

    The second copy leaves at the same moment and goes its own way: it takes up links, and can itself be late or lost. A
    channel knows one due time for each target, so this one changes none; `Doubling` sends the copies.
    """

    name = "duplicate"
    does = "messages arrive twice"
    keys = (
        Key(
            "rate",
            "positive share",
            "Share of the messages to and from the target that are sent twice, the second time on a way of their own."
            " Copies that nodes make in a multicast or a flood are not doubled.",
            label="Messages affected",
        ),
    )
    on_links = True
    on_clients = False

    def again(self, source: int, targets: IntArray, due_ns: IntArray, now_ns: int) -> IntArray:
        """Choose who gets a second copy of a message, out of those whose first one is not lost already."""
        if not self.on(now_ns) or self._touched is None:
            return targets[:0]
        hit = self._touched[source].take(targets) & ((due_ns >= 0) | (due_ns == UNDER_WAY))
        chosen = targets[self._chosen(hit)]
        self.affected += len(chosen)
        return chosen

    def _change(self, due_ns: IntArray, hit: BoolArray) -> int:
        return 0


class Faulty(Channel):
    """A channel on which faults strike, each after those before it. There may be thousands, so none wraps another."""

    def __init__(self, inner: Channel, faults: Sequence[NetworkFault]) -> None:
        self._inner = inner
        self._faults = faults
        self._on: Sequence[NetworkFault] = ()
        self._unchanged_ns = 0, 0
        """From when and until when these are the faults that are on."""

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        """See `Channel.carry`."""
        due_ns = self._inner.carry(source, targets, size_bytes, now_ns)
        for fault in self._on_at(now_ns):
            fault.strike(source, targets, due_ns, now_ns)
        return due_ns

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """See `Channel.carry_one`; most of the time no fault is on."""
        if self._on_at(now_ns):
            return super().carry_one(source, target, size_bytes, now_ns)
        return self._inner.carry_one(source, target, size_bytes, now_ns)

    def _on_at(self, now_ns: int) -> Sequence[NetworkFault]:
        """The faults that are on, looked up again when one begins or ends."""
        begin_ns, end_ns = self._unchanged_ns
        if not begin_ns <= now_ns < end_ns:
            self._on = [fault for fault in self._faults if fault.on(now_ns)]
            begins_ns, ends_ns = zip(*(fault.unchanged_ns(now_ns) for fault in self._faults), strict=True)
            self._unchanged_ns = max(begins_ns), min(ends_ns)
        return self._on


class Doubling(Forwarding):
    """Carries what another transport does, and for each fault some of it once more."""

    def __init__(self, inner: Forwarding, faults: Sequence[Duplicate]) -> None:
        self._inner = inner
        self._faults = faults

    def carry(
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """See `Forwarding.carry`; the due times are those of the first copies."""
        due_ns = self._inner.carry(source, targets, size_bytes, parcel, actions, now_ns)
        # Clients come after those who receive. Their transactions have no names by which replicas could tell a second
        # copy.
        if source < len(actions):
            for fault in self._faults:
                chosen = fault.again(source, targets, due_ns, now_ns)
                if len(chosen):
                    self._inner.carry(source, chosen, size_bytes, parcel, actions, now_ns)
        return due_ns


NETWORK_FAULTS: dict[str, type[NetworkFault]] = {
    fault.name: fault for fault in (Partition, OneWayPartition, Losing, LosingSent, LosingReceived, Slow, Duplicate)
}


def doubled(forwarding: Forwarding, faults: Iterable[NetworkFault]) -> Forwarding:
    """Wrap a forwarding in those of the faults that duplicate messages, if there are any."""
    duplicates = [fault for fault in faults if isinstance(fault, Duplicate)]
    return Doubling(forwarding, duplicates) if duplicates else forwarding
