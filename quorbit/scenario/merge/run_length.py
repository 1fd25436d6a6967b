"""Settles a run's length from `duration_blocks` and `duration_s`."""

from collections.abc import Iterator
from typing import Final, TypeGuard

from quorbit.consensus.pace import Pace
from quorbit.consensus.replica import Replica
from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario.checks.protocol import DEFAULT_DELTA_MS, load_scenario_protocol, try_read_pace
from quorbit.scenario.merge.key_sources import is_derived
from quorbit.scenario.merge.layers import table_at
from quorbit.scenario.merge.origin import DURATION
from quorbit.scenario.merge.paced_times import rounded
from quorbit.scenario.merge.protocol_swap import read_shared_pace
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import Consensus, Scenario
from quorbit.scenario.quantities import MAX_TIME_S, MAX_TIME_TEXT
from quorbit.scenario.shared_parameters import shared_parameters

_BLOCKS: Final = "duration_blocks"
_LEAST_LIMIT_S: Final = 3600
_DELTAS_PER_BLOCK: Final = 16
"""A run that counts blocks needs a limit, because links and faults are planned in advance. The default is an hour, and
this many times Δ or the timeout for each block."""


def convert_duration(tables: dict[str, object], protocol: type[Replica] | None) -> Iterator[Mistake]:
    """Give the `tables` of a scenario with `duration_blocks` their `duration_s`, or yield the mistake that prevents it.

    With a block interval, that replaces the key. Without one, the key stays, and `duration_s` is its limit. An invalid
    number or protocol parameter is left in place for other checks to report.
    """
    blocks = tables.get(_BLOCKS)
    if not _is_positive(blocks) or blocks > 1e12 or blocks % 1:
        return
    if table_at(tables, "consensus").keys().isdisjoint({"protocol", "command"}):
        protocol = load_protocol(Consensus.model_construct().protocol)
    if protocol is None or (pace := read_shared_pace(tables, protocol)) is None:
        return
    if not pace.interval_s or protocol.facts.chainless:  # without a chain, a check refuses the key
        tables.setdefault("duration_s", default_limit_s(blocks, table_at(tables, "consensus")))
        return
    duration_s = _length_s(blocks, pace.interval_s)
    limit_s = tables.get("duration_s", duration_s)
    if _is_positive(limit_s) and min(duration_s, limit_s) > MAX_TIME_S:
        yield Mistake((_BLOCKS,), f"makes a run of {duration_s:g} s, and the longest is {MAX_TIME_TEXT}", blocks)
        return
    tables["duration_s"] = min(duration_s, limit_s) if _is_positive(limit_s) else limit_s
    del tables[_BLOCKS]


def joins_flight(scenario: Scenario) -> bool:
    """Return True for a window that counts blocks. Its links carry on from the time before it, which has no chain."""
    moves = scenario.network.reconfiguration_interval_s < MAX_TIME_S
    return bool(scenario.at_s) and scenario.duration_blocks is not None and moves


def given_blocks(scenario: Scenario) -> int | None:
    """Return `duration_blocks` as it was given, also if loading has turned it into `duration_s`."""
    blocks = scenario._origin.duration_blocks
    if blocks and is_derived(scenario, DURATION):
        return scenario.duration_blocks or round(blocks)
    return scenario.duration_blocks


def given_limit_s(scenario: Scenario) -> float | None:
    """Return the `duration_s` that was given beside `duration_blocks`."""
    return scenario._origin.duration_limit_s


def find_longer_length(scenario: Scenario) -> str | None:
    """Return the key that has no effect if both lengths are given with a block interval, where the shorter holds."""
    blocks, limit_s = given_blocks(scenario), given_limit_s(scenario)
    if blocks is None or limit_s is None or scenario.duration_blocks is not None:
        return None
    pace = read_scenario_pace(scenario)
    if pace is not None and _length_s(blocks, pace.interval_s) > limit_s:
        return _BLOCKS
    return "duration_s" if limit_s > scenario.duration_s else None


def read_scenario_pace(scenario: Scenario) -> Pace | None:
    """Return the pace that all replicas share; None if a parameter is invalid."""
    consensus = {"parameters": shared_parameters(scenario), "delta_ms": scenario.consensus.delta_ms}
    return try_read_pace(consensus, load_scenario_protocol(scenario))


def _length_s(blocks: float, interval_s: float) -> float:
    return float(f"{blocks * interval_s:.12g}")


def default_limit_s(blocks: float, consensus: dict[str, object]) -> float:
    waits_ms = (consensus.get("delta_ms", DEFAULT_DELTA_MS), consensus.get("timeout_ms"))
    longest_ms = max((each for each in waits_ms if _is_positive(each)), default=DEFAULT_DELTA_MS)
    return float(rounded(min(MAX_TIME_S, _LEAST_LIMIT_S + blocks * _DELTAS_PER_BLOCK * longest_ms / 1e3)))


def _is_positive(value: object) -> TypeGuard[float]:
    return isinstance(value, int | float) and not isinstance(value, bool) and value > 0
