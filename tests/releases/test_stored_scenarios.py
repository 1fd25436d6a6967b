"""A stored scenario means what it meant, whatever has become of the defaults. `README.md` says what to do if not."""

import json
import shutil
import tomllib

import msgspec
import pytest
import tomli_w

from quorbit import ScenarioError, load_scenario, make_scenario, simulate
from quorbit.consensus.key_roles import list_parameters
from quorbit.consensus.protocols.tendermint import Tendermint
from quorbit.migrations.scenario_defaults import PARAMETERS
from quorbit.migrations.scenarios import SCENARIO, upgrade_scenario
from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario.compute import Compute
from quorbit.scenario.files.bundle_files import Portable
from quorbit.scenario.load import changed_scenario, stored_scenario
from quorbit.scenario.merge import default_network, named_endpoints
from quorbit.scenario.merge.layers import table_at
from quorbit.scenario.models import Consensus
from quorbit.scenario.transport_keys import TransportTable
from quorbit.scenario.unused.keys import idle_keys
from quorbit.scenario.unused.used_parts import UsedParts
from quorbit.scenario.workload import Workload
from tests.releases.folders import COMMITS, RELEASES, copy_upgraded, find_stored, list_versions
from tests.releases.store_scenarios import parameters_of

VERSIONS = list_versions()
ANOTHER_SEED = {"seed": 77}
"""An override must not bring in a default of today."""
OLD_DEFAULTS = {("compute", "execute"), ("network", "isl_max_range_km")}


def values_of(tree, key=""):
    """Return the values below a table by their dotted keys."""
    if not isinstance(tree, dict | list):
        return {key: tree}
    items = tree.items() if isinstance(tree, dict) else enumerate(tree)
    return {inner: value for name, each in items for inner, value in values_of(each, f"{key}.{name}").items()}


def keys_from_todays_defaults(file):
    upgraded = upgrade_scenario(tomllib.loads(file.read_text(encoding="utf-8")), file, file.parent)
    return sorted(values_of(stored_scenario(file).resolved()).keys() - values_of(upgraded).keys())


def acting_values(scenario):
    """Leave out the keys that cannot act, because a stored scenario has the old defaults for those too."""
    tables = scenario.resolved()
    network = tables["network"]
    if scenario.network.transport.rules is None:
        network["transport"] = {"kind": scenario.network.transport.kind}
    if not UsedParts(scenario).may_execute_on_arrival:
        tables["compute"].pop("execute", None)
    network["gossip"]["replace_ms"] = default_network.replacement_ns(scenario) / 1e6
    tables["mqtt"].setdefault("time_scale", 1.0)
    if scenario.program:  # an emulation has no nodes
        tables["mqtt"].pop("clock", None)
    for path in idle_keys(scenario) & OLD_DEFAULTS:
        table_at(tables, *path[:-1]).pop(path[-1], None)
    return values_of(tables) | values_of(parameters_of(scenario), "parameters")


def differences(one, other):
    one, other = acting_values(one), acting_values(other)
    return {key: (one.get(key), other.get(key)) for key in one.keys() | other.keys() if one.get(key) != other.get(key)}


# -- these fail if a default changes without its migration ------------------------------------------------------------


@pytest.mark.validate
def test_no_scenario_in_an_archive_gets_a_default_of_today(unpacked):
    found = {file: keys_from_todays_defaults(unpacked(file)) for file in find_stored("*/scenario.toml")}
    assert {file: keys for file, keys in found.items() if keys} == {}, "add these keys to ADDED_KEYS"


def test_each_parameter_has_the_value_that_stored_scenarios_mean():
    for name, known in PARAMETERS.items():
        with_default = {
            each.name for each in list_parameters(load_protocol(name).Parameters) if each.default is not None
        }
        assert with_default <= known.keys(), f"add the value that does what {name} did without it to PARAMETERS"


def test_the_current_format_stands_for_todays_defaults_of_the_parameters():
    """Only `_from_first_format` writes out a changed default, so a scenario stored today would get the new one."""
    changed_in_this_format = {"tendermint": {"fetch_on_restart": True}}
    for name, first in PARAMETERS.items():
        known = dict(first) | changed_in_this_format.get(name, {})
        defaults = {each.name: each.default for each in list_parameters(load_protocol(name).Parameters)}
        assert known.items() <= defaults.items(), f"a default of {name} has changed: see the releases' README"


@pytest.fixture(scope="module", params=["1.10.0", VERSIONS[-1]], ids=["first_format", "last"])
def stored_by_release(request, release, tmp_path_factory):
    """For each scenario that a release knew: its copy with the upgrade steps, its stored form, and its parameters."""
    folder, storing = tmp_path_factory.mktemp("scenarios"), request.param
    versions = VERSIONS[: VERSIONS.index(storing) + 1]
    for version in versions:
        copy_upgraded(RELEASES / version, folder / version, until=storing)
    files = sorted(folder.glob("*/scenarios/*.toml"))
    tree = release(COMMITS.get(storing))
    printed, _ = tree.python(str(RELEASES / "store_scenarios.py"), str(folder), *map(str, files))
    for version in versions:  # in the same place, so that both name the same data files and modules
        shutil.rmtree(folder / version)
        copy_upgraded(RELEASES / version, folder / version)
    stored = [folder / f"{number}.toml" for number in range(len(files))]
    return list(zip(files, stored, json.loads(printed), strict=True))


def changed_meanings(stored_by_release):
    """Return how stored scenarios differ from the upgraded files, which `test_releases.py` holds to their outcomes."""
    found = {}
    for upgraded, stored, parameters in stored_by_release:
        plain = load_scenario(stored)
        wrong = dict.fromkeys(keys_from_todays_defaults(stored), "missing")
        wrong |= {key: (was, now) for key, was in parameters.items() if was != (now := parameters_of(plain)[key])}
        wrong |= differences(load_scenario(upgraded), plain)
        wrong |= differences(load_scenario(upgraded, set=ANOTHER_SEED), load_scenario(stored, set=ANOTHER_SEED))
        found |= {(upgraded.stem, key): values for key, values in wrong.items()}
    return found


@pytest.mark.validate
def test_what_a_release_stores_means_what_it_meant(stored_by_release):
    assert changed_meanings(stored_by_release) == {}


@pytest.mark.validate
@pytest.mark.parametrize("stored_by_release", ["1.10.0"], indirect=True)
def test_a_changed_parameter_without_its_entry_is_found(stored_by_release, monkeypatch):
    change_parameter(monkeypatch)
    monkeypatch.delitem(PARAMETERS, "tendermint")
    found = changed_meanings([each for each in stored_by_release if "tendermint" in each[0].stem])
    assert {key.rpartition(".")[2] for _, key in found} == {"timeout_commit_ms", "fetch_on_restart"}


# -- these change a default -------------------------------------------------------------------------------------------


def declare(model, key, value):
    return lambda monkeypatch: monkeypatch.setattr(model.model_fields[key], "default", value)


def change_parameter(monkeypatch):
    fields = [("timeout_commit_ms", float, 77.0)]
    changed = msgspec.defstruct("Changed", fields, bases=(Tendermint.Parameters,), frozen=True, kw_only=True)
    monkeypatch.setattr(Tendermint, "Parameters", changed)


def imply_quic(monkeypatch):
    monkeypatch.setattr(default_network, "_choose_transport", lambda tables: {"kind": "quic"})


def imply_links(monkeypatch):
    monkeypatch.setattr(default_network, "_choose_model", lambda tables: "links")


def derive_the_load(monkeypatch):
    """The declared default stays, and a new step of loading, unaware of stored scenarios, chooses another."""
    complete_targets = named_endpoints._complete_targets

    def with_load(tables):
        tables.setdefault("workload", {}).setdefault("transactions_per_s", 7.0)
        complete_targets(tables)

    monkeypatch.setattr(named_endpoints, "_complete_targets", with_load)


CHANGES = {
    "first key": declare(Workload, "transaction_bytes", 77),
    "later key": declare(Compute, "signature_bytes", 666),
    "later table": declare(TransportTable, "initial_window", 1),
    "model": imply_links,
    "delta": declare(Consensus, "delta_ms", 3.0),
    "parameter": change_parameter,
    "implied transport": imply_quic,
    "derived load": derive_the_load,
}
STORE = "import sys, quorbit; print(quorbit.load_scenario(sys.argv[1]).toml())"
WRITTEN = """
duration_s = 0.15
consensus.protocol = "tendermint"
compute = { preset = "server", signatures = "modelled" }
committee = [{ on = "terrestrial", select = "first", count = 4 }]
ground_station = [
    { name = "a", latitude_deg = 50, longitude_deg = 0 },
    { name = "b", latitude_deg = 50, longitude_deg = 10 },
    { name = "c", latitude_deg = 40, longitude_deg = 0 },
    { name = "d", latitude_deg = 40, longitude_deg = 10 },
]
"""


@pytest.fixture(scope="module")
def folder(release, tmp_path_factory):
    """A folder with `written.toml`, and with what the first release, 1.10.0 and today's code store of it."""
    folder = tmp_path_factory.mktemp("changed")
    written = folder / "written.toml"
    written.write_text(WRITTEN, encoding="utf-8")
    for version in ("0.1.0", "1.10.0"):
        stored, _ = release(COMMITS[version]).python("-c", STORE, str(written))
        (folder / f"{version}.toml").write_text(stored, encoding="utf-8")
    (folder / "today.toml").write_text(load_scenario(written).toml(), encoding="utf-8")
    return folder


def meaning_of(scenario):
    return values_of(scenario.resolved()) | parameters_of(scenario), simulate(scenario).digest


def ways_to_repeat(file):
    opened = stored_scenario(file)
    again = file.with_name("again.toml")
    again.write_text(opened.toml(), encoding="utf-8")
    repeated = opened, load_scenario(file), load_scenario(again)
    reseeded = load_scenario(file, set=ANOTHER_SEED), changed_scenario(opened, ["seed=77"])
    return [*repeated, *reseeded]


@pytest.mark.validate
@pytest.mark.parametrize("version", ["0.1.0", "1.10.0"])
@pytest.mark.parametrize("change", CHANGES)
def test_a_stored_scenario_repeats_after_a_default_has_changed(change, version, folder, monkeypatch):
    written, stored = folder / "written.toml", folder / f"{version}.toml"
    written_before = meaning_of(load_scenario(written))
    digests = [simulate(each).digest for each in ways_to_repeat(stored)]
    before = load_scenario(stored)
    CHANGES[change](monkeypatch)
    assert meaning_of(load_scenario(written)) != written_before
    assert [simulate(each).digest for each in ways_to_repeat(stored)] == digests
    assert load_scenario(stored).network == before.network


@pytest.mark.validate
@pytest.mark.parametrize("change", [each for each in CHANGES if each not in ("parameter", "derived load")])
def test_loading_takes_no_value_out_of_a_scenario_that_is_stored_today(change, folder, monkeypatch):
    """Default parameters and a missing load are not stored, so a change of these needs a migration."""
    before = load_scenario(folder / "written.toml")
    CHANGES[change](monkeypatch)
    assert load_scenario(folder / "today.toml") == before


LABORATORY = {"committee": [{"on": "laboratory", "count": 2}], "network": {"model": "fixed", "delay_ms": 10}}


@pytest.mark.parametrize(
    "setting", ["workload.block_bytes=50000", 'client=[{at="lab/0",transactions_per_s=50}]', "application.name=ledger"]
)
def test_a_stored_default_gives_way_to_an_override_that_rules_it_out(tmp_path, setting):
    original = tmp_path / "original.toml"
    original.write_text(tomli_w.dumps(LABORATORY))
    stored = Portable.of(load_scenario(original)).write(tmp_path / "run")
    assert load_scenario(stored, [setting]).workload == load_scenario(original, [setting]).workload


def test_another_matrix_in_a_stored_scenario_must_say_its_kind_too(tmp_path):
    for name, corner in (("stated.csv", "RTT"), ("unstated.csv", "")):
        (tmp_path / name).write_text(f"{corner},a,b\na,0,20\nb,20,0\n")
    scenario = make_scenario(LABORATORY | {"network": {"model": "matrix", "file": "stated.csv"}}, folder=tmp_path)
    with pytest.raises(ScenarioError, match="does not say what its numbers are"):
        load_scenario(
            Portable.of(scenario).write(tmp_path / "run"), set={"network.file": str(tmp_path / "unstated.csv")}
        )


def test_a_scenario_of_a_later_release_is_refused(tmp_path):
    file = tmp_path / "later.toml"
    file.write_text(load_scenario("smoke").toml().replace(SCENARIO.name, "quorbit/scenario/99"), encoding="utf-8")
    for read in (load_scenario, stored_scenario):
        with pytest.raises(ScenarioError, match="update Quorbit"):
            read(file)
