"""The number of gossip peers with which a few hosts need as many hops as a real chain's many nodes."""

from __future__ import annotations

import math
from functools import cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from quorbit.example_menu import Example, chain_names
from quorbit.network.spreading.gossip import Gossip, GossipRules

if TYPE_CHECKING:
    from quorbit.scenario import Scenario

FEWEST_PEERS: Final = 3
"""With two peers each, hosts form separate rings."""
NOTABLE_FACTOR: Final = 2
"""A preset's peers are questioned if it has this many times more, or fewer, hosts than as shipped."""


class PresetScale(NamedTuple):
    hosts: int
    peers: int
    nodes: int
    mesh_peers: int | None

    def peers_for(self, hosts: int) -> int:
        """Return the peers that keep the number of hops, which is about ln(hosts) / ln(peers)."""
        hops = math.log(self.nodes, self.mesh_peers) if self.mesh_peers else math.log(self.hosts, self.peers)
        return round(math.pow(min(hosts, self.nodes), 1 / hops))


@cache
def preset_scales() -> dict[str, PresetScale]:
    """Return the sizes of each preset, by its name."""
    scales = {}
    for name in chain_names():
        tables: dict[str, Any] = Example(name).tables
        real, hosts = tables["real_chain"], sum(table["count"] for table in tables["committee"])
        peers = tables["network"]["gossip"]["peers"]
        scales[name] = PresetScale(hosts, peers, real["nodes"], real.get("mesh_peers"))
    return scales


def find_unscaled_preset(scenario: Scenario, hosts: int) -> PresetScale | None:
    """Return the preset whose peers the scenario still has, if they do not fit its number of hosts."""
    real = scenario.real_chain
    if real is None or scenario.network.dissemination != Gossip.name:
        return None
    preset, gossip = preset_scales().get(real.preset or ""), scenario.network.rules(GossipRules)
    if preset is None or gossip.peers_file or (gossip.peers, real.nodes) != (preset.peers, preset.nodes):
        return None
    is_similar = 1 / NOTABLE_FACTOR < hosts / preset.hosts < NOTABLE_FACTOR
    return None if is_similar or preset.peers_for(hosts) == preset.peers else preset
