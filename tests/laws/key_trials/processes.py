"""Trials of the keys for real processes.

Two runs in real time always differ, so comparing them would show nothing. These trials look at what the processes are
given, and at what is read from their logs. `tests/realtime` checks that the processes obey.
"""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import DEFAULT, patch

import pytest

from quorbit import ScenarioError
from quorbit.emulate import emulation
from quorbit.emulate.event_times import event_rows
from quorbit.emulate.log_events import RunStart
from quorbit.emulate.placeholders import places_in, started_at
from quorbit.emulate.program_logs import ProgramLogs
from quorbit.emulate.requirements import check_for_emulation
from quorbit.launch import launcher
from quorbit.launch.serving import Serving
from quorbit.world.build import build_world
from tests.laws.key_trials.scenarios import LAB
from tests.laws.key_trials.trial import trials
from tests.realtime.emulations import need_isolation


class LaunchStoppedError(Exception):
    pass


def launch_plan(scenario):
    """Run the launcher until it would connect. Return its broker, a node's clock, and the commands of applications."""
    options = launcher.Options(serving=Serving(ports=(0,) * 4) if scenario.application else None)
    mocked = patch.multiple(launcher, open_broker=DEFAULT, CleanupProcess=DEFAULT, LauncherChannel=DEFAULT)
    with mocked as mocks, TemporaryDirectory() as folder:
        cleanup = mocks["CleanupProcess"].start.return_value.__enter__.return_value
        cleanup.folder = Path(folder)
        mocks["LauncherChannel"].side_effect = LaunchStoppedError
        with pytest.raises(LaunchStoppedError):
            launcher.simulate_on_nodes(scenario, build_world(scenario), options)
    broker, node = mocks["open_broker"].call_args.args[0], mocks["LauncherChannel"].call_args.args[-1][0]
    commands = [call.args[0] for call in cleanup.keep_running.call_args_list]
    return broker, node.time_scale, node.wall_clock, node.lateness_budget_ns, commands


def started_programs(scenario):
    world, folder = build_world(scenario), Path("run")
    return list(started_at(scenario.program[0], world, places_in(world, folder), folder, start_s=0))


def log_findings(scenario):
    """Return whether the first of two hosts is ready, and the events in their logs."""
    (program,) = scenario.program
    with TemporaryDirectory() as folder:
        logs = ProgramLogs(Path(folder), [program], watch=lambda *_: None)
        logs.file(0, program.title).write_text("got 1 at 3\ngot 2 at 4\nsent 2 at 5\n")
        logs.file(1, program.title).write_text("got 2 at 6\n")
        events, _ = logs.events([(0, program.title), (1, program.title)], RunStart(0, 0.0, 0))
        return logs.is_ready(0, program), event_rows(events, 10**10)


def installation_advice(scenario):
    """The only purpose of `program.install` is this message."""
    with pytest.raises(ScenarioError, match="is not installed here") as refusal:
        check_for_emulation(scenario)
    return str(refusal.value)


def emulation_begins(scenario):
    need_isolation()
    with TemporaryDirectory() as folder, patch.object(emulation, "_raise_priority"):  # later tests would inherit it
        return emulation.Emulation(build_world(scenario), Path(folder)).run().never_started is None


NODES = LAB | {"compute": {}, "mqtt": {"broker": "mqtt://one.invalid"}}
SERVED = NODES | {
    "workload": {},
    "application": {"abci": "unix:///one/{number}", "command": [sys.executable, "one.py", "{address}"]},
}
PROGRAM = LAB | {"committee": [{"on": "laboratory", "count": 2}], "program": [{"command": ["true"]}]}
EVENT = {"name": "received", "pattern": r"got (?P<block>\d) at (?P<time>\d)", "key": "block", "time_s": "time"}

TRIALS = [
    *trials(
        NODES,
        {
            "mqtt.broker": "mqtt://two.invalid",
            "mqtt.time_scale": 2,
            "mqtt.clock": "wall",
            "mqtt.lateness_budget_ms": 20,
        },
        observe=launch_plan,
    ),
    *trials(
        SERVED,
        {"application.abci": "unix:///two/{number}", "application.command": [sys.executable, "two.py", "{address}"]},
        observe=launch_plan,
    ),
    *trials(
        PROGRAM,
        {
            "program.0.command": ["true", "{number}"],
            "program.0.at": "replica/1",
            "program.0.name": "other",
            "program.0.environment": {"LANG": "C"},
        },
        observe=started_programs,
    ),
    *trials(
        PROGRAM,
        {
            "program.0.ready": "listening",
            "program.0.event.0.name": "final",
            "program.0.event.0.pattern": r"sent (?P<block>\d) at (?P<time>\d)",
            "program.0.event.0.key": "block // 4",
            "program.0.event.0.time_s": "time / 2",
            "program.0.event.0.up_to": True,
        },
        given={"program.0.event": [EVENT]},
        observe=log_findings,
    ),
    *trials(
        PROGRAM,
        {"program.0.install": {"no-such-command": "build it"}},
        given={"program.0.install": {"no-such-command": "download it"}},
        observe=installation_advice,
    ),
    *trials(PROGRAM, {"times_from": "ready"}, given={"program.0.ready": "never printed"}, observe=emulation_begins),
]
