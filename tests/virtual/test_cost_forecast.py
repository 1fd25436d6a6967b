"""A long run forecasts its time and memory from its own pace, and stops only when its memory is at the limit."""

import json
import shlex
import signal
import sys
from collections import Counter
from dataclasses import replace
from io import StringIO
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from quorbit import load_scenario, load_study, make_scenario, simulate
from quorbit.cli import main
from quorbit.commands.forecasts import RunForecast, StudyForecast, advise_cheaper_study
from quorbit.commands.progress import ProgressLine
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import OUT_OF_MEMORY, run_jobs
from quorbit.study.runs.run_costs import RunCost, costs_file, read_costs
from quorbit.study.runs.sweep import Rows, Sweep
from quorbit.virtual import cost_meter
from quorbit.virtual.cost_advice import advise_standing_still, rough_duration, short_runs
from quorbit.virtual.cost_meter import Cost, CostMeter, Deferred, Memory
from quorbit.virtual.cost_profile import PARTS, ROUTES, CostProfile, describe_cause
from quorbit.virtual.event_loop import Progress

TRANSPORT = next(part for part in PARTS if part.key == "network.transport.kind")
GB = 1e9
LABORATORY = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed", "delay_ms": 5}}


def follow(steps, memory, duration_s=1000, environment=None, **known):
    """Play (wall time, virtual time, blocks) steps to a meter, and yield it after each."""
    now = (0.0, 0.0, 0)
    meter = CostMeter(duration_s, lambda: now[0], lambda: memory(*now[:2]), environment or {}, **known)
    for now in steps:
        meter.update(*now[1:])
        yield now[0], meter


def steady(wall_s, virtual_s):
    return Memory(0.1 * GB + virtual_s * 1e6, 10 * GB)


def first_forecast(steps, memory, **known):
    return next((wall_s, meter.forecast) for wall_s, meter in follow(steps, memory, **known) if meter.forecast)


def test_a_slow_start_and_a_cache_that_fills_are_not_extrapolated():
    steps = ((1.5 + step / 8, step / 16, step) for step in count(1))
    at_s, cost = first_forecast(steps, lambda wall, virtual: Memory(min(wall, 3) * 0.1 * GB + virtual * 1e6, 10 * GB))
    assert at_s == 5
    assert (cost.wall_s, cost.memory_bytes) == pytest.approx((2000, 1.3 * GB), rel=0.25)


def test_bursts_of_work_are_averaged():
    """Each block takes 4 s of work within 10 ms of virtual time, and one block comes every second."""
    steps = ((step / 4, step // 16 + step % 16 / 1600, 1 + step // 16) for step in count(1))
    at_s, cost = first_forecast(steps, steady)
    assert at_s == 20
    assert (cost.wall_s, cost.memory_bytes) == pytest.approx((4000, 1.1 * GB), rel=0.01)


@pytest.mark.parametrize(("wall_s", "told"), [(2, "10 s"), (12, "10 s"), (38, "40 s"), (50, "1 min"), (200, "3 min")])
def test_a_short_run_is_not_said_to_take_a_minute(wall_s, told):
    assert rough_duration(wall_s) == told


def test_mined_blocks_that_come_early_do_not_multiply_the_forecast():
    """Three of ten blocks are found within the first 9 of 150 s, and each takes 7 s of work."""
    steps = ((7 * block, 3 * block, block) for block in count(1))
    _, cost = first_forecast(steps, steady, duration_s=150, block_s=15, is_mined=True)
    assert cost.wall_s == pytest.approx(7 * (3 + 141 / 15))


def test_work_that_an_engine_leaves_to_the_end_is_forecast_too():
    steps = ((step / 8, step, step, Deferred(step / 2, step * 4e6)) for step in count(1))
    _, cost = first_forecast(steps, steady)
    assert (cost.wall_s, cost.memory_bytes) == pytest.approx((625, 5.1 * GB))


def test_a_run_without_blocks_gets_a_forecast_too():
    at_s, cost = first_forecast(((step, step / 10, 0) for step in count(1)), steady)
    assert (at_s, cost.wall_s) == (61, pytest.approx(10_000))


@pytest.mark.parametrize(
    ("others_take", "environment", "full_at"),
    [(0, {}, 9), (1, {}, 5), (0, {"QUORBIT_LIMITS": "off"}, None)],
    ids=["alone", "beside another run", "lifted"],
)
def test_only_measured_memory_stops_a_run(others_take, environment, full_at):
    def memory(wall_s, virtual_s):
        return Memory((1 + wall_s) * GB, (10 - wall_s - others_take * wall_s) * GB)

    meters = follow(((step, step, step) for step in range(1, 10)), memory, environment=environment)
    assert next((wall_s for wall_s, meter in meters if meter.full), None) == full_at


def test_a_small_run_is_not_stopped_for_the_memory_of_others():
    meters = follow([(1, 1, 1)], lambda wall_s, _: Memory(GB + wall_s * 1e6, 0.05 * GB if wall_s else 10 * GB))
    assert not next(meters)[1].full


def test_address_space_is_kept_for_the_library_that_stores_the_result(monkeypatch):
    monkeypatch.setattr(cost_meter, "free_bytes", lambda mapped_bytes: 1000 * GB - mapped_bytes)
    monkeypatch.setitem(sys.modules, "pyarrow", sys.modules.get("pyarrow"))
    loaded = cost_meter.read_memory().free
    monkeypatch.delitem(sys.modules, "pyarrow")
    assert loaded - cost_meter.read_memory().free > 0.1 * GB


@pytest.fixture
def each_slice(monkeypatch):
    """Let the meter sample after each few events, and settle at once."""
    monkeypatch.setattr("quorbit.virtual.event_loop._SLICE", 50)
    monkeypatch.setattr(cost_meter, "SAMPLE_S", 0)
    monkeypatch.setattr(cost_meter, "_SETTLED", ((0, 6), (1e9, 1)))


@pytest.fixture
def leaking(each_slice, monkeypatch, tmp_path):
    readings = count()
    monkeypatch.setattr(cost_meter, "read_memory", lambda: Memory(next(readings) * GB / 10, GB))
    monkeypatch.chdir(tmp_path)


def test_a_run_at_the_limit_stores_a_partial_result(leaking, capsys):
    assert main(["run", "smoke", "--set", "duration_s=600", "--out", "out"]) == 1
    said = capsys.readouterr().err
    assert "but will be stopped at the limit of 0.8 GB" in said
    assert "GB reached 80 % of the free memory; shorten duration_s; QUORBIT_LIMITS=off lifts" in said
    stored = json.loads(Path("out/result.json").read_text())
    assert stored["partial"]
    assert stored["engine"]["out_of_memory"]
    assert 0 < stored["engine"]["virtual_s"] < 600


def test_batched_mining_stops_at_the_limit_too(leaking):
    mining = {"protocol": "longest_chain", "parameters": {"block_interval_s": 1}}
    result = simulate(make_scenario(LABORATORY | {"consensus": mining, "duration_s": 5000}))
    assert (result.engine.name, result.partial, result.engine.out_of_memory) == ("batched_mining", True, True)


def test_batched_mining_stops_while_there_is_still_room_for_its_replay(each_slice, monkeypatch):
    """The memory stays the same during mining, and only the replay of the arrivals would exceed it."""
    monkeypatch.setattr(cost_meter, "read_memory", lambda: Memory(GB, 1e5))
    mining = {"protocol": "longest_chain", "parameters": {"block_interval_s": 1}}
    result = simulate(make_scenario(LABORATORY | {"consensus": mining, "duration_s": 5000}))
    assert (result.engine.name, result.engine.out_of_memory) == ("batched_mining", True)
    assert 100 < result.engine.virtual_s < 250


def test_a_study_counts_such_a_run_as_not_finished_and_tries_it_again(leaking):
    jobs, file = Sweep.of({"long": load_scenario("smoke", ["duration_s=600"])}).jobs(1), Path("runs.jsonl")
    (row,) = run_jobs(jobs, file)
    assert (row.ok, row.error, row.numbers) == (False, OUT_OF_MEMORY, {})
    assert jobs[0].key not in Rows(file)
    assert read_costs(file)["long"].memory_bytes > GB


@pytest.mark.validate
def test_a_forecast_only_warns_and_offers_short_runs(each_slice, monkeypatch, tmp_path, capsys):
    monkeypatch.setattr("quorbit.commands.forecasts.LONG_S", 0)
    monkeypatch.setattr("quorbit.commands.forecasts.AGAIN", 1e9)
    monkeypatch.setattr("quorbit.virtual.cost_advice._SHORT_RUN_BLOCKS", 3)
    assert main(["run", "smoke", "--set", "duration_s=40", "--out", str(tmp_path)]) == 0
    said = capsys.readouterr().err
    assert said.count("this run will take") == 1
    line = said.partition("of CPU time), but no tail or rare event:\n")[2].splitlines()[0]
    assert line.startswith("    quorbit sweep smoke --set duration_s=")
    assert "--over start,chance" in line, "the committee stays"
    offered = line.partition("quorbit sweep ")[2].split()
    assert main(["sweep", *offered[:-1], "2", "--workers", "1", "--out", str(tmp_path / "study")]) == 0


@pytest.mark.validate
def test_an_advised_duration_names_its_cost_and_decides_the_run(monkeypatch, tmp_path, capsys):
    monkeypatch.setattr("quorbit.commands.forecasts.LONG_S", 0)
    settings = ["consensus.protocol=longest_chain", "consensus.parameters={block_interval_s=1,confirmations=12}"]
    command = ["run", "smoke", "--out", str(tmp_path), "--set", *settings]
    main([*command, "duration_s=8"])
    assert "--set duration_s=240 makes a long run (about " in capsys.readouterr().err
    assert main([*command, "duration_s=240"]) == 0
    assert "makes a long run" not in capsys.readouterr().err


def test_short_runs_are_not_offered_where_they_ask_another_question():
    tables = LABORATORY | {"duration_s": 600, "consensus": {"protocol": "pbft"}}
    assert short_runs(make_scenario(tables), 0.1)[:2] == (
        ["--set", "duration_s=2", "--over", "chance", "--repeat", "10"],
        1 / 30,
    )
    assert short_runs(make_scenario(tables), 10) is None
    assert short_runs(make_scenario(tables | {"fault": [{"kind": "crash", "target": "replica/0"}]}), 0.1) is None


@pytest.mark.parametrize("burst_s", [8, 25, 70, 150])
def test_every_forecast_of_long_bursts_is_within_a_factor_of_three(burst_s):
    """Each of eight blocks takes `burst_s` of work in the first 2 % of its interval."""
    steps = (
        (step, 5 * (step // burst_s) + step % burst_s / burst_s / 10, 1 + step // burst_s)
        for step in range(1, 8 * burst_s)
    )
    ratios = [
        meter.forecast.wall_s / (8 * burst_s) for _, meter in follow(steps, steady, 40, block_s=5) if meter.forecast
    ]
    assert 1 / 3 < min(ratios) <= max(ratios) < 3


def test_sample_blocks_after_the_run_are_forecast_too():
    steps = ((step, 100 * step, step) for step in count(1))
    _, cost = first_forecast(steps, steady, duration_s=2000, block_s=100, later_blocks=64)
    assert cost.wall_s == pytest.approx(20 + 64)


@pytest.mark.validate
def test_routes_are_named_where_they_cost_the_time_and_the_advice_gives_the_answer(
    each_slice, monkeypatch, tmp_path, capsys
):
    monkeypatch.setattr("quorbit.commands.forecasts.LONG_S", 0)
    monkeypatch.chdir(tmp_path)
    moved = ["constellation=starlink", "committee.on=orbit", "committee.select=random", "committee.count=20"]
    settings = [*moved, "duration_blocks=20"]
    assert main(["run", "cardano", "--out", "moving", "--set", *settings]) == 0
    said = capsys.readouterr().err
    assert "was for links and routes" in said
    assert said.count("still satellites") == 1
    assert "build_ms" not in said
    assert "which assumptions decide it (about " in said
    advised = shlex.split(said.rpartition("add --set")[2].splitlines()[0])
    still = simulate(load_scenario("cardano", [*settings, *advised]))
    moving_ms = json.loads(Path("moving/result.json").read_text())["propagation"]["pooled_ms"]["p50"]
    assert still.propagation.pooled_ms.p50 == pytest.approx(moving_ms, rel=0.15)


@pytest.mark.validate
def test_the_suggested_study_of_assumptions_gives_an_answer(monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["run", "smoke", "--set", "duration_s=1"]) == 0
    suggested = shlex.split(capsys.readouterr().err.rpartition(": quorbit ")[2])
    assert main([*suggested, "--repeat", "1", "--workers", "1"]) == 0


def test_no_cause_is_named_without_a_measurement(monkeypatch):
    monkeypatch.delattr(signal, "setitimer")
    causes = set()
    simulate(make_scenario(LABORATORY | {"duration_s": 1}), progress=lambda progress: causes.add(progress.costliest))
    assert causes == {""}


def test_sigterm_stores_a_partial_result(monkeypatch, tmp_path):
    monkeypatch.setattr("quorbit.commands.run._show_progress", lambda *_: signal.raise_signal(signal.SIGTERM))
    assert main(["run", "smoke", "--set", "duration_s=600", "--out", str(tmp_path)]) == 130
    assert 0 < json.loads((tmp_path / "result.json").read_text())["engine"]["virtual_s"] < 600


def test_a_study_says_its_cost_before_its_first_run_ends():
    stream = StringIO()
    cheaper = advise_cheaper_study(plan_study(Path("smoke"), {}))
    forecast = StudyForecast(ProgressLine("", stream), at_once=2, cheaper=cheaper)
    costs = {"big": RunCost("big", 7200, 30 * GB, 16 * GB, "most of it is for 100 replicas (committee.count)")}
    for passed_s in (6.0, 7.0):
        forecast.update(passed_s, 1, {"big": 10, "small": 9}, costs)
    assert stream.getvalue().splitlines() == [
        "19 more runs, about 10 h",
        '  a run of "big" takes about 2 h and 30 GB, but will be stopped at the limit of 16 GB',
        "  most of it is for 100 replicas (committee.count)",
        "  more repetitions with a shorter duration_s are cheaper",
        "  Ctrl-C stops the study, and the same command resumes it",
    ]


MINING = ("consensus.protocol=longest_chain", "consensus.parameters.block_interval_s=10")


@pytest.mark.validate
@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({"vary": ("at_s=0,600",), "settings": ("duration_s=1",)}, "a lead-in of 15 s"),
        ({"settings": (*MINING, "duration_blocks=500")}, "predict the stale rate"),
        ({"settings": (*MINING, "duration_blocks=1000", "consensus.parameters.confirmations=30")}, "predict the stale"),
    ],
)
def test_the_advice_for_a_long_study_shortens_its_runs_and_keeps_a_value(given, reason, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    plan = plan_study(Path("smoke"), given)
    sentence, option = advise_cheaper_study(plan).split("\nadd ")
    assert reason in sentence
    vary = ["--vary", *given["vary"]] if "vary" in given else []
    asked = ["sweep", "smoke", *vary, "--repeat", "2", "--workers", "1", "--format", "json"]
    assert main([*asked, "--set", *given["settings"], *option.split()]) == 0
    assert all(each["mean"] > 0 for each in json.loads(capsys.readouterr().out)["variants"])
    lengths_s = [row["engine.virtual_s"] for row in load_study("studies/smoke").runs.to_pylist()]
    assert max(lengths_s) < max(each.run_s for each in plan.sweep.variants.values()) / 10


@pytest.mark.parametrize(("restarts", "is_advised"), [("false,true", False), ("true,false", False), ("false", True)])
def test_windows_keep_their_lead_in_if_their_first_blocks_would_be_in_slow_start(restarts, is_advised):
    """Shorter repetitions are no way out then, because each has a lead-in."""
    vary = ("at_s=0,600", f"network.transport.restart_after_idle={restarts}")
    plan = plan_study(Path("smoke"), {"vary": vary, "settings": ("duration_s=1", "network.model=full")})
    advice = advise_cheaper_study(plan)
    assert "lead-in" in advice if is_advised else advice == ""


@pytest.mark.parametrize(
    "setting",
    ["consensus.parameters.build_ms=100", "fault.0={kind='byzantine', behaviour='silent', target='replica/0'}"],
)
def test_a_stale_rate_that_theory_does_not_cover_gets_no_such_advice(setting):
    settings = (*MINING, setting)
    assert not advise_cheaper_study(plan_study(Path("smoke"), {"settings": settings}))


@pytest.mark.validate
def test_a_study_ignores_the_forecasts_that_a_killed_one_has_left(tmp_path, capsys):
    left = RunCost("pbft", 7200, GB, None, "its cause")
    costs_file(tmp_path / "runs.jsonl").write_bytes(msgspec.json.encode(left) + b"\n")
    options = ["--set", "duration_s=0.5", "--repeat", "2", "--workers", "1", "--out", str(tmp_path)]
    assert main(["sweep", "smoke", "--vary", "consensus.protocol=pbft,raft", *options]) == 0
    assert "its cause" not in capsys.readouterr().err


def world_of(scenario, *, all_in_sight=True):
    """Return a stand-in for a world on Starlink."""
    ground = SimpleNamespace(all_in_sight=all_in_sight)
    topology = SimpleNamespace(constellation=range(1584), stations=scenario.ground_station, ground=ground)
    network = SimpleNamespace(orbits=SimpleNamespace(constant=False, topology=topology), contacts=None)
    hosts = ["gs/" if table.on == "ground" else "sat/" for table in scenario.committee for _ in range(table.count)]
    return SimpleNamespace(scenario=scenario, network=network, hosts=hosts)


@pytest.mark.parametrize(
    ("counts", "all_in_sight", "is_offered"),
    [
        ({"orbit": 20}, True, True),
        ({"ground": 3}, True, True),
        ({"orbit": 1, "ground": 3}, True, False),
        ({"orbit": 4}, True, False),
        ({"ground": 3}, False, False),
    ],
)
def test_still_satellites_are_offered_only_where_they_are_harmless(counts, all_in_sight, is_offered):
    committee = [{"on": on, "count": count} for on, count in counts.items()]
    tables = {
        "constellation": "starlink_shell1",
        "ground_stations": ["Paris", "Tokyo", "Miami"],
        "committee": committee,
    }
    assert bool(advise_standing_still(world_of(make_scenario(tables), all_in_sight=all_in_sight), ROUTES)) == is_offered


@pytest.mark.parametrize(
    ("settings", "options"),
    [
        ({}, "--vary at_s=0..82800:3600 --set duration_s=20"),
        ({"duration_s": 1000}, "--vary at_s=0..900:150 --set duration_s=20"),
        ({"duration_s": 500}, "--set duration_s=20 --over start,chance --repeat 10"),
        ({"network.store_and_forward": True}, "--set duration_s=20 --over start,chance --repeat 10"),
    ],
)
def test_a_moving_network_is_offered_windows_if_they_are_cheap_and_allowed(settings, options):
    tables = {"constellation": "iridium", "committee": [{"on": "orbit", "count": 4}], "duration_s": 86_400}
    assert " ".join(short_runs(make_scenario(tables, set=settings), 1.0).options) == options


def forecast_miners(*walls_s):
    """Return what a run on moving satellites says at forecasts of `walls_s`, and its advice once it is over."""
    miners = {"constellation": "starlink_shell1", "committee": [{"on": "orbit", "count": 20}], "duration_s": 7500}
    scenario = make_scenario(miners | {"consensus": {"protocol": "longest_chain"}})
    world = world_of(scenario)
    watch, stream = SimpleNamespace(block_log=SimpleNamespace(blocks=[])), StringIO()
    progress = Progress(150, 7500, 10, 0, 3, watch, False, None, describe_cause(ROUTES, 1, Counter(), scenario), ROUTES)
    forecast = RunForecast(ProgressLine("", stream), world, ["quorbit", "sweep", "miners.toml"])
    for wall_s in walls_s:
        forecast.update(replace(progress, cost=Cost(wall_s, 0.22 * GB, 16 * GB)))
    forecast.update(replace(progress, over=True))
    return stream.getvalue().splitlines(), forecast.cheaper


def test_a_forecast_gives_the_estimate_then_its_cause_and_remedies_once():
    lines, cheaper = forecast_miners(120, 130, 600)
    assert lines == [
        "this run will take about 2 min and 0.22 GB",
        "  100 % of the time so far was for links and routes (network.reconfiguration_interval_s)",
        "  short runs at different start times give the median sooner, but no tail or rare event:",
        "    quorbit sweep miners.toml --set duration_s=300 --over start,chance --repeat 10",
        "  still satellites save the time for routes, but can be 5 % too fast and miss an orbit's tail:",
        "    add --set network.update_interval_s=inf network.reconfiguration_interval_s=inf",
        "this run will take about 10 min and 0.22 GB",
    ]
    assert not cheaper


def test_a_narrow_terminal_wraps_a_forecast_between_words_but_not_its_commands(monkeypatch):
    piped, _ = forecast_miners(120)
    monkeypatch.setenv("COLUMNS", "60")
    monkeypatch.setattr(sys, "stderr", SimpleNamespace(isatty=lambda: True))
    lines, _ = forecast_miners(120)
    assert [line for line in lines if len(line) > 60] == [line for line in piped if "--set" in line]
    assert " ".join(lines).split() == " ".join(piped).split()


def test_a_run_without_a_forecast_keeps_its_remedy_for_the_end():
    lines, cheaper = forecast_miners(30)
    assert not lines
    assert cheaper.startswith("still satellites save the time for routes, but")


@pytest.mark.validate
@pytest.mark.parametrize(("routes_s", "named"), [(3, None), (4, (ROUTES, 0.4))])
def test_a_cause_is_named_only_if_it_takes_a_third_of_the_time(routes_s, named):
    profile = CostProfile()
    profile._spent_s.update({ROUTES: routes_s, None: 10 - routes_s})
    assert profile.costliest() == named


@pytest.mark.parametrize(
    ("part", "messages", "cause"),
    [
        (TRANSPORT, {"batch": 85, "transaction": 5, "block": 10}, "90 % of the messages so far carry transactions"),
        (TRANSPORT, {"batch": 40, "block": 60}, "50 % of the time so far was for the transport"),
        (ROUTES, {"batch": 90, "block": 10}, "50 % of the time so far was for links and routes"),
    ],
)
def test_the_load_is_named_if_most_messages_carry_it(part, messages, cause):
    assert describe_cause(part, 0.5, Counter(messages), make_scenario(LABORATORY)).startswith(cause)
