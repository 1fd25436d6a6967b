"""The page of a study: the question, the answer, the figure, the tables, the warnings and the scenario."""

from __future__ import annotations

from pathlib import Path

from markupsafe import Markup

from quorbit.report.page.run_page import page_template, report_style
from quorbit.study.design.factors import join_words
from quorbit.study.findings import Findings
from quorbit.study.output.chart import PHONE_IN, chart_svg, is_drawable
from quorbit.study.output.tables import make_tables


def study_page(findings: Findings, *, globe: str = "", on_nodes: str = "") -> str:
    """Render the page. The demo adds the HTML of a `globe`, and a sentence on its run `on_nodes`."""
    findings = findings.for_people()
    drawable = is_drawable(findings)
    return page_template(Path(__file__).with_name("study.html")).render(
        study=findings,
        globe=globe,
        on_nodes=on_nodes,
        style=Markup(report_style()),
        chart=Markup(chart_svg(findings) if drawable else ""),
        phone_chart=Markup(chart_svg(findings, PHONE_IN) if drawable else ""),
        tables=make_tables(findings),
        varied=[
            (factor.label.text, join_words([level.text for level in factor.levels]))
            for factor in findings.design.factors
            if len(factor.levels) > 1
        ],
    )
