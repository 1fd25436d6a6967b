"""A sweep: every variant of a scenario, repetition by repetition, on all cores, with each row kept at once.

All variants of one repetition run in the same worker, one after the other, and share what they can. Rows are recognised
by their keys, so a sweep that was stopped goes on where it was.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec

from quorbit.consensus.replica import Lottery
from quorbit.node.protocol_menu import load_protocol
from quorbit.scenario import Scenario
from quorbit.scenario.places import LABORATORY
from quorbit.study.repetition import OVER, repetition, with_epochs
from quorbit.study.row import Job, Row, read_row
from quorbit.study.run_key import run_key
from quorbit.world.build import start_of

Execute = Callable[[Sequence[Sequence[Job]], Path], Iterator[None]]
"""Makes groups of runs, each group in one worker, and writes their rows at the end of a file as they are done.

It yields now and then, for whoever looks how far that has come.
"""


@dataclass(frozen=True)
class Sweep:
    """The runs of a study: variants by name, and what repetitions vary.

    `finish`, by variant, changes a scenario after it was drawn: for what hangs on where the satellites are.
    """

    variants: dict[str, Scenario]
    over: tuple[str, ...]
    finish: Mapping[str, Callable[[Scenario], Scenario]] | None = None

    @classmethod
    def of(
        cls,
        variants: dict[str, Scenario],
        over: Sequence[str] = (),
        finish: Mapping[str, Callable[[Scenario], Scenario]] | None = None,
    ) -> Sweep:
        """Vary what the scenarios leave open, and of that only what `over` names, if it names anything."""
        varied = [what for what in over or OVER if any(_open(what, one) for one in variants.values())]
        if "start" in varied:
            variants = {name: with_epochs(one, start_of(one)) for name, one in variants.items()}
        return cls(variants, tuple(varied), finish)

    def jobs(self, number: int) -> list[Job]:
        """The runs of one repetition."""
        found = []
        seed = next(iter(self.variants.values())).seed
        for name, scenario in self.variants.items():
            drawn = repetition(scenario, number, start_of(scenario), self.over, seed)
            if self.finish is not None:
                drawn = self.finish[name](drawn)
            found.append(Job(run_key(drawn), name, number, drawn))
        return found


def _open(what: str, scenario: Scenario) -> bool:
    """True if a scenario leaves this to chance."""
    if what == "leader":
        return not isinstance(load_protocol(scenario.consensus.protocol).facts.shape, Lottery)
    if what == "places":
        return any(block.select in ("spread", "random") and block.on != LABORATORY for block in scenario.committee)
    return what != "start" or bool(scenario.shell)


class Rows:
    """The rows of a study in a file, one a line in JSON. A line that was cut off by the study's end is no row, and runs
    that ended for a reason outside their scenario before this study began are to be made again.

    Raises `NewerFormatError` for a file that a later release has written to, and ValueError for one of another kind.
    """

    def __init__(self, file: Path) -> None:
        self.file = file
        self._rows: dict[str, Row] = {}
        self._read_bytes = 0
        self.read_on()
        self._rows = {key: row for key, row in self._rows.items() if not row.outside}

    def read_on(self) -> None:
        """Take in the whole lines that were written since the last time."""
        if not self.file.exists():
            return
        with self.file.open("rb") as stream:
            stream.seek(self._read_bytes)
            written = stream.read()
        lines = written[: written.rfind(b"\n") + 1]
        self._read_bytes += len(lines)
        for line in lines.splitlines():
            row = read_row(line, self.file)
            # Of two studies that make the same run at once, one may have been luckier.
            if row is not None and not (row.outside and row.key in self._rows):
                self._rows[row.key] = row

    def __contains__(self, key: object) -> bool:
        return key in self._rows

    def of(self, jobs: Sequence[Job]) -> list[Row]:
        """The rows of those jobs that are done; equal runs of two variants have one row, under both names."""
        return [
            msgspec.structs.replace(self._rows[job.key], variant=job.variant, repetition=job.repetition)
            for job in jobs
            if job.key in self._rows
        ]


def carry_out(groups: Sequence[Sequence[Job]], rows: Rows, execute: Execute) -> Iterator[int]:
    """Make all runs that have no row yet, and yield now and then how many have one."""

    def missing() -> list[list[Job]]:
        return [[job for job in group if job.key not in rows] for group in groups]

    total = sum(map(len, groups))
    yield total - sum(map(len, missing()))
    for _ in execute([group for group in missing() if group], rows.file):
        rows.read_on()
        yield total - sum(map(len, missing()))
