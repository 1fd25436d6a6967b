"""Describes the races of a longest chain in words and tables, for `quorbit trace`, the figure and the page."""

import math
from collections.abc import Iterable
from typing import Any, Final

from quorbit.report.number_format import counted, names, time_text
from quorbit.report.races import Race, Races
from quorbit.time_units import format_timestamps

RIVAL_COLUMNS: Final = ("Block", "Result", "Proposer", "Proposed", "Reached first")


def describe_race(race: Race) -> str:
    blocks = f"{len(race.rivals):,} blocks at height {race.height}"
    for rival in race.rivals:
        if rival.fate == "won":
            return f"{blocks}: {rival.name} of replica {rival.proposer} won"
    return f"{blocks}: none was final when the run ended"


def list_heights(races: Races) -> str:
    return f"heights with several blocks: {names(races.heights)}"


def rival_rows(race: Race) -> list[tuple[str, ...]]:
    """Return the cells of `RIVAL_COLUMNS` for each block of a race."""
    rows: list[tuple[str, ...]] = []
    for index, rival in enumerate(race.rivals):
        proposer = f"replica {rival.proposer} ({rival.endpoint})"
        proposed = f"+{time_text(rival.proposed_ms)}" if index else format_timestamps([race.begin_s])[0]
        rows.append((rival.name, rival.fate, proposer, proposed, counted(race.count_first(index), "replica")))
    return rows


def receipt_rows(race: Race, replicas: Iterable[int]) -> list[tuple[str, ...]]:
    """Return two cells for each replica: its number, and the blocks that it received, in order and with their times."""
    rows: list[tuple[str, ...]] = []
    for replica in replicas:
        held_ms = race.held_ms[:, replica]
        missing = "never" if race.honest[replica] else "unknown"
        receipts = []
        for index in held_ms.argsort(kind="stable"):
            when = f"+{time_text(float(held_ms[index]))}" if math.isfinite(held_ms[index]) else missing
            receipts.append(f"{race.rivals[index].name} {when}")
        rows.append((str(replica), ", ".join(receipts)))
    return rows


def race_as_json(race: Race) -> dict[str, Any]:
    """Return a race for programs. Times count from the start of the run, and are None for never or unknown."""

    def run_time_s(race_time_ms: float) -> float | None:
        return round(race.begin_s + race_time_ms / 1e3, 9) if math.isfinite(race_time_ms) else None

    blocks = []
    for rival, held_ms in zip(race.rivals, race.held_ms.tolist(), strict=True):
        block = {
            "block": rival.block,
            "result": rival.fate,
            "proposer": rival.proposer,
            "proposed_s": run_time_s(rival.proposed_ms),
            "held_s": [run_time_s(each) for each in held_ms],
        }
        blocks.append(block)
    return {"height": race.height, "blocks": blocks}
