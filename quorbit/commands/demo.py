"""`quorbit demo`: a first study, one of its runs on real nodes, and a page with both."""

from typing import Annotated, Final

import typer

from quorbit.atomic_files import write_atomically
from quorbit.commands.options import Show
from quorbit.commands.progress import ProgressLine
from quorbit.commands.run_folder import STUDIES, import_matplotlib, read_study_in
from quorbit.commands.study import StudyFolder
from quorbit.commands.study_runner import StudyRunOptions, run_planned_study
from quorbit.commands.terminal import DONE, print_page, print_table, report_user_errors, report_write_errors
from quorbit.commands.unix_only import why_no_nodes
lazy from quorbit.report.globe.page import globe_page
lazy from quorbit.study.demo import REVERSAL, compare_on_nodes, plan_demo, shown_case
lazy from quorbit.study.output.study_page import study_page
lazy from quorbit.virtual.simulation import simulate

NEXT: Final = """Try next:
  quorbit sweep flown_or_fibre            # on Starlink as flown, the answer reverses
  quorbit run bitcoin                     # a real chain; then quorbit report --open
  quorbit sweep orbit_pbft --sensitivity  # which assumptions decide an answer
  quorbit init mine --from hotstuff       # a protocol of your own"""


@report_user_errors
def demo(
    out: StudyFolder = None,
    show: Show = False,
    no_nodes: Annotated[bool, typer.Option("--no-nodes", help="Leave out the run on real nodes.")] = False,
) -> int:
    """Compare a blockchain in orbit with one over fibre.

    It measures propagation, forks and finality, repeats one run on real nodes, and writes a page with a globe. To
    change the study, copy it with `quorbit scenarios --copy orbit_or_fibre`.
    """
    plan, folder = plan_demo(), out or STUDIES / "demo"
    code = run_planned_study(
        plan, StudyRunOptions(workers=None, scheduler=None, out=folder, form="table", page_hint=False)
    )
    if code != DONE or (findings := read_study_in(folder)) is None:
        return code
    virtual, on_nodes = simulate(shown_case(plan)), ""
    if not no_nodes:
        with ProgressLine("repeating one run on real nodes"):
            why = why_no_nodes()
            on_nodes = compare_on_nodes(virtual) if why is None else f"Real nodes were left out: {why}."
        print_table(f"\n{on_nodes}")
    import_matplotlib()
    with ProgressLine("drawing the page"):
        page = study_page(findings, folder, globe=globe_page(virtual), on_nodes=on_nodes, reversal=REVERSAL)
    with report_write_errors(folder, "--out"):
        write_atomically(folder / "report.html", page)
    print_table(f"\n{NEXT}\n")
    print_page(folder / "report.html", show)
    return DONE
