"""The line of an answer on a secret branch that is still ahead when the run ends.

The revenue of an attacker that is up at the end includes that branch, whose blocks are not final in the run's tables.
"""

from collections.abc import Iterator
from typing import Final

import numpy as np

from quorbit.consensus.byzantine import declaration_of
from quorbit.report.answer.line import Line
from quorbit.report.number_format import counted
lazy from quorbit.result.model import Result

NOTABLE_SHARE: Final = 0.02
"""A lead that the revenue lacks is mentioned if its branch would replace more than this share of the final blocks."""


def describe_unpublished_lead(result: Result) -> Iterator[Line]:
    """Yield a line if the revenue differs from the table of blocks, or else if it lacks a notable lead."""
    miners, total = result.consensus.byzantine_revenue, result.consensus.byzantine_revenue_total
    if not miners or total is None or not total.of:
        return
    final = result.blocks.filter(result.blocks["final"]).sort_by("height")
    proposers = final["proposer"].to_numpy()[-total.of :]  # without those of a lead-in
    in_table = [int((proposers == miner.replica).sum()) for miner in miners]
    if in_table == [miner.revenue.count for miner in miners]:
        yield from _describe_uncounted_lead(result)
    else:
        yield Line(
            "The attack's share counts an unpublished lead; the tables show the public chain, on which it has ",
            f"{sum(in_table):,} of {counted(total.of, 'final block')}",
            ".",
        )


def _describe_uncounted_lead(result: Result) -> Iterator[Line]:
    """Yield a line if the highest block is secret, and its branch would replace many final blocks."""
    withholds = any(declaration_of(fault.behaviour or "").suits == "mining" for fault in result.faults)
    heights, final = (result.blocks[column].to_numpy() for column in ("height", "final"))
    if not withholds:
        return
    top = int(heights.argmax())
    replaced = int((final & (heights > _final_ancestor_height(result, top))).sum())
    if replaced > NOTABLE_SHARE * final.sum() and (lead := int(heights[top]) - _public_height(result)) > 0:
        yield Line(
            "The attack's share leaves out an unpublished lead of ",
            counted(lead, "block"),
            f", whose branch would replace {replaced:,} of the {counted(int(final.sum()), 'final block')}.",
        )


def _final_ancestor_height(result: Result, row: int) -> int:
    """Return the height at which the chain of the block in `row` leaves the final chain."""
    blocks = result.blocks.select(["block", "parent", "height", "final"]).to_pylist()
    by_id = {each["block"]: each for each in blocks}
    block = blocks[row]
    while block is not None and not block["final"]:
        block = by_id.get(block["parent"])
    return 0 if block is None else int(block["height"])


def _public_height(result: Result) -> int:
    """Return the height of the highest block that an honest replica has received."""
    held = result.arrivals.filter(result.arrivals["held_ns"].is_valid())
    attackers = [each.replica for each in result.consensus.byzantine_revenue or ()]
    rows = held["row"].to_numpy()[~np.isin(held["replica"].to_numpy(), attackers)]
    return int(result.blocks["height"].to_numpy()[rows].max(initial=0))
