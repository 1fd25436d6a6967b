"""The check that the replicas did the same on nodes as they do in virtual time."""

import math
import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from itertools import takewhile, zip_longest
from typing import IO, Final, NamedTuple

import msgspec

from quorbit.checks.invariants import Verdict, not_applicable
from quorbit.consensus.messages import Block, Message
from quorbit.consensus.types import ReplicaId, View
from quorbit.launch.stepped.prediction import VirtualRun
from quorbit.network.arrays import IntArray
from quorbit.network.clock import TimeStandsStillError
from quorbit.node.contract import ProtocolError, format_seconds
from quorbit.node.trace_observers import Observer
from quorbit.node.user_files.file_use import RefusedWriteError
from quorbit.node.wire import Envelope
from quorbit.virtual.assemble import Machine
from quorbit.virtual.unasked_runs import describe_write

NAME: Final = "same as virtual time"
_BLOCK_BYTES: Final = 1 << 16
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


_decode_action = msgspec.json.Decoder(Action).decode


class ActionObserver(Observer):
    """Passes each action of a replica, in words, to `note(now_ns, replica, text)`."""

    def __init__(self, note: Callable[[int, int, str], None]) -> None:
        self._note = note

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        message = envelope.message
        to = "all" if envelope.to is None else f"replica {envelope.to}"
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

    def finished(self, now_ns: int, replica: ReplicaId) -> None:
        self._note(now_ns, replica, "finishes")


def _name(block: Block) -> str:
    return f"block {block.id[:4].hex()} of height {block.height}"


def _digest(machine: Machine) -> str:
    return machine.watch.digest.hexdigest()


class ActionLog:
    """The actions of a run, in a file, because a long run has millions.

    If the disk is full, the rest stays in memory. So a run whose nodes fail for lack of space still has a result.
    """

    def __init__(self, file: IO[bytes]) -> None:
        self._descriptor = file.fileno()
        self._written_bytes = 0
        self._unwritten = bytearray()

    def add(self, action: Action) -> None:
        self._unwritten += msgspec.json.encode(action) + b"\n"
        if len(self._unwritten) >= _BLOCK_BYTES:
            with suppress(OSError):
                size_bytes = os.pwrite(self._descriptor, self._unwritten, self._written_bytes)
                self._written_bytes += size_bytes
                del self._unwritten[:size_bytes]

    def read(self, until_ns: float, add_more: Callable[[], bool] = lambda: False) -> Iterator[Action]:
        """Yield the actions of the events before `until_ns`.

        At the end of the log, `add_more()` is called. It may add actions, and returns False if no more will come.
        """
        return takewhile(lambda action: action.turn[0] < until_ns, self._read(add_more))

    def _read(self, add_more: Callable[[], bool]) -> Iterator[Action]:
        offset = 0
        unfinished = b""  # the beginning of a line whose end has not been read yet
        while True:
            data = self._bytes_from(offset)
            if not data and not add_more():
                return
            offset += len(data)
            *lines, unfinished = (unfinished + data).split(b"\n")
            yield from map(_decode_action, lines)

    def _bytes_from(self, offset: int) -> bytes:
        if offset < self._written_bytes:
            return os.pread(self._descriptor, _BLOCK_BYTES, offset)
        return bytes(self._unwritten[offset - self._written_bytes :])


class Comparison(Observer):
    """Compares the actions on nodes with those in virtual time, which are in `log`.

    It also observes the run in virtual time, so that it can say if a replica has restarted before a difference.
    """

    def __init__(self, log: ActionLog) -> None:
        self.difference: str | None = None
        self.is_of_first_attempt = False
        """True if the `difference` was kept from the first attempt on nodes, or is a wrong prediction of it."""
        self.written: str | None = None
        """The file of the user's code that has ruled out the run in virtual time."""
        self._log = log
        self._equal = 0
        self._restarts: list[tuple[int, int]] = []

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self._restarts.append((now_ns, replica))

    def compare(
        self, log: ActionLog, engine: Machine, virtual: VirtualRun, *, complete: bool, stopping: Callable[[], bool]
    ) -> bool:
        """Find the first difference of one attempt on nodes. Return False if a part of the run was not compared.

        An earlier attempt's difference stays, unless this one has its own.
        """
        until_ns = math.inf if complete else engine.clock.now_ns
        actions_on_nodes = log.read(until_ns)
        expected_actions = self._log.read(until_ns, add_more=partial(_advance, virtual, until_ns, stopping))
        equal = 0
        difference = None
        try:
            for on_nodes, expected in zip_longest(actions_on_nodes, expected_actions):
                # The first field, `turn`, only orders the actions.
                if on_nodes is None or expected is None or on_nodes[1:] != expected[1:]:
                    difference = self._describe(on_nodes, expected)
                    break
                equal += 1
        except (ProtocolError, TimeStandsStillError) as error:
            difference = f"the run fails only in virtual time: {error}"
        except InterruptedError:
            complete = False
        except RefusedWriteError as error:
            self.written = error.path
        is_whole = complete and self.written is None
        if is_whole and difference is None and _digest(virtual.machine) != _digest(engine):
            difference = "the replicas act alike, but the digests differ; is the application deterministic?"
        keeps_earlier_difference = difference is None and self.difference is not None
        if keeps_earlier_difference:
            self.is_of_first_attempt = True
        else:
            self._equal = equal
            self.difference = difference
        return complete

    def add_misprediction(self, sentence: str) -> None:
        """Fail the check for a difference that no action shows, such as another timer, or the death of a node."""
        if self.difference is None:
            self._equal = 0
            self.difference = sentence
            self.is_of_first_attempt = True

    def verdict(self, *, complete: bool) -> Verdict:
        if self.difference is not None:
            detail = f"the runs differ after {self._equal:,} events" if self._equal else "the runs differ"
            when = "in the first attempt on nodes, " if self.is_of_first_attempt else ""
            return Verdict(NAME, "model", ok=False, detail=detail, violations=(when + self.difference,))
        if self.written is not None:
            return not_applicable(NAME, "model", describe_write(self.written))
        if not complete:
            return not_applicable(NAME, "model", "the run was stopped before the comparison ended")
        if not self._equal:
            return not_applicable(NAME, "model", "the run had no events")
        return Verdict(NAME, "model", ok=True, detail=f"{self._equal:,} events")

    def _describe(self, on_nodes: Action | None, virtual: Action | None) -> str:
        """Describe the first two actions that differ. None stands for a run that has no further action."""
        first = min(each for each in (on_nodes, virtual) if each is not None)
        if on_nodes is not None and virtual is not None and _are_counterparts(on_nodes, virtual):
            first = on_nodes
            when = "" if virtual.now_ns == on_nodes.now_ns else f" at {format_seconds(virtual.now_ns)} s"
            what = f"{on_nodes.text} on its node, but in virtual time it {virtual.text}{when}"
        elif first is on_nodes:
            what = f"{first.text} on its node, but not in virtual time"
        else:
            what = f"{first.text} in virtual time, but not on its node"
        found = f"at {format_seconds(first.now_ns)} s, replica {first.replica} {what}"
        restarts_ns = [at_ns for at_ns, replica in self._restarts if replica == first.replica and at_ns <= first.now_ns]
        if not restarts_ns:
            return f"{found}; the usual causes are {_ANY_TIME}"
        return f"{found}; it restarted at {format_seconds(restarts_ns[-1])} s, so look for {_AFTER_RESTART}"


def _are_counterparts(one: Action, other: Action) -> bool:
    """Return True if one replica took both actions, after events of the same time."""
    return one.replica == other.replica and one.turn[0] == other.turn[0]


def _advance(virtual: VirtualRun, until_ns: float, stopping: Callable[[], bool]) -> bool:
    """Run one more slice in virtual time. Return False instead if that run has reached `until_ns` or its end.

    Raises the error that has ended the run, or `InterruptedError` if `stopping()`.
    """
    if virtual.machine.clock.now_ns >= until_ns:
        return False
    if virtual.error is not None:
        raise virtual.error
    if virtual.written is not None:
        raise RefusedWriteError(virtual.written)
    if not virtual.running:
        return False
    if stopping():
        raise InterruptedError
    virtual.advance()
    return True
