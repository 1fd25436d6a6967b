"""An algorithm without a chain ends on both kinds of node when it does in virtual time."""

import pytest

from quorbit import simulate
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.scenario import make_scenario
from quorbit.world.build import build_world
from tests.realtime.nodes import run_on_nodes
from tests.simulation.chainless import crash, scenario, tables

pytestmark = [pytest.mark.validate, pytest.mark.realtime]

HOUR_S = 3600
"""A run that missed its end would exceed the test's time limit."""


def test_stepped_nodes_repeat_virtual_time():
    made = scenario("Chatty", fault=[crash(0, 0.15, 0.2), crash(1, 0.05, 1), crash(3, 0.05)])
    result = simulate_stepped(build_world(made))
    assert (result.ok, result.partial, result.outcome.done_ms, result.outcome.replicas) == (True, False, 1200, [3])
    assert result.digest == simulate(made).digest


def in_real_time(**keys):
    """Lateness does not matter here, because the times are modelled, and no message decides any."""
    mqtt = {"clock": "model", "time_scale": 1, "lateness_budget_ms": 1000}
    return run_on_nodes(make_scenario(tables("Chatty", mqtt=mqtt, **keys)))


def test_nodes_in_real_time_stop_at_the_last_finish_and_later_events_do_not_count():
    result, virtual = in_real_time(duration_s=HOUR_S), simulate(scenario("Chatty"))
    assert (result.ok, result.partial, result.outcome.done_ms, result.engine.virtual_s) == (True, False, 400, 0.4)
    assert result.network.messages == virtual.network.messages
    assert result.measured == virtual.measured


def test_nodes_in_real_time_wait_for_a_restart_but_not_for_a_replica_that_stays_down():
    result = in_real_time(duration_s=HOUR_S, fault=[crash(1, 0, 2), crash(3, 0)])
    assert (result.ok, result.partial, result.outcome.kind, result.outcome.replicas) == (True, False, "finished", [3])
    assert result.outcome.done_ms >= 2200


def test_progress_fails_in_real_time_if_only_some_finish():
    result = in_real_time(duration_s=0.25)
    assert (result.ok, result.partial, result.outcome.replicas) == (False, False, [2, 3])
