"""Matches the rows of `network.bookings` to a scenario's stations and satellites, and compares them with the orbits."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from quorbit.network.arrays import SECOND_NS
from quorbit.network.model import DAY_NS
from quorbit.network.routes.ground_schedule import GroundWindow
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.space.constellation import Constellation, ElementShell
from quorbit.network.space.endpoint_names import pad_satellite
from quorbit.network.space.ground import GroundStation
from quorbit.network.tables.table_files import TableError
from quorbit.network.tables.text_files import Files, describe_files, warning_on_lines
from quorbit.run_warnings import Kind, RunWarning, of_kind
from quorbit.scenario import Scenario
from quorbit.scenario.files.booking_files import BookingRow, booking_mistake, read_bookings
from quorbit.scenario.files.time_windows import check_overlaps, format_timestamp, unix_ns
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.network_keys import Walker
from quorbit.scenario.place_names import place_key
from quorbit.scenario.quantities import in_short, seconds, unknown_name_message
lazy from quorbit.network.space.elements import read_elements

_MOST_NAMES: Final = 10
"""Number of unknown names that get a warning each; the rest are counted."""
_STK_CLASSES: Final = ("Facility/", "Place/", "Satellite/")


@dataclass(frozen=True)
class Bookings:
    """The satellite passes that a scenario books at ground stations, and warnings about unused rows of the file.

    Times count from the start of the run.
    """

    windows: tuple[GroundWindow, ...]
    warnings: tuple[str, ...]
    rows: tuple[BookingRow, ...]
    """The row of each window, with the scenario's own names of its station and satellite."""


def bookings_of(scenario: Scenario, constellation: Constellation, stations: Sequence[str]) -> Bookings | None:
    """Read a scenario's booked passes, or return None if it has no such file. Raises ScenarioError.

    The result refers to a station by its index in `stations`.
    """
    file = scenario.network.bookings
    if file is None:
        return None
    try:
        return _match_bookings(scenario, file, constellation, stations)
    except TableError as error:
        raise scenario.error([booking_mistake(error, file)]) from None


def _match_bookings(scenario: Scenario, file: Files, constellation: Constellation, stations: Sequence[str]) -> Bookings:
    read, start_ns = read_bookings(file), unix_ns(constellation.start)
    origin_ns = start_ns - (0 if read.absolute else unix_ns(scenario.network.bookings_start or constellation.start))
    station_of, satellite_of = _station_indices(scenario, stations), _satellite_indices(constellation)
    satellite_of |= _given_names(scenario, satellite_of, constellation)
    keys = {name: _key(name) for name in {name for row in read.rows for name in (row.station, row.satellite)}}
    keys |= {
        number: _key(name)
        for number, name in read.station_names.items()
        if _key(name) in station_of and keys[number] not in station_of
    }
    windows, rows, unknown = [], [], dict[tuple[str, str], list[BookingRow]]()
    for row in read.rows:
        station, satellite = row.station, row.satellite
        if keys[station] not in station_of and keys[satellite] in station_of:
            station, satellite = satellite, station
        if keys[station] not in station_of:
            unknown.setdefault(("station", station), []).append(row)
        elif keys[satellite] not in satellite_of:
            unknown.setdefault(("satellite", satellite), []).append(row)
        else:
            ends = station_of[keys[station]], satellite_of[keys[satellite]]
            windows.append(GroundWindow(row.begin_ns - origin_ns, *ends, row.end_ns - origin_ns))
            rows.append(row._replace(station=stations[ends[0]], satellite=constellation.endpoints[ends[1]]))
    notes = [(unknown[name], _unknown_name(*name, stations, constellation)) for name in list(unknown)[:_MOST_NAMES]]
    if not windows:
        (row, *_), why = notes[0]
        raise TableError(row.file, row.line, f"cannot be used, nor can any other: {why}")
    windows, rows, repeated = _without_repeats(windows, rows)
    check_overlaps(lambda row: row.file, rows, lambda row: (row.station, row.satellite), _describe)
    if not any(each.end_ns > 0 and each.begin_ns < max(seconds(scenario.duration_s), DAY_NS) for each in windows):
        first, row = min(zip(windows, rows, strict=True))
        begins, start = format_timestamp(start_ns + first.begin_ns), format_timestamp(start_ns)
        text = f"has the first booking, at {begins}, and none lies within the run from {start}; set start to that day"
        raise TableError(row.file, row.line, text)
    warnings = [_warning_on_rows(some, f"the booking is not used: {why}") for some, why in notes]
    if repeated:
        warnings.append(_warning_on_rows(repeated, "repeats an earlier booking, which is used once"))
    if (more := len(unknown) - len(notes)) > 0:
        warnings.append(f"{describe_files(file)}: the bookings of {more:,} more unknown names are not used")
    used = set(keys.values())
    if unused := [name for name in scenario.network.satellite_names or () if _key(name) not in used]:
        name = describe_files(file, short=True)
        warnings.append(f"network.satellite_names: {name} has no booking of {in_short(unused, 3)}")
    return Bookings(tuple(windows), (*read.warnings, *warnings), tuple(rows))


def _without_repeats(
    windows: Sequence[GroundWindow], rows: Sequence[BookingRow]
) -> tuple[list[GroundWindow], list[BookingRow], list[BookingRow]]:
    """Return the distinct windows, their rows, and the other rows. Exports of overlapping periods share passes."""
    first, repeated = dict[GroundWindow, BookingRow](), []
    for window, row in zip(windows, rows, strict=True):
        if window in first:
            repeated.append(row)
        else:
            first[window] = row
    return list(first), list(first.values()), repeated


def _describe(row: BookingRow) -> str:
    return f"booking of {row.satellite} at {row.station}"


def _warning_on_rows(rows: Sequence[BookingRow], text: str) -> str:
    """Format one warning for several rows. It lists the lines of the first file, and counts those of the others."""
    lines = [row.line for row in rows if row.file == rows[0].file]
    warning = warning_on_lines(rows[0].file, lines, text)
    return warning if len(lines) == len(rows) else f"{warning}; other files have {len(rows) - len(lines):,} more"


def _key(name: str) -> str:
    """Normalise the name of a station or satellite in a table of bookings, for comparison."""
    if name.startswith("arn:"):  # AWS ends a satellite's resource name with its ID
        name = name.rpartition("/")[2]
    for prefix in ("gs/", *_STK_CLASSES):
        name = name.removeprefix(prefix)
    return place_key(name.lstrip("0") if name.isdecimal() else pad_satellite(name))


def _station_indices(scenario: Scenario, stations: Sequence[str]) -> dict[str, int]:
    """Map the normalised name and the `id` of each ground station to its index in `stations`."""
    indices = {name: index for index, name in enumerate(stations)}
    by_id = {_key(each.id): indices[each.name] for each in scenario.ground_station if each.id and each.name in indices}
    return by_id | {_key(name): index for name, index in indices.items()}


def _satellite_indices(constellation: Constellation) -> dict[str, int]:
    """Map the names by which a booking can refer to a satellite to that satellite's index.

    Names are normalised, and ambiguous ones are left out.
    """
    # A satellite is named by its endpoint, with or without "sat/" and the shell, or by the name in its element set.
    titles = {
        f"sat/{shell.name}/{number}": title
        for shell in constellation.shells
        if isinstance(shell, ElementShell)
        for number, title in zip(read_elements(shell.file).names, read_elements(shell.file).titles, strict=True)
        if title
    }
    named = [
        (key, index)
        for index, endpoint in enumerate(constellation.endpoints)
        for key in {
            _key(name) for name in (*(endpoint.split("/", cut)[-1] for cut in range(3)), titles.get(endpoint, endpoint))
        }
    ]
    counts = Counter(key for key, _ in named)
    return {key: index for key, index in named if counts[key] == 1}


def _given_names(scenario: Scenario, known: Mapping[str, int], constellation: Constellation) -> dict[str, int]:
    """Map the normalised keys of `network.satellite_names` to satellites. Raises ScenarioError for an unknown one."""
    given = scenario.network.satellite_names or {}
    text = f"does not name one satellite; write an endpoint, such as {constellation.endpoints[0]}"
    if wrong := [(theirs, ours) for theirs, ours in given.items() if _key(ours) not in known]:
        raise scenario.error([Mistake(("network", "satellite_names", theirs), text, ours) for theirs, ours in wrong])
    return {_key(theirs): known[_key(ours)] for theirs, ours in given.items()}


def _unknown_name(kind: str, name: str, stations: Sequence[str], constellation: Constellation) -> str:
    if kind == "station":
        return unknown_name_message(name, "ground station", stations)
    remedy = f"write an endpoint, such as {constellation.endpoints[0]}, or add the name to network.satellite_names"
    return f'"{name}" does not name one satellite; {remedy}'


def booking_warnings(scenario: Scenario, orbits: OrbitDelays | None) -> Iterator[RunWarning]:
    """Yield warnings about booked satellite passes that cannot be used in full.

    The causes are an unknown name, a satellite that is out of view, or a station without a free antenna.
    """
    file = scenario.network.bookings
    if file is None or orbits is None:
        return
    constellation, stations = orbits.topology.constellation, orbits.topology.stations
    bookings = bookings_of(scenario, constellation, [station.name for station in stations])
    assert bookings is not None, "the scenario has a file of bookings"
    yield from of_kind(Kind.DATA_FILE, "network.bookings", bookings.warnings)
    # Timeouts are derived from contacts up to about a day after the run. Later bookings hardly matter.
    until_ns = max(seconds(scenario.duration_s), DAY_NS) + DAY_NS
    schedule, step_ns = orbits.ground_schedule(until_ns), seconds(scenario.network.reconfiguration_interval_s)
    in_view_ns, served_ns = _durations_ns(schedule.booked), _durations_ns(schedule.served)
    problems: dict[str, list[tuple[BookingRow, str]]] = {}
    for number, (booking, row) in enumerate(zip(bookings.windows, bookings.rows, strict=True)):
        if 0 < booking.end_ns <= until_ns:
            station, wanted_ns = stations[booking.station], booking.end_ns - max(booking.begin_ns, 0)
            for kind, text in _losses(station, wanted_ns, in_view_ns[number], served_ns[number], step_ns):
                problems.setdefault(kind, []).append((row, f"the {_describe(row)} {text}"))
    for same in problems.values():
        yield RunWarning(Kind.DATA_FILE, "network.bookings", _warning_on_rows([row for row, _ in same], same[0][1]))
    missed = len(problems.get("outside", ())) + len(problems.get("longer", ()))
    if 2 * missed > sum(0 < each.end_ns <= until_ns for each in bookings.windows) and (
        advice := epoch_advice(scenario)
    ):
        yield RunWarning(Kind.DATA_FILE, "network.bookings", f"most bookings do not match the passes{advice}")


def epoch_advice(scenario: Scenario) -> str:
    """Return a clause on keeping the orbits of dated bookings under another `start`; "" if they do not follow it."""
    file, shells = scenario.network.bookings, enumerate(scenario.shell)
    keys = [f"shell.{at}.epoch=TIME" for at, shell in shells if isinstance(shell, Walker) and shell.epoch is None]
    if file is None or not keys or not (read_bookings(file).absolute or scenario.network.bookings_start):
        return ""
    return (
        "; a shell without an epoch moves with start, so if the passes were booked for another start, give that one:"
        f" --set {' '.join(keys)}"
    )


def _losses(
    station: GroundStation, wanted_ns: int, in_view_ns: int, served_ns: int, tolerance_ns: int
) -> Iterator[tuple[str, str]]:
    """Yield (kind of problem, description) for each reason why a booked satellite pass cannot be used in full.

    The booking lasts `wanted_ns`. Of that time, the satellite is visible for `in_view_ns`, and gets an antenna for
    `served_ns`.
    """
    mask = "the horizon" if station.horizon_deg else f"elevation_mask_deg = {station.elevation_mask_deg:g}"
    if not in_view_ns:
        yield "outside", f"is outside every pass above {mask}, and is not used"
    elif wanted_ns - in_view_ns > tolerance_ns:
        yield "longer", f"is cut by {(wanted_ns - in_view_ns) / SECOND_NS:.0f} s to the pass above {mask}"
    if served_ns < in_view_ns:
        lost = f"loses its first {(in_view_ns - served_ns) / SECOND_NS:g} s" if served_ns else "is not used"
        limits = f"antennas = {station.antennas} and setup_s = {station.setup_s:g}"
        yield "busy", f"{lost}, because with {limits} no antenna is free"


def _durations_ns(windows: Iterable[GroundWindow]) -> Mapping[int, int]:
    """Return the total duration in ns of each booking's time windows, keyed by the booking's index."""
    total_ns: Counter[int] = Counter()
    for window in windows:
        total_ns[window.booking] += window.end_ns - window.begin_ns
    return total_ns
