"""Following the command or setting that an error advises leads to a run that works."""

import ast
import os
import re
import shlex
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

import quorbit
from quorbit import ScenarioError, load_scenario
from quorbit.cli import main
from quorbit.consensus.pace import pace_of
from quorbit.world.build import build_world, world_for
from tests.study.in_process import in_this_process

LAB = """
duration_s = 0.3
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 10 }
compute = { signatures = "modelled" }
workload = { transactions_per_s = 1000, block_max_bytes = 500 }
"""
FILES = {
    "lab.toml": LAB,
    "programs.toml": LAB + "[[program]]\ncommand = ['sleep', '1']\n",
    "traced.toml": LAB + "[[client]]\nat = 'lab/0'\ntrace = 'trace.csv'\n",
    "pools.toml": "chain = 'bitcoin'\nground_stations = ['Lima', 'Perth']\nnetwork.terrestrial = 'rtts.csv'\n"
    "committee = [{ name = 'producers', select = 'all' }]\n",
    "rtts.csv": "source,target,rtt_ms\nLima,Perth,300\n",
    "trace.csv": "at_s\n0.1\n",
    "elements.toml": "duration_s = 0.1\ncommittee = [{ on = 's1', count = 1 }]\n[[shell]]\npattern = 'elements'\n"
    "[consensus]\nprotocol = 'longest_chain'\n[expect]\nprogress = false\n",
}
ADVISING = {
    "study/saturation/curves.py": "sweep traced.toml --saturate --repeat 1",
    "study/plan.py": "sweep programs.toml --repeat 1",
    "scenario/validation/key_validation.py": "run elements.toml",
    "scenario/merge/conflicts.py": "run pools.toml",
}
"""For each module that has an error with `--set`, a command that gets this error."""
ELSEWHERE = {
    *(
        "scenario/merge/protocol_swap.py",
        "diagnosis/stall_warnings.py",
        "study/worlds/network_variants.py",
        "world/bookings.py",
    ),  # below
    "diagnosis/timeout_advice.py",  # test_timeout_advice.py follows its advice
    "diagnosis/shared_endpoints.py",  # test_shared_endpoints.py follows its advice
    "report/answer/limit_sentences.py",  # test_named_limits.py runs its option
    "launch/nodes_result.py",  # the time scale that it advises depends on the machine
    *("study/worlds/orbit_study.py", "study/worlds/notes.py"),  # test_orbit_study.py follows their advice
    "scenario/checks/committee.py",  # test_merge.py follows its advice
    "diagnosis/stop_causes.py",  # the tests of outcomes run for the advised `needed_s`
    "study/verdict/transports.py",  # test_default_network.py follows its advice
    "study/verdict/caveats.py",  # it repeats that advice
    "diagnosis/run_length.py",  # test_block_counts.py follows its advice
    "report/answer/chain_sentences.py",  # test_advice_and_blame.py follows its advice
    "commands/study.py",  # test_placements.py runs its command
    "commands/repeated_options.py",  # test_repeated_options.py gives both tables in one list
    *("commands/study_runner.py", "study/design/shared_clock.py"),  # test_on_nodes.py follows their advice
    "commands/forecasts.py",  # test_cost_forecast.py follows its advice
    *(
        "study/design/study_options.py",
        "study/sensitivity/changes.py",
        "study/output/tables.py",
        "scenario/overrides.py",
        "scenario/merge/kept_input.py",
        "cli.py",
        "commands/options.py",
    ),  # no errors
    "commands/study_run.py",  # it only names the option that it refuses
}
PRINTING = {
    "commands/run.py": ("run lab.toml --set seed=5", "err", "--repeat 1", 0),
    "commands/scenarios.py": (
        "scenarios --copy starlink_elements",
        "out",
        "duration_s=0.1 committee.0.count=1 consensus.protocol=longest_chain expect.progress=false",
        0,
    ),
    "commands/sky_domains.py": ("sky smoke --domains --set duration_s=2", "out", "", 1),
    "commands/sky.py": None,  # it adds the user's settings to the command above
}
"""For each module that prints a command with `--set`: a command that prints it and on which stream, options that
make the advised command quick, and its exit code."""


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)
    for name, text in FILES.items():
        Path(name).write_text(text)


@pytest.mark.validate
def test_no_advice_of_a_setting_is_left_out():
    root, found = Path(quorbit.__file__).parent, set()
    for file in (Path(at, name) for at, _, names in os.walk(root, followlinks=True) for name in names):
        if file.suffix == ".py" and "--set" in (text := file.read_text("utf-8")):
            nodes = list(ast.walk(ast.parse(text)))
            docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
            if any(isinstance(each, ast.Constant) and "--set" in str(each.value) for each in set(nodes) - docstrings):
                found.add(file.relative_to(root).as_posix())
    assert found - ELSEWHERE == ADVISING.keys() | PRINTING.keys()


@pytest.mark.validate
@pytest.mark.parametrize("command", ADVISING.values())
@pytest.mark.ci_cases("run *", "sweep programs.toml *")
def test_an_advised_setting_makes_the_command_work(command, capsys, scattered_file):
    assert main(command.split()) == 2
    advice = re.search(r"--set .*", capsys.readouterr().err)[0]
    advice = advice.replace("NAME", "pbft").replace("PATH", shlex.quote(str(scattered_file)))
    assert main([*command.split(), *shlex.split(advice)]) == 0


@pytest.mark.validate
@pytest.mark.parametrize(("command", "stream", "quick", "code"), [each for each in PRINTING.values() if each])
def test_a_printed_command_does_what_it_promises(command, stream, quick, code, capsys, scattered_file):
    assert main(command.split()) == 0
    advice = re.findall(r"quorbit (.*--set .*)", getattr(capsys.readouterr(), stream))[-1]
    assert main([*shlex.split(advice.replace("PATH", shlex.quote(str(scattered_file)))), *quick.split()]) == code


def test_a_study_given_to_run_names_the_command_that_takes_it(capsys, monkeypatch):
    assert main(["run", "who_leads"]) == 2
    planned = []
    monkeypatch.setattr("quorbit.commands.study.run_planned_study", lambda plan, _: planned.append(plan.name) or 0)
    assert main(re.search(r": quorbit (.*)", capsys.readouterr().err)[1].split()) == 0
    assert planned == ["who_leads"]


@pytest.mark.parametrize(
    ("example", "mistake", "table"),
    [
        ("smoke", ["compute.verification=published"], "compute"),
        ("smoke", ["fault.0.target=all", "fault.0.kind=eclipse"], "fault.0"),
        ("smoke", ["fault.0.target=all", "fault.0.kind=saa"], "fault.0"),
        ("smoke", ["fault.0.target=all", "fault.0.kind=plane_loss", "shell.0.name=s1", "committee.0.on=s1"], "fault.0"),
        ("smoke", ["network.model=links", "network.dissemination=flood", "network.transport.kind=tcp"], "network"),
    ],
)
def test_an_advised_key_makes_the_scenario_load(example, mistake, table):
    with pytest.raises(ScenarioError) as raised:
        load_scenario(example, mistake)
    remedy = re.split(r"; |: write ", raised.value.problems[0])[-1]
    advice = [f"{table}.{key}={value}" for key, value in re.findall(r'(\w+) = ("[^"]+")', remedy)]
    assert advice
    load_scenario(example, [*mistake, *advice])


PACED = LAB + "consensus = { protocol = 'pbft', parameters = { block_interval_ms = 10, window = 2 } }\n"


def advised(text):
    """The settings that each line of `text` advises."""
    return [shlex.split(each) for each in re.findall(r"(?m)(?:add|try|one:) (--set .*?)(?: \(see .*)?$", text)]


def test_each_advice_after_a_swap_to_the_longest_chain_gives_a_result(capsys):
    Path("paced.toml").write_text(PACED)
    command = ["run", "paced.toml", "--set", "consensus.protocol=longest_chain"]
    assert main(command) == 1
    err = capsys.readouterr().err
    assert "consensus.parameters.window is not used: it is for pbft, not longest_chain\n" in err
    assert "a run of 0.3 s is too short for a block every 2 s and 6 confirmations" in err
    assert advised(err) == [["--set", "consensus.parameters.block_interval_s=0.01"], ["--set", "duration_s=240"]]
    for advice in advised(err):
        assert main([*command, *advice, "workload.transactions_per_s=0"]) == 0
        assert "too short for" not in capsys.readouterr().err


@pytest.mark.validate
@pytest.mark.parametrize(
    "command",
    [
        "run orbit_pbft --set consensus.protocol=longest_chain",
        "run orbit_forks --set consensus.protocol=pbft duration_s=2",
        "sweep orbit_pbft --vary consensus.protocol=pbft,longest_chain --repeat 1",
    ],
)
def test_the_first_examples_take_another_protocol_at_the_same_interval(command, capsys):
    assert main(command.split()) in (0, 1)
    advice = advised(capsys.readouterr().err)[0]
    assert advice[1].startswith("consensus.parameters.block_interval_")
    assert main([*command.split(), *advice]) == 0
    assert "nothing was committed" not in "".join(capsys.readouterr())


@pytest.mark.parametrize("value", [None, "auto", float("inf")])
def test_a_block_interval_that_is_no_finite_number_gives_no_advice(value, monkeypatch):
    parameters = SimpleNamespace(block_interval_ms=value, confirmations=value)
    monkeypatch.setattr("quorbit.world.run_settings.pace_of", lambda protocol, _, ms: pace_of(protocol, parameters, ms))
    result = quorbit.simulate(load_scenario("lab.toml", ["duration_s=0.001"]))
    assert result.consensus.committed_blocks == 0
    assert not any("too short for a block" in each for each in result.warnings)


@pytest.mark.validate
def test_a_run_too_short_for_its_chain_of_votes_says_so(capsys):
    command = ["run", "lab.toml", "--set", "consensus.parameters.block_interval_ms=200"]
    assert main(command) == 1
    assert main([*command, *advised(capsys.readouterr().err)[0]]) == 0


@pytest.mark.parametrize(
    ("old", "settings", "left"),
    [
        ("pbft", "consensus.protocol=raft", {"block_interval_ms": 10, "window": 2}),
        ("pbft", "consensus.protocol=simplex", {"block_interval_ms": 10}),
        ("gone:Mine", "consensus.protocol=simplex", {"block_interval_ms": 10}),
        ("pbft", "consensus.protocol=raft consensus.parameters.prevote=false consensus.protocol=longest_chain", {}),
        ("pbft", "consensus.parameters.windw=2 consensus.protocol=simplex", "windw"),
        ("pbft", "consensus.parameters.confirmations=2 consensus.protocol=simplex", "confirmations"),
        ("pbft", "consensus.protocol=simplex consensus.parameters.window=2", "window"),
        ("pbft", "consensus.protocol=simplex consensus.parameters={window=2}", "window"),
        ("hotstuff", "consensus.protocol=simplex", "window"),
        ("simplex", "seed=2", "window"),
    ],
)
def test_only_the_parameters_of_a_replaced_protocol_are_left_out(old, settings, left):
    Path("paced.toml").write_text(PACED.replace("pbft", old))
    if isinstance(left, str):
        with pytest.raises(ScenarioError, match=f"{left}.*: unknown parameter"):
            load_scenario("paced.toml", settings.split())
    else:
        assert load_scenario("paced.toml", settings.split()).consensus.parameters == left


def test_a_study_warns_of_its_own_unused_parameters_and_not_of_an_earlier_study(capsys):
    Path("paced.toml").write_text(PACED)
    command = ["sweep", "paced.toml", "--repeat", "1", "--set", "consensus.protocol=simplex"]
    for more, warned in (([], True), (["consensus.parameters={block_interval_ms=10}"], False)):
        assert main([*command, *more]) == 0
        assert ("window is not used" in capsys.readouterr().err) == warned


def test_a_shared_world_warns_of_the_parameters_of_its_own_scenario():
    Path("paced.toml").write_text(PACED)
    written, swapped = load_scenario("paced.toml"), load_scenario("paced.toml", ["consensus.protocol=simplex"])
    world = world_for(swapped, build_world(written))
    assert world.warnings == ("consensus.parameters.window is not used: it is for pbft, not simplex",)
    assert world_for(written, world).warnings == ()


@pytest.mark.validate
def test_bookings_that_another_start_has_spoilt_name_the_epoch(capsys):
    scenario = load_scenario("booked_passes")
    Path("booked.toml").write_text(re.sub(r"(?m)^(epoch|delta_ms) = .*\n", "", scenario.toml()))
    later = scenario.start + timedelta(hours=1)
    command = ["run", "booked.toml", "--set", f"start={later.isoformat()}", "duration_s=86400"]
    assert main(command) == 2
    warned, refused = advised(capsys.readouterr().err)
    assert warned == refused == ["--set", "shell.0.epoch=TIME"]
    assert main([*command, refused[1].replace("TIME", scenario.start.isoformat())]) == 0
    assert "booking" not in capsys.readouterr().err


@pytest.mark.validate
@pytest.mark.parametrize("stations", [[], ['ground_stations=["Tokyo", "Seoul", "Beijing", "Shanghai"]']])
def test_worlds_of_a_committee_in_orbit_say_how_to_begin_on_the_ground(stations, capsys):
    command = ["compare", "orbit_pbft", "--worlds", "--repeat", "1", "--set", "duration_s=1", *stations]
    assert main(command) == 2
    assert main([*command, *advised(capsys.readouterr().err)[0]]) == 0


@pytest.mark.parametrize(
    ("typed", "meant", "value"),
    [
        ("altitude", "shell.0.altitude_km", 1200),
        ("altitude_km", "shell.0.altitude_km", 1200),
        ("protocol", "consensus.protocol", "raft"),
        ("count", "committee.0.count", 7),
        ("block_interval_ms", "consensus.parameters.block_interval_ms", 100),
        ("network.kind", "network.transport.kind", "quic"),
        ("network.delta_ms", "consensus.delta_ms", 100),
    ],
)
def test_a_key_without_its_table_or_unit_is_spelt_out(typed, meant, value):
    with pytest.raises(ScenarioError) as raised:
        load_scenario("smoke", [f"{typed}={value}"])
    (problem,) = raised.value.problems
    first = re.search(r"(?:write|are:) ([\w.]+)", problem)[1]
    assert first == meant
    load_scenario("smoke", [f"{meant}={value}"])


def test_a_city_that_is_not_known_lists_the_known_ones_and_the_keys_that_add_it(capsys):
    command = ["sky", "smoke", "--between", "Lisbon", "Auckland"]
    assert main(command) == 2
    err = capsys.readouterr().err
    table, keys, known = re.search(r"add a \[\[(\w+)]] with (.*), or take a known city: (.*) \(", err).groups()
    assert len(known.split(", ")) == 50
    values = zip(re.split(", | and ", keys), ("Lisbon", 38.7, -9.1), strict=True)
    assert main([*command, "--set", *(f"{table}.0.{key}={value}" for key, value in values)]) == 0


@pytest.mark.validate
def test_a_report_of_the_last_run_points_to_a_newer_study(capsys):
    assert main(["run", "lab.toml"]) == main(["sweep", "lab.toml", "--repeat", "1"]) == 0
    run = Path("runs", os.readlink("runs/latest"))
    for age_s, told in ((-10, True), (20, False)):
        os.utime(run / "result.json", (0, os.path.getmtime("studies/lab/study.json") + age_s))
        capsys.readouterr()
        assert main(["report", "--format", "csv"]) == 2
        line = f"takes the last run, {run}; for the latest study: quorbit report studies/lab\n"
        assert (line in capsys.readouterr().err) == told
    assert main(["report", "studies/lab", "--format", "csv"]) == 0


def test_an_example_with_another_protocol_or_committee_loses_its_description():
    def described(name, *settings):
        scenario = load_scenario(name, settings)
        return scenario.title, scenario.question, scenario.expectation

    written, variant = described("orbit_pbft"), "Variant of: PBFT on ten satellites"
    assert described("orbit_pbft", "consensus.protocol=pbft", "committee.count=10", "seed=2") == written
    assert described("orbit_pbft", "consensus.protocol=raft") == (variant, variant, "")
    assert described("orbit_pbft", "committee.count=7", "title=Seven", "question=Why?") == ("Seven", "Why?", "")
    Path("mine.toml").write_text(load_scenario("orbit_pbft").toml())
    assert described("mine.toml", "consensus.protocol=raft") == (variant, variant, "")
