"""The earliest arrivals of messages that wait for contacts."""

from __future__ import annotations

import numpy as np

from quorbit.bounds.zero_load import FAR
from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.routes.contact_graph import ContactGraph
from quorbit.network.routes.contacts import ContactPlan
from quorbit.network.space.terrestrial import MILLISECOND_NS


class ContactArrivals:
    """Answers when messages arrive at the earliest where they wait for contacts; see `bounds.Arrive`."""

    def __init__(self, plan: ContactPlan) -> None:
        self._graph = ContactGraph(plan.contacts, len(plan.names))
        self._members = plan.members
        self._within_ns = plan.within_ns
        self._known: dict[tuple[int, int], IntArray] = {}

    def steps(self, times_ns: IntArray) -> IntArray:
        """All times are in one step: see `PlanArrivals.steps`."""
        return np.zeros(len(times_ns), dtype=np.int64)

    def within(self, first: int, last: int, times: int = 0) -> ContactArrivals:
        """See `PlanArrivals.within`."""
        return self

    def __call__(self, sent_ns: IntArray, source: IntArray, target: IntArray) -> IntArray:
        """See `bounds.Arrive`."""
        # Each sender is asked once for each time, whatever the number of its receivers.
        times_ns, time = np.unique(sent_ns, return_inverse=True)
        message = source * len(times_ns) + time.reshape(sent_ns.shape)
        asked, which = np.unique(message, return_inverse=True)
        senders, when = np.divmod(asked, len(times_ns))
        rows = np.array([self._from(*each) for each in zip(senders.tolist(), times_ns[when].tolist(), strict=True)])
        rows = rows.astype(np.int64).reshape(len(asked), len(self._members))  # also if there are no messages
        arrivals: IntArray = rows[which.reshape(message.shape), target]
        return arrivals

    def ways_ms(self, sent_ns: IntArray, source: IntArray) -> FloatArray:
        """How long the way of each message to each member is, float64[messages, members]; infinite for those whom it
        never reaches."""
        arrives_ns = self(sent_ns[:, None], source[:, None], np.arange(len(self._members)))
        return np.where(arrives_ns > FAR // 2, np.inf, (arrives_ns - sent_ns[:, None]) / MILLISECOND_NS)

    def _from(self, source: int, sent_ns: int) -> IntArray:
        """When each member has what one of them sends at a time."""
        if sent_ns >= FAR:
            return np.full(len(self._members), FAR)
        if (source, sent_ns) not in self._known:
            start = self._members[source]
            found = self._graph.arrivals(start, sent_ns, booked=False)
            arrives_ns = [
                sent_ns + self._within_ns[source] if node == start else found[node].arrives_ns if node in found else FAR
                for node in self._members
            ]
            arrives_ns[source] = sent_ns
            self._known[source, sent_ns] = np.array(arrives_ns, dtype=np.int64)
        return self._known[source, sent_ns]
