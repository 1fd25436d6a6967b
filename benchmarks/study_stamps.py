"""Stamps that show whether a study's results have changed, at the cost of its first repetition.

The keys of stored runs cannot show that, because they change with any edit of the source.
"""

import tomllib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from quorbit.example_menu import Example, chain_names, shipped_study
from quorbit.study.findings import Findings
from quorbit.study.plan import Plan, plan_study
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.run_key import digest_of
from quorbit.study.runs.sweep import Rows, run_missing_jobs
from quorbit.study.runs.workers import on_all_cores

_WORDING: Final = ("question", "labels", "aliases", "x")
"""The keys of a study's file that only give names."""


def stamp_of(study: str, options: Mapping[str, Any]) -> str:
    """Hash a study's settings and draws, and the results of each variant's first repetition, but no wording.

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
    findings = plan.analyse(rows)
    runs = [(row.digest, row.ok, row.outcome, sorted(each.kind for each in row.caveats)) for row in rows]
    # The first repetition need not feel a setting, such as the number of hijacked satellites.
    settings = (_settings_of(study), _draws_of(plan))
    return digest_of([settings, runs, _figures_of(findings), _kinds_of_caveats(findings)])


def _draws_of(plan: Plan) -> list[object]:
    """Return each repetition's random inputs. A new way of drawing them may leave the first repetition unchanged."""
    draws: list[object] = []
    for number in range(1, plan.study.repeat + 1):
        for drawn in plan.sweep.scenarios(number).values():
            offsets = [table.offset for table in drawn.committee]
            draws.append([drawn.seed, str(drawn.start), drawn.consensus.first_leader, offsets])
    return draws


def _settings_of(study: str) -> dict[str, Any]:
    """Return the table [study] of a file, without its wording. A chain's preset has none."""
    file = Example(study).file if study in chain_names() else shipped_study(Path(study)) or Path(study)
    table = tomllib.loads(file.read_text(encoding="utf-8")).get("study", {})
    return {key: _without_names(value) for key, value in table.items() if key not in _WORDING}


def _without_names(value: Any) -> Any:
    return [*map(_without_names, value.values())] if isinstance(value, dict) else value


def _figures_of(findings: Findings) -> list[str]:
    """Return the numbers of the table and the chart."""
    figures = []
    for measure in findings.measures:
        for point in map(measure.points.get, findings.design.variants):
            figures += (
                point.mean,
                point.predicted,
                point.block_interval_ms,
                point.messages_per_block,
                point.kb_per_block,
            )
    figures += [capacity.gain for capacity in findings.capacities]
    # A chart shows more digits than a table, but the last ones may depend on the processor.
    return [f"{figure:.6g}" if isinstance(figure, int | float) else "" for figure in figures]


def _kinds_of_caveats(findings: Findings) -> list[tuple[str, list[bool]]]:
    """Return the kind of each caveat, and for each variant whether it has that caveat."""
    caveats = (*measure.caveats for measure in findings.measures)
    return sorted((each.kind, [name in each.variants for name in findings.design.variants]) for each in caveats)
