"""Clients in scenarios: what is right is read and written again; what is wrong stands in `mistakes.py`."""

from pathlib import Path

import pytest

from quorbit.scenario import load_scenario
from quorbit.world.build import build_world
from tests.scenario.mistakes import BREAKABLE, problems

CLIENTS = BREAKABLE["clients"]


def written(folder: Path, old: str = "", new: str = "") -> Path:
    (folder / "good.csv").write_text(CLIENTS.files["good.csv"])
    path = folder / "s.toml"
    path.write_text(CLIENTS.broken(old, new))
    return path


def test_a_laboratory_has_only_its_members_places(tmp_path):
    text = (
        '[network]\nmodel = "fixed"\ndelay_ms = 1\n[[committee]]\non = "laboratory"\ncount = 2\n'
        '[[client]]\nat = "lab/2"\ntransactions_per_s = 1\n[[client]]\nat = "gs/x"\ntransactions_per_s = 1\n'
    )
    assert problems(tmp_path, text) == (
        '8: client[0].at = "lab/2": "lab/2" matches nothing; there are lab/0 to lab/1',
        '11: client[1].at = "gs/x": must be lab/0 or another replica\'s endpoint in a network of model = "fixed"',
    )


@pytest.mark.parametrize(
    ("old", "new"), [("", ""), ("transactions_per_s = 10", 'trace = "good.csv"\nto = "replica/2"')]
)
def test_what_is_written_out_loads_back(tmp_path, old, new):
    """With clients there is no common rate to write."""
    scenario = load_scenario(written(tmp_path, old, new))
    assert "transactions_per_s" not in scenario.resolved()["workload"]
    again = tmp_path / "again.toml"
    again.write_text(scenario.toml())
    assert load_scenario(again) == scenario


def test_a_client_without_a_route_is_warned_of(tmp_path):
    """Without links between satellites nobody at Quito reaches the other side."""
    path = written(tmp_path, "inclination_deg = 53.0", 'inclination_deg = 0.0\nisl = "none"')
    world = build_world(load_scenario(path, ['client.0.to="replica/2"']))
    assert not world.all_delays.at(0).reachable[4, 2]
    assert "client[0] at gs/quito does not reach replica 2 at the start" in world.warnings
    assert "client[0] at gs/quito reaches no replica at the start" in build_world(load_scenario(path)).warnings
    path = written(tmp_path, "planes = 4\nsatellites_per_plane = 5", "planes = 9\nsatellites_per_plane = 11")
    assert not [warning for warning in build_world(load_scenario(path)).warnings if "client" in warning]
