"""Decide which element sets describe one satellite: those with one catalogue number, unless several share it."""

from collections import defaultdict
from collections.abc import Hashable, Sequence
from math import dist, hypot
from typing import Final

from sgp4.api import Satrec

from quorbit.network.space.element_set import epoch_of

PLACEHOLDERS: Final = (0, 99_999)
"""The catalogue numbers that programs write for a satellite that has none."""
NO_TITLES: Final = ("", "UNKNOWN", "TBA", "TBA - TO BE ASSIGNED")
"""What the catalogues write for a satellite without a name."""
APART: Final = 0.01
"""Largest relative difference between the positions or velocities of one satellite (70 km in a low orbit)."""


def satellite_names(models: Sequence[Satrec], titles: Sequence[str]) -> tuple[str, ...]:
    """Return the satellite of each element set in `models`, which is normally its catalogue number.

    Satellites that share a number are named 99999, 99999-2 and so on, in order. `titles` are their names in the file.
    """
    places_by_number = defaultdict[int, list[int]](list)
    for place, model in enumerate(models):
        places_by_number[model.satnum].append(place)

    names = [str(model.satnum) for model in models]
    for number, places in places_by_number.items():
        sets = [models[place] for place in places]
        is_shared = len(sets) > 1 and (number in PLACEHOLDERS or _is_in_two_places(sets))
        if not is_shared:
            continue
        ranks: dict[Hashable, int] = {}
        for place, identity in zip(places, _tell_apart(sets, [titles[place] for place in places]), strict=True):
            rank = ranks.setdefault(identity, len(ranks) + 1)
            names[place] += f"-{rank}" if rank > 1 else ""
    return tuple(names)


def _tell_apart(models: Sequence[Satrec], titles: Sequence[str]) -> list[Hashable]:
    """Return what identifies the satellite of each set: its title or, if that does not, the set itself."""
    sets_by_title = defaultdict[str, list[Satrec]](list)
    for model, title in zip(models, titles, strict=True):
        sets_by_title[title].append(model)
    telling = {
        title for title, sets in sets_by_title.items() if title.upper() not in NO_TITLES and not _is_in_two_places(sets)
    }
    return [title if title in telling else _elements_of(model) for model, title in zip(models, titles, strict=True)]


def _is_in_two_places(models: Sequence[Satrec]) -> bool:
    """Return True if two of the sets have one epoch, and put their satellites in different places."""
    first_by_epoch: dict[int, Satrec] = {}
    for model in models:
        first = first_by_epoch.setdefault(_epoch_s(model), model)
        if first is not model and _are_apart(first, model):
            return True
    return False


def _are_apart(one: Satrec, other: Satrec) -> bool:
    # The angles cannot be compared, because an equatorial orbit has no definite node, and a circular one no perigee.
    vectors = zip(one.sgp4_tsince(0.0)[1:], other.sgp4_tsince(0.0)[1:], strict=True)
    return any(dist(own, others) > APART * hypot(*own) for own, others in vectors)


def _elements_of(model: Satrec) -> tuple[float, ...]:
    """Return a set's epoch and orbit, rounded so that they are the same in every format."""
    elements = model.no_kozai, model.ecco, model.inclo, model.nodeo, model.argpo, model.mo
    return _epoch_s(model), *(round(each, 6) for each in elements)


def _epoch_s(model: Satrec) -> int:
    return round(epoch_of(model).timestamp())
