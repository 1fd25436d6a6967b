"""Runs in virtual time whose traces are written down replica by replica, as nodes write theirs."""

from collections.abc import Callable, Iterable, Sequence
from copy import replace
from typing import Any

import pytest

from quorbit.node.process.trace_log import TraceLog
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.trace_observers import Observer
from quorbit.protocol import Broadcast, Effect, Replica, Send
from quorbit.result.model import Result
from quorbit.virtual import simulation
from quorbit.virtual.assemble import Machine, assemble
from quorbit.world.build import World
from tests.laboratory import constant, run_matrix

EVENTS = tuple(name for name in vars(Observer) if not name.startswith("_"))
"""All that can be observed."""
PROTOCOLS = ("pbft", "hotstuff", "longest_chain")
DURATION_S = 1.5


def call(event: str, now_ns: int, *details: Any) -> tuple[Any, ...]:
    """One event as a value that can be compared."""
    if event != "sent":
        return event, now_ns, *details
    envelope, due_ns, taken_ns = details
    return event, now_ns, envelope.sender, envelope.to, envelope.message, envelope.size_bytes, due_ns.tolist(), taken_ns


class Recorder(Observer):
    """Everything that it observes, as values."""

    def __init__(self) -> None:
        self.calls: list[tuple[Any, ...]] = []


class Logs(Observer):
    """A trace log for each replica of a run, and all that happened, in order."""

    _reads_placeholders = True

    machine: Machine
    """The run."""

    def __init__(self, n: int) -> None:
        self.calls: list[tuple[Any, ...]] = []
        self.order: list[int] = []
        """Whose each call was."""
        self.records: list[list[bytes]] = [[] for _ in range(n)]
        self.stops_ns: list[list[int]] = [[] for _ in range(n)]
        """What no node can write down itself."""
        self._logs = [TraceLog(records.append) for records in self.records]

    def of(self, replica: int) -> list[tuple[Any, ...]]:
        """What one replica's node would write down."""
        own = zip(self.order, self.calls, strict=True)
        return [event for whose, event in own if whose == replica and event[0] != "stopped"]


def _recording(event: str) -> Callable[..., None]:
    def record(self: Recorder, now_ns: int, *details: Any) -> None:
        self.calls.append(call(event, now_ns, *details))

    return record


def _logging(event: str) -> Callable[..., None]:
    def log(self: Logs, now_ns: int, *details: Any) -> None:
        replica = details[0].sender if event == "sent" else details[0]
        self.calls.append(call(event, now_ns, *details))
        self.order.append(replica)
        if event == "stopped":
            self.stops_ns[replica].append(now_ns)
        else:
            getattr(self._logs[replica], event)(now_ns, *details)

    return log


for _event in EVENTS:
    setattr(Recorder, _event, _recording(_event))
    if _event != "received":  # which no node writes down
        setattr(Logs, _event, _logging(_event))


def careless(protocol: str) -> type[Replica]:
    """The protocol, but replica 1 spoils every seventh signature of its own."""
    base = load_protocol(protocol)

    class Careless(base):
        said = 0

        def emit(self, *effects: Effect) -> None:
            super().emit(*map(self._spoil, effects))

        def _spoil(self, effect: Effect) -> Effect:
            if self.me != 1 or not isinstance(effect, (Broadcast, Send)):
                return effect
            self.said += 1
            if self.said % 7:
                return effect
            spoilt = replace(effect.message, signature=b"?" * 64)
            return replace(effect, message=spoilt)

    return Careless


def crashes(*windows: tuple[int, float, float | None]) -> list[dict[str, Any]]:
    """Fault tables: replica, from when, until when."""
    return [
        {"kind": "crash", "target": f"replica/{replica}", "window_s": [begin_s, *([] if end_s is None else [end_s])]}
        for replica, begin_s, end_s in windows
    ]


def consensus_of(protocol: str) -> dict[str, Any]:
    """Parameters by which each protocol has something to say within a second."""
    if protocol == "longest_chain":
        return {"parameters": {"block_interval_s": 0.04, "confirmations": 3}}
    return {"delta_ms": 20.0, "parameters": {"block_interval_ms": 15}}


def logged(protocol: str, faults: Iterable[dict[str, Any]] = (), **options: Any) -> tuple[Result, Logs]:
    """A run of four replicas, and what was written down of it."""
    logs = Logs(4)

    def assemble_with_logs(world: World, protocol: type[Replica] | None, observers: Sequence[Observer]) -> Machine:
        logs.machine = assemble(world, protocol, [*observers, logs])
        return logs.machine

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(simulation, "assemble", assemble_with_logs)
        options.setdefault("workload", {"transactions_per_s": 200})
        result = run_matrix(
            protocol, constant(4, 10), DURATION_S, consensus=consensus_of(protocol), fault=list(faults), **options
        )
    return result, logs
