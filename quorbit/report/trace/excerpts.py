"""Excerpts of a run's event log: the events before its first violation, those of a block, or a user's selection."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorbit.consensus.effects import Adopted, Held
from quorbit.consensus.messages import Message
from quorbit.measure.running_chain import final_after
from quorbit.report.race_tables import list_heights
from quorbit.report.races import Race, Races
from quorbit.report.replay import RunReplayer
from quorbit.report.trace.event_lines import Line, format_events
from quorbit.report.trace.transcript import ReplicaEvent
from quorbit.report.trace.violation_causes import explain_violation
from quorbit.result.model import Result
from quorbit.scenario.quantities import MAX_TIME_S, seconds
from quorbit.time_units import format_timestamps
from quorbit.virtual.event_loop import Progress


@dataclass(frozen=True)
class Excerpt:
    """A titled selection of lines from a run's event log."""

    about: str
    """Title of the excerpt; empty for a selection made by the user."""
    lines: Sequence[Line]
    doubt: str = ""
    """Warning that the replayed run may differ from the stored run; empty if there is none."""

    def rows(self, most: int | None = None) -> list[tuple[str, str]]:
        """Return the formatted time and the text of each line, or of the first `most` lines."""
        shown = self.lines[:most]
        return list(zip(format_timestamps([line.at_s for line in shown]), (line.text for line in shown), strict=True))


class Selection(NamedTuple):
    """A user's filter for events. An event must match every field that is set."""

    blocks: frozenset[str] = frozenset()
    """Hashes of blocks."""
    replicas: frozenset[int] = frozenset()
    """Replicas whose actions, sent messages and received messages are selected."""
    window_s: tuple[float, float] | None = None


def around_failure(result: Result, progress: Callable[[Progress], None] | None = None) -> Excerpt | None:
    """Replay a run up to its first violation, and return the events that led to it; None without one."""
    violation = result.safety.first_violation
    if violation is None:
        return None
    witness = RunReplayer(result, progress)
    lines = explain_violation(witness, violation)  # the replay sets `witness.doubt`, so it must come first
    return Excerpt("what led to the first violation", lines, witness.doubt)


def excerpt(witness: RunReplayer, choice: Selection, about: str) -> Excerpt:
    """Replay a stored run, and return the part of its event log that matches the filter `choice`.

    `witness` is the object that replays the run. `about` becomes the excerpt's title.
    """
    begin_s, end_s = choice.window_s or (0.0, witness.result.engine.virtual_s)
    begin_ns, end_ns = seconds(begin_s), seconds(min(end_s, MAX_TIME_S))
    if choice.blocks:
        end_ns = min(end_ns, _settled_ns(witness.result, choice.blocks))
    mined = witness.setup.facts.forks

    def wanted(happening: ReplicaEvent) -> bool:
        what, whose = happening.what, {happening.replica}
        if not begin_ns <= happening.at_ns <= end_ns:
            return False
        if isinstance(what, Held) and not (choice.blocks or choice.replicas):
            return False
        if isinstance(what, Adopted) and not (mined or choice.replicas):  # in BFT protocols, votes show this already
            return False
        if isinstance(what, Message):
            whose |= choice.replicas if happening.to is None else happening.to
        return not (choice.replicas and whose.isdisjoint(choice.replicas)) and _is_about(happening, choice.blocks)

    happenings = witness.replay_events(wanted, end_ns)
    lines = format_events(happenings, witness.setup, votes_known=not choice.replicas, hearers=choice.replicas)
    return Excerpt(about, lines, witness.doubt)


def find_blocks(result: Result, wanted: str) -> frozenset[str]:
    """Return the hashes of the blocks at the height `wanted`, or of the block whose hash starts with `wanted`.

    "stale" stands for a stale block of a typical race. Raises LookupError if no block matches or the prefix is
    ambiguous.
    """
    if wanted == "stale":
        return frozenset({_typical_stale_block(result)})
    hashes, heights = result.blocks["block"].to_pylist(), result.blocks["height"].to_pylist()
    found = {name for name, height in zip(hashes, heights, strict=True) if str(height) == wanted}
    found = found or {name for name in hashes if name.startswith(wanted.lower())}
    if not found:
        raise LookupError(f"{wanted}: no block has this height or hash prefix; heights are 1 to {max(heights)}")
    if len(found) > 1 and not wanted.isdecimal():
        raise LookupError(f"{wanted}: {len(found)} blocks have this hash prefix; give more digits")
    return frozenset(found)


def _typical_stale_block(result: Result) -> str:
    races = Races(result)
    if not races.heights:
        raise LookupError("stale: this run has no height with several blocks; give a height or a hash")
    for rival in races.typical().rivals:
        if rival.fate == "stale":
            return rival.block
    raise LookupError(f"stale: no fork was decided when the run ended; {list_heights(races)}")


def find_race(result: Result, blocks: Collection[str]) -> Race | None:
    """Return the race to which all the blocks with these hashes belong, or None if there is none."""
    rows = [row for row, block in enumerate(result.blocks["block"].to_pylist()) if block in blocks]
    heights = {result.blocks["height"][row].as_py() for row in rows}
    return Races(result).of_block(rows[0]) if len(heights) == 1 else None


def first_final(result: Result) -> str | None:
    """Return the hash of the first final block after any lead-in, or None if there is none."""
    final = final_after(result.blocks, result.engine.lead_in_s or 0.0)
    return result.blocks["block"][int(final.argmax())].as_py() if final.any() else None


def _is_about(happening: ReplicaEvent, blocks: Collection[str]) -> bool:
    """Return True if an event is relevant to any of `blocks`, which are given as hashes.

    The proposal of a block's child counts as relevant. If `blocks` is empty, every event is relevant.
    """
    if not blocks:
        return True
    subject = happening.subject
    child = happening.what.proposes() if isinstance(happening.what, Message) else None
    return (subject is not None and subject.hex() in blocks) or (child is not None and child.parent.hex() in blocks)


def _settled_ns(result: Result, blocks: Collection[str]) -> int:
    """Return the time of the last commit of any of `blocks`, or the end of the run if none was committed.

    A race lasts at least until its last reception, since a stale block may arrive after the winner is committed.
    """
    rows = {row for row, block in enumerate(result.blocks["block"].to_pylist()) if block in blocks}
    times_ns = [
        at_ns
        for row, at_ns in zip(*(result.arrivals[name].to_pylist() for name in ("row", "committed_ns")), strict=True)
        if row in rows and at_ns is not None
    ]
    if times_ns and (race := find_race(result, blocks)) is not None:
        times_ns.append(seconds(race.begin_s + race.last_held_ms / 1e3))
    return max(times_ns, default=round(result.engine.virtual_s * 1e9))
