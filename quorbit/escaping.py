"""Escapes users' text for other formats, so that any name is read back unchanged.

This covers tables in Markdown, LaTeX and CSV, labels in GML, references in CZML, and shell commands. Ordinary names are
not altered. HTML, JSON, XML and TOML are escaped by their libraries.
"""

import csv
import os
import re
import shlex
from collections.abc import Iterable, Sequence
from subprocess import list2cmdline
from typing import Final, TextIO

_LINE_BREAKS: Final = re.compile(r"\s*[\r\n]\s*")
"""Matches line breaks, which are replaced by a space in Markdown and LaTeX cells."""

_MARKDOWN: Final = re.compile(
    r"""[\\|$]                # escapes, the ends of cells, and formulas on GitHub
    | (?<![^\W_])_ | _(?![^\W_])  # emphasis, but not within a name such as block_interval_ms
    | ([*`~])(?=.*\1)         # emphasis, code, struck text: all these need two of a kind
    | \](?=[(\[])             # links
    | <(?=[a-zA-Z/!?])        # HTML
    | &(?=\#?\w+;)            # its entities""",
    re.VERBOSE,
)
"""Matches the characters that GitHub's Markdown would interpret as markup in a table cell."""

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
    "Δ": r"$\Delta$",
    **{sign: f"\\{sign}" for sign in "%_&$#{}"},
}
_LATEX_SIGNS: Final = re.compile(r"([-–](?=[-–])|'(?=')|,(?=,))|[\\~^`<>|±–Δ%_&$#{}]")
"""Matches LaTeX's special characters. Group 1 matches characters that would form a ligature with the next, such as
`--`."""

_FORMULA: Final = re.compile(r"(?![+-]\d+(\.\d+)?([eE][+-]?\d+)?\Z)[=+\-@\t\r\n＝＋－＠]")
"""Matches the start of a cell that a spreadsheet would evaluate as a formula. Signed numbers do not match."""


def markdown_table(
    header: Sequence[str],
    rows: Iterable[Sequence[str]],
    *,
    names: int = 1,
    trailing: int = 0,
    title: str = "",
    notes: Sequence[str] = (),
) -> str:
    """Format a Markdown table. Columns hold numbers, except the first `names` and the last `trailing`."""
    rule = ["--:" if names <= index < len(header) - trailing else "---" for index in range(len(header))]
    lines = [_markdown_line(header), rule, *map(_markdown_line, rows)]
    table = "".join(f"| {' | '.join(line)} |\n" for line in lines)
    above = [f"{_markdown_paragraph(title)}:\n"] if title else []
    return "\n".join([*above, table, *(f"{_markdown_paragraph(note)}\n" for note in notes)])


def markdown_list(above: Sequence[str], items: Sequence[str]) -> str:
    """Format a Markdown list, below some paragraphs."""
    paragraphs = "".join(f"{_markdown_paragraph(text)}\n\n" for text in above)
    return paragraphs + "".join(f"- {_markdown_paragraph(item)}\n" for item in items)


def _markdown_line(cells: Sequence[str]) -> list[str]:
    return [_MARKDOWN.sub(r"\\\g<0>", _LINE_BREAKS.sub(" ", cell)) for cell in cells]


def _markdown_paragraph(text: str) -> str:
    """Escape text that begins a line, where it could also open a heading, a list or a quotation."""
    return re.sub(r"^(?=[#>+*`~-])|^\d+(?=[.)] )", r"\g<0>\\", _markdown_line([text.strip()])[0])


def latex_table(
    header: Sequence[str],
    rows: Iterable[Sequence[str]],
    *,
    names: int = 1,
    trailing: int = 0,
    title: str = "",
    notes: Sequence[str] = (),
) -> str:
    """Format a LaTeX booktabs table. Columns hold numbers, except the first `names` and the last `trailing`."""
    above = [rf"\multicolumn{{{len(header)}}}{{l}}{{{_latex_text(title)}}} \\"] if title else []
    lines = [*above, r"\toprule", _latex_line(header), r"\midrule", *map(_latex_line, rows), r"\bottomrule"]
    # Beside a column of sentences, the names wrap too and the font is smaller, to leave room for the numbers.
    text, size = (r"p{0.21\linewidth}", r"\footnotesize") if trailing else ("l", "")
    columns = text * names + "r" * (len(header) - names - trailing) + text * trailing
    table = "\n".join([rf"\begin{{tabular}}{{{columns}}}", *lines, r"\end{tabular}"])
    below = [rf"\par\smallskip{{\footnotesize\raggedright {_latex_text(note)}\par}}" for note in notes]
    return "\n".join([rf"\noindent{{{size}{table}}}" if size else table, *below, ""])


def _latex_text(text: str) -> str:
    return _LATEX_SIGNS.sub(_latex_sign, _LINE_BREAKS.sub(" ", text))


def _latex_line(cells: Sequence[str]) -> str:
    line = " & ".join(map(_latex_text, cells))
    # LaTeX would read a leading bracket or star as an argument of the preceding line break or rule.
    return rf"{{}}{line} \\" if line.lstrip()[:1] in ("[", "*") else rf"{line} \\"


def _latex_sign(found: re.Match[str]) -> str:
    return _LATEX.get(found[0], found[0]) + ("{}" if found[1] else "")


def write_csv(stream: TextIO, rows: Iterable[Sequence[object]], line_end: str = "\r\n") -> None:
    """Write rows as CSV. Text that a spreadsheet would evaluate as a formula is prefixed with an apostrophe."""
    writer = csv.writer(stream, lineterminator=line_end)
    writer.writerows([spreadsheet_cell(value) for value in row] for row in rows)


def spreadsheet_cell(value: object) -> object:
    """Put an apostrophe before text that a spreadsheet would evaluate as a formula when it opens a CSV file."""
    return f"'{value}" if isinstance(value, str) and _FORMULA.match(value) else value


def gml_string(text: str) -> str:
    """Quote a string for the Graph Modelling Language (GML), encoding non-ASCII characters as entities."""
    return '"' + re.sub(r'[^ -~]|[&"]', lambda found: f"&#{ord(found[0])};", text) + '"'


def czml_reference(identity: str, key: str) -> str:
    """Format a CZML reference to the property `key` of the packet with the id `identity`."""
    return re.sub(r"[#\\]", r"\\\g<0>", identity) + f"#{key}"


def command_line(*words: object) -> str:
    """Join a program and its arguments into a command that is quoted for this system's shell."""
    line = [*map(str, words)]
    return list2cmdline(line) if os.name == "nt" else shlex.join(line)
