"""Law 8: the pace that follows from the passes gives the right confirmation time, with few blocks.

The replicas are on fibre, and only their client, a satellite, waits for passes. A block is final in under a second, so
a confirmation should take as long as the transaction's wait for the next pass.
"""

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.bounds import contact_timeouts
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.world.contact_waits import contacts_until, median_pass_s
from tests.ideal import make_scenario

pytestmark = pytest.mark.validate

DURATION_S, SATELLITE = 43_200, "sat/s1/00/00"
SENT_S = range(100, DURATION_S, 437)
TABLES = {
    "duration_s": DURATION_S,
    "shell": [{"planes": 1, "satellites_per_plane": 1, "altitude_km": 777, "inclination_deg": 98.5, "isl": "none"}],
    "ground_station": [{"name": "Fortaleza", "latitude_deg": -3.73, "longitude_deg": -38.53, "elevation_mask_deg": 5}],
    "ground_stations": ["Tokyo", "London", "Sydney", "Chicago", "Cape Town", "Delhi", "Honolulu"],
    "network": {"store_and_forward": True, "hybrid": True},
    "committee": [{"on": "ground", "select": ["gs/tokyo", "gs/london", "gs/sydney", "gs/chicago"]}],
    "compute": {"signatures": "modelled"},
    "workload": {"transactions_per_s": 1},
}
SHORT = TABLES | {"duration_s": 1000}
PACED_BY_PASSES = [name for name in BUILT_IN if not load_protocol(name).facts.forks]
"""The interval of miners, and Gasper's slot, follow from the longest wait between replicas instead."""


def mean_wait_for_a_pass_ms(result):
    """Return that of the transactions which have a pass before the run ends."""
    plan = contacts_until(result.sky, DURATION_S * 10**9)
    own = [each for each in plan.contacts if plan.names[each.tail] == SATELLITE and each.begin_ns < DURATION_S * 1e9]
    waits_s = [[max(0, each.begin_ns / 1e9 - at_s) for each in own if each.end_ns / 1e9 > at_s] for at_s in SENT_S]
    return 1e3 * np.mean([min(each) for each in waits_s if each])


@pytest.mark.parametrize("protocol", PACED_BY_PASSES)
@pytest.mark.ci_cases("pbft")
def test_a_confirmation_takes_as_long_as_the_wait_for_a_pass(protocol, tmp_path):
    (trace := tmp_path / "sent.csv").write_text("\n".join(["at_s", *map(str, SENT_S)]))
    client = {"at": SATELLITE, "trace": str(trace)}
    result = simulate(make_scenario(TABLES | {"consensus": {"protocol": protocol}, "workload": {}, "client": [client]}))
    assert result.workload.confirmation_ms.mean == pytest.approx(mean_wait_for_a_pass_ms(result), rel=0.1)
    assert result.ok
    assert result.warnings == []
    # The cost of a run is its number of blocks, which would be over 100,000 without any pace.
    assert result.consensus.committed_blocks < 20_000


@pytest.mark.parametrize(
    ("protocol", "faults"), [("jolteon", [{"kind": "crash", "target": "replica/2"}]), ("streamlet", [])]
)
@pytest.mark.full
def test_a_reply_does_not_miss_a_short_pass(protocol, faults):
    """One pass lasts 45 s. The reference is PBFT whose leader proposes each transaction at once."""
    tables = {
        "duration_s": 21_600,
        "shell": [TABLES["shell"][0] | {"altitude_km": 600, "inclination_deg": 97.8}],
        "ground_stations": ["Tokyo", "London", "Sydney", "Chicago", "Stockholm"],
        "network": TABLES["network"],
        "compute": TABLES["compute"],
        "client": [{"at": SATELLITE, "transactions_per_s": 0.002}],
        "committee": [{"on": "ground", "select": "all"}],
    }

    def confirmation_ms(changes):
        return simulate(make_scenario(tables | changes)).workload.confirmation_ms.mean

    at_once = {"block_interval_ms": 0, "propose_empty": False}
    right_ms = confirmation_ms(
        {"consensus": {"protocol": "pbft", "delta_ms": 60_000, "timeout_ms": 240_000, "parameters": at_once}}
    )
    assert confirmation_ms({"consensus": {"protocol": protocol}, "fault": faults}) == pytest.approx(right_ms, rel=0.1)


def test_replicas_that_wait_for_passes_make_one_block_per_pass():
    result = simulate(load_scenario("five_satellites", ["duration_s=1000"]))
    assert result.scenario.consensus.parameters["block_interval_ms"] == 1e3 * median_pass_s(result.sky)


def test_a_client_on_fibre_is_told_of_the_pace_and_does_not_wait_without_it():
    tables = SHORT | {
        "consensus": {"protocol": "pbft"},
        "workload": {},
        "client": [{"at": "gs/london", "transactions_per_s": 0.1}],
    }
    paced, advised = (
        simulate(make_scenario(tables, each)) for each in ([], ["consensus.parameters.block_interval_ms=0"])
    )
    assert [[each.kind for each in run.caveats].count("derived_pace") for run in (paced, advised)] == [1, 0]
    assert advised.workload.confirmation_ms.p50 < 2000 < paced.workload.confirmation_ms.p50


def test_a_stored_run_keeps_its_pace(tmp_path, monkeypatch):
    with monkeypatch.context() as earlier:
        earlier.setattr(contact_timeouts, "_leaders_interval_s", lambda world, _: median_pass_s(world))
        result = simulate(make_scenario(SHORT))
    result.write(tmp_path)
    assert simulate(load_scenario(tmp_path / "scenario.toml")).digest == result.digest
    assert simulate(make_scenario(SHORT)).digest != result.digest
