"""Computes earliest arrival times in store-and-forward networks, where a message waits until a link becomes
available."""

import numpy as np

from quorbit.bounds.zero_load import FAR
from quorbit.network.arrays import UNREACHABLE, IntArray
from quorbit.network.routes.contact_graph import ContactDelays
from quorbit.network.routes.contacts import ContactPlan


class ContactArrivals:
    """Gives the earliest arrival times of messages in a store-and-forward network, from its contact plan."""

    def __init__(self, plan: ContactPlan) -> None:
        self._delays = ContactDelays(plan)
        self._members = len(plan.members)

    def steps(self, times_ns: IntArray) -> IntArray:
        """Return the number of the period that contains each time: always 0, because there is only one."""
        # The method exists for compatibility with `PlanArrivals`, which splits a run into periods of constant delay.
        return np.zeros(len(times_ns), dtype=np.int64)

    def within(self, first: int, last: int, times: int = 0) -> ContactArrivals:
        """Return this object, which is valid at all times. The arguments are those of `PlanArrivals.within`."""
        return self

    def __call__(self, sent_ns: IntArray, source: IntArray, target: IntArray) -> IntArray:
        """Return the earliest arrival at `target` of each message ready at `source` at `sent_ns`, or `FAR`."""
        # Search once per sender and send time, regardless of the number of receivers.
        times_ns, time = np.unique(sent_ns, return_inverse=True)
        message = source * len(times_ns) + time.reshape(sent_ns.shape)
        asked, which = np.unique(message, return_inverse=True)
        senders, when = np.divmod(asked, len(times_ns))
        left_ns = times_ns[when, None]
        found = list(map(self._delays.from_member, senders.tolist(), times_ns[when].tolist(), strict=True))
        delay_ns = np.array(found, dtype=np.int64).reshape(len(asked), self._members)  # also if there are no messages
        rows = np.where((delay_ns == UNREACHABLE) | (left_ns >= FAR), FAR, left_ns + delay_ns)
        arrivals: IntArray = rows[which.reshape(message.shape), target]
        return arrivals
