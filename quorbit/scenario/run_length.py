"""Settles a run's length from `duration_blocks` and `duration_s`."""

from collections.abc import Iterator
from typing import Final

from quorbit.consensus.replica import Replica
from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario.merge.layers import table_at
from quorbit.scenario.merge.protocol_swap import read_shared_pace
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import Consensus
from quorbit.scenario.quantities import MAX_TIME_S, MAX_TIME_TEXT

_BLOCKS: Final = "duration_blocks"


def convert_duration(tables: dict[str, object], protocol: type[Replica] | None) -> Iterator[Mistake]:
    """Replace `duration_blocks` by the equivalent `duration_s`, or yield the mistake that prevents the conversion.

    An invalid number or protocol parameter is left in place for other checks to report.
    """
    blocks = tables.get(_BLOCKS)
    if isinstance(blocks, bool) or not isinstance(blocks, int | float) or not 1 <= blocks <= 1e12 or blocks % 1:
        return
    if "duration_s" in tables:
        yield Mistake((_BLOCKS,), "takes the place of duration_s; give one", blocks)
        return
    if table_at(tables, "consensus").keys().isdisjoint({"protocol", "command"}):
        protocol = load_protocol(Consensus.model_construct().protocol)
    if protocol is None:
        return
    if (pace := read_shared_pace(tables, protocol)) is None:
        return
    key = pace.key
    duration_s = blocks * pace.interval_s
    if not duration_s:
        remedy = "give duration_s" if key is None else f"set consensus.parameters.{key}, or give duration_s"
        yield Mistake((_BLOCKS,), f"needs a block interval, and {protocol.facts.name} has none; {remedy}", blocks)
    elif duration_s > MAX_TIME_S:
        yield Mistake((_BLOCKS,), f"makes a run of {duration_s:g} s, and the longest is {MAX_TIME_TEXT}", blocks)
    else:
        tables["duration_s"] = float(f"{duration_s:.12g}")
        del tables[_BLOCKS]
