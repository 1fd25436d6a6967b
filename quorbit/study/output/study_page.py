"""The page of a study: the question, the answer, the figure, the tables, the warnings and the scenario."""

from pathlib import Path
from typing import Any, Final

from markupsafe import Markup

from quorbit.report.page.run_page import page_template, report_style
from quorbit.study.design.factors import join_words
from quorbit.study.findings import Findings
from quorbit.study.metrics.metric import Metric
from quorbit.study.output.chart import PHONE_IN, chart_svg, is_drawable
from quorbit.study.output.notable_runs import RunsByVariant, list_notable_runs
from quorbit.study.output.stored_study import read_rows
from quorbit.study.output.tables import make_tables
from quorbit.study.runs.row import Row
from quorbit.study.runs.run_draws import DRAWS_FILE

_MOST_OPEN: Final = 8
"""The commands for the runs of more variants are folded away."""


def study_page(
    findings: Findings, folder: Path | None = None, *, globe: str = "", on_nodes: str = "", reversal: str = ""
) -> str:
    """Render the page. With the study's `folder`, it also shows single runs.

    The demo adds the HTML of a `globe`, a sentence on its run `on_nodes`, and one on the `reversal` of its answer.
    """
    runs: dict[str, list[Row]] = {}
    for row in [] if folder is None else read_rows(folder, findings):
        runs.setdefault(row.variant, []).append(row)
    dots = runs if findings.repetitions > 1 else {}
    drawable = is_drawable(findings)
    return page_template(Path(__file__).with_name("study.html")).render(
        study=findings,
        globe=globe,
        on_nodes=on_nodes,
        reversal=reversal,
        style=Markup(report_style()),
        chart=Markup(chart_svg(findings, runs=dots) if drawable else ""),
        phone_chart=Markup(chart_svg(findings, PHONE_IN, dots) if drawable else ""),
        has_dots=bool(dots),
        **_runs_context(findings, runs, folder),
        tables=make_tables(findings),
        varied=[
            (factor.label.text, join_words([level.text for level in factor.levels]))
            for factor in findings.design.factors
            if len(factor.levels) > 1
        ],
    )


def _runs_context(findings: Findings, runs: RunsByVariant, folder: Path | None) -> dict[str, Any]:
    """Return the template variables for the commands that repeat runs."""
    notable = []
    if runs and folder is not None and (folder / DRAWS_FILE).is_file():
        notable = list_notable_runs(findings, runs, folder)
    return {
        "notable": notable,
        "notable_open": len(notable) <= _MOST_OPEN,
        "judged_by": Metric(findings.metric).label.noun,
        "lacks_draws": bool(runs) and not notable,
    }
