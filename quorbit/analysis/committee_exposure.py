"""Measures how vulnerable a run's voting satellites are to common failures.

Two failures are considered: many satellites being in the Earth's shadow at once, and the loss of whole orbital planes.
"""

from collections import Counter
from collections.abc import Sequence

import numpy as np

from quorbit.analysis.cuts import fewest_with_votes
from quorbit.measure.handovers import Exposure
from quorbit.measure.statistics import summary
from quorbit.network.arrays import IntArray
from quorbit.network.space.conditions import Shadow, windows
from quorbit.scenario.name_lookup import plane_of
from quorbit.world.build import World


def committee_exposure(
    world: World, terms: Sequence[tuple[int, Sequence[int]]], quorum: int, until_ns: int
) -> Exposure | None:
    """Measure how vulnerable a run's committees are to eclipses and to the loss of orbital planes.

    `terms` lists the committees in order, each as (start time in ns, voters). Returns None unless all voters are
    satellites.
    """
    # Each voter has one vote.
    constellation, hosts = world.constellation, world.hosts
    voting = sorted({*voters for _, voters in terms})
    if constellation is None or until_ns <= 0 or not all(hosts[host].startswith("sat/") for host in voting):
        return None
    satellites = np.array([constellation.endpoints.index(hosts[host]) for host in voting], dtype=np.int64)
    eclipses = dict(zip(voting, windows(Shadow(), constellation, satellites, 0, until_ns, 0), strict=True))
    size = len(terms[0][1])
    lasted_ns = np.zeros(size + 1)  # by the number of voters in eclipse

    ends_ns = [begin_ns for begin_ns, _ in terms[1:]] + [until_ns]
    for (begin_ns, voters), end_ns in zip(terms, ends_ns, strict=True):
        spans_ns = np.array([*eclipses[host] for host in voters], dtype=np.int64).reshape(-1, 2)
        counts, durations_ns = _count_overlaps(spans_ns, begin_ns, end_ns)
        np.add.at(lasted_ns, counts, durations_ns)
    planes = [_count_blocking_planes([hosts[host] for host in voters], quorum) for _, voters in terms]
    return Exposure(
        all_in_eclipse_share=float(lasted_ns[size] / until_ns),
        no_sunlit_quorum_share=float(lasted_ns[size - quorum + 1 :].sum() / until_ns),
        blocking_planes=None if None in planes else summary(np.array(planes, dtype=np.float64)),
    )


def _count_overlaps(spans_ns: IntArray, begin_ns: int, end_ns: int) -> tuple[IntArray, IntArray]:
    """Count how many time intervals overlap at each moment from `begin_ns` to `end_ns`.

    `spans_ns` has one (begin, end) row per interval. Returns two arrays: the successive counts, and how long each count
    lasts.
    """
    edges_ns = np.unique(np.clip([begin_ns, end_ns, *spans_ns.ravel()], begin_ns, end_ns))
    opened, closed = (np.searchsorted(np.sort(column), edges_ns[:-1], side="right") for column in spans_ns.T)
    return opened - closed, np.diff(edges_ns)


def _count_blocking_planes(voters: Sequence[str], quorum: int) -> int | None:
    """Return how many orbital planes must fail to leave fewer than `quorum` voters.

    `voters` are endpoint names. Returns None if the plane of some voter is unknown.
    """
    votes = Counter(map(plane_of, voters))
    planes = fewest_with_votes(np.array(list(votes.values())), len(voters) - quorum + 1)
    return None if planes is None or None in votes else len(planes)
