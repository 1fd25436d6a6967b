"""The scene of a network alone: nobody has to vote, and all stations and their links are there."""

import pytest

from quorbit.cli import main
from quorbit.report.globe.scene import Scene
from quorbit.report.globe.sky_scene import sky_scene
from quorbit.scenario import load_scenario
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.report.test_scene import column

SKY = """
[[shell]]
planes = 8
satellites_per_plane = 12
altitude_km = 1200
inclination_deg = 70
isl = "ring"
"""
STATION = """
[[ground_station]]
name = "Quito"
latitude_deg = -0.18
longitude_deg = -78.47
elevation_mask_deg = 10
"""


def scene_of_file(tmp_path, text: str, until_s: float = 60.0) -> Scene:
    file = tmp_path / "sky.toml"
    file.write_text(text)
    return sky_scene(build_world(load_scenario(file, to_run=False), to_run=False), until_s)


@pytest.mark.parametrize("stations", [0, 1])
def test_a_constellation_is_drawn_without_a_committee(tmp_path, stations):
    made = scene_of_file(tmp_path, SKY + STATION * stations, 600.0)
    assert (made.manifest["satellites"], made.manifest["stations"], made.manifest["shown_s"]) == (96, stations, 600)
    names = column(made, "names").tobytes().decode().splitlines()
    assert (
        names
        == [f"sat/s1/{plane:02d}/{index:02d}" for plane in range(8) for index in range(12)] + ["gs/Quito"] * stations
    )
    assert len(column(made, "member")) == len(column(made, "honest")) == 0
    to_ground = (column(made, "link") >= 96).any(axis=1)
    assert to_ground.any() == bool(stations)
    assert (~to_ground).sum() == 96


def test_a_committee_changes_nothing():
    """Also one of which the scene of a run would draw the members alone."""
    tables = {"shell": [{"planes": 8, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 70}]}
    with_members = build_world(make_scenario({"committee": [{"on": "s1", "count": 4}]} | tables))
    other = build_world(make_scenario({"committee": [{"on": "s1", "count": 9}]} | tables))
    assert sky_scene(with_members, 60.0) == sky_scene(other, 60.0)


def test_the_command_writes_a_page(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "s.toml").write_text(SKY)
    assert main(["sky", "s.toml", "--view"]) == 0
    assert capsys.readouterr().out == "sky.html\n"
    assert "96 satellites, 60 s" in (tmp_path / "sky.html").read_text()
    assert main(["sky", "s.toml", "--view", "--out", "none/sky.html"]) == 2
    assert "none/sky.html: cannot be written" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (["smoke", "--open"], "--open: goes with --view"),
        (["smoke", "--out", "sky.html"], "--out: goes with --view"),
        (["smoke", "--view", "--json"], "--view: goes with --at, --out and --open alone"),
        (["fibre_pbft", "--view"], "--view: this scenario has no satellites, so there is no constellation to draw"),
    ],
)
def test_what_does_not_go_with_the_view_is_a_sentence(capsys, arguments, why):
    assert main(["sky", *arguments]) == 2
    assert why in capsys.readouterr().err
