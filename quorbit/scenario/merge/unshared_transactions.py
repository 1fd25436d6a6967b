"""What the receivers of a compact block lack if no replica shares its clients' transactions."""

from typing import Any

from quorbit.consensus.replica import Dag, ProtocolFacts
from quorbit.scenario.merge.layers import table_at, tables_at


def fill_in_misses(tables: dict[str, Any], facts: ProtocolFacts | None) -> None:
    """Let each type of receiver fetch all transactions by default, if only the proposer has them."""
    compact, workload = table_at(tables, "network", "compact"), table_at(tables, "workload")
    is_shared = workload.get("share") != "none" and not (facts is not None and isinstance(facts.shape, Dag))
    if compact.get("enabled") is not True or not tables.get("client") or is_shared or "batches" in workload:
        return
    for receiver in (compact, *tables_at(compact, "receiver")):
        if receiver.setdefault("misses", 1.0):
            receiver.setdefault("missing", [1.0])
