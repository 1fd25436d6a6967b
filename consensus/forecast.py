"""What a replica may know about the network in advance: where the replicas are, and the delays between them."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import msgspec


class Endpoint(msgspec.Struct, frozen=True):
    """Where a replica is."""

    name: str
    """Its address, such as `sat/s1/03/11` or `gs/svalbard`."""
    kind: str
    """One of "orbit", "ground" (linked to satellites), "terrestrial" (linked by fibre) and "laboratory"."""
    shell: str | None = None
    plane: int | None = None
    """The number of its orbital plane within the shell; None on the ground, and for a satellite outside all planes."""


class Forecast:
    """The endpoints of a committee and the delays between them, predicted without faults and without load.

    All replicas get the same answers, in virtual time and on real nodes, so they can agree on what they derive.
    """

    __slots__ = ("_delay_ns", "_endpoints", "_start_ns")

    def __init__(
        self, endpoints: Sequence[Endpoint], delay_ns: Callable[[int, int, int], int | None], start_ns: int = 0
    ) -> None:
        """Answer with `delay_ns(source, target, at_ns)`. Without `endpoints`, every question raises `ValueError`."""
        self._endpoints, self._delay_ns, self._start_ns = tuple(endpoints), delay_ns, start_ns

    @classmethod
    def uniform(cls, n: int, delay_ns: int) -> Forecast:
        """Return the forecast of `n` replicas in a laboratory, with the same delay between any two."""
        endpoints = [Endpoint(f"lab/{replica}", "laboratory") for replica in range(n)]
        return cls(endpoints, lambda source, target, _: 0 if source == target else delay_ns)

    @property
    def start_ns(self) -> int:
        """The scheduled start of the committee's epoch; 0 if the committee never changes."""
        return self._start_ns

    def endpoint(self, replica: int) -> Endpoint:
        """Return where `replica` is."""
        self._check(replica)
        return self._endpoints[replica]

    def delay_ns(self, source: int, target: int, at_ns: int | None = None) -> int | None:
        """Return the one-way delay of a small message that is sent at `at_ns`, by default at `start_ns`.

        The time is rounded down to a multiple of `facts.forecast_interval_s` within the run. The delay includes waits
        for contacts, but no jitter. It is None if the message would not arrive.
        """
        self._check(source)
        self._check(target)
        return self._delay_ns(source, target, self._start_ns if at_ns is None else at_ns)

    def among(self, members: Sequence[int], start_ns: int | None = None) -> Forecast:
        """Return the forecast for `members`, numbered from 0, whose epoch begins at `start_ns` if that is given."""
        if not self._endpoints:
            return self
        return Forecast(
            [self._endpoints[member] for member in members],
            lambda source, target, at_ns: self._delay_ns(members[source], members[target], at_ns),
            self._start_ns if start_ns is None else start_ns,
        )

    def _check(self, replica: int) -> None:
        if not self._endpoints:
            raise ValueError("the protocol has no forecast, because its facts do not set forecast_interval_s")
        if not 0 <= replica < len(self._endpoints):
            raise ValueError(f"there is no replica {replica}, only 0 to {len(self._endpoints) - 1}")


NO_FORECAST = Forecast((), lambda source, target, at_ns: None)
"""The forecast of a protocol that has not asked for one."""
