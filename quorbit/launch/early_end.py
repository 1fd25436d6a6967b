"""Ends a run in real time once the replicas of an algorithm without a chain have finished."""

import asyncio
import time
from collections.abc import Mapping, Sequence
from typing import Final

from quorbit.checks.finishing import FinishLog
from quorbit.consensus.types import ReplicaId
from quorbit.node.process.trace_log import FinishedRecord, TraceRecord
from quorbit.world.run_settings import Setup
lazy from quorbit.launch.launcher_channel import LauncherChannel

_POLL_S: Final = 0.02


async def stop_when_finished(setup: Setup, channel: LauncherChannel) -> None:
    """Stop the nodes once their heartbeats show that the run is complete. They then report as at its ordinary end."""
    finishes, mqtt = FinishLog(setup), setup.scenario.mqtt
    # Messages that were due before the end may still arrive without being too late.
    margin_ns = round(mqtt.lateness_budget_ms * 1e6)
    while True:
        await asyncio.sleep(_POLL_S)
        for node in channel.nodes:
            if node.finished_ns is not None:
                finishes.finished(node.finished_ns, ReplicaId(node.replica))
        passed_ns = (time.time_ns() - channel.start_unix_ns) / mqtt.fixed_scale
        if finishes.end_ns is not None and passed_ns > finishes.end_ns + margin_ns:
            channel.stop()
            return


def find_end_ns(setup: Setup, traces: Mapping[ReplicaId, Sequence[TraceRecord]]) -> int | None:
    """Return the time at which the traces show the run to be complete; None if they do not, or if it has a chain."""
    if not setup.facts.chainless:
        return None
    finishes = FinishLog(setup)
    for replica, records in traces.items():
        for record in records:
            if isinstance(record, FinishedRecord):
                finishes.finished(record.now_ns, replica)
    return finishes.end_ns
