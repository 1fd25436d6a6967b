"""Reads `[[faults]]` or `[fault]` as the table that was meant, so that the mistakes inside are reported with it."""

from copy import replace

from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import Input
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import Scenario
from quorbit.scenario.validation.table_types import inner_tables, is_array, table_header
lazy from quorbit.scenario.validation.key_names import find_misspelt


def correct_headers(given: Input) -> tuple[Input, list[Mistake]]:
    """Return the input with the right names and brackets for its tables, and a mistake for each correction."""
    tables, lines = dict(given.tables), dict(given.sources.lines)
    mistakes = []
    for written, value in given.tables.items():
        meant = _find_meant_table(written, value)
        if meant is None or (meant != written and meant in tables):
            continue
        lacks_brackets = isinstance(value, dict) and is_array(meant)
        if meant == written and not lacks_brackets:
            continue
        del tables[written]
        tables[meant] = [value] if lacks_brackets else value
        moved: KeyPath = (meant, 0) if lacks_brackets else (meant,)
        lines |= {(*moved, *path[1:]): line for path, line in lines.items() if path[:1] == (written,)}
        if moved in lines:
            lines[meant,] = lines[moved]
        header = f"[{written}]" if isinstance(value, dict) else f"[[{written}]]"
        text = f"must be written as {table_header(meant)}, not {header}"
        mistakes.append(Mistake((meant,), text, is_as_written=True, line=lines.get((written,))))
    return given._replace(tables=tables, sources=replace(given.sources, lines=lines)), mistakes


def _find_meant_table(written: str, value: object) -> str | None:
    """Return the name of the table that a key stands for, or None if its name or its value is not that of a table."""
    entries = value if isinstance(value, list) and value else [value]
    if not all(isinstance(entry, dict) for entry in entries):
        return None
    if written in Scenario.model_fields and inner_tables(Scenario, written):
        return written
    meant = find_misspelt(str(written), Scenario.model_fields)
    return meant if meant and inner_tables(Scenario, meant) else None
