"""The export formats of a run, chosen by file suffix. `docs/results.md` describes their contents."""

import gzip
from collections.abc import Callable, Mapping
from io import BytesIO
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
lazy import networkx as nx
lazy import pyarrow as pa
lazy from pyarrow import csv

from quorbit.atomic_files import write_atomically
from quorbit.escaping import spreadsheet_cell
from quorbit.result.model import TABLES, Result
lazy from quorbit.analysis.link_graph import link_graph, write_graph
lazy from quorbit.report.exports.czml import czml_packets
lazy from quorbit.report.exports.perfetto import trace_of
lazy from quorbit.report.exports.workbook import workbook_of

GZIPPED: Final = ".gz"
"""Suffix that requests compression. It follows the suffix of the format."""

CSV_TABLES: Final = tuple(name for name in TABLES if name != "records")
"""The result tables that can be written as CSV. `records` is left out because it contains raw bytes."""


class Export(NamedTuple):
    """A file format to which a run can be exported.

    `content` takes a run's result and the file name without its suffix, and returns the bytes to write.
    """

    purpose: str
    content: Callable[[Result, str], bytes]


def export_run(result: Result, file: Path) -> None:
    """Write a run in the format given by the file's suffix. Raises ValueError with a message for users, or OSError."""
    name = file.name.removesuffix(GZIPPED)
    end = next((end for end in EXPORTS if name.endswith(end)), None)
    if end is None:
        known = ", ".join(f"{end} ({export.purpose})" for end, export in EXPORTS.items())
        raise ValueError(f"{file.name}: must end in {known}; the run's folder has all tables as Parquet files")
    content = EXPORTS[end].content(result, name.removesuffix(end))
    write_atomically(file, gzip.compress(content, mtime=0) if name != file.name else content)


def loaded_graph(result: Result) -> nx.Graph:
    """Return a graph of the network at the start of a run, with each link's total traffic over the run.

    The traffic is in the edge attributes `messages` and `bytes`, summed over both directions.
    """
    # Links that were set up later are added without a length or delay. Endpoints have no position if the network is
    # defined only by delays.
    topology = result.sky.topology
    graph = nx.Graph(at_s=0.0) if topology is None else link_graph(topology, 0.0)
    nx.set_edge_attributes(graph, 0, "messages")
    nx.set_edge_attributes(graph, 0, "bytes")
    columns = (result.links[name].to_pylist() for name in ("from", "to", "messages", "bytes"))
    for one, other, messages, size in zip(*columns, strict=True):
        if not graph.has_edge(one, other):
            graph.add_edge(one, other, messages=0, bytes=0)
        graph.edges[one, other]["messages"] += messages
        graph.edges[one, other]["bytes"] += size
    return graph


def _table(result: Result, name: str) -> bytes:
    if name not in CSV_TABLES:
        raise ValueError(f"{name}.csv: no such table; there are {', '.join(f'{table}.csv' for table in CSV_TABLES)}")
    stream, table = BytesIO(), getattr(result, name)
    if name == "values":
        names = table["name"].combine_chunks().dictionary_encode()
        escaped = pa.array(map(spreadsheet_cell, names.dictionary.to_pylist()), pa.string())
        table = table.set_column(table.column_names.index("name"), "name", escaped.take(names.indices))
    csv.write_csv(table, stream)
    return stream.getvalue()


def _graph(result: Result, name: str) -> bytes:
    stream = BytesIO()
    write_graph(stream, loaded_graph(result))
    return stream.getvalue()


def _globe(result: Result, name: str) -> bytes:
    return msgspec.json.encode(czml_packets(result))


def _timeline(result: Result, name: str) -> bytes:
    return msgspec.json.encode(trace_of(result))


def _workbook(result: Result, name: str) -> bytes:
    # A row for each transaction would make most of the workbook's time and size.
    return workbook_of(result, [name for name in CSV_TABLES if name != "transactions"])


EXPORTS: Final[Mapping[str, Export]] = {
    ".xlsx": Export("spreadsheets", _workbook),
    ".csv": Export("a table, such as blocks.csv", _table),
    ".czml": Export("Cesium", _globe),
    ".graphml": Export("Gephi, networkx", _graph),
    ".trace.json": Export("Perfetto", _timeline),
}
"""All export formats, by file suffix."""
