"""Checks that no miner would have dropped a rival branch that grew later (see `consensus/rival_branches.py`)."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.rival_branches import rival_quota
from quorbit.network.arrays import FAR_NS
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable, NeedsEventsError

FORGOTTEN: Final = "a block extends a branch that other miners have pruned"


def check_rivals_are_kept(known: ArrivalTable, weights: Sequence[float], end_ns: int) -> None:
    """Raise `NeedsEventsError` if a miner may receive a block after dropping the block's parent.

    That miner would request the parent, which only events can simulate. `weights` has each miner's hash power.
    """
    expires_ns = _beyond_quota_ns(known, weights)
    for row, parent in enumerate(known.parents):
        if (parent_expires_ns := expires_ns.get(parent, FAR_NS)) == FAR_NS:
            continue
        joined_ns = known.joined_ns[row]
        if ((parent_expires_ns <= joined_ns) & (joined_ns <= end_ns)).any():
            raise NeedsEventsError(FORGOTTEN)
        if row in expires_ns:  # a rival is dropped with its parent
            expires_ns[row] = min(expires_ns[row], parent_expires_ns)


def _beyond_quota_ns(known: ArrivalTable, weights: Sequence[float]) -> dict[int, int]:
    """Return, by the row of each block that may be a rival, when its miner's later ones fill the quota, or `FAR_NS`."""
    # A block that is alone at its height is on the chain of each miner that has it.
    at_height = Counter(block.height for block in known.blocks)
    rows_of = defaultdict[int, list[int]](list)
    for row, block in enumerate(known.blocks):
        if at_height[block.height] > 1:
            rows_of[block.proposer].append(row)
    total, found = sum_in_order(weights), dict[int, int]()
    for miner, rows in rows_of.items():
        displacing = rows[rival_quota(weights[miner] / total) :]
        found |= dict.fromkeys(rows, FAR_NS)
        found |= {row: int(known.came_ns[later][miner]) for row, later in zip(rows, displacing, strict=False)}
    return found
