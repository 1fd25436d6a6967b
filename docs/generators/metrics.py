"""Generates `docs/reference/metrics.md` from the result structs."""

from collections.abc import Iterator, Sequence
from typing import Final

from quorbit.measure.statistics import Rate, Summary
from quorbit.result.columns import COLUMNS
from quorbit.result.model import Result
from quorbit.result.schema import BLOCK_TIMES, Definition, all_keys, definitions, is_expandable

_INTRODUCTION: Final = f"""\
# What every number of a result means

These are the keys of `result.json`, and the attributes of a `Result` in Python: `result.consensus.finality_ms.p50`.
In a key, `*` stands for any name and `[]` for any entry of a list. A link's `from` and `to` are the attributes `source`
and `target`, because `from` is a Python keyword.

{BLOCK_TIMES}

Under `mysticeti`, `mahi_mahi` and `autobahn` all replicas propose at once, and agree on the order of the blocks later.
That order is the chain in a result:

- A block's parent is the block that was committed before it, and its height is its number in the order. A block that
  no replica has committed has height 0, and is neither stale nor a fork.
- `view` is the block's round, or its number among the batches of its replica.
- Transactions go in turn to the replicas that are up and not [cut off](../faults.md#a-load-without-clients), and each
  replica proposes its own.
- Under `mysticeti` the zero-load bound ends when the first leader's block above this block can be final. The related
  protocols that `family` can choose have no bound. Under `autobahn` the bound is for the best case, in which a leader
  can propose the block as soon as it has the block.

A *summary* is {{count, mean, p50, p90, p99, max}}; a percentile of m values is the ⌈p·m⌉-th smallest. A *rate* is
{{value, low, high, count, of}}. `low` and `high` are the ends of its 95 % interval (Wilson's). A stale branch
and the blocks that beat it count as one event. That can widen the interval, and more than needed if a scheduled
fault made the branch. If theory expects a
value, the rate also has `predicted`. A longest chain's stale rates and fork rate also have `estimated`: what a long run
would count, [judged by the delays of blocks](../trust.md#estimated-stale-rates).
The column *better* says whether studies rank lower or higher values first.
"""
_TABLES: Final = """\
## The tables

A run's folder has a Parquet file for each table. In Python each table is an attribute of the `Result`, such as
`result.blocks`, and is a pyarrow table. After `pip install pandas` its `to_pandas()` works as well.
Times are integer nanoseconds since the start of the run. The metadata of each file has the run's title, question,
expectation and digest, the format of the run's folder (`schema`) and the release that wrote it (`quorbit`).
"""
_ONLY_STORED: Final = "cross_check"
"""The part of a result that no new run has. The page names it, but leaves out its keys."""


def metrics_markdown() -> str:
    """Generate the text of `docs/reference/metrics.md`."""
    parts = [each for each in definitions(Result) if is_expandable(each.type) and each.key != _ONLY_STORED]
    names = tuple(f"{part.key}." for part in parts)
    current = [key for key in all_keys() if not key.key.startswith(f"{_ONLY_STORED}.")]
    keys = [key for key in _without_repeats(current) if key.key not in {part.key for part in parts}]
    sections = [_INTRODUCTION, _format_section("The run", "", [key for key in keys if not key.key.startswith(names)])]
    for part in parts:
        own = [key for key in keys if key.key.startswith(f"{part.key}.")]
        sections.append(_format_section(f"`{part.key}`", f"{part.meaning}\n\n", own))
    tables = [_format_columns(table) for table in definitions(Result, tables=True)]
    return "\n".join([*sections, _TABLES, *tables])


def _without_repeats(keys: Sequence[Definition]) -> Iterator[Definition]:
    """Yield the keys. An object whose own keys are exactly those of an earlier one names that one instead."""
    first_with: dict[tuple[str, ...], str] = {}
    folded: set[str] = set()
    for key in keys:
        if key.key in folded:
            continue
        inner = [each for each in keys if each.key.startswith((f"{key.key}.", f"{key.key}[]."))]
        path = inner[0].key.rpartition(".")[0] if inner else key.key
        rows = tuple(_format_row(each._replace(key=each.key.removeprefix(path))) for each in inner)
        if rows and (first := first_with.setdefault(rows, path)) != path:
            folded.update(each.key for each in inner)
            subject = "It has" if path == key.key else "Each entry has"
            yield key._replace(meaning=f"{key.meaning} {subject} the keys of `{first}`.")
        else:
            yield key


def _format_columns(table: Definition) -> str:
    """Format the Markdown section that lists the columns of one table."""
    rows = [f"| `{name}` | {meaning} |" for name, meaning in COLUMNS[table.key].items()]
    return "\n".join([f"### `{table.key}`\n\n{table.meaning}\n", "| column | meaning |", "|---|---|", *rows, ""])


def _format_section(title: str, text: str, keys: Sequence[Definition]) -> str:
    lines = ["| key | type | unit | better | meaning | source |", "|---|---|---|---|---|---|"]
    return f"## {title}\n\n{text}" + "\n".join([*lines, *map(_format_row, keys)]) + "\n"


def _format_row(key: Definition) -> str:
    better = key.better if key.type in (int, float, Summary, Rate) else ""
    row = f"| `{key.key}` | {key.type_name} | {key.unit} | {better} | {key.meaning} | {_escape_cell(key.source)} |"
    return row.replace("  ", " ")


def _escape_cell(text: str) -> str:
    return text.replace("|", "\\|")
