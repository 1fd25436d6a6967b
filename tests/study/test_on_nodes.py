"""Studies on node processes: one clock for all variants, no reuse across buses, and no late run left out."""

import json
import re
from copy import replace
from pathlib import Path

import pytest

from quorbit import load_scenario, load_study, run_study, simulate
from quorbit.cli import main
from quorbit.launch import LaunchError
from quorbit.node.protocol_source import unload_modules
from quorbit.result.model import LatenessPercentiles
from quorbit.study.plan import plan_study
from quorbit.study.runs import node_runs, worker_count
from quorbit.study.runs.sweep import Sweep
from tests.dask_clusters import local_cluster
from tests.study.in_process import in_this_process

LABORATORY = """
duration_s = 0.3
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 20 }
"""
PROTOCOLS = {"consensus.protocol": ["pbft", "hotstuff"]}
SWEEP = ["sweep", "lab.toml", "--vary=consensus.protocol=pbft,hotstuff", "--bus=mqtt"]


@pytest.fixture(autouse=True)
def _laboratory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("lab.toml").write_text(LABORATORY)
    yield
    unload_modules(tmp_path)


class RealTime:
    """Stands in for nodes in real time. A protocol's runs are late below its scale in `needs`."""

    def __init__(self):
        self.needs, self.attempts, self.changes = {}, [], {}

    def __call__(self, scenario, world, options):
        protocol, scale = scenario.consensus.protocol, world.scenario.mqtt.fixed_scale
        self.attempts.append((protocol, scale))
        changes = dict(self.changes.get(len(self.attempts), {}))
        if "error" in changes:
            raise changes["error"]
        result, is_late = simulate(scenario), scale < self.needs.get(protocol, 0)
        lateness = LatenessPercentiles(p50=1.0, p99=6.0 if is_late else 1.0, max=6.0)
        engine = {"time_scale": scale, "lateness_ms": lateness, "invalid": "late" if is_late else None}
        partial = changes.pop("partial", False)
        engine = replace(result.engine, **engine | changes)
        return replace(result, engine=engine, partial=partial)


@pytest.fixture
def real_time(monkeypatch):
    monkeypatch.setattr(node_runs, "simulate_on_nodes", found := RealTime())
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)
    return found


def study(clock="model", **options):
    options = {"vary": PROTOCOLS, "repeat": 1, "out": "study"} | options
    return run_study("lab.toml", set={"mqtt.clock": clock}, bus="mqtt", **options)


def test_no_run_is_reused_for_another_bus_or_clock():
    keys = [
        Sweep.of({"one": load_scenario("lab.toml", settings)}, on_nodes=on_nodes).jobs(1)[0].key
        for settings in (["mqtt.clock=stepped"], ["mqtt.clock=model"], ["mqtt.clock=wall"])
        for on_nodes in (False, True)
    ]
    keys += [Sweep.of({"one": load_scenario("lab.toml")}).jobs(1)[0].key]
    assert len(set(keys)) == len(keys)


def test_the_bus_is_in_the_key_even_where_no_warning_tells_the_runs_apart(monkeypatch):
    monkeypatch.setattr("quorbit.study.runs.sweep.run_key", lambda scenario: "same")
    virtual, nodes = (Sweep.of({"one": load_scenario("lab.toml")}, on_nodes=each).jobs(1)[0] for each in (False, True))
    assert virtual.key != nodes.key


@pytest.mark.parametrize(("settings", "clock"), [((), "stepped"), (("mqtt.time_scale=2",), "model")])
def test_the_clock_is_chosen_as_for_a_single_run(settings, clock):
    plan = plan_study(Path("lab.toml"), {"settings": settings, "vary": ("network.delay_ms=10,20",)}, on_nodes=True)
    assert [job.scenario.mqtt.clock for job in plan.jobs(1)] == [clock, clock]


@pytest.mark.parametrize(
    ("options", "remedy"),
    [
        (["--vary=mqtt.clock=stepped,model"], 'it is stepped in "stepped" and model in "model"; choose one with'),
        (["--set=mqtt.clock=wall", "--set=mqtt.time_scale=auto"], "give all variants the same number"),
        (["--set=mqtt.clock=wall", "--vary=mqtt.time_scale=1,2"], "give all variants the same number"),
        (["--set=mqtt.clock=model", "--set=duration_blocks=5"], "exists in virtual time only"),
        (["--set=mqtt.clock=model", "--scheduler=tcp://127.0.0.1:0"], "would make each other late"),
        (["--clock=wall"], "use --set mqtt.clock=NAME"),
        (["--sensitivity"], "leave out --bus mqtt"),
    ],
)
def test_what_nodes_cannot_compare_is_refused_before_any_run(options, remedy, capsys):
    assert main(["sweep", "lab.toml", "--bus=mqtt", *options]) == 2
    assert remedy in " ".join(capsys.readouterr().err.split())
    assert not Path("studies").exists()


@pytest.mark.parametrize(
    ("refused", "advice", "in_real_time"),
    [
        (("mqtt.clock=wall", "mqtt.time_scale=auto"), "mqtt.time_scale=1", True),
        (("mqtt.clock=model",), "mqtt.clock=stepped", False),
    ],
)
def test_the_advised_settings_are_accepted(refused, advice, in_real_time):
    plan = plan_study(Path("lab.toml"), {"settings": (*refused, advice)}, on_nodes=True)
    assert plan.sweep.in_real_time is in_real_time


def test_compared_scenarios_must_share_a_clock_and_a_known_bus(capsys):
    Path("slow.toml").write_text(f"{LABORATORY}mqtt.time_scale = 2\n")
    assert main(["compare", "lab.toml", "slow.toml", "--bus=mqtt", "--repeat=1"]) == 2
    assert "must share one clock" in capsys.readouterr().err
    assert main(["compare", "lab.toml", "slow.toml", "--bus=nodes"]) == 2
    with pytest.raises(ValueError, match='must be "virtual" or "mqtt"'):
        run_study("lab.toml", bus="nodes")


@pytest.mark.validate
def test_a_late_run_is_repeated_more_slowly_and_the_next_begins_at_that_scale(real_time):
    real_time.needs = {"pbft": 4}
    found = study(repeat=2)
    assert real_time.attempts == [("pbft", 1), ("pbft", 2), ("pbft", 4), ("hotstuff", 1), ("pbft", 4), ("hotstuff", 1)]
    assert "with the model's clock at time scales of 1 to 4." in found.answer
    assert found.table()["caveats"].to_pylist() == ["", ""]
    stored = json.loads(Path("study/study.json").read_text())
    assert stored["nodes"] == {"bus": "mqtt", "clock": "model", "time_scales": [1, 4]}
    study(repeat=3)
    assert real_time.attempts[6:] == [("pbft", 4), ("hotstuff", 1)]


@pytest.mark.parametrize(("clock", "scales"), [("model", [1, 2, 4]), ("wall", [1])])
@pytest.mark.validate
def test_a_run_that_stays_late_counts_with_a_footnote(real_time, clock, scales):
    real_time.needs = {"pbft": 100}
    table = study(clock, repeat=2).table().to_pylist()
    assert real_time.attempts == [*(("pbft", scale) for scale in scales), ("hotstuff", 1)] * 2
    assert all(row["mean"] for row in table)
    assert {row["variant"]: "late messages" in row["caveats"] for row in table} == {"pbft": True, "hotstuff": False}
    assert "late messages" in study(clock, repeat=2).markdown("network.bytes")
    assert len(real_time.attempts) == 2 * (len(scales) + 1)


def test_a_run_that_lacked_the_queues_of_contacts_is_neither_repeated_nor_counted(real_time):
    real_time.changes = {1: {"invalid": "messages must queue"}}
    failed, counted = study().runs.to_pylist()
    assert real_time.attempts == [("pbft", 1), ("hotstuff", 1)]
    assert "messages must queue" in failed["error"]
    assert not counted["error"]


def test_a_late_run_stays_if_its_repetition_fails(real_time):
    real_time.needs, real_time.changes = {"pbft": 2}, {2: {"error": LaunchError("the broker has ended")}}
    assert study().runs.select(["ok", "engine.time_scale"]).to_pydict() == {
        "ok": [True, True],
        "engine.time_scale": [1, 1],
    }


@pytest.mark.validate
def test_a_run_that_lost_a_node_has_a_command_and_is_repeated(real_time, capsys):
    real_time.changes = {1: {"partial": True, "failure": "node 2 has ended"}}
    command = [*SWEEP, "--repeat=1", "--set=mqtt.clock=model", "--workers=2"]
    assert main(command) == 0
    said = " ".join(capsys.readouterr().err.split())
    assert ".toml --bus mqtt" in said
    assert "1 worker is used instead of 2" in said
    assert main(command) == 0
    assert [protocol for protocol, _ in real_time.attempts] == ["pbft", "hotstuff", "pbft"]


def test_ctrl_c_in_a_run_stops_the_study_and_leaves_no_row(real_time):
    real_time.changes = {2: {"partial": True}}
    with pytest.raises(KeyboardInterrupt):
        study()
    assert Path("study/runs.jsonl").read_text().count('"digest"') == 1


@pytest.mark.parametrize(("clock", "sizes"), [("model", [1, 1, 1, 1]), ("stepped", [4])])
@pytest.mark.validate
def test_only_runs_in_real_time_are_made_one_at_a_time(real_time, monkeypatch, clock, sizes):
    given = []

    def execute(groups, file, workers=None):
        given.append(sum(map(len, groups)))
        return in_this_process(groups, file)

    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", execute)
    monkeypatch.setattr(node_runs, "simulate_stepped", lambda world, *_, **__: simulate(world.scenario))
    assert main([*SWEEP, "--repeat=2", f"--set=mqtt.clock={clock}", "--workers=2"]) == 0
    assert given == sizes


def test_the_nodes_of_parallel_runs_must_fit_into_the_memory(monkeypatch):
    monkeypatch.delenv("QUORBIT_LIMITS", raising=False)
    monkeypatch.setattr(worker_count, "shared_free_bytes", lambda: 700e6)
    counts = []
    for on_nodes in (False, True):
        groups = [Sweep.of({"one": load_scenario("lab.toml")}, on_nodes=on_nodes).jobs(n) for n in range(1, 5)]
        counts.append(worker_count.PoolSizer(groups, 4).count(groups))
    assert counts == [4, 2]


@pytest.mark.validate
def test_a_run_in_real_time_is_repeated_at_its_own_scale(real_time, capsys):
    real_time.needs = {"pbft": 2}
    study()
    assert main(["run", "study", "--variant=pbft", "--out=again"]) == 0
    assert "add --bus mqtt" in " ".join(capsys.readouterr().err.split())
    assert load_scenario("again/scenario.toml").mqtt.time_scale == 2


def digests(folder):
    return load_study(folder).runs["digest"].to_pylist()


@pytest.mark.validate
def test_a_stepped_study_has_the_runs_of_virtual_time_and_resumes(capsys):
    crash = "--set=fault=[{kind='crash', target='replica/3', window_s=[0.1, 0.2]}]"
    command = [*SWEEP, "--repeat=1", "--workers=2", crash]
    assert main(command) == 0
    assert "on node processes over MQTT, with the stepped clock" in capsys.readouterr().out
    assert load_study("studies/lab-mqtt").runs["engine.node_deaths"].to_pylist() == [1, 1]
    assert main(command) == 0
    assert "reused 2 of 2 runs" in capsys.readouterr().err
    assert main([each for each in command if each != "--bus=mqtt"]) == 0
    assert digests("studies/lab") == digests("studies/lab-mqtt")
    assert main(["plot", "studies/lab-mqtt"]) == main(["report", "studies/lab-mqtt"]) == 0
    assert "--repetition 1 --bus mqtt" in re.sub(r"<.*?>", "", Path("studies/lab-mqtt/report.html").read_text())
    assert main(["run", "studies/lab-mqtt", "--variant=hotstuff", "--bus=mqtt"]) == 0
    assert "this is the study's run" in capsys.readouterr().err


@pytest.mark.validate
def test_a_clusters_worker_starts_the_stepped_nodes_of_its_runs():
    Path("own_on_nodes.py").write_text("from quorbit.consensus.protocols.pbft import Pbft\nclass Own(Pbft): pass\n")
    command = ["sweep", "lab.toml", "--vary=consensus.protocol=own_on_nodes:Own,hotstuff", "--repeat=1"]
    with local_cluster(n_workers=1, threads_per_worker=1) as cluster:
        assert main([*command, "--bus=mqtt", f"--scheduler={cluster.scheduler_address}"]) == 0
    assert main(command) == 0
    assert digests("studies/lab") == digests("studies/lab-mqtt")
    assert load_study("studies/lab-mqtt").runs["engine.processes"].to_pylist() == [4, 4]
