"""The timers of a replica that end early when a transaction arrives: those named `AWAIT_TRANSACTIONS`.

A host learns of a transaction in one of two ways. With clients or batches, its arrival is an event, in which the intake
wakes the host. A shared load has no events, but its times are known in advance.

A replica may be unable to use a transaction, for example while it waits for another group. Waking it for each further
one would only cost time, so after a shared load has woken it, it polls until it has sent something.
"""

from collections.abc import Callable, Container, Sequence

from quorbit.network.arrays import NEVER_NS


class TransactionWaits:
    """Tells a host which timers a transaction fires, and when."""

    __slots__ = ("_names", "_next_arrival_ns", "_woken_ns", "awaited_ns")

    def __init__(self, next_arrival_ns: Callable[[int], int]) -> None:
        self._next_arrival_ns = next_arrival_ns
        self._names: Sequence[str] = ()
        """The names of the timers. A twin, or a replica in several groups, can have more than one."""
        self._woken_ns = 0
        """The time of the newest transaction that came as an event."""
        self.awaited_ns = NEVER_NS
        """The first arrival of a shared load that a wait was to end with. The host resets it whenever it sends."""

    def begin(self, name: str, pending: Container[str], seen_ns: int) -> int:
        """Add the timer `name`. Return when the first transaction after `seen_ns` arrives; `NEVER_NS` if unknown.

        Timers that are no longer among the host's `pending` ones are forgotten.
        """
        self._names = [*(each for each in self._names if each != name and each in pending), name]
        # A late node may have taken in a transaction that is dated after the event which it has just handled.
        if self._woken_ns > seen_ns:
            return self._woken_ns
        if self.awaited_ns <= seen_ns:
            return NEVER_NS
        self.awaited_ns = self._next_arrival_ns(seen_ns)
        return self.awaited_ns

    def end(self, at_ns: int) -> Sequence[str]:
        """Note a transaction that can be proposed from `at_ns` on. Remove and return the names of the timers."""
        self._woken_ns = max(self._woken_ns, at_ns)
        names, self._names = self._names, ()
        return names
