"""The trace: each event to whoever observes it, in order, and to nobody else."""

from __future__ import annotations

import inspect
from typing import Any

import numpy as np

from quorbit.node.trace_observers import Observer, Trace
from quorbit.node.wire import Envelope
from quorbit.protocol import GENESIS, Block, BlockId, Height, ReplicaId, View, Vote
from tests.logged import EVENTS

ME = ReplicaId(1)
ENVELOPE = Envelope(ME, Vote("vote", View(1), Height(1), BlockId(b"b")))


class Watcher(Observer):
    def __init__(self, log: list[Any], name: str) -> None:
        self.log, self.name = log, name

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.log.append((self.name, "committed", now_ns, replica))

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self.log.append((self.name, "entered", view, timed_out))


class Curious(Watcher):
    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        self.log.append((self.name, "rejected", sender, reason))


def test_observers_hear_what_they_ask_for_in_the_order_they_were_given() -> None:
    log: list[Any] = []
    trace = Trace([Watcher(log, "a"), Curious(log, "b"), Observer()])
    trace.committed(7, ME, GENESIS)
    trace.held(7, ME, GENESIS)
    trace.sent(7, ENVELOPE, np.array([8]), 6)
    trace.entered(7, ME, View(3), True)
    trace.rejected(7, ME, ReplicaId(2), "wrong_leader")
    assert log == [
        ("a", "committed", 7, 1),
        ("b", "committed", 7, 1),
        ("a", "entered", 3, True),
        ("b", "entered", 3, True),
        ("b", "rejected", 2, "wrong_leader"),
    ]


def test_every_event_is_passed_on_word_for_word_to_its_own_method_alone() -> None:
    assert {"sent", "received", "committed"} <= set(EVENTS)
    for event in EVENTS:
        heard: list[Any] = []
        methods = {other: lambda self, *details, to=heard, other=other: to.append((other, details)) for other in EVENTS}
        everything = type("Everything", (Observer,), methods)
        details = tuple(range(len(inspect.signature(getattr(Observer, event)).parameters) - 1))
        getattr(Trace([everything(), Observer()]), event)(*details)
        assert heard == [(event, details)]


def test_a_trace_says_whether_hosts_must_report_what_they_receive() -> None:
    class Receiver(Observer):
        def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None: ...

    assert not Trace([Observer(), Curious([], "a")]).observes_received
    assert Trace([Observer(), Receiver()]).observes_received
