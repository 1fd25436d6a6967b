"""Warns if a run should model TCP or QUIC but does not, or if its timeouts are too short for the modelled
connections."""

from __future__ import annotations

import random
from collections.abc import Iterator
from math import ceil
from statistics import median
from typing import TYPE_CHECKING, Final

from quorbit.consensus.replica import Lottery
from quorbit.measure.statistics import MS
from quorbit.network.transport.connection import Connection, Path
from quorbit.network.transport.rules import TransportRules
from quorbit.scenario.features import Feature

if TYPE_CHECKING:
    from quorbit.measure.block_ledger import Ledger
    from quorbit.measure.metrics import BlockMetrics
    from quorbit.world.run_settings import Setup

INITIAL_WINDOW_BYTES: Final = TransportRules().initial_window * TransportRules().segment_bytes
NO_TRANSPORT: Final = (
    "this run has no transport, and its messages exceed TCP's initial window of 14 kB, so a real network may be several"
    ' times slower; set network.transport.kind = "tcp" to include that'
)
_SENT_OTHERWISE: Final = (
    *(Feature.STORE_AND_FORWARD, Feature.MULTICAST, Feature.FLOODING),
    *(Feature.SHREDS, Feature.COMPACT_BLOCKS),
)
"""Features with which a block does not cross a connection in one piece."""
_DRAWS: Final = 5
"""Number of simulated transfers whose median estimates the transfer time on a lossy path."""


def missing_transport(setup: Setup, metrics: BlockMetrics) -> Iterator[str]:
    """Yield a warning if the run does not model TCP or QUIC, although slow start would delay its messages.

    That is the case if some message type is sent for most final blocks, and its mean size exceeds TCP's initial window.
    Mining protocols are exempt, because the block interval dominates their finality.
    """
    if Feature.TRANSPORT in setup.features or isinstance(setup.facts.shape, Lottery):
        return
    if any(feature in setup.features for feature in _SENT_OTHERWISE):
        return
    ledger, final = metrics.ledger, len(metrics.finality_ns[0])
    regular = [kind for kind, count in ledger.messages.items() if 2 * count >= final * (ledger.n - 1) > 0]
    if any(ledger.bytes[kind] > INITIAL_WINDOW_BYTES * ledger.messages[kind] for kind in regular):
        yield NO_TRANSPORT


def slow_transport(setup: Setup, ledger: Ledger, round_trip_ns: int) -> Iterator[str]:
    """Yield a warning if sending the run's largest block over a new connection takes longer than the delay bound Δ.

    The connection has the round-trip time `round_trip_ns`. Call this only if views timed out or no block became final.
    """
    network, delta_ms = setup.scenario.network, setup.scenario.consensus.delta_ms
    rules = network.transport.rules
    if rules is None or not round_trip_ns or network.loss == 1:
        return
    size_bytes = max((block.payload.size_bytes for block in ledger.blocks), default=0)
    path = Path(round_trip_ns / 2, round_trip_ns, loss=network.loss, end_ns=10 * setup.config.duration_ns)
    takes_ns = median(Connection(rules, random.Random(seed)).send(0, size_bytes, path) for seed in range(_DRAWS))
    takes_ms = float(f"{min(takes_ns, path.end_ns) / MS:.2g}")
    if takes_ms > delta_ms:
        timeout = "" if setup.scenario.consensus.timeout_ms is None else " and leave out timeout_ms"
        takes, remedy = f"about {takes_ms:,.0f} ms", f"set it to {ceil(1.5 * takes_ms)} or more{timeout}"
        if takes_ns >= path.end_ns:  # the transfer was not simulated to its end
            takes, remedy = (
                "far longer than the run",
                "lower network.loss" if network.loss else "raise it and duration_s",
            )
        yield (
            f"the transport is too slow for the timeouts: a block of {size_bytes:,} bytes takes {takes}"
            f" over a cold connection, and consensus.delta_ms is {delta_ms:g}; {remedy}, or use smaller blocks"
        )
