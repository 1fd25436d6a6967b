"""A whole protocol: Simplex with blocks of 1 MB on ten satellites, over the kernel's TCP and in virtual time."""

import json
import sys
from collections import defaultdict
from pathlib import Path
from statistics import median_low

from benchmarks.transport.cases import MB, TRANSPORTS
from benchmarks.transport.replay import Case
from quorbit.scenario import load_scenario
from quorbit.virtual.simulation import simulate

SCENARIO = Path(__file__).with_name("simplex.toml")
REPLICAS = 10
SUITES = {f"simplex-{name.replace(' ', '-')}": name for name in ("cubic", "cubic no restart", "bbr")}
"""The transport of each suite."""


def probe_scenario(transport):
    """Load the scenario in which `simplex_probe.py` runs over a transport."""
    command = [sys.executable, str(SCENARIO.with_name("simplex_probe.py")), "{number}", "{all}", transport]
    return load_scenario(str(SCENARIO), ("program.0.name=probe", f"program.0.command={json.dumps(command)}"))


def by_turn(transport, times_ms):
    """Group the finality of consecutive blocks by the turn of their leader, whose connections are cold at first."""
    return {
        Case(transport, 0, MB, "first turn"): times_ms[:REPLICAS],
        Case(transport, 0, MB, "from the third turn"): times_ms[2 * REPLICAS :],
    }


def measured(transport, times_ms):
    """Return the time until half of the replicas had each block final, from the probes' times by replica and view."""
    by_view = defaultdict(list)
    for own_ms in times_ms.values():
        for view, took_ms in own_ms.items():
            by_view[view].append(took_ms)
    return by_turn(transport, [median_low(each) for _, each in sorted(by_view.items()) if len(each) == REPLICAS])


def modelled(transport):
    """Return the finality of each block of a run in virtual time."""
    keys = (f"network.transport.{key}={json.dumps(value)}" for key, value in TRANSPORTS[transport].items())
    result = simulate(load_scenario(str(SCENARIO), ("network.transport.warm=false", *keys)))
    return by_turn(transport, [each_ns / 1e6 for each_ns in result.blocks["finality_ns"].drop_null().to_pylist()])
