"""Finds a leader that keeps the lead for many blocks, as in PBFT or Raft, and whether a fault on replicas hit it."""

from collections.abc import Sequence
from itertools import compress, groupby

from quorbit.network.arrays import NEVER_NS
from quorbit.scenario.quantities import in_short, seconds
lazy from quorbit.result.model import Result


def sole_leader(result: Result) -> int | None:
    """Return the replica that led from the start to the end of a run, in one turn; None if there is none."""
    proposers = set(result.blocks["proposer"].to_pylist())
    is_stable = len(set(_list_turns(result))) == 1 < len(result.blocks)
    has_choice = len(result.replicas) > 1 and result.consensus.reversals is None
    # A leader that failed before its first block shows only as a view change, and one at the end as a stop.
    was_lost = _was_replaced(result) or result.outcome.is_interrupted or proposers & replicas_with(result, "crash")
    return proposers.pop() if is_stable and has_choice and not was_lost else None


def lasting_leaders(result: Result) -> list[int]:
    """Return the leader of each turn that made final blocks, in order; none if no turn made several.

    A replica that is elected again appears again. Views that one replica entered alone have no blocks.
    """
    turns = list(compress(_list_turns(result), result.blocks["final"].to_pylist()))
    leaders = [proposer for (proposer, _), _ in groupby(turns)]
    return leaders if len(leaders) < len(turns) and result.consensus.reversals is None else []


def _list_turns(result: Result) -> list[tuple[int, int]]:
    """Return each block's proposer, and a number that stays the same until that leader is replaced."""
    blocks = result.blocks.select(["proposer", "view", "height"]).to_pylist()
    if result.scenario.consensus.keeps_leader:
        # Each block has a view of its own, and only a timeout advances the view without the height.
        return [(block["proposer"], block["view"] - block["height"]) for block in blocks]
    return [(block["proposer"], block["view"]) for block in blocks]


def replicas_with(result: Result, event: str, until_ns: int = NEVER_NS) -> set[int]:
    """Return the replicas that had an `event` of the table `events` by `until_ns`."""
    events = result.events.select(["event", "replica", "at_ns"]).to_pylist()
    return {each["replica"] for each in events if each["event"] == event and each["at_ns"] <= until_ns}


def _was_replaced(result: Result, until_ns: int = NEVER_NS) -> bool:
    """Return True if most voters left a view. One that is cut off does so alone, while the leader goes on."""
    return 2 * len(replicas_with(result, "view change", until_ns)) > result.committee_size


def leader_hits(result: Result) -> dict[str, bool | None]:
    """Tell for each target of numbered replicas, written or drawn, whether it had the lead before any fault began.

    The value is None if no replica keeps the lead.
    """
    targets = (fault.target for fault in result.active_faults if fault.leader is None)
    numbered = [names for names in targets if all(name.startswith("replica/") for name in names)]
    if not numbered:
        return {}
    struck = (fault.times_s(result.engine.virtual_s) for fault in result.active_faults)
    begin_ns = seconds(min((times_s[0][0] for times_s in struck if times_s), default=result.engine.virtual_s))
    return {in_short(names, 12): _had_lead(result, names, begin_ns) for names in numbered}


def _had_lead(result: Result, names: Sequence[str], begin_ns: int) -> bool | None:
    blocks = result.blocks.select(["proposer", "height", "proposed_ns"]).to_pylist()
    earlier = [block["proposer"] for block in blocks if block["proposed_ns"] < begin_ns]
    turns = set(_list_turns(result))
    has_long_turns = len(turns) < len({block["height"] for block in blocks}) and result.consensus.reversals is None
    has_one_proposer = len(earlier) > 1 and len(set(earlier)) == 1
    if not has_long_turns and not has_one_proposer:
        return None
    if earlier:
        return f"replica/{earlier[-1]}" in names
    # The fault began before the first block. If it hit the first leader, that block needed a view change.
    return _was_replaced(result, blocks[0]["proposed_ns"]) or f"replica/{blocks[0]['proposer']}" in names
