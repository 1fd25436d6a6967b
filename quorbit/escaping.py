"""What people wrote, in the formats of other programs: a name is read back as it was, whatever signs are in it.

Tables in Markdown, LaTeX and CSV, labels in GML, references in CZML, and commands to paste into a shell. Ordinary names
look as they would without any of this. HTML, JSON, XML and TOML are written by libraries that do the same.
"""

from __future__ import annotations

import csv
import os
import re
import shlex
from collections.abc import Iterable, Sequence
from subprocess import list2cmdline
from typing import Final, TextIO

_LINE_BREAKS: Final = re.compile(r"\s*[\r\n]\s*")
"""Cells of Markdown and LaTeX have none; there, a space means the same."""

_MARKDOWN: Final = re.compile(
    r"""[\\|$]                # escapes, the ends of cells, and formulas on GitHub
    | (?<![^\W_])_ | _(?![^\W_])  # emphasis, but not within a name such as block_interval_ms
    | ([*`~])(?=.*\1)         # emphasis, code, struck text: all these need two of a kind
    | \](?=[(\[])             # links
    | <(?=[a-zA-Z/!?])        # HTML
    | &(?=\#?\w+;)            # its entities""",
    re.VERBOSE,
)
"""The signs that mean something in a cell of GitHub's Markdown, where they do."""

_LATEX: Final = {
    "\\": r"\textbackslash{}",
    "~": r"\textasciitilde{}",
    "^": r"\textasciicircum{}",
    "`": r"\textasciigrave{}",
    "<": "$<$",
    ">": "$>$",
    "|": "$|$",
    "±": r"$\pm$",
    "–": "--",
    **{sign: f"\\{sign}" for sign in "%_&$#{}"},
}
_LATEX_SIGNS: Final = re.compile(r"([-–](?=[-–])|'(?=')|,(?=,))|[\\~^`<>|±–%_&$#{}]")
"""Signs that mean something, and in a group those of which LaTeX would make one dash or quotation mark."""

_FORMULA: Final = re.compile(r"(?![+-]\d+(\.\d+)?([eE][+-]?\d+)?\Z)[=+\-@\t\r\n＝＋－＠]")
"""How a cell begins that a spreadsheet would compute; a number is one anyway."""


def markdown_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table in GitHub's Markdown: the first column is text, the others are numbers."""
    lines = [_markdown_line(header), ["---", *("--:" for _ in header[1:])], *map(_markdown_line, rows)]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def _markdown_line(cells: Sequence[str]) -> list[str]:
    return [_MARKDOWN.sub(r"\\\g<0>", _LINE_BREAKS.sub(" ", cell)) for cell in cells]


def latex_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table in LaTeX, for the package booktabs: the first column is text, the others are numbers."""
    lines = [_latex_line(header), r"\midrule", *map(_latex_line, rows)]
    columns = "l" + "r" * (len(header) - 1)
    return "\n".join([rf"\begin{{tabular}}{{{columns}}}", r"\toprule", *lines, r"\bottomrule", r"\end{tabular}", ""])


def _latex_line(cells: Sequence[str]) -> str:
    written = [_LATEX_SIGNS.sub(_latex_sign, _LINE_BREAKS.sub(" ", cell)) for cell in cells]
    line = " & ".join(written)
    # After the end of a line, or a rule, a bracket or a star would belong to that.
    return rf"{{}}{line} \\" if line.lstrip()[:1] in ("[", "*") else rf"{line} \\"


def _latex_sign(found: re.Match[str]) -> str:
    return _LATEX.get(found[0], found[0]) + ("{}" if found[1] else "")


def write_csv(stream: TextIO, rows: Iterable[Sequence[object]], line_end: str = "\r\n") -> None:
    """Write rows of CSV. An apostrophe goes before text that a spreadsheet would take for a formula, and tells it that
    this is text."""
    writer = csv.writer(stream, lineterminator=line_end)
    writer.writerows([_spreadsheet_cell(value) for value in row] for row in rows)


def _spreadsheet_cell(value: object) -> object:
    return f"'{value}" if isinstance(value, str) and _FORMULA.match(value) else value


def gml_string(text: str) -> str:
    """A string of the Graph Modelling Language, in its quotes: it has ASCII alone, and entities for all other signs."""
    return '"' + re.sub(r'[^ -~]|[&"]', lambda found: f"&#{ord(found[0])};", text) + '"'


def czml_reference(identity: str, key: str) -> str:
    """A reference to a property of another packet, by which Cesium finds it."""
    return re.sub(r"[#\\]", r"\\\g<0>", identity) + f"#{key}"


def command_line(*words: object) -> str:
    """A program and its arguments, as they can be pasted into a shell of this system."""
    line = [*map(str, words)]
    return list2cmdline(line) if os.name == "nt" else shlex.join(line)
