"""Satellite coverage of each ground station: the share of time in view, the longest gap and the passes per day."""

from collections.abc import Sequence
from typing import Final

from quorbit.network.space.constants import DAY_S
from quorbit.time_units import format_duration
from quorbit.world.build import World

MOST_LOOKS: Final = 600_000
"""Limit on satellites times stations times days for counting passes: about 10 s of work. Propagating the orbits costs
as much as `MOVING` extra stations."""
MOVING: Final = 14


def watched_s(world: World, at_s: Sequence[float]) -> float:
    """Return the length in seconds of the period over which satellite passes are counted. It is at least a day.

    The period extends to the latest of the requested times `at_s`. If they are all 0, it covers the whole run, unless
    that would take too long to compute.
    """
    duration_s = world.scenario.duration_s
    return max(DAY_S, max(at_s) or (duration_s if why_uncounted(world, duration_s) is None else 0))


def why_uncounted(world: World, until_s: float) -> str | None:
    """Return a warning if there are too many satellites and stations to count passes, otherwise None."""
    if world.topology is None or not world.topology.stations:
        return None
    satellites, stations = len(world.topology.constellation), len(world.topology.stations)
    most = int(MOST_LOOKS * DAY_S / until_s / (MOVING + stations))
    if satellites <= most:
        return None
    return (
        f"passes over ground stations are not counted: for {stations:,} of them and {format_duration(until_s)}"
        f" that is done for up to {most:,} satellites, and there are {satellites:,}"
    )


def station_rows(world: World, until_s: float) -> list[dict[str, object]]:
    """Return a JSON row per ground station that describes the station's satellite coverage up to `until_s`.

    A row has the share of time with a satellite in view, the longest gap and the passes per day. Returns no rows if
    there are no satellites, or too many to count their passes.
    """
    if world.topology is None or why_uncounted(world, until_s) is not None:
        return []
    seen = world.topology.coverages(until_s)
    return [
        {
            "station": f"gs/{station.name}",
            "until_s": until_s,
            "in_view": coverage.in_view,
            "longest_gap_s": coverage.longest_gap_s,
            "passes_per_day": coverage.passes / until_s * DAY_S,
        }
        for station, coverage in zip(world.topology.stations, seen, strict=True)
        if not station.customer
    ]
