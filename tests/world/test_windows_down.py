"""When nodes are down: the scenario's crashes as windows."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorbit.network.delivery.faults import Window
from quorbit.world import fault_effects
from quorbit.world.fault_effects import count_unshared_crashes, windows_down


@pytest.mark.parametrize(
    ("windows", "united"),
    [
        ([(100, 300), (200, 400)], [(100, 400)]),
        ([(200, 400), (100, 200)], [(100, 400)]),
        ([(100, 400), (200, 300)], [(100, 400)]),
        ([(300, 400), (100, 200)], [(100, 200), (300, 400)]),
        ([(100, None), (200, 300)], [(100, None)]),
        ([], []),
    ],
)
def test_windows_that_overlap_or_touch_are_one(
    windows: list[tuple[int, int | None]], united: list[tuple[int, int | None]]
) -> None:
    assert windows_down([(number, Window(*window)) for number, window in enumerate(windows)]) == united


@given(st.lists(st.tuples(st.integers(0, 9), st.integers(1, 9) | st.none()), max_size=6))
def test_a_crash_counts_where_no_other_has_the_node_down(drawn):
    """Against every instant."""
    windows = {number: Window(begin, length and begin + length) for number, (begin, length) in enumerate(drawn)}
    counted = {
        number
        for number, window in windows.items()
        if any(at in window and sum(at in other for other in windows.values()) == 1 for at in range(30))
    }
    assert count_unshared_crashes(windows.items(), [0]) == dict.fromkeys(counted, 1)
    assert not count_unshared_crashes(windows.items(), [])


@pytest.mark.validate
def test_thousands_of_crashes_are_not_compared_each_with_each(monkeypatch):
    asked = []
    end_ns = fault_effects._end_ns
    monkeypatch.setattr(fault_effects, "_end_ns", lambda window: asked.append(window) or end_ns(window))
    windows = {number: Window(10 * number, 10 * number + 20) for number in range(3000)}
    assert count_unshared_crashes(windows.items(), [0]) == {0: 1, 2999: 1}
    assert len(asked) < 10 * len(windows)
