"""The example `sample`, all that its comments offer, and what the reference takes from it."""

import re
import tomllib
from copy import deepcopy
from pathlib import Path

import pytest
from pydantic import BaseModel

from docs.generators.derived_defaults import DERIVED_DEFAULTS
from docs.generators.sample import sample_keys
from quorbit import load_scenario, make_scenario
from quorbit.example_menu import Example, example_names
from quorbit.scenario.constellations import CONSTELLATIONS
from quorbit.scenario.load import load_warnings

SAMPLE = Example("sample")
REFERENCE = Path(__file__).parent.parent / "docs/reference/scenario.md"
KEYS = {each.path: each for each in sample_keys()}
AS_SHOWN = object()
"""Stands for the value of a line that is commented out. None deletes a key."""
MINERS = {
    "consensus.protocol": "longest_chain",
    "consensus.timeout_ms": None,
    "consensus.parameters.block_interval_ms": None,
    "consensus.parameters.block_interval_s": AS_SHOWN,
    "fault.0.target": 0,
}
NO_SATELLITES = {"constellation": None, "network.isl_rate_gbps": None}
LABORATORY = NO_SATELLITES | {"committee.1.cities": None, "committee.1.count": 3}
OUTAGE = {"fault.1.behaviour": None, "fault.1.kind": "outage"}
ALTERNATIVES = [
    {"duration_s": None, "duration_blocks": AS_SHOWN},
    *({"constellation": name} for name in ("starlink", "iridium")),
    {"workload.transactions_per_s": None, "client": AS_SHOWN},
    {"ground_station": AS_SHOWN, "committee.0.on": AS_SHOWN, "committee.1.cities": {"Base": 3}},
    *({"consensus.protocol": name} for name in ("pbft", "tendermint", "simplex")),
    {"consensus.protocol": "raft", "fault.1": None},
    {"workload.transactions_per_s": None, "workload.block_max_bytes": None, "workload.block_bytes": AS_SHOWN},
    dict.fromkeys(("network.dissemination", "network.gossip.peers", "network.gossip.push"), AS_SHOWN),
    LABORATORY | {"network.delay_ms": AS_SHOWN},
    LABORATORY | {"network.delay_mean_ms": AS_SHOWN, "network.delay_std_ms": AS_SHOWN},
    {"committee.1.on": "ground"},
    NO_SATELLITES | {"committee.0": None},
    NO_SATELLITES | {"committee.1.on": "terrestrial", "committee.0": None},
    *({"fault.0.kind": kind} for kind in ("partition", "outage")),
    {"fault.0.kind": "slow", "fault.0.delay_ms": 100},
    {"fault.0.kind": "loss", "fault.0.rate": 0.1},
    *({"fault.0.target": target} for target in (3, "plane/s1/2", "city/Tokyo")),
    {"fault.0.window_s": [5]},
    {"fault.1.behaviour": "equivocate"},
    *(MINERS | {"fault.1.behaviour": name} for name in ("selfish_mining", "private_attack")),
    {"fault.1.count": None, "fault.1.share": AS_SHOWN},
    *(OUTAGE | {"fault.1.among": among} for among in (AS_SHOWN, "satellites")),
]
"""The changes that a reader makes to follow each comment."""


def without_index(path):
    return re.sub(r"\.\d+", "", path)


def changed(changes):
    tables = deepcopy(SAMPLE.tables)
    for path, value in changes.items():
        *parents, key = (int(part) if part.isdecimal() else part for part in path.split("."))
        holder = tables
        for part in parents:
            holder = holder[part] if isinstance(part, int) else holder.setdefault(part, {})
        if value is None:
            del holder[key]
        else:
            holder[key] = tomllib.loads(f"v = {KEYS[without_index(path)].value}")["v"] if value is AS_SHOWN else value
    return tables


@pytest.mark.parametrize("changes", ALTERNATIVES, ids=lambda changes: [*changes][-1])
def test_each_alternative_loads_without_a_warning(changes):
    assert load_warnings(make_scenario(changed(changes))) == ()


def test_all_that_the_comments_offer_is_tried():
    tried = [(without_index(path), value) for changes in ALTERNATIVES for path, value in changes.items()]
    lines = [(path, AS_SHOWN) for path, each in KEYS.items() if each.is_alternative]
    values = [(path, value) for path, each in KEYS.items() for value in re.findall(r'"(.*?)"', each.comment)]
    assert lines
    assert values
    assert [each for each in (*lines, *values) if each not in tried] == []


def test_the_reference_opens_with_every_key_of_the_sample():
    table = REFERENCE.read_text(encoding="utf-8").partition("## Top level")[0]
    listed = {path.rpartition(".")[2] for path in re.findall(r"^\| \[`([\w.]+)`]", table, re.MULTILINE)}
    written = set(re.findall(r"^(?:# )?(?:\w+\.)?(\w+) = ", SAMPLE.file.read_text(encoding="utf-8"), re.MULTILINE))
    assert listed == written - {"question", "expectation"}


def test_the_reference_shows_each_rule():
    page = REFERENCE.read_text(encoding="utf-8")
    rows = {
        key: rf"^\| `{key.rpartition('.')[2]}` \| [^|]* \| {re.escape(rule)} \|"
        for key, rule in DERIVED_DEFAULTS.items()
    }
    assert [key for key, row in rows.items() if not re.search(row, page, re.MULTILINE)] == []


def keys_off_their_defaults(table, written, path=""):
    """Yield the keys of a loaded table that are not `written`, and do not have the schema's default either."""
    for key, field in type(table).model_fields.items():
        value, own = getattr(table, key), written.get(key)
        if isinstance(value, BaseModel):
            yield from keys_off_their_defaults(value, own if isinstance(own, dict) else {}, f"{path}{key}.")
        elif isinstance(value, tuple) and value and isinstance(value[0], BaseModel):
            for each, as_written in zip(value, own or (), strict=False):
                yield from keys_off_their_defaults(each, as_written, f"{path}{key}.")
        elif own is None and not (field.is_required() or field.default_factory or field.default in (None, value)):
            yield path + key


@pytest.mark.validate
def test_the_reference_has_a_rule_for_each_default_that_loading_changes():
    examples = [each for each in map(Example, example_names()) if not each.missing_keys()]
    files = [(each.tables, load_scenario(each.name, to_run=False)) for each in examples if "chain" not in each.tables]
    others = [
        *map(changed, ALTERNATIVES),
        *({"constellation": name, "committee": [{"count": 4}]} for name in CONSTELLATIONS),
    ]
    found = set()
    for tables, scenario in (*files, *((each, make_scenario(each)) for each in others)):
        keys = keys_off_their_defaults(scenario, tables)
        found.update(key for key in keys if not (key.startswith("shell.") and "constellation" in tables))
    assert "duration_s" in found
    assert found - DERIVED_DEFAULTS.keys() == set()
