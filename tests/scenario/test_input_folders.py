"""A folder of input files also holds what editors, people and Windows leave there."""

import pytest

from quorbit import load_scenario
from quorbit.scenario.load import load_warnings

PASSES = "station,satellite,start_s,end_s\nLondon,sat/s1/00/00,0,60\n"


def booked(folder, names, bookings=None):
    for name in names:
        (folder / name).write_text(PASSES)
    settings = {"ground_stations": ["London"], "network.store_and_forward": True}
    return load_scenario("smoke", set=settings | {"network.bookings": str(bookings or folder)})


@pytest.mark.parametrize(
    "name", ["a.csv.bak", "a.csv.ORIG", "a.csv~", "#a.csv#", "README.md", "notes.txt", "a.csv:Zone.Identifier"]
)
def test_backups_and_notes_are_skipped_and_named(tmp_path, name):
    scenario = booked(tmp_path, ["a.csv", name])
    assert scenario.network.bookings == tmp_path / "a.csv"
    (warning,) = load_warnings(scenario)
    assert f"skipped: {name};" in warning


def test_data_with_similar_names_is_read(tmp_path):
    names = ["baku.csv", "notes.csv", "old.txt", "passes.md"]
    scenario = booked(tmp_path, names)
    assert [file.name for file in scenario.network.bookings] == names
    assert not load_warnings(scenario)


def test_a_backup_is_read_if_it_is_named(tmp_path):
    backup = tmp_path / "a.csv.bak"
    assert booked(tmp_path, ["a.csv", backup.name], backup).network.bookings == backup
