"""A forecast as rows at regular times: computed on demand in virtual time, and in advance for real nodes."""

import re
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Final
from unicodedata import normalize

import msgspec
import numpy as np

from quorbit.consensus.forecast import Endpoint, Forecast, Geometry, Place, Position
from quorbit.network.arrays import UNREACHABLE, IntArray
from quorbit.network.space.ground import GroundStation, positions_itrs_km

POSITION_COLUMNS: Final = 5
"""A host's row has x, y and z in whole metres, then 1 if it has a position, and 1 if it is sunlit."""

Coordinates = tuple[float, float, float]
"""Latitude and longitude in degrees, and altitude in metres."""


class PositionTable(msgspec.Struct, frozen=True):
    """The positions of all hosts at `steps` times, and the named places on the ground."""

    steps: int
    places: dict[str, Coordinates]
    rows: bytes = b""
    """Little-endian int64 values, indexed by [step, host, column]; empty if they are computed on demand."""

    def geometry(self, n: int, interval_ns: int, rows: Callable[[int], IntArray] | None) -> Geometry:
        """Return the geometry of `n` hosts. `rows(step)` computes their rows if the table does not hold them."""
        stored = np.frombuffer(self.rows, dtype="<i8").reshape(-1, n, POSITION_COLUMNS)
        # The words decide first, because us-east-1 and us-east1 are different cloud regions.
        by_words = {_words(name): coordinates for name, coordinates in self.places.items()}
        by_letters = {_letters(name): coordinates for name, coordinates in self.places.items()}

        def find(name: str) -> Coordinates | None:
            return self.places.get(name) or by_words.get(_words(name)) or by_letters.get(_letters(name))

        def locate(host: int, at_ns: int) -> tuple[Position | None, bool]:
            step = _step(at_ns, interval_ns, self.steps)
            x_m, y_m, z_m, is_placed, is_sunlit = (stored[step] if rows is None else rows(step))[host].tolist()
            return (x_m / 1e3, y_m / 1e3, z_m / 1e3) if is_placed else None, bool(is_sunlit)

        def place_km(place: Place) -> Position:
            if isinstance(place, str) and (found := find(place)):
                return _ground_km(*found)
            if isinstance(place, str) or len(place) != 2:
                raise ValueError(f"no place is {place!r}; give a ground station, a known city or (latitude, longitude)")
            return _ground_km(*place, 0.0)

        return Geometry(locate, place_km)


class ForecastTable(msgspec.Struct, frozen=True, omit_defaults=True):
    """The endpoints of all hosts, and the `steps` times, `interval_ns` apart, at which their delays are predicted."""

    endpoints: Sequence[Endpoint]
    interval_ns: int
    steps: int
    delay_ns: bytes = b""
    """Little-endian int64 values, indexed by [step, source, target]; empty if they are computed on demand."""
    positions: PositionTable | None = None
    """None unless the protocol asks for positions."""

    def forecast(
        self, row: Callable[[int, int], IntArray] | None = None, position_rows: Callable[[int], IntArray] | None = None
    ) -> Forecast:
        """Return the forecast. If the table holds no values, the arguments compute them.

        `row(step, source)` gives the delays to all hosts, and `position_rows(step)` the positions of all hosts.
        """
        n = len(self.endpoints)
        stored = np.frombuffer(self.delay_ns, dtype="<i8").reshape(-1, n, n)

        def delay_ns(source: int, target: int, at_ns: int) -> int | None:
            step = _step(at_ns, self.interval_ns, self.steps)
            found_ns = int((stored[step, source] if row is None else row(step, source))[target])
            return None if found_ns == UNREACHABLE else found_ns

        geometry = None if self.positions is None else self.positions.geometry(n, self.interval_ns, position_rows)
        return Forecast(self.endpoints, delay_ns, geometry=geometry)


def _step(at_ns: int, interval_ns: int, steps: int) -> int:
    return min(max(0, int(at_ns) // interval_ns), steps - 1)


def _words(name: str) -> tuple[str, ...]:
    """Return the same words for "São Paulo", "sao-paulo" and "gs/sao_paulo"."""
    bare = name.removeprefix("gs/").removeprefix("net/").removeprefix("city/")
    words = re.split(r"[\s_-]+", normalize("NFKD", bare).casefold())
    return tuple("".join(filter(str.isalnum, word)) for word in words)


def _letters(name: str) -> str:
    return "".join(_words(name))


@lru_cache(1024)
def _ground_km(latitude_deg: float, longitude_deg: float, altitude_m: float) -> Position:
    """Return a place's position in whole metres, so that the last digits of a machine's sine do not matter."""
    station = GroundStation("for distance_km", latitude_deg, longitude_deg, altitude_m)
    x_km, y_km, z_km = (np.rint(positions_itrs_km([station])[0] * 1e3) / 1e3).tolist()
    return x_km, y_km, z_km
