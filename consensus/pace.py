"""A protocol's pace: the time between its blocks, and the number of blocks that finality takes.

A protocol marks the parameters that set that time with `PACE`. Its shape or `ProtocolFacts.finality_blocks` gives the
number.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from math import inf
from typing import Any, Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.key_roles import Refines, Varied, list_parameters
from quorbit.consensus.replica import Chained, Checkpoints, Dag, LaneCuts, Lockstep, ProtocolFacts, Replica

PACE: Final = Varied("Pacing")
"""Marks a parameter that sets the time between blocks, as in `tick_ms: Annotated[float, PACE] = 0`."""
USUAL_NAMES: Final = (
    "block_interval_s",
    "block_interval_ms",
    "round_interval_ms",
    "batch_interval_ms",
    "timeout_commit_ms",
)
"""Parameters without a role that count as marked, because replica programs and older protocols have no marks."""
_PER_S: Final = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
_SPARE_BLOCKS: Final = 5
_LONGEST_WAVE: Final = 5
"""Rounds that the slowest built-in DAG takes to decide a leader's block."""


@dataclass(frozen=True)
class Pace:
    waits_s: Mapping[str, float]
    """The parameters that can set the pace, with their values in seconds."""
    interval_s: float
    """The time between blocks, without the network's part; 0 if no parameter sets it."""
    finality_blocks: int
    """The length of the chain that makes a block final, with that block."""

    @property
    def key(self) -> str | None:
        """The parameter that sets the pace, or else the first that could."""
        return max(self.waits_s, key=self.waits_s.__getitem__, default=None)

    @property
    def least_blocks(self) -> int:
        """The number of block intervals in which a healthy run finalises some blocks."""
        return 2 * self.finality_blocks + _SPARE_BLOCKS


def pace_keys(protocol: type[Replica]) -> list[str]:
    return [
        each.name
        for each in list_parameters(protocol.Parameters)
        if each.role == PACE or (each.role is None and each.name in USUAL_NAMES)
    ]


def blocks_in_flight(protocol: type[Replica], parameters: Any) -> int:
    """Return the `window` of blocks that a leader proposes without waiting for them, as in PBFT and Raft; else 1."""
    declared = list_parameters(protocol.Parameters)
    has_window = any(each.name == "window" and each.role == Refines("Pacing") for each in declared)
    return max(1, int(_positive(parameters.window))) if has_window else 1


def own_waits_s(protocol: type[Replica], parameters: Any) -> float:
    """Return the sum of the pauses and timeouts that a protocol's own parameters set."""
    timeouts = [each.name for each in list_parameters(protocol.Parameters) if each.role == Varied("Timeouts")]
    keys = (*pace_keys(protocol), *timeouts)
    return sum_in_order(_positive(getattr(parameters, key)) / units_per_s(key) for key in keys)


def units_per_s(key: str) -> int:
    """Return 1,000 for a name that ends in `_ms`, and so on. A name without a unit counts in seconds."""
    return _PER_S.get(key.rpartition("_")[2], 1)


def pace_waits_s(protocol: type[Replica], parameters: Any) -> dict[str, float]:
    """Return the parameters that can set the pace, with their values in seconds."""
    return {key: _positive(getattr(parameters, key)) / units_per_s(key) for key in pace_keys(protocol)}


def pace_of(protocol: type[Replica], parameters: Any, delta_ms: float) -> Pace:
    facts = protocol.facts_with(parameters)
    waits_s = pace_waits_s(protocol, parameters)
    interval_s = max(waits_s.values(), default=0.0)
    if not interval_s and isinstance(facts.shape, Checkpoints):
        interval_s = facts.shape.epoch_s(delta_ms) / facts.shape.slots_per_epoch
    return Pace(waits_s, interval_s, facts.finality_blocks or _implied_finality_blocks(facts, parameters))


def _implied_finality_blocks(facts: ProtocolFacts, parameters: Any) -> int:
    match facts.shape:
        case Chained(chain=chain, returned=returned):
            return chain if returned else chain + 1
        case Lockstep():
            return 2
        case LaneCuts():
            return 1
        case Dag(decided_after=rounds):
            return _LONGEST_WAVE if rounds is None else rounds + 1
        case Checkpoints(slots_per_epoch=slots):
            return 3 * slots
        case _:
            return int(_positive(getattr(parameters, "confirmations", 1))) or 1


def _positive(value: object) -> float:
    """Return 0 for anything but a positive number, because a user's parameter may have any type."""
    return value if isinstance(value, int | float) and 0 < value < inf else 0
