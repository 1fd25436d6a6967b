"""Stamps that show whether a study's results have changed, at the cost of its first repetition.

The keys of stored runs cannot show that, because they change with any edit of the source.
"""

from __future__ import annotations

import tomllib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from quorbit.example_menu import Example, chain_names, shipped_study
from quorbit.study.output.tables import as_markdown
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.run_key import digest_of
from quorbit.study.runs.sweep import Rows, run_missing_jobs
from quorbit.study.runs.workers import on_all_cores


def stamp_of(study: str, options: Mapping[str, Any]) -> str:
    """Hash a study's file, apart from its comments, and the results of each variant's first repetition.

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
    measures = filter(None, (findings, findings.x, *findings.columns.values()))
    # A chart shows more digits than a table, but the last ones may depend on the processor.
    figures = [f"{point.mean:.6g}" for measure in measures for point in measure.variants if point.mean is not None]
    runs = [(row.variant, row.digest, row.ok, row.outcome, [each.summary for each in row.caveats]) for row in rows]
    return digest_of([_content_of(study), plan.study.repeat, runs, figures, as_markdown(findings)])


def _content_of(study: str) -> str:
    file = Example(study).file if study in chain_names() else shipped_study(Path(study)) or Path(study)
    return repr(tomllib.loads(file.read_text(encoding="utf-8")))
