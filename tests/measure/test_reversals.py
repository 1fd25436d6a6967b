"""How deep blocks were that did not stay, and who earned what, on chains written down by hand."""

import numpy as np

from quorbit.measure.reversals import MAX_UNREACHED_DEPTH, miner_revenues, reversal_rates
from quorbit.measure.statistics import proportion
from tests.measure.test_metrics import Story


def test_a_block_is_reversed_from_as_deep_as_it_was_on_any_chain() -> None:
    """Replica 0 goes from a1, a2 to b1, b2, b3; replica 1 never leaves b; c1 was nobody's tip, and b4 is too high.

    Four blocks had a confirmation up to height 3, a1 and all of b among them; a1, a2 are reversed, a1 from two deep.
    """
    story = Story(n=2)
    a1 = story.proposed(10, by=0)
    b1 = story.proposed(11, by=1)
    story.proposed(12, by=1)
    a2 = story.proposed(20, by=0, parent=a1)
    b2 = story.proposed(21, by=1, parent=b1)
    b3 = story.proposed(30, by=1, parent=b2)
    b4 = story.proposed(40, by=1, parent=b3)
    story.adopted(0, a1, a2, b3)
    story.adopted(1, b1, b2, b3, b4)
    story.committed(b3, {1: 50})
    rates = reversal_rates(story.block_log, story.metrics().chain.rows, deepest=3)
    assert [each.confirmations for each in rates] == [1, 2, 3]
    # The two of one branch went together: they tell as much as one.
    assert [each.rate for each in rates] == [proportion(2, 5, cluster_size=2), proportion(1, 4), proportion(0, 2)]


def test_depths_go_on_as_far_as_blocks_were_reversed() -> None:
    story = Story(n=1)
    a1 = story.proposed(10, by=0)
    a2 = story.proposed(20, by=0, parent=a1)
    b1 = story.proposed(30, by=0)
    story.adopted(0, a1, a2, b1)
    story.committed(b1, {0: 40})
    rates = reversal_rates(story.block_log, story.metrics().chain.rows, deepest=1)
    assert [(each.rate.count, each.rate.of) for each in rates] == [(1, 2), (1, 1)]


def test_depths_end_with_the_deepest_block_where_more_confirmations_are_asked_for_than_there_are_blocks():
    story = Story(n=1)
    chain = [story.proposed(10, by=0)]
    for at_ns in range(20, 20_000, 10):
        chain.append(story.proposed(at_ns, by=0, parent=chain[-1]))
    story.adopted(0, *chain)
    story.committed(chain[-1], {0: 20_000})
    final = story.metrics().chain.rows
    assert len(reversal_rates(story.block_log, final, deepest=MAX_UNREACHED_DEPTH)) == MAX_UNREACHED_DEPTH
    rates = reversal_rates(story.block_log, final, deepest=10**12)
    assert [each.confirmations for each in rates] == [*range(1, len(chain) + 1)]
    assert [each.rate.of for each in rates] == [*range(len(chain), 0, -1)]


def test_byzantine_miners_with_power_have_a_revenue() -> None:
    """Miner 1 has three of eight blocks, two of them in a row, for a quarter of the power; miner 3 has no power."""
    proposers = np.array([1, 1, 0, 2, 1, 0, 2, 0])
    honest = np.array([True, False, True, False])
    (found,) = miner_revenues(proposers, np.array([2.0, 1.0, 1.0, 0.0]), honest)
    assert (found.replica, found.power) == (1, 0.25)
    assert found.revenue == proportion(3, 8, cluster_size=5 / 3)
