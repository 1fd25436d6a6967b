"""Tests of the variant: it follows the heaviest subtree, and recovers from a crash."""

from collections import Counter
from pathlib import Path

from quorbit import load_scenario, simulate

SCENARIO = Path(__file__).parent / "scenario.toml"


def count_lighter_choices(changes: dict[str, object]) -> int:
    """Run the scenario, and count the blocks that were mined on a branch whose miner knew a heavier sibling."""
    result = simulate(load_scenario(SCENARIO, set={"duration_blocks": 150} | changes))
    assert result.ok, result.safety.violations
    blocks = result.blocks.to_pylist()
    parents = {block["block"]: block["parent"] for block in blocks}
    received_ns = result.arrivals["held_ns"].to_numpy().reshape(len(blocks), -1)

    def chain_of(name: str) -> list[str]:
        return [name, *chain_of(parents[name])] if name in parents else []

    count = 0
    for block in blocks:
        weights = Counter[str]()
        for other, at_ns in zip(blocks, received_ns[:, block["proposer"]], strict=True):
            if at_ns < block["proposed_ns"]:
                weights.update(chain_of(other["block"]))
        chosen = {parents[name]: weights[name] for name in chain_of(block["parent"])}
        count += any(weight > chosen.get(parents[name], weight) for name, weight in weights.items())
    return count


def test_miners_follow_the_heaviest_subtree() -> None:
    assert count_lighter_choices({}) == 0
    assert count_lighter_choices({"consensus.protocol": "longest_chain"}) > 0


def test_a_miner_follows_it_after_a_crash_too() -> None:
    crash = {"kind": "crash", "target": "replica/1", "window_s": [1, 1.2]}
    assert count_lighter_choices({"fault": [crash]}) == 0
