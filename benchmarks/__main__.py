"""`python -m benchmarks` runs each job with a baseline commit and with the working tree in turn, and compares them.

The exit code is 1 if a figure has regressed, and 2 if a job or the baseline could not run.
"""

import argparse
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from operator import methodcaller
from pathlib import Path
from subprocess import CalledProcessError
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from benchmarks import chains, engine, full_model, long_runs, paper_jobs, realistic, stepped
from benchmarks.figures import CONFIRMING_PAIRS, FIGURES, HEADER
from benchmarks.published_table import with_figures
from benchmarks.trees import ROOT, WORKING, Tree, check_out, last_release, machine

Job = Callable[[Tree], dict[str, float]]
"""Measures figures with the code of a tree, and returns them by their keys in `FIGURES`."""

QUICK: Final[dict[str, Job]] = {
    "start-up": engine.start_up,
    "fibre": engine.fibre,
    "short-runs": engine.short_runs,
    "gossip": engine.gossip,
    "simblock-job": engine.simblock_job,
    "outages": engine.outages,
    "votes": engine.votes,
}
PAPER: Final[dict[str, Job]] = {
    "paper-windows": paper_jobs.windows,
    "paper-hotstuff": paper_jobs.hotstuff,
    "paper-miners": paper_jobs.miners,
    "paper-forks": paper_jobs.forks,
}
GROUPS: Final = {"quick": QUICK, "paper": PAPER}
_INTERNAL: Final = "geometry sky links contacts schedules languages sweeps nodes globe"
JOBS: Final[dict[str, Job]] = {
    **QUICK,
    "deliveries": engine.deliveries,
    "ten-thousand": engine.ten_thousand,
    "many-peers": engine.many_peers,
    "miners-over-tcp": realistic.miners_over_tcp,
    "gossip-in-cities": realistic.gossip_in_cities,
    "dag": realistic.dag,
    "dag-memory": realistic.dag_memory,
    "blackholes": realistic.blackholes,
    "full-model": full_model.full_model,
    **PAPER,
    "thousand-miners": paper_jobs.thousand_miners,
    "fibre-miners": paper_jobs.fibre_miners,
    "every-satellite": paper_jobs.every_satellite,
    "laser-neighbours": paper_jobs.laser_neighbours,
    "chains-in-orbit": chains.chains_in_orbit,
    "second-variant": chains.second_variant,
    "stepped": stepped.presets,
    "stepped-pbft": stepped.small_pbft,
    "whole-orbit": chains.whole_orbit,
    "moving-miners": long_runs.miners,
    "meetings": long_runs.meetings,
    "fleet-month": long_runs.fleet_month,
    **{module: methodcaller("measure", module) for module in _INTERNAL.split()},
}
MOST_PAIRS: Final = 7
JOB_S: Final = 15.0
"""No further pair of a job begins after this time, unless it must confirm a regression."""


class Compared(NamedTuple):
    key: str
    row: str
    regressed: bool | None
    """None if the baseline lacks the figure."""
    values: list[float]
    """What the working tree has measured."""


def compare(job: Job, baseline: Tree, working: Tree = WORKING, job_s: float = JOB_S) -> Iterator[Compared]:
    """Run a job with both trees in turn, and yield each of its figures."""
    began_s, before, now = time.monotonic(), [], []
    pairs = {}
    while len(now) < MOST_PAIRS:
        # The order alternates, so that a machine that slows down steadily favours neither.
        for tree, found in [(baseline, before), (working, now)][:: -1 if len(now) % 2 else 1]:
            try:
                found.append(job(tree))
            except CalledProcessError as error:
                if tree is working:
                    raise
                print(f"the baseline cannot run this job: {_last_line(error)}", file=sys.stderr)
                found.append({})
        for key in before[-1].keys() & now[-1].keys():
            pairs.setdefault(key, []).append((before[-1][key], now[-1][key]))
        in_doubt = len(now) < CONFIRMING_PAIRS and any(FIGURES[key].regressed(pairs[key]) for key in pairs)
        if not pairs or (time.monotonic() - began_s >= job_s and not in_doubt):
            break
    for key in now[0]:
        values = [each[key] for each in now]
        if key in pairs:
            yield Compared(key, FIGURES[key].row(pairs[key]), FIGURES[key].regressed(pairs[key]), values)
        else:
            yield Compared(key, FIGURES[key].row_without_baseline(values), None, values)


def _write(job: str, figures: Sequence[Compared]) -> None:
    page = ROOT / "benchmarks/README.md"
    group = next((name for name, jobs in GROUPS.items() if job in jobs), job)
    values = {each.key: each.values for each in figures}
    text = with_figures(page.read_text(encoding="utf-8"), group, values, WORKING.commit, machine())
    page.write_text(text, encoding="utf-8")


def _last_line(error: CalledProcessError) -> str:
    return (error.stderr or str(error)).strip().rpartition("\n")[2]


def describe_ending(measured: Sequence[Compared], failed_jobs: Sequence[str]) -> str:
    compared = [each for each in measured if each.regressed is not None]
    regressed = ", ".join(each.key for each in compared if each.regressed) or "none"
    failed = f"; jobs that failed: {', '.join(failed_jobs)}" if failed_jobs else ""
    return f"{len(compared)} of {len(measured)} figures were compared with the baseline; regressed: {regressed}{failed}"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"any of {', '.join(GROUPS | JOBS)} [default: all]")
    parser.add_argument("--baseline", metavar="COMMIT", help="the commit to compare with [default: the last release]")
    parser.add_argument("--write", action="store_true", help="put the figures into benchmarks/README.md")
    given = parser.parse_args()
    names = [*GROUPS.get(word, [word]) for word in given.jobs] or list(JOBS)
    if unknown := [name for name in names if name not in JOBS]:
        parser.error(f"{unknown[0]}: must be one of {', '.join(GROUPS | JOBS)}")
    measured, failed = [], []
    with TemporaryDirectory() as folder:
        try:
            baseline = check_out(given.baseline or last_release(), Path(folder))
        except OSError, CalledProcessError:
            parser.error(
                f"{given.baseline or 'the last release'} is not a commit of this clone: try git fetch --unshallow"
            )
        baseline.compile()
        WORKING.compile()
        print(f"Measured at {WORKING.commit} against {baseline.commit}, on {machine()}.\n\n{HEADER}", flush=True)
        for name in dict.fromkeys(names):
            try:
                figures = list(compare(JOBS[name], baseline))
            except CalledProcessError as error:
                print(f"the job {name} failed: {_last_line(error)}", file=sys.stderr)
                failed.append(name)
                continue
            for each in figures:
                print(each.row, flush=True)
            measured += figures
            if given.write:
                _write(name, figures)
    print(f"\n{describe_ending(measured, failed)}")
    return 2 if failed else int(any(each.regressed for each in measured))


if __name__ == "__main__":
    sys.exit(main())
