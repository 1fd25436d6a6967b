"""Renders a result for Jupyter notebooks: its answer, its summary table and its first figure."""

from __future__ import annotations

from base64 import b64encode
from html import escape
from typing import TYPE_CHECKING

from quorbit.report.answer import answer, other_violations
from quorbit.report.cross_check_sentences import full_run_options
from quorbit.report.figures.canvas import Drawing
from quorbit.report.figures.registry import FIGURES, figures_of, standalone_figure
from quorbit.report.run_tables import cells
from quorbit.report.summary import summary_table

if TYPE_CHECKING:
    from quorbit.result.model import Result


def notebook_html(result: Result) -> str:
    """Return a self-contained HTML fragment with a result's answer, summary table and first figure."""
    failed = "".join(f"<p><b>FAILED</b> {escape(sentence)}</p>" for sentence in other_violations(result))
    table = summary_table(result)
    rows = "".join(f"<tr>{''.join(f'<td>{escape(cell)}</td>' for cell in row)}</tr>" for row in cells(table))
    figure = "".join(_picture(result, name) for name in figures_of(result)[:1])
    options = "".join(f"<p>{label}: <code>{escape(option)}</code></p>" for label, option in full_run_options(result))
    return f"<p>{escape(answer(result).text)}</p>{options}{failed}<table>{rows}</table>{figure}"


def _picture(result: Result, name: str) -> str:
    figure = standalone_figure(result, name)
    assert isinstance(figure, Drawing)
    image, size = figure._repr_png_()
    text = escape(FIGURES[name].summary(result), quote=True)
    return f'<img src="data:image/png;base64,{b64encode(image).decode()}" width="{size["width"]}" alt="{text}">'
