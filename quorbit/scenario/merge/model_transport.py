"""The transport that `network.model = "full"` implies: Linux's TCP, with warm connections.

Loading writes it into `[network.transport]`, so all later code reads the values that act. A stored scenario has every
key, so its `[origin]` says which of these two the model gave, and which were written.
"""

from __future__ import annotations

from typing import Any, Final

from msgspec.structs import replace

from quorbit.network.delivery.delay_models import MODELS
from quorbit.scenario.merge.layers import Layers, table_at, value_at
from quorbit.scenario.merge.origin import Origin
from quorbit.scenario.merge.stored_defaults import StoredDefault, set_aside
from quorbit.scenario.network_keys import Network
from quorbit.scenario.transport_keys import TransportTable

_MODEL: Final = ("network", "model")
_TRANSPORT: Final = ("network", "transport")
_IMPLIED: Final = {"kind": "tcp", "warm": True}
_DEFAULTS: Final = {key: TransportTable.model_fields[key].default for key in _IMPLIED}


def _has_own_transport(tables: dict[str, Any]) -> bool:
    model = MODELS.get(str(value_at(tables, _MODEL)))
    return model is not None and model.own_transport


def fill_in_transport(tables: dict[str, Any]) -> dict[str, Any]:
    """Fill in the transport of the scenario's model, and return the keys and values that the model gives."""
    table = table_at(tables, *_TRANSPORT)
    if not _has_own_transport(tables) or tables["network"].setdefault("transport", table) is not table:
        return {}
    implied = {key: value for key, value in _IMPLIED.items() if key not in table}
    if table.get("kind") == "none":
        implied = {"kind": _IMPLIED["kind"], **implied}
    table |= implied
    return implied


def imply_transport(layers: Layers, origin: Origin) -> Origin:
    """Fill in the transport of the scenario's model, and return `origin` with the record of that."""
    table = table_at(layers.tables, *_TRANSPORT)
    kept = {key: table[key] for key in _IMPLIED if (*_TRANSPORT, key) in layers.stored_defaults}
    stated = [key for key in _IMPLIED if key in table and key not in kept]
    implied = fill_in_transport(layers.tables)
    if "kind" in implied and "kind" in stated and layers.is_own((*_TRANSPORT, "kind")):
        layers.warnings.append(
            'network.transport.kind = "none" is not used: network.model = "full" then takes TCP; for queues'
            ' without a transport, use "links"'
        )
    if _has_own_transport(layers.tables):
        implied = dict(sorted((kept | implied).items()))
    model = str(layers.get(_MODEL) or Network.model_fields["model"].default)
    return replace(origin, stated_transport=stated, implied_transport=implied, transport_model=model)


def restore_transport(tables: dict[str, Any], origin: Origin) -> list[StoredDefault]:
    """Give a stored scenario the transport of its original file. Values that were edited since stay.

    Return the values that were taken out; none if the model was edited, which then chooses them anew.
    """
    table, defaults = table_at(tables, *_TRANSPORT), []
    for key, default in _DEFAULTS.items():
        if key in table and table[key] == origin.implied_transport.get(key, default):
            if key not in origin.stated_transport:
                defaults.append(set_aside(table, key))
            elif key in origin.implied_transport:  # the model has replaced the written "none"
                table[key] = "none"
    return defaults if value_at(tables, _MODEL) == origin.transport_model else []


def lost_transport_warnings(tables: dict[str, Any], origin: Origin) -> list[str]:
    """Warn if the model of a restored file was edited, since the file still shows the transport of the old one."""
    gone = [f"network.transport.{key}" for key in origin.implied_transport if key not in table_at(tables, *_TRANSPORT)]
    if not gone or _has_own_transport(tables):
        return []
    return [f'the stored {" and ".join(gone)} came with network.model = "full"; to keep that, delete [origin]']
