"""What follows from hosts' downtimes: which are up, which take a load, and which connections are lost."""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from operator import attrgetter, itemgetter
from typing import NamedTuple

from quorbit.network.arrays import NEVER_NS
from quorbit.network.clock import Clock

Downtimes = Sequence[Sequence[tuple[int, int | None]]]
"""For each host, its sorted (crash, restart) times in ns. The restart is None if the host stays down."""


def hosts_up(downtimes: Downtimes, now_ns: int) -> tuple[list[int], int]:
    """Return the hosts that are up at `now_ns`, and the time of the next crash or restart, or else `NEVER_NS`."""
    up, until_ns = [], NEVER_NS
    for host, windows in enumerate(downtimes):
        past = bisect_right(windows, now_ns, key=itemgetter(0))
        restart_ns = windows[past - 1][1] if past else now_ns
        if restart_ns is not None and restart_ns <= now_ns:
            up.append(host)
            until_ns = min(until_ns, windows[past][0]) if past < len(windows) else until_ns
        elif restart_ns is not None:
            until_ns = min(until_ns, restart_ns)
    return up, until_ns


class Takers(NamedTuple):
    """The replicas among which a load without clients is divided, until the time `until_ns`. There is at least one."""

    replicas: tuple[int, ...]
    until_ns: int


TakersAt = Callable[[int], Takers]
"""Returns the takers at a time in ns before `NEVER_NS`."""


def takers_in(periods: Sequence[Takers], now_ns: int) -> Takers:
    """Return the one of successive `periods` that contains `now_ns`."""
    return periods[bisect_right(periods, now_ns, key=attrgetter("until_ns"))]


@dataclass(frozen=True, slots=True)
class PeerConnections:
    """The state of a host's connections, as its operating system would report it.

    A connection is lost `lost_after_ns` after the peer's crash, and is back `back_after_ns` after its restart. A
    peer that is down from time 0 has no connection to lose. An outage, a partition or a silent peer closes no
    connection, as under TCP without keep-alive.
    """

    downtimes: Downtimes
    clock: Clock
    lost_after_ns: int
    back_after_ns: int

    def connected(self, peer: int) -> bool:
        """Return False if the loss of the connection to `peer` has been noticed, and no new one is open yet."""
        windows, now_ns = self.downtimes[peer], self.clock.now_ns
        noticed = bisect_right(windows, max(0, now_ns - self.lost_after_ns), key=itemgetter(0))
        if not noticed:
            return True
        restart_ns = windows[noticed - 1][1]
        return restart_ns is not None and restart_ns + self.back_after_ns <= now_ns
