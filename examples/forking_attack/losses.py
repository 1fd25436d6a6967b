"""The study's metric."""

from quorbit import Result


def lost_per_turn(result: Result) -> float | None:
    """Return the number of honest blocks that went stale for each of the attacker's turns."""
    (target,) = result.faults[0].target
    attacker = int(target.removeprefix("replica/"))
    blocks = result.blocks.to_pylist()
    last_view = max((block["view"] for block in blocks if block["final"]), default=0)
    n, first_leader = result.committee_size, result.scenario.consensus.first_leader
    turns = [view for view in range(1, last_view + 1) if (view + first_leader) % n == attacker]
    if len(turns) < 2:
        return None
    # The first turn does not count, because it may come before there are enough blocks to overwrite.
    honest = [block for block in blocks if block["proposer"] != attacker and turns[0] < block["view"] < turns[-1]]
    return sum(block["stale"] for block in honest) / (len(turns) - 1)
