"""`quorbit demo`: a first study, with a table and a report."""

from typing import Annotated

import typer

from quorbit.commands.options import Show
from quorbit.commands.report import report
from quorbit.commands.study import StudyFolder
from quorbit.commands.study_runner import STUDIES, StudyRunOptions, run_planned_study
from quorbit.commands.terminal import DONE, report_user_errors


@report_user_errors
def demo(
    out: StudyFolder = None,
    show: Show = False,
    no_nodes: Annotated[bool, typer.Option("--no-nodes", help="Start no real nodes, which is the default.")] = False,
) -> int:
    """Compare fibre with orbit, and write a report.

    Five replicas finalise blocks of 1 MB on an ideal network, over default TCP and over tuned TCP. To change the
    study, copy it with: quorbit scenarios --copy demo
    """
    from quorbit.study.demo import plan_demo

    plan = plan_demo()
    folder = out or STUDIES / plan.name
    code = run_planned_study(plan, StudyRunOptions(workers=1, scheduler=None, out=folder, form="table"))
    return report(folder, show=show) if code == DONE else code
