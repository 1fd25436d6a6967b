"""Finds a handover that leaves hosts without a route, because a new ground link is not acquired yet."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

if TYPE_CHECKING:
    from quorbit.world.build import World

MOST_RECONFIGURATIONS: Final = 240
"""Handovers recur, so only a run's first reconfigurations are examined: an hour's by default."""
MOST_HANDOVERS: Final = 16
"""Routes are looked up at this many of them. If other links took over each time, they will go on doing so."""


class HandoverGap(NamedTuple):
    at_ns: int
    source: str
    target: str


def find_handover_gap(world: World, until_ns: int) -> HandoverGap | None:
    """Return the first reconfiguration before `until_ns` at which a route between hosts waits for a ground link."""
    delays, hosts = world.all_delays, len(world.hosts)
    if not world.scenario.network.gsl_acquisition_s:
        return None
    # A window that counts blocks may begin in a gap.
    choices_ns = [0, *sorted(delays.choices_ns(until_ns - 1))[:MOST_RECONFIGURATIONS]]
    for at_ns in islice((each for each in choices_ns if delays.acquired_ns(each) > each), MOST_HANDOVERS):
        if delays.detour_ns(at_ns) is None:  # otherwise all routes exist, and need not be computed
            now, later = (delays.at(each).reachable[:hosts, :hosts] for each in (at_ns, delays.acquired_ns(at_ns)))
            if len(missing := np.argwhere(later & ~now)):
                return HandoverGap(at_ns, *(world.hosts[host] for host in missing[0]))
    return None
