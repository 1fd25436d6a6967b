"""Compares etcd's latency and throughput under a rising load with those of Raft, which gets the same writes."""

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import numpy as np

from benchmarks.narrow_uplinks import measurements
from benchmarks.narrow_uplinks.etcd_writer import LOAD_S, RATES_PER_S, send_times_s
from quorbit import load_scenario, simulate

SCENARIO = measurements.FOLDER / "etcd.toml"
LEADER = 0
SETTLED_S = LOAD_S / 3
"""The first third of a phase does not count, because the queues are still filling."""
LEAD_IN_S, DRAIN_S = 2, 20
"""Time before and after the simulated writes."""


class Figures(NamedTuple):
    writes: int
    """The number of writes that the mean covers."""
    mean_ms: float
    committed_per_s: float


def figures_of(rate_per_s, done_s):
    """Summarise a phase, given the time at which each of its writes was committed at the leader."""
    sent_s, done_s = np.array(send_times_s(rate_per_s)), np.array(done_s)
    latency_s = (done_s - sent_s)[sent_s >= SETTLED_S]
    committed = np.count_nonzero((done_s >= SETTLED_S) & (done_s < LOAD_S))
    return Figures(len(latency_s), 1e3 * latency_s.mean(), committed / (LOAD_S - SETTLED_S))


def simulated_done_s(rate_per_s):
    """Simulate one phase, and return the times at which the leader commits its writes."""
    with TemporaryDirectory() as folder:
        trace = Path(folder, "trace.csv")
        trace.write_text("at_s\n" + "".join(f"{LEAD_IN_S + at_s}\n" for at_s in send_times_s(rate_per_s)))
        (client,) = load_scenario(SCENARIO).client
        changes = {"client": [{"at": client.at, "to": client.to, "trace": str(trace)}]}
        result = simulate(load_scenario(SCENARIO, set=changes | {"duration_s": LEAD_IN_S + LOAD_S + DRAIN_S}))
    transactions = result.blocks["transactions"].to_pylist()
    commits = [each for each in result.arrivals.to_pylist() if each["replica"] == LEADER and each["committed_ns"]]
    return sorted(each["committed_ns"] / 1e9 - LEAD_IN_S for each in commits for _ in range(transactions[each["row"]]))


def measure(folder):
    """Emulate etcd in `folder`, and store the times of its writes."""
    result = measurements.emulate_or_exit(load_scenario(SCENARIO), folder)
    _, *lines = (folder / "logs" / f"{LEADER}-writer.log").read_bytes().splitlines()
    if len(lines) < len(RATES_PER_S):
        sys.exit(f"the run ended before the last phase did: see the logs in {folder}")
    measurements.store("etcd", result, map(json.loads, lines))


def compare():
    """Yield the lines of the table that compares the stored measurement with today's simulation."""
    about, phases = measurements.stored("etcd")
    yield about
    yield f"{'offered per s':>13}{'writes':>8}{'etcd, ms':>10}{'Raft, ms':>10}{'etcd, per s':>13}{'Raft, per s':>13}"
    for phase in phases:
        rate_per_s = phase["rate_per_s"]
        real, model = figures_of(rate_per_s, phase["done_s"]), figures_of(rate_per_s, simulated_done_s(rate_per_s))
        yield (
            f"{rate_per_s:>13}{real.writes:>8}{real.mean_ms:>10,.0f}{model.mean_ms:>10,.0f}"
            f"{real.committed_per_s:>13.1f}{model.committed_per_s:>13.1f}"
        )
