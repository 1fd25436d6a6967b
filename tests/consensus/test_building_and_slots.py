"""The longest chain with `build_ms` and `slot_ms`."""

import math

import msgspec
import numpy as np
import pytest

from quorbit import simulate
from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.scenario import ScenarioError
from tests.ideal import make_scenario
from tests.laboratory import MS, ZERO_LOAD, constant, run_matrix


def mine(n, delay_ms, blocks, **parameters):
    tables = {
        "duration_blocks": blocks,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 1, **parameters}},
        "committee": [{"on": "laboratory", "count": n}],
        "network": {"model": "fixed", "delay_ms": delay_ms},
    }
    return simulate(make_scenario(tables | ZERO_LOAD))


def test_a_miner_builds_on_its_own_unpublished_blocks():
    result = mine(1, 1, 100, build_ms=3000)
    assert result.consensus.committed_blocks > 70
    assert result.consensus.stale_blocks == 0


def test_building_forks_the_chain_as_a_delay_does_but_is_not_propagation():
    built, delayed = mine(4, 10, 300, build_ms=190), mine(4, 200, 300)
    assert built.consensus.stale_blocks == delayed.consensus.stale_blocks > 20
    assert built.propagation.t100_ms.p50 == pytest.approx(10)


def test_with_slots_times_count_from_the_start_of_the_slot():
    result = mine(4, 10, 30, block_interval_s=5, slot_ms=1000, build_ms=130)
    assert not (result.blocks["proposed_ns"].to_numpy() % (1000 * MS)).any()
    assert result.propagation.t100_ms.p50 == pytest.approx(140)


def test_only_leaders_of_one_slot_fork_and_all_choose_the_same_winner():
    near, far = (mine(5, delay_ms, 300, block_interval_s=2, slot_ms=1000) for delay_ms in (1, 900))
    assert near.consensus.stale_blocks == far.consensus.stale_blocks
    assert near.consensus.max_reorg_depth == far.consensus.max_reorg_depth == 1
    leaders = 5 * -math.expm1(-0.1)
    expected = 1 + math.expm1(-0.5) / leaders  # one block per slot with a leader
    rate = near.consensus.stale_rate
    assert rate.low < expected < rate.high
    stale = ~near.blocks["final"].to_numpy(zero_copy_only=False)
    assert len(np.unique(near.blocks["proposer"].to_numpy()[stale])) == 5, "the draw favours no miner"


@pytest.mark.parametrize(
    ("parameters", "text"),
    [({"build_ms": -1}, "must not be negative"), ({"slot_ms": 1000, "tie_break": "uniform"}, "the lowest draw wins")],
)
def test_impossible_parameters_are_refused(parameters, text):
    with pytest.raises(ScenarioError, match=text):
        mine(2, 1, 1, **parameters)


def test_a_variant_with_its_own_parameters_needs_neither():
    class Variant(LongestChain):
        class Parameters(msgspec.Struct):
            block_interval_s: float = 1
            confirmations: int = 2
            tie_break: str = "first_seen"

    assert run_matrix("longest_chain", constant(3, 10), 20, protocol_class=Variant).consensus.committed_blocks > 5
