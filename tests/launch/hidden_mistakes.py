"""Variants of the starter protocol that work in one process, but not on nodes."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import ClassVar

import msgspec

from quorbit.protocol import Broadcast, Message, Persist, Send, SetTimer
from quorbit.starter.my_protocol import MyProtocol

SCENARIO = """
duration_s = 8
consensus = { protocol = "pbft", delta_ms = 200 }
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 100 }
workload = { transactions_per_s = 100 }
"""
ON_NODE = "--replica" in sys.argv


class SharedLock(MyProtocol):
    """Recovers its lock from a variable of the class."""

    locks: ClassVar = {}

    def on_start(self, recovered):
        kept = {key: value for key, value in recovered.items() if key != "lock"}
        if recovered and self.me in self.locks:
            kept["lock"] = self.locks[self.me]
        super().on_start(kept)

    def on_message(self, sender, message):
        super().on_message(sender, message)
        self.locks[self.me] = self.lock


class Record(msgspec.Struct):
    lock: bytes = b""


class ChangedAfterPersist(MyProtocol):
    """Persists a record at its start, and then changes it only in memory."""

    def on_start(self, recovered):
        kept = {key: value for key, value in recovered.items() if key != "lock"}
        self.record = recovered.get("record", Record())
        if self.record.lock:
            kept["lock"] = msgspec.msgpack.decode(self.record.lock, type=type(recovered["lock"]))
        self.emit(Persist("record", self.record))
        super().on_start(kept)

    def on_message(self, sender, message):
        super().on_message(sender, message)
        if self.lock.view:
            self.record.lock = msgspec.msgpack.encode(self.lock)


class SameObject(MyProtocol):
    def on_vote(self, sender, vote):
        if vote.block is self.voted.id:
            super().on_vote(sender, vote)


class Seen(Message, frozen=True, array_like=True, tag=True):
    hashes: frozenset[bytes]

    def statement(self):
        return SeenInOrder(tuple(self.hashes))


class SeenInOrder(Message, frozen=True, array_like=True, tag=True):
    hashes: tuple[bytes, ...]


class SignedSet(MyProtocol):
    messages = (*MyProtocol.messages, Seen)
    seen = frozenset()

    def on_proposal(self, sender, proposal):
        super().on_proposal(sender, proposal)
        self.seen |= {proposal.block.id}
        self.emit(Broadcast(Seen(self.seen)))

    def on_message(self, sender, message):
        if not isinstance(message, Seen):
            super().on_message(sender, message)


class Accident(MyProtocol):
    """Causes the accident that the variable ACCIDENT names at the third block, and notes its process group."""

    def on_proposal(self, sender, proposal):
        if proposal.block.height == 3 and self.me == 2 and ON_NODE:
            Path("group").write_text(str(os.getpgrp()))
            match os.environ["ACCIDENT"].split():
                case ["raise"]:
                    raise KeyError("lost")
                case ["sleep"]:
                    time.sleep(1000)
                case [victim, name]:
                    os.kill(_pid_of(victim), signal.Signals[name])
        super().on_proposal(sender, proposal)


def for_the_first_time(name):
    is_first = ON_NODE and not Path(name).exists()
    if is_first:
        Path(name).touch()
        print("only this time")
    return is_first


class SkipsOnce(MyProtocol):
    def propose(self):
        if not (self.view == 3 and for_the_first_time("skipped")):
            super().propose()


class IdleTimer(MyProtocol):
    def on_start(self, recovered):
        if self.me == 0 and ON_NODE:
            self.emit(SetTimer("extra", 10**9))
        super().on_start(recovered)

    def on_timer(self, timer):
        if timer != "extra":
            super().on_timer(timer)


class DiesOnce(MyProtocol):
    fatal_signal = signal.SIGUSR1  # like a crash, but without a core dump

    def on_start(self, recovered):
        if for_the_first_time("died"):
            os.kill(os.getpid(), self.fatal_signal)
        super().on_start(recovered)


class KilledOnce(DiesOnce):
    fatal_signal = signal.SIGKILL


class DiesOfPrediction(MyProtocol):
    """Nodes propose nothing, and die of a proposal."""

    def propose(self):
        if not ON_NODE:
            super().propose()

    def on_proposal(self, sender, proposal):
        if ON_NODE:
            Path("died").touch()
            os.kill(os.getpid(), signal.SIGKILL)
        super().on_proposal(sender, proposal)


class DiesOfAnswer(MyProtocol):
    """A node dies if it is told that a block is invalid."""

    def has_valid_payload(self, block, parent):
        is_valid = super().has_valid_payload(block, parent)
        if not is_valid:
            Path("died").touch()
            os.kill(os.getpid(), signal.SIGUSR1)
        return is_valid


class Prints(MyProtocol):
    def on_start(self, recovered):
        print(f"replica {self.me} starts {'on a node' if ON_NODE else 'in the engine'}")
        super().on_start(recovered)


class Big(Message, frozen=True, array_like=True, tag=True):
    data: bytes


class Bulky(MyProtocol):
    messages = (*MyProtocol.messages, Big)

    def propose(self):
        if self.view == 4:
            self.emit(Broadcast(Big(bytes(300_000))))
        super().propose()

    def on_message(self, sender, message):
        if not isinstance(message, Big):
            super().on_message(sender, message)


class BulkyToLast(Bulky):
    """Each of the other replicas sends the last one a large message in every view."""

    def propose(self):
        MyProtocol.propose(self)

    def begin_view(self):
        if self.me != 3:
            self.emit(Send(3, Big(bytes(300_000))))
        super().begin_view()


def living(group):
    """Return (pid, parent's pid) of each process of a process group."""
    table = subprocess.check_output(["ps", "-A", "-o", "pid=,ppid=,pgid=,stat="], text=True)
    rows = map(str.split, table.splitlines())
    return [(int(pid), int(parent)) for pid, parent, pgid, state in rows if int(pgid) == group and state[0] != "Z"]


def _pid_of(victim):
    if victim == "broker":  # the only child of this run's cleanup process, which leads the group
        return next(pid for pid, parent in living(os.getpgrp()) if parent == os.getpgrp())
    if victim == "engine":  # the parent of this node's fork server
        return int(subprocess.check_output(["ps", "-o", "ppid=", "-p", str(os.getppid())]))
    return os.getpid() if victim == "node" else os.getppid()
