"""The hook `choose_tip`, and the GHOST that `quorbit init` writes with it."""

import pytest

from quorbit import simulate
from quorbit.consensus.protocols.longest_chain import LongestChain, LongestChainParameters
from quorbit.protocol import GENESIS, Committed, Persist
from quorbit.starter.fork_choice.my_variant import MyVariant
from tests.bounds.test_fork_rates import mining
from tests.consensus.stage import seat
from tests.consensus.test_longest_chain import grow, mined


def started(protocol, recovered=None):
    replica = protocol(seat(0, LongestChainParameters(confirmations=2)))
    replica.start(recovered or {}, 0)
    return replica


def long_and_heavy_branch(replica):
    """Grow a chain of three blocks, and then a rival of its first one with three children."""
    long, effects = grow(replica, GENESIS, 1, 3)
    heavy, more = grow(replica, GENESIS, 2, 2)
    for instant in (1, 2):
        more += grow(replica, heavy[0], 3, 1, instant)[1]
    return long, heavy, effects + more


def test_ghost_leaves_a_longer_chain_for_a_heavier_one():
    original, ghost = started(LongestChain), started(MyVariant)
    long_and_heavy_branch(original)
    long, heavy, effects = long_and_heavy_branch(ghost)
    assert (original.tip, ghost.tip) == (long[-1], heavy[-1])
    assert [each.block for each in effects if type(each) is Committed] == [*long[:2], heavy[0]]


def test_the_hook_decides_after_a_restart_too():
    _, heavy, effects = long_and_heavy_branch(started(MyVariant))
    stored = {each.key: each.value for each in effects if type(each) is Persist}
    assert started(MyVariant, stored).tip == heavy[-1]


@pytest.mark.parametrize("choice", [None, mined(GENESIS, 3).block])
def test_a_choice_outside_the_tree_is_refused(choice):
    replica = started(type("Wrong", (LongestChain,), {"choose_tip": lambda self, block: choice}))
    with pytest.raises(TypeError, match="choose_tip must return a block"):
        grow(replica, GENESIS, 1, 1)


def test_another_fork_choice_is_neither_batched_nor_estimated():
    original, ghost = simulate(mining(miners=3)), simulate(mining(miners=3), protocol=MyVariant)
    assert (original.engine.name, ghost.engine.name) == ("batched_mining", "events")
    assert original.consensus.stale_rate.estimated
    assert ghost.consensus.stale_rate.estimated is ghost.consensus.stale_rate.predicted is None


def test_a_variant_may_have_its_own_work():
    class Heaviest(LongestChain):
        def _work(self, block):
            return block.height

    replica = started(Heaviest)
    assert replica._work(replica.tip) == 0
