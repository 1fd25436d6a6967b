"""The clock that `--bus mqtt` takes for a scenario."""

import pytest

from quorbit.launch.clock_choice import with_chosen_clock
from quorbit.scenario import load_scenario, make_scenario
from quorbit.scenario.unused.keys import unused_key_warnings

TABLES = {"committee": [{"on": "terrestrial", "cities": {"london": 1, "tokyo": 1}, "count": 4}]}


def stored(scenario, folder, settings=()):
    (folder / "scenario.toml").write_text(scenario.toml())
    return load_scenario(folder / "scenario.toml", settings)


@pytest.mark.parametrize(
    ("mqtt", "needs_real_time", "clock"),
    [
        ({}, False, "stepped"),
        ({"broker": "amqtt", "lateness_budget_ms": 50}, False, "stepped"),
        ({}, True, "model"),
        ({"time_scale": 1}, False, "model"),
        ({"time_scale": "auto"}, False, "model"),
        ({"clock": "model"}, False, "model"),
        ({"clock": "wall", "time_scale": 2}, True, "wall"),
        ({"clock": "stepped", "time_scale": 2}, True, "stepped"),
    ],
)
def test_nodes_are_stepped_unless_something_asks_for_real_time(mqtt, needs_real_time, clock, tmp_path):
    written = make_scenario(TABLES | {"mqtt": mqtt})
    chosen = with_chosen_clock(written, needs_real_time=needs_real_time)
    assert chosen.mqtt.clock == clock
    is_stepped = clock == "stepped"
    assert (chosen.network.model == "full", chosen.duration_blocks is not None) == (is_stepped, is_stepped)
    assert with_chosen_clock(stored(written, tmp_path), needs_real_time=needs_real_time) == chosen
    assert with_chosen_clock(stored(chosen, tmp_path)) == chosen, "a stored run on nodes keeps its clock"


def test_a_limit_on_lateness_is_unused_only_once_the_clock_is_stepped():
    written = make_scenario(TABLES | {"mqtt": {"lateness_budget_ms": 50}})
    assert unused_key_warnings(written) == unused_key_warnings(with_chosen_clock(written, needs_real_time=True)) == []
    (warning,) = unused_key_warnings(with_chosen_clock(written))
    assert warning.startswith("mqtt.lateness_budget_ms has no effect with the stepped clock")


def test_a_scenario_that_an_earlier_release_stored_stays_in_real_time(tmp_path):
    text = make_scenario(TABLES).toml().replace("scenario/3", "scenario/1")
    (tmp_path / "old.toml").write_text(text.replace("[mqtt]\n", '[mqtt]\ntime_scale = 1.0\nclock = "model"\n'))
    assert with_chosen_clock(load_scenario(tmp_path / "old.toml")).mqtt.clock == "model"
    stepped = with_chosen_clock(load_scenario(tmp_path / "old.toml", ["mqtt.clock=stepped"]))
    assert not [each for each in unused_key_warnings(stepped) if "time_scale" in each]
