"""The reduction behind `starlink_2026` keeps the satellites' names and positions."""

from datetime import UTC, datetime

import numpy as np

from benchmarks.circular_orbits import main
from quorbit.network.space.constellation import Constellation, ElementShell
from tests.network.element_files import Orbit, tle_file


def test_circular_orbits_stay_with_their_element_sets_for_a_day(tmp_path, capsys):
    orbits = [Orbit(15.1, inclination=each, node=1, perigee=2, anomaly=5, drag=0, hour=3) for each in (0.75, 0.93, 1.7)]
    source = tle_file(tmp_path, orbits)
    main(str(source), "2022-09-15T00:00:00")
    table = tmp_path / "circular.csv"
    table.write_text(capsys.readouterr().out)
    start = datetime(2022, 9, 15, tzinfo=UTC)
    before, after = (Constellation([ElementShell("s", file)], start) for file in (source, table))
    assert list(after.endpoints) == list(before.endpoints)
    for at_s in (0, 86_400):
        apart_km = np.linalg.norm(after.positions_itrs_km(at_s) - before.positions_itrs_km(at_s), axis=1)
        assert apart_km.max() < 2  # the eccentricity of 0.0001 accounts for 1.4 km
