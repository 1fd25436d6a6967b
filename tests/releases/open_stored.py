"""Opens stored folders with whichever release Python imports, and stores again what it has read.

The arguments are a folder of such folders, and a folder for the copies. It prints what became of each, as JSON.
"""

import json
import sys
from pathlib import Path

from pyarrow import parquet

from quorbit import Result
from quorbit.emulate.emulation_result import EmulationResult
from quorbit.stored_format import NewerFormatError

try:
    from quorbit.study.output.stored_study import read_stored_study, write_study
    from quorbit.study.runs.row import append_rows, read_row
except ModuleNotFoundError:  # up to 1.3.0
    from quorbit.study.row import append_rows, read_row
    from quorbit.study.stored_study import read_stored_study, write_study


def copy_study(folder, copy):
    write_study(copy, read_stored_study(folder), parquet.read_table(folder / "runs.parquet"), {})


def copy_rows(folder, copy):
    file = folder / "runs.jsonl"
    rows = [read_row(line, file) for line in file.read_bytes().split(b"\n") if line]
    copy.mkdir(parents=True)
    append_rows(copy / file.name, rows)


COPIERS = {
    "result.json": lambda folder, copy: Result.read(folder).write(copy),
    "emulation.json": lambda folder, copy: EmulationResult.read(folder).write(copy),
    "study.json": copy_study,
    "runs.jsonl": copy_rows,
}


def outcome(folder, copy):
    copier = next(copier for name, copier in COPIERS.items() if (folder / name).exists())
    try:
        copier(folder, copy)
    except NewerFormatError:
        return "later"
    except Exception as error:  # any other refusal is the finding
        return f"{type(error).__name__}: {error}"
    return "read"


if __name__ == "__main__":
    stored, copies = map(Path, sys.argv[1:])
    print(json.dumps({folder.name: outcome(folder, copies / folder.name) for folder in stored.iterdir()}))
