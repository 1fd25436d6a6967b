"""The mistakes of the blind trial do not show in a run without faults."""

import pytest

from quorbit import load_scenario, simulate
from tests.mutants.blind_trial import LIVENESS, SAFETY


@pytest.mark.parametrize("mutant", SAFETY + LIVENESS)
def test_mutant_commits_blocks_without_faults(mutant):
    changes = {"consensus.protocol": f"{mutant.__module__}:{mutant.__name__}", "duration_s": 2}
    result = simulate(load_scenario("smoke", set=changes))
    assert result.consensus.committed_blocks > 0
    assert result.ok
