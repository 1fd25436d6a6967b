"""The changelog's upgrade steps, as a user takes them in a scenario or a study file of an earlier release.

Stored data takes none of them: `quorbit/migrations/` must do that.
"""

import re

from tests.ideal import ideal_keys, with_keys, with_spread_hosts


def upgraded(tables):
    """Return a parsed file after the steps, which make it mean what it meant. A study file has the table `study`."""
    if "committee" not in tables and "chain" not in tables:
        return tables
    keys, network = ideal_keys(tables), tables.get("network", {})
    if "chain" not in tables and not network.get("store_and_forward", network.get("model") == "contacts"):
        keys["consensus.delta_ms"] = 500
    if "client" in tables and network.get("compact", {}).get("enabled") and "misses" not in network["compact"]:
        keys["network.compact.misses"] = 0
    if "constellation" in tables and network.keys().isdisjoint({"access_preset", "access_jitter_ms"}):
        keys["network.access_delay_ms"] = 0.0
    if _has_lasers(tables):
        keys["network.isl_max_range_km"] = 5016.0
    tables = with_keys(with_spread_hosts(tables), keys)
    for fault in tables.get("fault", ()):
        _upgrade_fault(fault)
    return tables


def _has_lasers(tables):
    shells = tables.get("shell") or [{}] * ("constellation" in tables)
    return any(shell.get("isl") != "none" or shell.get("links_to") for shell in shells)


def _upgrade_fault(fault):
    if fault["kind"] in ("loss", "slow", "duplicate"):
        target = fault["target"]
        fault["target"] = _at_ends(target) if isinstance(target, str) else [_at_ends(each) for each in target]
    if fault["kind"] in ("outage", "blackhole") and "share" in fault:
        fault.setdefault("among", "replicas")


def _at_ends(target):
    return re.sub(r"^link/((?:sat|plane)/.*)~((?:sat|plane)/.*)", r"link/replicas/\1~replicas/\2", target)
