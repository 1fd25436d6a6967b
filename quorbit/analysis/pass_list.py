"""The list of satellite passes over a scenario's ground stations, with the part of each pass that a run uses."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from quorbit.network.arrays import SECOND_NS
from quorbit.network.routes.ground_schedule import GroundSchedule, GroundWindow
from quorbit.network.space.links import Topology
from quorbit.network.space.passes import Pass, find_passes
from quorbit.scenario.files.booking_files import AVAILABLE, BOOKED
from quorbit.scenario.files.time_windows import format_timestamp, unix_ns

PASS_COLUMNS: Final = ("station", "satellite", "rise", "set", "max_elevation_deg")
LINK_COLUMNS: Final = ("start", "end", "status")
"""The extra columns of a store-and-forward network: when the link is up, and whether the run uses the pass."""


def pass_table(topology: Topology, until_s: float, schedule: GroundSchedule | None) -> list[Sequence[object]]:
    """Return a table of the satellite passes over ground stations until `until_s`, sorted by the time of rising.

    The first row is the header. If a `schedule` of ground links is given, the rows also say which passes carry a link.
    """
    constellation, start_ns = topology.constellation, unix_ns(topology.constellation.start)
    passes = find_passes(constellation, topology.ground, until_s)

    def describe(each: Pass) -> tuple[object, ...]:
        rise, sets = (format_timestamp(start_ns + _rounded_ns(time_s)) for time_s in (each.rise_s, each.set_s))
        names = topology.stations[each.station].name, constellation.endpoints[each.satellite]
        return *names, rise, sets, round(each.max_elevation_deg, 1)

    if schedule is None:
        return [PASS_COLUMNS, *map(describe, passes)]
    rows: list[Sequence[object]] = [(*PASS_COLUMNS, *LINK_COLUMNS)]
    for each, begin_ns, end_ns, status in sorted(_with_links(passes, schedule.served, topology)):
        rows.append((*describe(each), *(format_timestamp(start_ns + at_ns) for at_ns in (begin_ns, end_ns)), status))
    return rows


def _rounded_ns(time_s: float) -> int:
    """Convert seconds to nanoseconds, rounded to the 0.1 s to which rise and set times are accurate."""
    return round(time_s * 10) * SECOND_NS // 10


def _with_links(
    passes: Iterable[Pass], served: Iterable[GroundWindow], topology: Topology
) -> Iterator[tuple[Pass, int, int, str]]:
    """Yield (pass, start in ns, end in ns, status) for each satellite pass, saying whether it carries a ground link.

    A pass with a link in `served` is `BOOKED`, and gets the link's times. Any other pass is `AVAILABLE`, and keeps its
    own times.
    """
    by_link: dict[tuple[int, int], list[Pass]] = {}
    for each in passes:
        by_link.setdefault((each.station, each.satellite), []).append(each)
    unused = {*same for same in by_link.values()}
    for window in served:
        begin_s, end_s = window.begin_ns / SECOND_NS, window.end_ns / SECOND_NS
        same = by_link.get((window.station, window.satellite), [])
        during = [each for each in same if each.rise_s < end_s and begin_s < each.set_s]
        unused.difference_update(during)
        # A link may have no pass: links are sampled at other times, and last until the sample after the set.
        station = topology.stations[window.station]
        grazing = Pass(begin_s, window.station, window.satellite, end_s, station.elevation_mask_deg)
        yield during[0] if during else grazing, window.begin_ns, window.end_ns, BOOKED
    for each in unused:
        yield each, _rounded_ns(each.rise_s), max(_rounded_ns(each.set_s), _rounded_ns(each.rise_s + 0.1)), AVAILABLE
