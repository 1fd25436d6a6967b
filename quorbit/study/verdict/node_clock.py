"""Says how the runs of a study on node processes were made."""

from collections.abc import Sequence
from typing import Final

from quorbit.study.findings import Caveat, Nodes
from quorbit.study.runs.row import Row
from quorbit.study.runs.sweep import Sweep

NODES: Final = "nodes"
_CLOCKS: Final = {"stepped": "the stepped clock", "model": "the model's clock", "wall": "the wall clock"}


def find_nodes(sweep: Sweep, rows: Sequence[Row]) -> Nodes | None:
    """Return the clock of a study's runs, and the time scales at which they were made; None in virtual time."""
    clock = next(iter(sweep.variants.values())).mqtt.clock
    if not sweep.on_nodes or clock is None:
        return None
    scales = {row.time_scale for row in rows if row.time_scale is not None} if sweep.in_real_time else set()
    return Nodes("mqtt", clock, sorted(scales))


def note_nodes(nodes: Nodes | None) -> list[Caveat]:
    if nodes is None:
        return []
    clause = f"run on node processes over MQTT, with {_CLOCKS[nodes.clock]}"
    if scales := nodes.time_scales:
        clause += (
            f" at time scales of {scales[0]:g} to {scales[-1]:g}" if scales[1:] else f" at time scale {scales[0]:g}"
        )
    return [Caveat(NODES, [], clause, f"The study was {clause}.", marked=False)]
