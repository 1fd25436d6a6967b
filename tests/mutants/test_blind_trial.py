"""The mistakes of the blind trials do not show in a run without faults."""

import pytest

from quorbit import load_scenario, simulate
from tests.mutants import blind_trial, second_blind_trial, third_blind_trial

MUTANTS = [mutant for trial in (blind_trial, second_blind_trial) for mutant in trial.SAFETY + trial.LIVENESS]
MUTANTS += [
    pytest.param(mutant, marks=pytest.mark.validate) for mutant in third_blind_trial.SAFETY + third_blind_trial.LIVENESS
]


@pytest.mark.parametrize("mutant", MUTANTS)
@pytest.mark.quick_cases(1)
@pytest.mark.ci_cases("Pbft*", "Raft*")
def test_mutant_commits_blocks_without_faults(mutant):
    changes = {"consensus.protocol": f"{mutant.__module__}:{mutant.__name__}", "duration_s": 2}
    result = simulate(load_scenario("smoke", set=changes))
    assert result.consensus.committed_blocks > 0
    assert result.ok
