"""Puts the forecast of a run's cost into words, and finds cheaper ways to ask the same question."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, NamedTuple

from quorbit.scenario import ScenarioError
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.load import changed_scenario
from quorbit.time_units import format_duration, three_digits
from quorbit.virtual.cost_profile import ROUTES, Part
from quorbit.world.run_settings import scenario_pace

if TYPE_CHECKING:
    from quorbit.scenario import Scenario
    from quorbit.virtual.cost_meter import Cost
    from quorbit.world.build import World

_STILL: Final = "--set network.update_interval_s=inf network.reconfiguration_interval_s=inf"
_MANY_SATELLITES: Final = 1_000
_MANY_HOSTS: Final = 20
_SHORT_RUNS: Final = 10
_WINDOWS: Final = 24
_FEWEST_WINDOWS: Final = 6
_WINDOW_SHARE: Final = 0.25
"""Windows are offered if they simulate at most this share of the run. Repetitions may multiply it."""
_SHORT_RUN_BLOCKS: Final = 20


def advise_standing_still(world: World, costliest: Part | None) -> str:
    """Offer still satellites if routes cost most, and the movement hardly matters."""
    if costliest != ROUTES or not _is_motion_harmless(world):
        return ""
    return f"still satellites save the time for routes, but can be 5 % too fast and miss an orbit's tail:\nadd {_STILL}"


def advise_without_lead_in(*variants: Scenario) -> str:
    """Offer still satellites if most of a window is its lead-in, which a shorter duration does not shorten."""
    scenario = max(variants, key=lambda each: each.lead_in_s)
    if scenario.lead_in_s <= scenario.duration_s:
        return ""
    transports = (each.network.transport.rules for each in variants if each.lead_in_s)
    if any(rules is not None and rules.restarts for rules in transports):
        return ""  # without a lead-in, the first blocks would count with their slow start
    cause = f"a window first simulates a lead-in of {format_duration(scenario.lead_in_s)}"
    return f"{cause}; satellites that stand still at at_s need none, but have no handovers:\nadd {_STILL}"


def _is_motion_harmless(world: World) -> bool:
    """Return True if so many satellites serve so many hosts that any moment is like any other."""
    scenario, orbits = world.scenario, world.network.orbits
    if orbits is None or orbits.constant or len(orbits.topology.constellation) < _MANY_SATELLITES:
        return False
    if scenario.at_s is not None or scenario.active_faults or world.network.contacts or scenario.network.bookings:
        return False
    drifts = scenario.consensus.epochs or any(table.select == "compact" for table in scenario.committee)
    hands_over = orbits.topology.stations and not orbits.topology.ground.all_in_sight
    in_orbit = sum(host.startswith("sat/") for host in world.hosts)
    return not (drifts or hands_over or 0 < in_orbit < _MANY_HOSTS)


def describe_cost(cost: Cost) -> str:
    """Return words such as "about 3 h and 2.1 GB"."""
    text = f"about {rough_duration(cost.wall_s)} and {gigabytes(cost.memory_bytes)}"
    if cost.memory_bytes <= cost.limit_bytes:
        return text
    return f"{text}, but will be stopped at the limit of {gigabytes(cost.limit_bytes)}"


def rough_duration(length_s: float) -> str:
    """Format a forecast in whole minutes, hours or days, or in tens of seconds."""
    if length_s < 45:
        return f"{max(10, round(length_s / 10) * 10)} s"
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
    gain: str
    """What they are, and what they give."""
    cost_of: str = ""
    """What the cost is for, if trials may still multiply it."""


def short_runs(scenario: Scenario, block_s: float) -> ShortRuns | None:
    """Return the options of `quorbit sweep` for many short runs, if they are much cheaper and ask the same question.

    `block_s` is the virtual time from one block to the next.
    """
    pace = scenario_pace(scenario, load_scenario_protocol(scenario))
    blocks = max(_SHORT_RUN_BLOCKS, pace.least_blocks)
    length_s = float(f"{blocks * max(block_s, pace.interval_s):.1g}")
    if scenario.at_s is None and (found := _windows(scenario, length_s)):
        return found
    timed = scenario.active_faults or scenario.consensus.epochs or any(client.trace for client in scenario.client)
    if timed or scenario.at_s is not None or not 0 < _SHORT_RUNS * length_s < scenario.duration_s / 2:
        return None
    over = "start,chance" if scenario.shell else "chance"  # other places would be another committee
    options = ["--set", f"duration_s={length_s:g}", "--over", over, "--repeat", str(_SHORT_RUNS)]
    gain = f"short runs at different {'start times' if scenario.shell else 'seeds'} give the median"
    return ShortRuns(options, _SHORT_RUNS * length_s / scenario.duration_s, gain)


def _windows(scenario: Scenario, length_s: float) -> ShortRuns | None:
    """Return windows of `length_s` over a moving network, each of which begins with a reconfiguration."""
    interval_s = scenario.network.reconfiguration_interval_s
    is_moving = scenario.shell and not scenario.network.laboratory and interval_s < scenario.duration_s
    if not is_moving or not length_s or any(not fault.of_dish for fault in scenario.active_faults):
        return None
    try:
        each_s = changed_scenario(scenario, [f"at_s={100 * interval_s!r}", f"duration_s={length_s!r}"]).run_s
    except ScenarioError:  # it needs the whole run
        return None
    count = min(_WINDOWS, int(_WINDOW_SHARE * scenario.duration_s / each_s))
    if count < _FEWEST_WINDOWS:
        return None
    step_s = interval_s * math.ceil(scenario.duration_s / count / interval_s)
    steps = int((scenario.duration_s - length_s) / step_s)
    options = ["--vary", f"at_s=0..{steps * step_s:.10g}:{step_s:.10g}", "--set", f"duration_s={length_s:g}"]
    share = (steps + 1) * each_s / scenario.duration_s
    return ShortRuns(options, share, "windows give the curve over the flight", " per repetition")
