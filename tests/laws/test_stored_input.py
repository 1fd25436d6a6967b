"""Law 1 on a stored run: an override means what it means on the original, or one line says that it does not."""

import shutil
import tomllib
from copy import replace
from pathlib import Path

import pytest
import tomli_w

from quorbit import ScenarioError, load_scenario, make_scenario
from quorbit.bounds.run_setup import setup_of
from quorbit.commands.run_folder import run_folder
from quorbit.launch.clock_choice import with_chosen_clock
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.files.bundle_files import Portable
from quorbit.scenario.load import changed_scenario, load_warnings, stored_scenario
from quorbit.scenario.merge import default_network, kept_input
from quorbit.scenario.merge.key_sources import Source, source_of
from quorbit.scenario.merge.origin import DELTA, FIRST_LEADER, MODEL
from quorbit.scenario.models import values_toml
from quorbit.scenario.programs import program_of
from quorbit.scenario.unused.keys import unused_keys
from quorbit.study.plan import plan_study
from quorbit.study.runs.run_key import run_key
from quorbit.study.runs.sweep import Sweep
from quorbit.world.build import build_world
from tests.network.element_files import scattered_orbits, tle_file

CRASH = {"kind": "crash", "target": "all", "window_s": [2, 8]}
LAB = {
    "duration_s": 10,
    "consensus": {"protocol": "pbft"},
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 20},
}
SHARE = LAB | {"fault": [CRASH | {"share": 0.25}]}
DRAWN = LAB | {"committee": [{"on": "laboratory", "count": 7}], "fault": [CRASH | {"count": 1}]}
CITIES = {"committee": [{"on": "terrestrial", "count": 6, "cities": {"Frankfurt": 5, "Tokyo": 3, "New York": 1}}]}
ORBIT = {"constellation": "iridium", "consensus": {"protocol": "pbft"}, "committee": [{"on": "orbit", "count": 4}]}
STATIONS = "name,latitude,longitude\n" + "".join(f"h{number},{number + 1},9\n" for number in range(5))
MATRIX = "RTT,a,b,c,d\na,0,20,20,20\nb,20,0,20,20\nc,20,20,0,20\nd,20,20,20,0\n"
FROM_STATIONS = {"ground_stations": "data/hosts.csv", "committee": [{"on": "terrestrial", "select": "all"}]}
FROM_MATRIX = LAB | {"network": {"model": "matrix", "file": "data/delays.csv"}}
WRITTEN = "the scenario's values count as written, because "


def as_run(scenario):
    """Return the scenario as a run stores it: with its start, its faults' victims and its Δ."""
    return setup_of(build_world(scenario, warn=False), load_scenario_protocol(scenario)).scenario


def store(scenario, folder):
    return Portable.of(as_run(scenario)).write(folder)


def reasons(scenario):
    return [each.removeprefix(WRITTEN).partition(";")[0] for each in load_warnings(scenario) if WRITTEN in each]


def edit(file, change):
    tables = tomllib.loads(file.read_text(encoding="utf-8"))
    change(tables)
    file.write_text(tomli_w.dumps(tables), encoding="utf-8")
    return file


@pytest.fixture
def home(tmp_path, monkeypatch):
    """The user's folder, with data files. It is the working directory."""
    (folder := tmp_path / "home" / "data").mkdir(parents=True)
    (folder / "hosts.csv").write_text(STATIONS)
    (folder / "delays.csv").write_text(MATRIX)
    monkeypatch.chdir(folder.parent)
    return folder.parent


@pytest.mark.parametrize(
    ("tables", "overrides", "victims"),
    [
        (SHARE, ["committee.count=16"], 4),
        (SHARE, ["committee.count=10", "fault.0.share=0.4"], 4),
        (DRAWN, ["seed=2"], 1),
        (DRAWN, ["fault.0.count=2"], 2),
        (CITIES, ["committee.count=13"], 0),
        ({"chain": "cardano", "committee": [{"name": "producers", "count": 4}]}, ["committee.0.count=9"], 0),
        (LAB | {"network": {"model": "fixed", "delay_ms": 900}}, ["network.delay_ms=5"], 0),
    ],
)
def test_an_override_on_a_stored_run_means_what_it_does_on_the_original(tables, overrides, victims, tmp_path):
    file = store(make_scenario(tables), tmp_path / "run")
    again = store(load_scenario(file), tmp_path / "again")
    expected = as_run(make_scenario(tables, overrides))
    assert sum(len(fault.targets) for fault in expected.fault) == victims
    on_nodes = Portable.of(as_run(with_chosen_clock(make_scenario(tables)))).write(tmp_path / "nodes")
    for changed in (
        *(load_scenario(each, overrides) for each in (file, again, on_nodes)),
        changed_scenario(stored_scenario(file), overrides),
        changed_scenario(as_run(make_scenario(tables)), overrides),
    ):
        assert (as_run(changed), reasons(changed)) == (expected, [])


def test_a_stored_override_stays_under_the_next_one(tmp_path):
    first = store(make_scenario(SHARE, ["fault.0.share=0.5"]), tmp_path / "first")
    second = store(load_scenario(first, ["committee.count=8"]), tmp_path / "second")
    assert load_scenario(second, seed=3) == make_scenario(SHARE, ["fault.0.share=0.5", "committee.count=8"], seed=3)


def test_a_group_that_was_dropped_is_still_counted(tmp_path):
    groups = [{"on": "laboratory", "count": count} for count in (0, 4)]
    scenario = make_scenario(LAB | {"committee": groups})
    larger = replace(scenario, committee=(replace(scenario.committee[0], count=7),))
    changed = load_scenario(store(larger, tmp_path), seed=2)
    assert ([group.count for group in changed.committee], reasons(changed)) == ([7], [])


# -- files and code ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("tables", "overrides"),
    [
        (FROM_STATIONS, []),
        (FROM_STATIONS | {"ground_stations": "/private/old.csv"}, ["ground_stations=data/hosts.csv"]),
        (FROM_MATRIX, []),
        (FROM_MATRIX, ["network.file=/private/old.csv", "network.file=data/delays.csv"]),
    ],
)
def test_the_input_names_only_the_stored_copies(tables, overrides, home, tmp_path, monkeypatch):
    scenario = make_scenario(tables, overrides)
    files = len(scenario.files())
    monkeypatch.chdir(tmp_path)
    store(scenario, home / "run")
    file = (home / "run").move(tmp_path / "moved") / "scenario.toml"
    shutil.rmtree(home)
    for name in ("hosts.csv", "delays.csv"):  # the working directory has other files of these names
        Path(name).write_text("another file")
    changed = load_scenario(file, seed=2)
    assert (changed.ground_station, reasons(changed)) == (scenario.ground_station, [])
    assert [each.parent for each in changed.files()] == [file.parent] * files
    assert str(tmp_path) not in file.read_text()
    assert "/private" not in file.read_text()


def test_a_folder_of_element_sets_travels_and_other_sets_bring_their_own_start(home, tmp_path):
    for name, hours in (("sets", 0), ("later", 48)):
        (home / name).mkdir()
        tle_file(home / name, [each._replace(hour=each.hour + hours) for each in scattered_orbits()])
    tables = {"shell": [{"pattern": "elements", "file": "sets"}], "committee": [{"on": "orbit", "count": 4}]}
    built = build_world(make_scenario(tables), warn=False).scenario
    file = Portable.of(built).write(tmp_path / "run")
    shutil.rmtree(home / "sets")
    changed = load_scenario(file, ["shell.0.file=later"])
    assert reasons(changed) == []
    assert (build_world(changed, warn=False).scenario.start - built.start).days == 2


def test_a_replaced_broker_or_program_is_not_stored(tmp_path):
    secrets = {
        "mqtt": {"broker": "mqtt://me:secret@localhost"},
        "program": [{"command": ["true"], "environment": {"KEY": "secret"}}],
    }
    scenario = make_scenario(LAB | secrets, ["program.0.environment.OTHER=secret", "mqtt.broker=mqtt://localhost"])
    emulated = replace(scenario, program=(program_of(["false"]),))
    file = Portable.of(emulated).write(tmp_path)
    changed = load_scenario(file, seed=2)
    assert "secret" not in file.read_text()
    assert (changed, reasons(changed)) == (replace(emulated, seed=2), [])


@pytest.mark.parametrize("swap", [[], ["consensus.protocol=raft"]])
def test_the_input_takes_the_stored_copy_of_the_users_protocol(swap, home, tmp_path):
    module = f"kept_input_{len(swap)}"
    (home / f"{module}.py").write_text("from quorbit.consensus.protocols.pbft import Pbft\nclass Mine(Pbft): ...\n")
    scenario = make_scenario(SHARE | {"consensus": {"protocol": f"{module}:Mine"}}, swap)
    file = store(scenario, tmp_path / "run")
    changed = load_scenario(file, ["committee.count=8"])
    assert (len(as_run(changed).fault[0].targets), reasons(changed)) == (2, [])
    assert changed.consensus.protocol_folder == (None if swap else file.parent / "protocol")
    assert str(home) not in file.read_text()


@pytest.mark.parametrize(
    "tables",
    [
        {"consensus": {"protocol": "unasked:Theirs"}},
        {"consensus": {"command": ["sh", "unasked.sh"]}},
        {"concensus": {"command": ["sh", "unasked.sh"]}},
    ],
)
def test_an_input_runs_no_code_that_the_values_do_not_name(tables, tmp_path):
    mark = tmp_path / "was_run"
    (tmp_path / "unasked.py").write_text(f"open({str(mark)!r}, 'w').close()")
    (tmp_path / "unasked.sh").write_text(f"touch {mark}")
    file = store(make_scenario(LAB), tmp_path)
    edit(file, lambda stored: stored["input"].update(tables={"committee": LAB["committee"], **tables}))
    assert len(reasons(load_scenario(file, seed=2))) == 1
    assert not mark.exists()


def test_a_name_in_the_record_of_origins_allows_no_code(tmp_path):
    mark = tmp_path / "was_run"
    (tmp_path / "recorded.py").write_text(f"open({str(mark)!r}, 'w').close()")

    def rename(stored):
        record = stored.pop("input")
        stored["origin"].setdefault("filled_in", {})["protocol"] = "recorded:Theirs"
        record["tables"]["consensus"]["protocol"] = "recorded:Theirs"
        stored["input"] = record | {"stored_hash": kept_input._hash(stored)}

    file = edit(store(make_scenario(LAB), tmp_path), rename)
    assert reasons(load_scenario(file, seed=2)) == ["its input names code that the run did not use"]
    assert not mark.exists()


def test_the_input_stays_usable_after_an_override_with_the_users_protocol_is_replaced(home, tmp_path):
    (home / "swapped_out.py").write_text("from quorbit.consensus.protocols.pbft import Pbft\nclass Mine(Pbft): ...\n")
    first = store(make_scenario(SHARE, ["consensus.protocol=swapped_out:Mine"]), tmp_path / "first")
    second = store(load_scenario(first, ["consensus.protocol=hotstuff"]), tmp_path / "second")
    changed = load_scenario(second, ["committee.count=16"])
    assert (len(as_run(changed).fault[0].targets), reasons(changed)) == (4, [])


def test_a_scenario_that_is_stored_without_its_files_still_finds_its_stations(home, tmp_path):
    (file := tmp_path / "failed.toml").write_text(make_scenario(FROM_STATIONS).toml(), encoding="utf-8")
    assert reasons(load_scenario(file, seed=2)) == []


# -- studies and changes in Python ------------------------------------------------------------------------------------

DISH = {"ground_station": [{"name": "Tokyo", "dish": "starlink"}]}


@pytest.mark.parametrize(
    "load",
    [
        lambda: make_scenario(ORBIT),
        lambda: make_scenario(ORBIT | DISH),
        lambda: make_scenario(ORBIT | {"at_s": 100, "duration_blocks": 5}),
        lambda: load_scenario("smoke"),
    ],
    ids=["orbit", "dish", "window", "example"],
)
def test_a_run_of_a_study_keeps_its_draws_under_an_override(load, tmp_path):
    original = load()
    (drawn,) = Sweep.of({"only": original}, ["start", "places", "leader", "chance"]).scenarios(2).values()
    assert drawn.seed != original.seed
    assert drawn.start != original.start
    assert drawn.consensus.first_leader != 0
    changed = load_scenario(Portable.of(drawn).write(tmp_path), ["compute.signatures=modelled"])
    assert (changed, reasons(changed)) == (replace(drawn, compute=replace(drawn.compute, signatures="modelled")), [])
    assert source_of(changed, FIRST_LEADER) is Source.DERIVED


def test_a_study_of_a_stored_run_draws_its_victims_anew(tmp_path):
    plan = plan_study(store(make_scenario(DRAWN), tmp_path), {})
    assert list(plan.sweep.variants.values()) == [make_scenario(DRAWN)]


def test_a_change_in_python_becomes_an_override(tmp_path):
    scenario = as_run(make_scenario(SHARE))
    slower = replace(scenario, network=replace(scenario.network, delay_ms=30))
    expected = make_scenario(SHARE, ["network.delay_ms=30", "committee.count=16"])
    for changed in (
        changed_scenario(slower, ["committee.count=16"]),
        load_scenario(store(slower, tmp_path), ["committee.count=16"]),
    ):
        assert (changed, reasons(changed)) == (expected, [])


@pytest.mark.parametrize("change", [{"duration_s": 7.0}, {"duration_blocks": 7}])
def test_a_change_of_one_length_in_python_keeps_the_other(change, tmp_path):
    shorter = replace(load_scenario("small_pbft"), **change)
    for changed in (changed_scenario(shorter, ["seed=2"]), load_scenario(store(shorter, tmp_path), seed=2)):
        assert (changed, reasons(changed)) == (replace(shorter, seed=2), [])


def test_a_change_that_no_override_can_make_stays_and_is_announced(tmp_path):
    scenario = make_scenario(LAB, ["consensus.timeout_ms=900"])
    without = replace(scenario, consensus=replace(scenario.consensus, timeout_ms=None))
    for changed in (changed_scenario(without, ["seed=2"]), load_scenario(store(without, tmp_path), seed=2)):
        assert (changed, reasons(changed)) == (replace(without, seed=2), ["its input no longer gives them"])


def test_the_spelling_of_the_input_does_not_name_a_run():
    plain = make_scenario(LAB | {"compute": {"preset": "server"}})
    spelt_out = make_scenario(LAB, ["compute.preset=server", f"compute.sign_us={plain.compute.sign_us}", "seed=1"])
    assert plain == spelt_out
    assert plain.toml() != spelt_out.toml()
    assert (run_key(plain), run_folder("a", plain, "")) == (run_key(spelt_out), run_folder("a", spelt_out, ""))
    assert "[input" not in values_toml(plain)


# -- where the values count as written --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda tables: tables.update(seed=5), "it was edited"),
        (lambda tables: tables.pop("schema"), "it was edited"),
        (lambda tables: tables.pop("input"), "it has no record of its input"),
        (lambda tables: tables["input"].pop("tables"), "its record of its input is damaged"),
        (lambda tables: tables["input"]["tables"].update(seed=5), "its input no longer gives them"),
    ],
)
def test_without_a_usable_input_the_values_count_as_written(change, reason, tmp_path):
    file = edit(store(make_scenario(SHARE), tmp_path), change)
    plain, changed = load_scenario(file), load_scenario(file, ["committee.count=16"])
    assert (reasons(plain), reasons(changed)) == ([], [reason])
    assert changed == replace(plain, committee=(replace(plain.committee[0], count=16),))


def test_a_later_default_does_not_enter_a_stored_run(tmp_path, monkeypatch):
    scenario = make_scenario(CITIES)
    file = store(scenario, tmp_path)
    monkeypatch.setattr(default_network, "_choose_model", lambda network: "links")
    changed = load_scenario(file, seed=2)
    assert (changed.network, reasons(changed)) == (scenario.network, ["its input no longer gives them"])


def test_a_derived_delta_then_counts_as_written_and_an_open_one_stays_open(tmp_path):
    sources = []
    for delay_ms in (900, 5):
        file = store(make_scenario(LAB, [f"network.delay_ms={delay_ms}"]), tmp_path / str(delay_ms))
        edit(file, lambda tables: tables.pop("input"))
        sources += [source_of(load_scenario(file, overrides), DELTA) for overrides in ([], ["seed=2"])]
    assert sources == [Source.DERIVED, Source.WRITTEN, Source.DEFAULT, Source.DEFAULT]


def test_an_edited_file_is_warned_only_of_the_edited_key(tmp_path):
    file = store(make_scenario(CITIES | {"compute": {"preset": "server"}}), tmp_path)
    assert unused_keys(load_scenario(file)) == {}
    assert source_of(load_scenario(file), MODEL) is Source.DERIVED
    edit(file, lambda tables: tables["compute"].update(execute_us=77))
    assert list(unused_keys(load_scenario(file))) == [("compute", "execute_us")]


def test_a_mistake_in_an_override_is_reported_and_not_taken_for_a_changed_input(tmp_path):
    with pytest.raises(ScenarioError, match=r"^--set fault.0.share=2: must be"):
        load_scenario(store(make_scenario(SHARE), tmp_path), ["fault.0.share=2"])
