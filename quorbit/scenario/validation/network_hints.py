"""Hints for a guessed bandwidth or latency. Which key sets these depends on the scenario's network."""

from collections.abc import Mapping
from typing import Final

from quorbit.network.delivery.delay_models import MODELS
from quorbit.scenario.base import Table
from quorbit.scenario.labels import without_unit
from quorbit.scenario.merge.layers import tables_at, value_at
from quorbit.scenario.models import CommitteeTable, Scenario
from quorbit.scenario.network_keys import Network

_UPLINK: Final = "uplink_mbps in [[committee]] for each replica's uplink"
_ONE_DELAY: Final = 'network.model = "fixed", network.delay_ms and committee.on = "laboratory" for one delay'
_RATES: Final = {
    "lasers": "network.isl_rate_gbps for the links between satellites",
    "ground": "network.gsl_rate_mbps for the links between stations and satellites",
    "terrestrial": _UPLINK,
    "laboratory": _UPLINK,
}
_DELAYS: Final = {
    "lasers": "network.isl_delay_us to add to each link between satellites",
    "ground": "network.access_delay_ms to add to each link between a station and a satellite",
    "terrestrial": "network.terrestrial for a CSV of round-trip times",
}
_OWN_KEYS: Final = {"isl_rate_gbps": "shell", "gsl_rate_mbps": "ground_station", "access_delay_ms": "ground_station"}
"""The keys of `[network]` that a shell or a station overrules with its own, or with that of its dish."""


def hint_for_network(key: str, model: type[Table], tables: Mapping[str, object]) -> str:
    """Return the words that follow "unknown key" if `key` is a bandwidth or a latency, and otherwise ""."""
    guess = without_unit(key)
    if guess not in ("bandwidth", "latency") or model not in (Scenario, Network, CommitteeTable):
        return ""
    delays = MODELS.get(str(value_at(tables, ("network", "model"))))
    if delays is None or not delays.laboratory:
        return _hint_for_geometry(guess, model, tables)
    if guess == "bandwidth" and delays.name not in ("contacts", "internet"):
        return f"; write {_UPLINK}"
    keys = " and ".join(f"network.{name}" for name in delays.needed)
    return f'; under network.model = "{delays.name}", the {guess} is set by {keys}'


def _hint_for_geometry(guess: str, model: type[Table], tables: Mapping[str, object]) -> str:
    links = dict.fromkeys(_links_of(group, tables) for group in tables_at(tables, "committee"))
    if guess == "latency":
        keys = [*(_DELAYS[each] for each in links if each in _DELAYS), _ONE_DELAY]
        return _with_own_keys(f"; delays follow from distances: write {', or '.join(keys)}", tables)
    keys = [] if model is CommitteeTable else [_RATES[each] for each in links]
    return _with_own_keys(f"; write {', and '.join(dict.fromkeys(keys)) or _UPLINK}", tables)


def _with_own_keys(hint: str, tables: Mapping[str, object]) -> str:
    """Name a key of the shells or stations in place of one of `[network]`, if that would not act on all of them."""
    for key, array in _OWN_KEYS.items():
        if any(key in table for table in tables_at(tables, array)):
            hint = hint.replace(f"network.{key}", f"{key} in [[{array}]]")
    return hint


def _links_of(group: Mapping[str, object], tables: Mapping[str, object]) -> str:
    """Return the kind of the links by which the hosts of a `[[committee]]` table reach the others."""
    on = str(group.get("on"))
    if on in ("ground", "terrestrial", "laboratory"):
        return on
    return "lasers" if any(shell.get("isl") != "none" for shell in tables_at(tables, "shell")) else "ground"
