"""A vectorised shortcut for sending a one-packet message to many receivers; the array form of `Connection.send_sparse`.

A thousand replicas that all vote to each other have a million connections. Most carry only votes, and need just four
numbers of state each.
"""

from __future__ import annotations

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.transport.congestion import LONG_AGO_NS
from quorbit.network.transport.connection import SPARSE_PER_ROUND_TRIP, Connection
from quorbit.network.transport.rules import TransportRules


class SparseRow:
    """Holds the state of one sender's connections in an array, to send a one-packet message to many targets at once."""

    # Each target has one array row, with four fields of its `Connection`. Each class of messages has its own instance.

    def __init__(self, rules: TransportRules, members: int) -> None:
        self._rules = rules
        self._fields = np.full((members, 4), LONG_AGO_NS)
        self._fields[:, 3] = 0.0

    def load(self, target: int, to: Connection) -> None:
        """Copy the state stored for `target` from this array into the connection object `to`."""
        to.sent_ns, to.delivered_ns, to.sparse_from_ns, to.idle_timeouts = self._fields[target].tolist()

    def store(self, target: int, of: Connection) -> None:
        """Copy the state of the connection object `of` into this array's row for `target`."""
        self._fields[target] = of.sent_ns, of.delivered_ns, of.sparse_from_ns, of.idle_timeouts

    def ready(self, targets: IntArray, now_ns: int) -> BoolArray:
        """Return a mask of the `targets` whose connections may send a one-packet message now, bypassing congestion
        control."""
        ready: BoolArray = self._fields[:, 2].take(targets) <= now_ns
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
        """Send a one-packet message to the `targets` in the mask `chosen`, and return the arrival times.

        Targets whose packet cannot leave before `until_ns` are removed from `chosen`. Only the arrival times of the
        targets that remain in `chosen` are valid.
        """
        rules, fields = self._rules, self._fields.take(targets, axis=0)
        sent_ns, delivered_ns, sparse_from_ns, idle_timeouts = fields.T
        left_ns = np.maximum(sent_ns, now_ns)
        if rules.holds_small_segments:
            left_ns = np.where(now_ns < sent_ns, sent_ns, np.maximum(now_ns, sent_ns + round_trip_ns))
        left_ns = np.where(sent_ns == LONG_AGO_NS, now_ns + rules.handshake_trips * round_trip_ns, left_ns)
        chosen &= left_ns < until_ns
        arrival_ns: FloatArray = left_ns + travel_ns
        if not rules.quic:
            np.maximum(arrival_ns, delivered_ns, out=arrival_ns)
        idle_timeouts += np.floor((left_ns - sent_ns) / (round_trip_ns + rules.timeout_margin_ns))
        sparse_from_ns[:] = np.maximum(sparse_from_ns, now_ns - round_trip_ns) + round_trip_ns / SPARSE_PER_ROUND_TRIP
        sent_ns[:], delivered_ns[:] = left_ns, arrival_ns
        if chosen.all():
            self._fields[targets] = fields
        else:
            self._fields[targets[chosen]] = fields[chosen]
        return arrival_ns
