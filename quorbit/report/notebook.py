"""Renders a result for Jupyter notebooks: its answer, its summary table and its first figure."""

from base64 import b64encode
from html import escape

from rich.table import Table

from quorbit.report.answer.compose import answer, other_violations
from quorbit.report.answer.line import OPTION_LABEL, Line
from quorbit.report.committee_table import committee_table
from quorbit.report.figures.canvas import Drawing
from quorbit.report.figures.registry import FIGURES, figures_of, standalone_figure
from quorbit.report.run_tables import cells, head
from quorbit.report.summary import summary_table
from quorbit.result.model import Result


def notebook_html(result: Result) -> str:
    """Return a self-contained HTML fragment with a result's answer, summary table and first figure."""
    failed = "".join(f"<p><b>FAILED</b> {escape(sentence)}</p>" for sentence in other_violations(result))
    tables = "".join(_html(table) for table in (summary_table(result), committee_table(result.consensus)))
    figure = "".join(_picture(result, name) for name in figures_of(result)[:1])
    found = answer(result)
    lines = "".join(map(_item, found.others))
    return f"<p>{escape(found.headline)}</p>{lines and f'<ul>{lines}</ul>'}{failed}{tables}{figure}"


def _item(line: Line) -> str:
    option = f"<br>{OPTION_LABEL}: <code>{escape(line.option)}</code>" if line.option else ""
    return f"<li>{escape(line.text)}{option}</li>"


def _html(table: Table) -> str:
    if not table.row_count:
        return ""
    rows = [head(table), *cells(table)] if table.show_header else cells(table)
    lines = "".join(f"<tr>{''.join(f'<td>{escape(cell)}</td>' for cell in row)}</tr>" for row in rows)
    note = f"<p>{escape(str(table.caption))}</p>" if table.caption else ""
    return f"<table>{lines}</table>{note}"


def _picture(result: Result, name: str) -> str:
    figure = standalone_figure(result, name)
    assert isinstance(figure, Drawing)
    image, size = figure._repr_png_()
    text = escape(FIGURES[name].summary(result), quote=True)
    return f'<img src="data:image/png;base64,{b64encode(image).decode()}" width="{size["width"]}" alt="{text}">'
