"""Blocks that never leave their proposer are no forks, and only a miner loses anything by them."""

import pytest

from quorbit.cli import main
from quorbit.report.figures.timeline import block_tree
from quorbit.scenario import make_scenario
from quorbit.virtual.simulation import simulate

MINING = {"protocol": "longest_chain", "parameters": {"block_interval_s": 10}}


def run_with(behaviour, consensus, duration_s):
    tables = {
        "duration_s": duration_s,
        "consensus": {"delta_ms": 50, **consensus},
        "committee": [{"on": "laboratory", "count": 5}, {"on": "laboratory", "count": 1, "name": "faulty"}],
        "network": {"model": "fixed", "delay_ms": 10},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": [{"kind": "byzantine", "behaviour": behaviour, "target": "replica/5"}],
    }
    return simulate(make_scenario(tables))


# Gasper's silent leader votes for its own blocks, so that the others fetch some of them.
@pytest.mark.parametrize(
    ("behaviour", "consensus", "duration_s"),
    [
        pytest.param("silent", {"protocol": "gasper"}, 6, marks=pytest.mark.validate),
        ("silent", {"protocol": "tendermint"}, 1),
        ("silent_leader", {"protocol": "tendermint"}, 1),
        ("silent_leader", {"protocol": "simplex", "epochs": {"length_s": 0.5, "count": 6}}, 1.2),
    ],
    ids=["gasper", "tendermint", "leader", "epochs"],
)
def test_a_silent_proposer_causes_no_forks(behaviour, consensus, duration_s):
    result = run_with(behaviour, consensus, duration_s)
    found = result.consensus
    assert 5 in result.blocks["proposer"].to_pylist()
    assert found.fork_rate.of
    assert found.fork_rate.count == found.stale_blocks == found.by_committee["faulty"].stale_rate.count == 0
    assert not block_tree(result).stale.any()


@pytest.mark.validate
def test_the_details_do_not_call_unsent_blocks_undecided(tmp_path, capsys):
    result = run_with("silent", {"protocol": "tendermint"}, 1)
    result.write(tmp_path)
    assert main(["run", str(tmp_path / "scenario.toml"), "--verbose", "--out", str(tmp_path / "again")]) == 0
    unsent = result.blocks["proposer"].to_pylist().count(5)
    assert f"0 stale, {unsent} sent to nobody," in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize("behaviour", ["selfish_mining", "private_attack", "silent"])
def test_a_miner_loses_the_blocks_that_it_withheld(behaviour):
    result = run_with(behaviour, MINING, 800)
    found, blocks = result.consensus, result.blocks.to_pylist()
    lost = [each for each in blocks if each["proposer"] == 5 and each["height"] <= found.fork_rate.of]
    assert found.by_committee["faulty"].stale_rate.count == sum(not each["final"] for each in lost) > 0
    assert (found.fork_rate.count > 0) == (behaviour == "selfish_mining")
