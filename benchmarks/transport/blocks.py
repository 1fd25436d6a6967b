"""Blocks over uplinks, random loss and dishes: the kernel's TCP beside `network.model = "full"`.

`blocks_measured.jsonl` has a line for each suite. They were measured on Linux 7.3 with a program that is not part of
Quorbit, so they can only be compared, and not measured again:

- Each host had its own network namespace, and sent the messages of the suite's pattern over Linux's TCP.
- A forwarder added Quorbit's delays between still satellites, the loss, and the gaps of a dish. It was at most 10 ms
  late at the 99th percentile.
- A host's uplink was the kernel's queue. Dishes, modems and downlinks were FIFO queues beyond the host.
- Each suite ran two to six times. `linux_ms` has the figures of all runs together, `runs_p50_p90_ms` those of each run,
  and `predicted_ms` the prediction that was written down before the measurement.

Times run from a block's proposal to its arrival at each other host, or to PBFT's finality at the median replica.
"""

import json
import math
import random
from collections import defaultdict
from functools import partial
from pathlib import Path
from statistics import mean, median_low
from tempfile import TemporaryDirectory
from typing import Literal, NamedTuple

import numpy as np

from benchmarks.mining_replay import simulate_mined
from benchmarks.transport.cases import KB, TRANSPORTS
from benchmarks.transport.replay import Case
from quorbit import make_scenario, simulate
from quorbit.world.build import build_world

STORED = Path(__file__).with_name("blocks_measured.jsonl")
LATE_P99_MS = 10.0
QUIET_S = 8
"""No block is mined in the last seconds of a run, so that all arrive."""
CITIES = ["London", "New York", "Tokyo", "Sydney", "Mumbai", "Madrid", "Chicago", "Singapore", "Frankfurt", "Seoul"]
FIGURES = {f"p{rank}": partial(np.percentile, q=rank) for rank in (50, 90, 99)} | {"mean": mean}
"""The figures of each suite, by the `state` of their rows."""


class Suite(NamedTuple):
    pattern: Literal["direct", "push", "pull", "pbft"]
    """Miners send each block to all hosts, or gossip pushes or announces it, or PBFT's leader proposes it."""
    transport: str
    hosts: int
    block_kb: int
    interval_s: float
    duration_s: float
    starts_s: list[float]
    """For each run, the time of the first mined block."""
    seed: int = 1
    """Draws the places of the hosts, and their peers."""
    miners: int = 1
    """The first hosts, which take turns."""
    loss: float = 0.0
    uplink_mbps: float | list[float] | None = None
    dish: str = ""
    """The dish of the first host."""
    ground_links_mbps: list[dict[str, float]] | None = None
    """For each host, the limits of its ground link, which queues beyond the host."""
    ground_buffer_mb: float | None = None
    new_for_blocks: int = 0
    """If not 0, a run has so many blocks over new connections, and all count. Otherwise the first quarter does not."""

    def group(self, figure):
        """Return the group of a figure in the summary."""
        return f"{TRANSPORTS[self.transport]['control'].upper()} blocks, {figure}"


_LINES = [json.loads(line) for line in STORED.read_bytes().splitlines()]
SUITES = {line["suite"]: Suite(**line["setup"]) for line in _LINES}
LINUX_MS = {line["suite"]: line["linux_ms"] for line in _LINES}


def case_of(suite, figure):
    return Case(suite.transport, 0, suite.block_kb * KB, figure)


def peers_of(suite):
    """Return the pairs of peers: two random rings without a common pair, which give each host four."""
    rng, ring, pairs = random.Random(suite.seed), list(range(suite.hosts)), set()
    while len(pairs) != 2 * suite.hosts:
        pairs = set()
        for _ in range(2):
            rng.shuffle(ring)
            pairs |= {tuple(sorted((ring[at - 1], ring[at]))) for at in range(suite.hosts)}
    return sorted(pairs)


def placement_of(suite):
    """Return the tables that place the hosts, in the same way for every seed of a run."""
    if not (suite.dish or suite.ground_links_mbps):
        tables = {"constellation": "iridium", "committee": [{"on": "orbit", "count": suite.hosts, "select": "random"}]}
        hosts = build_world(make_scenario(tables | {"seed": suite.seed})).delays.endpoints
        tables["committee"][0]["select"] = [str(host) for host in hosts]
        return tables | {"network": {}}
    cities = random.Random(suite.seed).sample(CITIES, suite.hosts)
    stations, network = [{"name": city} for city in cities], {"gsl_policy": "best"}
    if suite.dish:
        stations[0]["dish"] = suite.dish
    if suite.ground_links_mbps:
        network["gsl_buffer_mb"] = suite.ground_buffer_mb
        for station, rates in zip(stations, suite.ground_links_mbps, strict=True):
            station |= {"gsl_rate_mbps": rates} if rates else {}
    return {
        "shell": [{"planes": 18, "satellites_per_plane": 18, "altitude_km": 1200, "inclination_deg": 55}],
        "ground_station": stations,
        "committee": [{"on": "ground", "select": [f"gs/{city}" for city in cities]}],
        "network": network,
    }


def tables_of(suite, folder):
    """Return the tables of a suite's scenario. The file of its peers is written into `folder`."""
    tables = placement_of(suite)
    network = tables["network"]
    network |= {"model": "full", "loss": suite.loss, "transport": dict(TRANSPORTS[suite.transport])}
    network |= {"update_interval_s": math.inf, "reconfiguration_interval_s": math.inf}
    tables["workload"] = {"block_bytes": suite.block_kb * KB, "transaction_bytes": KB}
    tables["compute"] = {"signatures": "modelled", "sign_us": 0, "verify_us": 0}
    if suite.uplink_mbps:
        tables["committee"][0]["uplink_mbps"] = suite.uplink_mbps
    if suite.new_for_blocks:
        network["transport"] |= {"warm": False, "handshake_trips": 0}
        tables["duration_blocks"] = suite.new_for_blocks
    else:
        tables["duration_s"] = suite.duration_s
    if suite.pattern in ("push", "pull"):
        file = folder / "peers.csv"
        file.write_text("".join(f"{one},{other}\n" for one, other in peers_of(suite)), encoding="utf-8")
        push, lazy = (4, 0) if suite.pattern == "push" else (0, 4)
        network["dissemination"] = "gossip"
        network["gossip"] = {"peers_file": str(file), "push": push, "lazy": lazy, "retry_ms": 0}
    if suite.pattern == "pbft":
        consensus = {"protocol": "pbft", "parameters": {"block_interval_ms": suite.interval_s * 1000}}
    else:
        consensus = {"protocol": "longest_chain", "parameters": {"block_interval_s": 6000, "confirmations": 1}}
    return tables | {"consensus": consensus | {"delta_ms": 60_000}}


def times_of_run(suite, tables, start_s):
    """Simulate one run, and return the times in ms that count."""
    is_pbft = suite.pattern == "pbft"
    if is_pbft:
        result = simulate(make_scenario(tables))
    else:
        numbers = range(int((suite.duration_s - QUIET_S - start_s) / suite.interval_s) + 1)
        mined = [(number % suite.miners, round((start_s + number * suite.interval_s) * 1e9)) for number in numbers]
        result = simulate_mined(tables, mined)
    blocks, by_block = result.blocks.to_pylist(), defaultdict(list)
    for row in result.arrivals.to_pylist():
        block, at_ns = blocks[row["row"]], row["committed_ns" if is_pbft else "held_ns"]
        if at_ns is not None and (is_pbft or row["replica"] != block["proposer"]):
            by_block[block["proposed_ns"]].append((at_ns - block["proposed_ns"]) / 1e6)
    counted = [each for _, each in sorted(by_block.items())][0 if suite.new_for_blocks else len(by_block) // 4 :]
    if is_pbft:
        return [median_low(each) for each in counted if len(each) == suite.hosts]
    return [*each for each in counted]


def modelled(suite):
    """Return each figure of the model, over as many runs as were measured."""
    with TemporaryDirectory() as folder:
        tables, times_ms = tables_of(suite, Path(folder)), []
        for seed, start_s in enumerate(suite.starts_s, 1):
            times_ms += times_of_run(suite, tables | {"seed": seed}, start_s)
    return {case_of(suite, figure): float(compute(times_ms)) for figure, compute in FIGURES.items()}
