"""Builds the result of a run on real processes, with the observers, checks and metrics that simulations use."""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import replace
from dataclasses import dataclass, field

import msgspec
import numpy as np

from quorbit.checks.observers import Watch, watch_run
from quorbit.consensus.epochs.messages import wire_messages
from quorbit.consensus.types import ReplicaId
from quorbit.launch import LaunchError
from quorbit.launch.brokers import Amqtt
from quorbit.launch.client_traffic import client_traffic
from quorbit.launch.collect import ReportAssembler, cut_trace, downtimes, replay, undelivered, with_stops
from quorbit.launch.deaths import Death, Pause, death_warnings, pause_warnings
from quorbit.launch.early_end import find_end_ns
from quorbit.launch.grouping import Grouping
from quorbit.launch.shared_contacts import count_early_arrivals
from quorbit.launch.time_scale import scale_after_late_run
from quorbit.launch.worker_report import WorkerReport, worker_warnings
from quorbit.network.arrays import IntArray
from quorbit.network.bus import Directions
from quorbit.network.delivery.channel_stack import channels
from quorbit.network.delivery.early_arrivals import EarlyArrivals
from quorbit.network.delivery.forwarding import UNDER_WAY
from quorbit.network.delivery.meter import Meter
from quorbit.network.traffic_statistics import NetworkUsage, RouteCounter, with_endpoint_bytes
from quorbit.node.contract import format_seconds
from quorbit.node.keys import Ed25519, Modelled, Notary, SignatureScheme
from quorbit.node.process.frame_types import UNDECODABLE
from quorbit.node.process.lifecycle import HEARTBEAT_S
from quorbit.node.process.node_counters import Lateness, NodeCounters, total
from quorbit.node.process.shared_parts import domain
from quorbit.node.process.trace_log import (
    CopiesRecord,
    DeliveredRecord,
    RestartedRecord,
    SharedRecord,
    StoppedRecord,
    TraceRecord,
    TransactionRecord,
    record_decoder,
)
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.random_streams import seed_bytes
from quorbit.node.trace_observers import Observer, Trace
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.transactions.mempool import Pool
from quorbit.node.user_files.opened_files import note_opened
from quorbit.node.wire import Envelope
from quorbit.result.build_result import build_result
from quorbit.result.engine_report import EngineReport
from quorbit.result.model import Result
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario import Mqtt
from quorbit.scenario.features import Feature
from quorbit.scenario.files.code_files import own_sources
from quorbit.time_units import three_digits
from quorbit.virtual.reruns.sample_monitor import UNMONITORED, SampleMonitor
from quorbit.virtual.reruns.stale_estimates import with_predicted_losses
from quorbit.world.fault_effects import fault_effects
from quorbit.world.fault_windows import merge_intervals
from quorbit.world.load_takers import LoadTakers
from quorbit.world.run_settings import Setup

MIN_SLOW_HANDLERS = 3
UNSAVED_S = 1.5 * HEARTBEAT_S
"""The greatest age, in wall time, of a delivery that is not yet in its node's store. Nodes save at every heartbeat."""
_encode = msgspec.msgpack.Encoder().encode


@dataclass(frozen=True)
class Gathered:
    """The reports and process history that the launcher has collected by the end of a run on real nodes."""

    broker: str
    run: str
    members: Sequence[bytes]
    start_unix_ns: int
    partial: bool
    wall_s: float
    collections: Sequence[ReportAssembler]
    deaths_ns: Sequence[Sequence[int]]
    """Unix times at which each node was found dead, although the scenario had not crashed it."""
    executed_ns: Sequence[Sequence[int]]
    """For each node, the planned times of the crashes that were actually carried out, in ns after the start."""
    windows_down: Sequence[Sequence[tuple[int, int | None]]]
    """For each node, the (begin, end) of each downtime that the scenario plans, in ns after the start."""
    refused: Mapping[str, int]
    """Frames that the launcher dropped, by reason."""
    outages: Sequence[tuple[int, int]]
    """The (begin, end) Unix times of each period in which the launcher was disconnected from the broker."""
    grouping: Grouping
    estimate_scale: Callable[[], float] = lambda: 1.0
    """Function that estimates the time scale that the run needs. It is called only for a run that was too late."""
    workers: Sequence[WorkerReport] = ()
    """The Dask workers on which nodes ran; empty for a run on one machine."""
    warnings: Sequence[RunWarning] = ()
    unplanned: Sequence[Death] = ()
    """The deaths of the launcher's nodes that the scenario did not cause, with their Unix times."""
    pauses: Sequence[Pause] = ()
    failure: str | None = None
    """How a node, a worker or the broker has ended the run, if one has."""
    unsent: Mapping[int, int] = field(default_factory=dict)
    """For each replica whose report comes from its store or from a copy, the Unix time at which it was last heard."""
    served: bool = False
    kills: int = 0
    """The number of processes that were killed for planned crashes."""


class _CountTraffic(Observer):
    """Adds each sent message to the traffic of the links on its route, and of its sender and receivers."""

    def __init__(self, counter: RouteCounter, n: int, endpoints: int) -> None:
        self._n = n
        self._meter = Meter(endpoints)
        self._counter = counter
        self._directions = Directions(n)

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        if envelope.targets is None:
            self._count(envelope.sender, envelope.to, envelope.size_bytes, due_ns, now_ns)
        else:
            self._add(envelope.sender, envelope.targets, due_ns, envelope.size_bytes, now_ns)

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        self._count(source, target, size_bytes, due_ns, now_ns)

    def count_copies(self, sender: int, record: CopiesRecord) -> None:
        """Count the copies of a gossiped message that `sender` has sent."""
        self._add(sender, np.array(record.targets), np.array(record.due_ns), record.size_bytes, record.now_ns)

    def usage(self) -> NetworkUsage:
        return with_endpoint_bytes(self._counter.usage(), self._meter, self._n)

    def _add(self, source: int, targets: IntArray, due_ns: IntArray, size_bytes: int, now_ns: int) -> None:
        self._counter.replay(source, targets, due_ns, size_bytes, now_ns)
        self._meter.send(source, size_bytes * len(targets), now_ns)
        self._meter.came_together[targets] += size_bytes * (due_ns >= 0)

    def _count(self, source: int, target: int | None, size_bytes: int, due_ns: IntArray, now_ns: int) -> None:
        # A gossiped broadcast has no due times: its copies are counted instead.
        if UNDER_WAY not in due_ns[:1]:
            self._add(source, self._directions.targets(source, target), due_ns, size_bytes, now_ns)


def fold_nodes(setup: Setup, gathered: Gathered, sample_monitor: SampleMonitor = UNMONITORED) -> Result:
    """Merge the nodes' traces, run the observers and checks on them, and build the run's result."""
    config, mqtt = setup.config, setup.scenario.mqtt

    def emulated_ns(unix_ns: int) -> int:
        return round((unix_ns - gathered.start_unix_ns) / mqtt.fixed_scale)

    traces = _decode_traces(setup, gathered, emulated_ns)
    reached_ns = config.duration_ns
    if (end_ns := find_end_ns(setup, traces)) is not None:  # the nodes went on until they heard of it
        reached_ns, (gathered, traces) = end_ns, _cut(gathered, traces, end_ns)
    deaths = list(_unplanned_deaths(gathered, traces, emulated_ns, reached_ns))
    gathered, traces = _without_gaps(gathered, traces, emulated_ns, reached_ns)
    planned, setup = setup, replace(setup, observed_down=[tuple(downtimes(each)) for each in traces.values()])
    if gathered.partial:
        reached_ns = min(reached_ns, max((records[-1].now_ns for records in traces.values() if records), default=0))
    clients = client_traffic(setup, traces, reached_ns)
    mempool: Pool = config.mempool(setup.facts, LoadTakers(planned).at) if clients is None else clients.lanes
    watch, usage, early = _observe(setup, gathered, mempool, traces if clients is None else traces | clients.traces)
    accounts = [total(collection.accounts()) for collection in gathered.collections]
    counters = total(accounts if clients is None else [*accounts, clients.counters])
    note_opened(own_sources(setup.scenario), counters.opened)
    unsaved_ns = round(UNSAVED_S * 1e9 / mqtt.fixed_scale) if gathered.unsent else 0
    missed = undelivered(traces, reached_ns - unsaved_ns)
    down = missed.down + (0 if clients is None else clients.down)
    lateness = _lateness(traces)
    outages = list(_outages_s([*gathered.outages, *counters.outages], emulated_ns, reached_ns))
    result = build_result(
        setup,
        watch,
        mempool,
        EngineReport(
            bus="mqtt",
            reached_ns=reached_ns,
            partial=gathered.partial,
            wall_s=gathered.wall_s,
            cpu_s=counters.cpu_s,
            peak_rss_mb=counters.peak_rss_mb,
            deliveries=lateness.count + down + (0 if clients is None else clients.delivered),
            verifications=counters.verifications,
            work=[each.work for each in accounts],
            receiver_down=down + counters.lost_in_queue,
            carried=replace(
                usage,
                transport=counters.transport if config.conditions.transport else None,
                gossip=counters.gossip if Feature.GOSSIP in setup.features else None,
            ),
            effects=fault_effects(setup.world, counters.affected, gathered.executed_ns, reached_ns),
            more=_engine_report(mqtt, gathered, counters, outages, lateness, missed.missing, early),
            warnings=[
                *_failure_warnings(gathered, counters, reached_ns),
                *gathered.warnings,
                *deaths,
                *pause_warnings(gathered.pauses, emulated_ns),
                *_late_starts(traces, gathered.windows_down),
                *simulated_crashes(gathered.grouping),
                *_slow_handlers(mqtt, counters, _count_rounds(setup, watch, lateness)),
                *worker_warnings(gathered.workers, mqtt.lateness_budget_ms * 1e6 * mqtt.fixed_scale),
            ],
            records=list(_kept_records(traces)),
        ),
    )
    return with_predicted_losses(result, planned, sample_monitor)


def _outages_s(
    outages: Sequence[tuple[int, int]], emulated_ns: Callable[[int], int], reached_ns: int
) -> Iterator[tuple[float, float]]:
    """Yield those parts of the `outages`, which have Unix times, that lie within the run."""
    for begin_unix_ns, end_unix_ns in outages:
        begin_ns, end_ns = max(0, emulated_ns(begin_unix_ns)), min(emulated_ns(end_unix_ns), reached_ns)
        if begin_ns < end_ns:
            yield begin_ns / 1e9, end_ns / 1e9


def _observe(
    setup: Setup, gathered: Gathered, mempool: Pool, traces: Mapping[ReplicaId, Sequence[TraceRecord]]
) -> tuple[Watch, NetworkUsage, EarlyArrivals]:
    """Replay the event logs of a run on real nodes (`traces`) through the usual checks and metrics.

    Return the observers that saw the events, the network traffic counts, and the messages that came too early.
    """
    config, network, n = setup.config, setup.world.network, setup.hosts
    scheme: SignatureScheme = Modelled(n, seed_bytes(config.seed, "keys"))
    if config.signatures == "ed25519":
        scheme = Ed25519({}, gathered.members)
    watch = watch_run(setup, mempool, Notary(scheme, domain(gathered.run)))
    channel = channels(config.conditions, network.delays, config.rng).channel
    counter, early = network.counter(channel), count_early_arrivals(setup, channel)
    traffic = _CountTraffic(counter, n, len(network.delays.endpoints))
    observers = [*watch.observers(), *([mempool] if isinstance(mempool, Observer) else []), traffic]
    replay(traces, Trace(observers), traffic.count_copies, mempool if isinstance(mempool, Lanes) else None)
    return watch, traffic.usage(), early


def _decode_traces(
    setup: Setup, gathered: Gathered, emulated_ns: Callable[[int], int]
) -> dict[ReplicaId, list[TraceRecord]]:
    """Decode each replica's event log, and insert a record for each of its crashes.

    `emulated_ns` is a function that converts a Unix time to a time in the run.
    """
    decode, end_ns = record_decoder(setup.config.wire_messages(setup.protocol)), setup.config.duration_ns
    traces = {}
    for i in range(setup.hosts):
        try:
            records = gathered.collections[i].records(decode)
        except UNDECODABLE as error:
            raise LaunchError(f"the report of node {i} cannot be read: {error}") from None
        stops = [at_ns for death in gathered.deaths_ns[i] if 0 < (at_ns := emulated_ns(death)) < end_ns]
        traces[ReplicaId(i)] = with_stops(records, [*stops, *gathered.executed_ns[i]])
    return traces


def _without_gaps(
    gathered: Gathered, traces: dict[ReplicaId, list[TraceRecord]], emulated_ns: Callable[[int], int], duration_ns: int
) -> tuple[Gathered, dict[ReplicaId, list[TraceRecord]]]:
    """Account for the traces that end early, because their nodes could not send a report.

    A served chain has gone on without such a replica, which counts as down. Any other run is cut at the last time for
    which all traces are complete. Raises `LaunchError` if nothing is left.
    """
    saved_ns = {}
    for i in map(ReplicaId, gathered.unsent):
        last_ns = max((record.now_ns for record in traces[i]), default=0)
        saved_ns[i] = max(last_ns, total(gathered.collections[i].accounts()).saved_ns)
    if gathered.served or not saved_ns:
        stopped = {i: [*traces[i], StoppedRecord(at_ns)] for i, at_ns in saved_ns.items() if at_ns < duration_ns}
        return gathered, traces | stopped
    # Later events may refer to proposals that are in no trace. A node that has lost the broker goes on saving.
    end_ns = min(*saved_ns.values(), emulated_ns(min(gathered.unsent.values()) + round(HEARTBEAT_S * 1e9)))
    if end_ns <= 0:
        raise LaunchError(gathered.failure or f"node {min(saved_ns)} sent no trace: there is nothing to report")
    return _cut(gathered, traces, end_ns)


def _cut(
    gathered: Gathered, traces: dict[ReplicaId, list[TraceRecord]], end_ns: int
) -> tuple[Gathered, dict[ReplicaId, list[TraceRecord]]]:
    executed_ns = [[at_ns for at_ns in each if at_ns <= end_ns] for each in gathered.executed_ns]
    return replace(gathered, executed_ns=executed_ns), {i: cut_trace(each, end_ns) for i, each in traces.items()}


def failure_warning(reached_ns: int, failure: str) -> RunWarning:
    return RunWarning(Kind.FAILURE, "nodes", f"the run ended at {format_seconds(reached_ns)} s, because {failure}")


def _failure_warnings(gathered: Gathered, counters: NodeCounters, reached_ns: int) -> Iterator[RunWarning]:
    if gathered.failure is None:
        return
    failure = gathered.failure
    if not gathered.served and (counters.work.busy_ns or any(counters.affected.values())):
        failure += "; the totals of CPU work and of fault effects include later events"
    yield failure_warning(round(reached_ns, -6), failure)


def _unplanned_deaths(
    gathered: Gathered,
    traces: Mapping[ReplicaId, Sequence[TraceRecord]],
    emulated_ns: Callable[[int], int],
    duration_ns: int,
) -> Iterator[RunWarning]:
    """Return the warnings about nodes that died during the run, although the scenario did not crash them."""
    down = [list(downtimes(records)) for records in traces.values()]
    deaths = [death._replace(at_ns=emulated_ns(death.at_ns)) for death in gathered.unplanned]
    for node, *_ in gathered.grouping.groups:
        if not gathered.deaths_ns[node] and not gathered.windows_down[node]:  # only the trace shows deaths by hand
            deaths += (Death(node, stopped_ns, None) for stopped_ns, _ in down[node])
    return death_warnings([death for death in deaths if 0 < death.at_ns < duration_ns], down, gathered.grouping.groups)


def simulated_crashes(grouping: Grouping) -> Iterator[RunWarning]:
    """Yield a warning if some replicas' crashes were only simulated, instead of killing their processes."""
    if grouping.simulated:
        yield RunWarning(
            Kind.NODE,
            "nodes",
            f"the crashes of {len(grouping.simulated)} replicas were simulated inside their processes, as in virtual "
            f"time, and not by SIGKILL: --processes {sum(map(len, grouping.groups))} gives each a process to kill",
        )


def _slow_handlers(mqtt: Mqtt, counters: NodeCounters, blocks: int) -> Iterator[RunWarning]:
    """Yield a warning if the model's clock hid slow handlers, and too often for hiccups of the machine."""
    if mqtt.clock != "wall" and counters.slow_handlers >= max(MIN_SLOW_HANDLERS, blocks / 2):
        excess = three_digits(counters.slow_handlers_ns / counters.slow_handlers / 1e6)
        yield RunWarning(
            Kind.NOT_MEASURED,
            "compute",
            f"{counters.slow_handlers:,} calls of the protocol's handlers took on average {excess} ms longer than "
            "[compute] allows, and the reported times leave that out: measure it with --clock wall",
        )


def _count_rounds(setup: Setup, watch: Watch, lateness: Lateness) -> int:
    """Return the number of blocks or, without a chain, the mean number of messages that a replica got."""
    return lateness.count // setup.hosts if setup.facts.chainless else len(watch.block_log.blocks)


def _kept_records(traces: Mapping[ReplicaId, Sequence[TraceRecord]]) -> Iterator[tuple[int, bytes]]:
    """Yield (replica, encoded event) for each event to save in the result's table `records`.

    A real-time run cannot be repeated exactly, so these events are kept for later replay.
    """
    # Events that observers cannot receive are left out.
    for replica, records in traces.items():
        for record in records:
            if not isinstance(record, DeliveredRecord | CopiesRecord | SharedRecord | TransactionRecord):
                yield replica, _encode(record)


def replay_result(result: Result, observers: Sequence[Observer]) -> None:
    """Replay to `observers` the events that a run on real nodes saved in the table `records` of its `result`."""
    membership = result.sky.membership if result.epochs or result.followers else None
    messages = wire_messages(load_protocol(result.scenario.consensus.protocol).messages, membership)
    decode = record_decoder(messages, StoppedRecord)
    traces: dict[ReplicaId, list[TraceRecord]] = {ReplicaId(i): [] for i in range(len(result.replicas))}
    for replica, record in zip(*(result.records[name].to_pylist() for name in ("replica", "record")), strict=True):
        traces[replica].append(decode(record))
    replay(traces, Trace(observers))


def _lateness(traces: Mapping[ReplicaId, Sequence[TraceRecord]]) -> Lateness:
    """Collect, over all nodes, how long after its due time each message was delivered."""
    lateness = Lateness()
    for records in traces.values():
        for record in records:
            if isinstance(record, DeliveredRecord):
                for lateness_us in record.lateness_us:
                    lateness.add(lateness_us)
    return lateness


def _late_starts(
    traces: Mapping[ReplicaId, Sequence[TraceRecord]], windows_down: Sequence[Sequence[tuple[int, int | None]]]
) -> Iterator[RunWarning]:
    """Yield a warning for each restart of a node that came later than the scenario planned."""
    for replica, records in traces.items():
        restarts_ns = [record.now_ns for record in records if isinstance(record, RestartedRecord)]
        for begin_ns, end_ns in windows_down[replica]:
            after_ns = [at_ns for at_ns in restarts_ns if at_ns > begin_ns]
            if end_ns is not None and after_ns and min(after_ns) > end_ns:
                yield RunWarning(
                    Kind.NODE,
                    f"node {replica}",
                    f"node {replica} was to be back at {end_ns / 1e9:g} s and was at {min(after_ns) / 1e9:.3f} s: "
                    "a process takes time to start; a larger mqtt.time_scale gives it more",
                )


def _engine_report(
    mqtt: Mqtt,
    gathered: Gathered,
    counters: NodeCounters,
    outages: Sequence[tuple[float, float]],
    lateness: Lateness,
    missing: int,
    early: EarlyArrivals,
) -> dict[str, object]:
    """Build the result entries that only runs on real nodes have, such as broker outages and delivery delays.

    `missing` is the number of messages that never arrived.
    """
    shares = (("p50", 0.5), ("p99", 0.99), ("max", 1.0))
    lateness_ms = {name: lateness.at(share, missing) / 1e3 for name, share in shares}
    p99_ms, budget_ms, invalid = lateness_ms["p99"], mqtt.lateness_budget_ms, early.problem
    if invalid is None and p99_ms > budget_ms:
        scale = scale_after_late_run(mqtt.fixed_scale, p99_ms, budget_ms, gathered.estimate_scale())
        invalid = too_late(p99_ms, budget_ms, gathered.broker, scale)
    refused = Counter(counters.refused) + Counter(gathered.refused)
    return {
        "name": "nodes",
        "broker": gathered.broker,
        "clock": mqtt.clock or "model",
        "time_scale": mqtt.fixed_scale,
        "lateness_ms": lateness_ms,
        "invalid": invalid,
        "undelivered": missing,
        "frames_refused": dict(sorted(refused.items())),
        "frames_resent": counters.resent,
        "broker_outages_s": [[round(begin_s, 3), round(end_s, 3)] for begin_s, end_s in merge_intervals(outages)],
        "node_deaths": gathered.kills + sum(len(gathered.deaths_ns[group[0]]) for group in gathered.grouping.groups),
        "failure": gathered.failure,
        "workers": [worker.metrics() for worker in gathered.workers] or None,
    }


def too_late(p99_ms: float, budget_ms: float, broker: str, scale: float) -> str:
    """Return an error message with remedies for a run whose messages were delivered too late.

    `p99_ms` is the 99th percentile of how late the messages were, and `budget_ms` is the highest acceptable value.
    `scale` is the slowdown factor to recommend.
    """
    other = f"; {Amqtt.warning}" if broker == Amqtt.name else ""
    found = (
        f"messages were up to {p99_ms:g} ms late (p99)"
        if math.isfinite(p99_ms)
        else "over 1 % of messages never arrived"
    )
    return (
        f"{found}; the limit on lateness is {budget_ms:g} ms (mqtt.lateness_budget_ms): "
        f"use fewer replicas, a machine with more cores, or a larger mqtt.time_scale "
        f"(--set mqtt.time_scale={scale:g} should do){other}"
    )
