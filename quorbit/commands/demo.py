"""`quorbit demo`: a first study, with a table and a report."""

from typing import Annotated

import typer

from quorbit.commands.options import Show
from quorbit.commands.progress import ProgressLine
from quorbit.commands.report import report
from quorbit.commands.study import StudyFolder
from quorbit.commands.study_runner import STUDIES, StudyRunOptions, run_planned_study
from quorbit.commands.terminal import DONE, report_user_errors
from quorbit.commands.unix_only import why_no_nodes


@report_user_errors
def demo(
    out: StudyFolder = None,
    show: Show = False,
    no_nodes: Annotated[bool, typer.Option("--no-nodes", help="Leave out the last seconds on real nodes.")] = False,
) -> int:
    """Compare fibre with orbit, and write a report.

    Five replicas finalise blocks of 1 MB on an ideal network, over default TCP and over tuned TCP. A few seconds on
    real nodes follow, if an MQTT broker is installed. To change the study, copy it with: quorbit scenarios --copy demo
    """
    from quorbit.study.demo import plan_demo

    plan = plan_demo()
    folder = out or STUDIES / plan.name
    code = run_planned_study(plan, StudyRunOptions(workers=1, scheduler=None, out=folder, form="table"))
    if code == DONE:
        code = report(folder, show=show)
    if code == DONE and not no_nodes and why_no_nodes() is None:
        from quorbit.study.demo_on_nodes import compare_on_nodes

        with ProgressLine("running on real nodes"):
            sentence = compare_on_nodes(plan)
        print(f"\n{sentence}")
    return code
