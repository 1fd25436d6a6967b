"""What ground links cost: by station, by network, or by a preset."""

from pathlib import Path

import pytest
from scipy.stats import gamma

from quorbit.scenario import ScenarioError, make_scenario
from quorbit.world.network_objects import stations_of


def test_access_delays_come_from_the_station_the_network_or_a_preset(tmp_path: Path) -> None:
    (tmp_path / "s.csv").write_text(
        "name,latitude_deg,longitude_deg,access_delay_ms\nkiruna,67.86,20.22,0.5\nhobart,-42.9,147.3,\n"
    )
    tables = {
        "ground_stations": "s.csv",
        "ground_station": [{"name": "oslo", "latitude_deg": 59.91, "longitude_deg": 10.75, "access_jitter_ms": 0}],
        "committee": [{"on": "ground"}],
        "shell": [{"planes": 3, "satellites_per_plane": 4, "altitude_km": 900, "inclination_deg": 60}],
    }

    def access(**network: object) -> dict[str, tuple[float, float]]:
        stations = stations_of(make_scenario({**tables, "network": network}, folder=tmp_path))
        return {station.name: (station.access_delay_ms, station.access_jitter_ms) for station in stations}

    assert access() == {"oslo": (0, 0), "kiruna": (0.5, 0), "hobart": (0, 0)}
    assert access(access_delay_ms=4) == {"oslo": (4, 0), "kiruna": (0.5, 0), "hobart": (4, 0)}
    assert access(access_preset="starlink_2025") == {"oslo": (1.33, 0), "kiruna": (0.5, 2.5), "hobart": (1.33, 2.5)}
    assert access(access_preset="starlink_2024", access_delay_ms=2)["hobart"] == (2, 4.5)
    with pytest.raises(ScenarioError, match='must be one of "starlink_2025", "starlink_2024"'):
        access(access_preset="starlink")
    with pytest.raises(ScenarioError, match="must be between 0 and 10,000 ms"):
        access(access_delay_ms=1e9)


@pytest.mark.parametrize(("preset", "median_ms", "p99_ms"), [("starlink_2025", 25.7, 55), ("starlink_2024", 33, 65)])
def test_presets_give_the_round_trips_that_they_come_from(preset: str, median_ms: float, p99_ms: float) -> None:
    """Four crossings, with light's 11.2 ms in the middle between a satellite overhead and one at 25 degrees."""
    tables = {"committee": [{"on": "laboratory", "count": 1}]}
    made = make_scenario(tables, ["network.model=fixed", "network.delay_ms=1", f"network.access_preset={preset}"])
    rest = gamma(4, loc=11.2 + 4 * made.network.access_delay_ms, scale=made.network.access_jitter_ms)
    assert rest.median() == pytest.approx(median_ms, abs=0.1)
    assert rest.ppf(0.99) < p99_ms
