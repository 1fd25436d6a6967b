"""Coded data in orbit: what may vanish, how often a client is fooled, and how long it waits for its samples."""

import numpy as np
import pytest

from quorbit.analysis.data_availability import Coding, client_rows, column_holders, sample_rows
from quorbit.world.build import build_world
from tests.ideal import make_scenario

FIRST_SHELL = {"planes": 72, "satellites_per_plane": 22, "phasing": 1, "altitude_km": 550, "inclination_deg": 53}
CITIES = {"singapore": (1.35, 103.8), "london": (51.5, -0.1), "nairobi": (-1.3, 36.8), "santiago": (-33.4, -70.7)}


def first_shell(**keys):
    stations = [{"name": name, "latitude_deg": north, "longitude_deg": east} for name, (north, east) in CITIES.items()]
    scenario = {"shell": [FIRST_SHELL], "ground_station": stations, "committee": [{"on": "s1", "count": 4}]}
    return build_world(make_scenario(scenario | keys))


@pytest.fixture(scope="module")
def built():
    return first_shell()


def test_any_32_of_72_planes_may_vanish(built):
    satellites = column_holders(built.constellation, 128)
    assert len(set(satellites.tolist())) == 128
    held = np.bincount(built.constellation.plane_of[satellites], minlength=72)
    assert sorted(set(held.tolist())) == [1, 2]
    assert Coding().tolerated_failures(held, 128) == 32
    # Together the 32 fullest hold 64 of 128 columns; one plane more, and fewer than 64 are left.
    assert np.sort(held)[::-1][:32].sum() == 64


def test_a_client_is_fooled_as_often_as_it_is_by_chance():
    coding = Coding()
    rows = {row["samples"]: row for row in sample_rows(coding, 1_000_000)}
    assert [rows[samples]["fooled"] for samples in (8, 16, 30)] == pytest.approx([2.7e-3, 3.9e-6, 5.6e-12], rel=0.01)
    assert rows[8]["bytes"] == 8 * 15_625
    dice = np.random.default_rng(1)
    drawn = np.argpartition(dice.random((20_000, 128)), 8, axis=1)[:, :8]
    assert (drawn < 63).all(axis=1).mean() == pytest.approx(coding.false_accept_probability(8), abs=1.2e-3)


def test_eight_samples_come_within_a_fifth_of_a_second(built):
    # 124 to 177 ms where each column was with a satellite drawn from its plane.
    rows = list(client_rows(built, Coding(), 0.0))
    assert [row["client"] for row in rows] == [f"gs/{name}" for name in CITIES]
    assert [row["8_samples_ms"] for row in rows] == pytest.approx([124, 177, 126, 152], rel=0.07)
    assert all(row["8_samples_ms"] < row["16_samples_ms"] < row["30_samples_ms"] for row in rows)
    assert {row["columns"] for row in rows} == {128}


def test_columns_on_planes_that_are_down_cannot_be_reached():
    down = [f"plane/s1/{plane}" for plane in range(0, 72, 9)]
    fault = {"kind": "outage", "target": down, "window_s": [0]}
    rows = list(client_rows(first_shell(fault=[fault]), Coding(), 0.0))
    assert max(row["columns"] for row in rows) <= 128 - 14
    assert all(row["30_samples_ms"] is None for row in rows)


@pytest.mark.parametrize(("needed", "columns"), [(0, 8), (9, 8), (-1, 4)])
def test_a_code_needs_no_more_columns_than_it_has(needed, columns):
    with pytest.raises(ValueError, match=f"{needed}/{columns}"):
        Coding(needed, columns)
