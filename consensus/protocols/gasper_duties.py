"""Which validators a host of Gasper runs, and in which slots they vote.

A set of validators is an integer with one bit for each. All have the same stake, except that a host whose stake rounds
to none gets one without weight. A whole one would give many small hosts more power than they have.
"""

import random
from bisect import bisect_right
from collections.abc import Sequence
from functools import lru_cache
from itertools import accumulate
from typing import NamedTuple

from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.types import Committee, ReplicaId

KEPT_EPOCHS = 8


class SlotDuties(NamedTuple):
    voters: dict[ReplicaId, int]
    """The validators of each host that are on the slot's committee. Hosts with weight come first, in random order."""

    def validators_of(self, hosts: Sequence[ReplicaId]) -> int:
        """Return the validators that `hosts` have on the committee; none if one of them is not on it."""
        found = 0
        for host in hosts:
            if host not in self.voters:
                return 0
            found |= self.voters[host]
        return found


class Duties:
    """The committees of all slots. Each validator is on one in each epoch, and they are the same on every branch."""

    def __init__(self, committee: Committee, validators: int, slots_per_epoch: int) -> None:
        self._committee, self._slots_per_epoch = committee, slots_per_epoch
        self.validators = max(validators, committee.n)
        if committee.total <= self.validators:  # rounding up gives each host exactly its share
            self.validators += -self.validators % committee.total
        ends = [2 * self.validators * end for end in accumulate(committee.stakes or [1] * committee.n)]
        self._hosts = [bisect_right(ends, (2 * each + 1) * committee.total) for each in range(self.validators)]
        self._small_hosts = sorted(
            {host for host, stake in enumerate(committee.stakes or ()) if stake} - {*self._hosts}
        )
        self.weightless = ((1 << len(self._small_hosts)) - 1) << self.validators
        self._epochs = BoundedDict[int, list[SlotDuties]](KEPT_EPOCHS)

    def of_slot(self, slot: int) -> SlotDuties:
        epoch, place = divmod(slot, self._slots_per_epoch)
        if epoch not in self._epochs:
            self._epochs.put(epoch, self._shuffle(epoch))
        return self._epochs[epoch][place]

    def _shuffle(self, epoch: int) -> list[SlotDuties]:
        rng = random.Random(self._committee.coin("committees", epoch))
        slots = [SlotDuties({}) for _ in range(self._slots_per_epoch)]
        for place, validator in enumerate(sorted(range(self.validators), key=lambda _: rng.random())):
            voters, host = slots[place % len(slots)].voters, ReplicaId(self._hosts[validator])
            voters[host] = voters.get(host, 0) | 1 << validator
        for validator, small in enumerate(self._small_hosts, start=self.validators):
            slots[int(rng.random() * len(slots))].voters[ReplicaId(small)] = 1 << validator
        return slots


shared_duties = lru_cache(maxsize=4)(Duties)
"""Like `Duties`, but the hosts of a process shuffle only once."""
