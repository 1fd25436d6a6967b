"""Compares emulated Litecoin Core miners with a simulation: their stale blocks, or the time that full blocks take.

`python -m benchmarks.litecoin orbit` runs the example `litecoin_in_orbit`, and `far` puts its miners 500 ms apart. The
simulation then mines at the times at which the real miners did, so that the two can be compared block by block.

`hops` times blocks of 200 kB among ten miners with narrow uplinks, in five minutes. It replaces the stored
measurement.
"""

import argparse
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import Any, Final

from benchmarks.mining_replay import Outcome, replay
from benchmarks.narrow_uplinks import litecoin_hops
from benchmarks.narrow_uplinks.measurements import emulate_or_exit
from quorbit import ScenarioError, load_scenario
from quorbit.emulate.emulation_result import EmulationResult
from quorbit.emulate.event_times import rows_in
from quorbit.measure.statistics import wilson

NETWORKS: Final[Mapping[str, Mapping[str, Any]]] = {
    "orbit": {"network.model": "latency"},
    "far": {
        "committee": [{"on": "laboratory", "count": 4}],
        "shell": [],
        "network.model": "fixed",
        "network.delay_ms": 500,
        "program.1.environment.BLOCK_INTERVAL_S": "2.5",
    },
}
"""Changes to the example."""


def outcomes(result: EmulationResult, folder: Path) -> tuple[Outcome, Outcome]:
    """Return the outcome of the emulation whose logs are in `folder`, and that of its replay."""
    events = rows_in(result.log_events)
    mined = [row for row in events if row.event == "mined"]
    logs = "".join(file.read_text(encoding="utf-8") for file in folder.glob("logs/*-miner.log"))
    parents = dict(re.findall(r"mined (\w+) on (\w+)", logs))
    arrivals_ns = {(row.key, row.member): row.after_ns for row in events if row.member != row.first_member}
    return Outcome({row.key: parents[row.key] for row in mined}, arrivals_ns), replay(result.scenario, mined)


def describe(real: Outcome, simulated: Outcome) -> Iterator[str]:
    """Yield the lines of the comparison."""
    blocks = len(real.parents)
    # A real node logs only the blocks that it adopts.
    arrivals = real.arrivals_ns.keys() & simulated.arrivals_ns.keys()
    for name, outcome in (("Litecoin Core", real), ("simulated", simulated)):
        stale = len(outcome.stale())
        low, high = wilson(stale, blocks)
        arrival_ms = median(outcome.arrivals_ns[each] for each in arrivals) / 1e6
        rate = f"{stale} of {blocks} blocks stale (95 % interval {100 * low:.1f} to {100 * high:.1f} %)"
        yield f"{name}: {rate}, median arrival after {arrival_ms:.0f} ms"
    yield f"stale in both: {len(real.stale() & simulated.stale())}"


def compare_forks(network: str, seconds: float, folder: Path) -> Iterator[str]:
    """Run the example on one of `NETWORKS` and replay it, and return the lines of the comparison."""
    try:
        scenario = load_scenario("litecoin_in_orbit", set={**NETWORKS[network], "duration_s": seconds})
    except ScenarioError as error:
        sys.exit(str(error))
    result = emulate_or_exit(scenario, folder)
    if all(way.source == way.target for way in result.event_ways):
        sys.exit("no block reached another miner: raise --seconds")
    return describe(*outcomes(result, folder))


def main(words: Sequence[str]) -> None:
    """Run the emulation and its replay, and print the comparison."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.litecoin", description=__doc__)
    parser.add_argument("network", choices=[*NETWORKS, "hops"])
    parser.add_argument("--seconds", type=float, default=1500, help="orbit, far: how long to mine (default: 1500)")
    parser.add_argument("--stored", action="store_true", help="hops: only simulate, beside the stored measurement")
    options = parser.parse_args(words)
    folder = Path("runs", f"litecoin-{options.network}")
    if options.stored and options.network != "hops":
        parser.error("only hops has a stored measurement")
    if options.network != "hops":
        print(*compare_forks(options.network, options.seconds, folder), sep="\n")
        return
    if not options.stored:
        litecoin_hops.measure(folder)
    print(*litecoin_hops.compare(), sep="\n")


if __name__ == "__main__":
    main(sys.argv[1:])
