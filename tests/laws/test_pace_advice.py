"""Law 15: the advice on a pace of one block per pass leads to the right confirmation time, with few blocks.

The replicas are on fibre, and only their client, a satellite, waits for passes. A block is final in under a second, so
a confirmation should take as long as the transaction's wait for the next pass.
"""

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.world.contact_waits import contacts_until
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


def advice_of(result):
    """Return the arguments of `--set` in each warning on the pace."""
    caveats = [each for each in result.caveats if each.kind == "derived_pace"]
    assert [each.warning for each in caveats] == [each for each in result.warnings if "one block per pass" in each]
    return [each.remedy.partition("--set ")[2].split() for each in caveats]


def mean_wait_for_a_pass_ms(result):
    """Return that of the transactions which have a pass before the run ends."""
    plan = contacts_until(result.sky, DURATION_S * 10**9)
    own = [each for each in plan.contacts if plan.names[each.tail] == SATELLITE and each.begin_ns < DURATION_S * 1e9]
    waits_s = [[max(0, each.begin_ns / 1e9 - at_s) for each in own if each.end_ns / 1e9 > at_s] for at_s in SENT_S]
    return 1e3 * np.mean([min(each) for each in waits_s if each])


@pytest.mark.parametrize("protocol", PACED_BY_PASSES)
@pytest.mark.ci_cases("pbft")
def test_with_the_advice_a_confirmation_takes_as_long_as_the_wait_for_a_pass(protocol, tmp_path):
    (trace := tmp_path / "sent.csv").write_text("\n".join(["at_s", *map(str, SENT_S)]))
    client = {"at": SATELLITE, "trace": str(trace)}
    tables = TABLES | {"consensus": {"protocol": protocol}, "workload": {}, "client": [client]}
    paced = simulate(make_scenario(tables))
    (settings,) = advice_of(paced)
    advised = simulate(make_scenario(tables, settings))
    right_ms = mean_wait_for_a_pass_ms(paced)
    assert paced.workload.confirmation_ms.mean > 1.1 * right_ms
    assert advised.workload.confirmation_ms.mean == pytest.approx(right_ms, rel=0.1)
    assert advised.ok
    assert advised.warnings == []
    # The cost of a run is its number of blocks, which would be over 100,000 without any pace.
    can_wait = "consensus.parameters.propose_empty=false" in settings
    assert advised.consensus.committed_blocks < (1000 if can_wait else 20_000)


@pytest.mark.parametrize(
    ("protocol", "faults"), [("jolteon", [{"kind": "crash", "target": "replica/2"}]), ("streamlet", [])]
)
@pytest.mark.full
def test_with_the_advice_a_reply_does_not_miss_a_short_pass(protocol, faults):
    """One pass lasts 45 s. PBFT with its advice is the reference, which the test above holds to the contacts."""
    tables = {
        "duration_s": 21_600,
        "shell": [TABLES["shell"][0] | {"altitude_km": 600, "inclination_deg": 97.8}],
        "ground_stations": ["Tokyo", "London", "Sydney", "Chicago", "Stockholm"],
        "network": TABLES["network"],
        "compute": TABLES["compute"],
        "client": [{"at": SATELLITE, "transactions_per_s": 0.002}],
        "committee": [{"on": "ground", "select": "all"}],
    }

    def advised_ms(changes):
        (settings,) = advice_of(simulate(make_scenario(tables | changes)))
        return simulate(make_scenario(tables | changes, settings)).workload.confirmation_ms.mean

    right_ms = advised_ms({"consensus": {"protocol": "pbft"}})
    assert advised_ms({"consensus": {"protocol": protocol}, "fault": faults}) == pytest.approx(right_ms, rel=0.1)


def test_with_faults_the_advised_timeout_is_short_beside_a_pass():
    client = {"at": SATELLITE, "transactions_per_s": 0.01}
    faulty = SHORT | {"workload": {}, "client": [client], "fault": [{"kind": "crash", "target": "replica/2"}]}
    (settings,) = advice_of(simulate(make_scenario(faulty)))
    assert make_scenario(faulty, settings).consensus.timeout_ms < 20_000


def test_without_clients_the_advice_leads_to_a_short_run_at_the_speed_of_the_network():
    (settings,) = advice_of(simulate(make_scenario(SHORT)))
    advised = simulate(make_scenario(SHORT, settings))
    assert advised.warnings == []
    assert 10 < advised.consensus.committed_blocks < 100
    assert advised.consensus.transaction_latency_ms.mean < 1000


def test_a_stored_scenario_keeps_the_warning_until_its_pace_is_written(tmp_path):
    result = simulate(make_scenario(SHORT))
    result.write(tmp_path)
    stored, pace = tmp_path / "scenario.toml", result.scenario.consensus.parameters["block_interval_ms"]
    assert advice_of(simulate(load_scenario(stored))) == advice_of(result) != []
    assert advice_of(simulate(load_scenario(stored, [f"consensus.parameters.block_interval_ms={pace}"]))) == []


def test_replicas_that_wait_for_passes_get_no_such_warning():
    result = simulate(load_scenario("five_satellites", ["duration_s=1000"]))
    assert result.scenario.consensus.parameters["block_interval_ms"] > 60_000
    assert advice_of(result) == []


@pytest.mark.parametrize("protocol", sorted(set(BUILT_IN) - set(PACED_BY_PASSES)))
@pytest.mark.ci_cases("longest_chain")
def test_a_pace_that_does_not_follow_from_passes_gets_no_such_warning(protocol):
    client = {"at": SATELLITE, "transactions_per_s": 0.01}
    tables = SHORT | {"duration_s": 601, "consensus": {"protocol": protocol}, "workload": {}, "client": [client]}
    result = simulate(make_scenario(tables))
    assert result.consensus.committed_blocks > 100
    assert advice_of(result) == []
