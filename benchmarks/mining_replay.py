"""Simulates `longest_chain` with the miners and mining times of a measurement."""

import json
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple

from quorbit import Result, Scenario, simulate
from quorbit.consensus.protocols.longest_chain import LongestChain, LongestChainParameters
from quorbit.consensus.replica import Seat
from quorbit.emulate.event_times import EventRow
from quorbit.scenario import make_scenario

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


def simulate_mined(tables: dict[str, Any], mined: Sequence[tuple[int, int]]) -> Result:
    """Simulate the longest chain of a scenario's `tables`, with each block's miner and time in ns from `mined`."""
    with TemporaryDirectory() as folder:
        file = Path(folder, "times.json")
        file.write_text(json.dumps(mined), encoding="utf-8")
        parameters = tables["consensus"]["parameters"] | {"times_file": str(file)}
        replayed = {"protocol": "benchmarks.mining_replay:ReplayedMiner", "parameters": parameters}
        return simulate(make_scenario(tables | {"consensus": tables["consensus"] | replayed}))


def replay(scenario: Scenario, mined: Sequence[EventRow], settling_ns: int = SETTLING_NS) -> Outcome:
    """Simulate `scenario` with the miners and times of `mined`."""
    tables = tomllib.loads(scenario.toml()) | {"duration_s": (mined[-1].at_ns + settling_ns) / 1e9}
    result = simulate_mined(tables, [(row.member, row.at_ns) for row in mined])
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
