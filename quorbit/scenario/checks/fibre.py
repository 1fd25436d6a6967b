"""Validation of the sites that lack an antenna or fibre, and of the gateways between them."""

from collections.abc import Iterator

from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import TERRESTRIAL, Places


def check_customers(places: Places) -> Iterator[Mistake]:
    """Check that the network has the fibre by which customer sites, which have no antenna, reach the stations."""
    network = places.draft.network
    for number, station in enumerate(places.draft.ground_station):
        if station.customer and (network.terrestrial == "none" or (places.draft.shell and not network.hybrid)):
            key = 'terrestrial = "fibre" or a CSV' if network.terrestrial == "none" else "hybrid = true"
            text = f"needs [network] {key}, as a customer reaches the stations only over fibre"
            yield Mistake(("ground_station", number, "customer"), text, True)


def check_fibre(places: Places) -> Iterator[Mistake]:
    """Check that a station without fibre has an antenna, and that hosts on fibre meet no routing over contacts."""
    stations = places.draft.ground_station
    for number, station in enumerate(stations):
        if station.dish and not (places.draft.shell and station.has_antenna):
            text = 'needs satellites, such as constellation = "starlink"'
            why = (
                text if station.has_antenna else "cannot be combined with customer or fibre_only, which have no antenna"
            )
            yield Mistake(("ground_station", number, "dish"), why, station.dish)
        elif not (station.fibre or station.has_antenna):
            text = "leaves this site without any link, as it has no antenna either; remove customer or fibre_only"
            yield Mistake(("ground_station", number, "fibre"), text, False)
    if places.draft.network.store_and_forward and any(station.fibre_only for station in stations):
        text = (
            "cannot keep the hosts of a chain, or others with fibre_only, off the satellites;"
            ' remove it: with network.transport.kind = "tcp", connections wait for the next contact'
        )
        yield Mistake(("network", "store_and_forward"), text, True)


def check_gateways(places: Places) -> Iterator[Mistake]:
    """Check that a real chain's replicas on satellites or behind dishes can reach those on fibre."""
    draft = places.draft
    on_fibre = [table.on == TERRESTRIAL for table in draft.committee]
    if draft.real_chain is None or not draft.shell or all(on_fibre) or not any(on_fibre):
        return
    if draft.network.terrestrial != "none" and not any(station.is_gateway for station in draft.ground_station):
        text = 'needs gateways to the hosts on fibre, such as ground_stations = ["New York", "London", "Singapore"]'
        yield Mistake(("committee", on_fibre.index(False), "on"), text)
