"""Real programs on the scenario's network: what they measure is what the plan says, and faults reach them."""

import itertools
import json
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path
from statistics import median
from typing import Any

import numpy as np
import pytest

from quorbit.cli import main
from quorbit.emulate.emulation import GRACE_S, LOGS_UNREAD, Emulation
from quorbit.emulate.emulation_result import EmulationResult
from quorbit.emulate.program_logs import ProgramLogs
from quorbit.network.delay_map import DelayMap
from quorbit.report.page.emulation_page import emulation_facts
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.realtime.emulations import PROGRAMS, PYTHON, emulated, in_orbit, need_isolation
from tests.simulation.runs import crash

pytestmark = [pytest.mark.realtime]
QUORBIT = [sys.executable, "-m", "quorbit", "emulate"]
CITIES = [("london", 51.5, -0.1), ("lagos", 6.5, 3.4)]
OWN_MS = 2.0
"""What kernel, pinger and Quorbit may add to a round trip: below 0.5 ms on an idle machine, above it on a busy one."""


def pinging(address: str, **more: Any) -> dict[str, Any]:
    """A program that pings an address from replica 0."""
    return {"command": [PYTHON, str(PROGRAMS / "pinger.py"), address, "0.02"], "name": "ping", **more}


def echoes(folder: Path, member: int = 0) -> np.ndarray[Any, np.dtype[np.float64]]:
    """When each echo was asked for, and how long it took: float64[echoes, 2] in s."""
    return np.loadtxt(folder / "logs" / f"{member}-ping.log", ndmin=2)


def round_trip_ms(plan: DelayMap, at_s: float) -> float:
    """The plan's round trip between members 0 and 1."""
    there_ns = int(plan.at(round(at_s * 1e9)).delay_ns[0, 1])
    return (there_ns + int(plan.at(round(at_s * 1e9) + there_ns).delay_ns[1, 0])) / 1e6


@pytest.mark.validate
def test_ping_takes_the_plans_round_trip_through_a_handover(tmp_path: Path) -> None:
    stations = [
        {"name": name, "latitude_deg": latitude, "longitude_deg": longitude, "elevation_mask_deg": 25}
        for name, latitude, longitude in CITIES
    ]
    tables = in_orbit(2, 13, pinging("10.0.0.2", at="replica/0"), ground_station=stations)
    tables |= {"committee": [{"on": "ground"}], "network": {"reconfiguration_interval_s": 5}}
    result, world = emulated(tables, tmp_path)
    sent_s, took_s = echoes(tmp_path).T
    expected_ms = np.array([round_trip_ms(world.delays, at_s) for at_s in sent_s])
    assert np.ptp(expected_ms) > 10, "there is a handover to be seen"
    assert len(sent_s) > 50
    off_ms = took_s * 1e3 - expected_ms
    for part in (sent_s < 10, sent_s > 10.1):
        assert abs(median(off_ms[part])) < OWN_MS
    assert {(pair.source, pair.target) for pair in result.pairs} == {
        ("gs/london", "gs/lagos"),
        ("gs/lagos", "gs/london"),
    }
    assert len(result.links) > 4
    assert sum(result.loads["bytes"].to_pylist()) == sum(result.links["bytes"].to_pylist())
    result.write(tmp_path)
    assert EmulationResult.read(tmp_path).to_dict() == result.to_dict()
    assert main(["report", str(tmp_path)]) == 0
    page = (tmp_path / "report.html").read_text(encoding="utf-8")
    assert "gs/lagos" in page
    assert "<iframe" in page


@pytest.mark.validate
def test_faults_reach_real_programs(tmp_path: Path) -> None:
    """A crash is a power cut, and a program comes back with its files; a cut link carries nothing."""
    faults = [
        crash(1, 2, 4),
        {"kind": "partition", "target": "replica/1", "window_s": [6, 7]},
        {"kind": "slow", "target": "replica/1", "delay_ms": 40, "window_s": [8, 9]},
    ]
    counting = {"command": ["sh", "-c", "echo {place} >> starts; sleep 60"], "at": "replica/1", "name": "sh"}
    result, world = emulated(in_orbit(2, 10, pinging("10.0.0.2", at="replica/0"), counting, fault=faults), tmp_path)
    sent_s, took_s = echoes(tmp_path).T
    off_ms = took_s * 1e3 - [round_trip_ms(world.delays, at_s) for at_s in sent_s]
    silent = [(begin, begin + 1) for begin in range(10) if not ((sent_s > begin + 0.15) & (sent_s < begin + 0.8)).any()]
    assert {(2, 3), (3, 4), (6, 7)} >= set(silent) >= {(2, 3), (6, 7)}
    assert median(off_ms[(sent_s > 8.1) & (sent_s < 8.8)]) == pytest.approx(80, abs=OWN_MS)
    assert (tmp_path / "files" / "1" / "starts").read_text().split() == [world.delays.endpoints[1]] * 2
    assert [program.starts for program in result.programs] == [1, 2]
    assert all(fault.effect.count for fault in result.faults)


@pytest.mark.validate
def test_loss_and_rates_are_the_scenarios(tmp_path: Path) -> None:
    """A third of the echoes vanish, as each packet is lost with a probability; a slow link takes its time."""
    tables = in_orbit(2, 8, pinging("10.0.0.2", at="replica/0"), network={"loss": 0.2, "isl_rate_gbps": 1e-5})
    result, world = emulated(tables, tmp_path)
    _, took_s = echoes(tmp_path).T
    assert result.lost["loss"] > 0
    # 28 bytes each way at 10 kbps.
    assert median(took_s) * 1e3 - round_trip_ms(world.delays, 4) == pytest.approx(2 * 28 * 8 / 10, abs=OWN_MS)


@pytest.mark.validate
@pytest.mark.tolerant
def test_tcp_keeps_the_uplink_and_the_summary_names_its_congestion_control(tmp_path):
    """Reno is in every kernel, and is hardly any machine's default."""
    stream = {"name": "stream", "command": [PYTHON, str(PROGRAMS / "stream.py"), "{number}", "{address:1}"]}
    tables = in_orbit(2, 60, stream, network={"model": "full", "transport": {"control": "reno"}})
    tables["committee"][0]["uplink_mbps"] = 1
    result, _ = emulated(tables, tmp_path, tries=1)
    sender, receiver = (json.loads(program.printed) for program in result.programs)
    assert sender["control"] == receiver["control"] == result.congestion_control == "reno"
    assert ("TCP", "congestion control reno") in emulation_facts(result)
    # Headers take 52 of a packet's 1,500 bytes. A busy machine can only lower the rate.
    assert sender["mbps"] < 1448 / 1500


@pytest.mark.validate
@pytest.mark.tolerant
@pytest.mark.parametrize(("model", "times_from"), [("latency", "ready"), ("full", "start")])
def test_a_client_is_named_as_unused_and_the_links_are_counted(model, times_from, tmp_path):
    stream = {"name": "stream", "command": [PYTHON, str(PROGRAMS / "stream.py"), "{number}", "{address:1}"]}
    tables = in_orbit(2, 60, stream, network={"model": model}, times_from=times_from, workload={})
    result, _ = emulated(tables | {"client": [{"at": "sat/s1/03/00", "transactions_per_s": 1}]}, tmp_path, tries=1)
    assert any("client" in each and "not used" in each for each in result.warnings)
    assert max(result.links["bytes"].to_pylist()) > 200_000


SLOTS = {
    "name": "node",
    "command": [PYTHON, str(PROGRAMS / "slots.py"), "{number}", "{start+2}", "{peers}"],
    "event": [
        {"name": "proposed", "pattern": "^proposed (?P<slot>[0-9]+)", "key": "slot"},
        {"name": "seen", "pattern": "^received slot=(?P<slot>[0-9]+)", "key": "slot"},
        {
            "name": "received",
            "pattern": "received slot=(?P<slot>[0-9]+) delay=(?P<delay>[0-9.]+)",
            "key": "slot",
            "time_s": "start + 2 + slot / 2 + delay",
        },
        {"name": "final", "pattern": "^final (?P<slot>[0-9]+)", "key": "slot", "up_to": True},
        {"name": "lost", "pattern": "^lost (?P<slot>[0-9]+)", "key": "slot"},
    ],
}


@pytest.mark.validate
def test_logs_tell_how_blocks_spread_and_when_they_are_final(tmp_path: Path) -> None:
    """By the time at which lines were printed, and by what they say themselves; both are that of the network."""
    result, world = emulated(in_orbit(3, 8, SLOTS, question="How long does a block take?"), tmp_path)
    ways = {(way.event, way.target): way for way in result.event_ways}
    for event, member in itertools.product(("seen", "received"), (1, 2)):
        way = ways[event, world.delays.endpoints[member]]
        assert way.source == world.delays.endpoints[0]
        assert way.network_ms == pytest.approx(int(world.delays.at(0).delay_ns[0, member]) / 1e6, abs=1)
        assert way.network_ms - 0.5 < way.after_ms < way.network_ms + 25, "a busy machine takes longer"
    times = {each.event: each for each in result.events}
    assert times["proposed"].after_ms is None
    assert all(program.cpu_s for program in result.programs)
    final = times["final"].after_ms
    assert final is not None
    assert final.max > 900, "two slots later"
    assert result.warnings[-1] == 'node: no log line matches "lost"; its pattern is ^lost (?P<slot>[0-9]+)'
    result.write(tmp_path)
    assert EmulationResult.read(tmp_path).log_events.equals(result.log_events)
    assert main(["report", str(tmp_path)]) == 0
    page = (tmp_path / "report.html").read_text(encoding="utf-8")
    assert "received after" in page.lower()
    assert "Time until received (ms)" in page


@pytest.mark.validate
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT])
@pytest.mark.tolerant
def test_nothing_is_left_however_it_ends(tmp_path: Path, number: int) -> None:
    need_isolation()
    name = f"sleeper-{os.getpid()}-{int(number)}"
    script = f"(setsid bash -c 'trap \"\" TERM; exec -a {name} sleep 60' &); exec sleep 60"
    command = [*QUORBIT, "smoke", "--set", "duration_s=60", "--out", str(tmp_path / "run")]
    process = subprocess.Popen([*command, "--", "bash", "-c", script], stderr=subprocess.PIPE)
    wait_until(lambda: running(name) == 4)
    process.send_signal(number)
    process.communicate()
    wait_until(lambda: running(name) == 0)
    assert process.returncode == (130 if number == signal.SIGINT else -number)


def running(name: str) -> int:
    """The number of processes of this name."""
    found = subprocess.run(["ps", "-A", "-o", "args="], capture_output=True, text=True, check=True).stdout
    return sum(line.startswith(name) for line in found.splitlines())


def wait_until(done: Any) -> None:
    until_s = time.monotonic() + 2 * GRACE_S + 20
    while not done():
        assert time.monotonic() < until_s
        time.sleep(0.1)


@pytest.mark.validate
def test_a_program_that_nobody_is_ready_for_is_missed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The run ends as soon as nothing can change that; its folder is an emulation's to all commands."""
    need_isolation()
    first = {"name": "a", "command": ["echo", "hello from {number}"], "ready": "never said"}
    talker = {"name": "b", "command": ["echo", "<b>{number}"]}
    scenario, out = tmp_path / "scenario.toml", tmp_path / "out"
    scenario.write_text(make_scenario(in_orbit(2, 60, talker, first, {"name": "c", "command": ["true"]})).toml())
    assert main(["emulate", str(scenario), "--out", str(out)]) == 1
    sentence = 'c was never started: a did not print "never said" at members 0 and 1'
    assert sentence in capsys.readouterr().err.splitlines()
    result = json.loads((out / "emulation.json").read_text())
    assert result["never_started"] == sentence
    assert result["lasted_s"] < 30
    assert [program["printed"] for program in result["programs"]] == ["hello from 0", "<b>0", "hello from 1", "<b>1"]
    assert [path.name for path in out.glob("running.json")] == []
    assert main(["view", str(out)]) == 0
    assert '"protocol": "a, b"' in (out / "view.html").read_text(encoding="utf-8")
    assert main(["report", str(out)]) == 0
    page = (out / "report.html").read_text(encoding="utf-8")
    assert re.search(r'<td>1<td>b<td class="number">[0-9.]+<td>&lt;b&gt;1', page)
    assert "c was never started" in page
    for command in ("trace", "plot"):
        assert main([command, str(out)]) == 2
        assert f"this is an emulation; see quorbit report {out}" in capsys.readouterr().err


@pytest.mark.validate
def test_times_may_count_from_when_all_programs_are_ready(tmp_path: Path) -> None:
    """However long that takes: a crash and a cut link then come when the scenario says, and the run lasts as long."""
    faults = [crash(1, 2, 3), {"kind": "partition", "target": "replica/0", "window_s": [0, 1]}]
    slow = {
        "name": "slow",
        "command": ["sh", "-c", "sleep 3; echo ready; sleep 60"],
        "ready": "ready",
        "at": "replica/1",
    }
    tables = in_orbit(2, 5, pinging("10.0.0.2", at="replica/0"), slow, fault=faults, times_from="ready")
    result, _ = emulated(tables, tmp_path)
    assert result.ready_s is not None
    assert result.ready_s > 3
    assert result.lasted_s == 5
    assert all(fault.effect.count for fault in result.faults)
    sent_s, _ = echoes(tmp_path).T
    answered = [((sent_s > begin + 0.2) & (sent_s < begin + 0.8)).any() for begin in np.arange(-3, 5) + result.ready_s]
    assert answered == [True, True, True, False, True, False, True, True]
    assert 0 < result.packets < 2 * len(sent_s), "those before do not count"


@pytest.mark.validate
@pytest.mark.tolerant
def test_a_long_wait_names_the_members_that_are_not_ready(tmp_path, capsys, monkeypatch):
    need_isolation()
    monkeypatch.setattr("quorbit.emulate.emulation.FIRST_TOLD_S", 0.0)
    slow = {"name": "slow", "command": ["sh", "-c", "sleep {number}; echo up"], "ready": "up", "at": "replica/1"}
    (tmp_path / "slow.toml").write_text(make_scenario(in_orbit(2, 5, slow, times_from="ready")).toml())
    main(["emulate", str(tmp_path / "slow.toml"), "--out", str(tmp_path / "run")])
    waits = [line for line in capsys.readouterr().err.splitlines() if line.startswith("waiting")]
    assert waits == ['waiting for slow to print "up" at member 1']


@pytest.mark.validate
@pytest.mark.tolerant
def test_a_run_that_never_begins_says_what_it_waited_for(tmp_path: Path) -> None:
    silent = {"name": "silent", "command": ["true"], "ready": "never said"}
    result, _ = emulated(in_orbit(2, 60, silent, times_from="ready"), tmp_path)
    assert result.never_started == 'the run never began: silent did not print "never said" at members 0 and 1'
    brief = {"name": "brief", "command": ["echo", "ready"], "ready": "ready"}
    result, _ = emulated(in_orbit(2, 60, brief, times_from="ready"), tmp_path)
    assert result.never_started is None
    assert result.lasted_s < 30


@pytest.mark.validate
@pytest.mark.tolerant
@pytest.mark.parametrize(
    ("at_member_1", "tables", "never_started"),
    [
        ("exit 1", {"times_from": "ready"}, 'the run never began: a did not print "up" at member 1'),
        ("exit 1", {}, 'true was never started: a did not print "up" at member 1'),
        ("(sleep 1; echo up) & exit 0", {"times_from": "ready"}, None),
        ("[ -e tried ] || (touch tried; false) || exit 1", {"fault": [crash(1, 1.5, 2)]}, None),
    ],
    ids=["dies", "dies before the next", "leaves a daemon", "is restarted"],
)
def test_a_dead_program_is_awaited_only_while_it_may_get_ready(at_member_1, tables, never_started, tmp_path):
    script = f"if [ {{number}} = 1 ]; then {at_member_1}; fi; echo up; exec sleep 1000"
    programs = [{"name": "a", "command": ["sh", "-c", script], "ready": "up"}]
    programs += [] if "times_from" in tables else [{"command": ["true"]}]
    result, _ = emulated(in_orbit(2, 600 if never_started else 4, *programs, **tables), tmp_path)
    assert result.never_started == never_started
    assert result.lasted_s < 60


def test_the_result_is_stored_before_logs_are_searched(tmp_path, monkeypatch):
    need_isolation()
    scenario = tmp_path / "short.toml"
    program = {"command": ["echo", "block 1"], "event": [{"name": "made", "pattern": r"(?P<n>\d)", "key": "n"}]}
    laboratory = {"committee": [{"on": "laboratory", "count": 2}], "network": {"model": "fixed", "delay_ms": 5}}
    scenario.write_text(make_scenario({**laboratory, "program": [program]}).toml())
    out, stored, search = tmp_path / "run", [], ProgramLogs.events

    def read_then_search(*arguments):
        stored.append((EmulationResult.read(out).warnings, (out / "running.json").exists()))
        return search(*arguments)

    monkeypatch.setattr(ProgramLogs, "events", read_then_search)
    assert main(["emulate", str(scenario), "--out", str(out)]) in (0, 3)
    ((warnings, claimed),) = stored
    assert (warnings[-1], claimed) == (LOGS_UNREAD, True)
    assert LOGS_UNREAD not in EmulationResult.read(out).warnings
    assert not (out / "running.json").exists()


@pytest.mark.validate
@pytest.mark.tolerant
def test_nothing_begins_after_a_run_was_stopped(tmp_path: Path) -> None:
    """Programs that take long to end keep the network up: meanwhile one gets ready, and a crash would be over."""
    need_isolation()
    deaf = {"command": ["sh", "-c", "trap '' TERM; sleep 4; echo ready; sleep 60"], "name": "deaf", "at": "replica/0"}
    programs = {"command": ["sleep", "60"], "name": "first"}, deaf | {"ready": "ready"}, {"command": ["true"]}
    tables = in_orbit(2, 60, *programs, fault=[crash(1, 0.5, 4)])
    emulation = Emulation(build_world(make_scenario(tables)), tmp_path)
    end_s = time.monotonic() + 2
    result = emulation.run(lambda: time.monotonic() > end_s)
    assert [(each.name, each.starts) for each in result.programs] == [("deaf", 1), ("first", 1), ("first", 1)]
    assert result.never_started == "true was never started: the run was over when deaf was ready"


@pytest.mark.validate
def test_one_can_enter_a_member(tmp_path: Path) -> None:
    need_isolation()
    proxied = {**os.environ, "HTTP_PROXY": "http://proxy:3128"}
    command = [*QUORBIT, "smoke", "--set", "duration_s=60", "--out", str(tmp_path)]
    run = subprocess.Popen([*command, "--", "sh", "-c", "env; sleep 60"], env=proxied)
    try:
        log = tmp_path / "logs" / "2-sh.log"
        wait_until(lambda: log.exists() and "PATH=" in log.read_text())
        ask = [*QUORBIT, "--out", str(tmp_path), "--enter", "2", "--"]
        script = "hostname -I; pwd; env | grep PROXY; exit 7"
        found = subprocess.run([*ask, "sh", "-c", script], capture_output=True, text=True, check=False, env=proxied)
        assert "PROXY" not in log.read_text()
        assert (found.stdout.split(), found.returncode) == (["10.0.0.3", str(tmp_path / "files" / "2")], 7)
    finally:
        run.send_signal(signal.SIGINT)
        run.wait()
    assert json.loads((tmp_path / "emulation.json").read_text())["partial"]
