"""Rows as they come from the table of a release that stored no outcomes."""

import pyarrow as pa

from quorbit.migrations.run_tables import upgrade_runs
from quorbit.study.design.factors import Design
from quorbit.study.runs.run_table import rows_in_table

FIELDS = ("key", "variant", "repetition", "ok", "error", "last_final_s", "overloaded", "mined")


def without_outcomes(rows):
    columns = {name: [getattr(row, name) for row in rows] for name in FIELDS}
    names = sorted({name for row in rows for name in row.numbers if not name.startswith("outcome.")})
    columns |= {name: [row.numbers.get(name) for row in rows] for name in names}
    return rows_in_table(upgrade_runs(pa.table(columns)), Design.of_names(row.variant for row in rows))
