"""What a refusal could have corrected is accepted."""

import pytest

from quorbit import Scenario, ScenarioError, make_scenario
from quorbit.network.space.isl import read_pairs
from quorbit.scenario.labels import find_label
from quorbit.scenario.reference import scenario_schema
from quorbit.study.metrics.metric import Metric
from quorbit.world.build import build_world

ORBIT = {"duration_s": 1, "constellation": "iridium", "committee": [{"on": "orbit", "count": 4}]}
GROUND = ORBIT | {"ground_stations": ["Tokyo", "London"], "committee": [{"on": "ground"}]}
FIBRE = {"duration_s": 1, "ground_stations": ["Tokyo", "London"], "committee": [{"on": "terrestrial"}]}
LAB = {"duration_s": 1, "committee": [{"on": "laboratory", "count": 4}]}
FIXED = LAB | {"network": {"model": "fixed", "delay_ms": 10}}
UNIFORM = LAB | {"network": {"model": "uniform", "delay_low_ms": 1, "delay_high_ms": 9}}


def told(tables, *overrides):
    with pytest.raises(ScenarioError) as raised:
        make_scenario(tables, overrides)
    return str(raised.value)


def naming(one, other):
    targets = [one, f"link/{one}~{other}"]
    return ORBIT | {
        "committee": [{"on": "orbit", "select": [one, other]}],
        "client": [{"at": other, "transactions_per_s": 1}],
        "fault": [{"kind": "blackhole", "target": target, "window_s": [0.5]} for target in targets],
    }


def test_a_satellite_needs_no_zeros():
    short, padded = naming("sat/s1/2/9", "sat/s1/002/10"), naming("sat/s1/02/09", "sat/s1/02/10")
    assert make_scenario(short).resolved() == make_scenario(padded).resolved()
    world = build_world(make_scenario(ORBIT))
    assert {world.endpoint(name) for name in ("sat/s1/2/7", "s1/2/7", "2/7")} == {"sat/s1/02/07"}


def test_a_file_of_links_needs_no_zeros(tmp_path):
    (file := tmp_path / "isls.txt").write_text("sat/s1/0/1 sat/s1/2/7\n")
    pairs = read_pairs(file, build_world(make_scenario(ORBIT)).constellation, 0)
    assert pairs.tolist() == [[1, 2 * 11 + 7]]


def test_two_spellings_are_one_satellite():
    assert "already listed" in told(ORBIT, 'committee=[{on="orbit", select=["sat/s1/2/7", "sat/s1/02/07"]}]')


def test_the_plane_of_a_shell_with_a_number_as_its_name_gets_no_zeros():
    fault = {"kind": "outage", "target": "plane/1/2", "window_s": [0.5]}
    assert make_scenario(ORBIT | {"fault": [fault]}, ["shell.0.name='1'"]).fault[0].target == "plane/1/2"


def test_one_number_is_the_rate_of_both_directions():
    station = {"name": "Tokyo", "dish": "starlink"}
    number, table = (
        make_scenario(GROUND | {"network": rates, "ground_stations": ["London"], "ground_station": [station | rates]})
        for rates in ({"gsl_rate_mbps": 5}, {"gsl_rate_mbps": {"up": 5, "down": 5}})
    )
    assert number.resolved() == table.resolved()
    assert find_label(Scenario, "network.gsl_rate_mbps").text == "Ground link rate"
    assert number._sources.written == table._sources.written
    assert {"type": "number", "exclusiveMinimum": 0} in (
        scenario_schema()["$defs"]["Network"]["properties"]["gsl_rate_mbps"]["anyOf"]
    )


@pytest.mark.parametrize(
    ("written", "overrides", "expected"),
    [
        (5, ["network.gsl_rate_mbps.up=2"], (2, 5)),
        ({"up": 2}, ["network.gsl_rate_mbps=5"], (5, 5)),
        ({}, ["network.gsl_rate_mbps=5", "network.gsl_rate_mbps.down=7"], (5, 7)),
    ],
)
def test_a_later_layer_changes_one_direction_or_both(written, overrides, expected):
    rates = make_scenario(GROUND | {"network": {"gsl_rate_mbps": written}}, overrides).network.gsl_rate_mbps
    assert (rates.up, rates.down) == expected


@pytest.mark.parametrize("rate", ["0", "nan", "true", "fast"])
def test_a_wrong_rate_is_one_mistake(rate):
    assert told(GROUND, f"network.gsl_rate_mbps={rate}").count("must be more than 0 Mbit/s, or a table") == 1


@pytest.mark.parametrize(
    ("guess", "meant"),
    [
        ("consensus.propagation_latency_ms.p50", "propagation.t50_ms.p50"),
        ("consensus.block_propagation_ms.mean", "propagation.t50_ms.mean"),
        ("propagation_ms", "propagation.t50_ms.p50"),
        ("propagation.p90", "propagation.t50_ms.p90"),
        ("propagation_90", "propagation.t90_ms.p50"),
        ("propagation.t99", "propagation.t99_ms.p50"),
        ("network.delay_ms.propagation", "network.delays_ms.propagation"),
    ],
)
def test_a_guess_at_propagation_gets_a_metric_of_propagation(guess, meant):
    with pytest.raises(ValueError, match=rf"did you mean {meant}[,?]"):
        Metric(guess)
