"""Lets the times that a real chain has inherited follow its pace: waits, the timeout and the duration of the run."""

from __future__ import annotations

from collections.abc import Mapping
from math import ceil, inf
from typing import Any, Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.pace import Pace
from quorbit.consensus.replica import Replica
from quorbit.scenario.checks.protocol import DEFAULT_DELTA_MS, PARAMETERS, try_read_pace
from quorbit.scenario.merge.layers import Layers, table_at, tables_at
from quorbit.scenario.merge.origin import BLOCKS, DELTA, DURATION, SHARING, TIMEOUT
from quorbit.scenario.workload import Workload

_SHARINGS_PER_WAIT: Final = 120
"""Replicas share transactions this often while a client waits for finality, which adds under 1 % to that wait."""
_LONGEST_WAIT_BLOCKS: Final = 6
"""Where finality takes more blocks, the wait for a transaction's first block must stay right as well."""
_LEAST_TRANSACTIONS: Final = 30
"""A run is not shortened below the time in which its clients submit so many."""


def scale_with_pace(layers: Layers, protocol: type[Replica], pace: Pace) -> None:
    """Keep each inherited parameter in `Parameters.follow_pace` at its share of the block interval."""
    for key in getattr(protocol.Parameters, "follow_pace", ()):
        path = (*PARAMETERS, key)
        if path in layers.inherited and layers.get(path):
            before = try_read_pace(layers.consensus_by_rank[layers.rank(path)], protocol)
            if before is not None and before.interval_s:
                layers.get(PARAMETERS)[key] = rounded(layers.get(path) * pace.interval_s / before.interval_s)


def extend_timeout(layers: Layers, protocol: type[Replica], pace: Pace) -> None:
    consensus = layers.tables["consensus"]
    if not layers.is_own(TIMEOUT) and (timeout_ms := paced_timeout_ms(consensus, protocol, pace)) is not None:
        consensus["timeout_ms"] = timeout_ms
        layers.inherited.discard(TIMEOUT)


def paced_timeout_ms(consensus: Mapping[str, Any], protocol: type[Replica], pace: Pace) -> float | None:
    """Add two block intervals to the usual timeout: a leader's view can span its own wait and the next leader's."""
    facts = protocol.facts
    if not (pace.interval_s and facts.timeout_deltas) or facts.timeout_follows_pace:
        return None
    usual_ms = facts.timeout_deltas * consensus.get("delta_ms", DEFAULT_DELTA_MS)
    return rounded(usual_ms + 2e3 * pace.interval_s)


def fit_sharing(layers: Layers, pace: Pace) -> None:
    """Let an inherited sharing interval follow the pace. Gossiping each transaction alone is slow to simulate."""
    if SHARING in layers.inherited and layers.get(SHARING) is not None:
        wait_ms = 1e3 * pace.interval_s * min(pace.finality_blocks, _LONGEST_WAIT_BLOCKS)
        usual_ms = Workload.model_fields["share_interval_ms"].default
        has_own_batches = layers.get(("workload", "batches")) is not None
        layers.inherit(SHARING, usual_ms if has_own_batches else rounded(max(usual_ms, wait_ms / _SHARINGS_PER_WAIT)))


def fit_duration(layers: Layers, pace: Pace) -> None:
    """Lengthen or shorten an inherited duration to the time in which some blocks become final."""
    least_s, most_s = pace.least_blocks * pace.interval_s, _enough_s(layers, pace)
    if DURATION in layers.inherited and (duration_s := layers.get(DURATION)):
        layers.adapt(DURATION, rounded(max(least_s, min(duration_s, most_s))))
    if BLOCKS in layers.inherited and (blocks := layers.get(BLOCKS)) and pace.interval_s:
        layers.adapt(BLOCKS, max(pace.least_blocks, ceil(rounded(min(blocks, most_s / pace.interval_s)))))


def _enough_s(layers: Layers, pace: Pace) -> float:
    """Return a duration that is long enough; infinity if events at certain times may be the subject of the run."""
    network = table_at(layers.tables, "network")
    waits = network.get("store_and_forward") or network.get("model") == "contacts"
    rates = [client.get("transactions_per_s", 0) for client in tables_at(layers.tables, "client")]
    delta_ms = layers.get(DELTA) or DEFAULT_DELTA_MS
    if waits or layers.tables.get("fault") or layers.get(("consensus", "epochs")) is not None:
        return inf
    if not all(isinstance(each, int | float) and each > 0 for each in (delta_ms, *rates)):
        return inf  # a client reads its transactions from a file, or validation will report a value
    # At a fast pace the network decides, and Δ bounds each of the two steps that a block takes.
    blocks_s = pace.least_blocks * max(pace.interval_s, 2 * delta_ms / 1e3)
    return blocks_s + (_LEAST_TRANSACTIONS / sum_in_order(rates) if rates else 0)


def rounded(value: float) -> float:
    """Remove the error of a conversion between units. A whole number becomes an integer, as a user would write it."""
    rounded = float(f"{value:.12g}")
    return int(rounded) if rounded.is_integer() else rounded
