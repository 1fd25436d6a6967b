"""Shared links: eight hosts take turns to send a block to all others, over the kernel's TCP and in virtual time.

Unless the uplink queues in the host, the kernel's packets cross Quorbit's own queues,
so only TCP is independent of the model.
"""

import json
import math
import sys
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

from benchmarks.transport.cases import TRANSPORTS
from benchmarks.transport.replay import Case
from quorbit import make_scenario, simulate

HOSTS = 8
PERIOD_S = 3
ROUNDS, COLD_ROUNDS = 4, 2
"""Each host sends this many blocks, of which the first find cold connections and do not count."""
CITIES = ["London", "Madrid", "New York", "Chicago", "Tokyo", "Mumbai", "Singapore", "Sydney"]


class Suite(NamedTuple):
    transport: str
    size_bytes: int
    laser_mbps: float = 100_000
    buffer_mb: float = 1000
    uplink_mbps: float | None = None
    """With an uplink, the hosts are stations. The model meets it as `uplink_mbps`."""
    queues_in_host: bool = False
    """True if the kernel's own queue limits the uplink. Otherwise a ground link does, beyond the host like a modem."""

    @property
    def group(self):
        """The group in the summary. Each rate has its own, so that a good one cannot hide a miss."""
        if self.uplink_mbps is not None:
            return "Uplinks in hosts" if self.queues_in_host else "Uplinks"
        return "Small buffers" if self.buffer_mb < 1 else f"Lasers, {self.laser_mbps:g} Mbit/s"


SUITES = {
    "lasers-10": Suite("cubic", 400_000, 10),
    "lasers-10-tuned": Suite("cubic no restart", 400_000, 10),
    "lasers-30": Suite("cubic", 1_000_000, 30),
    "lasers-2-tuned": Suite("cubic no restart", 50_000, 2),
    "lasers-10-buffers": Suite("cubic no restart", 400_000, 10, buffer_mb=0.125),
    "uplink-10": Suite("cubic", 200_000, uplink_mbps=10),
    "uplink-10-tuned": Suite("cubic no restart", 200_000, uplink_mbps=10),
    "host-uplink-10": Suite("cubic", 200_000, uplink_mbps=10, queues_in_host=True),
    "host-uplink-10-tuned": Suite("cubic no restart", 200_000, uplink_mbps=10, queues_in_host=True),
}


def tables_of(suite):
    network = {"model": "links", "isl_rate_gbps": suite.laser_mbps / 1e3, "isl_buffer_mb": suite.buffer_mb}
    network |= {"update_interval_s": math.inf, "reconfiguration_interval_s": math.inf}
    shell = {"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 55}
    if suite.uplink_mbps is None:
        return {"shell": [shell], "committee": [{"on": "s1", "count": HOSTS, "select": "random"}], "network": network}
    return {
        "shell": [shell | {"planes": 18, "satellites_per_plane": 18}],
        "ground_stations": CITIES,
        "committee": [{"on": "ground"}],
        "network": network | {"gsl_policy": "best"},
    }


def probe_scenario(suite):
    """Make the scenario in which `broadcast_probe.py` runs."""
    probe = [sys.executable, str(Path(__file__).with_name("broadcast_probe.py")), "{number}", "{all}"]
    program = {"name": "probe", "command": [*probe, suite.transport, str(suite.size_bytes), str(PERIOD_S)]}
    tables = tables_of(suite) | {"duration_s": PERIOD_S * (ROUNDS * HOSTS + 3), "program": [program]}
    if suite.queues_in_host:
        shape = f"tc qdisc replace dev orbit0 root tbf rate {suite.uplink_mbps}mbit burst 3100 limit 1500000"
        program["command"] = ["sh", "-c", f'{shape} && exec "$@"', "sh", *program["command"]]
        return make_scenario(tables)
    return make_scenario(tables, set={"network.gsl_rate_mbps.up": suite.uplink_mbps} if suite.uplink_mbps else {})


def case_of(suite, sender, receiver):
    return Case(suite.transport, 0, suite.size_bytes, f"{sender} to {receiver}")


def measured(suite, times_ms):
    """Return the times of each pair's blocks, from the probes' times by pair and turn."""
    return {
        case_of(suite, *divmod(pair, HOSTS)): [took_ms for _, took_ms in sorted(own_ms.items())][COLD_ROUNDS:]
        for pair, own_ms in times_ms.items()
    }


def modelled(suite):
    """Return the times of each pair's blocks in a run of miners, whose blocks are so rare that they seldom overlap."""
    mining = {"consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 1000}}}
    tables = tables_of(suite) | mining | {"duration_blocks": 60, "workload": {"block_bytes": suite.size_bytes}}
    keys = TRANSPORTS[suite.transport] | {"warm": True}
    settings = [f"network.transport.{key}={json.dumps(value)}" for key, value in keys.items()]
    settings += [f"committee.0.uplink_mbps={suite.uplink_mbps}"] if suite.uplink_mbps else []
    result = simulate(make_scenario(tables, settings))
    blocks, found = result.blocks.to_pylist(), defaultdict(list)
    for row in result.arrivals.to_pylist():
        block = blocks[row["row"]]
        if row["held_ns"] is not None:
            found[case_of(suite, block["proposer"], row["replica"])].append(
                (row["held_ns"] - block["proposed_ns"]) / 1e6
            )
    return found
