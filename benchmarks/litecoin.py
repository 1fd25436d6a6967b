"""Compares the stale blocks of four emulated Litecoin Core miners with those of a simulation.

`python -m benchmarks.litecoin orbit` runs the example `litecoin_in_orbit`, and `far` puts its miners 500 ms apart. The
simulation then mines at the times at which the real miners did, so that the two can be compared block by block.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple

from quorbit import Scenario, load_scenario, simulate
from quorbit.consensus.protocols.longest_chain import LongestChain, LongestChainParameters
from quorbit.consensus.replica import Seat
from quorbit.emulate.emulation import Emulation
from quorbit.emulate.emulation_result import EmulationResult
from quorbit.emulate.event_times import EventRow, rows_in
from quorbit.emulate.isolation import IsolationError
from quorbit.emulate.requirements import check_for_emulation
from quorbit.measure.statistics import wilson
from quorbit.scenario import ScenarioError, make_scenario
from quorbit.world.build import build_world

NETWORKS: Final[Mapping[str, Mapping[str, Any]]] = {
    "orbit": {},
    "far": {
        "committee": [{"on": "laboratory", "count": 4}],
        "shell": [],
        "network.model": "fixed",
        "network.delay_ms": 500,
        "program.1.environment.BLOCK_INTERVAL_S": "2.5",
    },
}
"""Changes to the example."""
NEVER_NS: Final = 10**17
SETTLING_NS: Final = 5_000_000_000
"""Time that the simulation runs on after the last block, so that it arrives."""


class ReplayParameters(LongestChainParameters, frozen=True, kw_only=True):
    """The longest chain's keys, and when to mine."""

    times_file: str = ""
    """A JSON file with each block's miner and time in ns. The list is too long for a scenario's key."""


class ReplayedMiner(LongestChain):
    """A miner that finds its blocks at given times."""

    Parameters = ReplayParameters
    parameters: ReplayParameters

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        blocks = json.loads(Path(self.parameters.times_file).read_bytes())
        self._times_ns: Iterator[int] = (at_ns for miner, at_ns in blocks if miner == seat.me)

    def draw_instant(self) -> int:
        self._instant_ns = next(self._times_ns, NEVER_NS)
        self._instants += 1
        return self._instant_ns


class Outcome(NamedTuple):
    """What became of the blocks of a run, which are named by their real hashes."""

    parents: dict[str, str]
    """Each block's parent, in the order of mining."""
    arrivals_ns: dict[tuple[str, int], int]
    """The time from mining until a block was at another replica."""

    def stale(self) -> set[str]:
        """Return the blocks outside the longest chain. Of equally long chains, the one completed first counts."""
        heights: dict[str, int] = {}
        for block, parent in self.parents.items():
            heights[block] = heights.get(parent, 0) + 1
        stale = set(heights)
        block = max(heights, key=heights.__getitem__)
        while block in stale:
            stale.remove(block)
            block = self.parents[block]
        return stale


def replay(scenario: Scenario, mined: Sequence[EventRow]) -> Outcome:
    """Simulate `scenario` with the miners and times of `mined`."""
    tables = tomllib.loads(scenario.toml())
    tables["consensus"]["protocol"] = "benchmarks.litecoin:ReplayedMiner"
    tables["duration_s"] = (mined[-1].at_ns + SETTLING_NS) / 1e9
    with TemporaryDirectory() as folder:
        file = Path(folder, "times.json")
        file.write_text(json.dumps([(row.member, row.at_ns) for row in mined]), encoding="utf-8")
        tables["consensus"]["parameters"]["times_file"] = str(file)
        result = simulate(make_scenario(tables))
    blocks = result.blocks.to_pylist()
    in_order = sorted(blocks, key=lambda block: block["proposed_ns"])
    real = {block["block"]: row for block, row in zip(in_order, mined, strict=True)}
    names = {block: row.key for block, row in real.items()}
    arrivals_ns = {}
    for arrival in result.arrivals.to_pylist():
        row = real[blocks[arrival["row"]]["block"]]
        if arrival["replica"] != row.member:
            arrivals_ns[row.key, arrival["replica"]] = arrival["held_ns"] - row.at_ns
    return Outcome({names[block["block"]]: names.get(block["parent"], "") for block in in_order}, arrivals_ns)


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


def main(words: Sequence[str]) -> None:
    """Run the emulation and its replay, and print the comparison."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.litecoin", description=__doc__)
    parser.add_argument("network", choices=NETWORKS)
    parser.add_argument("--seconds", type=float, default=1500, help="how long to mine (default: %(default)s)")
    options = parser.parse_args(words)
    folder = Path("runs", f"litecoin-{options.network}")
    try:
        scenario = load_scenario("litecoin_in_orbit", set={**NETWORKS[options.network], "duration_s": options.seconds})
        check_for_emulation(scenario)
        folder.mkdir(parents=True, exist_ok=True)
        print(f"mining for {options.seconds:g} s; logs in {folder}", file=sys.stderr)
        result = Emulation(build_world(scenario), folder).run()
    except (ScenarioError, IsolationError) as error:
        sys.exit(str(error))
    result.write(folder)
    if result.failed or result.never_started:
        sys.exit(f"a program failed: see the logs in {folder}")
    if result.invalid:
        sys.exit(result.invalid)
    if all(way.source == way.target for way in result.event_ways):
        sys.exit("no block reached another miner: raise --seconds")
    print(*describe(*outcomes(result, folder)), sep="\n")


if __name__ == "__main__":
    main(sys.argv[1:])
