"""CometBFT's quality assurance with emulated latency: which of its findings 13 validators in 13 zones repeat.

QA results of v1, "200-nodes test" and "With latency emulation": 175 validators, 400 transactions of 1 KB a second;
blocks fall from about 30 to about 10 a minute and hold more, some need up to four rounds, and beyond 300 to 400
transactions a second not all are processed. The direction of each is asked for here, not its size: what makes blocks
rarer there is for the most part not modelled.
"""

import tomllib
from pathlib import Path
from typing import Any

import pytest

from quorbit import simulate
from quorbit.result.model import Result
from tests.ideal import make_scenario

SCENARIO = Path(__file__).parents[2] / "scenarios/papers/cometbft_qa.toml"
ZONES = 13
IN_ONE_ZONE_MS = 0.25
"""One-way, between machines of a data centre."""


def run(blocks: int, duration_s: float, *overrides: str) -> Result:
    """As many validators in each zone as there are host groups."""
    tables: dict[str, Any] = tomllib.loads(SCENARIO.read_text(encoding="utf-8"))
    everywhere = [block for block in tables["committee"] if "select" not in block]
    tables["committee"] = everywhere[:blocks]
    settings = [f"duration_s={duration_s}", *overrides]
    result = simulate(make_scenario(tables, settings, folder=SCENARIO.parent))
    assert result.ok, result.to_dict()["safety"]["violations"]
    return result


@pytest.fixture
def one_zone(tmp_path: Path) -> str:
    """All zones in one data centre, as an override."""
    header, *rows = (SCENARIO.parent / "../data/cometbft_zones.csv").read_text(encoding="utf-8").splitlines()
    near = [",".join([*row.split(",")[:2], str(IN_ONE_ZONE_MS)]) for row in rows]
    file = tmp_path / "one_zone.csv"
    file.write_text("\n".join([header, *near]) + "\n", encoding="utf-8")
    return f"network.terrestrial={file}"


def test_there_are_175_validators_in_13_zones() -> None:
    tables = tomllib.loads(SCENARIO.read_text(encoding="utf-8"))
    assert sum(len(block.get("select", range(ZONES))) for block in tables["committee"]) == 175


@pytest.mark.validate
def test_with_latency_blocks_are_fewer_and_larger_and_throughput_is_the_same(one_zone: str) -> None:
    """Measured: 30 a minute become 10. Here 52 become 46: δ is 80 ms against a second between blocks."""
    near, far = run(1, 9.0, one_zone), run(1, 9.0)
    apart = [result.to_dict()["consensus"]["block_interval_ms"]["mean"] for result in (near, far)]
    assert 1.05 * apart[0] < apart[1] < 3 * apart[0]
    larger = [result.blocks["transactions"].to_numpy()[1:-1].mean() for result in (near, far)]
    assert larger[1] > 1.05 * larger[0]
    per_s = [size / interval for size, interval in zip(larger, apart, strict=True)]
    assert per_s[1] == pytest.approx(per_s[0], rel=0.1)
    assert near.to_dict()["consensus"]["view_changes"] == far.to_dict()["consensus"]["view_changes"] == 0


@pytest.mark.validate
def test_beyond_saturation_blocks_are_full_rounds_fail_and_little_gets_through() -> None:
    """A block of 4 MB takes 1.7 s from peer to peer at half the connections' rate, and a proposal may take 3 s."""
    offered_per_s = 4_000
    overloaded = run(2, 24.0, f"workload.transactions_per_s={offered_per_s}", "network.terrestrial_rate_gbps=0.02")
    consensus = overloaded.to_dict()["consensus"]
    assert consensus["view_changes"] > 0
    assert consensus["chain_growth_per_s"] < 1 / 5
    assert consensus["transactions_per_s"] < offered_per_s / 4
    assert overloaded.to_dict()["workload"]["stable"] is False
