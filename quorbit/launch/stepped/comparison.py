"""The check that the replicas did the same on nodes as they do in virtual time."""

from __future__ import annotations

from collections.abc import Callable
from typing import IO, Final, NamedTuple

import msgspec

from quorbit.checks.invariants import Verdict, not_applicable
from quorbit.consensus.messages import Block, Message
from quorbit.consensus.types import ReplicaId, View
from quorbit.network.arrays import IntArray
from quorbit.node.contract import format_seconds
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope

NAME: Final = "same as virtual time"
_AFTER_RESTART: Final = (
    "state in a variable of a class or module, which only a real crash loses, or a value that was changed after Persist"
)
_ANY_TIME: Final = (
    "comparing with `is`, changing a message after sending it, variables that replicas share, iterating over a set, "
    "or random numbers and times that are not the seat's"
)


class Action(NamedTuple):
    turn: tuple[int, int]
    """The time and the serial number of the clock's event that caused the action, which order all actions."""
    now_ns: int
    replica: int
    text: str


class ActionObserver(Observer):
    """Passes each action of a replica, in words, to `note(now_ns, replica, text)`."""

    def __init__(self, note: Callable[[int, int, str], None]) -> None:
        self._note = note

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        message, to = envelope.message, "all" if envelope.to is None else f"replica {envelope.to}"
        content = f"{envelope.size_bytes:,} bytes, signature {message.signature[:4].hex()}"
        self._note(now_ns, envelope.sender, f"sends {message.kind} ({content}) to {to}")

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        self._note(now_ns, replica, f"proposes {_name(block)}")

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self._note(now_ns, replica, f"enters view {view}{' after a timeout' if timed_out else ''}")

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._note(now_ns, replica, f"receives {_name(block)}")

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._note(now_ns, replica, f"adopts {_name(block)}")

    def speculated(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._note(now_ns, replica, f"speculatively commits {_name(block)}")

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._note(now_ns, replica, f"commits {_name(block)}")

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        self._note(now_ns, replica, f"commits {_name(block)} in its group")

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        self._note(now_ns, replica, f"rejects a message of replica {sender} ({reason})")


def _name(block: Block) -> str:
    return f"block {block.id[:4].hex()} of height {block.height}"


class Comparison(Observer):
    """Records the actions on nodes in `file`, and then compares those of virtual time, whose restarts it observes."""

    def __init__(self, file: IO[bytes]) -> None:
        self.difference: str | None = None
        self._file = file
        self._equal = 0
        self._restarts: list[tuple[int, int]] = []

    def record(self, action: Action) -> None:
        self._file.write(msgspec.json.encode(action) + b"\n")

    def rewind(self) -> None:
        self._file.seek(0)

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self._restarts.append((now_ns, replica))

    def compare(self, virtual: Action | None) -> None:
        """Compare the next action in virtual time, or with None its end, with the next one on nodes."""
        if self.difference is not None:
            return
        line = self._file.readline()
        on_nodes = msgspec.json.decode(line, type=Action) if line else None
        if on_nodes is not None and virtual is not None and on_nodes[1:] == virtual[1:]:
            self._equal += 1
        elif on_nodes is not None or virtual is not None:
            self.difference = self._describe(on_nodes, virtual)

    def verdict(self, *, complete: bool) -> Verdict:
        if self.difference is not None:
            return Verdict(NAME, "model", False, f"the runs differ after {self._equal:,} events", (self.difference,))
        if not complete:
            return not_applicable(NAME, "model", "the run was stopped before the comparison ended")
        if not self._equal:
            return not_applicable(NAME, "model", "the run had no events")
        return Verdict(NAME, "model", True, f"{self._equal:,} events")

    def _describe(self, on_nodes: Action | None, virtual: Action | None) -> str:
        first = min(each for each in (on_nodes, virtual) if each is not None)
        if on_nodes and virtual and (on_nodes.turn[0], on_nodes.replica) == (virtual.turn[0], virtual.replica):
            when = "" if virtual.now_ns == on_nodes.now_ns else f" at {format_seconds(virtual.now_ns)} s"
            first, what = on_nodes, f"{on_nodes.text} on its node, but in virtual time it {virtual.text}{when}"
        elif first is on_nodes:
            what = f"{first.text} on its node, but not in virtual time"
        else:
            what = f"{first.text} in virtual time, but not on its node"
        found = f"at {format_seconds(first.now_ns)} s, replica {first.replica} {what}"
        restarts_ns = [at_ns for at_ns, replica in self._restarts if replica == first.replica and at_ns <= first.now_ns]
        if not restarts_ns:
            return f"{found}; the usual causes are {_ANY_TIME}"
        return f"{found}; it restarted at {format_seconds(restarts_ns[-1])} s, so look for {_AFTER_RESTART}"
