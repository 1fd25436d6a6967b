"""A run says where transactions wait that are no overload."""

import pytest

from quorbit.scenario import load_scenario
from quorbit.virtual.simulation import simulate

pytestmark = pytest.mark.validate


def told(result, words):
    return [each for each in result.warnings if words in each]


@pytest.mark.parametrize(("to", "suspected"), [([], True), (["client.0.to=replica/0"], False)])
def test_transactions_may_lie_at_a_crashed_satellite(to, suspected):
    crashes = 'fault=[{kind="crash", target=["replica/2", "replica/5", "replica/9"]}]'
    result = simulate(load_scenario("booked_passes", [crashes, *to]))
    assert result.workload.final
    assert bool(told(result, "they wait for a route; they may also lie at a crashed replica")) == suspected
