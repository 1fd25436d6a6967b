"""A scenario in the first format keeps the defaults of its time, and is not warned of them."""

import pytest
import tomli_w

from quorbit import load_scenario, make_scenario
from quorbit.scenario.merge.default_network import replacement_ns
from quorbit.scenario.unused.keys import unused_keys
from tests.first_format import first_format_tables

TABLES = {
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 10},
    "workload": {"transactions_per_s": 10},
}
MINERS, SLOW = "consensus.protocol=longest_chain", "compute.execute_us=100"
GOSSIP, TCP = "network.dissemination=gossip", "network.transport.kind=tcp"


@pytest.fixture
def reload(tmp_path):
    """Store a scenario with `settings` in the first format, and load it with `changes`."""

    def reloaded(settings, changes=()):
        tables = first_format_tables(make_scenario(TABLES, settings))
        tables["compute"]["execute"] = "on_commit"
        tables["network"]["gossip"]["replace_ms"] = 0.0
        (tmp_path / "scenario.toml").write_text(tomli_w.dumps(tables), encoding="utf-8")
        scenario = load_scenario(tmp_path / "scenario.toml", changes)
        assert unused_keys(scenario) == {}
        return scenario

    return reloaded


@pytest.mark.parametrize("time", [SLOW, "compute.preset=server", "committee.0.compute.execute_us=100"])
def test_miners_go_on_executing_after_the_commit(reload, time):
    for changes in ([], ["seed=2"], ["consensus.protocol=gasper"]):
        assert reload([MINERS, time], changes).compute.execute == "on_commit"


def test_tendermint_goes_on_waiting_after_a_restart(reload):
    for changes in ([], ["seed=2"]):
        assert reload(["consensus.protocol=tendermint"], changes).consensus.parameters["fetch_on_restart"] is False


def test_gossip_over_connections_keeps_its_peers(reload):
    assert replacement_ns(reload([GOSSIP, TCP])) == replacement_ns(reload([GOSSIP, TCP], ["seed=2"])) == 0
