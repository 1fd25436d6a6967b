"""Matching of location names in different spellings: "New York", "new-york" and "NEW_YORK" are the same location."""

import re
from collections.abc import Iterable
from functools import cached_property
from typing import Final
from unicodedata import combining, normalize

from quorbit.network.space.endpoint_names import pad_satellite

SUMMARY_LABELS: Final = frozenset({"total", "grand-total", "sum", "average", "avg", "mean"})
"""The `place_key` of labels that spreadsheets give to a row or column that summarises the others."""
_FORMER_NAMES: Final = {"bangalore": "bengaluru", "bombay": "mumbai", "kiev": "kyiv", "peking": "beijing"}
_STATION: Final = re.compile(r"(?:(?<=^)|(?<=^link/)|(?<=~))(gs|net)/([^~]+)")
"""Matches gs/NAME or net/NAME within the name of an endpoint or a link."""
_SATELLITE: Final = re.compile(r"(?<![^/~])sat/[^/~]+/\d+/\d+(?=$|~)")
"""Matches sat/SHELL/PLANE/INDEX, also within the name of a link."""


def place_key(name: str) -> str:
    """Normalise a location's name for comparison, ignoring letter case, word separators and Unicode normal form."""
    folded = normalize("NFKC", normalize("NFKC", name).casefold())
    return re.sub(r"[\s_/-]+", "-", folded.strip())


def city_key(name: str) -> str:
    """Normalise a city's name for comparison, ignoring case, separators and accents: "São Paulo" is sao-paulo.

    A city's former name is replaced by its current one.
    """
    key = "".join(letter for letter in normalize("NFD", place_key(name)) if not combining(letter))
    return _FORMER_NAMES.get(key, key)


def without_number(name: str) -> str:
    """Return "Tokyo" for "Tokyo 2" and "Tokyo-2", which are the names that loading gives to hosts in one place."""
    return re.sub(r"(?<=.)[ -]\d+$", "", name)


def on_fibre(endpoint: str) -> str:
    """Return an endpoint's or a link's name with net/NAME in place of each gs/NAME."""
    return _STATION.sub(r"net/\2", endpoint)


def first_spellings(names: Iterable[str]) -> dict[str, str]:
    """Map each name to its first spelling in `names`. Given "New York" and "new-york", both map to "New York"."""
    first: dict[str, str] = {}
    return {name: first.setdefault(place_key(name), name) for name in names}


class PlaceNames:
    """A set of location names with a lookup that ignores letter case and word separators."""

    def __init__(self, names: Iterable[str]) -> None:
        self._names = frozenset(names)

    @cached_property
    def _alike(self) -> dict[str, str | None]:
        """A map from each normalised location name to its original spelling, or to None if that is ambiguous."""
        alike: dict[str, str | None] = {}
        for name in self._names:
            key = place_key(name)
            alike[key] = None if key in alike else name
        return alike

    def find(self, name: str) -> str | None:
        """Look up `name` among the stored names, ignoring case and word separators if there is no exact match.

        Returns the stored spelling, or None if no name or several names match.
        """
        return name if name in self._names else self._alike.get(place_key(name))

    def spell(self, endpoint: str) -> str:
        """Return an endpoint or link name with each station's declared spelling, and each satellite's zeros."""
        endpoint = _SATELLITE.sub(lambda found: pad_satellite(found[0]), endpoint)
        return _STATION.sub(lambda found: f"{found[1]}/{self.find(found[2]) or self._find_city(found[2])}", endpoint)

    def _find_city(self, name: str) -> str:
        """Return the stored name that means the same city as `name`, or `name` itself unless there is exactly one."""
        same = [other for other in self._names if city_key(other) == city_key(name)]
        return same[0] if len(same) == 1 else name
