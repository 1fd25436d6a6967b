"""What replicas said and did in a run, a line an event: around its first violation, about a block, or as chosen."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from quorbit.consensus.effects import Adopted, Held
from quorbit.consensus.messages import Message
from quorbit.consensus.replica import Lottery
from quorbit.report.repeating import Witness
from quorbit.report.trace.causes import causes
from quorbit.report.trace.event_lines import Line, lines_of
from quorbit.report.trace.transcript import Happening
from quorbit.scenario.quantities import ETERNITY_S, seconds
from quorbit.time_units import moment_texts

if TYPE_CHECKING:
    from quorbit.result.model import Result
    from quorbit.virtual.simulation import Progress


@dataclass(frozen=True)
class Excerpt:
    """A part of what happened in a run."""

    about: str
    """What the lines are about, as a title; empty for what somebody has chosen."""
    lines: Sequence[Line]
    doubt: str = ""
    """See `Witness.doubt`."""

    def rows(self, most: int | None = None) -> list[tuple[str, str]]:
        """When and what, as people read it: of all lines, or of the first ones."""
        shown = self.lines[:most]
        return list(zip(moment_texts([line.at_s for line in shown]), (line.text for line in shown), strict=True))


class Selection(NamedTuple):
    """The events that somebody has asked for: those that are all that is given here."""

    blocks: frozenset[str] = frozenset()
    """Hashes of blocks."""
    replicas: frozenset[int] = frozenset()
    """Replicas that say, do or hear something."""
    window_s: tuple[float, float] | None = None


def around_failure(result: Result, progress: Callable[[Progress], None] | None = None) -> Excerpt | None:
    """What led to a run's first violation, in a few lines; None if it had none with a place in the run.

    The run is repeated up to that moment.
    """
    violation = result.safety.first_violation
    if violation is None:
        return None
    witness = Witness(result, progress)
    lines = causes(witness, violation)  # before `witness.doubt`, which comes with them
    return Excerpt("what led to the first violation", lines, witness.doubt)


def excerpt(witness: Witness, choice: Selection, about: str) -> Excerpt:
    """The chosen events of a run."""
    begin_s, end_s = choice.window_s or (0.0, witness.result.engine.virtual_s)
    begin_ns, end_ns = seconds(begin_s), seconds(min(end_s, ETERNITY_S))
    if choice.blocks:
        end_ns = min(end_ns, _settled_ns(witness.result, choice.blocks))
    mined = isinstance(witness.setup.facts.shape, Lottery)

    def wanted(happening: Happening) -> bool:
        what, whose = happening.what, {happening.replica}
        if not begin_ns <= happening.at_ns <= end_ns:
            return False
        if isinstance(what, Held) and not (choice.blocks or choice.replicas):
            return False
        if isinstance(what, Adopted) and not (mined or choice.replicas):  # others say by their votes what they build on
            return False
        if isinstance(what, Message):
            whose |= choice.replicas if happening.to is None else happening.to
        return not (choice.replicas and whose.isdisjoint(choice.replicas)) and _is_about(happening, choice.blocks)

    happenings = witness.recall(wanted, end_ns)
    lines = lines_of(happenings, witness.setup, votes_known=not choice.replicas, hearers=choice.replicas)
    return Excerpt(about, lines, witness.doubt)


def find_blocks(result: Result, wanted: str) -> frozenset[str]:
    """Hashes of the blocks at a height, or of the one whose hash begins like this. Raises LookupError."""
    hashes, heights = result.blocks["block"].to_pylist(), result.blocks["height"].to_pylist()
    found = {name for name, height in zip(hashes, heights, strict=True) if str(height) == wanted}
    found = found or {name for name in hashes if name.startswith(wanted.lower())}
    if not found:
        raise LookupError(f"{wanted}: no block has this height or begins like this; heights are 1 to {max(heights)}")
    if len(found) > 1 and not wanted.isdecimal():
        raise LookupError(f"{wanted}: {len(found)} blocks begin like this; give more digits")
    return frozenset(found)


def first_final(result: Result) -> str | None:
    """The hash of the first block that became final; None if none did."""
    finality = zip(result.blocks["block"].to_pylist(), result.blocks["finality_ns"].to_pylist(), strict=True)
    return next((name for name, finality_ns in finality if finality_ns is not None), None)


def _is_about(happening: Happening, blocks: Collection[str]) -> bool:
    """True if it is about one of the blocks, or proposes to build on one; also if there are none."""
    if not blocks:
        return True
    subject = happening.subject
    child = happening.what.proposes() if isinstance(happening.what, Message) else None
    return (subject is not None and subject.hex() in blocks) or (child is not None and child.parent.hex() in blocks)


def _settled_ns(result: Result, blocks: Collection[str]) -> int:
    """When the last replica to commit one of these blocks did so; the end of the run if none did."""
    rows = {row for row, block in enumerate(result.blocks["block"].to_pylist()) if block in blocks}
    times_ns = [
        at_ns
        for row, at_ns in zip(*(result.arrivals[name].to_pylist() for name in ("row", "committed_ns")), strict=True)
        if row in rows and at_ns is not None
    ]
    return max(times_ns, default=round(result.engine.virtual_s * 1e9))
