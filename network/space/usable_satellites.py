"""Select the satellites of a TLE or OMM file that are usable at a scenario's start, and find their planes."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from sgp4.api import Satrec

from quorbit.network.space.constants import DAY_S
from quorbit.network.space.element_set import epoch_of
from quorbit.network.space.elements import read_elements
from quorbit.network.space.frames import Epoch
from quorbit.network.space.planes import MeanElements, OrbitalPlanes, recognise_planes
from quorbit.network.space.usable_orbits import REFUSED, reason_unusable
from quorbit.network.tables.text_files import Files, cached_by_file, describe_files

STALE_EPOCH_DAYS: Final = 14.0
"""SGP4 elements drift by kilometres a day; beyond two weeks positions are only indicative."""

MAX_NAMES_SHOWN: Final = 3
"""Number of satellites that a warning lists by name."""


@dataclass(frozen=True, eq=False)
class ElementFleet:
    """The satellites of one TLE or OMM file that are usable at the start of the run, in file order."""

    names: tuple[str, ...]
    """Each satellite's catalogue number, which is the last part of its endpoint name."""
    models: tuple[Satrec, ...]
    """Each satellite's element set whose epoch is nearest to the start."""
    place: tuple[int, ...]
    """The position of each of those element sets in the file."""
    planes: OrbitalPlanes
    """The orbital planes that were detected from the orbits."""
    left_out: frozenset[str]
    """The names of the satellites that were dropped as unusable."""
    unused: frozenset[int]
    """The positions in the file of the element sets that are not used."""
    warnings: tuple[str, ...]


@cached_by_file
def fleet_at(file: Files, start: datetime) -> ElementFleet:
    """Load the satellites of an element file that have a valid orbit at `start`.

    Raises ValueError if the file is invalid or no satellite is usable, and OSError if it cannot be read.
    """
    found, name_of_file = read_elements(file), describe_files(file)
    nearest = _nearest_epoch_sets(found.names, found.models, start)
    day, fraction = Epoch(start).utc_days(0.0)
    reasons = {name: reason_unusable(found.models[place], day, fraction) for name, place in nearest.items()}
    reasons |= {name: "" for name, place in nearest.items() if place in found.kept}
    flying = {name: place for name, place in nearest.items() if not reasons[name]}
    if not flying:
        when = f"{start:%Y-%m-%dT%H:%M:%SZ}"
        why = _format_reasons(reasons)
        raise ValueError(f"{name_of_file}: none of its {len(nearest)} satellites is usable at the start {when}: {why}")
    models = tuple(found.models[place] for place in flying.values())
    return ElementFleet(
        names=tuple(flying),
        models=models,
        place=tuple(flying.values()),
        # The models were last propagated to the start, so they hold the mean elements of that time.
        planes=recognise_planes(MeanElements.of(models)),
        left_out=frozenset(nearest.keys() - flying.keys()),
        unused=frozenset(range(len(found.models))) - frozenset(flying.values()),
        warnings=(*found.warnings, *_selection_warnings(name_of_file, reasons, len(found.models))),
    )


def _nearest_epoch_sets(names: tuple[str, ...], models: tuple[Satrec, ...], start: datetime) -> dict[str, int]:
    """Map each satellite to the index of its element set whose epoch is nearest to `start`.

    The result is sorted by index. On a tie, the later set in the file wins.
    """
    nearest: dict[str, tuple[float, int]] = {}
    for place, (name, model) in enumerate(zip(names, models, strict=True)):
        apart_s = abs((epoch_of(model) - start).total_seconds())
        if name not in nearest or apart_s <= nearest[name][0]:
            nearest[name] = apart_s, place
    places = {name: place for name, (_, place) in nearest.items()}
    return dict(sorted(places.items(), key=lambda item: item[1]))


def _selection_warnings(file: str, reasons: Mapping[str, str], sets: int) -> Iterator[str]:
    if left_out := sum(map(bool, reasons.values())):
        yield f"{file}: {left_out} of {len(reasons)} satellites left out: {_format_reasons(reasons)}"
    if sets > len(reasons):
        yield (
            f"{file}: {sets - len(reasons)} of {sets} element sets are not used: each satellite uses"
            " its set nearest to the start"
        )


def flight_warnings(file: Files, epoch: Epoch, end_s: float, down: Iterable[int]) -> Iterator[str]:
    """Yield the warnings about a run from time 0 of `epoch` until `end_s`: on old elements, and on lost orbits.

    `down` has the places in the fleet of the satellites that have no position at the end.
    """
    fleet, name_of_file = fleet_at(file, epoch.start), describe_files(file)
    since_epochs_s = [(epoch.start - epoch_of(model)).total_seconds() + epoch.flown_s for model in fleet.models]
    ages_days = [max(abs(since_s), abs(since_s + end_s)) / DAY_S for since_s in since_epochs_s]
    if stale := sum(age > STALE_EPOCH_DAYS for age in ages_days):
        begin = epoch.start + timedelta(seconds=epoch.flown_s)
        yield (
            f"{name_of_file}: {stale} of {len(ages_days)} element sets have an epoch more than 14 days from the run"
            f" that begins at {begin:%Y-%m-%dT%H:%M:%SZ}, the farthest {max(ages_days):.0f} days"
        )

    day, fraction = epoch.utc_days(end_s)
    reasons = {fleet.names[place]: reason_unusable(fleet.models[place], day, fraction) or REFUSED for place in down}
    if reasons:
        yield (
            f"{name_of_file}: {len(reasons)} of {len(fleet.names)} satellites are down, without a position or links,"
            f" by {epoch.flown_s + end_s:,.0f} s of flight: {_format_reasons(reasons)}"
        )


def _format_reasons(reasons: Mapping[str, str]) -> str:
    """Summarise why satellites were left out. `reasons` maps each name to its reason, or to "" if usable."""
    causes: dict[str, list[str]] = {}
    for name, cause in reasons.items():
        causes.setdefault(cause, []).append(name)
    causes.pop("", None)
    return ", ".join(
        f"{len(names)} {cause} ({', '.join(names[:MAX_NAMES_SHOWN])}{', …' if len(names) > MAX_NAMES_SHOWN else ''})"
        for cause, names in causes.items()
    )
