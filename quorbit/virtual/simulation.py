"""One run in virtual time: assemble, let the clock run, fold the trace into a result."""

from __future__ import annotations

import gc
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import zip_longest
from multiprocessing import parent_process
from typing import TYPE_CHECKING

import numpy as np

from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.network.clock import TimeStandsStillError
from quorbit.network.spreading.gossip import Gossip
from quorbit.network.traffic_statistics import NetworkUsage
from quorbit.node.watchdog import HANDLER_TIMEOUT_S, watched
from quorbit.result.fold import EngineReport, fold
from quorbit.result.model import Result
from quorbit.virtual.assemble import Machine, assemble, why_votes_need_events
from quorbit.virtual.batched_mining.arrival_table import NeedsEventsError
from quorbit.virtual.batched_mining.engine import mine, why_mining_needs_events
from quorbit.virtual.lone_replica import check_pace
from quorbit.world.fault_effects import fault_effects

if TYPE_CHECKING:
    from quorbit.checks.observers import Watch
    from quorbit.consensus.replica import Replica
    from quorbit.node.trace import Observer
    from quorbit.scenario import Scenario
    from quorbit.world.build import World

_SLICE = 2_000
"""Deliveries between two looks at the wall clock."""
_STANDSTILL = 100_000
_STANDSTILL_ROUNDS = 20
"""Deliveries without time passing after which it never will: a fixed number, and so many rounds from all to all."""


@dataclass(frozen=True)
class Progress:
    """The progress of a run in virtual time."""

    virtual_s: float
    duration_s: float
    blocks: int
    deliveries: int
    wall_s: float
    watch: Watch
    """What the run's observers know so far; it grows on."""
    over: bool = False
    """True once the clock stands, while the result is worked out."""


def simulate(
    scenario: Scenario,
    *,
    progress: Callable[[Progress], None] | None = None,
    sky: World | None = None,
    protocol: type[Replica] | None = None,
    observers: Sequence[Observer] = (),
    enough: Callable[[], bool] | None = None,
    patience_s: float = HANDLER_TIMEOUT_S,
    last_resort: Callable[[str], None] | None = None,
) -> Result:
    """Run a scenario in virtual time and return what happened.

    `sky` reuses one that was built before for the same network, and is a `ValueError` if it was built for another;
    `protocol` runs a class that has no name yet; `observers` are told of everything that happens. Ctrl-C, or `enough`
    once it is true, ends the run early: the result holds what was measured so far and is marked partial. Raises
    `ScenarioError` for mistakes that only the geometry shows, such as a committee larger than its shell, and for a
    replica that votes alone and makes far too many blocks, `TimeStandsStillError` where nothing takes time, and
    `ProtocolError` for a protocol that breaks, or one of whose handlers takes longer than `patience_s` on the wall;
    `last_resort` is told, in another thread, if the handler cannot be interrupted either.
    """
    from quorbit.world.build import build_world, world_for

    keep_freed_memory()
    world = build_world(scenario) if sky is None else world_for(scenario, sky)
    machine = assemble(world, protocol, observers)
    wall_s, cpu_s = time.perf_counter(), time.process_time()
    ruled_out = why_votes_need_events(machine.setup, observers)
    if machine.setup.protocol is LongestChain:
        watching = observers or enough is not None
        ruled_out = "the caller observes single events" if watching else why_mining_needs_events(machine.setup)
        try:
            if ruled_out is None:
                return _mine_lazily(machine, progress, wall_s, cpu_s)
        except NeedsEventsError as error:
            ruled_out, stopped, machine = str(error), machine.clock.stopped, assemble(world, protocol, observers)
            if stopped:
                machine.clock.stop()
    with _interrupt_stops(machine), no_collection():
        with watched(machine.hosts, patience_s, last_resort):
            partial = _run(machine, machine.setup.config.duration_ns, progress, enough, wall_s)
        # Still uninterrupted: a second Ctrl-C must not lose what the first one saved.
        engine = "batched_votes" if machine.ballots is not None and machine.ballots.used else "events"
        account = _account(machine, partial, wall_s, cpu_s, {"name": engine, "ruled_out": ruled_out})
        return fold(machine.setup, machine.watch, machine.mempool, account)


def _mine_lazily(machine: Machine, progress: Callable[[Progress], None] | None, wall_s: float, cpu_s: float) -> Result:
    """Run a longest chain without an event for each arrival. Raises `NeedsEventsError` if it turns out to need them."""
    end_ns = machine.setup.config.duration_ns
    machine.setup.world.whole_plan.forget()  # from here on regions say how long messages take

    def tell(now_ns: int, blocks: int) -> None:
        if progress is not None:
            arrivals = blocks * (len(machine.hosts) - 1)
            before = _progress(machine, end_ns, wall_s)
            progress(replace(before, virtual_s=now_ns / 1e9, blocks=blocks, deliveries=arrivals))

    with _interrupt_stops(machine), no_collection():
        mine(machine, tell)
        if progress is not None:
            progress(_progress(machine, end_ns, wall_s, over=True))
        partial = machine.clock.now_ns < end_ns
        account = _account(machine, partial, wall_s, cpu_s, {"name": "batched_mining"})
        return fold(machine.setup, machine.watch, machine.mempool, account)


def _account(
    machine: Machine, partial: bool, began_wall_s: float, began_cpu_s: float, engine: Mapping[str, str | None]
) -> EngineReport:
    wall_s, cpu_s = time.perf_counter() - began_wall_s, time.process_time() - began_cpu_s
    setup, clock, hosts = machine.setup, machine.clock, machine.hosts
    if machine.ballots is not None:
        machine.ballots.settle()
    reached_ns = clock.now_ns if partial else setup.config.duration_ns
    affected = machine.misbehaviours | {number: fault.affected for number, fault in machine.faults.items()}
    return EngineReport(
        bus="virtual",
        reached_ns=reached_ns,
        partial=partial,
        wall_s=wall_s,
        cpu_s=cpu_s,
        peak_rss_mb=_peak_memory_mb(),
        deliveries=clock.delivered,
        verifications=machine.notary.verifications,
        work=[host.processor.work(reached_ns) for host in hosts],
        receiver_down=sum(host.receiver_down for host in hosts),
        carried=carried_by(machine, reached_ns),
        effects=fault_effects(setup.world, affected, [host.crashes_ns for host in hosts]),
        more=engine,
    )


def _peak_memory_mb() -> float | None:
    """The largest memory of this process so far; None where Python cannot tell, as on Windows."""
    try:
        import resource
    except ImportError:
        return None
    unit = 1 if sys.platform == "darwin" else 1024
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit / 1e6


def _run(
    machine: Machine,
    end_ns: int,
    progress: Callable[[Progress], None] | None,
    enough: Callable[[], bool] | None,
    began_s: float,
) -> bool:
    """Run to the end; returns whether it was stopped before."""
    clock = machine.clock
    patience = _STANDSTILL + _STANDSTILL_ROUNDS * len(machine.hosts) ** 2
    before_ns, idle, known = -1, 0, 0
    # A replica alone may make thousands of blocks at one event.
    at_most = _SLICE if len(machine.hosts) > 1 else 1
    while clock.run(end_ns, at_most):
        if clock.now_ns != before_ns:
            before_ns, idle, known = clock.now_ns, 0, clock.reserve(0)
        elif clock.turn >= known:
            # Much may be due at one instant, and that is done some time; here it made more for the same instant.
            idle += at_most
        if idle > patience:
            raise TimeStandsStillError(clock.now_ns)
        check_pace(machine.setup, machine.watch.ledger)
        if progress is not None:
            progress(_progress(machine, end_ns, began_s))
        if enough is not None and enough():
            break
    if progress is not None:
        progress(_progress(machine, end_ns, began_s, over=True))
    return clock.now_ns < end_ns


def _progress(machine: Machine, end_ns: int, began_s: float, *, over: bool = False) -> Progress:
    clock = machine.clock
    return Progress(
        clock.now_ns / 1e9,
        end_ns / 1e9,
        len(machine.watch.ledger.blocks),
        clock.delivered,
        time.perf_counter() - began_s,
        machine.watch,
        over,
    )


@contextmanager
def _interrupt_stops(machine: Machine) -> Iterator[None]:
    """Make Ctrl-C end the run between two events instead of in the middle of one, unless a worker ignores it."""
    ignored = parent_process() is not None and signal.getsignal(signal.SIGINT) is signal.SIG_IGN
    if ignored or threading.current_thread() is not threading.main_thread():
        yield
        return

    def stop(signum: int, frame: object) -> None:
        machine.clock.stop()

    before = signal.signal(signal.SIGINT, stop)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)


def keep_freed_memory() -> None:
    """Let the next array have the memory of the last: handing it back to Linux in between costs a tenth of a run.

    glibc keeps freed memory up to the size of the largest block that was ever freed, if that had less than 32 MiB.
    """
    np.empty(31 * 2**20, dtype=np.uint8)


@contextmanager
def no_collection() -> Iterator[None]:
    """Events make millions of short-lived tuples and no cycles: looking for some costs a tenth of the run."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


def carried_by(machine: Machine, reached_ns: int) -> NetworkUsage:
    """The account of everything that a run in virtual time carried until `reached_ns`."""
    messaging = machine.messaging
    usage, meter, n = messaging.delivery.usage(reached_ns), messaging.meter, len(machine.hosts)
    return replace(
        usage,
        transport=messaging.transport,
        gossip=messaging.dissemination.account if isinstance(messaging.dissemination, Gossip) else None,
        # After the replicas come the clients.
        sent_bytes=meter.sent[:n],
        received_bytes=[came - late for came, late in zip_longest(meter.received, usage.late_bytes, fillvalue=0)][:n],
        total_sent_bytes=sum(meter.sent),
        peak_bytes=meter.peaks()[:n].tolist(),
        egress_bytes=messaging.bus.per_proposal,
    )
