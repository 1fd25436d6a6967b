"""The ledger on real processes ends in the state of virtual time, although a node is killed."""

import pytest

from quorbit import simulate
from tests.ideal import make_scenario
from tests.measure.transaction_sums import assert_transactions_add_up
from tests.realtime.nodes import run_in_time, starlink
from tests.simulation.client_runs import trace

pytestmark = [pytest.mark.validate, pytest.mark.realtime]


def test_both_engines_reach_the_same_state_root(tmp_path):
    times = trace(tmp_path, *(0.01 * number for number in range(300)))
    clients = [{"at": f"gs/{city}", "to": f"replica/{i}", "trace": times} for i, city in enumerate(("london", "tokyo"))]
    crash = {"kind": "crash", "target": "replica/3", "window_s": [1, 3]}
    tables = starlink("pbft", 4, 9, application={}, client=clients, fault=[crash], expect={"progress_after_s": 7})
    real, ideal = run_in_time(tables), simulate(make_scenario(tables))
    assert real.ok, real.safety.violations
    assert real.engine.node_deaths == 1
    assert real.application.succeeded == 600
    assert_transactions_add_up(real)
    assert real.application.state_root == ideal.application.state_root
