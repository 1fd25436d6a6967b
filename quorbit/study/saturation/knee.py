"""Searches for the knee, the highest load that a scenario sustains, and for the resource that limits this load.

A first run with full blocks estimates the capacity and the necessary run length. The search then doubles the load until
the chain falls behind, and narrows the result by bisection. To find the bottleneck, it doubles each resource in turn
and sees which one raises the throughput of full blocks the most. With clients, the search starts from their own load,
and twice the failing load fills the blocks.
"""

from __future__ import annotations

import math
from collections.abc import Generator, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, TypeAlias, TypeVar

from quorbit.consensus.float_sums import sum_in_order
from quorbit.scenario import Scenario
from quorbit.scenario.base import Table
from quorbit.study.runs.row import Row

THROUGHPUT: Final = "workload.steady_transactions_per_s"
LATENCY: Final = "workload.steady_latency_ms"
LEAST_BLOCKS: Final = 30
"""The number of final blocks that a run needs to count as having reached a steady state."""
SUSTAINED: Final = 0.95
"""A chain keeps up if its throughput is at least this share of the offered load."""
BRACKET: Final = 1.25
"""The precision of the search for the highest sustainable load. The search ends when the lowest failing load is at most
this many times the highest sustained load."""
LEAST_GAIN: Final = 1.1
"""A resource counts as the bottleneck only if doubling the resource multiplies the throughput by at least
this factor."""
MOST_STEPS: Final = 12
TIMEOUTS: Final = "the protocol's timeouts"
_RATES: Final = ("isl_rate_gbps", "terrestrial_rate_gbps", "up", "down")
_WINDOWS: Final = ("initial_window", "buffer_mb")

_Found = TypeVar("_Found")
_Table = TypeVar("_Table", bound=Table)
Search: TypeAlias = Generator[Scenario, Row, _Found]
"""A generator that yields each scenario to run, receives that run's results as a `Row`, and returns what it found."""


@dataclass(frozen=True)
class Knee:
    """The result of the search for one variant's maximum sustainable load."""

    transactions_per_s: float
    """The highest throughput that the search saw; 0 if nothing became final."""
    duration_s: float
    """The run length that gives a steady state."""
    bottleneck: str = ""
    """The limiting resource; empty if doubling no single resource helps."""
    gain: float = 1.0
    """The factor by which doubling the `bottleneck` resource raises the throughput."""
    bracketed: bool = True
    """True if the search converged: it found a failing load that is at most `BRACKET` times a sustained load, in
    runs that reached a steady state."""


def with_load(scenario: Scenario, rate: float | None, duration_s: float) -> Scenario:
    """Return a copy that runs for `duration_s` at `rate` transactions per second; None fills every block.

    Clients share the rate in their own proportions. They cannot fill every block, so None keeps their rates.
    """
    if scenario.client:
        factor = rate / offered_rate(scenario) if rate else 1.0
        clients = tuple(_scale(each, {"transactions_per_s": factor}) for each in scenario.client)
        return scenario.model_copy(update={"client": clients, "duration_s": duration_s})
    workload = scenario.workload
    full_bytes = workload.block_max_bytes - workload.block_max_bytes % workload.transaction_bytes
    load = {"transactions_per_s": rate, "block_bytes": None, "block_bytes_of": None}
    if rate is None:
        load |= {"block_bytes": full_bytes, "block_max_bytes": full_bytes}
    return scenario.model_copy(update={"workload": workload.model_copy(update=load), "duration_s": duration_s})


def offered_rate(scenario: Scenario) -> float:
    of_clients = sum_in_order(each.transactions_per_s or 0.0 for each in scenario.client)
    return scenario.workload.transactions_per_s or of_clients


def search_knee(scenario: Scenario) -> Search[Knee]:
    """Search for the highest load that a scenario sustains, and for the resource that limits that load.

    This generator runs nothing itself. It yields a scenario, and the caller runs that scenario and sends back the run's
    summary (`Row`). The generator finally returns a `Knee`.
    """
    duration_s, full = yield from _run_until_steady(scenario)
    sustained, failed, best = 0.0, math.inf, 0.0
    rate = 1.1 * full or offered_rate(scenario) or 1000.0
    growth = 4 if scenario.client else 2  # the clients' own load says nothing about the capacity
    for _ in range(MOST_STEPS):
        rate = float(f"{rate:.3g}")
        row = yield with_load(scenario, rate, duration_s)
        achieved = _throughput(row)
        best = max(best, achieved)
        if achieved and achieved >= SUSTAINED * row.numbers["workload.submitted_per_s"]:
            sustained = rate
        else:
            failed = rate
        if failed <= BRACKET * sustained or (not best and failed * duration_s < LEAST_BLOCKS):
            break
        if sustained:
            rate = growth * sustained if math.isinf(failed) else math.sqrt(sustained * failed)
        else:
            rate = max(0.9 * achieved, failed / 4)
    bracketed = failed <= BRACKET * sustained
    excess, measure = None, _throughput
    if scenario.client:
        if math.isinf(failed):
            return Knee(best, duration_s, bracketed=False)
        excess = 2 * failed  # fills every block
        filled = yield with_load(scenario, excess, duration_s)
        if _throughput(filled) > BRACKET * _whole_throughput(filled):
            # Blocks still grow. Each counts before it is executed, so the throughput after the warm-up is too high.
            measure, bracketed = _whole_throughput, False
        full = measure(filled)
    if best > BRACKET * full and measure is _throughput:  # smaller blocks do better than full ones
        return Knee(best, duration_s, TIMEOUTS if _has_timeouts(row) or not full else "", bracketed=bracketed)
    gains = {"": LEAST_GAIN}
    for resource, doubled in _double_each_resource(scenario) if full else ():
        gains[resource] = measure((yield with_load(doubled, excess, duration_s))) / full
    resource = max(gains, key=gains.__getitem__)
    return Knee(best, duration_s, resource, gains[resource] if resource else 1.0, bracketed)


def _run_until_steady(scenario: Scenario) -> Search[tuple[float, float]]:
    """Find a run length at which the throughput with full blocks is steady. Returns (seconds, throughput).

    This generator yields up to three ever longer scenarios. The caller runs each one and sends back the run's summary.
    A scenario that counts blocks keeps its length.
    """
    duration_s = scenario.duration_s
    for attempts_left in (0,) if scenario.duration_blocks else (2, 1, 0):
        row = yield with_load(scenario, None, duration_s)
        blocks = row.numbers.get("consensus.committed_blocks", 0.0)
        lacking = max(LEAST_BLOCKS / max(blocks, 8), 10 * _startup_s(row, duration_s) / duration_s)
        if lacking <= 1 or not attempts_left:
            break
        duration_s = float(f"{1.2 * lacking * duration_s:.2g}")
    return duration_s, _throughput(row)


def _startup_s(row: Row, duration_s: float) -> float:
    """Estimate the warm-up time of a run with full blocks: at least the median finality time."""
    # The estimate is the time lost before throughput is steady, as with cold connections. It sets the warm-up of later
    # runs: at 70 % load, the start-up backlog is gone after 3.3 times the lost time.
    steady = _throughput(row)
    lost_s = duration_s * (1 - row.numbers["consensus.transactions_per_s"] / steady) if steady else 0.0
    return max(lost_s, row.numbers.get("consensus.finality_ms.p50", 0.0) / 1e3)


def _throughput(row: Row) -> float:
    return row.numbers.get(THROUGHPUT, 0.0) if row.ok else 0.0


def _whole_throughput(row: Row) -> float:
    return row.numbers.get("consensus.transactions_per_s", 0.0) if row.ok else 0.0


def _has_timeouts(row: Row) -> bool:
    return bool(row.numbers.get("consensus.view_changes"))


def _double_each_resource(scenario: Scenario) -> Iterator[tuple[str, Scenario]]:
    """Yield (resource name, scenario) pairs. Each scenario is a copy in which that one resource is doubled."""
    yield "the block size", _scale(scenario, {"block_max_bytes": 2})
    yield "the link rate", _scale(scenario, dict.fromkeys(_RATES, 2))
    costs = [name for name in type(scenario.compute).model_fields if "_us" in name]
    yield "the processor", _scale(scenario, dict.fromkeys(costs, 0.5))
    windows = _scale(scenario, dict.fromkeys(_WINDOWS, 2))
    if windows != scenario:
        yield "the transport's window", windows


def _scale(table: _Table, factors: Mapping[str, float]) -> _Table:
    """Return a copy of `table` in which the keys named in `factors` are multiplied, in nested tables too."""

    def scaled(name: str, value: Any) -> object:
        if isinstance(value, Table):
            return _scale(value, factors)
        if isinstance(value, tuple):
            return tuple(scaled(name, each) for each in value)
        return value * factors[name] if name in factors and value is not None else value

    return table.model_copy(update={name: scaled(name, value) for name, value in table})
