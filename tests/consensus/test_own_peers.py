"""The example `examples/own_peers/`, whose miners choose their peers."""

import re
from pathlib import Path
from statistics import geometric_mean

import pytest

from quorbit import load_scenario, run_study, simulate

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples/own_peers"


def test_the_example_is_short_and_uses_only_documented_names():
    source = (EXAMPLE / "perigee.py").read_text(encoding="utf-8")
    assert source.count("\n") <= 70
    modules = set(re.findall(r"^from (quorbit\S*)", source, re.MULTILINE))
    assert modules == {"quorbit.protocol", "quorbit.consensus.protocols.longest_chain"}
    inherited = set(re.findall(r"(?:self|super\(\)|LongestChain)\.(\w+)", source))
    inherited -= {"choose_peers", "chosen", "chosen_by", "scores", "seen"}
    reference = (ROOT / "docs/reference/api-protocol.md").read_text(encoding="utf-8")
    assert inherited <= set(re.findall(r"^- `(?:@\w+ )?(\w+)", reference, re.MULTILINE))


@pytest.mark.validate
def test_blocks_spread_faster_over_learned_links_than_over_random_ones():
    learned, fixed = (
        simulate(
            load_scenario(EXAMPLE / "scenario.toml", ["duration_blocks=100", f"consensus.parameters.kept_count={n}"])
        )
        for n in (2, 3)
    )
    assert learned.ok
    assert fixed.ok
    assert learned.propagation.t90_ms.p50 < 0.9 * fixed.propagation.t90_ms.p50
    # Direct sending would take 49 copies. Each of the 150 links carries one or two.
    assert 150 < learned.network.messages / learned.blocks.num_rows < 300


@pytest.mark.validate
@pytest.mark.full
def test_the_study_finds_what_the_manual_says(tmp_path):
    runs = run_study(EXAMPLE / "study.toml", workers=1, out=tmp_path).runs.to_pylist()
    learned, fixed = (
        geometric_mean(run["propagation.t90_ms.p50"] for run in runs if run["variant"] == f"kept_count {n}")
        for n in (2, 3)
    )
    page = " ".join((ROOT / "docs/variants.md").read_text(encoding="utf-8").split())
    assert f"in {learned:.0f} ms, against {fixed:.0f} ms" in page


@pytest.mark.parametrize(
    "behaviour", ["equivocate", "forge_content", "private_attack", "selfish_mining", "silent_leader", "withhold_block"]
)
def test_an_attack_on_a_miners_own_blocks_leaves_those_that_it_relays(behaviour):
    """The attacker has so little power that it mines nothing."""
    changes = [
        "duration_blocks=15",
        'committee=[{on="terrestrial",cities={London=1},count=1,weight=1e-6},{on="terrestrial",cities={Tokyo=1},count=4}]',
        f'fault=[{{kind="byzantine",behaviour="{behaviour}",target="replica/0"}}]',
    ]
    result = simulate(load_scenario(EXAMPLE / "scenario.toml", changes))
    assert result.blocks.num_rows > 0
    assert result.faults[0].effect.count == 0
