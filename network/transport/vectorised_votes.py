"""A fast path that sends a one-packet message, such as a vote, over many TCP or QUIC connections at once.

A thousand replicas that all vote to each other have a million connections. Most carry only votes, and need just four
numbers of state each. This module keeps those numbers in arrays, and mirrors `Connection.send_sparse`.
"""

import math

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.transport.congestion import LONG_AGO_NS
from quorbit.network.transport.connection import SPARSE_PER_ROUND_TRIP, Connection
from quorbit.network.transport.rules import TransportRules


class SparseRow:
    """The state of one sender's connections, kept in an array so that a vote can be sent over all at once."""

    # Each target has one array row, with four fields of its `Connection`. Each class of messages has its own instance.

    def __init__(self, rules: TransportRules, members: int) -> None:
        self._rules = rules
        self._fields = np.full((members, 4), LONG_AGO_NS)
        self._fields[:, 3] = 0.0

    def load(self, target: int, to: Connection) -> None:
        """Copy the state stored for `target` from this array into the connection object `to`."""
        to.sent_ns, to.delivered_ns, to.sparse_from_ns, to.idle_timeouts = self._fields[target].tolist()

    def store(self, target: int, of: Connection) -> None:
        """Save the state of `of`, the connection to `target`, in this object's array."""
        self._fields[target] = of.sent_ns, of.delivered_ns, of.sparse_from_ns, of.idle_timeouts

    def ready(self, targets: IntArray, now_ns: int) -> BoolArray:
        """Return a mask of the `targets` that may be sent one packet now, bypassing congestion control."""
        ready: BoolArray = self._fields[:, 2].take(targets) <= now_ns
        if self._rules.warm and self._rules.give_up_ns < math.inf:  # one that gave up is cold, and needs a handshake
            ready &= (self._fields[:, 0].take(targets) > LONG_AGO_NS) | (self._fields[:, 2].take(targets) < 0)
        return ready

    def send(
        self,
        targets: IntArray,
        chosen: BoolArray,
        now_ns: int,
        travel_ns: FloatArray,
        round_trip_ns: FloatArray,
        until_ns: float,
    ) -> FloatArray:
        """Send a one-packet message to some of `targets`, and return an array of arrival times.

        The mask `chosen` selects the targets. It is cleared in place for those whose packet cannot leave before
        `until_ns`. Arrival times are valid only where it remains set.
        """
        rules, fields = self._rules, self._fields.take(targets, axis=0)
        sent_ns, delivered_ns, sparse_from_ns, idle_timeouts = fields.T
        left_ns = np.maximum(sent_ns, now_ns)
        if rules.holds_small_segments:
            left_ns = np.where(now_ns < sent_ns, sent_ns, np.maximum(now_ns, sent_ns + round_trip_ns))
        left_ns = np.where(sent_ns == LONG_AGO_NS, now_ns + rules.opening_trips * round_trip_ns, left_ns)
        chosen &= left_ns < until_ns
        arrival_ns: FloatArray = left_ns + travel_ns
        if not rules.quic:
            np.maximum(arrival_ns, delivered_ns, out=arrival_ns)
        idle_ns = np.where(sent_ns == LONG_AGO_NS, now_ns, left_ns - sent_ns)
        idle_timeouts += np.floor(idle_ns / (round_trip_ns + rules.timeout_margin_ns))
        sparse_from_ns[:] = np.maximum(sparse_from_ns, now_ns - round_trip_ns) + round_trip_ns / SPARSE_PER_ROUND_TRIP
        sent_ns[:], delivered_ns[:] = left_ns, arrival_ns
        if chosen.all():
            self._fields[targets] = fields
        else:
            self._fields[targets[chosen]] = fields[chosen]
        return arrival_ns
