"""Generates `docs/reference/scenario.md` from the scenario's JSON Schema and its excluded pairs of features."""

import json
import re
from collections.abc import Iterable, Iterator, Sequence

from docs.generators.derived_defaults import DERIVED_DEFAULTS
from docs.generators.parameters import parameters_markdown
from docs.generators.roles import roles_markdown
from docs.generators.sample import sample_keys
from quorbit.scenario.cities import ALL_CITIES, NAMED_ONLY, cities, cloud_regions
from quorbit.scenario.features import EXCLUSIONS
from quorbit.scenario.reference import JsonSchema, scenario_schema

_INTRODUCTION = """\
# Every key of a scenario file

A scenario is one TOML file. A key that the file leaves out has the default below, unless its `chain` supplies it.
An unknown key is a mistake. `scenario.toml` in a run's folder has every key filled in.
`quorbit schema scenario` prints this page as JSON Schema.
[Files](files.md) explains the tables and element sets that a scenario can name.
A scenario that would [cost too much](commands.md#limits) is refused before it runs.
"""

_PARAMETERS = """\
## `[consensus.parameters]`

The parameters of the built-in [protocols](../protocols.md). `quorbit protocols NAME` prints those of one protocol.
"""

_REGIONS = """\
## Cloud regions

A region of AWS, Google Cloud or Azure works wherever a known city does, as in `cities = { us-east-1 = 2 }`,
`net/europe-west4` or `city/westeurope`. Your own station of the same name takes its place. Mind the hyphens:
`us-east-1` is in Virginia, and `us-east1` in South Carolina.

A region is placed at the centre of the city in brackets, which may be far from its data centres where the provider
names only a state or a country. `scenarios/data/README.md` has the sources. Delays over fibre are
[modelled from the distance](../trust.md#fibre-between-cloud-regions); `network.terrestrial` takes measured ones.
"""

_COMMON_KEYS = """\
These are the keys of [the sample](../scenarios.md), with its comments. `committee` and `fault` are lists of tables,
written `[[committee]]`. Each key links to its table.

| key | default | sets |
|---|---|---|"""

_SECTIONS = (
    ("`[real_chain]`", "RealChain"),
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
    parts = [_INTRODUCTION, *_format_common_keys(schema), "## Top level\n", *_format_key_table("", schema)]
    for title, *names in _SECTIONS:
        tables = [schema["$defs"][name] for name in names]
        if names == ["Elements"]:
            tables = [_without_walker_keys(tables[0], schema["$defs"]["WalkerDelta"])]
        parts.append(
            "\n".join([f"## {title}\n", *_descriptions(tables), "", *_format_key_table(_table_of(title), *tables)])
        )
        if names == ["Consensus"]:
            parts.append(f"{_PARAMETERS}\n{parameters_markdown()}\n")
    return "\n".join([*parts, *_format_cities(), *_format_regions(), roles_markdown(), *_format_exclusions()])


def _without_walker_keys(table: JsonSchema, walker: JsonSchema) -> JsonSchema:
    """Return a shell's table without the keys that a Walker shell has too. Its description names those instead."""
    own = {key: entry for key, entry in table["properties"].items() if entry != walker["properties"].get(key)}
    shared = ", ".join(f"`{key}`" for key in table["properties"] if key not in own)
    description = f"{table['description']}\n\nThese keys are as in a Walker shell: {shared}."
    return {**table, "properties": own, "description": description}


def _table_of(title: str) -> str:
    """Return the name of the scenario's table that a section's heading shows, such as "network.gossip"."""
    return title.split("`")[1].strip("[]")


def _format_common_keys(schema: JsonSchema) -> Iterator[str]:
    yield "## The keys that most scenarios need\n"
    yield _COMMON_KEYS
    sections = {"": ("Top level", schema)}
    for title, name, *_ in _SECTIONS:
        sections.setdefault(_table_of(title), (title, schema["$defs"][name]))
    for each in sample_keys():
        parent, _, key = each.path.rpartition(".")
        if parent == "consensus.parameters":
            title, default = f"`[{parent}]`", "the protocol's"
        else:
            title, table = sections[parent]
            default = _format_key_default(parent, key, table)
        anchor = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
        yield f"| [`{each.path}`](#{anchor}) | {default} | {each.comment} |"
    yield ""


def _format_cities() -> Iterator[str]:
    def listed(keys: Iterable[str]) -> str:
        return ", ".join(f"`{key}`" for key in sorted(keys))

    yield "## Known cities\n"
    yield 'A scenario can name these cities without coordinates, in any usual spelling: `"São Paulo"` is `sao-paulo`.'
    yield "For any other place, write a [`[[ground_station]]`](#ground_station) table with its coordinates.\n"
    yield f'`ground_stations = "{ALL_CITIES}"` stands for these {len(cities())}: {listed(cities())}.\n'
    yield f"These can be named too: {listed(NAMED_ONLY)}.\n"


def _format_regions() -> Iterator[str]:
    yield _REGIONS
    regions = cloud_regions().values()
    for provider in dict.fromkeys(region.provider for region in regions):
        listed = ", ".join(f"`{region.name}` ({region.city})" for region in regions if region.provider == provider)
        yield f"**{provider}:** {listed}.\n"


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


def _format_key_table(name: str, *tables: JsonSchema) -> Iterator[str]:
    """Yield the lines of a Markdown table that documents the keys of the table `name`, from its JSON Schemas.

    If there are several schemas, they must differ only in their defaults.
    """
    yield "| key | allowed | default | meaning |"
    yield "|---|---|---|---|"
    for key, entry in tables[0]["properties"].items():
        if key == "pattern" and "const" in entry:
            continue
        defaults = {_format_key_default(name, key, table) for table in tables}
        default = defaults.pop() if len(defaults) == 1 else "by pattern"
        meaning = entry["description"].replace("\n", " ").replace("|", "\\|")
        yield f"| `{key}` | {_format_allowed(entry)} | {default} | {meaning} |"
    yield ""


def _format_key_default(name: str, key: str, table: JsonSchema) -> str:
    """Return the default of a key of the table `name`, or the rule by which it follows from other keys."""
    if key in table.get("required", ()):
        return "**required**"
    return DERIVED_DEFAULTS.get(f"{name}.{key}".removeprefix(".")) or _format_default(table["properties"][key])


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
