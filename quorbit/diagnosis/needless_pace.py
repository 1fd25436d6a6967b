"""Finds a pace of one block per pass that was derived for replicas which never wait for a pass, and what avoids it.

Without any pace, a chain on fibre makes several blocks per second, which take too long to simulate for hours. So the
advice also limits the number of blocks.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from quorbit.consensus.pace import Pace, pace_keys, units_per_s
from quorbit.network.arrays import SECOND_NS
from quorbit.scenario.load import is_derived_parameter
from quorbit.world.contact_waits import list_passes_ns, longest_wait_s, median_pass_s
from quorbit.world.run_settings import protocol_parameters, scenario_pace

if TYPE_CHECKING:
    from quorbit.world.run_settings import Setup

IDLE_DELTA_MS, IDLE_TIMEOUT_MS = 60_000, 240_000
"""An idle leader sends a heartbeat after half of the timeout, so these leave a few hundred blocks in half a day."""
FAULTY_DELTA_MS, FAULTY_TIMEOUT_MS = 4_000, 16_000
"""With faults, a transaction may wait for a timeout, which must therefore be short beside a pass."""
FEWEST_FINALITIES, MOST_FINALITIES = 5, 20
"""A protocol that cannot wait for transactions gets an interval at which finality takes half of the shortest pass, so
that no reply misses its pass. These limit the finalities per median pass, and so the cost of the run."""
SHORT_RUN_S: Final = 10
"""Without clients, nothing waits for a pass, so a run need not last for hours."""


class NeedlessPace(NamedTuple):
    interval_s: float
    settings: list[str]
    """The advice, as arguments of `--set`."""


def find_needless_pace(setup: Setup) -> NeedlessPace | None:
    """Return None unless the contacts gave the chain its pace, although its replicas are always connected."""
    world, key = setup.world, next(iter(pace_keys(setup.protocol)), None)
    if world.network.contacts is None or key is None or not is_derived_parameter(setup.scenario, key):
        return None
    pace = scenario_pace(setup.scenario, setup.protocol)
    # A wait of 1 s is only the second that is added for the route. Miners get that as their interval, not a pass.
    if setup.facts.reverts or pace.key != key or not median_pass_s(world) or longest_wait_s(world) != 1:
        return None
    return NeedlessPace(pace.interval_s, _settings(setup, pace, key))


def _settings(setup: Setup, pace: Pace, key: str) -> list[str]:
    scenario, interval = setup.scenario, f"consensus.parameters.{key}"
    if not scenario.client:
        return [f"{interval}=0", f"duration_s={SHORT_RUN_S}"]
    if hasattr(protocol_parameters(scenario, setup.protocol), "propose_empty") and not setup.facts.paced_by_delta:
        delta_ms, timeout_ms = IDLE_DELTA_MS, IDLE_TIMEOUT_MS
        if scenario.active_faults:
            delta_ms, timeout_ms = FAULTY_DELTA_MS, FAULTY_TIMEOUT_MS
        return [
            f"{interval}=0",
            "consensus.parameters.propose_empty=false",
            f"consensus.delta_ms={delta_ms}",
            f"consensus.timeout_ms={timeout_ms}",
        ]
    finality_s = min(list_passes_ns(setup.world)) / SECOND_NS / 2
    finality_s = min(max(finality_s, pace.interval_s / MOST_FINALITIES), pace.interval_s / FEWEST_FINALITIES)
    # One digit keeps the advice the same for the repetitions of a study, whose passes differ a little.
    interval_s = float(f"{finality_s / pace.finality_blocks:.1g}")
    # Replicas repeat messages at multiples of Δ. A slot of 2Δ still fits into the interval.
    return [f"{interval}={interval_s * units_per_s(key):.0f}", f"consensus.delta_ms={interval_s * 500:.0f}"]
