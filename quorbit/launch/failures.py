"""Decides what the loss of a node or of the broker means for a run in real time that has begun.

A run ends with a partial result. A served chain goes on without a silent node, and without one that has ended for good
if the others have a quorum.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Sequence

from quorbit.launch.deaths import Pause, name_node
from quorbit.launch.launcher_channel import SILENT_S, LauncherChannel
from quorbit.launch.node_process import NodeProcess
from quorbit.launch.serving import ServedRun
from quorbit.launch.silence import BY_HAND_FACTOR, SilenceWatch, describe_silence, silence_limit_s
from quorbit.launch.supervisor import NodeFailedError
from quorbit.network.mqtt.connection import BrokerError
from quorbit.node.contract import ProtocolError
from quorbit.node.handler_timeout import patience_s


class Failures:
    """Records the failure that ends a run, and the replicas whose reports the launcher need not wait for."""

    def __init__(self, channel: LauncherChannel, served: ServedRun | None, tell: Callable[[str], None]) -> None:
        self.reason: str | None = None
        """The first failure that ends the run, in one line."""
        self.protocol_error: str | None = None
        """The whole message of the first error of a served chain's protocol or application."""
        self.stopping = False
        """True once the launcher is ending the run, so that a later loss is not the reason for that."""
        self.pauses: list[Pause] = []
        self._channel, self._served, self._tell = channel, served, tell
        self._silent: set[int] = set()
        self._ended: set[int] = set()

    def is_lost(self, replica: int) -> bool:
        return replica in self._silent or replica in self._ended

    def end_run(self, reason: str) -> None:
        if self.reason is None and not self.stopping:
            self.reason = reason

    async def catch(self, work: Awaitable[None], replicas: Sequence[int] = ()) -> None:
        """Await `work`, which runs the node of `replicas` or a connection, and record its failure.

        The error is raised if the run has not begun, or if it is the protocol's and the chain is not served.
        """
        served, channel = self._served, self._channel
        try:
            await work
        except (BrokerError, NodeFailedError, ProtocolError) as error:
            if not channel.start_unix_ns or (served is None and isinstance(error, ProtocolError)):
                raise
            self._ended.update(replicas)
            if served is not None and isinstance(error, ProtocolError):
                self.protocol_error = self.protocol_error or f"{error}{served.application_log(str(error))}"
                self.reason = self.reason or str(error).partition("\n")[0]
            elif served is not None and replicas and served.has_quorum_without(self._ended):
                served.warn_of_loss(str(error), self._ended | self._silent, channel.start_unix_ns)
            else:
                self.end_run(str(error))

    async def watch(self, replicas: tuple[int, ...], process: NodeProcess | None) -> None:
        """Act whenever the node of `replicas` falls silent. `process` is None if the user has started the node."""
        node, watch = replicas[0], SilenceWatch(self._channel, replicas, process)
        limit_s = silence_limit_s(patience_s(os.environ))
        while True:
            await watch.until_silent(limit_s)
            if node in self._ended:
                return
            if process is None and await self._is_restarted(node, watch, (BY_HAND_FACTOR - 1) * limit_s):
                continue
            self._silent.update(replicas)
            if self._served is None:
                self.end_run(describe_silence(replicas, BY_HAND_FACTOR * limit_s if process is None else limit_s))
                return
            reason = f"{name_node(replicas)} has not answered for {limit_s:g} s"
            self._served.warn_of_loss(reason, self._ended | self._silent, self._channel.start_unix_ns)
            await watch.until_heard()
            self._silent.difference_update(replicas)

    async def note_pauses(self, replicas: tuple[int, ...], process: NodeProcess) -> None:
        """Record each silence after which the node answers again, because it explains late messages and lost turns."""
        watch = SilenceWatch(self._channel, replicas, process)
        while True:
            await watch.until_silent(SILENT_S)
            begin_ns = watch.heard_unix_ns
            await watch.until_heard()
            self.pauses.append(Pause(replicas, begin_ns, watch.heard_unix_ns))

    def note_last_pause(self, replicas: tuple[int, ...]) -> None:
        """Record that a node is silent when the run ends, unless it is known to be lost."""
        node, channel = replicas[0], self._channel
        if not (self.is_lost(node) or channel.has_report(node) or channel.nodes[node].alive):
            self.pauses.append(Pause(replicas, channel.heard_unix_ns[node], None))

    async def _is_restarted(self, node: int, watch: SilenceWatch, within_s: float) -> bool:
        """Ask the user to restart a silent node. Return True once it is heard, and False if it stays silent."""
        self._tell(f"node {node} is silent: the run ends unless you start it again within {within_s:g} s")
        silent = asyncio.create_task(watch.until_silent(SILENT_S + within_s))
        heard = asyncio.create_task(watch.until_heard())
        try:
            await asyncio.wait([silent, heard], return_when=asyncio.FIRST_COMPLETED)
            return heard.done()
        finally:
            silent.cancel()
            heard.cancel()
