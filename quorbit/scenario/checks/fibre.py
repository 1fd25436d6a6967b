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
    """Check that a station with a dish or without fibre has an antenna."""
    for number, station in enumerate(places.draft.ground_station):
        if station.dish and not (places.draft.shell and station.has_antenna):
            text = 'needs satellites, such as constellation = "starlink"'
            why = (
                text if station.has_antenna else "cannot be combined with customer or fibre_only, which have no antenna"
            )
            yield Mistake(("ground_station", number, "dish"), why, station.dish)
        elif not (station.fibre or station.has_antenna):
            text = "leaves this site without any link, as it has no antenna either; remove customer or fibre_only"
            yield Mistake(("ground_station", number, "fibre"), text, False)


def check_gateways(places: Places) -> Iterator[Mistake]:
    """Check that a real chain's replicas on satellites or behind dishes can reach those on fibre."""
    draft = places.draft
    on_fibre = [table.on == TERRESTRIAL for table in draft.committee]
    if draft.real_chain is None or not draft.shell or all(on_fibre) or not any(on_fibre):
        return
    if draft.network.terrestrial != "none" and not any(station.is_gateway for station in draft.ground_station):
        text = 'needs gateways to the hosts on fibre, such as ground_stations = ["New York", "London", "Singapore"]'
        yield Mistake(("committee", on_fibre.index(False), "on"), text)
