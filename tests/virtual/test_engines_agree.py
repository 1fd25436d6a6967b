"""Whatever key of the schema a scenario sets, a fast engine gives the result of the event engine or does not run.

The keys come from the schema, so a new key is tried without a change here. If a test fails for it, either implement it
in the fast engine, or make it a feature in `quorbit/scenario/features.py`.
"""

import math
import random
from pathlib import Path

import pytest

from quorbit.fuzz.combine import _draw_value, _resolve_reference, _schema
from quorbit.scenario import ScenarioError
from quorbit.scenario.unused.missing_load import refuse_missing_load
from quorbit.virtual import assemble, simulation
from quorbit.virtual.batched_mining import engine as mining
from quorbit.virtual.batched_mining import fixed_point
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.cases import SHARE
from tests.ideal import make_scenario

REGIONS = Path(__file__).parents[2] / "scenarios" / "data" / "internet_2019.csv"
SHELL = {"name": "s", "pattern": "walker_star", "planes": 6, "satellites_per_plane": 11, "phasing": 2}
ORBIT = {
    "shell": [SHELL | {"altitude_km": 780, "inclination_deg": 86.4}],
    "ground_station": [{"name": "kiruna", "latitude_deg": 67.9, "longitude_deg": 20.2, "elevation_mask_deg": 5}],
    "committee": [{"on": "s", "count": 6}, {"on": "ground", "select": "all"}],
}
MINING = {
    "duration_s": 6,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 0.4, "confirmations": 2}},
    "compute": {"signatures": "modelled"},
}
GOSSIP = {
    "duration_s": 200,
    "consensus": {"protocol": "longest_chain", "delta_ms": 60_000, "parameters": {"block_interval_s": 10}},
    "committee": [{"on": "laboratory", "count": 4, "region": region} for region in ("EUROPE", "JAPAN")],
    "network": {
        "model": "internet",
        "regions_file": str(REGIONS),
        "dissemination": "gossip",
        "gossip": {"peers": 3, "push": 0, "lazy": 8, "retry_ms": 0},
        "compact": {"enabled": True, "misses": 0.2},
    },
}
PUSHED = {
    "network": {
        "dissemination": "gossip",
        "gossip": {"peers": 4, "push": 2, "replace_ms": 0},
        "transport": {"kind": "tcp"},
    },
    "workload": {"block_bytes": 30_000},
}
VOTES = {
    "duration_s": 0.8,
    "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 200}},
    "compute": {"signatures": "modelled"},
}
BASES = {
    "unicast": ("batched_mining", MINING | ORBIT),
    "flood": ("batched_mining", MINING | ORBIT | {"network": {"model": "links", "dissemination": "flood"}}),
    "gossip": ("batched_mining", MINING | GOSSIP),
    "pushed over tcp": ("batched_mining", MINING | ORBIT | PUSHED),
    "votes": ("batched_votes", VOTES | ORBIT),
}


def schema_keys(schema, prefix=""):
    """Each key as `--set` names it, with its schema; for a list of tables, those of the first table."""
    for name, entry in _resolve_reference(schema)["properties"].items():
        items = entry.get("items", {})
        for table in (entry, *items.get("oneOf", [items])):
            if "properties" in _resolve_reference(table):
                yield from schema_keys(table, f"{prefix}{name}." if table is entry else f"{prefix}{name}.0.")
        yield f"{prefix}{name}", _resolve_reference(entry)


KEYS = {key: schema for key, schema in schema_keys(_schema()) if _draw_value(random.Random(0), key, schema) is not None}


def values_of(key, rng):
    """Every choice of a key, or one random finite number."""
    schema = KEYS[key]
    if schema.get("type") == "boolean":
        return [False, True]
    drawn = (_draw_value(rng, key, schema) for _ in range(100))
    return schema.get("enum") or [next(value for value in drawn if value != math.inf)]


@pytest.fixture(autouse=True)
def fast_engines_for_small_runs(monkeypatch):
    monkeypatch.setattr(mining, "MIN_ARRIVALS", 0)
    monkeypatch.setattr(fixed_point, "ROUND_COST", 0)
    monkeypatch.setattr(assemble, "BATCH_VOTES_FROM", 2)
    # With store_and_forward, the prediction of forks would search ten days for contacts.
    monkeypatch.setattr("quorbit.network.model.AHEAD_NS", 3600 * 10**9)


def valid(tables, changes):
    try:
        scenario = make_scenario(tables, set=changes)
        refuse_missing_load(scenario)
        return build_world(scenario)
    except ScenarioError:
        return None


def compare_with_events(world, changes):
    """Run with the engine that Quorbit chooses, and return its name; a fast one must agree with events."""
    fast = simulate(world.scenario, sky=world).to_dict()
    name = fast.pop("engine")["name"]
    if name != "events":
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(simulation, "why_mining_needs_events", lambda setup: "the test asks for events")
            patch.setattr(assemble, "BATCH_VOTES_FROM", 10_000)
            events = simulate(world.scenario, sky=world).to_dict()
        assert events.pop("engine")["name"] == "events"
        assert fast == events, changes
    return name


def compare_each_key(base, keys):
    """Set one key at a time, and return the engines that ran."""
    tables, rng = BASES[base][1], random.Random(base)
    changes = [{key: value} for key in keys for value in values_of(key, rng)]
    return [compare_with_events(world, each) for each in changes if (world := valid(tables, each))]


@pytest.mark.validate
@pytest.mark.parametrize("base", BASES)
def test_each_key_of_the_schema(base):
    """`constellation` only abbreviates shells, and one of its choices has a million satellites."""
    keys, parts = [key for key in KEYS if key not in ("duration_s", "constellation")], 1 if SHARE == 1 else len(BASES)
    # In CI each key is tried on one of the bases, except `chain`, which runs whole presets.
    keys = keys[list(BASES).index(base) % parts :: parts]
    keys = dict.fromkeys([*keys, "network.loss"])  # so that each part has a key that needs events
    engines = compare_each_key(base, [key for key in keys if SHARE == 1 or key != "chain"])
    assert engines.count(BASES[base][0]) >= 25 // parts
    assert "events" in engines


@pytest.mark.parametrize("base", BASES)
def test_a_supported_and_an_unsupported_key(base):
    assert compare_each_key(base, ["compute.verify_us"]) == [BASES[base][0]]
    if base != "votes":
        assert compare_each_key(base, ["compute.execute_us"]) == ["events"]


def test_batched_votes_of_a_lead_in_do_not_count_in_the_window():
    changes = {"at_s": 0.5, "duration_s": 0.3}
    assert compare_with_events(valid(BASES["votes"][1], changes), changes) == "batched_votes"
