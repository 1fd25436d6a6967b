"""Law 1: a change means the same in a file, by --set, in a study, from Python and on a stored scenario."""

import re
from copy import deepcopy

import pytest
import tomli_w

from quorbit import ScenarioError, load_scenario
from quorbit.example_menu import FOLDER, Example, chain_names
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario.checks.protocol import parameters_of
from quorbit.scenario.load import load_warnings
from quorbit.study.study_file import read_study
from quorbit.study.study_options import MergedStudy
from tests.cases import sized
from tests.laws.harness import BASES, Case, Tally, as_options, draw_change, rng_for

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
    if "ground_stations" in change and "ground_stations" in Example(name).tables:  # as the warning advises
        ways["stored"] = lambda: load_scenario(folder / "stored.toml", [*options, "ground_station=[]"])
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
        if "chain" in change or any(key.startswith("ground_station.") for key in change):
            tally["names another base, or a station that loading adds"] += 1
            continue
        found = {way: meaning(load) for way, load in ways_to_change(name, change, folder).items()}
        for way, each in found.items():
            if way == "stored" and name not in chain_names() and "warnings" in each:
                # A stored example's values are the user's own, so dropping one is reported too.
                kept = tuple(text for text in each["warnings"] if text in found["--set"].get("warnings", ()))
                each = each | {"warnings": kept}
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
    changes = [*COMPOSED, *rng_for(name).sample(swaps, sized(1, len(swaps))), *draw_changes(name, sized(2, 60))]
    if name == "bitcoin":  # only miners can do without stake
        changes.append({"committee.1.count": 0})
        changes = [
            each | {"committee.0.count": 10, "committee.1.weight": 0.01} if "consensus.protocol" in each else each
            for each in changes
        ]
    compare_ways(name, changes, tmp_path)
