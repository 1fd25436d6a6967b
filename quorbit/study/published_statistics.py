"""Latency statistics that other benchmarks publish but Quorbit's results lack, computed from a run's commits."""

import math
from collections import defaultdict
from typing import Final, Literal

import msgspec
import numpy as np

from quorbit.consensus.messages import Block, Message
from quorbit.consensus.replica import Dag
from quorbit.consensus.types import ReplicaId
from quorbit.measure.statistics import percentile
from quorbit.network.arrays import FloatArray
from quorbit.node.downtimes import hosts_up
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.trace_observers import Observer
from quorbit.result.model import Result
from quorbit.scenario import Scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import World
from quorbit.world.load_takers import LoadTakers
from quorbit.world.run_settings import Setup

Statistic = Literal["first_commit", "pair_mean", "pair_bucket_median", "round_trip", "arrival_p95"]
"""The names of the latency statistics that publications use:

- first_commit: the mean over transactions of the time from their block's proposal to its first commit anywhere.
- pair_mean: the mean time from submission to commit over all pairs of transaction and replica.
- pair_bucket_median: the median over the same pairs, as Prometheus interpolates it from `BUCKETS_MS`.
- round_trip: for each pair of places, the median over time of the mean round trip. It needs no blocks.
- arrival_p95: the 95th percentile of the time from a block's proposal until a replica has it, over all such pairs.
"""
BUCKETS_MS: Final = (0, 100, 250, 500, 750, 1000, 1250, 1500, 1750, 2000, 2500, 3000, 4000, 5000, 10_000)
"""The bounds of the lower buckets of Mysticeti's latency histogram. Source: github.com/asonnino/mysticeti,
crates/dag/src/metrics/coarse.rs at 96dee8d."""


class _Commits(Observer):
    """Records when each block was first proposed, and when replicas committed it."""

    def __init__(self, is_dag: bool) -> None:
        self._is_dag = is_dag
        self.proposed_ns: dict[Block, int] = {}
        self.committed_ns: defaultdict[tuple[int, int, int], list[int]] = defaultdict(list)

    def key(self, block: Block) -> tuple[int, int, int]:
        """Return an identifier for `block` that stays the same from its proposal to its commit."""
        # DAG protocols assign the height only at the commit, so their key ignores the height.
        return block.proposer, block.view, 0 if self._is_dag else block.height

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        self.proposed_ns.setdefault(block, now_ns)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.committed_ns[self.key(block)].append(now_ns)


def bucket_median(values_ms: FloatArray) -> float:
    """Estimate the median of `values_ms` as Prometheus does, by linear interpolation in the histogram `BUCKETS_MS`."""
    shares = np.searchsorted(np.sort(values_ms), BUCKETS_MS, side="right") / len(values_ms)
    return float(np.interp(0.5, shares, BUCKETS_MS))


def arrival_p95_ms(result: Result) -> float:
    """Return the statistic `arrival_p95`. A block that never arrived counts as infinitely late."""
    proposed_ns = result.blocks["proposed_ns"].to_numpy()[result.arrivals["row"].to_numpy()]
    took_ns = np.nan_to_num(result.arrivals["held_ns"].to_numpy() - proposed_ns, nan=math.inf)
    return percentile(np.sort(took_ns), 0.95) / 1e6 if len(took_ns) else math.nan


class Probe(msgspec.Struct, frozen=True):
    """Measures one latency statistic over the blocks that are proposed within a time window."""

    statistic: Statistic
    window_s: tuple[float, float]
    pairs: tuple[tuple[str, str], ...] = ()
    """The endpoints between which `round_trip` is measured."""

    def run(self, scenario: Scenario, world: World) -> tuple[Result, float | dict[str, float]]:
        """Simulate a scenario, and return its result and the latency statistic that this probe measures, in ms.

        The statistic is NaN if any measured block was never committed. Round trips are keyed by their pair's index.
        """
        if self.statistic == "round_trip":
            return simulate(scenario, sky=world), self._round_trips_ms(world)
        if self.statistic == "arrival_p95":
            result = simulate(scenario, sky=world)
            return result, arrival_p95_ms(result)
        # Omitting uncommitted blocks would bias the statistic. Statistics named `pair_*` cover all (transaction,
        # replica) pairs. They need a scenario without clients or batches, in which every replica commits that is
        # up at the end.
        setup = Setup(world, load_protocol(scenario.consensus.protocol))
        commits = _Commits(isinstance(setup.facts.shape, Dag))
        result = simulate(scenario, sky=world, observers=[commits])
        return result, self._compute(commits, setup)

    def _round_trips_ms(self, world: World) -> dict[str, float]:
        """Sample each update of the delays in the window. A sample without a route counts as infinitely long."""
        places = list(dict.fromkeys(*pair for pair in self.pairs))
        one, other = np.array([[places.index(place) for place in pair] for pair in self.pairs]).T
        plan, samples = world.delays_between(places), []
        for at_s in np.arange(*self.window_s, world.scenario.network.update_interval_s):
            now = plan.at(round(at_s * 1e9))
            delay_ms = np.where(now.reachable, now.mean_delay_ns / 1e6, math.inf)
            samples.append(delay_ms[one, other] + delay_ms[other, one])
        return {str(index): float(median) for index, median in enumerate(np.median(samples, axis=0))}

    def _compute(self, commits: _Commits, setup: Setup) -> float:
        blocks = [
            (block, at_ns, commits.committed_ns[commits.key(block)])
            for block, at_ns in commits.proposed_ns.items()
            if block.payload.count and self.window_s[0] <= at_ns / 1e9 < self.window_s[1]
        ]
        needed = 1 if self.statistic == "first_commit" else len(hosts_up(setup.down, setup.config.duration_ns)[0])
        if not blocks or any(len(commits_ns) < needed for _, _, commits_ns in blocks):
            return math.nan
        if self.statistic == "first_commit":
            times_ns = [min(commits_ns) - at_ns for _, at_ns, commits_ns in blocks]
            return float(np.average(times_ns, weights=[block.payload.count for block, _, _ in blocks])) / 1e6
        pool = setup.config.mempool(setup.facts, LoadTakers(setup).at)
        pool.arrived(setup.config.duration_ns)
        pairs_ns = [np.subtract.outer(each, pool.arrivals_ns(block.payload)).ravel() for block, _, each in blocks]
        pairs_ms = np.concatenate(pairs_ns) / 1e6
        return float(pairs_ms.mean()) if self.statistic == "pair_mean" else bucket_median(pairs_ms)
