"""Endpoint names, generated on demand because a million strings would take 100 MB."""

import re
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, chain
from typing import overload


def pad_satellite(name: str) -> str:
    """Return sat/s1/02/07 for sat/s1/2/7, and 02/07 for its short name 2/7."""
    return re.sub(r"(?<![^/])(\d{1,9})/(\d{1,9})$", lambda found: f"{int(found[1]):02d}/{int(found[2]):02d}", name)


@dataclass(frozen=True)
class WalkerNames:
    """The names sat/SHELL/PLANE/INDEX of a Walker shell, plane by plane. Numbers are padded to two digits."""

    shell: str
    planes: int
    satellites_per_plane: int

    def __len__(self) -> int:
        return self.planes * self.satellites_per_plane

    def __getitem__(self, place: int) -> str:
        plane, index = divmod(place, self.satellites_per_plane)
        return f"sat/{self.shell}/{plane:02d}/{index:02d}"

    def __iter__(self) -> Iterator[str]:
        for plane in range(self.planes):
            before = f"sat/{self.shell}/{plane:02d}/"
            yield from (f"{before}{index:02d}" for index in range(self.satellites_per_plane))

    def find(self, plane: str, index: str) -> int | None:
        """Return the position in this shell of "sat/SHELL/{plane}/{index}"; None if there is none."""
        if not (plane.isdecimal() and index.isdecimal()) or int(index) >= self.satellites_per_plane:
            return None
        place = int(plane) * self.satellites_per_plane + int(index)
        return place if place < len(self) and self[place].endswith(f"/{plane}/{index}") else None


class Endpoints(Sequence[str]):
    """A read-only list of endpoint names, made of parts. The names in Walker shells are not stored."""

    # Those names are generated on demand. Looking up a duplicate name returns its first index.

    def __init__(self, *parts: WalkerNames | Sequence[str]) -> None:
        self.parts: tuple[WalkerNames | Sequence[str], ...] = tuple(
            *(part.parts if isinstance(part, Endpoints) else (part,)) for part in parts
        )
        self._first = list(accumulate(map(len, self.parts), initial=0))
        self._shells: dict[str, tuple[int, WalkerNames]] = {}
        self._others: dict[str, int] = {}
        for first, part in zip(self._first, self.parts, strict=False):
            if isinstance(part, WalkerNames):
                self._shells[part.shell] = first, part
            else:
                for place, name in enumerate(part, start=first):
                    self._others.setdefault(name, place)

    def __len__(self) -> int:
        return self._first[-1]

    @overload
    def __getitem__(self, place: int) -> str: ...
    @overload
    def __getitem__(self, place: slice) -> tuple[str, ...]: ...
    def __getitem__(self, place: int | slice) -> str | tuple[str, ...]:
        if isinstance(place, slice):
            return tuple(self[each] for each in range(*place.indices(len(self))))
        place = int(place)  # arithmetic on numpy integers is slow
        if not -len(self) <= place < len(self):
            raise IndexError(f"there are {len(self)} endpoints, and none at {place}")
        place %= len(self)
        part = bisect_right(self._first, place) - 1
        return self.parts[part][place - self._first[part]]

    def __iter__(self) -> Iterator[str]:
        return chain.from_iterable(self.parts)

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and self.find(name) is not None

    def index(self, name: str, start: int = 0, stop: int | None = None) -> int:
        """Return the index of `name`, which must lie in [start, stop). Raises ValueError otherwise."""
        place = self.find(name)
        if place is None or not start <= place < (len(self) if stop is None else stop):
            raise ValueError(f"{name!r} is not an endpoint here")
        return place

    def find(self, name: str) -> int | None:
        """Return the index of the endpoint `name`, or None if it is unknown."""
        place = self._others.get(name)
        if place is not None or not self._shells:
            return place
        kind, _, rest = name.partition("/")
        shell, _, rest = rest.partition("/")
        if kind != "sat" or shell not in self._shells:
            return None
        first, names = self._shells[shell]
        plane, _, index = rest.partition("/")
        place = names.find(plane, index)
        return None if place is None else first + place
