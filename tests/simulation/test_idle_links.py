"""Postponing the changes of idle links leaves a run's whole result as it is with every change applied at once."""

import pytest

from quorbit import simulate
from quorbit.network.delivery.queued_links import Fabric
from quorbit.result.model import TABLES
from tests.ideal import make_scenario

pytestmark = pytest.mark.validate

MINERS = {
    "constellation": "iridium",
    "duration_s": 400,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 40, "confirmations": 1}},
    "committee": [{"on": "s1", "count": 6, "select": "random"}],
    "network": {"model": "full", "isl_rate_gbps": 0.002},
    "workload": {"block_bytes": 100_000},
}
GROUND = ["ground_stations=['London', 'Tokyo']", "committee.1={on='ground'}", "network.gsl_max_range_km=3000"]
WINDOW = "window_s=[70.5, 250.5]"
CASES = {
    "bursts": [],
    "light": ["network.isl_rate_gbps=100", "committee.0.count=20"],
    "gossip": ["network.dissemination=gossip", "network.gossip.peers=3"],
    "uplinks": ["committee.0.uplink_mbps=1", "network.transport.lanes=by_type"],
    "terminals": ["network.isl_terminals=3", "network.isl_acquisition_s=20"],
    "ground": [*GROUND, "network.access_jitter_ms=4"],
    "one_antenna": [*GROUND, "network.gsl_policy=best", "network.gsl_acquisition_s=2"],
    "crash": [f"fault.0={{kind='crash', target='replica/3', {WINDOW}}}"],
    "partition": [f"fault.0={{kind='partition', target=['replica/1', 'replica/2'], {WINDOW}}}"],
    "link_outage": [f"fault.0={{kind='outage', target='shell/s1', among='links', share=0.3, {WINDOW}}}"],
    "host_outage": [*GROUND, f"fault.0={{kind='outage', target='replica/2', {WINDOW}}}"],
    "blackhole": [f"fault.0={{kind='blackhole', target='shell/s1', among='satellites', share=0.1, {WINDOW}}}"],
    "pbft": ["consensus.protocol=pbft", "consensus.delta_ms=30_000", "consensus.parameters={block_interval_ms=29_900}"],
}


def contents(result):
    """Return all of a result but its cost, and the order of its links, which is that in which the run met them."""
    found = result.to_dict()
    del found["engine"]
    tables = {name: getattr(result, name).to_pylist() for name in TABLES}
    for row in tables["loads"]:
        row["link"] = tables["links"][row["link"]]
    tables["links"].sort(key=str)
    return found, tables


@pytest.mark.parametrize("case", CASES)
@pytest.mark.ci_cases("light", "one_antenna", "crash", "host_outage", "blackhole")
def test_the_result_is_that_of_links_that_are_always_up_to_date(case, monkeypatch):
    scenario = make_scenario(MINERS, ["shell.0.polar_cutoff_deg=60", *CASES[case]])
    with monkeypatch.context() as patch:
        patch.setattr(Fabric, "_is_idle", lambda fabric, now_ns: False)
        expected = simulate(scenario)
    assert expected.network.acquisitions > 0
    assert expected.network.link_bytes > 0

    # As in a long run, the report cannot afford to count handovers that the run has left out.
    monkeypatch.setattr("quorbit.analysis.handover_counts.MOST_UNSEEN", 2)
    assert contents(simulate(scenario)) == contents(expected)
