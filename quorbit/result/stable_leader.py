"""Finds a leader that keeps the lead for many blocks, as in PBFT or Raft, and whether a fault on replicas hit it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from quorbit.scenario.quantities import seconds

if TYPE_CHECKING:
    from quorbit.result.model import Result
    from quorbit.scenario import Fault


def sole_leader(result: Result) -> int | None:
    """Return the replica that led from the start to the end of a run, in one view; None if there is none."""
    proposers, views = (set(result.blocks[name].to_pylist()) for name in ("proposer", "view"))
    is_stable = len(proposers) == len(views) == 1 < len(result.blocks)
    has_choice = len(result.replicas) > 1 and result.consensus.reversals is None
    # A leader that failed before its first block shows only as a view change, and one at the end as a stop.
    was_lost = result.consensus.view_changes or result.outcome.is_interrupted or proposers & crashed_replicas(result)
    return proposers.pop() if is_stable and has_choice and not was_lost else None


def crashed_replicas(result: Result) -> set[int]:
    events = result.events.select(["event", "replica"]).to_pylist()
    return {each["replica"] for each in events if each["event"] == "crash"}


def leader_hits(result: Result, written: Sequence[Fault]) -> dict[str, bool | None]:
    """Tell for each target that names replicas by number whether it had the lead before any fault began.

    The value is None if no replica keeps the lead. `written` has the run's faults before their targets were drawn.
    """
    undrawn = (fault for fault in written if fault.count is fault.share is None)
    numbered = [each.targets for each in undrawn if all(name.startswith("replica/") for name in each.targets)]
    if not numbered:
        return {}
    struck = (fault.times_s(result.engine.virtual_s) for fault in result.active_faults)
    begin_ns = seconds(min((times_s[0][0] for times_s in struck if times_s), default=result.engine.virtual_s))
    return {", ".join(names): _had_lead(result, names, begin_ns) for names in numbered}


def _had_lead(result: Result, names: Sequence[str], begin_ns: int) -> bool | None:
    blocks = result.blocks.select(["proposer", "view", "height", "proposed_ns"]).to_pylist()
    earlier = [block["proposer"] for block in blocks if block["proposed_ns"] < begin_ns]
    turns = {(block["proposer"], block["view"]) for block in blocks}
    has_long_views = len(turns) < len({block["height"] for block in blocks}) and result.consensus.reversals is None
    has_one_proposer = len(earlier) > 1 == len(set(earlier))
    if not has_long_views and not has_one_proposer:
        return None
    if earlier:
        return f"replica/{earlier[-1]}" in names
    # The fault began before the first block. If it hit the first leader, that block needed a view change.
    events = result.events.select(["event", "at_ns"]).to_pylist()
    was_replaced = any(each["event"] == "view change" and each["at_ns"] <= blocks[0]["proposed_ns"] for each in events)
    return was_replaced or f"replica/{blocks[0]['proposer']}" in names
