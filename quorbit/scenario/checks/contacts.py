"""Validation of the keys that decide when links exist: contact plans, booked passes, antennas and horizons."""

from collections.abc import Iterator
from math import isinf

from quorbit.network.tables.table_files import TableError
from quorbit.network.tables.text_files import describe_files
from quorbit.scenario.files.booking_files import booking_mistake, read_bookings
from quorbit.scenario.files.time_windows import format_timestamp, unix_ns
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.network_keys import GroundStationTable
from quorbit.scenario.quantities import seconds, unknown_name_message
lazy from quorbit.scenario.files.contact_files import read_contacts


def check_contact_file(places: Places) -> Iterator[Mistake]:
    """Check the contact plan in `network.file`, which lists when each link exists.

    The file must parse, contain every node in `network.nodes`, and overlap the run in time.
    """
    network, start = places.draft.network, places.draft.start
    if network.nodes and network.model != "contacts":
        yield Mistake(("network", "nodes"), 'needs model = "contacts"', list(network.nodes))
    if network.contact_file is None:
        return
    path, name = ("network", "file"), network.contact_file.name
    if network.round_trips:
        yield Mistake(("network", "round_trips"), 'belongs to model = "matrix", not to model = "contacts"', True)
    try:
        plan = read_contacts(network.contact_file, start)
    except TableError as error:
        yield Mistake(path, f"line {error.line} {error.text}", name)
        return
    for index, node in enumerate(network.nodes):
        if node not in plan.nodes:
            yield Mistake(("network", "nodes", index), unknown_name_message(node, f"node of {name}", plan.nodes), node)
        elif node in network.nodes[:index]:
            yield Mistake(("network", "nodes", index), "is already listed", node)
    if plan.absolute and start is not None:
        start_ns, end_ns = unix_ns(start), unix_ns(start) + seconds(places.draft.duration_s)
        if not any(each.begin_ns < end_ns and start_ns < each.end_ns for each in plan.contacts):
            first = format_timestamp(min(each.begin_ns for each in plan.contacts))
            text = f"has no contact during the run from {format_timestamp(start_ns)}; its first is at {first}"
            yield Mistake(path, f"{text}, so change start or leave it out", name)


def check_bookings(places: Places) -> Iterator[Mistake]:
    """Check that the file of booked satellite passes (`network.bookings`) parses and suits the network settings."""
    network, path = places.draft.network, ("network", "bookings")
    if network.bookings is None:
        if network.satellite_names:
            yield Mistake(("network", "satellite_names"), "needs network.bookings, whose names it translates")
        return
    needs = {
        'orbits: at least one [[shell]] and one [[ground_station]], and model = "latency"': (
            network.laboratory or not places.draft.shell or not places.station_names
        ),
        "store_and_forward = true, so that messages wait for the booked passes": not network.store_and_forward,
        'gsl_policy = "all" and no gsl_terminals: the bookings choose the links': (
            network.gsl_policy != "all" or network.gsl_terminals is not None
        ),
        "a finite reconfiguration_interval_s, at which passes are found": isinf(network.reconfiguration_interval_s),
    }
    if missing := next((need for need, is_missing in needs.items() if is_missing), None):
        yield Mistake(path, f"needs {missing}", describe_files(network.bookings, short=True))
    try:
        read_bookings(network.bookings)
    except TableError as error:
        yield booking_mistake(error, network.bookings)


def check_gsl_acquisition(places: Places) -> Iterator[Mistake]:
    """Check that `gsl_acquisition_s` is not set where antennas are assigned to whole passes."""
    network = places.draft.network
    if network.gsl_acquisition_s and network.store_and_forward and not network.laboratory:
        text = (
            "does not go with store_and_forward = true, under which antennas follow a schedule of passes; remove it,"
            " and give the stations antennas and setup_s, the time between two passes"
        )
        yield Mistake(("network", "gsl_acquisition_s"), text, network.gsl_acquisition_s)


def check_station(places: Places, station: GroundStationTable, path: KeyPath) -> Iterator[Mistake]:
    """Check that a ground station sets `antennas`, `setup_s` and `horizon_deg` only where they have an effect."""
    network = places.draft.network
    if station.elevation_mask_deg < 0 and station.horizon_deg is None:
        text = "must be 0 or more; for a station that sees below the horizontal, give horizon_deg"
        yield Mistake((*path, "elevation_mask_deg"), text, station.elevation_mask_deg)
    given = [key for key in ("antennas", "setup_s", "horizon_deg") if getattr(station, key) is not None]
    if not station.has_antenna or network.laboratory or not places.draft.shell:
        text = 'needs orbits: at least one [[shell]], and model = "latency", "full" or "links"'
        text = "does not go with fibre_only = true, as such a site has no antenna" if station.fibre_only else text
        text = "does not go with customer = true, as a customer has no antenna" if station.customer else text
        yield from (Mistake((*path, key), text) for key in given)
        return
    if station.setup_s and not network.store_and_forward:
        text = "needs network.store_and_forward = true; without it, network.gsl_acquisition_s is the time of a handover"
        yield Mistake((*path, "setup_s"), text, station.setup_s)
    elif station.setup_s and station.antennas is None:
        text = "needs antennas, such as antennas = 1; with unlimited antennas one is always ready"
        yield Mistake((*path, "setup_s"), text, station.setup_s)
    if station.horizon_deg is not None and network.gsl_max_range_km is not None:
        yield Mistake((*path, "horizon_deg"), "is replaced by network.gsl_max_range_km; give one")
