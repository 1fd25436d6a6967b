"""Tells a run that counts blocks how long its load takes to reach the chain, and whether it is still building up."""

from math import sqrt
from statistics import fmean, median
from typing import Final, NamedTuple

import numpy as np

from quorbit.consensus.messages import Block
from quorbit.measure.throughput import FULL
from quorbit.network.arrays import FAR_NS, SECOND_NS
from quorbit.node.transactions.batches import DIGEST_BYTES
from quorbit.node.transactions.mempool import Pool
from quorbit.virtual.client_streams import replica_chooser
from quorbit.world.run_settings import Setup

_LIGHT: Final = 0.5
"""A load is light if its backlog gains less than this share after the first blocks."""
_GROWTH: Final = 0.1
"""A backlog has stopped growing if it gains less than this share while the run's length doubles. It approaches its
steady value geometrically, so what is still missing then is about the square of this."""
_NOISE: Final = 2.5
"""Two backlogs differ only by more than this many standard deviations of a Poisson count."""
_SLOWDOWN: Final = 20
"""A chain at a share u of its capacity is up to 1 / (1 - u) times as slow as without a load. One that has slowed down
by more than this is at its limit, and each further block may take longer than the last."""


class SupplyDelays(NamedTuple):
    """The longest waits of a transaction before a leader can propose it."""

    batch_ns: int
    """For its batch, or for being shared."""
    round_trip_ns: int
    """Between a client and its replica."""

    @property
    def first_ns(self) -> int:
        """The time after which transactions arrive steadily. A client's first round trip opens its connection."""
        return self.batch_ns + 2 * self.round_trip_ns


def find_supply_delays(setup: Setup) -> SupplyDelays:
    rules, network, n = setup.submissions, setup.world.network, setup.hosts
    if rules is None:
        return SupplyDelays(0, 0)
    trips_ns = []
    for number, client in enumerate(rules.clients, start=n):
        replica = replica_chooser(client, network, number, n, None)(0)
        trips_ns.append(network.reply_arrivals_ns(np.array([replica]), [number], np.array([0])).item())
    trip_ns = max((each for each in trips_ns if each != FAR_NS), default=0)
    return SupplyDelays(_batch_delay_ns(setup), 2 * trip_ns)


def _batch_delay_ns(setup: Setup) -> int:
    rules, n = setup.submissions, setup.committee.n
    assert rules is not None
    rate_per_s = setup.config.transactions_per_s or sum(client.rate_per_s for client in rules.clients)
    if not rate_per_s:
        return 0
    if rules.batches is None:
        return (rules.share_interval_ns or 0) if rules.clients else 0
    authors = min(n, len(rules.clients) or n)
    filled_s = rules.batches.max_bytes * authors / (rate_per_s * rules.transaction_bytes)
    return round(min(rules.batches.max_delay_ns, filled_s * SECOND_NS))


class _Reading(NamedTuple):
    """The state just after a block became final."""

    final_ns: int
    longest_wait_ns: int
    """The time since the previous block's proposal, which the oldest transaction of a block with room has waited."""
    gone: int
    """The number of transactions that are final, or were refused by a full mempool."""
    is_full: bool


class BuildUp:
    """Reads the backlog of transactions after each final block.

    Where a processor or an uplink is the limit, a slower block makes the next one larger, for dozens of blocks.
    """

    def __init__(self, setup: Setup, pool: Pool) -> None:
        self._pool = pool
        config = setup.config
        item_bytes = config.transaction_bytes if setup.scenario.workload.batches is None else DIGEST_BYTES
        self._room_bytes = config.block_max_bytes - item_bytes
        self._final = 0
        self._proposed_ns = 0
        self._readings: list[_Reading] = []
        self._before_first_count: float | None = None

    def record(self, block: Block, proposed_ns: int, final_ns: int) -> None:
        self._final += block.payload.count
        gone = self._final + self._pool.drops[FULL]
        is_full = block.payload.size_bytes > self._room_bytes
        self._readings.append(_Reading(final_ns, final_ns - self._proposed_ns, gone, is_full))
        self._proposed_ns = proposed_ns

    def is_settled(self, first: range, counted: int) -> bool:
        """Return True if the last `counted` blocks show the chain as it stays, or if waiting cannot help.

        `first` numbers the blocks that ended the shortest lead-in.
        """
        readings, pool = self._readings, self._pool
        backlogs = [pool.arrived(each.final_ns) - pool.lost(each.final_ns) - each.gone for each in readings]
        at_first = fmean(backlogs[number] for number in first)
        # Slow leaders make the backlog a sawtooth. A count of whole rotations ends in the phase in which it began.
        before_count = fmean(backlogs[:-counted][-len(first) :])
        at_last = fmean(backlogs[-len(first) :])
        if self._before_first_count is None:
            self._before_first_count = before_count
        if readings[-counted].is_full and _exceeds(before_count, at_last, _GROWTH):
            return False  # the chain was working off what had piled up during its start
        if 2 * sum(each.is_full for each in readings[-counted:]) > counted:
            return True
        is_heavy = _exceeds(at_last, at_first, _LIGHT) and _exceeds(at_last, self._before_first_count, _GROWTH)
        if not is_heavy or self._has_slowed_down(len(first)):
            return True
        quarter, half = len(readings) // 4, len(readings) // 2
        return fmean(backlogs[half:]) <= (1 + _GROWTH) * fmean(backlogs[quarter:half])

    def _has_slowed_down(self, first: int) -> bool:
        waits_ns = [each.longest_wait_ns for each in self._readings]
        return median(waits_ns[len(waits_ns) // 2 :]) > _SLOWDOWN * median(waits_ns[:first])


def _exceeds(backlog: float, other: float, share: float) -> bool:
    return backlog - other > max(share * other, _NOISE * sqrt(max(0.0, backlog)))
