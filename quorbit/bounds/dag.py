"""Zero-load bounds where all replicas propose in every round, and a graph of their blocks says what is final.

A round is over for a replica when the blocks of a quorum, and those of the round's leaders, have reached it: then it
makes its block of the next one. So the times at which a round's blocks were made give the least times of all later
rounds. A leader's block is final when a quorum of blocks of the round that decides it has arrived, and every other
block with the first leader's block that stands on it.

On delays closed under shortest paths, which is what routing gives, this is exact. Elsewhere a block may overtake those
that it stands on and wait for them, so it is a floor only. It holds as long as nobody gives up a leader, and for blocks
in whose round everybody who takes part made one.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from quorbit.bounds.zero_load import FAR, Arrive, heard, phase
from quorbit.consensus.types import Committee, Leaders, View, round_robin
from quorbit.network.arrays import IntArray


@dataclass(frozen=True, eq=False)
class DagRounds:
    """The blocks of a DAG, by round. Round 0 has none.

    `made_ns`        int64[rounds, replicas], when each replica made its block of each round; `FAR` for never
    `leaders`        int64[rounds, slots], whose blocks of a round everybody waits for
    `decided_after`  number of rounds from a leader's block to those that make it final
    """

    made_ns: IntArray
    leaders: IntArray
    decided_after: int

    @classmethod
    def from_start(cls, arrive: Arrive, committee: Committee, count: int, slots: int, decided_after: int) -> DagRounds:
        """The first rounds at zero load, if all replicas begin at 0."""
        made_ns = np.full((count + 1, committee.n), FAR)
        made_ns[1] = 0
        rounds = cls(made_ns, leaders_of(count + 1, committee, slots), decided_after)
        for number in range(1, count):
            made_ns[number + 1] = rounds._next(arrive, made_ns[None, number], np.array([number]), committee)[0]
        return rounds

    def commits_ns(self, arrive: Arrive, numbers: IntArray, proposers: IntArray, committee: Committee) -> IntArray:
        """Earliest times at which each replica can commit the blocks of these rounds and proposers, int64[blocks,
        replicas]; `FAR` for a block on which no leader's block stands."""
        deciding = self._deciding(arrive, numbers, proposers)
        rounds, row = np.unique(numbers, return_inverse=True)
        made_ns, final_ns = self.made_ns[rounds], np.full((len(numbers), committee.n), FAR)
        for passed in range(1, 1 + int((deciding - numbers).max())):
            # The last rounds need not be followed as far as others.
            before = np.minimum(rounds + passed - 1, len(self.leaders) - 1)
            made_ns = self._next(arrive, made_ns, before, committee)
            now = deciding == numbers + passed
            if now.any():
                final_ns[now] = heard(arrive, made_ns, committee)[row[now]]
        # Who is late with a block may find its round decided.
        held_ns = arrive(self.made_ns[numbers, proposers][:, None], proposers[:, None], np.arange(committee.n))
        return np.maximum(final_ns, held_ns)

    def _next(self, arrive: Arrive, made_ns: IntArray, numbers: IntArray, committee: Committee) -> IntArray:
        """Least times at which replicas can make their blocks of the rounds after these, int64[rounds, replicas]."""
        leaders = self.leaders[numbers]
        led_ns = np.take_along_axis(made_ns, leaders, axis=1)
        awaited_ns = arrive(led_ns[:, :, None], leaders[:, :, None], np.arange(committee.n)).max(axis=1)
        next_ns: IntArray = np.maximum(phase(arrive, made_ns, committee), awaited_ns)
        return next_ns

    def _deciding(self, arrive: Arrive, numbers: IntArray, proposers: IntArray) -> IntArray:
        """The rounds whose blocks make these final, int64[blocks]; 0 for a block on which no leader's block stands.

        The first leader's block decides that was made when the block had arrived.
        """
        deciding = np.zeros_like(numbers)
        sent_ns = self.made_ns[numbers, proposers]
        open_ = np.arange(len(numbers))
        for later in range(len(self.made_ns)):
            open_ = open_[numbers[open_] + later + self.decided_after < len(self.made_ns)]
            if not len(open_):
                break
            led = numbers[open_] + later
            leaders, own = self.leaders[led], proposers[open_, None]
            led_ns = self.made_ns[led[:, None], leaders]
            stands = (leaders == own) if later == 0 else arrive(sent_ns[open_, None], own, leaders) <= led_ns
            found = (stands & (led_ns < FAR)).any(axis=1)
            deciding[open_[found]] = led[found] + self.decided_after
            open_ = open_[~found]
        return deciding


def leaders_of(rounds: int, committee: Committee, slots: int, lead: Leaders = round_robin) -> IntArray:
    """The leaders of the first rounds, int64[rounds, slots]: each round's own, then those of the rounds after it."""
    slots = min(slots, committee.n)
    led = [lead(committee, View(number)) for number in range(rounds + slots)]
    return np.array([led[number : number + slots] for number in range(rounds)], dtype=np.int64)
