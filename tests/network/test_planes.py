"""Planes recognised in element sets, and the lasers that follow them."""

from datetime import UTC, datetime, timedelta
from itertools import pairwise
from typing import NamedTuple

import numpy as np
import pytest
from scipy.sparse import coo_array
from scipy.sparse.csgraph import connected_components

from quorbit.network.arrays import NO_PLANE, SECOND_NS
from quorbit.network.delay_map import Outage
from quorbit.network.routes.handover import Handover, ReconfigurationSchedule
from quorbit.network.routes.orbit_delays import OrbitDelays
from quorbit.network.space.constellation import Constellation, ElementShell, Shell
from quorbit.network.space.isl import IslPolicy
from quorbit.network.space.links import LinkRules, Topology
from quorbit.network.space.planes import MeanElements, recognise_planes
from quorbit.network.space.walker import WalkerShell
from tests.network.element_files import element_file, orbits
from tests.shared import element_sets

START = datetime(2026, 11, 22, tzinfo=UTC)
GRID_NS = 15 * SECOND_NS
TWELVE_NS = 12 * SECOND_NS


def flown(shell: Shell, start: datetime | None = None, terminals: int | None = None, **policy) -> Topology:
    """A lone shell with its lasers: `planes` for element sets, `plus_grid` for a Walker shell."""
    kind = "planes" if isinstance(shell, ElementShell) else "plus_grid"
    rules = LinkRules({shell.name: IslPolicy(kind, **policy)}, isl_terminals=terminals)
    return Topology(Constellation([shell], start), rules=rules)


def made(folder, *models, **keys) -> Topology:
    return flown(ElementShell("x", element_file(folder, START, models)), START, **keys)


def over(topology: Topology, members=None) -> OrbitDelays:
    return OrbitDelays(members or topology.constellation.endpoints[:1], topology, isl_acquisition_ns=TWELVE_NS)


def lasers(pairs) -> set[tuple[int, int]]:
    return set(map(tuple, pairs.tolist()))


def launch(count: int):
    """Satellites that were launched together and fly one behind the other, on their way up."""
    return orbits(START, 1, 120, altitude_km=350, first_raan_deg=77)[:count]


def retired(count: int):
    """Satellites that have nothing to do with each other."""
    return [
        orbits(START, 1, 1, altitude_km=500 + 10 * k, inclination_deg=40 + k, first_raan_deg=50 * k)[0]
        for k in range(count)
    ]


def test_planes_and_shells_are_found_again(tmp_path):
    """Two shells of one file, in any order; a launch and retired satellites are in no plane."""
    low, high = orbits(START, 12, 12, 1), orbits(START, 8, 10, 1, altitude_km=600, inclination_deg=70)
    models = [*launch(10), *low, *retired(6), *high]
    shuffled = np.random.default_rng(1).permutation(len(models))
    constellation = made(tmp_path, *[models[place] for place in shuffled]).constellation
    (planes,) = constellation.planes
    assert planes is not None
    found = np.empty(len(models), dtype=np.int64)
    found[shuffled] = constellation.plane_of
    assert set(found[:10]) | set(found[154:160]) == {NO_PLANE}
    by_hand = [set(found[10 + 12 * plane : 22 + 12 * plane]) for plane in range(12)]
    by_hand += [set(found[160 + 10 * plane : 170 + 10 * plane]) for plane in range(8)]
    assert [len(plane) for plane in by_hand] == [1] * 20
    assert len(set.union(*by_hand)) == 20
    assert sorted(np.bincount(planes.shell_of)) == [8, 12]
    # Once round to the east, everybody of a shell is met.
    assert sorted(planes.east_of) == list(range(20))
    assert (planes.shell_of[planes.east_of] == planes.shell_of).all()


@pytest.mark.parametrize(
    ("keys", "shift"),
    [
        ({"planes": 20, "satellites_per_plane": 22, "phasing": 2, "altitude_km": 550, "inclination_deg": 53}, -1),
        ({"planes": 8, "satellites_per_plane": 12, "phasing": 2, "altitude_km": 780, "inclination_deg": 86.4}, 0),
    ],
    ids=["delta", "star"],
)
def test_a_walker_shell_as_element_sets_gets_the_plus_grid(tmp_path, keys, shift):
    """The same lasers, so the same delays and hops. A star has no lasers across its seam."""
    star = keys["inclination_deg"] > 80
    walker = WalkerShell("x", "walker_star" if star else "walker_delta", **keys)
    grid = flown(walker, START, cross_plane_shift=shift, seam="open" if star else "closed")
    models = orbits(
        START,
        keys["planes"],
        keys["satellites_per_plane"],
        keys["phasing"],
        pattern=walker.pattern,
        altitude_km=walker.altitude_km,
        inclination_deg=walker.inclination_deg,
    )
    planes = made(tmp_path, *models)
    assert planes.isl_at(0).tolist() == grid.isl_at(0).tolist()
    every = range(0, walker.count, 37)
    told = [
        OrbitDelays([topology.constellation.endpoints[place] for place in every], topology).at(600 * SECOND_NS)
        for topology in (planes, grid)
    ]
    assert np.array_equal(told[0].hops, told[1].hops)
    assert np.abs(told[0].delay_ns - told[1].delay_ns).max() < 100  # 30 m: a file's epoch ends at a microsecond


def test_planes_too_close_to_be_told_apart_are_none():
    """A thousand planes at one altitude are 0.36 degrees apart: together they are no single plane."""
    models = orbits(START, 1000, 4)
    for model in models:
        model.sgp4(2_461_366.5, 0.0)
    assert set(recognise_planes(MeanElements.of(models)).plane_of) == {NO_PLANE}


def test_satellites_that_would_meet_get_no_laser(tmp_path):
    """With this phasing neighbours cross each other's way at the same time, within 100 km: the next ones are taken."""
    topology = made(tmp_path, *orbits(START, 20, 22, 7))
    assert {(0, 43), (1, 22)}.isdisjoint(lasers(topology.isl_at(0)))
    links = topology.links_at(0)
    assert min(topology.measured_at(at_s, links).isl_km.min() for at_s in range(0, 5760, 60)) > 100


def test_shells_are_joined_and_nobody_has_more_than_four_lasers(tmp_path):
    low, high = orbits(START, 12, 12, 1), orbits(START, 8, 12, 1, altitude_km=600, inclination_deg=70)
    topology = made(tmp_path, *low, *high, *launch(4), *retired(3))
    plane = topology.constellation.plane_of
    pairs = topology.isl_at(0)
    assert np.bincount(pairs.ravel()).max() == 4
    between = pairs[(pairs[:, 0] < 144) & (pairs[:, 1] >= 144) & (pairs[:, 1] < 240)]
    assert np.bincount(plane[between.ravel()]).min() >= 3
    # Whoever has no plane hangs on the others by one laser of its own.
    strays = pairs[(plane[pairs] == NO_PLANE).any(axis=1)]
    assert len(strays) == (plane == NO_PLANE).sum() == 7
    assert len(set(in_parts(topology, pairs))) == 1
    assert np.bincount(made(tmp_path, *low, *high, terminals=3).isl_at(0).ravel()).max() == 3


def in_parts(topology: Topology, pairs) -> list[int]:
    """The part of the network that each satellite belongs to."""
    count = len(topology.constellation)
    graph = coo_array((np.ones(len(pairs)), tuple(pairs.T)), shape=(count, count))
    return connected_components(graph, directed=False)[1].tolist()


def test_lasers_are_kept_until_they_cannot_be(tmp_path):
    topology = made(tmp_path, *orbits(START, 4, 12, 1), *retired(8))
    handover = over(topology).handover
    chosen = [handover.lasers(number * GRID_NS).pairs for number in range(30)]
    limits, gone = topology.rules.isl_limits, 0
    for number, (before, now) in enumerate(pairwise(chosen), start=1):
        km = topology.constellation.positions_itrs_km(number * 15)
        possible = before[limits.allow(km[before[:, 0]], km[before[:, 1]])]
        assert lasers(possible) <= lasers(now)
        gone += len(before) - len(possible)
    assert gone > 0
    # A time that is asked alone has the same ones.
    assert over(topology).handover.lasers(29 * GRID_NS).pairs.tolist() == chosen[29].tolist()


def test_after_an_outage_neighbours_find_each_other_again(tmp_path):
    """Nobody else is disturbed, and what comes back has to be acquired."""
    topology = made(tmp_path, *orbits(START, 12, 12, 1))
    struck = Outage(20 * SECOND_NS, 50 * SECOND_NS, endpoints=frozenset({"sat/x/6"}))
    choices = ReconfigurationSchedule(GRID_NS, more_ns=struck.boundaries_ns)
    handover = Handover(topology, choices, [struck], TWELVE_NS)
    before, during, after = (lasers(handover.lasers(at_s * SECOND_NS).pairs) for at_s in (15, 20, 50))
    own = {pair for pair in before if 5 in pair}
    assert len(own) == 4
    assert during == before - own
    assert after == before
    pairs, carries_ns = handover.lasers(50 * SECOND_NS).pairs, handover.carries_ns(50 * SECOND_NS)
    assert lasers(pairs[carries_ns == 62 * SECOND_NS]) == own
    assert (carries_ns > 0).sum() == 4


def test_a_last_laser_has_its_successor_before_it_ends(tmp_path, monkeypatch):
    """These planes cannot keep a laser between them. Whoever does not look ahead is cut off for 12 s at a time."""

    def cut_off() -> int:
        """Number of choices at which some plane has no way to another."""
        topology = made(tmp_path, *orbits(START, 4, 12, 1))
        handover = over(topology).handover
        found = 0
        for at_ns in range(0, 16 * GRID_NS, GRID_NS):
            carries = handover.lasers(at_ns).pairs[handover.carries_ns(at_ns) <= at_ns]
            found += len(set(in_parts(topology, carries))) > 1
        return found

    assert cut_off() == 0
    monkeypatch.setattr("quorbit.network.space.links.SOON_S", 0.001)
    assert cut_off() > 0


def test_a_file_without_planes_gets_the_nearest_and_a_warning(tmp_path):
    shell = ElementShell("x", element_file(tmp_path, START, [*launch(9), *retired(8)]))
    planes = flown(shell, START)
    nearest = Topology(planes.constellation, rules=LinkRules({"x": IslPolicy("nearest")}))
    assert planes.isl_at(30).tolist() == nearest.isl_at(30).tolist()
    assert planes.warnings == (
        'shell x: isl = "planes" needs orbital planes, and none was found among its 17 satellites;'
        ' each links to its 4 nearest instead, as with isl = "nearest"',
    )
    assert nearest.warnings == ()


# ---- Real satellites ----


class Course(NamedTuple):
    """Routes between 25 members over a time."""

    mean_ms: float
    hops: float
    missing: int
    largest_step: float
    """Greatest change of the mean delay from one time to the next, as a share of it."""


def course(topology: Topology, times_s) -> Course:
    flying = np.flatnonzero(topology.constellation.plane_of != NO_PLANE)
    members = [topology.constellation.endpoints[flying[place * len(flying) // 25]] for place in range(25)]
    plan, apart = over(topology, members), ~np.eye(25, dtype=np.bool_)
    seen = [plan.at(at_s * SECOND_NS) for at_s in times_s]
    mean_ms = np.array([snapshot.delay_ns[apart].mean() / 1e6 for snapshot in seen])
    return Course(
        mean_ms=float(mean_ms.mean()),
        hops=float(np.mean([snapshot.hops[apart].mean() for snapshot in seen])),
        missing=sum(int((~snapshot.reachable).sum()) for snapshot in seen),
        largest_step=float((np.abs(np.diff(mean_ms)) / mean_ms[:-1]).max()),
    )


ON_PAPER = {
    "Starlink": WalkerShell("s1", "walker_delta", 72, 22, 1, altitude_km=550, inclination_deg=53),
    "OneWeb": WalkerShell("s1", "walker_star", 12, 49, 6, altitude_km=1200, inclination_deg=87.9),
}


def check_real_lasers(name: str, hours: int, times_s) -> None:
    shell = ElementShell("x", element_sets(name))
    start = Constellation([shell]).start + timedelta(hours=hours)
    real = course(flown(shell, start), times_s)
    seam = "open" if name == "OneWeb" else "closed"
    paper = course(flown(ON_PAPER[name], START, seam=seam), (0, 300, 600))
    assert real.missing == 0
    assert real.largest_step < 0.02
    assert real.hops <= 1.1 * paper.hops
    assert real.mean_ms <= 1.2 * paper.mean_ms


@pytest.mark.validate
@pytest.mark.parametrize("name", ON_PAPER)
def test_real_satellites_fly_with_lasers_that_last(name):
    """Around the first choices, where lasers that are picked afresh would be dark."""
    check_real_lasers(name, 0, (0, 14, 15, 26, 27, 30, 42))


@pytest.mark.validate
@pytest.mark.parametrize("hours", [0, 6])
@pytest.mark.parametrize("name", ON_PAPER)
@pytest.mark.ci_cases("OneWeb-6")
def test_real_satellites_second_by_second_for_ten_minutes(name, hours):
    check_real_lasers(name, hours, range(601))
