"""Nodes in real time give no figure for store and forward if senders must queue for a contact, and only then."""

import pytest

from quorbit import make_scenario, simulate
from quorbit.bounds.run_setup import setup_of
from quorbit.cli import main
from quorbit.launch.shared_contacts import refuse_shared_contacts
from quorbit.node.protocol_registry import load_protocol
from quorbit.world.build import build_world
from tests.launch.instant_nodes import InstantNodes

SPURS = "a,west,0,100,100,50\nb,west,0,100,100,50\nc,east,0,100,100,50\nd,east,0,100,100,50\n"
OWN_LINKS = "".join(f"{a},{b},0,100,2,50\n" for a, b in ("ab", "ac", "ad", "bc", "bd", "cd"))
SLOW_TRUNK, FAST_TRUNK = (f"{SPURS}west,east,0,100,{mbps},50\n" for mbps in (2, 1000))


def pairs(folder, contacts):
    (folder / "plan.csv").write_text(f"node_a,node_b,start,end,rate_mbps,one_way_ms\n{contacts}")
    tables = {
        "duration_s": 4,
        "consensus": {"protocol": "mysticeti", "delta_ms": 3000},
        "committee": [{"on": "laboratory", "count": 4}],
        "workload": {"block_bytes": 50_000},
        "compute": {"signatures": "modelled"},
        "network": {"model": "contacts", "file": "plan.csv", "nodes": ["a", "b", "c", "d"]},
    }
    return make_scenario(tables, folder=folder)


def test_real_time_is_refused_before_the_nodes_start(tmp_path, capsys):
    (tmp_path / "pairs.toml").write_text(pairs(tmp_path, SLOW_TRUNK).toml())
    command = ["run", str(tmp_path / "pairs.toml"), "--bus", "mqtt", "--clock", "model", "--out", str(tmp_path / "out")]
    assert main(command) == 2
    assert "must queue behind those of other senders" in capsys.readouterr().err


async def test_a_run_that_no_trial_has_refused_is_invalid(tmp_path):
    result = InstantNodes(pairs(tmp_path, SLOW_TRUNK), [(0, 1, 2, 3)]).run()
    assert "must queue behind those of other senders" in result.invalid


@pytest.mark.parametrize("contacts", [FAST_TRUNK, OWN_LINKS], ids=["shared but fast", "slow but not shared"])
async def test_contacts_without_such_queues_give_the_simulated_time(contacts, tmp_path):
    scenario = pairs(tmp_path, contacts)
    refuse_shared_contacts(setup_of(build_world(scenario), load_protocol("mysticeti")))
    result = InstantNodes(scenario, [(0, 1, 2, 3)]).run()
    assert result.invalid is None
    assert result.consensus.finality_ms.p50 == pytest.approx(simulate(scenario).consensus.finality_ms.p50, rel=0.02)
