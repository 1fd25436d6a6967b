"""A stored scenario keeps the satellites that it had, where today's rules would find others in its element sets."""

from datetime import UTC, datetime, timedelta

import pytest

from quorbit import load_scenario, make_scenario
from quorbit.network.space.elements import read_elements
from quorbit.scenario.files.bundle_files import Portable
from quorbit.scenario.load import stored_scenario
from quorbit.scenario.merge.origin import FORMAT_NUMBER
from quorbit.world.build import constellation_of
from tests.network.element_files import FALLING, days_until_return, sets_file

START = datetime(2026, 11, 22, tzinfo=UTC)


@pytest.fixture(autouse=True)
def _own_cache(tmp_path_factory, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))


def store(file, number, start=START):
    """Store a scenario with the element sets in `file`, in the format with this `number`."""
    shell = {"pattern": "elements", "file": str(file)}
    portable = Portable.of(make_scenario({"start": start, "shell": [shell], "committee": [{"on": "s1"}]}))
    text = portable.text.replace(f"scenario/{FORMAT_NUMBER}", f"scenario/{number}")
    return portable._replace(text=text).write(file.parent / f"format{number}")


def satellites(scenario):
    return [name.removeprefix("sat/s1/") for name in constellation_of(scenario).endpoints]


@pytest.mark.parametrize(
    ("sets", "then", "now"),
    [
        ([(99999, "A", 0, 0), (99999, "B", 1, 90)], ["99999"], ["99999", "99999-2"]),
        ([(7, "", 0, 0, {"OBJECT_ID": "2026-001"}), (7, "", 5, 90)], ["7", "7-2"], ["7"]),
    ],
)
def test_sets_belong_to_the_satellites_of_that_time(tmp_path, sets, then, now):
    file = sets_file(tmp_path, START, *sets)
    old, new = store(file, 2), store(file, FORMAT_NUMBER)
    again = Portable.of(load_scenario(old)).write(tmp_path / "again")
    assert satellites(stored_scenario(old)) == satellites(stored_scenario(again)) == then
    assert satellites(stored_scenario(new)) == satellites(load_scenario(old, set={"shell.0.file": str(file)})) == now


def test_a_satellite_that_had_returned_keeps_its_place(tmp_path):
    file = sets_file(tmp_path, START, (1, "", 0, 0, FALLING), (2, "", 0, 90))
    start = START + timedelta(days=days_until_return(read_elements(file).models[0]))
    assert satellites(stored_scenario(store(file, 2, start))) == ["1", "2"]
    assert satellites(stored_scenario(store(file, FORMAT_NUMBER, start))) == ["2"]


@pytest.mark.parametrize("is_broken", [False, True])
def test_other_files_stay_as_they_are(tmp_path, is_broken):
    old = store(sets_file(tmp_path, START, (7, "", 0, 0), (7, "", 5, 90), (8, "", 0, 40)), 2)
    if is_broken:
        old.with_name("sets.json").write_text("[")
    assert stored_scenario(old).files() == [old.with_name("sets.json")]
