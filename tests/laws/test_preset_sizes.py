"""The number of hosts does not decide a preset's median propagation."""

import numpy as np
import pytest

from quorbit import simulate
from quorbit.example_menu import chain_names
from quorbit.report.figures.block_times import block_times
from tests.cases import SEED, sample
from tests.laws.harness import Case

pytestmark = [pytest.mark.validate, pytest.mark.seeded]

FEW_BLOCKS = {
    "bitcoin": {"duration_blocks": 10, "consensus.parameters.confirmations": 99},
    "cardano": {"duration_blocks": 24, "consensus.parameters.confirmations": 99},
    "cosmos_hub": {"duration_s": 5.25},
    "ethereum": {"duration_s": 125},
}
"""Mined runs commit nothing, so they send no sample blocks. The Hub's runs end before their costly votes."""


def median_ms(case):
    runs = sample(1, 3) * (4 if case.name == "cosmos_hub" else 1)
    results = [simulate(case.changed({"seed": SEED + run}).load()) for run in range(runs)]
    return float(np.median(np.concatenate([block_times(result).held_ms for result in results])))


def small_and_large(name):
    small = Case(name, {"expect.progress": False, **FEW_BLOCKS[name]})
    scenario = small.load()
    hosts = sum(table.count for table in scenario.committee)
    added = min(10 * hosts, scenario.real_chain.nodes) - hosts
    last = scenario.committee[-1]
    return small, small.changed({f"committee.{last.name}.count": last.count + added})


@pytest.mark.parametrize("name", chain_names())
@pytest.mark.ci_cases("cosmos_hub")
def test_ten_times_the_hosts_give_the_same_median_within_a_fifth(name):
    small, large = small_and_large(name)
    assert 0.8 < median_ms(small) / median_ms(large) < 1.2, f"{small}\n{large}"
