"""Law 1: a change means the same in a file, by --set, in a study and from Python.

It also does on a scenario that was changed before, and then stored, loaded, renamed or given a subclass.
"""

import re
from copy import deepcopy
from itertools import islice
from uuid import uuid4

import pytest
import tomli_w

from quorbit import ScenarioError, load_scenario
from quorbit.bounds.run_setup import setup_of
from quorbit.example_menu import FOLDER, Example, chain_names
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario.checks.protocol import load_scenario_protocol, parameters_of
from quorbit.scenario.load import changed_scenario, load_warnings, stored_scenario
from quorbit.study.design.study_file import read_study
from quorbit.study.design.study_options import MergedStudy
from quorbit.world.build import build_world
from tests.cases import sized, validated
from tests.laws.harness import BASES, Case, Tally, as_options, draw_change, draw_key, rng_for

NAMES = [base.name for base in BASES]
COMPOSED = (
    {"client": [{"at": "net/Tokyo 1", "transactions_per_s": 1}]},
    {"compute.preset": "radiation_hardened"},
    {"compute.preset": "server", "compute.verification": "batch"},
    {"network.access_preset": "starlink_2024"},
    {"network.model": "contacts"},
    {"committee.0.count": 6},
    {"committee.0.cities": {"Lima": 1, "Perth": 2}},
    {"workload.block_bytes": 5000},
    {"workload.transactions_per_s": 3},
    {"duration_blocks": 30},
    {"consensus.protocol": "longest_chain", "consensus.parameters.block_interval_s": 12},
    {"consensus.parameters.block_interval_ms": 300, "consensus.protocol": "pbft"},
    {"constellation": "iridium", "ground_stations": ["London", "Sydney"], "committee.0.on": "orbit"},
    {"ground_stations": ["Lima", "Perth", "Paris", "Tokyo"], "committee.0.select": "all"},
)
"""Changes of several keys, or of keys that take the place of others, which a random draw would seldom make."""


def as_file(name, change):
    """Return the tables of a file that makes `change` to a preset."""
    tables = {"chain": name}
    for key, value in deepcopy(change).items():
        *outer, last = key.split(".")
        holder = tables
        for part in outer:
            holder = holder.setdefault(part, {})
        holder[last] = value
    for index, table in tables.get("committee", {}).items():
        table["name"] = Example(name).tables["committee"][int(index)]["name"]
    return {
        key: [*value.values()] if isinstance(value, dict) and value.keys() & {"0", "1"} else value
        for key, value in tables.items()
    }


def ways_to_change(name, change, folder):
    options = as_options(change)
    study = folder / "study.toml"
    study.write_text(tomli_w.dumps({"study": {"scenario": name, "variants": {"changed": options}}}))
    merged = MergedStudy.of(read_study(study), {}, str(study))
    ways = {
        "--set": lambda: load_scenario(name, options),
        "Python": lambda: load_scenario(name, set=change),
        "study": lambda: merged.scenario_of(merged.variants()[0]),
        "stored": lambda: load_scenario(folder / "stored.toml", options),
    }
    # Only a preset can lie under a file. A file is one layer, so it cannot set a parameter and then swap the protocol.
    old_parameters = {
        f"consensus.parameters.{key}" for key in parameters_of(Example(name).tables["consensus"]["protocol"])
    }
    if name in chain_names() and not ("consensus.protocol" in change and next(iter(change)) in old_parameters):
        (folder / "file.toml").write_text(tomli_w.dumps(as_file(name, change)))
        ways["file"] = lambda: load_scenario(folder / "file.toml")
    return ways


def meaning(load):
    """Return the keys at fault, or the scenario and its warnings. Only a shipped example has its description."""
    try:
        scenario = load()
    except ScenarioError as error:
        if re.search(rf"{re.escape(str(FOLDER))}\S+\.toml", str(error)):
            pytest.fail(f"an error points into an installed file: {error}")
        return {"refused": sorted(map(str, error.keys))}
    described = ("question", "expectation", *(() if scenario.real_chain else ("title",)))
    tables = {key: value for key, value in scenario.resolved().items() if key not in described}
    return tables | {"warnings": load_warnings(scenario)}


def compare_ways(name, changes, folder):
    tally = Tally()
    (folder / "stored.toml").write_text(load_scenario(name).toml())
    for change in changes:
        # A file cannot name a second base, nor a station that loading adds.
        if change.keys() & {"chain", "real_chain.preset"} or any(key.startswith("ground_station.") for key in change):
            tally["names another base, or a station that loading adds"] += 1
            continue
        found = {way: meaning(load) for way, load in ways_to_change(name, change, folder).items()}
        for way, each in found.items():
            assert each == found["--set"], f"{way}, in {folder}, differs from: {Case(name, change)}"
        tally["refused" if "refused" in found["--set"] else "compared"] += 1
    tally.check()


def draw_changes(name, count):
    rng = rng_for("layers", name)
    scenario = load_scenario(name)
    return [
        draw_change(rng, scenario) | (draw_change(rng, scenario) if number % 3 == 2 else {}) for number in range(count)
    ]


@pytest.mark.parametrize("name", ["cosmos_hub", "smoke"])
def test_a_few_changes_mean_the_same_however_they_are_made(name, tmp_path):
    compare_ways(name, COMPOSED, tmp_path)


@pytest.mark.validate
@pytest.mark.parametrize("name", NAMES)
@pytest.mark.seeded
@pytest.mark.ci_cases("bitcoin", "cardano", "cosmos_hub", "ethereum")
def test_many_changes_mean_the_same_however_they_are_made(name, tmp_path):
    swaps = [{"consensus.protocol": protocol} for protocol in BUILT_IN]
    changes = [*COMPOSED, FULL, *rng_for(name).sample(swaps, sized(1, len(swaps))), *draw_changes(name, sized(2, 60))]
    if name == "bitcoin":  # only miners can do without stake
        changes.append({"committee.1.count": 0})
        changes = [
            each | {"committee.0.count": 10, "committee.1.weight": 0.01} if "consensus.protocol" in each else each
            for each in changes
        ]
    compare_ways(name, changes, tmp_path)


SLOT = "consensus.parameters.slot_ms"
INTERVAL = "consensus.parameters.block_interval_s"
PROTOCOL = "consensus.protocol"
CRASH = {"fault": [{"kind": "crash", "target": "replica/1", "window_s": [600, 700]}]}
MODEL, KIND, WARM = "network.model", "network.transport.kind", "network.transport.warm"
FULL = {MODEL: "full"}
PAIRS = [
    ("ethereum", {SLOT: 6000, "committee.0.count": 12}, {SLOT: 3000}),
    ("ethereum", {"consensus.parameters.publish_ms": 1280}, {SLOT: 3000}),
    ("ethereum", {SLOT: 6000}, {PROTOCOL: "hotstuff"}),
    ("ethereum", {PROTOCOL: "simplex"}, {"consensus.parameters.block_interval_ms": 1000}),
    ("ethereum", {PROTOCOL: "simplex"}, CRASH),
    ("cosmos_hub", {"committee.0.count": 20}, {"committee.0.count": 30}),
    ("cosmos_hub", {PROTOCOL: "hotstuff"}, {PROTOCOL: "mysticeti"}),
    ("cosmos_hub", {PROTOCOL: "hotstuff"}, {"consensus.delta_ms": 300}),
    ("cosmos_hub", {PROTOCOL: "hotstuff", "consensus.timeout_ms": 14_000}, {"consensus.delta_ms": 300}),
    ("cosmos_hub", {"duration_s": 40}, {PROTOCOL: "hotstuff"}),
    ("cosmos_hub", {"consensus.parameters.block_interval_ms": 300}, {PROTOCOL: "mahi_mahi"}),
    ("cardano", {"duration_blocks": 25}, {INTERVAL: 10}),
    ("cardano", {INTERVAL: 10}, {INTERVAL: 40}),
    ("cardano", {PROTOCOL: "tendermint"}, {PROTOCOL: "jolteon"}),
    ("bitcoin", {"committee.0.count": 6}, {"committee.0.count": 8, "committee.1.count": 0}),
    ("smoke", {"seed": 2}, {PROTOCOL: "pbft"}),
    ("cosmos_hub", FULL, {MODEL: "latency"}),
    ("cosmos_hub", {WARM: False}, FULL),
    ("cosmos_hub", {KIND: "none"}, FULL),
    ("cardano", FULL | {KIND: "none"}, {MODEL: "links"}),
    ("cardano", FULL, {MODEL: "links", "network.dissemination": "flood"}),
]
WITH_CONTACTS = [
    ("five_satellites", {"seed": 2}, {PROTOCOL: "streamlet"}),
    ("five_satellites", {"seed": 2}, {"ground_station.0.latitude_deg": 70}),
]


def as_run(scenario):
    """Return the scenario as a run stores it, with the times that follow from its contacts."""
    if not scenario.network.store_and_forward:
        return scenario
    return setup_of(build_world(scenario), load_scenario_protocol(scenario)).scenario


def store(scenario, file):
    file.write_text(scenario.toml())
    return file


def write_subclass(protocol, folder):
    """Write an empty subclass of a built-in protocol, and return the keys that choose it."""
    module, _, name = BUILT_IN[protocol].partition(":")
    own = f"unchanged_{uuid4().hex}"
    (folder / f"{own}.py").write_text(f"from {module} import {name}\n\nclass Unchanged({name}):\n    pass\n")
    return {PROTOCOL: f"{own}:Unchanged", "consensus.protocol_folder": str(folder)}


def ways_to_change_twice(name, first, second, folder):
    once = load_scenario(name, set=first)
    stored = store(as_run(once), folder / "stored.toml")
    later = as_options(second)
    ways = {
        "stored": lambda: load_scenario(stored, later),
        "stored before the run": lambda: load_scenario(store(once, folder / "early.toml"), later),
        "stored twice": lambda: load_scenario(store(load_scenario(stored), folder / "twice.toml"), later),
        "loaded": lambda: changed_scenario(once, later),
        "read from a run": lambda: changed_scenario(stored_scenario(stored), later),
    }
    if name in chain_names():
        copy = Example(name).tables
        copy["real_chain"]["name"] = "My chain"
        (folder / "renamed.toml").write_text(tomli_w.dumps(copy))
        subclass = as_options(write_subclass(once.consensus.protocol, folder))
        subclassed = store(load_scenario(name, [*as_options(first), *subclass]), folder / "subclassed.toml")
        ways |= {
            "copied and renamed": lambda: load_scenario(folder / "renamed.toml", [*as_options(first), *later]),
            "stored and renamed": lambda: load_scenario(stored, ["real_chain.name=Mine", *later]),
            "subclassed": lambda: load_scenario(name, [*as_options(first), *subclass, *later]),
            "subclassed and stored": lambda: load_scenario(subclassed, later),
        }
    return ways


def without_names(scenario):
    """Return all that decides the run. A subclass counts as the protocol that it extends."""
    tables = as_run(scenario).resolved()
    for key in ("title", "question", "expectation"):
        del tables[key]
    for key in ("name", "validation"):
        tables.get("real_chain", {}).pop(key, None)
    tables["consensus"].pop("protocol_folder", None)
    tables["consensus"]["protocol"] = load_scenario_protocol(scenario).facts.name
    return tables


def compare_two_changes(name, first, second, folder):
    expected = without_names(load_scenario(name, [*as_options(first), *as_options(second)]))
    for way, load in ways_to_change_twice(name, first, second, folder).items():
        assert without_names(load()) == expected, f"{way}, in {folder}: {Case(name, first)}, then {second}"


def draw_two_changes(name):
    """Yield valid changes without end, but none that names another base, or a station that loading adds."""
    rng, scenario = rng_for("two changes", name), load_scenario(name)
    while True:
        first = draw_key(rng, scenario)
        if (once := Case(name, first).try_load()) is not None:
            second = draw_change(rng, once)
            is_apart = any(key.startswith(("chain", "ground_station.", "real_chain.preset")) for key in first | second)
            if not is_apart and Case(name, first).changed(second).try_load() is not None:
                yield first, second


@pytest.mark.parametrize(("name", "first", "second"), [*PAIRS[:1], *PAIRS[5:7]])
def test_a_few_second_changes_mean_the_same_whatever_came_between(name, first, second, tmp_path):
    compare_two_changes(name, first, second, tmp_path)


@pytest.mark.validate
@pytest.mark.parametrize(("name", "first", "second"), [*PAIRS[1:5], *PAIRS[7:], *WITH_CONTACTS])
def test_many_second_changes_mean_the_same_whatever_came_between(name, first, second, tmp_path):
    compare_two_changes(name, first, second, tmp_path)


@pytest.mark.validate
@pytest.mark.seeded
@pytest.mark.parametrize("name", chain_names())
def test_drawn_second_changes_mean_the_same_whatever_came_between(name, tmp_path):
    for first, second in islice(draw_two_changes(name), sized(3, 30)):
        compare_two_changes(name, first, second, tmp_path)


TRANSPORTS = [
    ({}, ("tcp", True)),
    ({WARM: False}, ("tcp", False)),
    ({KIND: "none"}, ("tcp", True)),
    ({KIND: "quic"}, ("quic", True)),
    ({KIND: "tcp", WARM: True}, ("tcp", True)),
]
"""What a user writes, and the kind and warmth that `full` makes of it."""


def transport_of(scenario):
    return scenario.network.transport.kind, scenario.network.transport.warm


@pytest.mark.parametrize(("own", "expected"), [TRANSPORTS[0], *validated(TRANSPORTS[1:])], ids=str)
def test_full_brings_its_transport_and_takes_it_away_again(own, expected, tmp_path):
    plain, full = (load_scenario("smoke", set=own | model) for model in ({MODEL: "latency"}, FULL))
    assert transport_of(full) == expected
    assert any('"none" is not used' in each for each in load_warnings(full)) == (own.get(KIND) == "none")
    for before, after in ((plain, full), (full, plain)):
        new = f'model = "{after.network.model}"'
        stored = store(before, tmp_path / "stored.toml")
        assert load_scenario(stored).toml() == before.toml()
        changed = load_scenario(stored, [f"network.{new}"])
        assert (changed, load_warnings(changed)) == (after, load_warnings(after))
        assert changed_scenario(stored_scenario(stored), [f"network.{new}"]) == after


@pytest.mark.validate
@pytest.mark.parametrize("own", [own for own, _ in TRANSPORTS], ids=str)
def test_full_and_the_way_back_mean_the_same_whatever_came_between(own, tmp_path):
    compare_two_changes("smoke", own, FULL, tmp_path)
    compare_two_changes("smoke", own | FULL, {MODEL: "links"}, tmp_path)
    compare_two_changes("smoke", own | FULL, {WARM: False}, tmp_path)
