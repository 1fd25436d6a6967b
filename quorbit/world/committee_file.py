"""Reads the file that lists the voters of each epoch, for `[consensus.epochs]` with `select = "file"`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from quorbit.network.tables.table_files import TableError, TableFile
from quorbit.scenario.place_names import PlaceNames, place_key

_ENDPOINT: Final = re.compile(r"\b(sat|gs|net|lab)/|^\w+(/\d+)+$", re.IGNORECASE)
"""Matches a cell that has an endpoint, also one with an incomplete name. Titles and headers have no such cell."""
_EPOCH_NUMBER: Final = re.compile(r"(?:epoch[ _]*)?(\d{1,9})(?:[.,]0+)?:?", re.IGNORECASE)
_LIST_SEPARATOR: Final = re.compile(r"[,;|:\s]+(?=['\"\[]*(?:sat|gs|net|lab)/)|['\"][,\s]+", re.IGNORECASE)
"""Matches the gap between two entries of a list in one cell. A station's name may contain spaces and commas itself."""


def read_committees(file: Path, candidates: Sequence[str], stations: PlaceNames, count: int) -> list[list[int]]:
    """Read one committee of `count` voters for each epoch, as lists of indices into `candidates`.

    A committee is one row, or consecutive rows with the same epoch number. `stations` has the names of the scenario's
    ground stations. Raises `TableError` for a mistake in the file.
    """
    alike = {_endpoint_key(endpoint): number for number, endpoint in enumerate(candidates)}
    exact = {endpoint: number for number, endpoint in enumerate(candidates)}
    committees: list[list[int]] = []
    lines: list[int] = []
    last_epoch: int | None = None
    for line, epoch, names in _rows(file):
        if epoch is None or epoch != last_epoch:
            if epoch is not None and epoch not in (expected := (0, 1) if last_epoch is None else (last_epoch + 1,)):
                text = f"is numbered {epoch} instead of {expected[0]}; list every epoch once, in order"
                raise TableError(file, line, text)
            if committees and (epoch is None) != (last_epoch is None):
                raise TableError(file, line, "differs from the rows above it; number the epoch in all rows or in none")
            committees.append([])
            lines.append(line)
        last_epoch = epoch
        for name in names:
            if (found := exact.get(name, alike.get(_endpoint_key(stations.spell(name))))) is None:
                remedy = f"use endpoints of the [[committee]] tables, such as {candidates[0]}"
                remedy += "" if "/" in name else ", and no other columns than the epoch's number"
                raise TableError(file, line, f'"{name}" is no candidate; {remedy}')
            committees[-1].append(found)
    for line, voters in zip(lines, committees, strict=True):
        if len(set(voters)) != count or len(voters) != count:
            text = f"has {len(set(voters))} different endpoints in {len(voters)} entries, but count is {count}"
            raise TableError(file, line, f"{text}; list {count}, or set consensus.epochs.count")
    if not committees:
        text = f"has no rows with endpoints such as {candidates[0]}; list the voters of one epoch in each row"
        raise TableError(file, 1, text)
    return committees


def _rows(file: Path) -> Iterator[tuple[int, int | None, list[str]]]:
    """Yield (line number, epoch number or None, other entries) for each row below the file's titles and header."""
    count = 0
    for line, cells in TableFile(file, trailing_comments=True).rows():
        if not count and not any(map(_ENDPOINT.search, cells)):
            if sum(bool(re.fullmatch(r"epoch[ _]*\d+", cell, re.IGNORECASE)) for cell in cells) > 1:
                raise TableError(file, line, "has a column for each epoch; give each epoch a row instead")
            continue
        entries = [entry for cell in cells for part in _LIST_SEPARATOR.split(cell) if (entry := part.strip("[]'\" "))]
        numbers = [int(found[1]) for entry in entries if (found := _EPOCH_NUMBER.fullmatch(entry))]
        if len(numbers) == 2 and numbers[0] - count in (0, 1):
            del numbers[0]  # the row number that pandas and R write
        if len(numbers) > 1:
            raise TableError(file, line, "has several numbers; keep only the epoch's number and the voters' endpoints")
        count += 1
        yield line, next(iter(numbers), None), [entry for entry in entries if not _EPOCH_NUMBER.fullmatch(entry)]


def _endpoint_key(endpoint: str) -> str:
    """Normalise an endpoint's name for comparison, ignoring letter case, word separators and leading zeros."""
    return place_key(re.sub(r"(?<=/)0+(?=\d)", "", endpoint))
