"""The command line: what it prints where, and with which exit code."""

import json
import os
import subprocess
import sys
import time
from importlib.util import find_spec
from io import StringIO
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Literal

import msgspec
import pytest
from rich.console import Console

from quorbit.cli import FILES, FOR_PROGRAMS, command, main, spread_options
from quorbit.commands.progress import nodes_table, progress_text
from quorbit.commands.protocol_facts import describe_parameters
from quorbit.commands.terminal import exit_code, print_line, report_user_errors
from quorbit.consensus.protocols.mysticeti import FAMILIES
from quorbit.launch.launcher import NodesProgress
from quorbit.launch.launcher_channel import NodeStatus
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.protocol import BftParameters
from quorbit.scenario.files.data_files import read_delays

ROOT = Path(__file__).parents[2]
SMOKE = str(ROOT / "scenarios/smoke.toml")

TINY = """
duration_s = 2
[[committee]]
on = "laboratory"
count = 4
[network]
model = "fixed"
delay_ms = 100
"""


@pytest.fixture
def tiny(tmp_path):
    path = tmp_path / "tiny.toml"
    path.write_text(TINY)
    return str(path)


# -- the user's mistakes: one sentence each on stderr, nothing on stdout, exit code 2 -------------------------------


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["run"], "quorbit run: Missing argument 'SCENARIO' (see quorbit run --help)"),
        (["runn"], "quorbit: No such command 'runn'"),
        (["run", "x.toml", "--sed", "3"], "quorbit run: No such option: --sed"),
        (["run", "x.toml", "--seed", "three"], "quorbit run: Invalid value for '--seed'"),
        (["run", "x.toml", "--seed", "-3"], "quorbit run: Invalid value for '--seed'"),
        (["run", "x.toml", "--bus", "can"], "can: must be virtual or mqtt"),
        (["sky", "x.toml", "--at", "-1"], "quorbit sky: Invalid value for '--at'"),
        (["schema", "results"], "results: must be scenario or result"),
        (["run", "no-such.toml"], "no-such.toml: no such file"),
        (["sky", "no-such.toml"], "no-such.toml: no such file"),
        (["bound", "no-such.toml"], "no-such.toml: no such file"),
        (["run", SMOKE, "--set", "nonsense"], "--set nonsense: must be key=value"),
    ],
)
def test_a_mistake_is_one_sentence_and_exit_code_2(capsys, arguments, sentence):
    assert main(arguments) == 2
    out, err = capsys.readouterr()
    assert out == ""
    assert sentence in err
    assert err.count("\n") == 1


def test_all_mistakes_of_a_scenario_are_shown_at_once(capsys, tiny):
    assert main(["run", tiny, "--set", "committee.0.count=0", "network.loss=2"]) == 2
    assert capsys.readouterr().err.splitlines() == [
        "--set committee.0.count=0: must be at least 1",
        "--set network.loss=2: must be between 0 and 1",
    ]


def test_nodes_in_real_time_have_no_shreds(capsys, tiny, tmp_path):
    shreds = "network.dissemination=shreds"
    out = str(tmp_path / "runs" / "one")
    assert main(["run", tiny, "--bus", "mqtt", "--clock", "model", "--out", out, "--set", shreds]) == 2
    assert not (tmp_path / "runs").exists(), "a mistake leaves no folders"
    assert "shreds" in (err := capsys.readouterr().err)
    assert err.count("\n") == 1
    assert "exists in virtual time only" in err


def test_an_unwritable_folder_is_found_before_the_run(capsys, tiny, tmp_path):
    (tmp_path / "file").write_text("")
    assert main(["run", tiny, "--out", str(tmp_path / "file" / "runs")]) == 2
    out, err = capsys.readouterr()
    assert out == ""
    assert "file/runs: cannot be written: Not a directory" in err


def test_a_run_in_which_nobody_proposes_is_told_like_others(capsys, tiny, tmp_path):
    crash = 'fault=[{ kind = "crash", target = "all" }]'
    assert main(["run", tiny, "--out", str(tmp_path / "run"), "--set", "consensus.protocol=hotstuff", crash]) == 1
    assert "The chain never started: 0 of 4 votes are left" in capsys.readouterr().out
    assert main(["report", str(tmp_path / "run")]) == 0


def test_results_go_to_stdout_also_when_one_command_calls_another(capsys):
    @report_user_errors
    def inner():
        print("what a protocol says")
        print_line("a result")
        return 0

    assert report_user_errors(inner)() == 0
    assert capsys.readouterr() == ("a result\n", "what a protocol says\n")


# -- several values after one option ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("words", "spread"),
    [
        ("run s.toml --set a=1 b=2", "run s.toml --set a=1 --set b=2"),
        ("run --set a=1 b=2 s.toml --json", "run --set a=1 --set b=2 s.toml --json"),
        ("run --set a=1 s.toml b=2", "run --set a=1 s.toml b=2"),
        ("sky s.toml --at 0 60 1e3 --json", "sky s.toml --at 0 --at 60 --at 1e3 --json"),
        ("sky s --between gs/a tokyo --json", "sky s --between gs/a --between tokyo --json"),
        ("sky --between gs/a tokyo smoke", "sky --between gs/a --between tokyo smoke"),
        ("sky --at 0 s.toml", "sky --at 0 s.toml"),
        ("sky --at 0 --set a=1 b=2 --at 5", "sky --at 0 --set a=1 --set b=2 --at 5"),
        ("run --set=a=1 b=2 s.toml", "run --set a=1 --set b=2 s.toml"),
        ("run --set=duration_s=1 --set=duration_blocks=20", "run --set duration_blocks=20"),
        ("run --set=duration_s=1 duration_blocks=20", "run --set duration_s=1 --set duration_blocks=20"),
        ("run -- --set=a=1", "run -- --set=a=1"),
        ("run --set", "run --set"),
        ("run --set --at 4", "run --set --at 4"),
        ("", ""),
    ],
)
def test_options_that_take_several_values(words, spread):
    assert spread_options(words.split()) == spread.split()


def test_a_file_with_an_equals_sign_is_no_setting(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "n=4.toml").touch()
    (tmp_path / "seed=2").mkdir()
    assert spread_options(["--set=a=1", "seed=2", "n=4.toml"]) == ["--set", "a=1", "--set", "seed=2", "n=4.toml"]


# -- what needs no scenario -------------------------------------------------------------------------------------------


def test_help_and_version(capsys):
    assert main([]) == 0
    help_text = capsys.readouterr().out
    assert all(f"  {command} " in help_text for command in ("run", "sky", "bound", "protocols"))
    assert not any(f"  {command} " in help_text for command in ("schema", "node"))
    assert main(["--version"]) == 0
    assert capsys.readouterr().out.startswith("quorbit ")


@pytest.mark.parametrize("name", [name for name in FILES if name not in ("schema", "node")])
def test_the_list_of_commands_has_the_complete_summary_of_each(capsys, name):
    assert main(["--help"]) == 0
    listed = " ".join(capsys.readouterr().out.partition(f"\n  {name} ")[2].partition("\n")[0].split())
    assert listed
    assert listed == command(name).help.splitlines()[0]
    assert len(listed) <= 55


@pytest.mark.parametrize("name", FOR_PROGRAMS)
def test_a_command_for_programs_has_its_summary_for_tab_completion(name):
    assert FOR_PROGRAMS[name].summary == command(name).help.splitlines()[0]


def test_the_options_for_nodes_have_a_section_of_their_own(capsys):
    assert main(["run", "--help"]) == 0
    general, _, for_nodes = capsys.readouterr().out.partition("\nOptions for node processes, with --bus mqtt:\n")
    listed = [line.split()[0] for line in for_nodes.splitlines() if line.startswith("  --")]
    assert (
        " ".join(listed) == "--broker --time-scale --clock --processes --scheduler --listen --password-file --by-hand"
    )
    assert "\n  --bus " in general
    assert not any(option in general for option in listed)


def test_protocols_are_a_table_that_fits_a_terminal(capsys):
    assert main(["protocols"]) == 0
    head, *lines = capsys.readouterr().out.splitlines()
    assert "finality" in head
    assert max(map(len, lines)) <= 80
    assert [line.split()[0] for line in lines[: lines.index("")]] == [
        "pbft",
        "hotstuff",
        "jolteon",
        "hotstuff2",
        "monadbft",
        "tendermint",
        "simplex",
        "streamlet",
        "minimmit",
        "alpenglow",
        "mysticeti",
        "autobahn",
        "raft",
        "orbitbft",
        "longest_chain",
        "gasper",
        "mahi_mahi",
    ]


def test_one_protocol_with_all_its_facts(capsys):
    assert main(["protocols", "pbft"]) == 0
    text = capsys.readouterr().out
    assert "Castro and Liskov" in text
    assert "checkpoint_interval = 128" in text


def test_each_parameter_of_ours_is_explained_and_fits_a_terminal(capsys):
    for name in BUILT_IN:
        assert main(["protocols", name]) == 0
        assert max(map(len, capsys.readouterr().out.splitlines())) <= 80
        assert all(describe_parameters(load_protocol(name).Parameters).values())
    assert main(["protocols", "mysticeti"]) == 0
    text = capsys.readouterr().out
    assert '  family = "mysticeti"\n      The variant whose commit rule' in text
    assert f"One of {', '.join(map(json.dumps, FAMILIES))}." in " ".join(text.split())


def test_parameters_without_a_source_have_names_and_defaults():
    class Nested(BftParameters, frozen=True, kw_only=True):
        """A class in a function has a source, though not in the first column."""

        depth: int = 2
        """Depth of it."""
        plain: int = 3

    made = msgspec.defstruct("Made", [("depth", int, 2), ("kind", Literal["a", "b"], "a")])
    found = describe_parameters(Nested)
    assert (found["depth"], found["plain"]) == ("Depth of it.", "")
    assert found["propose_empty"].startswith("If false")
    assert describe_parameters(made) == {"depth": "", "kind": 'One of "a", "b".'}


def test_a_protocol_that_is_not_there(capsys):
    assert main(["protocols", "pfbt"]) == 2
    assert "there is no protocol 'pfbt'" in capsys.readouterr().err


def test_protocols_as_json(capsys):
    assert main(["protocols", "--json"]) == 0
    facts = {each["name"]: each for each in json.loads(capsys.readouterr().out)}
    assert facts["pbft"]["parameters"]["window"] == 1
    assert facts["hotstuff"]["timeout_deltas"] > 1
    assert [facts[each]["commit_delays"] for each in ("jolteon", "monadbft")] == ["5δ", "5δ, speculative 3δ"]
    assert facts["tendermint"]["timeout_deltas"] == 4
    assert (facts["simplex"]["timeout_deltas"], facts["simplex"]["commit_delays"]) == (3, "3δ")
    assert (facts["streamlet"]["responsive"], facts["streamlet"]["messages_per_block"]) == ("no", "n²-1")
    assert (facts["minimmit"]["fault_bound"], facts["minimmit"]["commit_delays"]) == ("n > 5f", "2δ")
    assert facts["longest_chain"]["parameters"] == {
        "block_interval_s": 2.0,
        "confirmations": 6,
        "tie_break": "first_seen",
        "build_ms": 0,
        "slot_ms": 0,
    }


@pytest.mark.validate
@pytest.mark.parametrize("encoding", ["cp1252", "ascii"])
def test_what_an_encoding_lacks_is_written_otherwise(capsys, encoding):
    """As on Windows and under LANG=C: JSON has escapes, and people get signs that they can read."""

    def said(*words):
        command = [sys.executable, "-m", "quorbit.cli", "protocols", *words]
        environment = {**os.environ, "PYTHONIOENCODING": encoding}
        return subprocess.run(command, env=environment, capture_output=True, cwd=ROOT, check=True).stdout

    assert main(["protocols", "--json"]) == 0
    assert json.loads(said("--json").decode(encoding)) == json.loads(capsys.readouterr().out)
    assert "finality          3delta" in said("pbft").decode(encoding)


@pytest.mark.validate
@pytest.mark.parametrize("words", ["protocols", "--help", *(f"{name} --help" for name in ("run", "sweep", "fuzz"))])
def test_lists_and_help_start_quickly_because_they_import_little(words):
    # A lazy name in a field of a dataclass or a struct is imported with the class, and no linter notices that.
    script = f"""
import sys
from quorbit.cli import main
assert main({words.split()}) == 0
heavy = {{"numpy", "scipy", "skyfield", "sgp4", "pyarrow", "rich.table", "quorbit.scenario"}} & sys.modules.keys()
assert not heavy, heavy
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, cwd=ROOT, check=False)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.validate
def test_the_library_for_tables_is_not_loaded_before_a_run():
    script = "import sys, quorbit.virtual.simulation, quorbit.fuzz.campaign; sys.exit('pyarrow' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script], cwd=ROOT, check=False).returncode == 0


@pytest.mark.validate
def test_a_laboratory_runs_without_what_only_geometry_and_gossip_need(tmp_path):
    script = f"""
import sys
from quorbit.cli import main
laboratory = ["committee.0.on=laboratory", "network.model=fixed", "network.delay_ms=50", "duration_s=1"]
assert main(["run", "smoke", "--out", {str(tmp_path / "run")!r}, "--set", *laboratory]) == 0
heavy = {{"scipy", "networkx", "skyfield"}} & sys.modules.keys()
assert not heavy, heavy
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, cwd=ROOT, check=False)
    assert done.returncode == 0, done.stderr


def test_the_scenario_schema_explains_every_key_of_every_table(capsys):
    assert main(["schema", "scenario"]) == 0
    schema = json.loads(capsys.readouterr().out)
    tables = {name: table for name, table in schema["$defs"].items() if "properties" in table}
    assert {"Walker", "Elements"} & tables.keys() == {"Elements"}
    assert {"WalkerDelta", "WalkerStar", "Network", "CommitteeTable", "Fault", "GroundStationTable"} <= tables.keys()
    assert schema["additionalProperties"] is False
    assert all(table["description"] for table in tables.values())
    assert "null" not in json.dumps(schema), "TOML has no such value"
    inclination = tables["WalkerDelta"]["properties"]["inclination_deg"]["anyOf"][0]
    assert (inclination["minimum"], inclination["maximum"]) == (0, 180)


@pytest.mark.validate
def test_a_closed_pipe_is_no_error():
    reader, writer = os.pipe()
    os.close(reader)
    command = [sys.executable, "-m", "quorbit.cli", "schema", "scenario"]
    done = subprocess.run(command, stdout=writer, stderr=subprocess.PIPE, cwd=ROOT, check=False)
    os.close(writer)
    assert (done.returncode, done.stderr) == (141, b"")


@pytest.mark.validate
@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs a device that is always full")
def test_a_full_disk_behind_the_output_is_a_sentence():
    command = [sys.executable, "-m", "quorbit.cli", "schema", "scenario"]
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, cwd=ROOT, check=False)
    assert done.returncode == 2
    assert done.stderr == b"quorbit: the output cannot be written: No space left on device\n"


# -- runs -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("partial", "ok", "invalid", "code"),
    [
        (False, True, None, 0),
        (False, False, None, 1),
        (True, True, None, 130),
        (True, False, None, 130),
        (False, True, "late", 3),
        (False, False, "late", 1),
        (True, True, "late", 130),
    ],
)
def test_the_exit_code_of_a_run(partial, ok, invalid, code):
    assert exit_code(partial=partial, ok=ok, invalid=invalid) == code


def node_status(replica, **known):
    return NodeStatus(replica, f"sat/s1/00/0{replica}", **known)


def test_nodes_are_a_table_with_a_row_for_each():
    now = time.monotonic()
    nodes = [
        node_status(0),
        node_status(1, ready=True, up=True, view=12, height=9, deliveries=1234, lateness_ms=0.5, heard_s=now, pid=4711),
        node_status(2, ready=True, up=False, heard_s=now, restarts=2),
        node_status(3, ready=True, up=True, heard_s=now - 60),
    ]
    out = StringIO()
    Console(file=out, width=80).print(nodes_table(NodesProgress(3.25, 60, nodes)))
    title, header, *rows = out.getvalue().splitlines()
    assert title.strip() == "3.2 / 60 s"
    assert header.split("  ")[0].strip() == "node"
    assert "late p99, ms" in header
    assert [row.split() for row in rows] == [
        ["0", "sat/s1/00/00", "starting", "0", "0", "0", "0.00", "0"],
        ["1", "4711", "sat/s1/00/01", "up", "12", "9", "1,234", "0.50", "0"],
        ["2", "sat/s1/00/02", "down", "0", "0", "0", "0.00", "2"],
        ["3", "sat/s1/00/03", "silent", "0", "0", "0", "0.00", "0"],
    ]
    out.truncate(0)
    Console(file=out, width=100).print(nodes_table(NodesProgress(-1, 60, nodes)))
    assert "3 of 4 nodes ready" in out.getvalue()


def test_there_is_no_eta_before_the_run_has_moved():
    progress: Any = SimpleNamespace(
        virtual_s=0.0, duration_s=2.5, blocks=0, deliveries=0, wall_s=0.2, counted=None, samples=None
    )
    assert progress_text(progress) == "0.0 / 2.5 s   0 blocks   0 deliveries/s"


def test_a_run_prints_a_table_and_leaves_its_artefacts(capsys, tiny, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert main(["run", tiny, "--seed", "5"]) == 0
    out, err = capsys.readouterr()
    assert "hotstuff" in out
    (folder,) = (tmp_path / "runs").glob("tiny-seed5-*")
    stored, page, last = err.splitlines()
    assert stored == f"artefacts in runs/{folder.name}"
    assert page == f"as a page: quorbit report runs/{folder.name}"
    assert last == f"which assumptions decide it: quorbit sweep {tiny} --sensitivity --set seed=5"
    written = sorted(path.name for path in folder.iterdir())
    assert written == [
        ".quorbit-files.json",
        "arrivals.parquet",
        "blocks.parquet",
        "events.parquet",
        "latency_windows.parquet",
        "links.parquet",
        "loads.parquet",
        "messages.parquet",
        "records.parquet",
        "replicas.parquet",
        "result.json",
        "scenario.toml",
        "transactions.parquet",
        "values.parquet",
    ]


def test_json_is_the_result_and_nothing_else_and_overrides_count(capsys, tiny, tmp_path):
    zero_load = ["compute.sign_us=0", "compute.verify_us=0", "workload.transactions_per_s=0"]
    out = ["--json", "--out", str(tmp_path / "out")]
    assert main(["run", tiny, *out, "--set", "network.delay_ms=50", *zero_load]) == 0
    result = json.loads(capsys.readouterr().out)
    assert result == json.loads((tmp_path / "out/result.json").read_text())
    assert result["scenario"]["network"]["delay_ms"] == 50
    assert result["consensus"]["finality_ms"]["p50"] == 350


def test_a_failed_check_is_exit_code_1(capsys, tiny, tmp_path):
    arguments = ["run", tiny, "--out", str(tmp_path / "out"), "--set", "expect.progress=false"]
    assert main(arguments) == 1
    assert json.loads((tmp_path / "out/result.json").read_text())["safety"]["ok"] is False


@pytest.mark.validate
def test_ctrl_c_leaves_a_partial_result_and_exit_code_130(tiny, tmp_path):
    script = f"""
import os, signal
from quorbit import simulate
from quorbit.cli import main
from quorbit.commands import progress

def interrupt(self, state):
    if state.virtual_s > 100:
        os.kill(os.getpid(), signal.SIGINT)

progress.ProgressLine.__call__ = interrupt
import sys
sys.stderr.isatty = lambda: True
sys.exit(main(["run", {tiny!r}, "--set", "duration_s=100000", "--out", {str(tmp_path / "out")!r}, "--json"]))
"""
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    done = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=False, env=environment, timeout=600
    )
    assert done.returncode == 130, done.stderr
    result = json.loads((tmp_path / "out/result.json").read_text())
    assert result["partial"] is True
    assert 100 < result["engine"]["virtual_s"] < 100_000


def test_the_delays_of_a_sky_can_be_replayed_as_a_matrix(capsys, tmp_path):
    delays = tmp_path / "delays.csv"
    assert main(["sky", SMOKE, "--at", "0", "60", "--delays", str(delays), "--json"]) == 0
    survey = json.loads(capsys.readouterr().out)
    assert survey["satellites"] == 66
    assert len(survey["delays"]) == 2 * 4 * 3
    first = survey["delays"][0]
    assert first["path"].split()[0] == first["source"] == "sat/star/00/04"
    assert len(first["path"].split()) == first["hops"] + 1
    matrix = read_delays(delays)
    assert list(matrix.labels) == list(dict.fromkeys(row["source"] for row in survey["delays"]))
    assert matrix.delay_ns[0, 1] == round(first["one_way_ms"] * 1e6)


def test_a_sky_is_tables_for_people(capsys, tmp_path):
    assert main(["sky", SMOKE]) == 0
    out = capsys.readouterr().out
    assert "satellites       66" in out
    assert "walker_star" in out
    assert "…" not in out
    assert main(["sky", SMOKE, "--delays", str(tmp_path / "none" / "delays.csv")]) == 2
    assert "delays.csv: cannot be written: No such file or directory" in capsys.readouterr().err


def test_bound_prints_a_table_or_json(capsys, tiny):
    assert main(["bound", tiny]) == 0
    assert "700" in capsys.readouterr().out
    assert main(["bound", tiny, "--json"]) == 0
    assert json.loads(capsys.readouterr().out)


def test_delays_between_places_that_are_no_members(capsys, tmp_path):
    delays = tmp_path / "delays.csv"
    names = ["sat/star/00/00", "sat/star/01/01"]
    assert main(["sky", SMOKE, "--between", *names, "--delays", str(delays)]) == 0
    assert sorted(read_delays(delays).labels) == names
    capsys.readouterr()
    assert main(["sky", SMOKE, "--between", *names, "--json"]) == 0
    shown = json.loads(capsys.readouterr().out)
    assert shown["routes"][0]["routes"] == 2, "the summary is about these places too, not about the members"
    assert shown["routes"][0]["max_ms"] == max(row["one_way_ms"] for row in shown["delays"] if row["at_s"] == 0)


UNUSED_BY_SMOKE = (
    "quorbit.analysis.committee_exposure",
    "quorbit.bounds.reorg_theory",
    "quorbit.checks.epoch_router",
    "quorbit.checks.fetched_bytes",
    "quorbit.consensus.epochs.assembly",
    "quorbit.emulate",
    "quorbit.fuzz",
    "quorbit.launch",
    "quorbit.network.space.elements",
    "quorbit.node.external.protocol",
    "quorbit.node.process",
    "quorbit.report.figures",
    "quorbit.report.page",
    "quorbit.study",
    "quorbit.virtual.batched_mining",
    "quorbit.virtual.batched_votes",
    *("asyncio", "matplotlib", "multiprocessing", "networkx", "scipy", "sqlite3"),
)


@pytest.mark.validate
def test_smoke_imports_no_feature_that_it_does_not_use(tmp_path):
    script = "import sys; from quorbit.cli import main; assert main(sys.argv[1:]) == 0; print(*sys.modules)"
    command = [sys.executable, "-c", script, "run", "smoke", "--out", str(tmp_path / "run")]
    imported = subprocess.run(command, capture_output=True, text=True, cwd=ROOT, check=True).stdout.split()
    assert "quorbit.consensus.protocols.pbft" in imported
    assert [name for name in UNUSED_BY_SMOKE if name in imported] == []
    assert [name for name in UNUSED_BY_SMOKE if name.startswith("quorbit.") and not find_spec(name)] == []


@pytest.mark.validate
def test_a_file_that_a_users_protocol_leaves_open_is_flushed_at_the_end(tmp_path):
    (tmp_path / "logging_pbft.py").write_text(
        "from quorbit.consensus.protocols.pbft import Pbft\n"
        "class Logging(Pbft):\n"
        "    log = open('log.txt', 'w')\n"
        "    log.write('kept')\n"
    )
    sets = ["--set", "consensus.protocol=logging_pbft:Logging", "duration_s=1"]
    subprocess.run([sys.executable, "-m", "quorbit", "run", "smoke", *sets], cwd=tmp_path, check=True)
    assert (tmp_path / "log.txt").read_text() == "kept"
