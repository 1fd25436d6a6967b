"""A million satellites as authorised, and the same in small."""

import pytest

from quorbit.analysis.block_propagation import arrivals, delays_from, times_ms
from quorbit.scenario import load_scenario
from quorbit.scenario.name_lookup import Places
from quorbit.world.build import build_world

GROUPS = ["low30", "low_sso", "mid30", "mid_sso", "high30", "high_sso"]


@pytest.mark.parametrize(
    ("example", "size"),
    [("starmind_1k", 1_002), ("starmind_10k", 9_978), ("starmind_100k", 99_990), ("starmind", 999_996)],
)
def test_every_size_has_six_groups_and_half_of_it_is_sun_synchronous(example: str, size: int) -> None:
    scenario = load_scenario(f"million/{example}")
    count = {shell.name: Places(scenario).satellites(shell) for shell in scenario.shell if shell.name != "starlink"}
    assert list(count) == GROUPS
    assert sum(count.values()) == size
    assert count["low_sso"] + count["mid_sso"] + count["high_sso"] == pytest.approx(size / 2, rel=0.01)


def test_a_block_from_london_reaches_a_thousand_hardly_later_than_light() -> None:
    """Light alone takes 65 ms to the last one."""
    world = build_world(load_scenario("million/starmind_1k"))
    for at_s in (0.0, 36_000.0):
        (found,) = arrivals(delays_from(world, ["gs/london"]), at_s)
        last_ms = times_ms(found.delay_ns)["t100_ms"]
        assert last_ms is not None
        assert last_ms < 90
