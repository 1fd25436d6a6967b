"""Measures what store and forward gets wrong if senders do not know of each other's bookings, as in real time."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from quorbit.network.delivery.channel import Channel
from quorbit.network.delivery.faults import FaultSpec, RngFactory
from quorbit.network.delivery.store_and_forward import StoreAndForward

NOTABLE_SHARE: Final = 0.1
"""A message is early if it lacks this share of its delay, and also more than `mqtt.lateness_budget_ms`."""
TOLERATED_SHARE: Final = 0.01
"""The share of messages that may be early, as so many may be late."""


class EarlyArrivals:
    """Counts the messages of a `channel` that arrive early if each sender has the contacts to itself."""

    def __init__(self, channel: Channel, faults: Sequence[FaultSpec], rng: RngFactory, budget_ms: float) -> None:
        self.messages = self.early = 0
        if not isinstance(channel, StoreAndForward):
            return
        self._rules, self._faults, self._rng = channel.rules, faults, rng
        self._budget_ns = budget_ms * 1e6
        self._shared, self._own = self._new_channel(), defaultdict[int, StoreAndForward](self._new_channel)
        channel.on_message = self._compare

    def _new_channel(self) -> StoreAndForward:
        """Return an idle network without random effects. It has the partitions, after which messages come in bursts."""
        endpoints = len(self._rules.plan.members)
        faults = [(spec, spec.fault(endpoints, self._rng)) for spec in self._faults]
        return StoreAndForward(self._rules, [(spec, fault) for spec, fault in faults if fault.divides])

    def _compare(self, source: int, target: int, size_bytes: int, now_ns: int) -> None:
        end_ns = self._rules.duration_ns
        arrivals_ns = (each.carry_one(source, target, size_bytes, now_ns) for each in (self._shared, self._own[source]))
        shared_ns, own_ns = (min(at_ns, end_ns) if at_ns >= 0 else end_ns for at_ns in arrivals_ns)
        self.messages += 1
        self.early += shared_ns - own_ns > max(self._budget_ns, NOTABLE_SHARE * (shared_ns - now_ns))

    @property
    def problem(self) -> str | None:
        """Why the times of real-time nodes are wrong; None if they are right."""
        if self.early <= TOLERATED_SHARE * self.messages:
            return None
        return (
            f"{100 * self.early / self.messages:.0f} % of messages must queue behind those of other senders for a"
            " contact, which nodes in real time cannot know; use the stepped clock, on one machine"
        )
