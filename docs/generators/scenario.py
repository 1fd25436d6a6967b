"""Generates `docs/reference/scenario.md` from the scenario's JSON Schema and its excluded pairs of features."""

import json
from collections.abc import Iterator, Sequence

from quorbit.scenario.features import EXCLUSIONS
from quorbit.scenario.reference import JsonSchema, scenario_schema

_INTRODUCTION = """\
# Every key of a scenario file

A scenario is one TOML file. A key that the file leaves out has the default below, and an unknown key is a mistake.
`scenario.toml` in a run's folder has every key filled in. `quorbit schema scenario` prints this page as JSON Schema.
[Files](../files.md) explains the tables and element sets that a scenario can name.

Before a run begins, Quorbit estimates the memory and the time that it needs. It refuses a scenario that needs more
memory than is free, or more than a week of computing, and names the key that makes it so large. With
`QUORBIT_LIMITS=off` in the environment it tries all the same.
"""

_SECTIONS = (
    ("`[consensus]`", "Consensus"),
    ("`[consensus.epochs]`", "Epochs"),
    ("`[[committee]]`", "CommitteeTable"),
    ("`[committee.compute]`", "GroupCompute"),
    ("`[[follower]]`", "Follower"),
    ('`[[shell]]` with `pattern = "walker_delta"`, the default, or `"walker_star"`', "WalkerDelta", "WalkerStar"),
    ('`[[shell]]` with `pattern = "elements"`', "Elements"),
    ("`[[ground_station]]`", "GroundStationTable"),
    ("`[ground_station.gsl_rate_mbps]`", "StationGslRate"),
    ("`[network]`", "Network"),
    ("`[network.gsl_rate_mbps]`", "GslRate"),
    ("`[network.gossip]`", "GossipTable"),
    ("`[network.shreds]`", "ShredsTable"),
    ("`[network.compact]`", "CompactTable"),
    ("`[[network.compact.receiver]]`", "Receiver"),
    ("`[network.transport]`", "TransportTable"),
    ("`[workload]`", "Workload"),
    ("`[workload.batches]`", "Batches"),
    ("`[[client]]`", "Client"),
    ("`[application]`", "ApplicationTable"),
    ("`[compute]`", "Compute"),
    ("`[[fault]]`", "Fault"),
    ("`[expect]`", "Expect"),
    ("`[mqtt]`", "Mqtt"),
    ("`[[program]]`", "Program"),
    ("`[[program.event]]`", "LogEvent"),
)
"""The page's sections, as (heading, names of table classes). Classes in one section have the same keys."""
_KINDS = {
    "array": "list",
    "object": "table",
    "string": "text",
    "boolean": "true or false",
}
"""The names that the reference page uses for JSON Schema types."""


def scenario_markdown() -> str:
    """Render the reference page `docs/reference/scenario.md`."""
    schema = scenario_schema()
    parts = [_INTRODUCTION, "\n".join(["## Top level\n", *_format_key_table(schema)])]
    for title, *names in _SECTIONS:
        tables = [schema["$defs"][name] for name in names]
        parts.append("\n".join([f"## {title}\n", *_descriptions(tables), "", *_format_key_table(*tables)]))
    return "\n".join([*parts, *_format_exclusions()])


def _format_exclusions() -> Iterator[str]:
    yield "## What cannot be combined\n"
    yield "A scenario that has one entry from each of the first two columns of a row is refused, with the key's name.\n"
    yield "| this | with | because |"
    yield "|---|---|---|"
    for row in EXCLUSIONS:
        these, those = (", ".join(each.value for each in side) for side in (row.these, row.those))
        yield f"| {these} | {those} | {row.reason} |"
    yield ""


def _descriptions(tables: Sequence[JsonSchema]) -> Iterator[str]:
    """Yield the description of each scenario table in `tables` as Markdown. Several descriptions form a bullet list."""
    for table in tables:
        # Several schemas are the variants of `[[shell]]`. Each becomes a list item that begins with its `pattern`.
        pattern = table["properties"].get("pattern", {}).get("const")
        yield f"- `{pattern}`: {table['description']}" if len(tables) > 1 else table["description"]


def _format_key_table(*tables: JsonSchema) -> Iterator[str]:
    """Yield the lines of a Markdown table that documents the keys in the JSON Schemas `tables`.

    If there are several schemas, they must differ only in their defaults.
    """
    yield "| key | allowed | default | meaning |"
    yield "|---|---|---|---|"
    first = tables[0]
    required = first.get("required", ())
    for key, entry in first["properties"].items():
        if key == "pattern" and "const" in entry:
            continue
        defaults = {_format_default(table["properties"][key]) for table in tables}
        default = "**required**" if key in required else defaults.pop() if len(defaults) == 1 else "by pattern"
        meaning = entry["description"].replace("\n", " ").replace("|", "\\|")
        yield f"| `{key}` | {_format_allowed(entry)} | {default} | {meaning} |"
    yield ""


def _format_default(entry: JsonSchema) -> str:
    if "default" not in entry:
        return "" if "$ref" not in entry else "see below"
    value = entry["default"]
    return "inf" if value == float("inf") else f"`{json.dumps(value, ensure_ascii=False)}`" if value != "" else ""


def _format_allowed(entry: JsonSchema) -> str:
    if "enum" in entry:
        return ", ".join(f"`{value}`" for value in entry["enum"])
    if "const" in entry:
        return f"`{entry['const']}`"
    for several in ("anyOf", "oneOf"):
        if several in entry:
            return " or ".join(dict.fromkeys(_format_allowed(one) for one in entry[several]))
    if "$ref" in entry:
        return "a table"
    if entry.get("format") == "path":
        return "a file"
    if entry.get("format") == "folder":
        return "a folder"
    if entry.get("format") == "date-time":
        return "date-time"
    kind: str = entry.get("type", "")
    kind = _KINDS.get(kind, kind)
    return " ".join([kind, " and ".join(_format_limits(entry))]).strip()


def _format_limits(entry: JsonSchema) -> Iterator[str]:
    for key, sign in (("minimum", "≥"), ("exclusiveMinimum", ">"), ("maximum", "≤"), ("exclusiveMaximum", "<")):
        if key in entry and entry[key] != 2**63:  # every integer in TOML is below that
            # Print integers in full, and other numbers with only the digits that were written.
            yield f"{sign} {entry[key]:{'.19g' if float(entry[key]).is_integer() else ''}}"
