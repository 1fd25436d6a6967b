"""Counts the stored runs of the user's own code that a study would reuse if it resumed."""

from collections.abc import Sequence
from contextlib import suppress
from itertools import count

from quorbit.report.number_format import counted
from quorbit.study.plan import Plan
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.sweep import Rows


class _MissingRunError(Exception):
    """A run is not stored, so the stages that depend on it are not either."""


def describe_resumable(plan: Plan, rows: Rows, option: str, *, with_until: bool) -> str:
    """Say how many runs the study leaves unused without `option`, such as "--resume"; "" if none.

    `with_until` says that the study adds repetitions until it reaches its precision.
    """
    if not rows.would_resume_earlier or not (runs := _count_stored(plan, rows.resumed(), with_until=with_until)):
        return ""
    found = f"{option} would reuse {counted(runs, 'run')} of your code from {rows.file}"
    return f"{found}; to use it, stop this study before its first run ends"


def _count_stored(plan: Plan, rows: Rows, *, with_until: bool) -> int:
    """Go through the study's stages with the stored runs alone, because trials decide which runs follow."""
    keys: set[str] = set()

    def look_up(jobs: Sequence[Job]) -> list[Row]:
        found = rows.of(jobs)
        keys.update(row.key for row in found if row.series)
        if len(found) < len(jobs):
            raise _MissingRunError
        return found

    with suppress(_MissingRunError):
        plan = plan.with_trials(look_up)
        look_up([*plan.jobs(number) for number in range(1, plan.study.repeat + 1)])
        for number in count(plan.study.repeat + 1) if with_until else ():
            plan = plan.with_loads(look_up, number)
            look_up(plan.jobs(number))
    return len(keys)
