"""The model and the transport of a scenario that leaves them out.

Hosts talk over Linux's TCP, and links have queues, unless the user chooses an ideal delay or a way of sending without
connections. Loading writes the choice into `[network]`, so all later code reads the values that act.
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
from quorbit.scenario.merge.key_sources import is_derived, with_derived
from quorbit.scenario.merge.layers import Layers, table_at, tables_at, value_at
from quorbit.scenario.merge.origin import MODEL, TRANSPORT, TRANSPORT_KIND, Origin
from quorbit.scenario.merge.run_length import read_scenario_pace
from quorbit.scenario.models import Scenario
from quorbit.scenario.transport_keys import ETCD_GIVE_UP_S
from quorbit.scenario.unused.used_parts import UsedParts

Tables = dict[str, Any]
_WITH_QUEUES: Final = "full"
_WITHOUT_QUEUES: Final = "latency"
USUAL_REPLACEMENT_NS: Final = 30 * SECOND_NS
"""The time to notice a dead gossip peer and to find another. It is assumed, as in the presets."""


def _fill_in_network(tables: Tables) -> dict[str, Any]:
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


def imply_network(layers: Layers) -> dict[KeyPath, object]:
    """Fill in the model and the transport, and return the values that were chosen."""
    has_model = layers.get(MODEL) is not None
    has_own_kind = layers.get(TRANSPORT_KIND) is not None and layers.is_own(TRANSPORT_KIND)
    transport = _fill_in_network(layers.tables)
    if "kind" in transport and has_own_kind:
        layers.warnings.append(
            'network.transport.kind = "none" is not used: network.model = "full" then takes TCP; for queues'
            ' without a transport, use "links"'
        )
    chosen: dict[KeyPath, object] = {(*TRANSPORT, key): value for key, value in transport.items()}
    return chosen if has_model else chosen | {MODEL: layers.get(MODEL)}


def keys_choosing_tcp(layers: Layers, origin: Origin) -> set[KeyPath]:
    """Return the transport's keys if they have turned Linux's TCP on. They then act, whatever their values."""
    tables = layers.tables
    paths: list[KeyPath] = [(*TRANSPORT, key) for key in table_at(tables, *TRANSPORT)]
    stated = set(filter(layers.is_given, paths))
    if not stated or not origin.has_chosen(TRANSPORT_KIND, "tcp"):
        return set()
    without = _choose_transport(tables | {"network": tables["network"] | {"transport": {}}})
    return set() if without == {"kind": "tcp"} else stated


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
    if scenario.network.model != old or not is_derived(scenario, MODEL):
        return scenario
    return with_derived(scenario, {MODEL: new}, network=replace(scenario.network, model=new))
