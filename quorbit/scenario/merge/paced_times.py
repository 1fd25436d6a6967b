"""Lets the times that a real chain has inherited follow its pace: waits, the timeout and the duration of the run."""

from collections.abc import Mapping
from math import ceil, inf
from typing import Any, Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.pace import Pace
from quorbit.consensus.pacemaker import ample_timeout_ms
from quorbit.consensus.replica import Replica
from quorbit.scenario.checks.protocol import DEFAULT_DELTA_MS, PARAMETERS, try_read_pace
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import Layers, table_at, tables_at, walk
from quorbit.scenario.merge.origin import BLOCKS, DELTA, DURATION, SHARING, TIMEOUT
from quorbit.scenario.workload import Workload

_SHARINGS_PER_WAIT: Final = 120
"""Replicas share transactions this often while a client waits for finality, which adds under 1 % to that wait."""
_LONGEST_WAIT_BLOCKS: Final = 6
"""Where finality takes more blocks, the wait for a transaction's first block must stay right as well."""
_ENOUGH_BLOCKS: Final = 20
_ENOUGH_FINALITIES: Final = 10
"""In a run of this many times to finality, the unfinished blocks lower the throughput of all protocols similarly."""
_LEAST_S: Final = 30
_LEAST_TRANSACTIONS: Final = 30
"""A run is not shortened below these: a time, and the time in which its clients submit so many transactions."""
_COPIES_IN_A_ROW: Final = 10
"""A generous number for the copies of a block that are sent one after the other, until it has reached all hosts."""
_BITS_PER_S: Final = {"_mbps": 1e6, "_gbps": 1e9}
_TIMED: Final = (("fault",), ("consensus", "epochs"), ("expect", "progress_after_s"))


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
    return rounded(ample_timeout_ms(facts, consensus.get("delta_ms", DEFAULT_DELTA_MS), pace.interval_s))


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
    has_timed_links = network.get("store_and_forward") or network.get("file")
    has_own_delays = network.get("terrestrial", "fibre") not in ("fibre", "none")
    if has_timed_links or has_own_delays or any(layers.get(path) not in (None, []) for path in _TIMED):
        return inf
    rates = [client.get("transactions_per_s", 0) for client in tables_at(layers.tables, "client")]
    delta_ms = layers.get(DELTA) or DEFAULT_DELTA_MS
    if not all(map(_is_positive, (delta_ms, *rates))):
        return inf  # a client reads its transactions from a file, or validation will report a value
    # At a fast pace the network decides, and Δ bounds each of the two steps that a block takes.
    block_s = max(pace.interval_s, 2 * delta_ms / 1e3, _COPIES_IN_A_ROW * _sending_s(layers))
    blocks = max(_ENOUGH_BLOCKS, _ENOUGH_FINALITIES * pace.finality_blocks)
    return max(_LEAST_S, blocks * block_s, _LEAST_TRANSACTIONS / sum_in_order(rates) if rates else 0)


def _sending_s(layers: Layers) -> float:
    """Return the time to send a full block at the lowest rate that the tables have."""
    size_bytes = layers.get(("workload", "block_bytes"))
    rates = ((unit, rate) for path, rate in walk(layers.tables) for unit in _BITS_PER_S if _has_unit(path, unit))
    bits_per_s = min((_BITS_PER_S[unit] * rate for unit, rate in rates if _is_positive(rate)), default=inf)
    return 8 * float(size_bytes) / bits_per_s if _is_positive(size_bytes) else 0.0


def _has_unit(path: KeyPath, unit: str) -> bool:
    return any(str(part).endswith(unit) for part in path)


def _is_positive(value: object) -> bool:
    return isinstance(value, int | float) and 0 < value < 1e18


def rounded(value: float) -> float:
    """Remove the error of a conversion between units. A whole number becomes an integer, as a user would write it."""
    rounded = float(f"{value:.12g}")
    return int(rounded) if rounded.is_integer() else rounded
