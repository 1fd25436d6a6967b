"""Estimates how much a run on real node processes must be slowed down for this machine to keep up.

A short simulation shows when each process would send, receive and deliver messages. Each of these steps costs CPU time,
and queues for a core. The waits in those queues predict how late messages would be delivered.
"""

import math
import os
import time
from collections.abc import Iterator
from copy import replace
from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.consensus.types import ReplicaId
from quorbit.launch.grouping import Grouping
from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.spreading.gossip import GossipRules
from quorbit.node.capacity import usable_cores
from quorbit.node.signing import SigningKey, is_signed
from quorbit.node.trace_observers import Observer
from quorbit.node.watchdog import patience_s, watched
from quorbit.node.wire import Envelope
from quorbit.result.model import Result
from quorbit.scenario.files.code_files import CodeFiles
from quorbit.virtual.assemble import assemble
from quorbit.virtual.unasked_runs import leaving_no_trace
from quorbit.world.run_settings import Setup

SEND, RECEIVE, DELIVER = 10.0, 5.0, 1.0
"""CPU time to send a frame, to receive one and to deliver a message, as multiples of one Ed25519 verification. They
are rough values from HotStuff and PBFT with 50 replicas over Mosquitto, without the protocol's own time."""
AMQTT_RECEIVE, AMQTT_SEND = 7.0, 4.0
"""The same for amqtt, to take a frame and to pass on each copy; measured with 1 and 8 subscribers. Mosquitto needs a
thirtieth of that, which is left out."""
WAKE_NS: Final = 1_500_000
"""Wall time by which an idle process may oversleep a timer."""
SAMPLE_DELIVERIES: Final = 2_500
"""Number of deliveries after which the virtual run ends."""
_SLICE, _MAX_SLICES = 250, 400
"""The number of events between two checks of the virtual run, and the limit on those checks."""
_STEPS: Final = (1, 1.25, 1.5, 2, 2.5, 3, 4, 5, 6, 8)
_LARGEST_SCALE: Final = 10_000.0


@dataclass(frozen=True)
class Machine:
    """This machine's capacity for running node processes: its speed at verifying signatures, its cores and its load."""

    verify_ns: float
    """CPU time of one Ed25519 verification."""
    cores: int
    slowdown: float = 1.0
    """Wall time per CPU time of a busy process; more than 1 if other programs use the cores."""

    @classmethod
    def measure(cls) -> Machine:
        """Measure this machine's speed and current load, by verifying signatures for about 50 ms of CPU time."""
        key = SigningKey(bytes(32))
        signature, batches_ns = key.sign(b""), []
        began_ns = time.perf_counter_ns()
        for _ in range(20):
            before_ns = time.thread_time_ns()
            for _ in range(25):
                is_signed(b"", signature, key.public)
            batches_ns.append(time.thread_time_ns() - before_ns)
        slowdown = (time.perf_counter_ns() - began_ns) / max(1, sum(batches_ns))
        return cls(min(batches_ns) / 25, usable_cores(), max(1.0, slowdown))


class _Workload(Observer):
    """An observer that lists the work that each message would cause in each node process."""

    _reads_placeholders = True

    def __init__(self, grouping: Grouping, gossip: GossipRules | None) -> None:
        self.steps: list[tuple[int, int, float, bool]] = []
        """For each step: its time, its process, its cost in verifications, and whether it delivers a message."""
        self.amqtt_steps: list[tuple[int, int, float, bool]] = []
        """The same for that broker, as one more process. A wait there counts as one for a delivery."""
        self.deliveries = 0
        self._process_of = {replica: number for number, group in enumerate(grouping.groups) for replica in group}
        self._verified: list[set[bytes]] = [set() for _ in grouping.groups]
        self._gossip = gossip

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        self._verified[self._process_of[envelope.sender]] |= envelope.signatures
        for process in self._add_frame(now_ns, envelope.sender, envelope.to):
            new = envelope.signatures - self._verified[process]
            self._verified[process] |= new
            self.steps.append((now_ns, process, len(new), False))

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        if source in self._process_of:
            # A batch for the voters of an epoch takes one frame for each of them.
            frames = 1 if len(due_ns) == len(self._process_of) - 1 else len(due_ns)
            for _ in range(frames + 1):  # one more has the sizes of the transactions
                self._add_frame(now_ns, source, target)
        for process in self._process_of.values() if target is None else (self._process_of[target],):
            self.steps.append((now_ns, process, DELIVER, False))

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        self.deliveries += 1
        process, rules = self._process_of[replica], self._gossip
        self.steps.append((now_ns, process, DELIVER, True))
        if rules is not None and envelope.to != replica:
            # The replica relays the message, and on average receives as many copies as it sends.
            copies = min(rules.push * rules.rounds + rules.lazy, rules.peers, len(self._process_of))
            self.steps.append((now_ns, process, DELIVER * copies, False))
            for _ in range(copies if rules.sleep_ns or rules.flush_ns else rules.rounds + 1):
                self._add_frame(now_ns, replica, None)

    def _add_frame(self, now_ns: int, sender: int, to: int | None) -> list[int]:
        """Record the CPU work of one MQTT message to `to` (None for all), and return the receiving processes."""
        receivers = list(range(len(self._verified))) if to is None else [self._process_of[to]]
        self.steps.append((now_ns, self._process_of[sender], SEND, False))
        self.steps += ((now_ns, process, RECEIVE, False) for process in receivers)
        self.amqtt_steps.append((now_ns, len(self._verified), AMQTT_RECEIVE + AMQTT_SEND * len(receivers), True))
        return receivers


def round_up(scale: float) -> float:
    """Round a slowdown factor up to a convenient value, such as 1, 1.25, 2.5 or 40."""
    return next((each for each in _round_scales() if each >= scale), _LARGEST_SCALE)


def _round_scales() -> Iterator[float]:
    return (float(step * 10**power) for power in range(round(math.log10(_LARGEST_SCALE))) for step in _STEPS)


def estimate_time_scale(setup: Setup, grouping: Grouping, machine: Machine, *, over_amqtt: bool = False) -> float:
    """Estimate the factor by which a run on real nodes must be slowed down for `machine` to deliver messages on time.

    The factor is at least 1, and is rounded up to a convenient value such as 2.5. Raises `RefusedWriteError`
    if the user's code writes files, because the estimate needs a trial run.
    """
    # "On time" means that the predicted 99th percentile of lateness is within `mqtt.lateness_budget_ms`.
    spreading = setup.messaging.spreading
    work = _Workload(grouping, spreading if isinstance(spreading, GossipRules) else None)
    with leaving_no_trace(CodeFiles.of(setup.scenario), shares_modules=True):
        cpu_ns, wall_ns = _sample(setup, work)
    if setup.scenario.consensus.command is not None:
        # A replica program works in its own process, while this one waits.
        cpu_ns = max(cpu_ns, round(wall_ns / machine.slowdown))
    if not work.deliveries:
        return 1.0
    if over_amqtt:
        work.steps += work.amqtt_steps
    steps = np.array(sorted(work.steps, key=lambda step: step[0]), dtype=np.float64)
    at_ns, core, delivers = steps[:, 0], steps[:, 1] % machine.cores, steps[:, 3] > 0
    # The virtual run has measured the protocol's own time, which may be anything.
    protocol_ns = cpu_ns / work.deliveries
    cost_ns = (steps[:, 2] * machine.verify_ns + delivers * protocol_ns) * machine.slowdown
    for scale in _round_scales():
        waits_ns = [
            _waits_ns(at_ns[mine] * scale, cost_ns[mine])[delivers[mine]]
            for mine in (core == each for each in range(machine.cores))
        ]
        late_ns = np.quantile(np.concatenate(waits_ns), 0.99) + WAKE_NS * machine.slowdown**2
        if late_ns / scale <= setup.scenario.mqtt.lateness_budget_ms * 1e6:
            return scale
    return _LARGEST_SCALE


def _sample(setup: Setup, work: _Workload) -> tuple[int, int]:
    """Simulate the beginning of the scenario, so that the observer `work` can record the load on each node.

    Return the CPU time and the wall time that the simulation took, in ns.
    """
    # `work` counts the verifications, so real signatures would only be paid for twice.
    compute = replace(setup.scenario.compute, signatures="modelled")
    world = replace(setup.world, scenario=replace(setup.scenario, compute=compute))
    run = assemble(world, observers=[work])
    cpu_ns, wall_ns = time.thread_time_ns(), time.perf_counter_ns()
    with watched(run.hosts, patience_s(os.environ)):
        for _ in range(_MAX_SLICES):
            if not run.clock.run(setup.config.duration_ns, _SLICE) or work.deliveries >= SAMPLE_DELIVERIES:
                break
        cpu_ns, wall_ns = time.thread_time_ns() - cpu_ns, time.perf_counter_ns() - wall_ns
        for host in run.hosts:
            host.close()
    return cpu_ns, wall_ns


def _waits_ns(at_ns: FloatArray, cost_ns: FloatArray) -> FloatArray:
    """Return how long each job waits for a single CPU core that serves jobs in order of arrival.

    `at_ns` has the jobs' arrival times, ascending, and `cost_ns` has their CPU times.
    """
    # Lindley's recursion, solved: a step waits for the work since the core was last idle.
    slack_ns = at_ns - (np.cumsum(cost_ns) - cost_ns)
    waits_ns: FloatArray = np.maximum.accumulate(slack_ns) - slack_ns
    return waits_ns


def was_late(result: Result) -> bool:
    """Return True if a run in real time is invalid for its lateness, which a larger time scale can mend."""
    lateness_ms = result.engine.lateness_ms
    return lateness_ms is not None and lateness_ms.p99 > result.scenario.mqtt.lateness_budget_ms


def scale_after_late_run(scale: float, p99_ms: float, budget_ms: float, estimate: float) -> float:
    """Recommend a larger slowdown factor for repeating a run whose messages were delivered too late.

    The run used the factor `scale`. Its messages were `p99_ms` late, and `budget_ms` was allowed. The recommendation is
    never below `estimate`, the factor predicted for this machine.
    """
    # Lateness falls at least in proportion to the scale. Far beyond the limit, it comes from a backlog, which vanishes.
    factor = min(1.25 * p99_ms / budget_ms, 4.0) if budget_ms else 4.0
    return round_up(max(estimate, scale * factor))
