"""What a replica may know about the network in advance: where the replicas are, and the delays between them."""

import math
from collections.abc import Callable, Sequence
from typing import NamedTuple

import msgspec

Position = tuple[float, float, float]
"""Earth-fixed (ITRS) coordinates in km: x points to latitude 0 and longitude 0, and z to the North Pole."""
Place = str | tuple[float, float]
"""The name of a ground station, a known city or a cloud region, or a latitude and a longitude in degrees."""


class Endpoint(msgspec.Struct, frozen=True):
    """Where a replica is."""

    name: str
    """Its address, such as `sat/s1/03/11` or `gs/svalbard`."""
    kind: str
    """One of "orbit", "ground" (linked to satellites), "terrestrial" (linked by fibre) and "laboratory"."""
    shell: str | None = None
    """The name of its shell; None unless it is a satellite."""
    plane: int | None = None
    """The number of its orbital plane within the shell; None on the ground, and for a satellite outside all planes."""


class Geometry(NamedTuple):
    """The source of a forecast's positions."""

    locate: Callable[[int, int], tuple[Position | None, bool]]
    """`locate(replica, at_ns)` returns the replica's position, and whether it is sunlit."""
    place_km: Callable[[Place], Position]


class Forecast:
    """The endpoints of a committee, their positions and their delays, predicted without faults and without load.

    All replicas get the same answers, in virtual time and on real nodes, so they can agree on what they derive.
    """

    __slots__ = ("_delay_ns", "_endpoints", "_geometry", "_start_ns")

    def __init__(
        self,
        endpoints: Sequence[Endpoint],
        delay_ns: Callable[[int, int, int], int | None],
        start_ns: int = 0,
        geometry: Geometry | None = None,
    ) -> None:
        """Build a forecast from the function `delay_ns(source, target, at_ns)`.

        Without `endpoints`, every question raises `ValueError`.
        """
        self._endpoints, self._delay_ns, self._start_ns = tuple(endpoints), delay_ns, start_ns
        self._geometry = geometry

    @classmethod
    def uniform(cls, n: int, delay_ns: int) -> Forecast:
        """Return the forecast of `n` replicas in a laboratory, with the same delay between any two."""
        endpoints = [Endpoint(f"lab/{replica}", "laboratory") for replica in range(n)]
        return cls(endpoints, lambda source, target, _: 0 if source == target else delay_ns)

    @property
    def start_ns(self) -> int:
        """The scheduled start of the committee's epoch; 0 if the committee never changes."""
        return self._start_ns

    def endpoint(self, replica: int) -> Endpoint:
        """Return where `replica` is."""
        self._check(replica)
        return self._endpoints[replica]

    def delay_ns(self, source: int, target: int, at_ns: int | None = None) -> int | None:
        """Return the one-way delay of a small message that is sent at `at_ns`, by default at `start_ns`.

        The time is rounded down to a multiple of `facts.forecast_interval_s` within the run. The delay includes waits
        for contacts, but no jitter. It is None if the message would not arrive.
        """
        self._check(source)
        self._check(target)
        return self._delay_ns(source, target, self._start_ns if at_ns is None else at_ns)

    def position_km(self, replica: int, at_ns: int | None = None) -> Position | None:
        """Return the Earth-fixed (x, y, z) of `replica` at `at_ns`, by default at `start_ns`, to the metre.

        The time is rounded down to a multiple of `facts.forecast_interval_s`, at most `facts.forecast_horizon_s` after
        the run. The result is None in a laboratory, and for a satellite whose orbit has decayed.
        """
        return self._locate(replica, at_ns)[0]

    def sunlit(self, replica: int, at_ns: int | None = None) -> bool:
        """Return True if `replica` sees the Sun's centre at `at_ns`, which is rounded as in `position_km`.

        On the ground that is by day. A laboratory is always sunlit, and a satellite whose orbit has decayed never.
        """
        return self._locate(replica, at_ns)[1]

    def distance_km(self, replica: int, place: Place, at_ns: int | None = None) -> float:
        """Return the straight-line distance from `place` to `position_km(replica, at_ns)`, to the metre.

        It is infinite for a replica without a position, so that distances can always be compared. Raises `ValueError`
        for an unknown place.
        """
        position_km = self.position_km(replica, at_ns)
        place_km = None if self._geometry is None else self._geometry.place_km(place)
        if position_km is None or place_km is None:
            return math.inf
        return round(math.dist(position_km, place_km), 3)

    def among(self, members: Sequence[int], start_ns: int | None = None) -> Forecast:
        """Return the forecast for `members`, numbered from 0, whose epoch begins at `start_ns` if that is given."""
        if not self._endpoints:
            return self
        geometry = self._geometry
        if geometry is not None:
            geometry = geometry._replace(locate=lambda replica, at_ns: self._locate(members[replica], at_ns))
        return Forecast(
            [self._endpoints[member] for member in members],
            lambda source, target, at_ns: self._delay_ns(members[source], members[target], at_ns),
            self._start_ns if start_ns is None else start_ns,
            geometry,
        )

    def _locate(self, replica: int, at_ns: int | None) -> tuple[Position | None, bool]:
        kind = self.endpoint(replica).kind
        if self._geometry is not None:
            return self._geometry.locate(replica, self._start_ns if at_ns is None else at_ns)
        if kind == "laboratory":
            return None, True
        raise ValueError("the forecast has no positions, because the protocol's facts do not set forecast_horizon_s")

    def _check(self, replica: int) -> None:
        if not self._endpoints:
            raise ValueError("the protocol has no forecast, because its facts do not set forecast_interval_s")
        if not 0 <= replica < len(self._endpoints):
            raise ValueError(f"there is no replica {replica}, only 0 to {len(self._endpoints) - 1}")


NO_FORECAST = Forecast((), lambda source, target, at_ns: None)
"""The forecast of a protocol that has not asked for one."""
