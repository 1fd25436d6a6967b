"""`--sensitivity` varies handovers and the links over the poles, where they can matter."""

import pytest

from quorbit import load_scenario
from quorbit.scenario.assumptions import list_assumptions
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from tests.ideal import make_scenario
from tests.laws.key_trials.scenarios import FIBRE, GROUND, ORBIT, PASSES, SHELL, STATIONS
from tests.laws.key_trials.trial import written

BEST = {"network.gsl_policy": "best"}
POLAR = SHELL | {"inclination_deg": 87}


def alternatives(scenario, topic):
    return [other for each in list_assumptions(scenario) if each.topic == topic for other in each.alternatives]


def first_settings(tables, changes, topic):
    return [each.settings[0] for each in alternatives(make_scenario(written(tables, changes)), topic)]


@pytest.mark.parametrize(
    ("tables", "changes", "tried_s"),
    [
        (GROUND, BEST, [0.5]),
        (GROUND, {"ground_station.1.antennas": 1}, [0.5]),
        (GROUND, {"network.gsl_acquisition_s": 2}, [0]),
        (GROUND, {}, []),
        (GROUND, BEST | {"network.gsl_best": 2}, []),
        (GROUND, BEST | {"network.reconfiguration_interval_s": float("inf")}, []),
        (GROUND, BEST | {"network.reconfiguration_interval_s": 600}, []),
        (GROUND, {"ground_station": [each | {"dish": "starlink"} for each in STATIONS]}, []),
        (PASSES, {}, []),
        (ORBIT, {}, []),
    ],
)
def test_handovers_are_varied_where_a_station_has_a_single_link(tables, changes, tried_s):
    assert first_settings(tables, changes, "Handovers") == [f"network.gsl_acquisition_s={each}" for each in tried_s]


@pytest.mark.validate
@pytest.mark.parametrize("duration_s", [10, 600])
def test_the_runs_with_slow_handovers_have_some_and_a_transport(tmp_path, duration_s):
    file = tmp_path / "single.toml"
    file.write_text(make_scenario(written(GROUND, BEST | {"duration_s": duration_s})).toml())
    numbers = {"engine.virtual_s": 2.0, "consensus.committed_blocks": 99.0, "consensus.finality_ms.p50": 50.0}

    def run(jobs):
        return [Row(key="", variant=job.variant, repetition=1, ok=True, numbers=numbers) for job in jobs]

    variants = plan_study(file, {"sensitivity": True}).with_trials(run).sweep.variants
    slow = variants["handovers of 0.5 s over tuned TCP"]
    assert (variants["as written"].duration_s, slow.duration_s, slow.network.transport.kind) == (2, 61, "tcp")


@pytest.mark.parametrize(
    ("shells", "expected"),
    [
        ([POLAR], ["shell.0.polar_cutoff_deg=60"]),
        ([SHELL, SHELL | {"name": "b", "inclination_deg": "sun_synchronous"}], ["shell.1.polar_cutoff_deg=60"]),
        ([POLAR | {"polar_cutoff_deg": 70}], ["shell.0.polar_cutoff_deg=90"]),
        ([SHELL], []),
        ([POLAR | {"planes": 1}], []),
        ([POLAR | {"isl": "ring"}], []),
        ([POLAR | {"isl": "none"}], []),
    ],
)
def test_the_cut_off_is_varied_for_polar_shells_with_links_between_planes(shells, expected):
    assert first_settings(ORBIT, {"shell": shells}, "Polar links") == expected
    assert first_settings(FIBRE, {"shell": shells}, "Polar links") == []


def test_iridium_has_no_cut_off_but_is_tried_with_one():
    scenario = load_scenario("orbit_forks")
    (other,) = alternatives(scenario, "Polar links")
    assert scenario.shell[0].polar_cutoff_deg is None
    assert load_scenario("orbit_forks", other.settings).shell[0].polar_cutoff_deg == 60
