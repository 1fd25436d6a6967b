"""Mines a long chain over the delays of sample blocks, for losses that are too frequent for the formula of two rivals.

Each mined block spreads as one of the samples did. So blocks do not delay one another, and no network is simulated.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.node.random_streams import numpy_random, python_random

BLOCKS: Final = 100_000
_BLOCKS_PER_CHECK: Final = 1_000


class MiningRules(NamedTuple):
    """The settings that decide races. Arrays have an entry per miner."""

    power: FloatArray
    """Shares of the hash power, which add up to 1."""
    build_s: FloatArray
    interval_s: float
    slot_s: float
    fetch_s: float
    """The wait before a miner asks for the missing parent of a block."""
    first_seen: bool
    """True if a miner keeps the block that it saw first; False if every block of a tie is as likely to win."""
    seed: int = 0


class RaceCounts(NamedTuple):
    """What became of the blocks of the long chain."""

    mined: IntArray
    """The number of blocks that spread as each sample did."""
    stale: IntArray
    """How many of those went stale."""
    forked_heights: int


class _RacedBlock(NamedTuple):
    sample: int
    found_s: float
    draw: float
    parent: int
    """The parent's index among the blocks of its height."""


def simulate_races(
    miners: IntArray,
    known_s: FloatArray,
    power: FloatArray,
    rules: MiningRules,
    check: Callable[[], None] = lambda: None,
) -> RaceCounts:
    """Mine `BLOCKS` blocks. The arrays have an entry per sample.

    `known_s[sample, miner]` is the time from choosing the sample's parent until that miner has the sample.
    `check` is called now and then, and may raise an exception to stop the work.
    """
    chain = _RacedChain(known_s, rules)
    for number, (found_s, sample) in enumerate(_draw_blocks(miners, power, rules)):
        if number % _BLOCKS_PER_CHECK == 0:
            check()
        chain.mine(sample, miners.item(sample), found_s)
    samples = [block.sample for rivals in chain.by_height for block in rivals]
    mined = np.bincount(samples, minlength=len(power))
    won = np.bincount(list(chain.winning_samples()), minlength=len(power))
    return RaceCounts(mined, mined - won, sum(len(rivals) > 1 for rivals in chain.by_height))


def _draw_blocks(miners: IntArray, power: FloatArray, rules: MiningRules) -> Iterator[tuple[float, int]]:
    """Return each block's time and sample, in order of time."""
    rng = numpy_random(rules.seed, "races/blocks")
    samples = rng.choice(len(power), BLOCKS, p=power / power.sum())
    found_s = rng.exponential(rules.interval_s, BLOCKS).cumsum()
    if rules.slot_s:
        slots = found_s // rules.slot_s
        _, once = np.unique([slots, miners[samples]], axis=1, return_index=True)  # a miner leads a slot only once
        found_s, samples = slots[once] * rules.slot_s, samples[once]
    return zip(found_s.tolist(), samples.tolist(), strict=True)


class _RacedChain:
    def __init__(self, known_s: FloatArray, rules: MiningRules) -> None:
        self.by_height: list[list[_RacedBlock]] = []
        self._known_s = known_s
        self._rules = rules
        self._rng = python_random(rules.seed, "races/ties")
        self._reached = [0] * len(rules.power)
        """The number of heights that each miner had after its last block."""

    def mine(self, sample: int, miner: int, now_s: float) -> None:
        height = len(self.by_height)
        parents = self._arrivals(height - 1, miner, now_s)
        if not parents:
            lowest = self._reached[miner]
            height = bisect_left(range(height), True, lowest, key=lambda each: not self._arrivals(each, miner, now_s))
            parents = self._arrivals(height - 1, miner, now_s)
        if height == len(self.by_height):
            self.by_height.append([])
        parent = self._break_tie(height - 1, parents)
        self.by_height[height].append(_RacedBlock(sample, now_s, self._rng.random(), parent))
        self._reached[miner] = height + 1

    def _arrivals(self, height: int, miner: int, now_s: float) -> list[tuple[float, int]]:
        """List (arrival time, index) for the blocks of `height` that `miner` has."""
        if height < 0:
            return [(0.0, 0)]  # genesis
        arrivals = []
        for index, block in enumerate(self.by_height[height]):
            at_s = block.found_s + self._known_s.item(block.sample, miner)
            if at_s <= now_s:
                arrivals.append((at_s, index))
        return arrivals

    def _break_tie(self, height: int, arrivals: list[tuple[float, int]]) -> int:
        if len(arrivals) == 1 or self._rules.first_seen:
            return min(arrivals)[1]
        indices = [index for _, index in arrivals]
        if self._rules.slot_s:
            return min(indices, key=lambda index: self.by_height[height][index].draw)
        return self._rng.choice(indices)

    def winning_samples(self) -> Iterator[int]:
        index = 0
        for rivals in reversed(self.by_height):
            yield rivals[index].sample
            index = rivals[index].parent
