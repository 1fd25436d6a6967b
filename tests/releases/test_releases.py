"""The documented interface works, and so does all that releases stored. `README.md` says what the folders hold."""

import json
import os
import shutil
from functools import cache

import pytest
from pyarrow import parquet
from scipy.stats import mannwhitneyu

from quorbit import Result, load_scenario, load_study, simulate
from quorbit.study.output.stored_study import read_stored_study
from quorbit.study.output.tables import as_csv
from tests.cases import SHARE
from tests.releases.folders import INTERFACE, RELEASES, copy_for_user, copy_upgraded, find, find_stored, list_versions
from tests.releases.forked_commands import command_server
from tests.releases.outcomes import SEEDS, outcome, write_by_line
from tests.releases.played_commands import check, check_program, parts_of

OLDEST, *_, NEWEST = list_versions()
PINS = RELEASES / "first_seeds.json"
"""Today's numbers with the first seed, for the scenarios in which they differ from the release's."""


def cases(paths, quick=""):
    """A parameter for each of these files or folders. `make test` runs those whose names begin with `quick`."""
    names = {path: "-".join(path.relative_to(RELEASES).with_suffix("").parts) for path in paths}
    assert any(name.startswith(quick) for name in names.values()), f"no case begins with {quick}"
    return [
        pytest.param(path, id=name, marks=() if name.startswith(quick) else pytest.mark.validate)
        for path, name in names.items()
    ]


@pytest.fixture
def as_user(tmp_path, monkeypatch):
    """Go into a copy of `interface/`, with the releases whose files `text` names."""

    def enter(text=""):
        copy_for_user(tmp_path, text)
        monkeypatch.chdir(tmp_path)

    return enter


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory):
    """Return the copy of a release's scenario in which the upgrade steps are taken."""
    root = tmp_path_factory.mktemp("upgraded")

    def copy_of(scenario):
        release = scenario.parents[1]
        if not (root / release.name).exists():
            copy_upgraded(release, root / release.name)
        return root / scenario.relative_to(RELEASES)

    return copy_of


@pytest.fixture(scope="module")
def play():
    with command_server() as run_command:
        yield run_command


# -- scenarios --------------------------------------------------------------------------------------------------------


def before(scenario):
    """The numbers of a scenario's runs with its release: see `outcomes.py`."""
    return json.loads((scenario.parents[1] / "outcomes.json").read_text(encoding="utf-8"))[scenario.stem]


@cache
def first_run(scenario):
    return outcome(scenario, SEEDS[0])


def read_pins():
    return json.loads(PINS.read_text(encoding="utf-8"))


def write_pin(name, moved):
    pins = read_pins() | {name: moved}
    write_by_line(PINS, {name: numbers for name, numbers in sorted(pins.items()) if numbers})


@pytest.mark.parametrize("scenario", cases(find("scenarios/*.toml"), quick="1.5.0-scenarios-blocks_pbft"))
def test_a_scenario_comes_to_what_it_came_to(scenario, upgraded):
    """One run: what was drawn may lie as far beyond the earlier values as these are apart, and 2 % or 2 further."""
    now = first_run(upgraded(scenario))
    for key, found in before(scenario).items():
        if now[key] is None or found is None:
            assert now[key] is found or None in found, f"{key}: {now[key]} after {found}"
        elif not isinstance(found, list):
            assert now[key] == pytest.approx(found, rel=1e-5), f"{key} is not drawn, and was {found}"
        else:
            values = [value for value in found if value is not None]
            apart = max(values) - min(values) + max(0.02 * max(values), 2 * isinstance(now[key], int))
            assert min(values) - apart <= now[key] <= max(values) + apart, f"{key}: {now[key]} after {found}"


@pytest.mark.validate
@pytest.mark.parametrize("scenario", cases(find("scenarios/*.toml")))
def test_what_is_drawn_keeps_its_distribution(scenario, upgraded):
    """A rank test of as many runs as the release made; one number in 100,000 fails it by chance.

    In CI the first run is enough if it repeats the release's numbers exactly, or those pinned after a passed rank test.
    """
    drawn = {key: found for key, found in before(scenario).items() if isinstance(found, list)}
    name, first = f"{scenario.parents[1].name}/{scenario.stem}", first_run(upgraded(scenario))
    moved = {key: first[key] for key, found in drawn.items() if first[key] != found[0]}
    if SHARE < 1 and moved == read_pins().get(name, {}):
        return
    runs = [first, *(outcome(upgraded(scenario), seed) for seed in SEEDS[1:])]
    for key, found in drawn.items():
        now = [run[key] for run in runs]
        assert now.count(None) - found.count(None) in range(-6, 7), key
        then, now = ([value for value in values if value is not None] for values in (found, now))
        assert not then or not now or mannwhitneyu(then, now).pvalue > 1e-5, f"{key}: {now} after {then}"
    if os.environ.get("QUORBIT_REWRITE"):
        write_pin(name, moved)


# -- commands and programs --------------------------------------------------------------------------------------------


PARTS = parts_of((INTERFACE / "commands.txt").read_text(encoding="utf-8"))


@pytest.mark.validate
@pytest.mark.ci_cases(
    "what_fails", "a_run_and_its_workbook", "the_size_of_signatures", "a_study_on_nodes*", "a_group_of_Raft_on_nodes"
)
@pytest.mark.parametrize("steps", PARTS.values(), ids=[title.replace(" ", "_") for title in PARTS])
def test_commands_do_what_they_did(steps, as_user, play):
    as_user(str(steps))
    for command, expected in steps:
        check(command, expected, play)


@pytest.mark.validate
@pytest.mark.ci_cases(
    "modules_of_before", "derived_protocols", "hooks", "sizes_of_signatures", "transactions_and_finishing"
)
@pytest.mark.parametrize("program", sorted(INTERFACE.glob("programs/*.py")), ids=lambda program: program.stem)
def test_a_program_runs(program, as_user):
    as_user(program.read_text(encoding="utf-8"))
    check_program(f"programs/{program.name}")


@pytest.mark.validate
def test_what_init_wrote_passes_its_own_test(as_user):
    as_user()
    check_program("-m", "pytest", "-q", "started")


def need_node():
    if shutil.which("node") is None:
        pytest.skip("Node.js is not installed")


@pytest.mark.validate
def test_a_replica_program_runs_and_restarts():
    need_node()
    scenario = INTERFACE / "replica/scenario.toml"
    crash = 'fault=[{kind="crash", target="replica/1", window_s=[1, 3]}]'
    result = simulate(load_scenario(scenario, ["duration_s=8", "committee.0.count=4", crash]))
    assert result.ok
    assert result.consensus.committed_blocks >= 5
    assert not result.consensus.never_committed


# -- what is stored ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("run", cases(find_stored("*/result.json"), quick=("1.5.0", "1.6.0")))
def test_a_stored_run_opens_whole(run, unpacked):
    """Wherever it lies now, without its protocol and its data."""
    run = unpacked(run)
    stored = json.loads(run.read_text(encoding="utf-8"))
    result = Result.read(run.parent)
    now = result.to_dict()
    for key in stored.keys() - {"schema", "scenario"}:
        assert_holds(now[key], stored[key], key)
    for file in run.parent.glob("*.parquet"):
        table = parquet.read_table(file)
        rows = table.to_pylist()
        if file.stem == "messages":  # corrected: 0.1.0 and 0.2.0 gave an arrival to messages that were under way
            end_ns = round(stored["engine"]["virtual_s"] * 1e9)
            rows = [row | {"due_ns": None} if (row["due_ns"] or 0) > end_ns else row for row in rows]
        name = "latency_windows" if "begin_ns" in table.column_names and file.stem == "transactions" else file.stem
        assert getattr(result, name).select(table.column_names).to_pylist() == rows, file.stem


def test_a_run_of_1_8_0_opens_without_the_costs_of_its_faults(unpacked):
    result = Result.read(unpacked("1.8.0/stored/run_with_attack"))
    assert result.faults[0].effect.count > 0
    assert result.fault_costs is None
    assert "was not measured" in result.answer


def assert_holds(now, stored, way):
    """All keys that were there have the values that they had."""
    if isinstance(stored, dict):
        for key, value in stored.items():
            assert key in now, f"{way}.{key} is gone"
            assert_holds(now[key], value, f"{way}.{key}")
    elif isinstance(stored, list):
        assert len(now) == len(stored), way
        for number, value in enumerate(stored):
            assert_holds(now[number], value, f"{way}[{number}]")
    else:
        assert now == stored, way


@pytest.mark.validate
@pytest.mark.parametrize("study", cases(find_stored("*/study.json")))
def test_a_stored_study_opens_with_its_runs_and_variants(study, unpacked):
    study = unpacked(study)
    opened = load_study(study.parent)
    assert len(opened.runs) == len(parquet.read_table(study.with_name("runs.parquet"))) > 0
    stored = json.loads(study.read_text(encoding="utf-8"))
    assert len(opened.table()["variant"].unique()) == len(stored["variants"])


@pytest.mark.validate
@pytest.mark.parametrize("study", cases(find_stored("*/study.json")))
def test_a_stored_study_opens_with_its_sentences_and_each_row_once(study, unpacked):
    study = unpacked(study)
    opened = load_study(study.parent)
    stored = json.loads(study.read_text(encoding="utf-8"))
    shown = stored.get("judged") or stored
    lines = [line.removeprefix("- ") for line in opened.answer.splitlines() if line.startswith("- ")]
    assert " ".join(lines) == " ".join(shown.get("sentences") or [shown["verdict"]])
    columns = [each for name, each in shown.get("columns", {}).items() if name not in shown.get("aliases", ())]
    rows = sorted((each["metric"], one["name"], one["mean"]) for each in columns or [shown] for one in each["variants"])
    assert sorted((row["metric"], row["variant"], row["mean"]) for row in opened.table().to_pylist()) == rows
    assert len(set(rows)) == len(rows) == len(as_csv(read_stored_study(study.parent)).splitlines()) - 1


def folder_of(stored):
    """The folder of a stored file, as a user in the copy of `interface/` names it."""
    return stored.parent.relative_to(RELEASES).as_posix()


REPEAT = """
import sys
from quorbit import Result, simulate

Result.read(sys.argv[1]).write("copy")
stored = Result.read("copy")
again = simulate(stored.scenario)
assert again.ok and again.consensus.committed_blocks == stored.consensus.committed_blocks
assert again.outcome.done_ms == stored.outcome.done_ms
assert again.consensus.committed_blocks or again.outcome.done_ms
"""


@pytest.mark.validate
@pytest.mark.ci_cases("*-run_of_own_protocol-*", "1.8.0-stored-run_with_attack-*", "*-run_without_chain-*")
@pytest.mark.parametrize("protocol", cases(find_stored("*/protocol")))
def test_a_stored_run_is_repeated_with_the_protocol_that_it_keeps(protocol, as_user):
    if any(protocol.rglob("*.js")):
        need_node()
    folder = folder_of(protocol)
    as_user(folder)
    shutil.rmtree("started")
    check_program("-c", REPEAT, folder)


@pytest.mark.validate
@pytest.mark.ci_cases(f"{OLDEST}-stored-run-*", f"{NEWEST}-stored-run_with_client-*", f"{NEWEST}-stored-served_chain-*")
@pytest.mark.parametrize("run", cases(find_stored("*/result.json")))
def test_commands_take_a_stored_run(run, as_user, play):
    folder = folder_of(run)
    as_user(folder)
    shutil.rmtree("started")
    commands = ("report {}", "plot {}", "export {} blocks.csv", "export {} spans.trace.json", "compare {} {}")
    for command in commands:
        check(f"quorbit {command.replace('{}', folder)}", [("exit", "0")], play)
    code, out, err = play(f"quorbit trace {folder}")
    assert out if code == 0 else (code == 2 and "protocol" in err), err


@pytest.mark.validate
@pytest.mark.ci_cases(f"{OLDEST}-*", f"{NEWEST}-stored-study-*")
@pytest.mark.parametrize("study", cases(find_stored("*/study.json")))
def test_commands_take_a_stored_study(study, as_user, play):
    folder = folder_of(study)
    as_user(folder)
    check(f"quorbit report {folder}", [("exit", "0"), ("file", f"{folder}/report.html")], play)
    check(f"quorbit plot {folder} -o study.svg", [("exit", "0"), ("file", "study.svg")], play)
    headings = {"sensitivity": "Relative to as written", "worlds": "Starlink as flown"}
    name = study.parent.name if study.parent.name in headings else "study"
    sweep = f"quorbit sweep {study.parents[2].name}/{name}.toml --workers 1"
    heading = headings.get(name, "finality, ms")
    check(f"{sweep} --out anew", [("exit", "0"), ("out", heading)], play)
    stored, anew = ({*parquet.read_schema(f"{each}/runs.parquet").names} for each in (folder, "anew"))
    assert stored - anew <= {"layout"}, "the changelog names only that column as gone"
    check(f"{sweep} --out {folder}", [("exit", "0"), ("out", heading)], play)


@pytest.mark.validate
@pytest.mark.parametrize("emulation", cases(find_stored("*/emulation.json")))
def test_commands_take_a_stored_emulation(emulation, as_user, play):
    folder = folder_of(emulation)
    as_user(folder)
    check(f"quorbit report {folder}", [("exit", "0"), ("file", f"{folder}/report.html")], play)
    check(f"quorbit view {folder}", [("exit", "0"), ("file", f"{folder}/view.html")], play)
