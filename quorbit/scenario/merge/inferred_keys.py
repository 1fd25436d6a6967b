"""Fills in `network.model`, `on`, and a fault's `kind` and `target`, where the other keys leave one reading.

An inferred key counts as if it were written beside the key that implies it. A key with several readings is asked for.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from quorbit.network.delivery.delay_models import MODELS
from quorbit.scenario.constellations import ALL_SHELLS
from quorbit.scenario.fault_kinds import FAULTS, Misbehaviour
from quorbit.scenario.merge.layers import Layers, list_groups, table_at, tables_at
from quorbit.scenario.merge.named_endpoints import move_endpoints_to_fibre
from quorbit.scenario.merge.origin import MODEL
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import GROUND, LABORATORY, TERRESTRIAL
from quorbit.scenario.network_keys import LABORATORY_MODELS

_LOCATION_BY_PREFIX: Final = {"sat": ALL_SHELLS, "gs": GROUND, "net": TERRESTRIAL}
_LABORATORY_KEYS: Final = frozenset(*model.needed for model in MODELS.values())


class _Surroundings(NamedTuple):
    """What a scenario's tables offer as locations of hosts."""

    has_shells: bool
    has_stations: bool
    has_cities: bool
    has_laboratory_keys: bool

    @classmethod
    def of(cls, tables: Mapping[str, Any]) -> _Surroundings:
        return cls(
            has_shells=bool(tables.get("shell") or tables.get("constellation")),
            has_stations=bool(tables.get("ground_station") or tables.get("ground_stations")),
            has_cities=any(_names_cities(group) for _, group in list_groups(tables)),
            has_laboratory_keys=not _LABORATORY_KEYS.isdisjoint(table_at(tables, "network")),
        )

    @property
    def has_geometry(self) -> bool:
        return self.has_shells or self.has_stations or self.has_cities


def infer_keys(layers: Layers, file_tables: Mapping[str, Any]) -> list[Mistake]:
    """Complete the merged tables, and return the keys between whose values the user has to choose.

    Those get one of their values, so that no other mistake follows. `file_tables` are the tables of the file alone.
    """
    of_file, merged = _Surroundings.of(file_tables), _Surroundings.of(layers.tables)
    # The file's hosts stay where they are when an override adds shells or stations.
    surroundings = of_file if any(of_file) else merged
    mistakes = list(_infer_model(layers, surroundings))
    _infer_locations(layers, surroundings)
    if not merged.has_shells:
        _leave_satellites_out(layers.tables, has_places=merged.has_geometry)
    for index in range(len(tables_at(layers.tables, "fault"))):
        mistakes += _infer_fault_keys(layers, index, has_shells=merged.has_shells)
    return mistakes


def _names_cities(group: Mapping[str, Any]) -> bool:
    return "cities" in group or _location_of_list(group.get("select")) in (GROUND, TERRESTRIAL)


def _infer_model(layers: Layers, surroundings: _Surroundings) -> Iterator[Mistake]:
    network = table_at(layers.tables, "network")
    locations = [group["on"] for _, group in list_groups(layers.tables) if "on" in group]
    is_placed = surroundings.has_geometry or any(on not in (GROUND, LABORATORY) for on in locations)
    # Beside satellites or cities, a delay may be meant as an addition to theirs.
    if "model" in network or (is_placed and LABORATORY not in locations):
        return
    given = _LABORATORY_KEYS & network.keys()
    if not given:
        return
    fitting = [model for model in MODELS.values() if given <= set(model.needed)]
    fitting = [model for model in fitting if not network.keys().isdisjoint(model.optional_keys)] or fitting
    if not fitting:
        # The keys are of several models, as for a delay with jitter. Validation tells how they differ from the richest.
        fitting = [max((each for each in MODELS.values() if given & set(each.needed)), key=lambda each: len(each.keys))]
    layers.infer(MODEL, fitting[0].name)
    if fitting[1:]:
        choices = [f'model = "{model.name}": {model.does}' for model in fitting]
        yield Mistake(MODEL, f"missing; {min(given)} fits several:", listing=choices)


def _has_laboratory_model(tables: Mapping[str, Any]) -> bool:
    return table_at(tables, "network").get("model") in LABORATORY_MODELS


def _infer_locations(layers: Layers, surroundings: _Surroundings) -> None:
    for path, group in list_groups(layers.tables):
        if "on" not in group and (location := _find_location(group, layers.tables, surroundings)) is not None:
            layers.infer((*path, "on"), location)


def _find_location(group: Mapping[str, Any], tables: Mapping[str, Any], surroundings: _Surroundings) -> str | None:
    """Return the only `on` that a host group or a group of followers can have; None if it can have several, or none."""
    if _has_laboratory_model(tables):
        return LABORATORY
    if (listed := _location_of_list(group.get("select"))) is not None:
        return listed
    if not surroundings.has_shells:
        return TERRESTRIAL if "cities" in group or _Surroundings.of(tables).has_stations else None
    if "cities" in group:
        return None if _has_fibre_beside_satellites(tables) else GROUND
    # Stations may be hosts, but also relays or the places of clients.
    return None if surroundings.has_stations else ALL_SHELLS


def _location_of_list(select: object) -> str | None:
    """Return the location of a list of endpoints, if they have the same one."""
    endpoints = select if isinstance(select, list | tuple) else ()
    locations = {_LOCATION_BY_PREFIX.get(str(endpoint).partition("/")[0]) for endpoint in endpoints}
    return locations.pop() if len(locations) == 1 else None


def _has_fibre_beside_satellites(tables: Mapping[str, Any]) -> bool:
    is_hybrid = table_at(tables, "network").get("hybrid") is True
    return is_hybrid or any(group.get("on") == TERRESTRIAL for _, group in list_groups(tables))


def _leave_satellites_out(tables: dict[str, Any], *, has_places: bool) -> None:
    """Let "ground" mean a laboratory or fibre, in a scenario without satellites."""
    on_ground = [group for _, group in list_groups(tables) if group.get("on") == GROUND]
    if _has_laboratory_model(tables):
        for group in on_ground:
            group["on"] = LABORATORY
    elif has_places:
        for group in on_ground:
            group["on"] = TERRESTRIAL
        move_endpoints_to_fibre(tables)


def _infer_fault_keys(layers: Layers, index: int, *, has_shells: bool) -> Iterator[Mistake]:
    fault = table_at(layers.tables, "fault", index)
    if "kind" not in fault and "behaviour" in fault:
        layers.infer(("fault", index, "kind"), Misbehaviour.name)
    if "target" in fault or fault.keys().isdisjoint({"count", "share"}):
        return
    layers.infer(("fault", index, "target"), "all")
    kind = FAULTS.get(str(fault.get("kind")))
    # An outage of a tenth may be one of satellites or links, where "all" would draw replicas.
    if has_shells and "among" not in fault and kind is not None and kind.harms in ("places", "relays"):
        yield Mistake(("fault", index, "among"), 'missing; say what is drawn: "satellites", "links" or "replicas"')
