"""Blocks that never leave their proposer are no forks, and only a miner loses anything by them."""

import pytest

from quorbit.cli import main
from quorbit.node.protocol_registry import PROTOCOLS
from quorbit.report.figures.timeline import block_tree
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario

MINING = {"protocol": "longest_chain", "parameters": {"block_interval_s": 10}}


def run_with(behaviour, consensus, duration_s, **keys):
    tables = {
        "duration_s": duration_s,
        "consensus": {"delta_ms": 50, **consensus},
        "committee": [{"on": "laboratory", "count": 5}, {"on": "laboratory", "count": 1, "name": "faulty"}],
        "network": {"model": "fixed", "delay_ms": 10},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": [{"kind": "byzantine", "behaviour": behaviour, "target": "replica/5", **keys}],
    }
    return simulate(make_scenario(tables))


@pytest.mark.parametrize(
    ("behaviour", "consensus", "duration_s"),
    [
        pytest.param("silent", {"protocol": "gasper"}, 6, marks=pytest.mark.validate),
        pytest.param("silent_leader", {"protocol": "gasper"}, 6, marks=pytest.mark.validate),
        ("silent", {"protocol": "tendermint"}, 1),
        ("silent_leader", {"protocol": "tendermint"}, 1),
        ("silent_leader", {"protocol": "simplex", "epochs": {"length_s": 0.5, "count": 6}}, 1.2),
    ],
    ids=["gasper", "gasper leader", "tendermint", "leader", "epochs"],
)
def test_a_silent_proposer_causes_no_forks(behaviour, consensus, duration_s):
    result = run_with(behaviour, consensus, duration_s)
    found = result.consensus
    assert 5 in result.blocks["proposer"].to_pylist()
    assert found.fork_rate.of
    assert found.fork_rate.count == found.stale_blocks == found.by_committee["faulty"].stale_rate.count == 0
    assert not block_tree(result).stale.any()


def lead_silently(protocol, duration_s, **keys):
    """The first two of eleven replicas are silent leaders."""
    parameters = {"block_interval_s": 0.3} if protocol == "longest_chain" else {}
    tables = {
        "duration_s": duration_s,
        "consensus": {"protocol": protocol, "delta_ms": 50, "parameters": parameters},
        "committee": [{"on": "laboratory", "count": 11}],
        "network": {"model": "fixed", "delay_ms": 20},
        "compute": {"signatures": "modelled"},
        "fault": [{"kind": "byzantine", "behaviour": "silent_leader", "target": ["replica/0", "replica/1"], **keys}],
    }
    return simulate(make_scenario(tables))


@pytest.mark.validate
@pytest.mark.parametrize("protocol", [name for name in PROTOCOLS if name != "raft"])  # its leader is elected
def test_nobody_gets_a_block_of_a_silent_leader(protocol):
    result = lead_silently(protocol, 20 if protocol in ("gasper", "longest_chain") else 3)
    blocks = result.blocks.to_pylist()
    own = {row for row, block in enumerate(blocks) if block["proposer"] < 2}
    assert own
    assert result.consensus.committed_blocks
    assert not [
        each for each in result.arrivals.to_pylist() if each["row"] in own and each["replica"] > 1 and each["held_ns"]
    ]
    if protocol != "mysticeti":
        assert not {blocks[row]["parent"] for row in own} & {blocks[row]["block"] for row in own}
    if protocol == "longest_chain":
        rivals = [block["height"] for block in blocks if block["stale"] and block["proposer"] > 1]
        assert result.consensus.fork_rate.count == len(set(rivals))


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ["mysticeti", "autobahn", "monadbft", "alpenglow", "longest_chain", "raft"])
def test_a_silent_leader_proposes_again_after_its_window(protocol):
    result = lead_silently(protocol, {"longest_chain": 20, "alpenglow": 5}.get(protocol, 2), window_s=[0, 1])
    assert result.ok
    assert any(
        each["final"] and each["proposer"] < 2 and each["proposed_ns"] > 10**9 for each in result.blocks.to_pylist()
    )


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
