"""Measures whose blocks go stale: the shares of each host group, and who loses far more than the others."""

import math
from collections.abc import Callable, Sequence
from typing import Annotated, Final, NamedTuple

import numpy as np
lazy from scipy.special import bdtr

from quorbit.consensus.float_sums import sum_in_order
from quorbit.measure.head_results import HeadMetrics
from quorbit.measure.result_structs import LESS, MORE, NEITHER, ReportPart
from quorbit.measure.statistics import Rate, design_effect, mean_cluster_size, proportion, wilson
from quorbit.network.arrays import BoolArray, FloatArray, IntArray

MOST_STALE: Final = 0.1
"""The stale rate up to which the formula of two rivals holds, and losses are in proportion to delays. The formula's
relative error can be as large as the rate itself, and twice that with two miners."""
UNEVEN_FACTOR: Final = 3
"""Losses are uneven if some replicas' stale rate is at least this many times that of the other honest replicas."""
FALSE_ALARM: Final = 0.001
"""The probability that losses count as uneven although all blocks go stale alike, and independently."""
ENOUGH_STALE: Final = 30
"""A count of fewer stale blocks is uncertain by more than a third."""
TOLERATED_FACTOR: Final = 1.25
"""An estimate may be off by this factor. Its bias reaches 15 %, which enough blocks would always reveal."""
FALSE_CONTRADICTIONS: Final = 0.01
"""The largest probability that some count contradicts an estimate that is within `TOLERATED_FACTOR`."""


class CommitteeShare(ReportPart, frozen=True, kw_only=True):
    """What became of the blocks and the votes of the replicas of one host group."""

    power_share: Annotated[float, NEITHER]
    """Their share of all stake or hash power."""
    final_share: Annotated[Rate, MORE]
    """Their share of the blocks on the final chain."""
    stale_rate: Annotated[Rate, LESS]
    """Share of their own blocks, up to the highest final height, that are stale."""
    out_of_contact: Annotated[float | None, LESS] = None
    """Share of the sample blocks behind the predicted stale rate that had to wait for a contact; only if some did."""
    heads: HeadMetrics | None = None
    """Their wrong votes for the head, reorganisations and commits; only with `consensus.main_chain`, which then takes
    the place of the final chain in these shares."""
    missed_signatures: Annotated[Rate | None, LESS] = None
    """Share of the final blocks whose certificate lacks a validator's vote, over all pairs of a block and one of their
    validators. Only with several host groups, without epochs, and if the protocol has a `certificate_rule`. The
    interval takes the validators of a group to miss the same blocks."""


class BlockCounts(NamedTuple):
    """The final and the stale blocks of `hosts` hosts. Each array has one element per block."""

    hosts: int
    proposers: IntArray
    is_stale: BoolArray
    races: IntArray
    """The result of `number_races`."""

    @property
    def final(self) -> IntArray:
        """Number of final blocks, by host."""
        return np.bincount(self.proposers[~self.is_stale], minlength=self.hosts)

    @property
    def stale(self) -> IntArray:
        """Number of stale blocks, by host."""
        return np.bincount(self.proposers[self.is_stale], minlength=self.hosts)

    def stale_rate(self, hosts: BoolArray) -> Rate:
        own = hosts[self.proposers]
        is_stale, races = self.is_stale[own], self.races[own]
        size = design_effect(is_stale, races)
        if not own.all():  # some hosts may lose a whole race, and their few races understate that variance
            size = max(size, mean_cluster_size(np.bincount(races[is_stale])))
        return proportion(int(is_stale.sum()), len(is_stale), size)


def number_races[Name](heights: IntArray, stale: Sequence[tuple[Name, Name, int]]) -> IntArray:
    """Return a number for each of the `heights`. Those that a stale branch spans were decided together, and share it.

    `stale` has the name, the parent and the height of each stale block.
    """
    names = {name for name, _, _ in stale}
    continued = sorted({height for _, parent, height in stale if parent in names})
    return heights - np.searchsorted(continued, heights, side="right")


def committee_shares(
    counts: BlockCounts,
    weights: FloatArray,
    tables: Sequence[int],
    names: Sequence[str | None],
    heads: Callable[[BoolArray], HeadMetrics] | None = None,
    missed: Callable[[BoolArray], Rate] | None = None,
) -> dict[str, CommitteeShare]:
    """Return the shares of each table by its name, or else its number.

    `tables` has that number for each host but the followers. `heads` and `missed` measure a mask of hosts.
    """
    return {
        names[table] or str(table): CommitteeShare(
            power_share=float(weights[hosts].sum() / weights.sum()),
            final_share=proportion(int(counts.final[hosts].sum()), int(counts.final.sum())),
            stale_rate=counts.stale_rate(hosts),
            heads=heads(hosts) if heads else None,
            missed_signatures=missed(hosts) if missed else None,
        )
        for table, hosts in _hosts_by_table(tables, len(weights)).items()
    }


def find_losers(counts: BlockCounts, honest: BoolArray, tables: Sequence[int]) -> BoolArray:
    """Return a mask of the honest hosts whose blocks go stale far more often than those of the other honest hosts.

    Whole tables are tested too, because each of their hosts may have too few blocks to stand out.
    """
    groups = [hosts & honest for hosts in _hosts_by_table(tables, len(honest)).values()]
    tests = len(groups) + int(honest.sum())
    total, lost, kept = counts.stale_rate(honest), counts.stale, counts.final

    def stands_out(stale: int, final: int) -> bool:
        return _evidence(stale, stale + final, total.count, total.of) > math.log(tests / FALSE_ALARM)

    alone = np.zeros(len(honest), dtype=np.bool_)
    for host in np.flatnonzero(honest & (lost > 0)):
        alone[host] = stands_out(int(lost[host]), int(kept[host]))
    losers = alone.copy()
    for hosts in groups:
        rest = hosts & ~alone  # one unlucky host does not make its table lose
        if stands_out(int(lost[rest].sum()), int(kept[rest].sum())):
            losers |= hosts
    return losers


def contradicts_estimate(count: int, of: int, estimated: float, tests: int) -> bool:
    """Return True if an exact binomial test, as one of several `tests`, rejects every rate near the estimate."""
    low, high = wilson(count, of) if of else (0.0, 1.0)
    if low <= estimated <= high:
        return False  # most runs end here, without the time for the import
    so_few = bdtr(count, of, estimated / TOLERATED_FACTOR)
    so_many = bdtr(of - count, of, 1 - min(1.0, estimated * TOLERATED_FACTOR))
    return bool(2 * min(so_few, so_many) < FALSE_CONTRADICTIONS / tests)


def _hosts_by_table(tables: Sequence[int], hosts: int) -> dict[int, BoolArray]:
    numbers = np.array([*tables, *[-1] * (hosts - len(tables))])
    return {table: numbers == table for table in sorted(set(tables))}


def _evidence(stale: int, blocks: int, all_stale: int, all_blocks: int) -> float:
    """Return the log-likelihood ratio for a stale rate of its own; 0 unless that rate is far above the others'.

    With one rate for all, the ratio exceeds x with a probability of about exp(-x) or less (the G-test).
    """
    others_stale, others = all_stale - stale, all_blocks - blocks
    if not (stale and others) or stale / blocks < UNEVEN_FACTOR * others_stale / others:
        return 0.0

    def likelihood(hits: int, of: int) -> float:
        return sum_in_order(count * math.log(count / of) for count in (hits, of - hits) if count)

    return likelihood(stale, blocks) + likelihood(others_stale, others) - likelihood(all_stale, all_blocks)
