"""Reads and writes Parquet files by their paths.

Every path is made absolute, because pyarrow takes a relative one with a colon for a URI, and expands a leading "~".
"""

from pathlib import Path

lazy from pyarrow import Table, parquet


def write_parquet(file: Path, table: Table, *, use_dictionary: bool | list[str] = True) -> None:
    """Write a compressed table. `use_dictionary` may name the columns whose values repeat. Raises OSError."""
    parquet.write_table(table, file.absolute(), compression="zstd", use_dictionary=use_dictionary)


def read_parquet(file: Path) -> Table:
    """Read a whole table. Raises OSError or a pyarrow error."""
    with parquet.ParquetFile(file.absolute()) as stored:
        return stored.read()


def read_parquet_metadata(file: Path) -> dict[bytes, bytes]:
    """Read only the keys and values that were stored with a table. Raises OSError or a pyarrow error."""
    return parquet.read_metadata(file.absolute()).metadata or {}
