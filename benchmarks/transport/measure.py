"""Run a suite under `quorbit emulate`, and read how long its messages took."""

import json
import sys
from collections import defaultdict
from pathlib import Path

import tomli_w

from benchmarks.transport.cases import TRANSPORTS
from quorbit.emulate.emulation import Emulation
from quorbit.world.build import build_world

HERE = Path(__file__).parent
SENDERS = 2
"""Member 0 sends with `tcp_slow_start_after_idle` and member 1 without it. Each round trip has its own receiver."""


def write_scenario(suite, folder):
    """Write the scenario of a suite with its delays and its plan, and return the scenario's file."""
    round_trips_ms = sorted({script.round_trip_ms for script in suite.scripts})
    members = [0] * SENDERS + round_trips_ms
    delays = [
        f"lab/{source},lab/{target},{max(one, other, 1) / 2}\n"
        for source, one in enumerate(members)
        for target, other in enumerate(members)
        if source != target
    ]
    plan = [
        {
            **script._asdict(),
            "number": number,
            "keys": TRANSPORTS[script.transport],
            "sender": 0 if TRANSPORTS[script.transport].get("restart_after_idle", True) else 1,
            "receiver": SENDERS + round_trips_ms.index(script.round_trip_ms),
        }
        for number, script in enumerate(suite.scripts)
    ]
    probe = HERE / f"{plan[0]['keys']['kind']}_probe.py"
    scenario = {
        "duration_s": suite.duration_s,
        "committee": [{"on": "laboratory", "count": len(members)}],
        "network": {"model": "matrix", "file": "delays.csv", "loss": suite.loss, "transport": {"kind": "none"}},
        "fault": [{"kind": "partition", "target": "replica/0", "window_s": window} for window in suite.outages_s],
        "program": [
            {"name": "probe", "command": [sys.executable, str(probe), "{number}", "{all}", "{scenario}/plan.json"]}
        ],
    }
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "delays.csv").write_text("".join(["source,target,one_way_ms\n", *delays]))
    (folder / "plan.json").write_text(json.dumps(plan))
    (folder / "suite.toml").write_text(tomli_w.dumps(scenario))
    return folder / "suite.toml"


def emulate(scenario, folder):
    """Run a scenario's programs and return the result. Exit if a probe fails, since probes never end by themselves."""
    folder.mkdir(parents=True, exist_ok=True)
    result = Emulation(build_world(scenario), folder).run()
    for program in result.programs:
        if program.exit_code is not None:
            sys.exit(f"The probe of member {program.member} failed: {program.printed}")
    return result


def read_times(folder):
    """Read the milliseconds of each message from the probes' logs, by the numbers of its connection and its step."""
    times_ms = defaultdict(dict)
    for log in (folder / "logs").iterdir():
        for line in log.read_text().splitlines():
            connection, step, took_ms = line.split()
            times_ms[int(connection)][int(step)] = float(took_ms)
    return times_ms
