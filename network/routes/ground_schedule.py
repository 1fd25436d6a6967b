"""Decide which passes of satellites over ground stations carry traffic: those that are booked and get an antenna."""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from heapq import heappop, heappush
from typing import NamedTuple

from quorbit.network.arrays import SECOND_NS
from quorbit.network.space.ground import GroundStation


class GroundWindow(NamedTuple):
    """A period [begin_ns, end_ns) of the link between a station and a satellite, both given by their indices."""

    begin_ns: int
    station: int
    satellite: int
    end_ns: int
    longest_km: float = 0.0
    """The greatest length of the link during the pass."""
    booking: int = -1
    """The index of the booking to which the window belongs, or -1."""


class GroundSchedule(NamedTuple):
    """The periods in which stations can use satellites: in view, also booked, and also given an antenna."""

    in_view: list[GroundWindow]
    booked: list[GroundWindow]
    """The periods that are in view and booked. Without bookings, these are all periods in view."""
    served: list[GroundWindow]
    """The periods that are in view, booked, and have an antenna."""


def keep_booked(
    in_view: Iterable[GroundWindow], bookings: Iterable[GroundWindow], step_ns: int
) -> Iterator[GroundWindow]:
    """Yield the parts of the booked time windows (`bookings`) in which the station can really see the satellite.

    `in_view` has the visible periods, in time order for each station and satellite. They were found by sampling every
    `step_ns`.
    """
    passes: dict[tuple[int, int], list[GroundWindow]] = {}
    for each in in_view:
        passes.setdefault((each.station, each.satellite), []).append(each)
    for number, booking in enumerate(bookings):
        same = passes.get((booking.station, booking.satellite), [])
        for index in range(bisect_right(same, booking.begin_ns, key=lambda each: each.end_ns), len(same)):
            seen = same[index]
            # The satellite rose up to one step before it was first seen, so a booking may begin that much earlier.
            begin_ns = max(booking.begin_ns, seen.begin_ns - step_ns, 0)
            if begin_ns >= booking.end_ns:
                break
            yield seen._replace(begin_ns=begin_ns, end_ns=min(booking.end_ns, seen.end_ns), booking=number)


def assign_antennas(windows: Iterable[GroundWindow], stations: Sequence[GroundStation]) -> Iterator[GroundWindow]:
    """Assign the stations' antennas to the satellite passes in `windows`, and yield the parts that get an antenna.

    Passes are served first come, first served. If all antennas are busy, a pass starts late or is skipped.
    """
    # An antenna follows one satellite to the end of its window, and then needs the station's set-up time.
    busy_until_ns: list[list[int]] = [[] for _ in stations]
    for window in sorted(windows):
        station, busy = stations[window.station], busy_until_ns[window.station]
        if station.antennas is None:
            yield window
            continue
        all_used = len(busy) == station.antennas
        begin_ns = max(window.begin_ns, busy[0]) if all_used else window.begin_ns
        if begin_ns < window.end_ns:
            if all_used:
                heappop(busy)
            heappush(busy, window.end_ns + round(station.setup_s * SECOND_NS))
            yield window._replace(begin_ns=begin_ns)
