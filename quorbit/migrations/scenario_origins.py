"""Guesses `[origin]` and `real_chain.preset` for a stored scenario of 1.2.0 or earlier, which has neither."""

from copy import replace
from math import isclose
from typing import Any

from quorbit.consensus.replica import Replica
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.scenario.chains import preset_name_of
from quorbit.scenario.checks.protocol import try_read_pace
from quorbit.scenario.merge.layers import find_preset, table_at, value_at
from quorbit.scenario.merge.origin import DURATION, TIMEOUT, Origin, following_keys
from quorbit.scenario.merge.paced_times import paced_timeout_ms
from quorbit.scenario.merge.protocol_swap import read_shared_pace
from quorbit.scenario.merge.stored_layer import inherited_by_copy
from quorbit.scenario.mistakes import key_text


def guess_origin(tables: dict[str, Any]) -> dict[str, Any]:
    """Return the table `[origin]`. A preset is recognised by its displayed name, and is then named in `tables`."""
    real = table_at(tables, "real_chain")
    if name := preset_name_of(real.get("name")):
        real.setdefault("preset", name)
    inherited = inherited_by_copy(tables)
    paths = [path for path in following_keys(tables) if path in inherited]
    origin = Origin(inherited={key_text(path): value_at(tables, path) for path in paths})
    protocol_name = str(table_at(tables, "consensus").get("protocol"))
    if find_preset(tables) and protocol_name in BUILT_IN:
        protocol = load_protocol(protocol_name)
        origin = _with_blocks(origin, tables, protocol)
        origin = _with_swap(origin, tables, protocol)
    return origin.as_table(tables)


def _with_blocks(origin: Origin, tables: dict[str, Any], protocol: type[Replica]) -> Origin:
    """Record the duration in blocks, if it is that of the preset."""
    blocks, pace = find_preset(tables).get("duration_blocks"), read_shared_pace(tables, protocol)
    if not (blocks and pace and tables.get("duration_s") == blocks * pace.interval_s):
        return origin
    origin = replace(origin, duration_blocks=blocks, inherited=origin.inherited | {"duration_blocks": blocks})
    return origin.with_derived({DURATION: tables["duration_s"]})


def _with_swap(origin: Origin, tables: dict[str, Any], protocol: type[Replica]) -> Origin:
    """Record the times that a swap of the protocol seems to have given a preset."""
    preset, stored = find_preset(tables), table_at(tables, "consensus")
    if stored["protocol"] == preset["consensus"]["protocol"]:
        return origin
    pace = try_read_pace(stored, protocol)
    if pace is None or stored.get("timeout_ms") != paced_timeout_ms(stored, protocol, pace):
        return origin  # the user has chosen the times
    origin = replace(origin, swapped=True)
    if "timeout_ms" in stored:
        origin = origin.with_derived({TIMEOUT: stored["timeout_ms"]})
    duration_s = tables.get("duration_s")
    is_fitted = isinstance(duration_s, int | float) and isclose(duration_s, pace.least_blocks * pace.interval_s)
    if is_fitted and "duration_s" in preset:
        inherited = origin.inherited | {"duration_s": duration_s}
        return replace(origin, inherited=inherited, unadapted={"duration_s": preset["duration_s"]})
    return origin
