"""The link rate of each sender, which all its connections share."""

from __future__ import annotations

import numpy as np

from quorbit.network.arrays import FloatArray
from quorbit.network.delay_map import DelayMap, Snapshot
from quorbit.network.delivery.internet import InternetRules


class Rates:
    """Transmission times in ns per byte. This base class has none, as in laboratory networks."""

    def __init__(self, members: int) -> None:
        self._unlimited = np.zeros(members)

    def of(self, source: int, now_ns: int) -> tuple[float, FloatArray]:
        """Return the time on the sender's own link, and on the slowest link to each member."""
        return 0.0, self._unlimited


class RouteRates(Rates):
    """Rates of a routed network. A sender's own link is taken to be as fast as the fastest of its routes."""

    def __init__(self, plan: DelayMap) -> None:
        self._plan = plan
        self._snapshot: Snapshot | None = None
        self._rates: dict[int, tuple[float, FloatArray]] = {}

    def of(self, source: int, now_ns: int) -> tuple[float, FloatArray]:
        """See `Rates.of`."""
        snapshot = self._plan.at(now_ns)
        if snapshot is not self._snapshot:
            self._snapshot, self._rates = snapshot, {}
        if source not in self._rates:
            row = snapshot.ns_per_byte[source]
            self._rates[source] = float(row.min(initial=row.max(), where=snapshot.hops[source] > 0)), row
        return self._rates[source]


class RegionRates(Rates):
    """Rates of members in Internet regions."""

    def __init__(self, rules: InternetRules) -> None:
        down = 8_000 / np.array(rules.regions.down_mbps)[list(rules.places)]
        by_region = [(8_000 / up_mbps, np.maximum(8_000 / up_mbps, down)) for up_mbps in rules.regions.up_mbps]
        self._rates = [by_region[place] for place in rules.places]

    def of(self, source: int, now_ns: int) -> tuple[float, FloatArray]:
        """See `Rates.of`."""
        return self._rates[source]


class Uplinks:
    """Each sender's link takes messages in the order in which they are handed over. Messages of one segment wait only
    for each other, as under fair queueing."""

    def __init__(self, members: int) -> None:
        self._small_free_ns = [0.0] * members
        self._large_free_ns = [0.0] * members

    def reserve(self, source: int, takes_ns: float, now_ns: int, *, small: bool) -> float:
        """Take a sender's link for some time, and return how long the message waits for it."""
        free_ns = self._large_free_ns[source]
        start_ns = free_ns if free_ns > now_ns else now_ns
        self._large_free_ns[source] = start_ns + takes_ns
        if small:
            start_ns = max(self._small_free_ns[source], now_ns)
            self._small_free_ns[source] = start_ns + takes_ns
        return start_ns - now_ns
