"""Tells which values of a scenario in the first format stay as they are, and which may follow other keys from now on.

A value stays wherever today's default would change the run. Elsewhere, a later override means what it does in a file.
"""

from typing import Any

from quorbit.consensus.execution_on_arrival import can_execute_on_arrival
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.scenario.merge.layers import table_at, tables_at, value_at
from quorbit.scenario.merge.origin import DISH_PHASE, PEERS, TABLE
from quorbit.scenario.merge.stored_layer import inherited_by_copy
from quorbit.scenario.mistakes import key_text


def drop_idle_execution(tables: dict[str, Any]) -> None:
    """Drop the old default of `compute.execute` if execution took no time, or the protocol had no choice."""
    compute, consensus = table_at(tables, "compute"), table_at(tables, "consensus")
    if compute.get("execute") != "on_commit":
        return
    name = str(consensus.get("protocol"))
    base = str(table_at(tables, TABLE, "extends").get(name, name))
    # A user's protocol is not run to find out.
    had_choice = "command" not in consensus and (base not in BUILT_IN or can_execute_on_arrival(load_protocol(base)))
    takes_time = any(table_at(each, "compute").get("execute_us") for each in (tables, *tables_at(tables, "committee")))
    if not (had_choice and takes_time):
        del compute["execute"]


def drop_idle_replacement(tables: dict[str, Any]) -> None:
    """Drop the old default of `network.gossip.replace_ms`, unless there was gossip over connections."""
    network, gossip = table_at(tables, "network"), table_at(tables, "network", "gossip")
    has_connections = table_at(network, "transport").get("kind") != "none" or network.get("model") == "full"
    if gossip.get("replace_ms") == 0 and not (network.get("dissemination") == "gossip" and has_connections):
        del gossip["replace_ms"]


def drop_idle_node_keys(tables: dict[str, Any]) -> None:
    """Drop the old default of `mqtt.time_scale`, and that of the clock in an emulation, which has no nodes."""
    mqtt = table_at(tables, "mqtt")
    if mqtt.get("time_scale") == 1:
        del mqtt["time_scale"]
    if mqtt.get("clock") == "model" and tables.get("program"):
        del mqtt["clock"]


def record_inherited_peers(tables: dict[str, Any]) -> None:
    """Let a preset's gossip peers follow a later change of its size. One that was resized already keeps them."""
    if PEERS in inherited_by_copy(tables):
        table_at(tables, TABLE).setdefault("inherited", {})[key_text(PEERS)] = value_at(tables, PEERS)


def keep_pace(tables: dict[str, Any]) -> None:
    """Keep one block per pass. A run's scenario has the derived interval, but those of a study do not."""
    if table_at(tables, "network").get("store_and_forward"):
        table_at(tables, TABLE)["one_block_per_pass"] = True


def keep_dish_phase(tables: dict[str, Any]) -> None:
    if any(station.get("dish") for station in tables_at(tables, "ground_station")) and not value_at(tables, DISH_PHASE):
        table_at(tables, TABLE)["stated_zeros"] = [key_text(DISH_PHASE)]
