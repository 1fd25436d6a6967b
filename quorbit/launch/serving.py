"""Launcher support for `quorbit serve`, which runs a chain that answers RPC requests until the user stops it.

It claims the ports, starts any ABCI applications, keeps sending the nodes their upcoming network delays, and compares
their states.
"""

import asyncio
import shutil
import socket
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import ExitStack
from copy import replace
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from quorbit.checks.state_roots import RecentExecutions
from quorbit.consensus.types import ReplicaId
from quorbit.launch.cleanup import CleanupProcess, last_exit_code, tail
from quorbit.launch.launcher_channel import LauncherChannel
from quorbit.network.arrays import UNREACHABLE
from quorbit.node.applications.abci import AbciParameters, Genesis, parse_address
from quorbit.node.applications.execution import ApplicationError
from quorbit.node.process.frame_types import Heartbeat
from quorbit.node.process.node_config import NodeConfig
from quorbit.node.rpc.settings import LOOPBACK, ClientRoute, RpcSettings
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario.application import expand_abci_placeholders
from quorbit.scenario.quantities import seconds
from quorbit.world.run_settings import Setup

LOOKAHEAD_S: Final = 30.0
"""The wall-clock time for which a node has delays in advance. They are renewed when a third of it has passed."""
COMMIT_TIMEOUT_S, COMMIT_TIMEOUT_DELTAS = 10.0, 20
"""`broadcast_tx_commit` waits for CometBFT's default time, or on a slow network for this multiple of Δ."""
NOTICE_S: Final = 0.3
"""The wall-clock time between the announcement of the end and the end, so that all nodes stop together."""


@dataclass(frozen=True)
class Serving:
    """The options of `quorbit serve`: the replicas' RPC ports, and the location of the clients."""

    ports: tuple[int, ...]
    """The RPC port of each replica."""
    location: str | None = None
    """The endpoint at which the clients are; None if their requests are not delayed."""


def claim_ports(wanted: Sequence[int]) -> tuple[int, ...]:
    """Check that the `wanted` loopback ports are free, and return them. A 0 is replaced by any free port.

    Raises ValueError for a port that cannot be used.
    """
    with ExitStack() as probes:
        ports = []
        for port in wanted:
            probe = probes.enter_context(socket.socket())
            # A port on which a recent run listened is free, although its closed connections still linger.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((LOOPBACK, port))
                probe.listen()
            except (OSError, OverflowError) as error:
                why = error.strerror if isinstance(error, OSError) else "the highest is 65535"
                raise ValueError(f"port {port} cannot be used ({why})") from None
            ports.append(probe.getsockname()[1])
    return tuple(ports)


class ServedRun:
    """The launcher's part of `quorbit serve`: a chain that answers RPC requests until the user stops it."""

    def __init__(
        self,
        setup: Setup,
        serving: Serving,
        keys: tuple[bytes, ...],
        cleanup: CleanupProcess,
        configs: Callable[..., Iterable[NodeConfig]],
    ) -> None:
        """Prepare a chain that serves RPC: build its genesis, and start the scenario's ABCI applications, if any.

        `keys` has the replicas' public keys. `configs` is a function that builds the nodes' basic configurations.
        """
        # The function is called as `configs(period_ns=…)`, and leaves out the settings for serving.
        scenario, config = setup.scenario, setup.config
        assert scenario.application is not None, "only an application can be served"
        assert config.application is not None
        self.setup = setup
        """The run's setup. After `end`, its scenario lasts as long as the run did."""
        self._config, self._configs, self._cleanup = config, configs, cleanup
        self._serving, self._scale = serving, scenario.mqtt.fixed_scale
        self._logs: dict[str, Path] = {}
        """The log file of each application that was started here, by its address, in the order of replicas."""
        self._restarted: set[int] = set()
        """The replicas whose application was restarted together with their node."""
        self.warnings: dict[str, RunWarning] = {}
        """A warning for each kind of answer of the application that has been ignored, and for each lost node."""
        self._executions, self._safe = RecentExecutions(setup.honest), True
        self._genesis = Genesis(
            chain_id="quorbit",
            unix_ns=round((scenario.start or datetime.now(UTC)).timestamp() * 1e6) * 1000,
            keys=keys,
            powers=config.committee.stakes or (1,) * len(keys),
            block_max_bytes=config.block_max_bytes,
            app_state=msgspec.json.encode(scenario.application.parameters),
        )
        self._delays = None
        if serving.location is not None:
            self._delays = setup.world.delays_between([*setup.world.delays.endpoints, serving.location])
        if scenario.application.is_external:
            parameters = msgspec.to_builtins(AbciParameters(self._start_applications(), self._genesis))
            application = replace(config.application, parameters=parameters)
            self._config = replace(config, application=application)

    def configs_at(self, now_ns: int) -> list[NodeConfig]:
        """Build each node's configuration, with the network delays of the next `LOOKAHEAD_S` seconds from `now_ns`."""
        for delays in filter(None, (self.setup.world.all_delays, self._delays)):
            delays.forget()
        lookahead_ns = round(LOOKAHEAD_S * 1e9 / self._scale)
        # A node that is late still sends messages at earlier times.
        since_ns = min(max(0, now_ns - lookahead_ns // 10), self._config.duration_ns)
        period_ns = since_ns, min(now_ns + lookahead_ns, self._config.duration_ns)
        timeout_s = max(COMMIT_TIMEOUT_S, COMMIT_TIMEOUT_DELTAS * self._config.delta_ns / 1e9 * self._scale)
        return [
            replace(
                config,
                run=self._config,
                rpc=RpcSettings(port, self._genesis, timeout_s, self._route(config.replica, *period_ns)),
            )
            for config, port in zip(self._configs(period_ns=period_ns), self._serving.ports, strict=True)
        ]

    async def renew_delays(self, channel: LauncherChannel) -> None:
        """Periodically send the nodes their upcoming network delays, until this task is cancelled."""
        while True:
            await asyncio.sleep(LOOKAHEAD_S / 3)
            # In a thread, so that the launcher can still crash nodes on schedule.
            channel.reconfigure(await asyncio.to_thread(self.configs_at, self._passed_ns(channel.start_unix_ns)))

    def inspect(self, replica: int, heartbeat: Heartbeat) -> str | None:
        """Note the warnings in a node's heartbeat. Return the chain's first safety violation, if it reveals that."""
        for kind, height in heartbeat.ignored.items():
            when = f"at height {height}" if height else "from InitChain"
            sentence = f"the application returned {kind} {when}; Quorbit ignores all such answers"
            self.warnings.setdefault(kind, RunWarning(Kind.APPLICATION, kind, sentence))
        for execution in heartbeat.executions if self._safe else ():
            if (violation := self._executions.difference(ReplicaId(replica), execution)) is not None:
                self._safe = False
                return violation
        return None

    def has_quorum_without(self, replicas: Collection[int]) -> bool:
        committee = self.setup.committee
        return committee.votes([ReplicaId(i) for i in range(committee.n) if i not in replicas]) >= committee.quorum

    def warn_of_loss(self, reason: str, lost: Collection[int], start_unix_ns: int) -> None:
        """Warn that a node is lost for `reason`. `lost` has all replicas that the chain lacks now."""
        at_s = self._passed_ns(start_unix_ns) / 1e9
        state = "goes on without a node" if self.has_quorum_without(lost) else "has no quorum left"
        sentence = f"at {at_s:.1f} s, the chain {state}: {reason}" if at_s < self.setup.scenario.duration_s else reason
        self.warnings[sentence] = RunWarning(Kind.NODE, "nodes", sentence)

    def end(self, start_unix_ns: int) -> int | None:
        """Make the run end shortly from now, and return its new end time in ns since the start.

        `start_unix_ns` is when the run began. Returns None if the run cannot give a complete result yet, because it has
        not begun or a fault is still to come.
        """
        world, now_ns = self.setup.world, self._passed_ns(start_unix_ns)
        end_s = min(round(now_ns / 1e9 + NOTICE_S / self._scale, 3), world.scenario.duration_s)
        # A scenario is invalid if a fault's window lies outside the run.
        shortest_s = max((fault.end_s or fault.begin_s + 1 for fault in world.scenario.fault), default=0.001)
        scenario = replace(world.scenario, duration_s=max(end_s, shortest_s))
        end_ns = seconds(scenario.duration_s)
        episodes = tuple(tuple(each for each in fault if each.window.begin_ns <= end_ns) for fault in world.episodes)
        self.setup = Setup(replace(world, scenario=scenario, episodes=episodes), self.setup.protocol, world)
        return end_ns if now_ns > 0 and end_s >= shortest_s else None

    def check_application_started(self, replica: int) -> None:
        """Raise `ApplicationError` if the command that runs the ABCI application of `replica` has exited by itself.

        Call this only before the chain starts. Afterwards, a command that exits is simply started again.
        """
        for number, (address, log) in enumerate(self._logs.items()):
            if number == replica and number not in self._restarted and (code := last_exit_code(log)) is not None:
                ended = f"exited with code {code}" if code >= 0 else f"was killed by signal {-code}"
                raise ApplicationError(f"application.command {ended} instead of listening at {address} for ABCI")

    def restart_applications(self, replicas: Sequence[int]) -> None:
        """Restart the ABCI applications of `replicas` after their node has died.

        Only applications that the launcher started itself are restarted.
        """
        # ABCI expects a node and its application to crash together. An application that survived between FinalizeBlock
        # and Commit would get that block again, on top of its uncommitted changes.
        self._restarted.update(replicas)
        for replica, log in enumerate(self._logs.values()):
            if replica in replicas:
                self._cleanup.restart(log)

    def application_log(self, message: str) -> str:
        """Return the end of the log of the ABCI application whose address is in the error `message`, or ""."""
        logs = [log for address, log in self._logs.items() if f"{address} " in message]
        return f"\nthe application's log ends:\n{tail(logs[0])}" if logs else ""

    def _passed_ns(self, start_unix_ns: int) -> int:
        return round((time.time_ns() - start_unix_ns) / self._scale)

    def _route(self, replica: int, since_ns: int, until_ns: int) -> ClientRoute | None:
        if self._delays is None:
            return None
        times_ns = [since_ns, *(at_ns for at_ns in self._delays.changes_ns(until_ns) if at_ns > since_ns)]
        matrices = [self._delays.at(at_ns).mean_delay_ns for at_ns in times_ns]

        def delays_ns(source: int, target: int) -> list[int | None]:
            return [None if each[source, target] == UNREACHABLE else round(each[source, target]) for each in matrices]

        return ClientRoute(self._delays.endpoints[-1], times_ns, delays_ns(-1, replica), delays_ns(replica, -1))

    def _start_applications(self) -> tuple[str, ...]:
        """Return the address of each replica's ABCI application, first starting them if the scenario gives a
        command."""
        table, n = self.setup.scenario.application, self._config.committee.n
        assert table is not None
        templates = (table.abci,) * n if isinstance(table.abci, str) else table.abci
        if templates is None:
            templates = tuple(f"tcp://{LOOPBACK}:{port}" for port in claim_ports([0] * n))
        addresses = []
        for number, template in enumerate(templates):
            folder = self._cleanup.folder.absolute() / f"application-{number}"
            values = {"number": str(number), "folder": str(folder)}
            addresses.append(address := expand_abci_placeholders(template, values))
            if table.command is not None:
                target = parse_address(address)
                values |= {"address": address, "port": "" if isinstance(target, str) else str(target[1])}
                command = [expand_abci_placeholders(word, values) for word in table.command]
                if shutil.which(command[0]) is None:
                    raise ApplicationError(f"application.command: {command[0]} is not executable, and not on PATH")
                folder.mkdir()
                self._logs[address] = folder.with_suffix(".log")
                self._cleanup.keep_running(command, self._logs[address])
        return tuple(addresses)
