"""The launcher: runs a scenario on real processes. It starts a broker and the nodes, and collects their traces."""

import asyncio
import math
import os
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorbit.atomic_files import scratch_folder
from quorbit.bounds.run_setup import setup_of
from quorbit.launch import LaunchError
from quorbit.launch.access import broker_named, by_hand_sentences, check_permissions, node_arguments, open_broker
from quorbit.launch.brokers import LOOPBACK, Amqtt, Broker
from quorbit.launch.cleanup import CleanupProcess, tail
from quorbit.launch.early_end import stop_when_finished
from quorbit.launch.failures import Failures
from quorbit.launch.grouping import MOST_ALONE_IN_REAL_TIME, Grouping, group_replicas
from quorbit.launch.interruption import Interruption
from quorbit.launch.launcher_channel import LauncherChannel, NodeStatus
from quorbit.launch.node_configs import node_configs
from quorbit.launch.node_process import LocalProcess, NodeSpec, choose_hash_seed, code_for_nodes, show_output
from quorbit.launch.nodes_result import Gathered, fold_nodes
from quorbit.launch.serving import ServedRun, Serving
from quorbit.launch.shared_contacts import refuse_shared_contacts
from quorbit.launch.silence import Stopwatch
from quorbit.launch.supervisor import NodeFailedError, NodeSupervisor
from quorbit.launch.supported_on_nodes import check_for_nodes
from quorbit.launch.time_scale import Machine, estimate_time_scale
from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import BrokerError, ignore_closed_sockets
from quorbit.network.mqtt.probe import SizeCheck
from quorbit.node.applications.abci import CONNECT_TIMEOUT_S as APPLICATION_TIMEOUT_S
from quorbit.node.contract import BreachError, ProtocolError
from quorbit.node.process.frame_types import Heartbeat, run_name
from quorbit.node.process.hosted_replica import NodeReport
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.signing import SigningKey
from quorbit.node.user_files.file_use import RefusedWriteError
from quorbit.result.model import Result
from quorbit.run_warnings import RunWarning
from quorbit.scenario import Scenario
from quorbit.scenario.merge.key_sources import with_derived
from quorbit.virtual.leader_search import find_leaders
from quorbit.virtual.reruns.sample_monitor import SampleMonitor
from quorbit.virtual.unasked_runs import describe_write
from quorbit.world.build import World
from quorbit.world.resource_estimate import check_processes
from quorbit.world.run_settings import Setup

if TYPE_CHECKING:
    from quorbit.launch.cluster import Cluster

CONNECT_TIMEOUT_S = 15.0
READY_TIMEOUT_S = 30.0
READY_TIMEOUT_S_PER_NODE = 2.0
"""Additional startup timeout per node. Each imports the user's modules itself, which may be slow."""
LEAD_S = 1.0
"""Delay between announcing the start time and starting, so that all nodes receive the announcement."""
REPORT_TIMEOUT_S = 120.0
"""Time that nodes may take to send their reports once the run is over."""
INTERRUPTED_REPORT_TIMEOUT_S = 5.0
"""Time that nodes may take to send their reports after Ctrl-C or a failure, before their stores are read."""
BY_HAND_REPORT_TIMEOUT_S = 30.0
"""The same if the user has started nodes, whose stores the launcher cannot read."""
EXIT_TIMEOUT_S = 5.0
"""Time that processes may take to exit; the cleanup process ends those that are left."""
PROGRESS_INTERVAL_S = 0.5


@dataclass(frozen=True)
class NodesProgress:
    """A progress report of a run on real node processes: the elapsed time and each node's status."""

    virtual_s: float
    """Emulated time since the start; negative before it."""
    duration_s: float
    nodes: Sequence[NodeStatus]
    blocks: Sequence[Sequence[bytes]] = ()
    """Each node's block records so far, if `Options.watched` is set. The lists keep growing."""
    warnings: Sequence[RunWarning] = ()
    """The warnings of a served chain so far. The result has them too."""


@dataclass(frozen=True)
class Options:
    """Options for a run on real processes that are not part of its scenario."""

    by_hand: frozenset[int] = frozenset()
    """Replicas whose nodes the user starts."""
    tell: Callable[[str], None] = lambda sentence: print(sentence, file=sys.stderr)
    """Callback that shows the user a warning or an instruction."""
    progress: Callable[[NodesProgress], None] | None = None
    """Callback that receives the progress about twice per second."""
    on_duration: Callable[[float], None] = lambda wall_s: None
    """Callback that receives the run's length in wall seconds, before the nodes start."""
    watched: bool = False
    """True if nodes should report their block records every second, for a live view, and not only at the end."""
    broker: Broker | BrokerAddress | None = None
    """The broker to use in place of the one that the scenario names."""
    processes: int | None = None
    """The number of node processes that share the replicas; None for the default of `group_replicas`."""
    cluster: Cluster | None = None
    """The Dask cluster on which the node processes run; None for this machine."""
    listen: str = LOOPBACK
    """The address of this machine on which a broker that the launcher starts accepts connections."""
    serving: Serving | None = None
    """If set, the nodes answer RPC requests, and Ctrl-C is the ordinary end of the run."""
    keep: Callable[[Result], None] = lambda result: None
    """Callback that receives the blocks so far as a partial result, before a served chain's `ProtocolError`."""
    restarts_killed_nodes: bool = True
    """False if a node that the user or the machine kills should end the run, because its downtime would distort it."""


def simulate_on_nodes(scenario: Scenario, world: World, options: Options | None = None) -> Result:
    """Run a scenario in real time on node processes that talk through an MQTT broker, and return the result.

    Ctrl-C ends the run early, and so does the loss of a node, a Dask worker or the broker, which `engine.failure` then
    names. The result covers the time until that moment, and has `partial` set.

    Raises `LaunchError` if the run fails before it has anything to report. Raises `ProtocolError` if the protocol
    caused the failure, and ValueError for an invalid choice of broker.
    """
    options = options or Options()
    check_for_nodes(scenario, served=options.serving is not None)
    broker = options.broker or broker_named(scenario.mqtt.broker, os.environ)
    options = replace(options, broker=broker)
    setup = setup_of(find_leaders(world), load_protocol(scenario.consensus.protocol))
    grouping = group_for(setup, options, MOST_ALONE_IN_REAL_TIME)
    refuse_shared_contacts(setup)
    if setup.scenario.mqtt.time_scale == "auto":
        scale, reason = _estimate(setup, grouping, options)
        setup = _with_time_scale(setup, scale)
        options.tell(f"time scale {scale:g}, {reason}")
    options.on_duration(setup.scenario.duration_s * setup.scenario.mqtt.fixed_scale)
    with Interruption() as interruption, scratch_folder() as folder, CleanupProcess.start(folder) as cleanup:
        run = _Run(setup, grouping, broker, options, cleanup, interruption)
        try:
            gathered = asyncio.run(run.gather())
        except* (ProtocolError, BrokerError, NodeFailedError, LaunchError) as errors:
            error = _first_error(errors.subgroup(ProtocolError) or errors)
            message = run.explain(error)
            asyncio.run(run.show_output(message))
            raise (type(error) if isinstance(error, ProtocolError) else LaunchError)(message) from None
        asyncio.run(run.show_output(run.failures.protocol_error or run.failures.reason or ""))
        if gathered is None:
            raise KeyboardInterrupt
        if not gathered.partial and run.served is None:
            gathered = replace(gathered, estimate_scale=lambda: _estimate(setup, grouping, options)[0])
        setup = setup if run.served is None else run.served.setup
        if run.served is not None:
            interruption.requested = False  # that was its ordinary end, and only a further one stops its sample blocks
        sample_monitor = SampleMonitor(lambda: interruption.requested)
        if run.failures.protocol_error is None:
            return _fold(setup, gathered, sample_monitor)
        with suppress(LaunchError, ProtocolError):  # the first error is the one to report
            if len((result := _fold(setup, gathered, sample_monitor)).blocks):
                options.keep(result)
        raise ProtocolError(run.failures.protocol_error)


def _fold(setup: Setup, gathered: Gathered, sample_monitor: SampleMonitor) -> Result:
    try:
        return fold_nodes(setup, gathered, sample_monitor)
    except BreachError as error:
        if gathered.failure is not None:  # a trace has a gap, which is not the protocol's fault
            raise LaunchError(gathered.failure) from None
        raise ProtocolError(f"protocol {setup.scenario.consensus.protocol}: a replica {error}") from None


def group_for(setup: Setup, options: Options, most_alone: int) -> Grouping:
    """Assign the replicas to node processes. Raises `ScenarioError` if the processes would not fit into memory."""
    grouping = group_replicas(
        setup.hosts,
        options.processes,
        crashing=[i for i, windows in enumerate(setup.down) if windows],
        byzantine=setup.config.faulty,
        by_hand=options.by_hand,
        cores=None if options.cluster is None else options.cluster.cores,
        most_alone=most_alone,
    )
    if options.cluster is None:
        check_processes(setup.scenario, len(grouping.groups) - len(options.by_hand))
    return grouping


def _estimate(setup: Setup, grouping: Grouping, options: Options) -> tuple[float, str]:
    """Estimate the factor by which the run must be slowed down for its node processes to keep up, and say how.

    A cluster's cores are assumed to be as fast as this machine's.
    """
    machine = Machine.measure()
    if options.cluster is not None:
        machine = replace(machine, cores=options.cluster.cores)
    try:
        scale = estimate_time_scale(setup, grouping, machine, over_amqtt=isinstance(options.broker, Amqtt))
    except RefusedWriteError as error:
        return 1.0, f"without a trial run to choose it, because {describe_write(error.path)}; --time-scale sets it"
    return scale, "chosen for this machine and its present load"


def _with_time_scale(setup: Setup, scale: float) -> Setup:
    """Return `setup` with `mqtt.time_scale` set, so that the saved scenario repeats the run at this speed."""
    scenario = setup.scenario
    scenario = with_derived(scenario, mqtt=replace(scenario.mqtt, time_scale=scale))
    return replace(setup, world=replace(setup.world, scenario=scenario))


class _Run:
    """One run on real processes. It holds the MQTT channel to the nodes, and a supervisor for each node it starts."""

    def __init__(
        self,
        setup: Setup,
        grouping: Grouping,
        broker: Broker | BrokerAddress,
        options: Options,
        cleanup: CleanupProcess,
        interruption: Interruption,
    ) -> None:
        """Prepare a run on real node processes, without starting those processes yet.

        The MQTT broker is started here, unless `broker` is the address of an external one. `grouping` says which
        replicas share a process.
        """
        self._began_s = time.perf_counter()
        self._setup, self._config = setup, setup.config
        self._options = options
        self._cluster = cluster = options.cluster
        self._cleanup = cleanup
        self._interruption = interruption
        self._n = setup.hosts
        self._time_scale = setup.scenario.mqtt.fixed_scale
        self._down = setup.down
        self._stopped_unix_ns = math.inf
        """The time at which the run was stopped early, if it was."""
        self._unsent: dict[int, int] = {}
        """The value of `Gathered.unsent`."""
        self._is_external = isinstance(broker, BrokerAddress)
        self._broker_warning = "" if isinstance(broker, BrokerAddress) else broker.warning
        key, keys = SigningKey.generate(), [SigningKey.generate() for _ in range(self._n)]
        run = run_name(key.public)
        self._members = tuple(each.public for each in keys)
        self._grouping = grouping
        self._access = open_broker(broker, run, self._grouping.groups, cleanup, options.listen)
        configs = partial(
            node_configs,
            setup,
            self._members,
            self._time_scale,
            self._grouping.simulated,
            watched=options.watched,
            external_broker=self._is_external,
        )
        serving = options.serving
        self.served = None if serving is None else ServedRun(setup, serving, self._members, cleanup, configs)
        first_configs = list(configs()) if self.served is None else self.served.configs_at(0)
        self._channel = LauncherChannel(self._access.launcher, run, key, first_configs)
        self._channel.on_heartbeat = self._inspect
        self.failures = Failures(self._channel, self.served, options.tell)
        self._by_hand: dict[int, list[str]] = {}
        """The arguments of `quorbit node` for each replica that the user starts."""
        self._nodes: dict[tuple[int, ...], NodeSupervisor] = {}
        self._supervisors: dict[int, NodeSupervisor] = {}
        """The supervisor of each replica's node, unless the user starts that node."""
        code = code_for_nodes(setup.scenario)
        for group, address in zip(self._grouping.groups, self._access.nodes, strict=True):
            hash_seed = choose_hash_seed(len(self._nodes), repeatable=False)
            spec = NodeSpec(run, {i: keys[i] for i in group}, address, not self._is_external, hash_seed)
            if spec.number in options.by_hand:
                self._by_hand[spec.number] = node_arguments(cleanup.folder, run, spec.keys, address)
                continue
            process = LocalProcess(spec, cleanup, code) if cluster is None else cluster.place(spec)
            self._nodes[group] = supervisor = NodeSupervisor(
                spec.number, process, partial(self._have_reported, group), restarts_killed=options.restarts_killed_nodes
            )
            self._supervisors |= dict.fromkeys(group, supervisor)
            if self.served is not None:
                supervisor.before_restart = partial(self.served.restart_applications, group)

    def explain(self, error: BaseException) -> str:
        """Return the message of the error that ended the run.

        If the message names an ABCI application, the end of that application's log is appended.
        """
        message = str(error)
        return message if self.served is None else message + self.served.application_log(message)

    async def show_output(self, reported: str = "") -> None:
        """Show what the nodes have printed, apart from the error message `reported` and the warnings so far."""
        reported = "\n".join((reported, *self._warnings))
        for node in self._nodes.values():
            show_output(node.number, await node.process.read_log(complete=True), self._options.tell, reported)

    @property
    def _warnings(self) -> list[RunWarning]:
        return [] if self.served is None else list(self.served.warnings.values())

    def _inspect(self, replica: int, heartbeat: Heartbeat) -> None:
        if (supervisor := self._supervisors.get(replica)) is not None:
            supervisor.failed_starts = 0
            if heartbeat.crashed_ns is not None:
                supervisor.crash(heartbeat.crashed_ns)
        if self.served is not None and (violation := self.served.inspect(replica, heartbeat)) is not None:
            self._channel.halt(violation)
            self._options.tell(
                f"safety check failed: {violation}\nthe nodes confirm nothing more; Ctrl-C ends the chain"
            )

    def _have_reported(self, replicas: Sequence[int]) -> bool:
        return all(map(self._channel.has_report, replicas))

    async def gather(self) -> Gathered | None:
        """Start the nodes, and return their reports at the end; None if the user interrupts before the run begins."""
        channel, cluster = self._channel, self._cluster
        asyncio.get_running_loop().set_exception_handler(ignore_closed_sockets)
        async with asyncio.TaskGroup() as group:
            connection = self.failures.catch(channel.link.run())
            background = [group.create_task(connection), group.create_task(self._show_progress())]
            if not await self._until_connected():
                for task in background:
                    task.cancel()
                return None
            if self._is_external:
                await check_permissions(self._access, channel.run, CONNECT_TIMEOUT_S, for_nodes=bool(self._nodes))
                background.append(group.create_task(self.failures.catch(SizeCheck(channel.link).repeat())))
            if cluster is not None:
                await cluster.prepare(self._access.launcher)
            for sentence in by_hand_sentences(self._by_hand):
                self._options.tell(sentence)
            nodes = [
                group.create_task(self.failures.catch(each.run(), replicas)) for replicas, each in self._nodes.items()
            ]
            complete = await self._until_reported(group, background)
            for supervisor in self._nodes.values():
                supervisor.released = True
                if not channel.start_unix_ns:
                    supervisor.terminate()
            if nodes:
                await asyncio.wait(nodes, timeout=EXIT_TIMEOUT_S)
            await channel.clear()
            for task in (*background, *nodes):
                task.cancel()
        if not channel.start_unix_ns:
            if cluster is not None and cluster.loss:
                raise LaunchError(f"{cluster.loss} before the run began")
            return None
        if cluster is None:
            return self._gathered(partial=not complete)
        if not complete:
            self.failures.reason = self.failures.reason or cluster.loss
        return replace(self._gathered(partial=not complete), workers=await cluster.report(complete=complete))

    def _gathered(self, *, partial: bool) -> Gathered:
        channel, supervisors = self._channel, [self._supervisors.get(i) for i in range(self._n)]
        return Gathered(
            broker=self._access.name,
            run=channel.run,
            members=self._members,
            start_unix_ns=channel.start_unix_ns,
            partial=partial,
            wall_s=time.perf_counter() - self._began_s,
            collections=channel.collections,
            deaths_ns=[[death.at_ns for death in each.unplanned] if each else [] for each in supervisors],
            executed_ns=[self._executed_crashes_ns(i) for i in range(self._n)],
            windows_down=self._down,
            refused=channel.refused,
            outages=list(channel.link.outages),
            grouping=self._grouping,
            warnings=self._warnings,
            unplanned=[*each.unplanned for each in self._nodes.values()],
            pauses=self.failures.pauses,
            failure=self.failures.reason,
            unsent=self._unsent,
            served=self.served is not None,
            kills=sum(each.restarts - len(each.unplanned) for each in self._nodes.values()),
        )

    def _executed_crashes_ns(self, replica: int) -> list[int]:
        """Return the planned times of the crashes of `replica` that have been carried out."""
        stopped_ns = max(0, (self._stopped_unix_ns - self._channel.start_unix_ns) / self._time_scale)
        return [at_ns for at_ns, _ in self._down[replica] if at_ns <= min(stopped_ns, self._config.duration_ns)]

    async def _until_connected(self) -> bool:
        """Wait for the broker, and subscribe. Returns False if the user interrupts."""
        link, log = self._channel.link, self._cleanup.log
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                while not link.connected.is_set():
                    if self._interruption.requested:
                        return False
                    await asyncio.sleep(0.02)
                await self._channel.subscribe()
                return True
        except TimeoutError:
            end = f"; its log ends:\n{tail(log)}" if log.exists() else ""
            sentence = f"the broker does not answer within {CONNECT_TIMEOUT_S:g} s: {link.trouble}{end}"
            raise LaunchError(sentence) from None

    async def _until_reported(self, group: asyncio.TaskGroup, background: list[asyncio.Task[None]]) -> bool:
        """Start the run once all nodes are ready, and wait for their reports. Returns False if it was cut short.

        Background tasks, which watch the nodes, are started in the task `group` and appended to `background`.
        """
        channel = self._channel
        timeout_s = READY_TIMEOUT_S + READY_TIMEOUT_S_PER_NODE * len(self._grouping.groups)
        timeout_s += 0 if self.served is None else APPLICATION_TIMEOUT_S
        if not await self._until_all(self._is_ready, "get ready", timeout_s):
            channel.stop()
            return False
        start_unix_ns = time.time_ns() + round(LEAD_S * 1e9)
        channel.start(start_unix_ns, copied=self._by_hand)
        for replicas in self._grouping.groups:
            process = self._nodes[replicas].process if replicas in self._nodes else None
            background.append(group.create_task(self.failures.watch(replicas, process)))
            if process is not None:
                background.append(group.create_task(self.failures.note_pauses(replicas, process)))
        if self.served is not None:
            background.append(group.create_task(self.served.renew_delays(channel)))
        if self._setup.facts.chainless:
            background.append(group.create_task(stop_when_finished(self._setup, channel)))
        lasts_s = LEAD_S + self._config.duration_ns * self._time_scale / 1e9
        try:
            ended = await self._until_all(self._reported_or_lost, "send their traces", lasts_s + REPORT_TIMEOUT_S)
        except LaunchError as error:
            self.failures.end_run("; ".join(filter(None, (str(error), self._broker_warning))))
            ended = False
        if ended and self.failures.reason is None and self._have_reported(range(self._n)):
            return True
        if not ended or self._has_failed:
            ended = await self._stop_early()
        for replicas in () if self._has_failed else self._grouping.groups:
            self.failures.note_last_pause(replicas)
        await self._read_missing_reports()
        return ended and not self._has_failed

    @property
    def _has_failed(self) -> bool:
        return self.failures.reason is not None or (self._cluster is not None and self._cluster.loss is not None)

    async def _stop_early(self) -> bool:
        """Stop the nodes, and wait briefly for their reports. Returns True at the ordinary end of a served chain."""
        self._stopped_unix_ns = time.time_ns()
        self.failures.stopping = True
        end_ns = None if self.served is None else self.served.end(self._channel.start_unix_ns)
        self._channel.stop(end_ns)
        with suppress(LaunchError):
            timeout_s = BY_HAND_REPORT_TIMEOUT_S if self._by_hand else INTERRUPTED_REPORT_TIMEOUT_S
            await self._until_all(self._reported_or_lost, "send their traces", timeout_s, interruptible=False)
        return end_ns is not None

    def _is_ready(self, replica: int) -> bool:
        """Return True if the node of `replica` can start. Raises `ProtocolError` if its ABCI application has exited."""
        if self.served is not None:
            self.served.check_application_started(replica)
        return self._channel.nodes[replica].ready

    def _reported_or_lost(self, replica: int) -> bool:
        if self._channel.has_report(replica) or self.failures.is_lost(replica):
            return True
        return self._cluster is not None and self._cluster.is_lost(replica)

    async def _until_all(
        self, done: Callable[[int], bool], what: str, timeout_s: float, *, interruptible: bool = True
    ) -> bool:
        """Wait until `done(replica)` is true for every replica. Returns False if the wait was interrupted.

        Raises `LaunchError` after `timeout_s`. `what` names the awaited action for that error, such as "get ready".
        """
        # If `interruptible` is set, Ctrl-C and a failure interrupt the wait.
        stopwatch, told = Stopwatch(), False
        while late := [i for i in range(self._n) if not done(i)]:
            if interruptible and (self._interruption.requested or self._has_failed):
                return False
            if stopwatch.read_s() > timeout_s and not told:
                ours = [i for i in late if i in self._supervisors]
                names = ", ".join(map(str, ours or late))
                if ours or not interruptible:
                    raise LaunchError(f"nodes {names} did not {what} within {timeout_s:.0f} s{self._channel.refusals}")
                # Nodes that the user starts manually have no timeout while the wait is interruptible.
                self._options.tell(f"waiting for nodes {names}, which are started by hand; Ctrl-C ends it")
                told = True
            await asyncio.sleep(0.05)
        return True

    async def _read_missing_reports(self) -> None:
        """Take the reports that nodes failed to send from their stores, or from the copies of nodes started by hand.

        Raises `LaunchError` if a store cannot be read.
        """
        channel = self._channel
        self._unsent = {i: channel.heard_unix_ns[i] for i in range(self._n) if not channel.has_report(i)}
        for i in self._unsent:
            report: NodeReport | None = channel.collections[i].copy
            if (supervisor := self._supervisors.get(i)) is not None:
                supervisor.released = True
                supervisor.kill()
                while supervisor.process.pid is not None:
                    await asyncio.sleep(0.02)
                report = await supervisor.process.read_report(i)
            if report is None:
                raise LaunchError(self.failures.reason or f"node {i} sent no trace, and its store cannot be read")
            channel.add_report(i, report)

    async def _show_progress(self) -> None:
        channel, duration_s = self._channel, self._config.duration_ns / 1e9
        while self._options.progress is not None:
            since_start_s = (time.time_ns() - channel.start_unix_ns) / 1e9 if channel.start_unix_ns else -LEAD_S
            nodes = list(channel.nodes)
            for i, supervisor in self._supervisors.items():
                nodes[i] = replace(nodes[i], pid=supervisor.process.pid, restarts=supervisor.restarts)
            virtual_s = min(since_start_s / self._time_scale, duration_s)
            with suppress(OSError):  # a terminal is closed before its SIGHUP arrives
                self._options.progress(NodesProgress(virtual_s, duration_s, nodes, channel.blocks, self._warnings))
            await asyncio.sleep(PROGRESS_INTERVAL_S)


def _first_error(errors: BaseExceptionGroup[BaseException]) -> BaseException:
    error: BaseException = errors
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
