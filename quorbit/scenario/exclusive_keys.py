"""Mutually exclusive scenario keys, such as `duration_blocks` and `duration_s`.

A file can have only one key of each pair. An override of one key removes the other key from the file's tables.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from quorbit.consensus.replica import Replica
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.quantities import MAX_TIME_S, MAX_TIME_TEXT
from quorbit.scenario.toml_line_numbers import KeyPath

_BLOCKS: Final = "duration_blocks"
_ALTERNATIVES: Final[tuple[tuple[KeyPath, str, str], ...]] = (
    ((), _BLOCKS, "duration_s"),
    (("workload",), "block_bytes", "transactions_per_s"),
    (("workload",), "block_bytes", "block_max_bytes"),
)
"""Pairs of mutually exclusive keys, as (path of their table, one key, the other key)."""
_INTERVAL_UNITS_S: Final = {"block_interval_s": 1.0, "block_interval_ms": 1e-3, "round_interval_ms": 1e-3}
"""The protocol parameters that set the time between blocks, with their units in seconds."""


def drop_replaced_keys(tables: dict[str, object], overridden: Sequence[KeyPath]) -> None:
    """Remove from a scenario's raw `tables` the keys that conflict with a key in `overridden`.

    For example, overriding `duration_s` removes the file's `duration_blocks`. If both of these were overridden, the
    later override is kept.
    """
    for (earlier,) in [path for path in overridden if path in ((_BLOCKS,), ("duration_s",))][:-1]:
        del tables[str(earlier)]
    for path, *pair in _ALTERNATIVES:
        table = tables.get(str(path[0])) if path else tables
        from_file = [key for key in pair if (*path, key) not in overridden and path not in overridden]
        if isinstance(table, dict) and len(from_file) == 1:
            table.pop(from_file[0], None)


def fill_in_block_size(tables: dict[str, object]) -> None:
    """If `workload.block_bytes` is set, default `block_max_bytes` to the same size and `transactions_per_s` to None."""
    workload = tables.get("workload")
    if isinstance(workload, dict) and "block_bytes" in workload:
        workload.setdefault("transactions_per_s", None)
        if isinstance(size := workload["block_bytes"], int | float) and 1 <= size <= 1e12 and size == int(size):
            workload.setdefault("block_max_bytes", int(size))


def convert_duration(tables: dict[str, object], protocol: type[Replica] | None) -> Iterator[Mistake]:
    """Replace `duration_blocks` by the equivalent `duration_s`, or yield the mistake that prevents the conversion.

    An invalid number or protocol parameter is left in place for other checks to report.
    """
    blocks, consensus = tables.get(_BLOCKS), tables.get("consensus")
    if isinstance(blocks, bool) or not isinstance(blocks, int | float) or not 1 <= blocks <= 1e12 or blocks % 1:
        return
    if "duration_s" in tables:
        yield Mistake((_BLOCKS,), "takes the place of duration_s; give one", blocks)
        return
    if protocol is None:
        return
    try:
        written = consensus.get("parameters", {}) if isinstance(consensus, dict) else {}
        parameters = msgspec.convert(written, protocol.Parameters)
    except msgspec.ValidationError:
        return
    key = next((key for key in _INTERVAL_UNITS_S if hasattr(parameters, key)), None)
    duration_s = 0.0 if key is None else blocks * getattr(parameters, key) * _INTERVAL_UNITS_S[key]
    if not duration_s:
        remedy = "give duration_s" if key is None else f"set consensus.parameters.{key}, or give duration_s"
        yield Mistake((_BLOCKS,), f"needs a block interval, and {protocol.facts.name} has none; {remedy}", blocks)
    elif duration_s > MAX_TIME_S:
        yield Mistake((_BLOCKS,), f"makes a run of {duration_s:g} s, and the longest is {MAX_TIME_TEXT}", blocks)
    else:
        tables["duration_s"] = float(f"{duration_s:.12g}")
        del tables[_BLOCKS]
