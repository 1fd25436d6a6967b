"""Puts the forecast of a run's cost into words."""

from quorbit.time_units import three_digits
lazy from quorbit.virtual.cost_meter import Cost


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
