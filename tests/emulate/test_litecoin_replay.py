"""The comparison with Litecoin Core, on mining times whose outcome is known."""

import pytest

from benchmarks.litecoin import NETWORKS, describe
from benchmarks.mining_replay import Outcome, replay
from quorbit import load_scenario
from quorbit.emulate.event_times import EventRow


@pytest.mark.parametrize(("second_ms", "stale"), [(1490, {"a"}), (1510, set())])
def test_a_replay_forks_only_while_a_block_is_under_way(second_ms, stale):
    blocks = [("a", 0, 1000), ("b", 1, second_ms), ("c", 1, 4000)]
    mined = [EventRow("mined", name, miner, at_ms * 10**6, miner, 0) for name, miner, at_ms in blocks]
    outcome = replay(load_scenario("litecoin_in_orbit", set=NETWORKS["far"]), mined)
    assert outcome.stale() == stale
    assert list(outcome.arrivals_ns.values()) == pytest.approx([500e6] * 9, abs=1e6)


@pytest.mark.validate
def test_a_run_of_the_default_length_is_replayed_whole():
    mined = [EventRow("mined", str(at_s), at_s % 4, at_s * 10**9, at_s % 4, 0) for at_s in range(1, 1501)]
    outcome = replay(load_scenario("litecoin_in_orbit", set=NETWORKS["far"]), mined)
    assert len(outcome.arrivals_ns) == 3 * 1500
    assert not outcome.stale()


def test_equal_counts_of_different_stale_blocks_are_told_apart():
    real = Outcome({"a": "", "b": "", "c": "a"}, {("a", 1): 7e6})
    simulated = Outcome({"a": "", "b": "", "c": "b"}, {("a", 1): 5e6, ("b", 0): 9e6})
    assert list(describe(real, simulated)) == [
        "Litecoin Core: 1 of 3 blocks stale (95 % interval 6.1 to 79.2 %), median arrival after 7 ms",
        "simulated: 1 of 3 blocks stale (95 % interval 6.1 to 79.2 %), median arrival after 5 ms",
        "stale in both: 0",
    ]


def test_the_example_mines_a_private_chain_and_looks_for_no_peers():
    node, _ = load_scenario("litecoin_in_orbit").program
    assert {"-regtest", "-datadir={folder}", "-connect=0", "-dnsseed=0", "-listenonion=0"} <= set(node.command)
