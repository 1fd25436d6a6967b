"""A study: what is asked, of which scenario, and what varies. As `[study]` in a file, one command repeats it."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any

import msgspec

from quorbit.example_menu import shipped_study
from quorbit.network.nested_text import parse_toml
from quorbit.network.text_files import read_text
from quorbit.study.metric import Metric
from quorbit.study.repetition import check_over


class Study(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Everything that decides a study. Most keys can be given on the command line instead."""

    scenario: str
    """The scenario: a file, relative to the study's, or the name of an example."""
    question: str = ""
    vary: tuple[str, ...] = ()
    """What to compare, as after `--vary`."""
    settings: tuple[str, ...] = msgspec.field(default=(), name="set")
    """Settings that all variants share, as after `--set`."""
    repeat: Annotated[int, msgspec.Meta(ge=1)] = 10
    """Number of repetitions."""
    until: Annotated[float, msgspec.Meta(gt=0)] | None = None
    """Go on until each interval is at most so many percent of its mean."""
    metric: str = ""
    """Key of the number to compare; when left out, finality or, for longest chains, the stale rate."""
    columns: Mapping[str, str] = {}
    """Numbers to show beside each other, by names for people: each a column of the table and a panel of the chart. When
    left out, they show the metric."""
    worlds: bool = False
    """Try every variant over fibre, relayed by satellites, and in orbit."""
    over: tuple[str, ...] = ()
    """What repetitions vary; when left out, all that the scenario leaves open."""


def read_study(file: Path) -> Study:
    """The study in a file or, by its name, one that comes with Quorbit; for a scenario, a study of that.

    Raises ValueError with a sentence.
    """
    if not file.exists():
        file = shipped_study(file) or file
    tables = _tables_in(file)
    if "study" not in tables:
        return Study(scenario=str(file))
    try:
        study = msgspec.convert(tables["study"], Study)
        check_over(study.over)
        for metric in filter(None, (study.metric, *study.columns.values())):
            Metric(metric)
    except (msgspec.ValidationError, ValueError) as error:
        raise ValueError(f"{file}: [study]: {error}") from None
    beside = file.parent / study.scenario
    return msgspec.structs.replace(study, scenario=str(beside)) if beside.is_file() else study


def unread_warnings(file: Path) -> list[str]:
    """Warn of keys beside `[study]`, which look like settings of the scenario but are not read."""
    tables = _tables_in(file)
    if "study" not in tables or len(tables) == 1:
        return []
    others = ", ".join(key for key in tables if key != "study")
    return [f"{file}: only [study] is read, and not {others}; change the scenario with study.set"]


def _tables_in(file: Path) -> dict[str, Any]:
    """Parse a file; empty if that fails, as reading it as a scenario then says why."""
    with suppress(ValueError):
        if file.is_file() and (read := read_text(file, keep_blanks=True)).guessed_line is None:
            return parse_toml(read.text)
    return {}
