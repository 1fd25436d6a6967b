"""A customer on fibre: it is no antenna, and its transactions are timed until the confirmation is back."""

from copy import replace

import numpy as np
import pytest

from quorbit.network.delay_map import Outage
from quorbit.network.model import WaitForContacts
from quorbit.report.answer.compose import answer
from quorbit.report.answer.stall_sentences import has_stalled
from quorbit.report.answer.time_sentences import client_wait_parts
from quorbit.report.number_format import time_text
from quorbit.report.run_tables import cells
from quorbit.report.summary import summary_table
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.scenario.assumptions import list_assumptions
from quorbit.study.metrics.metric import Metric
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.few_satellites import HOUR_MS, HOUR_NS, five_satellites
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD
from tests.network.test_contacts import SECOND_NS, contact, delays_between

SVALBARD = {"name": "svalbard", "latitude_deg": 78.2, "longitude_deg": 15.4, "elevation_mask_deg": 10}
BERLIN = {"name": "Berlin", "latitude_deg": 52.5, "longitude_deg": 13.4, "customer": True}


def with_berlin(berlin=BERLIN, network=None, **tables):
    defaults = {"client": [{"at": "net/berlin", "transactions_per_s": 0.001}], "workload": {}, "duration_s": 28_800}
    network = {"hybrid": True} | (network or {})
    return five_satellites(ground_station=[SVALBARD, berlin], network=network, **defaults | tables)


@pytest.fixture(scope="module")
def one_transaction(tmp_path_factory):
    trace = tmp_path_factory.mktemp("customer") / "trace.csv"
    trace.write_text("at_s\n1000\n")
    return simulate(with_berlin(client=[{"at": "net/berlin", "trace": str(trace)}]))


def test_a_confirmation_is_the_second_reply_to_reach_the_customer(one_transaction):
    """Five replicas tolerate one fault. A reply goes down at its satellite's next pass, and on over 24 ms of fibre."""
    result = one_transaction
    (row,) = np.flatnonzero(result.blocks["transactions"].to_numpy())
    committed_ns = result.arrivals["committed_ns"].to_pylist()[5 * row : 5 * row + 5]
    plan = result.sky.network.contacts(8 * HOUR_NS)
    down_ns = [
        min(max(at_ns, each.begin_ns) for each in plan.contacts if each.tail == satellite and each.end_ns > at_ns)
        for satellite, at_ns in enumerate(committed_ns)
        if at_ns is not None
    ]
    assert 24 < result.workload.confirmation_ms.p50 - (sorted(down_ns)[1] / 1e6 - 1e6) < 24 + 8
    assert result.workload.confirmed_share == 1
    assert answer(result).headline.startswith("Median confirmation time is ")


def test_the_parts_of_a_confirmation_add_up_to_it(one_transaction):
    workload = one_transaction.workload
    parts = workload.median_parts_ms
    assert sum(parts.to_dict().values()) == pytest.approx(workload.confirmation_ms.p50, abs=0.01)
    before_proposal_ms = workload.to_replica_ms.p50 + workload.in_mempool_ms.p50
    assert parts.to_leader + parts.waiting == pytest.approx(before_proposal_ms, abs=0.01)
    assert parts.to_leader >= workload.to_replica_ms.p50 > 0
    assert parts.reply > 24


def test_a_clients_wait_is_split_in_the_summary():
    """The client sends to a replica that is 10 ms from the leader, and a block comes every 200 ms."""
    tables = {"duration_s": 4, "committee": [{"on": "laboratory", "count": 4}], **ZERO_LOAD, "workload": {}}
    tables["network"] = {"model": "fixed", "delay_ms": 10}
    tables["consensus"] = {"protocol": "pbft", "parameters": {"block_interval_ms": 200}}
    result = simulate(make_scenario(tables | {"client": [{"at": "lab/2", "transactions_per_s": 50}]}))
    parts, median_ms = result.workload.median_parts_ms, result.consensus.transaction_latency_ms.p50
    assert [parts.to_leader, parts.consensus, parts.reply] == pytest.approx([10, 30, 0], rel=0.03)
    assert parts.waiting == pytest.approx(median_ms - 40, rel=0.02)
    assert [label for _, label, _ in client_wait_parts(result)] == ["to the leader", "waiting for a block", "consensus"]
    assert "waiting for a block" in dict(cells(summary_table(result)))["Parts of the median"]


def test_a_gap_of_hours_between_commits_is_stated_even_without_a_fault(one_transaction):
    assert one_transaction.consensus.longest_pause_ms > HOUR_MS
    assert has_stalled(one_transaction)
    longest = time_text(one_transaction.consensus.longest_pause_ms)
    usual = time_text(one_transaction.consensus.block_interval_ms.p50)
    told = f"The chain stood still for up to {longest}; the median block interval is {usual}."
    assert told in answer(one_transaction).details


@pytest.mark.parametrize(("share", "explained"), [(0.9, True), (1.0, False), (1.1, False)])
def test_a_confirmation_before_the_transaction_is_final_is_explained(one_transaction, share, explained):
    latency_ms = one_transaction.consensus.transaction_latency_ms
    running = replace(one_transaction.running, confirmation_ms=replace(latency_ms, p50=share * latency_ms.p50))
    text = answer(replace(one_transaction, running=running)).text
    assert ("Transaction latency is longer" in text) == explained


def test_a_customer_has_no_ground_link_among_the_assumptions():
    scenario = load_scenario("booked_passes")
    assert any(each.customer for each in scenario.ground_station)
    slow = {
        f"ground_station.{at}.gsl_rate_mbps": {"up": 1, "down": 5}
        for at, each in enumerate(scenario.ground_station)
        if not each.customer
    }
    (rates,) = (each for each in list_assumptions(load_scenario("booked_passes", set=slow)) if each.key == "network")
    assert rates.text.startswith("Uplinks 1 Mbit/s; downlinks 5 Mbit/s")
    assert "ground links of a user terminal" not in [each.name for each in rates.alternatives]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("network", [{}, {"gsl_policy": "best"}, {"gsl_max_range_km": 2000}])
def test_a_customer_has_fibre_and_no_passes(network):
    def neighbours(berlin):
        plan = build_world(with_berlin(berlin, network)).network.contacts(HOUR_NS)
        return {plan.names[each.head] for each in plan.contacts if plan.names[each.tail] == "gs/Berlin"}

    north = {"latitude_deg": 85, "longitude_deg": 0}
    assert neighbours(BERLIN | north) == {"gs/svalbard"} < neighbours({"name": "Berlin", **north})


def test_a_committee_on_the_ground_leaves_out_customers():
    assert build_world(with_berlin(committee=[{"on": "ground", "select": "all"}])).delays.endpoints == ("gs/svalbard",)


def test_a_customer_without_fibre_to_the_stations_is_a_mistake():
    with pytest.raises(ScenarioError, match=r"customer.*needs \[network\] hybrid = true"):
        with_berlin(network={"hybrid": False})


@pytest.mark.validate
def test_a_client_in_a_city_that_became_an_antenna_gets_a_warning(one_transaction):
    assert any("customer = true" in each for each in simulate(with_berlin(BERLIN | {"customer": False})).warnings)
    assert not any("customer = true" in each for each in one_transaction.warnings)


def test_the_nearest_replica_is_the_one_whose_contact_comes_first_and_is_not_out():
    plan = delays_between(3, contact(2, 0, 50, 60), contact(2, 1, 10, 20), contact(2, 1, 30, 40))
    outage = Outage(25 * SECOND_NS, 45 * SECOND_NS, frozenset({"sat/s/1"}))
    network = WaitForContacts(None, 100 * SECOND_NS, lambda until_ns: plan, (outage,), np.inf, np.inf)
    assert [network.nearest_replica(2, 2)(at_s * SECOND_NS) for at_s in (0, 22, 26)] == [1, 1, 0]


@pytest.mark.validate
def test_on_fibre_a_confirmation_takes_one_more_delay_than_the_commit():
    """All four replicas are at one site, so they commit within a few ms of each other."""
    sites = [{"name": name, "latitude_deg": 40.7, "longitude_deg": -74.0} for name in "abcd"]
    tables = {
        "duration_s": 1,
        "consensus": {"protocol": "pbft"},
        "committee": [{"on": "terrestrial", "select": "all"}],
        "client": [{"at": "net/berlin", "transactions_per_s": 20}],
        "ground_station": [*sites, BERLIN],
    }
    result = simulate(make_scenario(tables))
    one_way_ms = result.workload.to_replica_ms.p50
    assert one_way_ms > 50
    latency_ms = result.consensus.transaction_latency_ms.p50
    assert result.workload.confirmation_ms.p50 == pytest.approx(latency_ms + one_way_ms, abs=6)


def test_a_study_says_how_many_transactions_were_confirmed_and_not_how_many_became_final():
    ((covered, among),) = Metric("workload.confirmation_ms.p50").among
    assert (covered, among.key) == ("workload.confirmation_ms.count", "workload.submitted")
