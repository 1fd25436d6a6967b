"""Scenarios for tests that are not about the defaults. They are cheaper, and their faults drop messages.

Unless a test says otherwise, such a scenario has the ideal network, a load of 1,000 transactions per second and a
length of 60 s. If it names a transport, its connections start cold and never give up. Its hosts are evenly spread, so
that they do not depend on the seed.
"""

from contextlib import suppress
from copy import deepcopy
from math import inf

from quorbit import scenario
from quorbit.migrations.scenarios import is_stored
from quorbit.scenario.merge.layers import list_groups, table_at, tables_at
from quorbit.scenario.overrides import Setting, apply_override, settings_of


def ideal_keys(tables):
    """Return the keys that make a parsed scenario ideal, with their values. A preset has its own transport and load."""
    network, transport = table_at(tables, "network"), table_at(tables, "network", "transport")
    keys = {}
    if "model" not in network:
        keys["network.model"] = "latency"
    if "chain" in tables:
        return keys
    if network.get("model") != "full" and "kind" not in transport and _would_get_tcp(tables):
        keys["network.transport.kind"] = "none"
    has_connections = transport.get("kind") in ("tcp", "quic")
    if has_connections and network.get("model") != "full" and "warm" not in transport:
        keys["network.transport.warm"] = False
    if has_connections or network.get("model") == "full":
        keys["network.transport.give_up_s"] = inf
        if table_at(tables, "consensus").get("protocol") == "autobahn":
            keys["network.transport.lanes"] = "one"
    has_load = tables.get("client") or "application" in tables
    if not has_load and table_at(tables, "workload").keys().isdisjoint({"transactions_per_s", "block_bytes"}):
        keys["workload.transactions_per_s"] = 1000.0
    if tables.keys().isdisjoint({"duration_s", "duration_blocks"}):
        keys["duration_s"] = 60.0
    return keys


def _would_get_tcp(tables):
    network = table_at(tables, "network")
    hosts = (*tables_at(tables, "committee"), *tables_at(tables, "ground_station"))
    has_rates = any("uplink_mbps" in host for host in hosts) or "terrestrial_rate_of" in network
    has_station_file = str(tables.get("ground_stations")).endswith(".csv")
    return network.get("model") in ("matrix", "internet") or has_rates or has_station_file or network.get("transport")


def with_keys(tables, keys):
    """Return a copy of `tables` with the dotted `keys`, apart from those whose table has another type."""
    tables = deepcopy(dict(tables))
    for key, value in keys.items():
        *outer, name = key.split(".")
        table = tables
        for part in outer:
            table = table.setdefault(part, {}) if isinstance(table, dict) else None
        if isinstance(table, dict):
            table.setdefault(name, value)
    return tables


def with_spread_hosts(tables):
    """Return a copy of `tables` in which each group with a count is spread, unless it says where it is."""
    tables = deepcopy(dict(tables))
    for _, group in list_groups(tables):
        if "count" in group and "cities" not in group and group.get("on", "laboratory") != "laboratory":
            group.setdefault("select", "spread")
    return tables


def make_scenario(tables, overrides=(), **options):
    """Call `quorbit.make_scenario` with the ideal keys that neither `tables` nor the overrides give."""
    if is_stored(tables):
        return scenario.make_scenario(tables, overrides, **options)
    settings = [Setting.read(each) if isinstance(each, str) else each for each in overrides]
    changed = deepcopy(dict(tables))
    for setting in (*settings, *settings_of(options.get("set") or {}, None)):
        with suppress(ValueError):  # loading reports it
            apply_override(changed, setting)
    return scenario.make_scenario(with_keys(with_spread_hosts(tables), ideal_keys(changed)), overrides, **options)
