"""Defaults that follow from one other key: limits, elevation masks, and those of a contact plan."""

from contextlib import suppress
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from quorbit.scenario.application import APPLICATION_MEMPOOL_BYTES
from quorbit.scenario.files.time_windows import datetime_of
from quorbit.scenario.merge.layers import tables_at
from quorbit.scenario.quantities import Horizon, existing_file
lazy from quorbit.scenario.files.contact_files import read_contacts


def fill_in_limits(tables: dict[str, object]) -> None:
    """Limit blocks to their fixed size, and an application's mempools, unless the parsed `tables` give these limits."""
    workload = tables.setdefault("workload", {})
    if not isinstance(workload, dict):
        return
    size = workload.get("block_bytes")
    if isinstance(size, int | float) and 1 <= size <= 1e12 and size == int(size):
        workload.setdefault("block_max_bytes", int(size))
    if "application" in tables:
        workload.setdefault("mempool_max_bytes", APPLICATION_MEMPOOL_BYTES)


def fill_in_contact_defaults(tables: dict[str, object], folder: Path) -> None:
    """Set the defaults for a scenario whose links come from a contact plan (model = "contacts").

    Store-and-forward is turned on. If the plan has dates, the run starts at its first contact.
    """
    network = tables.get("network")
    if not isinstance(network, dict) or network.get("model") != "contacts":
        return
    network.setdefault("store_and_forward", True)
    if "start" not in tables and isinstance(file := network.get("file"), str | Path):
        with suppress(ValueError):  # a missing or invalid file is reported later
            plan = read_contacts(existing_file(Path(file), {"folder": folder}))
            if plan.absolute:
                tables["start"] = datetime_of(min(each.begin_ns for each in plan.contacts))


def fill_in_masks(tables: dict[str, object]) -> None:
    """Default the elevation mask of a station with `horizon_deg` to 0 degrees, or to the skyline's lowest point."""
    for station in tables_at(tables, "ground_station"):
        if "horizon_deg" in station:
            lowest_deg = 0.0
            with suppress(ValidationError):  # `Reader` reports it
                lowest_deg = min(
                    0.0, *(height for _, height in TypeAdapter(Horizon).validate_python(station["horizon_deg"]))
                )
            station.setdefault("elevation_mask_deg", lowest_deg)
