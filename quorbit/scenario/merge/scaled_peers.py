"""Gives a resized preset the gossip peers with which its hosts need as many hops as the real chain's many nodes."""

import math
from collections.abc import Mapping
from copy import replace
from typing import Any, Final

from quorbit.example_menu import Example, chain_names
from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.scenario.merge.layers import Layers, find_preset, tables_at, value_at
from quorbit.scenario.merge.origin import PEERS
from quorbit.scenario.mistakes import key_text
from quorbit.scenario.models import Scenario
from quorbit.scenario.name_lookup import Places

FEWEST_PEERS: Final = 3
"""With two peers each, hosts form separate rings."""


def peers_for(preset: Mapping[str, Any], hosts: int) -> int:
    return max(FEWEST_PEERS, _peers_for_same_hops(preset, hosts))


def has_too_few_hosts(scenario: Scenario) -> bool:
    """Return True for a preset of at most half its size, whose blocks take too few hops even with the fewest peers."""
    real, network = scenario.real_chain, scenario.network
    if real is None or real.preset not in chain_names() or network.dissemination != Gossip.name:
        return False
    preset, hosts = Example(real.preset).tables, Places(scenario).replicas
    if real.nodes != value_at(preset, ("real_chain", "nodes")) or network.rules(GossipRules).peers_file is not None:
        return False
    return 2 * hosts <= sum(_counts(preset)) and _peers_for_same_hops(preset, hosts) < FEWEST_PEERS


def _peers_for_same_hops(preset: Mapping[str, Any], hosts: int) -> int:
    """Return the peers that keep a preset's number of hops, which is about ln(hosts) / ln(peers)."""
    real = preset["real_chain"]
    if "mesh_peers" in real:
        hops = math.log(real["nodes"], real["mesh_peers"])
    else:
        hops = math.log(sum(_counts(preset)), value_at(preset, PEERS))
    return round(math.pow(min(hosts, real["nodes"]), 1 / hops))


def has_size_of_preset(tables: Mapping[str, Any]) -> bool:
    """Return True if a copied preset has as many hosts in each group as the preset."""
    return _counts(tables) == _counts(find_preset(tables))


def _counts(tables: Mapping[str, Any]) -> list[Any]:
    groups = tables_at(tables, "committee")
    return [len(each["select"]) if isinstance(each.get("select"), list) else each.get("count") for each in groups]


def with_scaled_peers(scenario: Scenario, layers: Layers) -> Scenario:
    """Fit the peers that a valid scenario has inherited from its preset to its number of replicas."""
    preset, network = find_preset(layers.tables), scenario.network
    if not preset or PEERS not in layers.inherited or network.dissemination != Gossip.name:
        return scenario
    rules = network.rules(GossipRules)
    if rules.peers_file is not None or rules.peers != value_at(preset, PEERS):  # an example may have its own
        return scenario
    peers = peers_for(preset, Places(scenario).replicas)
    if peers == rules.peers:
        return scenario
    gossip = replace(getattr(network, Gossip.name), peers=peers)
    copy = replace(scenario, network=replace(network, **{Gossip.name: gossip}))
    copy._origin = replace(scenario._origin, inherited=scenario._origin.inherited | {key_text(PEERS): peers})
    return copy
