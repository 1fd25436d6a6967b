"""The miners of one attack share their secret blocks between processes too."""

import pytest

from tests.realtime.nodes import run_in_time
from tests.simulation.test_mining_pools import ATTACKS, builds_on_accomplices, on_nodes

pytestmark = [pytest.mark.realtime]


@pytest.mark.validate
@pytest.mark.parametrize("behaviour", ATTACKS)
@pytest.mark.ci_cases("private_attack")
def test_a_pool_forms_on_nodes_in_real_time(behaviour):
    assert builds_on_accomplices(run_in_time(on_nodes(behaviour)))
