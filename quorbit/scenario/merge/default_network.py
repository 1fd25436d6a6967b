"""The model and the transport of a scenario that leaves them out.

Hosts talk over Linux's TCP, and links have queues, unless the user chooses an ideal delay or a way of sending without
connections. Loading writes the choice into `[network]`, so all later code reads the values that act. A stored scenario
has every key, so its `[origin]` says which of them were chosen, and which were written.
"""

from copy import replace
from typing import Any, Final

from quorbit.consensus.replica import LaneCuts
from quorbit.network.arrays import SECOND_NS
from quorbit.network.delivery.delay_models import MODELS
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.network.spreading.dissemination import Dissemination, Unicast
from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.node.protocol_registry import needs_import
from quorbit.scenario.checks.protocol import facts_of, reverts
from quorbit.scenario.constellations import is_flown
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.conflicts import PROTOCOL
from quorbit.scenario.merge.layers import Layers, table_at, tables_at, value_at
from quorbit.scenario.merge.origin import Origin
from quorbit.scenario.merge.run_length import read_scenario_pace
from quorbit.scenario.merge.stored_defaults import StoredDefault, Tables, set_aside
from quorbit.scenario.models import Scenario
from quorbit.scenario.transport_keys import ETCD_GIVE_UP_S, TransportTable
from quorbit.scenario.unused.used_parts import UsedParts

_MODEL: Final = ("network", "model")
_TRANSPORT: Final = ("network", "transport")
_WITH_QUEUES: Final = "full"
_WITHOUT_QUEUES: Final = "latency"
USUAL_REPLACEMENT_NS: Final = 30 * SECOND_NS
"""The time to notice a dead gossip peer and to find another. It is assumed, as in the presets."""


def fill_in_network(tables: Tables) -> dict[str, Any]:
    """Fill in the model and the transport, and return the values that the transport has got."""
    network = tables.setdefault("network", {})
    if not isinstance(network, dict) or not isinstance(network.setdefault("transport", {}), dict):
        return {}  # validation reports that
    network.setdefault("model", _choose_model(network))
    transport, model = network["transport"], MODELS.get(str(network["model"]))
    if model is not None and model.own_transport and transport.get("kind") == "none":
        del transport["kind"]
    chosen = {} if "kind" in transport else _choose_transport(tables)
    if "lanes" not in transport and (transport | chosen)["kind"] in ("tcp", "quic") and _streams_batches(tables):
        chosen["lanes"] = "by_type"
    transport |= chosen
    return chosen


def _streams_batches(tables: Tables) -> bool:
    """Return True if all replicas send batches without a pause. On one connection, their votes would never get through.

    No user's code is imported to find out.
    """
    name = value_at(tables, PROTOCOL)
    facts = facts_of(name) if isinstance(name, str) and not needs_import(name, None) else None
    return facts is not None and isinstance(facts.shape, LaneCuts)


def _dissemination_of(network: Tables) -> type[Dissemination]:
    return DISSEMINATIONS.get(str(network.get("dissemination")), Unicast)


def _choose_model(network: Tables) -> str:
    method, kind = _dissemination_of(network), network["transport"].get("kind")
    if network.get("store_and_forward") is True:
        return _WITHOUT_QUEUES
    if method.over_links or (method.datagrams and kind is None) or kind == "udp":
        return "links"
    return _WITHOUT_QUEUES if kind == "none" else _WITH_QUEUES


def _choose_transport(tables: Tables) -> dict[str, Any]:
    network = tables["network"]
    model = MODELS.get(str(network["model"]), MODELS[_WITH_QUEUES])
    if model.own_transport:
        return {"kind": "tcp"}
    if network.get("store_and_forward") is True or model.name == "contacts":
        return {"kind": "none"}
    if _dissemination_of(network).datagrams:
        return {"kind": "udp" if _has_host_rates(tables) or _has_steered_dish(tables) else "none"}
    is_measured = model.measured and network.keys().isdisjoint(model.ideal_keys)
    if is_measured or network["transport"]:
        return {"kind": "tcp"}
    if _has_host_rates(tables):
        # The user has asked for a sending time alone. Slow start would multiply a delay of seconds by ten.
        return {"kind": "tcp", "restart_after_idle": False}
    return {"kind": "none"}


def _has_steered_dish(tables: Tables) -> bool:
    """Return True if a dish will take the best route. Its links to several satellites then share its rate."""
    dishes = (each for each in tables_at(tables, "ground_station") if each.get("dish"))
    return is_flown(tables_at(tables, "shell")) and any("antennas" not in each for each in dishes)


def _has_host_rates(tables: Tables) -> bool:
    hosts = (*tables_at(tables, "committee"), *tables_at(tables, "ground_station"))
    has_uplinks = any(host.get("uplink_mbps") is not None for host in hosts)
    return has_uplinks or tables["network"].get("terrestrial_rate_of", "link") != "link"


def imply_network(layers: Layers, origin: Origin) -> Origin:
    """Fill in the model and the transport, and return `origin` with the record of that."""
    table = table_at(layers.tables, *_TRANSPORT)
    kept = {key: value for key, value in table.items() if (*_TRANSPORT, key) in layers.stored_defaults}
    stated = [key for key in table if key not in kept]
    is_model_implied = layers.get(_MODEL) is None or _MODEL in layers.stored_defaults
    for key in kept:  # the choice must not take them for written keys
        del table[key]
    chosen = fill_in_network(layers.tables)
    table |= kept
    if "kind" in chosen and "kind" in stated and layers.is_own((*_TRANSPORT, "kind")):
        layers.warnings.append(
            'network.transport.kind = "none" is not used: network.model = "full" then takes TCP; for queues'
            ' without a transport, use "links"'
        )
    implied = {key: value for key, value in (chosen | kept).items() if key in chosen or value != _default_of(key)}
    return replace(
        origin,
        stated_transport=sorted(stated),
        implied_transport=dict(sorted(implied.items())),
        transport_model=str(layers.get(_MODEL)),
        implied_model=is_model_implied,
    )


def _default_of(key: str) -> object:
    return TransportTable.model_fields[key].default if key in TransportTable.model_fields else None


def keys_choosing_tcp(tables: Tables, origin: Origin) -> set[KeyPath]:
    """Return the transport's keys if they have turned Linux's TCP on. They then act, whatever their values."""
    if origin.implied_transport.get("kind") != "tcp" or not origin.stated_transport:
        return set()
    without = _choose_transport(tables | {"network": tables["network"] | {"transport": {}}})
    return set() if without == {"kind": "tcp"} else {(*_TRANSPORT, key) for key in origin.stated_transport}


def restore_network(tables: Tables, origin: Origin, *, is_changed: bool) -> list[StoredDefault]:
    """Give a stored scenario the model and the transport of its original file. Values that were edited since stay.

    Return the values that were taken out; none if the model was edited, which then chooses them anew. A scenario that
    `is_changed` by overrides chooses its model anew.
    """
    table, defaults = table_at(tables, *_TRANSPORT), []
    for key in list(table):
        if table[key] != origin.implied_transport.get(key, _default_of(key)):
            continue
        if key not in origin.stated_transport:
            defaults.append(set_aside(table, key))
        elif key in origin.implied_transport:  # the model has replaced the written "none"
            table[key] = "none"
    if origin != Origin() and value_at(tables, _MODEL) != origin.transport_model:
        return []
    if not origin.implied_model:
        return defaults
    model = set_aside(tables["network"], "model")
    return defaults if is_changed else [*defaults, model]


def lost_transport_warnings(tables: Tables, origin: Origin) -> list[str]:
    """Warn if the model of a restored file was edited, since the file still shows the transport of the old one."""
    network = table_at(tables, "network")
    is_edited = network.get("model") in MODELS.keys() - {origin.transport_model}
    if not is_edited or origin.implied_transport.get("kind") != "tcp" or "kind" in table_at(network, "transport"):
        return []
    if _choose_transport(tables | {"network": {"transport": {}} | network})["kind"] == "tcp":
        return []
    return [
        f'the stored network.transport.kind came with network.model = "{origin.transport_model}"; to keep it,'
        " delete [origin]"
    ]


def least_give_up_s(scenario: Scenario) -> float:
    """Return the default of `network.transport.give_up_s` on short routes.

    A miner that drops a connection misses its block until the next one comes, so it first waits for as long.
    """
    pace = read_scenario_pace(scenario) if reverts(scenario.consensus.protocol) else None
    return max(ETCD_GIVE_UP_S, 0 if pace is None else pace.interval_s)


def replacement_ns(scenario: Scenario) -> int:
    """Return the time after which a lost gossip peer is replaced; 0 for never."""
    network = scenario.network
    if network.dissemination != Gossip.name:
        return 0
    gossip = network.rules(GossipRules)
    if gossip.replace_ns is not None:
        return gossip.replace_ns
    return 0 if network.transport.rules is None or gossip.peers_file is not None else USUAL_REPLACEMENT_NS


def with_model_of_preset(scenario: Scenario) -> Scenario:
    """Take the default queues away from a preset that stays on its fibre.

    It was fitted without them. Its hosts' own rates are the limit, so that queues cost much and change little.
    """
    if scenario.real_chain is None or scenario.real_chain.preset is None:
        return scenario
    healthy = replace(scenario, fault=())  # an outage may force a detour, but must not change the model
    return scenario if UsedParts(healthy).satellites else without_queues(scenario)


def without_queues(scenario: Scenario) -> Scenario:
    """Return a scenario as nodes in real time run it: they have a transport, but no queues. A written model stays."""
    return _with_model(scenario, _WITH_QUEUES, _WITHOUT_QUEUES)


def with_queues(scenario: Scenario) -> Scenario:
    """Undo `without_queues`."""
    if scenario.network.transport.rules is None:
        return scenario
    return with_model_of_preset(_with_model(scenario, _WITHOUT_QUEUES, _WITH_QUEUES))


def _with_model(scenario: Scenario, old: str, new: str) -> Scenario:
    origin = scenario._origin
    if origin is None or not origin.implied_model or scenario.network.model != old:
        return scenario
    copy = replace(scenario, network=replace(scenario.network, model=new))
    copy._origin = replace(origin, transport_model=new)
    return copy
