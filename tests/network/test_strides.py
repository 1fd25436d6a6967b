"""Lasers by strides: four for each satellite, partners close abreast, and whoever drifts past finds the next one."""

from datetime import UTC, datetime

import numpy as np
import pytest

from quorbit.network.space.constellation import Constellation
from quorbit.network.space.isl import IslLimits, IslPolicy, lengths_km, strides_of
from quorbit.network.space.links import LinkRules, Topology
from quorbit.network.space.strides import GATEWAY_PERIOD_S
from quorbit.network.space.walker import WalkerShell

START = datetime(2026, 3, 20, 12, tzinfo=UTC)
LOW = WalkerShell("low", "walker_delta", 12, 30, 5, (500.0, 550.0, 600.0), 30.0)
DAWN = WalkerShell(
    "dawn", "walker_delta", 3, 40, 0, (505.0, 515.0), "sun_synchronous", plane_spacing_deg=7.5, node_local_time_h=17.5
)
POLICIES = {
    "low": IslPolicy("strides", cross_plane_strides=(1, 3), altitude_strides=(1, 2), links_to=("dawn",)),
    "dawn": IslPolicy("strides", in_plane_stride=3, altitude_strides=(1,)),
}


@pytest.fixture(scope="module")
def topology() -> Topology:
    return Topology(Constellation([LOW, DAWN], START), rules=LinkRules(POLICIES, IslLimits(5400)))


@pytest.mark.parametrize("at_s", [0.0, 4321.0, 86_400.0])
def test_nobody_has_more_than_four_lasers(topology: Topology, at_s: float) -> None:
    links = topology.links_at(at_s)
    lasers = np.bincount(links.isl.ravel(), minlength=len(topology.constellation))
    assert lasers.max() == 4
    assert lasers.min() >= 2
    assert lasers.mean() > 2.7  # small shells have few neighbours at their edges


def test_partners_in_the_plane_and_across_it() -> None:
    shell = WalkerShell("s", "walker_delta", 8, 6, 4, 550.0, 53.0)
    pairs = strides_of(shell, IslPolicy("strides", in_plane_stride=5, cross_plane_strides=(1, 3))).standing()
    found = {tuple(sorted(divmod(end, 6) for end in pair)) for pair in pairs.tolist()}
    assert ((0, 0), (0, 5)) in found
    # Even places reach the next plane, which is half a place ahead; odd ones the third, one and a half places ahead.
    assert ((0, 2), (1, 2)) in found
    assert {other for one, other in found if one == (0, 3) and other[0] == 3} == {(3, 1)}
    assert np.bincount(pairs.ravel()).tolist() == [4] * 48


def test_partners_at_other_altitudes_change_as_they_drift_past(topology: Topology) -> None:
    strides, constellation = strides_of(LOW, POLICIES["low"]), topology.constellation
    before = np.empty((0, 2), dtype=np.int64)
    for at_s in (0.0, 15.0, 50_000.0, 864_000.0):
        (pairs, _) = strides.between_altitudes(at_s)
        position_km = constellation.positions_itrs_km(at_s)
        apart_km = lengths_km(position_km[pairs[:, 0]], position_km[pairs[:, 1]])
        # Half a round of five turns along the orbit, half the way between planes across it, and the altitude.
        assert apart_km.max() < 2.5 * 1_440 + 0.5 * 3_620 + 50
        assert at_s < 50_000 or not np.array_equal(pairs, before)
        before = pairs


def test_gateways_of_two_shells_meet_and_keep_each_other(topology: Topology) -> None:
    constellation = topology.constellation

    def across(at_s: float) -> set[tuple[int, int]]:
        isl = topology.links_at(at_s).isl
        shell = constellation.shell_of[isl]
        return {(one, other) for one, other in isl[shell[:, 0] != shell[:, 1]].tolist()}

    now, soon, later = across(1.0), across(16.0), across(1.0 + 3 * GATEWAY_PERIOD_S)
    assert now == soon
    assert len(now) > 5
    # Without a new match, the old links would only drift out of range, and none would be new.
    assert len(later - now) > len(now) / 2
    assert len(now & later) < len(now) / 2


def test_mean_places_are_those_of_sgp4(topology: Topology) -> None:
    """To some 20 km: what SGP4 adds within a revolution. In axes that do not turn, so the Earth is stopped."""
    constellation = topology.constellation
    for shell, number in (("low", 0), ("dawn", 1)):
        own, walker = constellation.satellites_of(shell), constellation.shells[number]
        assert isinstance(walker, WalkerShell)
        strides = strides_of(walker, POLICIES[shell])
        for at_s in (0.0, 86_400.0):
            apart_km = strides.places_km(np.arange(len(own)), at_s) - constellation.positions_teme_km(at_s)[own]
            assert np.linalg.norm(apart_km, axis=1).max() < 20


def test_a_sun_synchronous_plane_keeps_its_local_time() -> None:
    """Its node passes the equator at 17:30 mean solar time, at the start and 100 days later."""
    for days in (0, 100):
        constellation = Constellation([DAWN], START)
        at_s = days * 86_400.0
        times_s = at_s + np.arange(0.0, 6_000.0, 20.0)
        z = np.array([constellation.positions_itrs_km(each_s)[0] for each_s in times_s])
        rising = np.flatnonzero((z[:-1, 2] < 0) & (z[1:, 2] >= 0))[0]
        share = -z[rising, 2] / (z[rising + 1, 2] - z[rising, 2])
        x, y, _ = z[rising] + share * (z[rising + 1] - z[rising])
        utc_h = (12 + (times_s[rising] + share * 20) / 3600) % 24
        assert (utc_h + np.degrees(np.arctan2(y, x)) / 15) % 24 == pytest.approx(17.5, abs=0.03)


@pytest.mark.parametrize("pattern", ["walker_delta", "walker_star"])
@pytest.mark.parametrize("seam", ["closed", "open"])
def test_only_a_closed_seam_has_links(pattern, seam):
    shell = WalkerShell("s", pattern, 8, 6, 0, 550.0, 53.0)
    planes = strides_of(shell, IslPolicy("strides", cross_plane_strides=(1, 3), seam=seam)).standing() // 6
    assert set((planes[:, 1] - planes[:, 0]).tolist()) == ({0, 1, 3, -5, -7} if seam == "closed" else {0, 1, 3})
