"""`runs.parquet`: a row for each run of a study, with a typed column for each varied key and for each metric."""

from collections.abc import Sequence
from typing import Any, Final

import msgspec
import pyarrow as pa

from quorbit.diagnosis.caveats import RunCaveat
from quorbit.scenario.overrides import parse_value
from quorbit.study.design.factors import VARIANT, Design
from quorbit.study.metrics.metric import is_metric
from quorbit.study.runs.row import Job, Row

_FIELDS: Final = (
    *("key", "variant", "repetition", "ok", "error", "digest", "cpu_s"),
    *("warnings", "never_committed", "last_final_s", "overloaded", "mined", "partitioned"),
    *("outcome", "outcome_detail", "outcome_cut", "timers"),
)
"""The fields of `Row` that become columns of the table of runs. A stored table may lack all but the first seven."""
_CAVEATS: Final = pa.list_(pa.struct(dict.fromkeys(RunCaveat.__struct_fields__, pa.string())))


def tabulate_runs(rows: Sequence[Row], jobs: Sequence[Job], design: Design) -> pa.Table:
    """Build the table for `runs.parquet`, which lists the settings and metrics of each run in a study.

    `rows` are the run summaries. `jobs` supplies the runs' scenarios, and must cover every run.
    """
    scenarios = {job.key: job.scenario for job in jobs}
    drawn = [scenarios[row.key] for row in rows]
    columns: dict[str, Any] = {name: [getattr(row, name) for row in rows] for name in _FIELDS}
    columns["caveats"] = pa.array([msgspec.to_builtins(row.caveats) for row in rows], _CAVEATS)
    columns["leader_hits"] = pa.array([list(row.leader_hits.items()) for row in rows], pa.map_(pa.string(), pa.bool_()))
    columns["seed"] = [scenario.seed for scenario in drawn]
    columns["start"] = [scenario.start for scenario in drawn]
    columns["first_leader"] = [scenario.consensus.first_leader for scenario in drawn]
    own = {job.key: job.own_values for job in jobs}
    for key in dict.fromkeys(*values for values in own.values()):
        columns[key] = [own[row.key].get(key) for row in rows]
    for name, column in tabulate_factors(design, [row.variant for row in rows]).items():
        columns.setdefault(name, column)
    names = sorted({*row.numbers for row in rows} - columns.keys())
    return pa.table(columns | {name: [row.numbers.get(name) for row in rows] for name in names})


def tabulate_factors(design: Design, variants: Sequence[str]) -> dict[str, pa.Array]:
    """Return a column for each varied setting, with a value for each of `variants`, null where it is unused."""
    # Values keep their type, except that lists, tables and columns of mixed types become TOML text. A set of named
    # variants gives a column of their names.
    columns = {}
    keys = dict.fromkeys(*values for values in design.values.values())
    for index, factor in enumerate(design.factors):
        if factor.key not in keys and (keys or factor.key != VARIANT):
            columns[factor.key] = pa.array([design.level(name, index).text for name in variants], pa.string())
    for key in keys:
        texts = [design.values[name].get(key) for name in variants]
        values = [None if text is None else parse_value(text) for text in texts]
        types = {type(value) for value in values if value is not None}
        plain = types <= {int, float} or (len(types) == 1 and not types & {list, dict})
        columns[key] = pa.array(values if plain else texts)
    return columns


def rows_in_table(table: pa.Table, design: Design) -> list[Row]:
    """Convert a table of runs, as from `read_run_table`, back to run summaries."""
    varied = {*values for values in design.values.values()}
    metrics = [name for name in table.column_names if name not in varied and is_metric(name)]
    return [
        Row(
            **{name: found[name] for name in _FIELDS if name in found},
            caveats=msgspec.convert(found.get("caveats", []), list[RunCaveat]),
            leader_hits=dict(found.get("leader_hits", ())),
            numbers={name: found[name] for name in metrics if found[name] is not None},
        )
        for found in table.to_pylist()
    ]
