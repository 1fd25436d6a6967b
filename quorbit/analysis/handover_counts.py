"""Handovers and acquisitions, counted over the times at which links are chosen."""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from quorbit.network.model import NetworkModel
from quorbit.network.routes.handover import ReconfigurationCounts
from quorbit.network.space.constants import SECOND_NS
from quorbit.network.space.links import Topology

MOST_UNSEEN: Final = 2000
"""Greatest number of choices of links that a result looks at again: about 10 s of work for a shell of Starlink."""


def turns_until(network: NetworkModel, until_ns: int) -> dict[int, ReconfigurationCounts] | None:
    """What each choice of links after the start brought that was not there before, by its time.

    None without satellites, and where a run passed by more than `MOST_UNSEEN` choices without asking for a route.
    """
    plan = network.orbits
    if plan is None or plan.handover.unseen(until_ns) > MOST_UNSEEN:
        return None
    return dict(zip(sorted(plan.handover.choices.until_ns(until_ns)), plan.handover.turns(until_ns), strict=True))


def lasers_at_start(network: NetworkModel) -> int | None:
    """Number of laser links that are chosen at the start; None without satellites."""
    return None if network.orbits is None else len(network.orbits.handover.lasers(0).pairs)


def handover_rows(
    topology: Topology | None,
    network: NetworkModel,
    until_ns: int,
    each: Callable[[Sequence[int]], Iterable[int]] = iter,
) -> list[dict[str, float | None]]:
    """The row that `quorbit sky` prints for all stations of a topology; none where links are never chosen anew.

    An acquisition takes a laser at both ends and counts for both satellites. The mean hold is the time that all
    lasers together were chosen, by the number of acquisitions. `each` goes through the times of the choices, and may
    tell somebody how many are done.
    """
    if topology is None or network.orbits is None:
        return []
    handover = network.orbits.handover.over(topology)
    times_ns = sorted(handover.choices.until_ns(until_ns))
    if not times_ns:
        return []
    for at_ns in each([0, *times_ns]):
        handover.links(at_ns)  # each notes what is new against the one before
    turns = handover.turns(times_ns[-1])
    spent_s = times_ns[-1] / SECOND_NS
    handovers = sum(turn.handovers for turn in turns)
    acquisitions = sum(turn.acquisitions for turn in turns)
    lasers = sum(turn.lasers for turn in turns) / len(turns)
    stations = len(topology.stations)
    return [
        {
            "until_s": spent_s,
            "choices": len(turns),
            "handovers": handovers,
            "per_station_per_minute": handovers / stations / spent_s * 60 if stations else None,
            "acquisitions": acquisitions,
            "per_hour": acquisitions / spent_s * 3600,
            "per_satellite_per_hour": 2 * acquisitions / len(topology.constellation) / spent_s * 3600,
            "mean_hold_s": lasers * spent_s / acquisitions if acquisitions else None,
        }
    ]
