"""Draws each run of a study as a dot. Only the study's page has them; a figure for a paper shows the means."""

from collections.abc import Sequence
from typing import Final

from matplotlib.transforms import ScaledTranslation
lazy from matplotlib.axes import Axes

from quorbit.study.metrics.metric import Metric
lazy from quorbit.study.findings import Measure
lazy from quorbit.study.metrics.units import DisplayUnit
lazy from quorbit.study.output.notable_runs import RunsByVariant

NO_RUNS: Final[RunsByVariant] = frozendict()
BESIDE_PT: Final = 4.5
"""Distance of the dots from their variant's marker and error bar, which would hide them."""


def values_of(runs: RunsByVariant, variant: str, measure: Measure, unit: DisplayUnit) -> list[float]:
    """Return the values of those runs of a variant that have one, in the display `unit`."""
    return [value for value in _each_value(runs, variant, measure, unit) if value is not None]


def pairs_of(
    runs: RunsByVariant, variant: str, x: tuple[Measure, DisplayUnit], y: tuple[Measure, DisplayUnit]
) -> list[tuple[float, float]]:
    """Return the values of two metrics for those runs of a variant that have both."""
    pairs = zip(_each_value(runs, variant, *x), _each_value(runs, variant, *y), strict=True)
    return [(one, other) for one, other in pairs if one is not None and other is not None]


def _each_value(runs: RunsByVariant, variant: str, measure: Measure, unit: DisplayUnit) -> list[float | None]:
    metric = Metric(measure.metric)
    values = [row.value_of(metric) for row in runs.get(variant, ())]
    return [None if value is None else value / unit.size for value in values]


def draw_dots(axes: Axes, dots: Sequence[tuple[float, float]], colour: str, offset_pt: tuple[float, float]) -> None:
    """Draw `dots`, moved right and up by `offset_pt`."""
    if not dots:
        return
    shift = ScaledTranslation(offset_pt[0] / 72, offset_pt[1] / 72, axes.figure.dpi_scale_trans)
    # `themed_svg` merges the markers of a group with such an id into one path.
    gid = f"dots-{len(axes.figure.axes)}-{len(axes.lines)}"
    (line,) = axes.plot(*zip(*dots, strict=True), "o", color=colour, ms=2.4, mew=0, zorder=2, gid=gid, label="_runs")
    line.set_transform(axes.transData + shift)
