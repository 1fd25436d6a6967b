"""Whether a count of blocks has seen the end of slow start's decline. Law 13 compares whole runs."""

import pytest

from quorbit.network.transport.connections import TransportCounters
from quorbit.virtual.window_opening import WindowOpening


@pytest.mark.parametrize(
    ("restarts_per_block", "rotation", "is_over"),
    [
        pytest.param([0] * 23, 7, True, id="never slow"),
        pytest.param([6] * 23, 7, True, id="always slow"),
        pytest.param([6, 6, 6, 0, 0, 0, 0] * 4, 7, True, id="the same leaders stay slow"),
        pytest.param([6] * 13 + [0] * 10, 7, False, id="declines in the count"),
        pytest.param([15] * 3 + [0] * 20, 16, True, id="ended in the lead-in"),
        pytest.param([0] * 10 + [1] + [0] * 12, 10, True, id="a single message"),
        pytest.param([39] * 20 + [15] * 24, 40, False, id="waits for the next rotation"),
        pytest.param([149] * 20 + [50] * 24, 150, True, id="the next rotation is too far"),
    ],
)
def test_the_opening_is_over_once_slow_start_has_stopped_declining(restarts_per_block, rotation, is_over):
    counters = TransportCounters()
    opening = WindowOpening(counters)
    for restarts in restarts_per_block:
        counters.restarted_messages += restarts
        opening.record()
    assert opening.is_over(20, rotation) == is_over
