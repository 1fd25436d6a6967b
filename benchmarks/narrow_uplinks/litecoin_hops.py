"""Compares the time that full blocks take over up to three hops in Litecoin Core with that in `longest_chain`."""

import sys

import numpy as np

from benchmarks.mining_replay import replay
from benchmarks.narrow_uplinks import measurements
from benchmarks.narrow_uplinks.litecoin_miner import PHASES, WARM_UP
from quorbit import load_scenario
from quorbit.emulate.event_times import EventRow, rows_in

SCENARIO = measurements.FOLDER / "litecoin.toml"
LEAD_IN_MS = 1000


def measure(folder):
    """Emulate Litecoin Core in `folder`. Store when each miner adopted its block, and how much later the others did."""
    result = measurements.emulate_or_exit(load_scenario(SCENARIO), folder)
    events = rows_in(result.log_events)
    mined = sorted((row for row in events if row.member == row.first_member), key=lambda row: row.at_ns)
    shares = [phase.missing for phase in (WARM_UP, *PHASES) for _ in range(phase.blocks)]
    if len(events) != len(shares) * len(result.scenario.ground_station):
        sys.exit(f"not every node adopted every block: see the logs in {folder}")
    blocks = []
    for block, missing in list(zip(mined, shares, strict=True))[WARM_UP.blocks :]:
        later = [row for row in events if row.key == block.key and row.member != block.member]
        after_ms = [round(row.after_ns / 1e6) for row in sorted(later, key=lambda row: row.member)]
        at_ms = round(block.at_ns / 1e6)
        blocks.append({"missing": missing, "miner": block.member, "at_ms": at_ms, "after_ms": after_ms})
    measurements.store("litecoin", result, blocks)


def simulated_after_ms(missing, blocks):
    """Simulate `blocks` with their real miners and gaps, and return the times until the others had them."""
    compact = {"network.compact.missing": missing} if missing else {"network.compact.misses": 0}
    shift_ms = LEAD_IN_MS - blocks[0]["at_ms"]
    mined = [
        EventRow("mined", str(number), block["miner"], (block["at_ms"] + shift_ms) * 10**6, block["miner"], 0)
        for number, block in enumerate(blocks)
    ]
    return [after_ns / 1e6 for after_ns in replay(load_scenario(SCENARIO, set=compact), mined).arrivals_ns.values()]


def compare():
    """Yield the lines of the table that compares the stored measurement with today's simulation."""
    about, rows = measurements.stored("litecoin")
    yield about
    heads = ("Litecoin, median ms", "simulated", "Litecoin, p90 ms", "simulated")
    yield f"{'mempools lack':>13}{'arrivals':>10}" + "".join(f"{head:>21}" for head in heads)
    for phase in PHASES:
        blocks = [row for row in rows if row["missing"] == phase.missing]
        real_ms = [*block["after_ms"] for block in blocks]
        model_ms = simulated_after_ms(phase.missing, blocks)
        figures = [np.percentile(times_ms, percent) for percent in (50, 90) for times_ms in (real_ms, model_ms)]
        yield f"{100 * phase.missing:>11.0f} %{len(real_ms):>10}" + "".join(f"{each:>21,.0f}" for each in figures)
