"""`quorbit run STUDY --variant NAME --repetition N`: finds a run of a stored study, and checks its repetition."""

import sys
from collections.abc import Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from quorbit.commands.run_folder import read_study_in
from quorbit.commands.terminal import warn
from quorbit.escaping import command_line
from quorbit.network.tables.text_files import without_controls
lazy from quorbit.example_menu import example_names
lazy from quorbit.result.model import Result
lazy from quorbit.scenario import Scenario, make_scenario
lazy from quorbit.scenario.quantities import in_short
lazy from quorbit.study.findings import Findings
lazy from quorbit.study.output.stored_study import TABLE_FILE, read_rows
lazy from quorbit.study.runs.run_draws import DRAWS_FILE, read_run_tables

if TYPE_CHECKING:
    from quorbit.study.runs.row import Row
    from quorbit.study.runs.run_draws import StoredTables

VariantName = Annotated[
    str | None, typer.Option(metavar="NAME", help="With a study's folder as SCENARIO: repeat a run of this variant.")
]
Repetition = Annotated[
    int | None, typer.Option(metavar="N", min=1, help="With a study's folder: the repetition to repeat. [default: 1]")
]
_MOST_NAMED: Final = 8


@dataclass(frozen=True)
class StudyRun:
    """One run of the study in `folder`: what the study recorded of its result, and its scenario."""

    folder: Path
    row: Row
    stored: StoredTables
    in_real_time: bool

    @property
    def name(self) -> str:
        """The beginning of the name of the repeated run's folder."""
        return f"{self.folder.resolve().name}-repetition{self.row.repetition}"

    def load(self, settings: Sequence[str]) -> Scenario:
        return make_scenario(self.stored.tables, settings, folder=self.stored.folder)

    def tell_if_same(self, result: Result) -> None:
        """Say on stderr whether `result` is the run that the study counted."""
        if result.partial or result.engine.in_real_time:
            why = "it was stopped before its end" if result.partial else "it followed the wall clock"
            print(f"this run's digest is not compared with the study's, because {why}", file=sys.stderr)
        elif self.in_real_time:
            warn(["this is NOT the run that the study counted, which ran on nodes in real time; add --bus mqtt"])
        elif result.digest == self.row.digest:
            print(f"this is the study's run: both have the digest {result.digest[:16]}", file=sys.stderr)
        elif not self.row.digest:
            warn([f"the study has no digest to compare, because its run had no result: {self.row.error}"])
        else:
            digests = f"its digest is {result.digest[:16]}, and the study's is {self.row.digest[:16]}"
            why = "Quorbit or the study's files have changed since, or the protocol is not deterministic"
            warn([f"this is NOT the run that the study counted: {digests}; {why}"])


def find_study_run(path: Path, variant: str | None, repetition: int | None, settings: Sequence[str]) -> StudyRun | None:
    """Return the run of a study that the command line names, or None if `path` means a scenario.

    `settings` are those of `--set` and `--seed`. Raises BadParameter.
    """
    is_asked = variant is not None or repetition is not None
    if not is_asked and (not path.is_dir() or _also_names_scenario(path)):
        return None
    study = read_study_in(path)
    if study is None and is_asked:
        option = "--repetition" if variant is None else "--variant"
        raise typer.BadParameter(f"goes with the folder of a study, and {path} is none", param_hint=option)
    if study is None:
        return None
    if settings:
        why = "would make another run; repeat the study's first, and then use this option on that run's scenario.toml"
        raise typer.BadParameter(why, param_hint="--set or --seed")
    row = _find_row(path, study, _choose_variant(path, study, variant), repetition or 1)
    return StudyRun(path, row, _read_tables(path, study, row), study.in_real_time)


def _also_names_scenario(folder: Path) -> bool:
    """Return True if `folder` is also short for a scenario file beside it, or is the name of an example."""
    return Path(f"{folder}.toml").is_file() or folder.as_posix() in example_names()


def _choose_variant(folder: Path, study: Findings, asked: str | None) -> str:
    """Return the name of the variant that has `asked` as its name, or else as its label in tables."""
    names = list(study.design.variants)
    if asked in names:
        return asked
    matching = [name for name in names if asked is None or study.design.label(name).casefold() == asked.casefold()]
    if len(matching) == 1:
        return matching[0]
    nearest = names if asked is None else get_close_matches(asked, names, len(names), cutoff=0)
    listed = in_short([without_controls(command_line(name)) for name in nearest], _MOST_NAMED)
    what = f"{folder} is a study, so name one of its variants" if asked is None else f"{asked}: must be one of these"
    raise typer.BadParameter(f"{what}: {listed}", param_hint="--variant")


def _find_row(folder: Path, study: Findings, variant: str, repetition: int) -> Row:
    rows = {row.repetition: row for row in read_rows(folder, study) if row.variant == variant}
    if not rows:
        raise incomplete_study(f"{folder}: lacks the {TABLE_FILE} of its runs", study)
    if repetition not in rows:
        raise typer.BadParameter(f"{repetition}: this variant has only {max(rows):,}", param_hint="--repetition")
    return rows[repetition]


def _read_tables(folder: Path, study: Findings, row: Row) -> StoredTables:
    try:
        stored = read_run_tables(folder, row)
    except ValueError as error:
        raise incomplete_study(str(error), study) from None
    if stored is not None:
        if study.in_real_time and row.time_scale is not None:  # a late run was repeated more slowly
            stored.tables["mqtt"]["time_scale"] = row.time_scale
        return stored
    why = f"a file in {DRAWS_FILE.parent}/ is missing" if (folder / DRAWS_FILE).is_file() else "it was not stored"
    raise incomplete_study(f"{folder}: lacks the scenario of this run: {why}", study)


def incomplete_study(problem: str, study: Findings) -> typer.BadParameter:
    """Return the error for a study's folder that lacks something, with the command that makes the study anew."""
    command = f": {without_controls(study.command)}" if study.command else ""
    return typer.BadParameter(f"{problem}; run the study again{command}", param_hint="STUDY")
