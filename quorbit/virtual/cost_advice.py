"""Puts the forecast of a run's cost into words, and finds cheaper ways to ask the same question."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.time_units import three_digits
from quorbit.virtual.cost_profile import ROUTES, Part
from quorbit.world.run_settings import scenario_pace

if TYPE_CHECKING:
    from quorbit.scenario import Scenario
    from quorbit.virtual.cost_meter import Cost
    from quorbit.world.build import World

_STILL: Final = "--set network.update_interval_s=inf network.reconfiguration_interval_s=inf"
_MANY_SATELLITES: Final = 1_000
_SHORT_RUNS: Final = 10
_SHORT_RUN_BLOCKS: Final = 20


def advise_standing_still(world: World, costliest: Part | None, saved: str) -> str:
    """Offer still satellites if routes cost most, and no host depends on certain passes. `saved` names their time."""
    scenario = world.scenario
    orbits = world.network.orbits
    if orbits is None or orbits.constant or len(orbits.topology.constellation) < _MANY_SATELLITES:
        return ""
    drifts = scenario.consensus.epochs or any(table.select == "compact" for table in scenario.committee)
    if costliest != ROUTES or drifts or scenario.active_faults or world.network.contacts or scenario.network.bookings:
        return ""
    return f"still satellites save {saved}, but can be 5 % too fast and miss an orbit's tail:\nadd {_STILL}"


def describe_cost(cost: Cost) -> str:
    """Return words such as "about 3 h and 2.1 GB"."""
    text = f"about {rough_duration(cost.wall_s)} and {gigabytes(cost.memory_bytes)}"
    if cost.memory_bytes <= cost.limit_bytes:
        return text
    return f"{text}, but will be stopped at the limit of {gigabytes(cost.limit_bytes)}"


def rough_duration(length_s: float) -> str:
    """Format a forecast in whole minutes, hours or days."""
    for unit_s, name in ((86_400, "days"), (3_600, "h")):
        if length_s >= 2 * unit_s:
            return f"{three_digits(round(length_s / unit_s))} {name}"
    return f"{max(1, round(length_s / 60))} min"


def gigabytes(size_bytes: float) -> str:
    return f"{float(f'{size_bytes / 1e9:.2g}'):,.10g} GB"


class ShortRuns(NamedTuple):
    options: list[str]
    cost_share: float
    """Their cost together, as a share of that of the long run."""


def short_runs(scenario: Scenario, block_s: float) -> ShortRuns | None:
    """Return the options of `quorbit sweep` for many short runs, if they are much cheaper and ask the same question.

    `block_s` is the virtual time from one block to the next.
    """
    pace = scenario_pace(scenario, load_scenario_protocol(scenario))
    blocks = max(_SHORT_RUN_BLOCKS, pace.least_blocks)
    length_s = float(f"{blocks * max(block_s, pace.interval_s):.1g}")
    timed = scenario.active_faults or scenario.consensus.epochs or any(client.trace for client in scenario.client)
    if timed or not 0 < _SHORT_RUNS * length_s < scenario.duration_s / 2:
        return None
    over = "start,chance" if scenario.shell else "chance"  # other places would be another committee
    options = ["--set", f"duration_s={length_s:g}", "--over", over, "--repeat", str(_SHORT_RUNS)]
    return ShortRuns(options, _SHORT_RUNS * length_s / scenario.duration_s)
