"""Assumptions about how blocks spread, and how long their receivers take to check them."""

from typing import Final

from quorbit.network.spreading.gossip import GossipRules
from quorbit.scenario.assumptions.alternatives import Alternative, Assumption, has_connections, loaded_protocol
from quorbit.scenario.compute import Compute, preset_times
from quorbit.scenario.models import Scenario, label_of
from quorbit.scenario.name_lookup import committee_key

_DISSEMINATIONS: Final = {
    "unicast": "The sender sends a separate copy to each replica",
    "multicast": "One copy crosses each link of a shortest-path tree",
    "flood": "One copy crosses every link",
    "gossip": "Replicas forward messages to their peers",
    "shreds": "Messages are split into erasure-coded pieces, which replicas forward",
}
_GOSSIP: Final = "network.dissemination=gossip"
_DIRECT: Final = Alternative("direct connections", ["network.dissemination=unicast"], "Quorbit's default.")
_COMETBFT: Final = Alternative(
    "CometBFT's gossip",
    [_GOSSIP, "network.gossip={peers=50,push=50,lazy=0,sleep_ms=100,flush_ms=100}"],
    "CometBFT's default peers and waits, as in papers/cometbft_idle.",
)
_CHECK_MS: Final = 100
_CHECK_SOURCE: Final = "A guess for blocks full of transactions. It depends on the program and on its caches."


def broadcasts(scenario: Scenario) -> Assumption:
    network = scenario.network
    others = [] if network.dissemination == "unicast" else [_DIRECT]
    if _can_gossip(scenario):
        if network.dissemination != "gossip":
            plain = Alternative("gossip", [_GOSSIP], "By default, a replica pushes to 8 peers and announces to 6.")
            others.append(_COMETBFT if scenario.consensus.protocol == "tendermint" else plain)
        if network.dissemination != "gossip" or network.rules(GossipRules).push:
            source = "Bitcoin before compact blocks, and Cardano: announce, request, send."
            others.append(Alternative("gossip by announcements", _announce(scenario), source))
    if network.dissemination == "gossip" and (rules := network.rules(GossipRules)).peers_file is None:
        source = "Real nodes differ in their peers, and a scaled-down chain only estimates them."
        others.append(Alternative("twice the gossip peers", [f"network.gossip.peers={2 * rules.peers}"], source))
    return Assumption(f"{_DISSEMINATIONS[network.dissemination]}.", "network.dissemination", others)


def compact_blocks(scenario: Scenario) -> Assumption | None:
    compact, key = scenario.network.compact, "network.compact"
    if not compact.enabled:
        return None
    smaller = [f"workload.transaction_bytes={max(1, scenario.workload.transaction_bytes // 2)}"]
    others = [Alternative("transactions of half the size", smaller, "A compact block has a reference to each.")]
    if compact.misses:
        missing = ",".join(f"{min(1, 2 * share):g}" for share in compact.missing)
        settings = [f"{key}.misses={min(1, 2 * compact.misses):g}", f"{key}.missing=[{missing}]"]
        source = "Twice as many receivers lack twice as much, as when mempools differ under load."
        others.append(Alternative("more missing transactions", settings, source))
    return Assumption(f"{100 * compact.misses:g} % of the receivers lack transactions of a compact block.", key, others)


def block_checks(scenario: Scenario) -> Assumption:
    network, key = scenario.network, "network.validation_us"
    relayed = network.dissemination in ("gossip", "flood")
    if relayed and network.validation_us:
        slower = Alternative("twice the checking time", [f"{key}={2 * network.validation_us:.10g}"], _CHECK_SOURCE)
        text = f"Each hop checks a message for {label_of(key).value(network.validation_us)} before it forwards it."
        return Assumption(text, key, [slower])
    text = "Checking a block takes only the processor's times for signatures and hashes."
    protocol = loaded_protocol(scenario)
    if protocol and protocol.facts.reverts and (relayed or _can_gossip(scenario)):
        name = f"{_CHECK_MS} ms of checking {'per hop' if relayed else 'in gossip'}"
        settings = [f"{key}={1000 * _CHECK_MS}", *(() if relayed else _announce(scenario))]
        return Assumption(text, key, [Alternative(name, settings, _CHECK_SOURCE)])
    # A time per hop would hold up every vote too, so the time is per byte.
    others = [_check_signatures(scenario)] if has_connections(scenario) else []
    return Assumption(text, "compute.hash_us_per_mb", others)


def _check_signatures(scenario: Scenario) -> Alternative:
    tables: dict[str, Compute] = {"compute": scenario.compute}
    tables |= {
        f"{committee_key(scenario, at)}.compute": each
        for at, each in enumerate(scenario.group_computes)
        if scenario.committee[at].compute
    }
    settings = []
    for name, compute in tables.items():
        verify_us = preset_times(compute.preset or "server", "single")["verify_us"]
        per_mb_us = compute.hash_us_per_mb + verify_us * 1e6 / scenario.workload.transaction_bytes
        settings.append(f"{name}.hash_us_per_mb={per_mb_us:.0f}")
    source = "One Ed25519 signature each, on one core and without a cache. A server takes 64 µs for it."
    return Alternative("a signature check per transaction", settings, source)


def _can_gossip(scenario: Scenario) -> bool:
    """Return False if some hosts do not vote, which rules gossip out, or if messages wait for contacts."""
    return has_connections(scenario) and not scenario.follower and scenario.consensus.epochs is None


def _announce(scenario: Scenario) -> list[str]:
    peers = scenario.network.rules(GossipRules).peers
    return ["network.gossip.push=0", f"network.gossip.lazy={peers}", _GOSSIP]
