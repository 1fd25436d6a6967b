"""Zero-load lower bounds for DAG protocols, in which all replicas propose a block in every round.

A replica makes its next block once it has received the current round's blocks from a quorum and from the round's
leaders. The creation times of one round's blocks therefore bound those of all later rounds. A leader's block is final
when a quorum of blocks of its deciding round has arrived. Any other block becomes final with the first leader's block
that descends from it.

The bound is exact if the delays are shortest paths, as routing makes them. Otherwise a block can overtake its ancestors
and wait for them, so it is only a lower bound. It holds while no leader is skipped, for rounds in which every
participating replica made a block.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from quorbit.bounds.zero_load import FAR, Arrive, phase, quorum_received_ns
from quorbit.consensus.types import Committee, Leaders, View, round_robin
from quorbit.network.arrays import IntArray


@dataclass(frozen=True, eq=False)
class DagRounds:
    """The blocks of a DAG, by round. Round 0 has none.

    `made_ns`        int64[rounds, replicas], when each replica made its block of each round; `FAR` for never
    `leaders`        int64[rounds, slots], the leaders whose blocks all replicas wait for
    `decided_after`  number of rounds from a leader's block to those that make it final
    """

    made_ns: IntArray
    leaders: IntArray
    decided_after: int

    @classmethod
    def from_start(cls, arrive: Arrive, committee: Committee, count: int, slots: int, decided_after: int) -> DagRounds:
        """Compute the first `count` rounds at zero load, with all replicas starting at time 0."""
        made_ns = np.full((count + 1, committee.n), FAR)
        made_ns[1] = 0
        rounds = cls(made_ns, leaders_of(count + 1, committee, slots), decided_after)
        for number in range(1, count):
            made_ns[number + 1] = rounds._next_round_ns(arrive, made_ns[None, number], np.array([number]), committee)[0]
        return rounds

    def commits_ns(self, arrive: Arrive, numbers: IntArray, proposers: IntArray, committee: Committee) -> IntArray:
        """Return the earliest commit times of the blocks given by round number and proposer, int64[blocks, replicas]. A
        block that no leader's block descends from gets `FAR`."""
        deciding = self._deciding_rounds(arrive, numbers, proposers)
        rounds, row = np.unique(numbers, return_inverse=True)
        made_ns, final_ns = self.made_ns[rounds], np.full((len(numbers), committee.n), FAR)
        for passed in range(1, 1 + int((deciding - numbers).max())):
            # The last rounds need not be followed as far as others.
            before = np.minimum(rounds + passed - 1, len(self.leaders) - 1)
            made_ns = self._next_round_ns(arrive, made_ns, before, committee)
            now = deciding == numbers + passed
            if now.any():
                final_ns[now] = quorum_received_ns(arrive, made_ns, committee)[row[now]]
        # A replica cannot commit a block before receiving it, even if its round is decided.
        held_ns = arrive(self.made_ns[numbers, proposers][:, None], proposers[:, None], np.arange(committee.n))
        return np.maximum(final_ns, held_ns)

    def _next_round_ns(self, arrive: Arrive, made_ns: IntArray, numbers: IntArray, committee: Committee) -> IntArray:
        """Return the earliest times at which replicas can make their blocks of the rounds after `numbers`,
        int64[rounds, replicas]."""
        leaders = self.leaders[numbers]
        led_ns = np.take_along_axis(made_ns, leaders, axis=1)
        awaited_ns = arrive(led_ns[:, :, None], leaders[:, :, None], np.arange(committee.n)).max(axis=1)
        next_ns: IntArray = np.maximum(phase(arrive, made_ns, committee), awaited_ns)
        return next_ns

    def _deciding_rounds(self, arrive: Arrive, numbers: IntArray, proposers: IntArray) -> IntArray:
        """Return the round that makes each block final, int64[blocks]; 0 if no leader's block descends from the block.

        A block is decided with the first leader's block that was made after the block had reached that leader.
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
    """Return the leaders of the first rounds, int64[rounds, slots]. Round r has the leaders of views r, r + 1 and so
    on."""
    slots = min(slots, committee.n)
    led = [lead(committee, View(number)) for number in range(rounds + slots)]
    return np.array([led[number : number + slots] for number in range(rounds)], dtype=np.int64)
