"""Laws 14 and 15 under a load: after a fault, a chain commits its backlog, or gets advice with which it does."""

import pytest

from quorbit import simulate
from quorbit.consensus.replica import Dag
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from tests.ideal import make_scenario
from tests.laws.harness import advice_on_timeouts, settings_in

REPLICAS, UPLINK_MBPS, TRANSACTION_BYTES = 7, 20, 10_000
BASE = {
    "network": {"model": "fixed", "delay_ms": 100, "transport": {"kind": "tcp", "warm": True}},
    "committee": [{"on": "laboratory", "count": REPLICAS, "uplink_mbps": UPLINK_MBPS}],
    "workload": {"transaction_bytes": TRANSACTION_BYTES},
    "compute": {"signatures": "modelled"},
}
WINDOW_S = [2, 10]
MINORITY = ["replica/0", "replica/2", "replica/4"]
"""Without these, the others are no quorum, except in Raft."""
FAULTS = {
    "crash": {"fault": [{"kind": "crash", "target": "replica/0", "window_s": WINDOW_S}]},
    "partition": {"fault": [{"kind": "partition", "target": MINORITY, "window_s": WINDOW_S}]},
    "outage": {
        "fault": [{"kind": "outage", "target": MINORITY, "window_s": WINDOW_S}],
        "network.transport.give_up_s": 3,
    },
}
PROPOSER_PER_S = UPLINK_MBPS * 1e6 / 8 / (REPLICAS - 1) / TRANSACTION_BYTES
"""The transactions that one uplink can send to all peers."""


@pytest.mark.validate
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("protocol", BUILT_IN)
@pytest.mark.ci_cases("simplex-partition", "streamlet-partition", "alpenglow-partition", "mysticeti-outage")
@pytest.mark.ci_covers("protocol", "fault")
def test_a_chain_at_a_third_of_its_capacity_resumes_or_gets_advice_that_works(protocol, fault):
    all_propose = isinstance(load_protocol(protocol).facts.shape, Dag)
    load_per_s = PROPOSER_PER_S * (REPLICAS if all_propose else 1) / 3
    settings = {"consensus.protocol": protocol, "workload.transactions_per_s": load_per_s, **FAULTS[fault]}
    settings["duration_s"] = 25 if all_propose else 120  # Gasper's first block is final after 48 s
    result = simulate(make_scenario(BASE, set=settings))
    if result.outcome.kind == "undecided":  # the chain has stopped too late to tell, and the advice is a longer run
        settings["duration_s"] = result.outcome.needed_s
        result = simulate(make_scenario(BASE, set=settings))
    for advice in advice_on_timeouts(result):
        result = simulate(make_scenario(BASE, set=settings | settings_in(advice)))
    assert result.outcome.kind == "healthy", result.warnings
    assert result.ok, result.safety.violations
    assert result.workload.final > load_per_s * WINDOW_S[1]
    assert result.workload.steady_transactions_per_s > 0.8 * load_per_s, result.warnings
