"""The changelog's upgrade steps, as a user takes them in a scenario or a study file of an earlier release.

Stored data takes none of them: `quorbit/migrations/` must do that.
"""

import re

from packaging.version import Version

from quorbit.example_menu import Example
from quorbit.scenario.merge.conflicts import PROTOCOL
from quorbit.scenario.merge.layers import table_at, tables_at, value_at
from tests.ideal import ideal_keys, with_keys, with_spread_hosts


def upgraded(tables, since, until=None):
    """Return a parsed file of release `since` after the steps to release `until`, or to the working tree.

    The steps make it mean what it meant. A study file has the table `study`.
    """
    for version, take_steps in STEPS.items():
        if Version(since) < Version(version) <= Version(until or version):
            tables = take_steps(tables)
    return tables


def _to_2_0(tables):
    if "committee" not in tables and "chain" not in tables:
        return tables
    tables = with_keys(with_spread_hosts(tables), ideal_keys(tables))
    tables = with_keys(tables, dict(_network_keys(tables)) | dict(_protocol_keys(tables)))
    if "program" not in tables:
        tables = with_keys(tables, {"mqtt.clock": "model"})
    for fault in tables.get("fault", ()):
        _upgrade_fault(fault)
    return tables


def _network_keys(tables):
    network, compact = table_at(tables, "network"), table_at(tables, "network", "compact")
    if "client" in tables and compact.get("enabled"):
        yield from {"network.compact.misses": 0, "network.compact.missing": 0.1}.items()
    if "constellation" in tables and network.keys().isdisjoint({"access_preset", "access_jitter_ms"}):
        yield "network.access_delay_ms", 0.0
    shells = tables.get("shell") or [{}] * ("constellation" in tables)
    if any(shell.get("isl") != "none" or shell.get("links_to") for shell in shells):
        yield "network.isl_max_range_km", 5016.0
    has_connections = table_at(network, "transport").get("kind", "none") != "none" or network["model"] == "full"
    if "chain" not in tables and network.get("dissemination") == "gossip" and has_connections:
        yield "network.gossip.replace_ms", 0


def _protocol_keys(tables):
    network, preset = table_at(tables, "network"), Example(tables["chain"]).tables if "chain" in tables else {}
    if not preset and not network.get("store_and_forward", network["model"] == "contacts"):
        yield "consensus.delta_ms", 500
    protocol = value_at(tables, PROTOCOL) or value_at(preset, PROTOCOL)
    computes = [table_at(each, "compute") for each in (tables, *tables_at(tables, "committee"))]
    if protocol in ("longest_chain", "gasper") and any(each.keys() & {"execute_us", "preset"} for each in computes):
        yield "compute.execute", "on_commit"
    if protocol == "tendermint" and tables.get("chain") != "cosmos_hub":
        yield "consensus.parameters.fetch_on_restart", False


def _upgrade_fault(fault):
    if fault["kind"] in ("loss", "slow", "duplicate"):
        target = fault["target"]
        fault["target"] = _at_ends(target) if isinstance(target, str) else [_at_ends(each) for each in target]
    if fault["kind"] in ("outage", "blackhole") and "share" in fault:
        fault.setdefault("among", "replicas")


def _at_ends(target):
    return re.sub(r"^link/((?:sat|plane)/.*)~((?:sat|plane)/.*)", r"link/replicas/\1~replicas/\2", target)


STEPS = {"2.0.0": _to_2_0}
"""The steps that lead to each version, oldest first. The last version may be unreleased."""
