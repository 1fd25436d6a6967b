"""Compares Quorbit's Raft with etcd: the latency of single writes at five satellites, or both under load.

`python -m benchmarks.etcd` runs the scenario `raft_in_orbit` without its faults: first Quorbit's Raft in virtual time,
then etcd under `quorbit emulate`, with one writer at each member, once with its files in memory and once on the disk.
Replica 0 leads in all of them. It needs etcd (Debian: etcd-server).

`python -m benchmarks.etcd uplinks` raises the load on three replicas with narrow uplinks beyond saturation, in three
minutes. It replaces the stored measurement.
"""

import argparse
import json
import sys
import time
from collections.abc import Sequence
from copy import replace
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np

from benchmarks.engine import WITHOUT_QUEUES
from benchmarks.narrow_uplinks import etcd_load
from quorbit.emulate.emulation import Emulation
from quorbit.scenario import load_scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world

WRITER: Final = Path(__file__).parents[1] / "tests/realtime/programs/etcd_writer.py"
LEADER: Final = 0
SETTLED_S: Final = 15.0
"""The time that etcd gets to start and to transfer its leadership to replica 0."""
WRITING_S: Final = 40.0
"""The duration of the period in which writes are measured."""
MEMORY: Final = Path("/dev/shm")


def raft_ms() -> list[float]:
    """Simulate Raft, and return each replica's median write latency in ms: the delay to the leader plus the time until
    the replica commits the block."""
    scenario = load_scenario("raft_in_orbit", (WITHOUT_QUEUES, "fault=[]", f"duration_s={WRITING_S}"))
    result, world = simulate(scenario), build_world(scenario)
    proposed_ns = result.blocks["proposed_ns"].to_numpy()
    row, replica = (result.arrivals[name].to_numpy() for name in ("row", "replica"))
    committed_ns = result.arrivals["committed_ns"].fill_null(-1).to_numpy()
    to_leader_ns = world.delays.at(0).delay_ns[:, LEADER]
    final = committed_ns >= 0
    took_ns = (committed_ns - proposed_ns[row])[final]
    return [
        float(np.median(took_ns[replica[final] == each]) + to_leader_ns[each]) / 1e6
        for each in range(len(to_leader_ns))
    ]


def etcd_ms(folder: Path) -> list[float]:
    """Emulate etcd with its files in `folder`, and return each member's median write latency in ms."""
    until_s = time.time() + SETTLED_S + WRITING_S
    etcd, _ = load_scenario("etcd_in_orbit").program
    command = [sys.executable, str(WRITER), "{number}", str(until_s)]
    writer = replace(etcd, name="writer", command=command, ready=None)
    scenario = load_scenario("raft_in_orbit", (WITHOUT_QUEUES, "fault=[]", f"duration_s={SETTLED_S + WRITING_S + 5}"))
    world = build_world(replace(scenario, program=[etcd, writer]))
    result = Emulation(world, folder).run()
    print(f"{result.lateness_ms.p99:.2f} ms late at p99, with files in {folder.parent}", file=sys.stderr)
    notes = [folder / "files" / str(member) / "acknowledged" for member in range(len(world.delays.endpoints))]
    writes = [[json.loads(line) for line in file.read_text().splitlines()] for file in notes]
    return [median(each["ms"] for each in own if each["at_s"] > until_s - WRITING_S) for own in writes]


def compare_single_writes() -> None:
    """Print the table of each replica's write latency."""
    plan = build_world(load_scenario("raft_in_orbit")).delays
    delay_ns = plan.at(0).delay_ns
    there_and_back = delay_ns[:, LEADER] + delay_ns[LEADER]
    # A write needs three replicas, and the leader is one of them.
    light_ms = (there_and_back + np.sort(there_and_back)[len(delay_ns) // 2]) / 1e6
    columns = [light_ms.tolist(), raft_ms()]
    for place in (str(MEMORY), None):
        with TemporaryDirectory(prefix="quorbit-etcd-", dir=place) as folder:
            columns.append(etcd_ms(Path(folder)))
    heads = ("light", "Raft", "etcd", "etcd, disk")
    print(f"{'ms for a write at':<24}" + "".join(f"{head:>12}" for head in heads))
    for member, row in enumerate(zip(*columns, strict=True)):
        name = f"{plan.endpoints[member]}{', leads' if member == LEADER else ''}"
        print(f"{name:<24}" + "".join(f"{value:>12.1f}" for value in row))


def main(words: Sequence[str]) -> None:
    """Run the emulation and the simulation, and print the comparison."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.etcd", description=__doc__)
    parser.add_argument("network", nargs="?", choices=("orbit", "uplinks"), default="orbit")
    parser.add_argument("--stored", action="store_true", help="uplinks: only simulate, beside the stored measurement")
    options = parser.parse_args(words)
    if options.stored and options.network != "uplinks":
        parser.error("only uplinks has a stored measurement")
    if options.network == "orbit":
        compare_single_writes()
        return
    if not options.stored:
        etcd_load.measure(Path("runs", "etcd-uplinks"))
    print(*etcd_load.compare(), sep="\n")


if __name__ == "__main__":
    main(sys.argv[1:])
