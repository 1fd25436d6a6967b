"""Writes measured figures into the table of `benchmarks/README.md`."""

from collections.abc import Mapping, Sequence
from statistics import median
from typing import Final

from benchmarks.figures import FIGURES, Digest, rounded

BEGIN, END = "<!-- benchmarks: written by make benchmarks JOBS=JOB WRITE=1 -->\n", "<!-- /benchmarks -->"
_HEADER: Final = ("| Figure | Cost | Job | Commit |", "|---|--:|---|---|")


def with_figures(page: str, job: str, values: Mapping[str, Sequence[float]], commit: str, machine: str) -> str:
    """Return the page with the medians of a job's `values`. Other rows stay, with their commits and machines."""
    before, _, rest = page.partition(BEGIN)
    block, _, after = rest.partition(END)
    table, _, notes = block.partition("\n\n")
    rows = {row.split(" | ")[0]: row for row in table.splitlines()[len(_HEADER) :]}
    for key, measured in values.items():
        figure = FIGURES[key]
        if not isinstance(figure, Digest):
            cost = f"{rounded(median(measured))} {'×' if figure.unit == 'x' else figure.unit}"
            rows[f"| {figure.work}"] = f"| {figure.work} | {cost} | `{job}` | {commit} |"
    machines = dict(note.removeprefix("- ").split(": ", 1) for note in notes.splitlines()) | {commit: machine}
    used = [f"- {each}: {machines[each]}" for each in machines if any(f"| {each} |" in row for row in rows.values())]
    return before + BEGIN + "\n".join([*_HEADER, *rows.values(), "", *used, END]) + after
