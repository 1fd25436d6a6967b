"""A long run forecasts its time and memory from its own pace, and stops only when its memory is at the limit."""

import json
import shlex
import signal
import sys
import weakref
from io import StringIO
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import pytest

from quorbit import load_scenario, simulate
from quorbit.cli import main
from quorbit.commands import study_runner
from quorbit.commands.forecasts import RunForecast, StudyForecast, expect_rerun_share
from quorbit.commands.progress import ProgressLine
from quorbit.network.routes.search_meter import SEARCHES
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.row import OUT_OF_MEMORY, append_rows, error_row
from quorbit.study.runs.run_costs import RunCost, costs_file, read_costs
from quorbit.study.runs.sweep import Rows, Sweep
from quorbit.virtual import cost_meter
from quorbit.virtual.cost_meter import Arrivals, Cost, CostMeter, Deferred, Memory, Routing
from quorbit.virtual.cost_text import rough_duration
from quorbit.virtual.event_loop import Progress, gc_disabled
from quorbit.virtual.routing_costs import routing_of
from tests.ideal import make_scenario

GB = 1e9
MANY_GOSSIP = ["committee.0.count=1500", "network.dissemination=gossip", "duration_blocks=10"]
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


def test_few_large_blocks_are_forecast_from_their_arrivals():
    """Each of ten blocks takes 40 s of work, and spreads for two intervals. The first opens 0.5 GB of connections."""
    spread = [0.0]

    def steps():
        for wall_s in count(1):
            spread[0] = wall_s / 40
            yield wall_s, min(400, wall_s + 40), min(10, 1 + (wall_s + 40) // 40)

    def memory(wall_s, virtual_s):
        return Memory(0.2 * GB + min(wall_s, 40) / 80 * GB + wall_s * 5e5, 10 * GB)

    arrivals = Arrivals(10_000, lambda: round(10_000 * spread[0]))
    at_s, cost = first_forecast(steps(), memory, duration_s=400, block_s=40, is_mined=True, arrivals=arrivals)
    assert at_s == 36
    assert (cost.wall_s, cost.memory_bytes) == pytest.approx((400, 0.9 * GB), rel=0.1)


def test_routes_in_orbit_are_forecast_by_reconfiguration_and_not_by_block():
    """The first block took 30 s, of which 20 were for routes. Only every tenth block will need new ones."""
    routing = Routing(spent_s=lambda: 20, per_block_s=lambda: 2, memory_bytes=lambda: GB)
    known = {"duration_s": 100, "block_s": 1, "is_mined": True, "arrivals": Arrivals(10_000, lambda: 10_000, routing)}
    _, cost = first_forecast([(30, 1, 1)], steady, **known)
    assert (cost.wall_s, cost.memory_bytes) == pytest.approx((30 + 99 * 12, GB + 99 * 0.02 * GB))


def gossiping_miners(interval_s, peers_file=None):
    """What `routing_of` reads of a `Setup`."""
    delays = SimpleNamespace(link_changes_ns=lambda until_ns: range(15 * 10**9, until_ns + 1, 15 * 10**9))
    parts = {"config": {"duration_ns": 10**13}, "world": {"all_delays": delays}, "pace": {"interval_s": interval_s}}
    parts["scenario"] = {"network": SimpleNamespace(rules=lambda _: SimpleNamespace(peers_file=peers_file))}
    return SimpleNamespace(hosts=10_000, **{name: SimpleNamespace(**each) for name, each in parts.items()})


@pytest.mark.parametrize(("interval_s", "tables"), [(0.1, 1 / 150), (15, 0.63), (600, 1)])
def test_a_block_needs_new_routes_if_it_is_the_first_since_a_reconfiguration(interval_s, tables, monkeypatch):
    monkeypatch.setattr(SEARCHES, "tree_s", 0.002)
    assert routing_of(gossiping_miners(interval_s)).per_block_s() == pytest.approx(20 * tables, rel=0.02)


@pytest.mark.parametrize(("searched", "block_s"), [(0, 0), (50, 0.1), (30_000, 20)])
def test_peers_from_a_file_cost_only_the_trees_that_they_have_needed(searched, block_s, monkeypatch):
    monkeypatch.setattr(SEARCHES, "tree_s", 0.002)
    routing = routing_of(gossiping_miners(600, peers_file="neighbours.csv"))
    monkeypatch.setattr(SEARCHES, "trees", SEARCHES.trees + searched)
    assert routing.per_block_s() == pytest.approx(block_s, rel=0.02)


def test_a_forecast_includes_the_time_for_the_network():
    stream = StringIO()
    RunForecast(ProgressLine("", stream), built_s=60).update(Progress(1, 9, 1, 0, 3, None, False, Cost(120, GB, GB)))
    assert "about 3 min" in stream.getvalue()


@pytest.mark.validate
def test_a_large_run_first_frees_the_garbage_of_earlier_ones(monkeypatch):
    monkeypatch.setattr("quorbit.virtual.event_loop.COLLECT_FROM", 4)
    earlier = Mock()
    earlier.cycle, alive = earlier, weakref.ref(earlier)
    with gc_disabled():
        del earlier
        simulate(make_scenario(LABORATORY | {"consensus": {"protocol": "pbft"}, "duration_s": 0.1}))
        assert alive() is None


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
def test_a_forecast_only_warns(each_slice, monkeypatch, tmp_path, capsys):
    monkeypatch.setattr("quorbit.commands.forecasts.LONG_S", 0)
    monkeypatch.setattr("quorbit.commands.forecasts.AGAIN", 1e9)
    assert main(["run", "smoke", "--set", "duration_s=5", "--out", str(tmp_path)]) == 0
    said = capsys.readouterr().err
    assert said.count("this run will take") == 1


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
def test_the_suggested_study_of_assumptions_gives_an_answer(monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["run", "smoke", "--set", "duration_s=1"]) == 0
    suggested = shlex.split(capsys.readouterr().err.rpartition(": quorbit ")[2])
    assert main([*suggested, "--repeat", "1", "--workers", "1"]) == 0


def test_sigterm_stores_a_partial_result(monkeypatch, tmp_path):
    monkeypatch.setattr("quorbit.commands.run._show_progress", lambda *_: signal.raise_signal(signal.SIGTERM))
    assert main(["run", "smoke", "--set", "duration_s=600", "--out", str(tmp_path)]) == 130
    assert 0 < json.loads((tmp_path / "result.json").read_text())["engine"]["virtual_s"] < 600


def test_a_study_says_its_cost_before_its_first_run_ends():
    stream = StringIO()
    forecast = StudyForecast(ProgressLine("", stream), at_once=2)
    costs = {"big": RunCost("big", 7200, 30 * GB, 16 * GB)}
    for passed_s in (6.0, 7.0):
        forecast.update(passed_s, 1, {"big": 10, "small": 9}, costs)
    assert stream.getvalue().splitlines() == [
        "19 more runs, about 10 h",
        '  a run of "big" takes about 2 h and 30 GB, but will be stopped at the limit of 16 GB',
        "  Ctrl-C stops the study, and prints how to resume it",
    ]


def test_a_forecast_leaves_out_the_start_of_the_workers(monkeypatch, tmp_path):
    clock = SimpleNamespace(now_s=0.0, monotonic=lambda: clock.now_s)
    monkeypatch.setattr(study_runner, "time", clock)

    def execute(groups, file):
        clock.now_s += 100
        yield
        for (job,) in groups:
            clock.now_s += 20
            append_rows(file, [error_row(job, "not run", outside=False)])
            yield

    sweep, stream = Sweep.of({"one": load_scenario("smoke")}), StringIO()
    groups, line = [sweep.jobs(number) for number in range(1, 8)], ProgressLine("", stream)
    study_runner._run_missing_jobs(groups, Rows(tmp_path / "runs.jsonl"), execute, line, StudyForecast(line, 1))
    assert stream.getvalue().startswith("6 more runs, about 2 min")


@pytest.mark.validate
def test_a_study_ignores_the_forecasts_that_a_killed_one_has_left(tmp_path, capsys):
    left = RunCost("pbft", 7200, GB, None)
    costs_file(tmp_path / "runs.jsonl").write_bytes(msgspec.json.encode(left) + b"\n")
    options = ["--set", "duration_s=0.5", "--repeat", "2", "--workers", "1", "--out", str(tmp_path)]
    assert main(["sweep", "smoke", "--vary", "consensus.protocol=pbft,raft", *options]) == 0
    assert "about 2 h" not in capsys.readouterr().err


def forecast_lines(*walls_s, rerun_share=0.0):
    """Return what a run says at forecasts of `walls_s`."""
    stream = StringIO()
    forecast = RunForecast(ProgressLine("", stream), rerun_share)
    for wall_s in walls_s:
        forecast.update(Progress(150, 7500, 10, 0, 3, None, False, Cost(wall_s, 0.22 * GB, 16 * GB)))
    return stream.getvalue().splitlines()


def test_a_forecast_is_repeated_if_it_has_grown():
    assert forecast_lines(30, 120, 130, 600) == [
        "this run will take about 2 min and 0.22 GB",
        "this run will take about 10 min and 0.22 GB",
    ]


@pytest.mark.parametrize(
    ("name", "settings", "minutes"),
    [
        ("bitcoin", [], 20),
        ("bitcoin", ["duration_blocks=5000"], 11),
        ("fibre_pbft", [], 10),
        ("starlink_miners", [], 10),
        ("starlink_miners", MANY_GOSSIP, 13),
    ],
    ids=["miners", "a long run", "voters", "in orbit", "many in orbit"],
)
def test_a_forecast_includes_the_reruns_that_are_certain(name, settings, minutes):
    (line,) = forecast_lines(600, rerun_share=expect_rerun_share(load_scenario(name, settings)))
    assert f"about {minutes} min" in line


def test_a_narrow_terminal_wraps_a_forecast_between_words(monkeypatch):
    piped = forecast_lines(120)
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setattr(sys, "stderr", SimpleNamespace(isatty=lambda: True))
    lines = forecast_lines(120)
    assert max(map(len, lines)) <= 40 < max(map(len, piped))
    assert " ".join(lines).split() == " ".join(piped).split()
