"""Generates `docs/reference/scenario.md` from the scenario's JSON Schema and its excluded pairs of features."""

import json
import re
from collections.abc import Iterable, Iterator, Sequence

from docs.generators.parameters import parameters_markdown
from docs.generators.roles import roles_markdown
from quorbit.scenario.cities import ALL_CITIES, NAMED_ONLY, cities, cloud_regions
from quorbit.scenario.features import EXCLUSIONS
from quorbit.scenario.reference import JsonSchema, scenario_schema

_INTRODUCTION = """\
# Every key of a scenario file

A scenario is one TOML file. A key that the file leaves out has the default below, and an unknown key is a mistake.
`scenario.toml` in a run's folder has every key filled in. `quorbit schema scenario` prints this page as JSON Schema.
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

_COMMON_KEYS = {
    "title": "the heading of the results",
    "duration_s": "the length of the run",
    "seed": "all randomness",
    "start": "the date and time at which the run begins",
    "chain": "a real chain to start from, such as `bitcoin`",
    "constellation": "a known system, such as `starlink_shell1`, in place of `[[shell]]`",
    "ground_stations": "stations, as a list of cities or a CSV file",
    "consensus.protocol": "the protocol, by a name from `quorbit protocols`",
    "consensus.delta_ms": "the longest delay that the protocol assumes, and so its timeouts",
    "consensus.parameters": "the protocol's own parameters, such as the block interval",
    "committee.on": "where the replicas are: a shell, `ground`, or `terrestrial` for fibre",
    "committee.count": "the number of replicas",
    "committee.select": "which endpoints get one",
    "shell.planes": "the number of orbital planes",
    "shell.satellites_per_plane": "the number of satellites in each",
    "shell.altitude_km": "their altitude",
    "shell.inclination_deg": "the angle between the planes and the equator",
    "shell.phasing": "the offset between neighbouring planes",
    "shell.isl": "which satellites are linked",
    "network.model": "the source of delays; `full` adds TCP and queues",
    "network.transport.kind": "TCP or QUIC, which a real network has",
    "workload.transactions_per_s": "the load",
    "workload.block_bytes": "an exact block size, in place of a load",
    "fault.kind": "what fails, such as `crash` or `partition`",
    "fault.target": "whom it affects",
    "fault.window_s": "when it begins and ends",
}
"""The keys with which the page opens, and what each sets. Their defaults come from the schema."""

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
    parts = [_INTRODUCTION, *_format_common_keys(schema), "## Top level\n", *_format_key_table(schema)]
    for title, *names in _SECTIONS:
        tables = [schema["$defs"][name] for name in names]
        if names == ["Elements"]:
            tables = [_without_walker_keys(tables[0], schema["$defs"]["WalkerDelta"])]
        parts.append("\n".join([f"## {title}\n", *_descriptions(tables), "", *_format_key_table(*tables)]))
        if names == ["Consensus"]:
            parts.append(f"{_PARAMETERS}\n{parameters_markdown()}\n")
    return "\n".join([*parts, *_format_cities(), *_format_regions(), roles_markdown(), *_format_exclusions()])


def _without_walker_keys(table: JsonSchema, walker: JsonSchema) -> JsonSchema:
    """Return a shell's table without the keys that a Walker shell has too. Its description names those instead."""
    own = {key: entry for key, entry in table["properties"].items() if entry != walker["properties"].get(key)}
    shared = ", ".join(f"`{key}`" for key in table["properties"] if key not in own)
    description = f"{table['description']}\n\nThese keys are as in a Walker shell: {shared}."
    return {**table, "properties": own, "description": description}


def _format_common_keys(schema: JsonSchema) -> Iterator[str]:
    yield f"## The {len(_COMMON_KEYS)} keys that most scenarios need\n"
    yield "`committee`, `shell` and `fault` are lists of tables, written `[[shell]]`. Each key links to its table.\n"
    yield "| key | default | sets |"
    yield "|---|---|---|"
    sections = {"": ("Top level", schema)}
    for title, name, *_ in _SECTIONS:
        sections.setdefault(title.split("`")[1].strip("[]"), (title, schema["$defs"][name]))
    for path, sets in _COMMON_KEYS.items():
        parent, _, key = path.rpartition(".")
        title, table = sections[parent]
        anchor = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
        default = "**required**" if key in table.get("required", ()) else _format_default(table["properties"][key])
        yield f"| [`{path}`](#{anchor}) | {default} | {sets} |"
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
