"""Stamps that show whether a study's results have changed, at the cost of its first repetition.

The keys of stored runs cannot show that, because they change with any edit of the source.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from quorbit.study.findings import Findings, Measure
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.run_key import digest_of
from quorbit.study.runs.sweep import Rows, run_missing_jobs
from quorbit.study.runs.workers import on_all_cores


def stamp_of(study: str, options: Mapping[str, Any]) -> str:
    """Hash the results of each variant's first repetition, and how the others are drawn. No wording is part of it.

    The runs are stored where the whole study finds them. Raises RuntimeError if the machine made one fail.
    """
    plan = plan_study(Path(study), options)
    folder = Path("studies", plan.name)
    folder.mkdir(parents=True, exist_ok=True)
    stored = Rows(folder / "runs.jsonl")

    def run(jobs: Sequence[Job]) -> list[Row]:
        list(run_missing_jobs([[job] for job in jobs], stored, on_all_cores))
        rows = stored.of(jobs)
        if failed := next((row for row in rows if row.outside), None):
            raise RuntimeError(f"{study}, {failed.variant}: {failed.error or ' '.join(failed.warnings)}")
        return rows

    plan = plan.with_trials(run)
    rows = run(plan.jobs(1))
    findings = plan.with_cross_checks(rows, run, forced=False).analyse(rows)  # a table has their footnotes
    runs = [(row.digest, row.ok, row.outcome, sorted(each.kind for each in row.caveats)) for row in rows]
    repetitions = (plan.study.repeat, plan.study.until, plan.study.over)
    return digest_of([repetitions, runs, _figures_of(findings), _kinds_of_caveats(findings)])


def _measures_of(findings: Findings) -> list[Measure]:
    return [findings, *findings.columns.values(), *findings.losses.values(), *filter(None, [findings.x])]


def _figures_of(findings: Findings) -> list[str]:
    """Return the numbers of the table, the chart and the footnotes."""
    figures = [measure.points[name].mean for measure in _measures_of(findings) for name in findings.design.variants]
    figures += [rerun.factor for check in findings.cross_checks.values() for rerun in check.estimates]
    figures += [capacity.gain for capacity in findings.capacities]
    # A chart shows more digits than a table, but the last ones may depend on the processor.
    return ["" if figure is None else f"{figure:.6g}" for figure in figures]


def _kinds_of_caveats(findings: Findings) -> list[tuple[str, list[bool]]]:
    """Return the kind of each caveat, and for each variant whether it has that caveat."""
    caveats = (caveat for measure in _measures_of(findings) for caveat in measure.caveats)
    return sorted((each.kind, [name in each.variants for name in findings.design.variants]) for each in caveats)
