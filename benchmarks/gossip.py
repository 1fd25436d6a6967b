"""Compares gossip through narrow uplinks over Linux's TCP with its simulation. Measuring takes five minutes."""

import argparse
import sys
from pathlib import Path
from statistics import median

from benchmarks.mining_replay import replay
from benchmarks.narrow_uplinks import measurements
from benchmarks.narrow_uplinks.gossip_relay import BLOCKS, MINERS, PHASES
from quorbit import load_scenario
from quorbit.emulate.event_times import EventRow, rows_in

SCENARIO = measurements.FOLDER / "gossip.toml"
HOSTS, PEERS, UPLINK_MBPS = 24, 6, 8
MODELS = "full", "latency"


def measure(folder):
    """Emulate the relays in `folder`, and store how long each block took to each host but its miner."""
    result = measurements.emulate_or_exit(load_scenario(SCENARIO), folder)
    events = sorted(rows_in(result.log_events), key=lambda row: row.member)
    if len(events) != len(BLOCKS) * HOSTS:
        sys.exit(f"not every host received every block: see the logs in {folder}")
    blocks = []
    for number, (phase, miner) in enumerate(BLOCKS):
        after_ms = [round(row.after_ns / 1e6) for row in events if row.key == str(number) and row.member != miner]
        blocks.append({"pushed": phase.pushed, "bytes": phase.size_bytes, "miner": miner, "after_ms": after_ms})
    measurements.store("gossip", result, blocks)


def measured_ms(phase):
    """Return the median time from a block's miner to another host under Linux."""
    _, rows = measurements.stored("gossip")
    blocks = [row for row in rows if (row["pushed"], row["bytes"]) == (phase.pushed, phase.size_bytes)]
    return median(*block["after_ms"] for block in blocks)


def simulated_ms(phase, model, **gossip):
    """Return the same median from a simulation with the same miners and gaps. `gossip` has further keys."""
    gossip |= {"push": PEERS, "lazy": 0} if phase.pushed else {"push": 0, "lazy": PEERS}
    settings = {f"network.gossip.{key}": value for key, value in gossip.items()}
    settings |= {
        "network.model": model,
        "committee.0.uplink_mbps": UPLINK_MBPS,
        "workload.block_bytes": phase.size_bytes,
    }
    gap_ns = phase.gap_s * 10**9
    mined = [EventRow("mined", str(turn), miner, turn * gap_ns, miner, 0) for turn, miner in enumerate(MINERS, 1)]
    outcome = replay(load_scenario(SCENARIO, set=settings), mined, settling_ns=gap_ns)
    return median(outcome.arrivals_ns.values()) / 1e6


def compare():
    """Yield the lines of the table that compares the stored measurement with today's simulations."""
    about, _ = measurements.stored("gossip")
    yield about
    yield f"{'blocks':<20}" + "".join(f"{head:>18}" for head in ("Linux, median ms", *MODELS))
    for phase in PHASES:
        name = f"{'pushed' if phase.pushed else 'requested'}, {phase.size_bytes // 1000:,} kB"
        figures = [measured_ms(phase), *(simulated_ms(phase, model) for model in MODELS)]
        yield f"{name:<20}" + "".join(f"{each:>18,.0f}" for each in figures)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m benchmarks.gossip", description=__doc__)
    parser.add_argument("--stored", action="store_true", help="only simulate, beside the stored measurement")
    if not parser.parse_args().stored:
        measure(Path("runs", "gossip"))
    print(*compare(), sep="\n")
