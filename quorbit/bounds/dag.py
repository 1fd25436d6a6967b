"""Lower bounds on finality for DAG protocols, from route delays alone.

In a DAG protocol, every replica proposes one block per round. A replica makes its next block once it has the current
round's blocks from a quorum and from the round's leaders. The creation times in one round therefore give lower bounds
for all later rounds.

A leader's block is final at a replica that has a quorum of the blocks of a fixed later round. Any other block becomes
final with the first leader's block that descends from it.

The bound is exact if messages take shortest paths, as they do with routing. Otherwise a block can overtake its
ancestors and must wait for them. The bound assumes that no leader is skipped, and that every participating replica
makes a block in the round.
"""

from dataclasses import dataclass

import numpy as np

from quorbit.bounds.zero_load import FAR, Arrive, phase, quorum_received_ns
from quorbit.consensus.types import Committee, Leaders, View, round_robin
from quorbit.network.arrays import IntArray


@dataclass(frozen=True, eq=False)
class DagRounds:
    """The creation times and leaders of a DAG protocol's blocks, by round. Blocks begin in round 1.

    - `made_ns[round, replica]`: when the replica made its block of that round; the sentinel `FAR` if it never did.
    - `leaders[round]`: the round's leaders, whose blocks all replicas wait for.
    - `decided_after`: the number of rounds from a leader's block to the blocks that make it final.
    - `crashing`: the replicas that are down at some time. The others may lack a connection to them, and not wait.
    """

    made_ns: IntArray
    leaders: IntArray
    decided_after: int
    crashing: tuple[int, ...] = ()

    @classmethod
    def from_start(
        cls,
        arrive: Arrive,
        committee: Committee,
        count: int,
        slots: int,
        decided_after: int,
        lead: Leaders = round_robin,
    ) -> DagRounds:
        """Compute the earliest time at which each replica can make its block in each of the first `count` DAG rounds.

        All replicas start at time 0, and `arrive` computes message arrival times. Each round has `slots` leaders, whose
        blocks are decided `decided_after` rounds later.
        """
        made_ns = np.full((count + 1, committee.n), FAR)
        made_ns[1] = 0
        rounds = cls(made_ns, leaders_of(count + 1, committee, slots, lead), decided_after)
        for number in range(1, count):
            made_ns[number + 1] = rounds._next_round_ns(arrive, made_ns[None, number], np.array([number]), committee)[0]
        return rounds

    def commits_ns(self, arrive: Arrive, numbers: IntArray, proposers: IntArray, committee: Committee) -> IntArray:
        """Return the earliest time at which each replica can commit each block, indexed [block, replica].

        Block i was made by the replica `proposers[i]` in round `numbers[i]`. A block that never becomes final gets the
        sentinel `FAR`.
        """
        # A block never becomes final if no leader's block descends from it.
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
        """Given when each replica made its block in a DAG round, return the earliest time for its block in the next
        round.

        Several rounds are handled at once: row i of `made_ns` is for round `numbers[i]`, and has a column per replica.
        """
        leaders = self.leaders[numbers]
        led_ns = np.take_along_axis(made_ns, leaders, axis=1)
        awaited_ns = arrive(led_ns[:, :, None], leaders[:, :, None], np.arange(committee.n))
        awaited_ns = np.where(np.isin(leaders, self.crashing)[:, :, None], 0, awaited_ns).max(axis=1)
        next_ns: IntArray = np.maximum(phase(arrive, made_ns, committee), awaited_ns)
        return next_ns

    def _deciding_rounds(self, arrive: Arrive, numbers: IntArray, proposers: IntArray) -> IntArray:
        """Return the DAG round in which each block becomes final, or 0 if it never does.

        Block i was made by the replica `proposers[i]` in round `numbers[i]`. `arrive` computes message arrival times.
        """
        # A non-leader's block becomes final together with the first block that a leader made after receiving it.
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
    """Return the leaders of a DAG protocol's first `rounds` rounds, as one row per round with `slots` leaders each.

    Round r is led by the leaders of views r, r+1 and so on, as the function `lead` chooses them.
    """
    slots = min(slots, committee.n)
    led = [lead(committee, View(number)) for number in range(rounds + slots)]
    return np.array([led[number : number + slots] for number in range(rounds)], dtype=np.int64)
