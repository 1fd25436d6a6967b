"""The trace: each event to whoever observes it, in order, and to nobody else."""

import inspect
from typing import Any

import numpy as np
import pytest

from quorbit import simulate
from quorbit.network.delivery.forwarding import UNDER_WAY
from quorbit.node.trace_observers import Observer, Trace
from quorbit.node.wire import Envelope
from quorbit.protocol import GENESIS, Block, BlockId, Height, ReplicaId, View, Vote
from tests.ideal import make_scenario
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


class DueTimes(Observer):
    def __init__(self) -> None:
        self.seen: dict[str, list[list[int] | None]] = {"sent": [], "carried": []}

    def sent(self, now_ns: int, envelope: Envelope, due_ns: Any, taken_ns: int) -> None:
        self.seen["sent"].append(None if due_ns is None else due_ns.tolist())

    def carried(self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: Any) -> None:
        self.seen["carried"].append(None if due_ns is None else due_ns.tolist())


def test_an_added_observer_gets_none_for_unknown_times_unless_it_reads_placeholders() -> None:
    class Declared(DueTimes):
        _reads_placeholders = True

    own, added, declared = DueTimes(), DueTimes(), Declared()
    trace, times_ns = Trace([own], [added, declared]), [[8, -1], [8, UNDER_WAY], [UNDER_WAY]]
    for due_ns in map(np.array, times_ns):
        trace.sent(7, ENVELOPE, due_ns, 6)
        trace.carried(7, 0, None, "batch", 100, due_ns)
    assert added.seen["sent"] == added.seen["carried"] == [[8, -1], None, None]
    assert own.seen == declared.seen == dict.fromkeys(("sent", "carried"), times_ns)


@pytest.mark.parametrize("network", [{"model": "full"}, {"model": "latency", "dissemination": "gossip"}])
def test_a_users_observer_never_sees_a_placeholder(network: dict[str, str]) -> None:
    tables = {
        "constellation": "iridium",
        "duration_s": 0.3,
        "committee": [{"on": "orbit", "count": 4}],
        "network": network | {"transport": {"kind": "tcp", "warm": True}},
        "client": [{"at": "sat/s1/03/03", "transactions_per_s": 50}],
        "compute": {"signatures": "modelled"},
    }
    observer = DueTimes()
    simulate(make_scenario(tables), observers=[observer])
    assert None in observer.seen["sent"]
    assert observer.seen["carried"]
    assert not any(UNDER_WAY in due_ns for seen in observer.seen.values() for due_ns in seen if due_ns)
