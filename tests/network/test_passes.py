"""Passes over ground stations: their numbers against Skyfield's own rise and set times, and against plain looking."""

from datetime import UTC, datetime, timedelta

import numpy as np
import pytest
from skyfield.api import EarthSatellite, wgs84

from quorbit.network.space.constants import DAY_S
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.frames import time_scale
from quorbit.network.space.ground import GroundStation
from quorbit.network.space.gsl import GslPolicy
from quorbit.network.space.links import LinkRules, Topology
from quorbit.network.space.passes import Coverage
from quorbit.network.space.walker import WalkerShell, walker_models

START = datetime(2026, 1, 1, tzinfo=UTC)
LOW = WalkerShell("low", "walker_delta", 2, 3, 1, 550, 53)
HIGH = WalkerShell("high", "walker_delta", 2, 2, 1, 8000, 70)
STATIONS = [
    GroundStation("Quito", -0.18, -78.47, 2850, 10),
    GroundStation("Oslo", 59.9, 10.7, 0, 25),
    GroundStation("Pole", 90, 0, 0, 0),
    GroundStation("Sydney", -33.9, 151.2, 0, 40),
]


def topology(*shells: WalkerShell, stations=STATIONS, **policy) -> Topology:
    return Topology(Constellation(shells, START), stations, LinkRules(gsl=GslPolicy(**policy)))


def by_skyfield(shell: WalkerShell, station: GroundStation, until_s: float) -> tuple[int, float, float]:
    """Passes, share of the time in view and longest gap, from the rise and set times of each satellite."""
    scale, place = time_scale(), wgs84.latlon(station.latitude_deg, station.longitude_deg, station.altitude_m)
    begin, end = (scale.from_datetime(START + timedelta(seconds=at_s)) for at_s in (0, until_s))
    changes, first = [(0.0, 0)], 0
    for model in walker_models(shell, START, range(shell.count)):
        satellite = EarthSatellite.from_satrec(model, scale)
        up = (satellite - place).at(begin).altaz()[0].degrees >= station.elevation_mask_deg
        first += up
        times, events = satellite.find_events(place, begin, end, altitude_degrees=station.elevation_mask_deg)
        changes += [
            ((time - begin) * DAY_S, 1 - int(event)) for time, event in zip(times, events, strict=True) if event != 1
        ]
    changes.sort()
    passes = sum(change == 1 for _, change in changes)
    in_view = first + np.cumsum([change for _, change in changes])
    gaps_s = np.diff([at_s for at_s, _ in changes], append=until_s)[in_view == 0]
    return passes, 1 - gaps_s.sum() / until_s, gaps_s.max(initial=0.0)


@pytest.mark.parametrize("shell", [LOW, HIGH])
def test_passes_and_gaps_are_those_of_skyfield(shell):
    """To half a second, which is how well Skyfield looks for them."""
    found = topology(shell).coverages(DAY_S)
    for station, coverage in zip(STATIONS, found, strict=True):
        passes, in_view, gap_s = by_skyfield(shell, station, DAY_S)
        assert coverage.passes == passes, station.name
        assert coverage.in_view == pytest.approx(in_view, abs=0.5 * max(1, passes) / DAY_S)
        assert coverage.longest_gap_s == pytest.approx(gap_s, abs=0.5)


@pytest.mark.validate
@pytest.mark.parametrize("policy", [{}, {"max_range_km": 2500.0}, {"shells": ("high",)}, {"kind": "best"}])
@pytest.mark.ci_cases("policy3")
def test_a_satellite_is_in_view_while_a_link_could_stand(policy):
    """Looking every ten seconds at which links there are gives the same share, to a look at each end of a gap."""
    network = topology(LOW, HIGH, **policy)
    until_s, every_s = 20_000.0, 10.0
    linked = np.zeros(len(STATIONS))
    for at_s in np.arange(every_s / 2, until_s, every_s).tolist():
        linked[np.unique(network.links_at(at_s).gsl[:, 0])] += every_s / until_s
    found = network.coverages(until_s)
    assert ((linked > 0) & (linked < 1)).any()
    assert [coverage.in_view for coverage in found] == pytest.approx(linked.tolist(), abs=0.005)


@pytest.mark.validate
def test_blocks_of_times_and_satellites_change_nothing(monkeypatch):
    whole = topology(LOW, HIGH).coverages(30_000.0)
    monkeypatch.setattr("quorbit.network.space.passes.POSITIONS_PER_BLOCK", 40)
    monkeypatch.setattr("quorbit.network.space.constellation.BATCH_SIZE", 3)
    assert topology(LOW, HIGH).coverages(30_000.0) == whole


def test_who_is_always_in_view_passes_never():
    """A geostationary satellite and one that nobody sees."""
    ring = WalkerShell("geo", "walker_delta", 1, 4, 0, 35_786, 0)
    stations = [GroundStation("equator", 0, 0, 0, 0), GroundStation("pole", 90, 0, 0, 0)]
    always, never = topology(ring, stations=stations).coverages(DAY_S)
    assert always == Coverage(DAY_S, passes=0, in_view=1.0, longest_gap_s=0.0)
    assert never == Coverage(DAY_S, passes=0, in_view=0.0, longest_gap_s=DAY_S)
