"""The fault target "leader": whom it hits, what the result says, and where it is refused."""

from copy import replace

import pytest

from quorbit import Result, ScenarioError, load_scenario, simulate
from quorbit.bounds.prediction import scenario_bound
from quorbit.cli import main
from quorbit.emulate.requirements import check_for_emulation
from quorbit.launch.launcher import Options
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.report.run_tables import cells
from quorbit.report.summary import summary_table
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.virtual.leader_search import find_leaders
from quorbit.world.build import build_world
from quorbit.world.fault_leaders import Leader
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD

BEGIN_S = 0.33
WITHOUT_LEADER = ("autobahn", "longest_chain", "mahi_mahi", "mysticeti")
LED = sorted((name for name in BUILT_IN if name not in WITHOUT_LEADER), key=lambda name: name != "hotstuff")
KEYS = {
    "byzantine": {"behaviour": "silent"},
    "slow": {"delay_ms": 100},
    **{kind: {"rate": 0.5} for kind in ("loss", "outgoing_loss", "incoming_loss", "duplicate")},
}


def fault(target="leader", kind="crash", begin_s=BEGIN_S, **keys):
    return {"kind": kind, "target": target, "window_s": [begin_s], **KEYS.get(kind, {}), **keys}


def lab(*faults, protocol="pbft", duration_s=1.0, n=4, consensus=(), **tables):
    return make_scenario(
        {
            "duration_s": duration_s,
            "consensus": {"protocol": protocol, "delta_ms": 40, "first_leader": 2, **dict(consensus)},
            "committee": [{"on": "laboratory", "count": n}],
            "network": {"model": "fixed", "delay_ms": 20},
            "fault": list(faults),
            **ZERO_LOAD,
            **tables,
        }
    )


def next_proposer(result, begin_s=BEGIN_S):
    return next(each["proposer"] for each in result.blocks.to_pylist() if each["proposed_ns"] >= begin_s * 1e9)


def rows(result):
    return dict(cells(summary_table(result)))


@pytest.mark.parametrize("protocol", LED)
@pytest.mark.quick_cases(1)
def test_it_is_the_replica_that_would_propose_next(protocol):
    own = {"consensus": {"parameters": {"slot_ms": 200}}} if protocol == "gasper" else {}
    leader = next_proposer(simulate(lab(protocol=protocol, n=6, **own)))
    by_role, by_number = (
        simulate(lab(fault(name), protocol=protocol, n=6, **own)) for name in ("leader", f"replica/{leader}")
    )
    assert (by_role.faults[0].leader, list(by_role.faults[0].target)) == (leader, [f"replica/{leader}"])
    assert by_role.faults[0].effect.count == 1
    assert (by_role.digest, by_role.warnings) == (by_number.digest, by_number.warnings)


@pytest.mark.validate
@pytest.mark.parametrize("kind", FAULTS)
def test_every_kind_acts_as_on_the_numbered_replica(kind):
    def run(target):
        changes = {"duration_s": 1.5, "consensus.first_leader": 2, "compute.signatures": "modelled"}
        return simulate(load_scenario("smoke", set=changes | {"fault": [fault(target, kind)]}))

    by_role, by_number = run("leader"), run("replica/2")
    assert by_role.faults[0].effect == by_number.faults[0].effect
    assert by_role.faults[0].effect.count or kind == "blackhole"  # no route need pass through the leader
    assert (by_role.digest, by_role.warnings) == (by_number.digest, by_number.warnings)
    assert by_role.sky.episodes == by_number.sky.episodes


def test_faults_of_one_time_share_a_leader_and_a_later_one_hits_the_successor():
    world = build_world(lab(fault(begin_s=0.9), fault(), fault(kind="partition"), n=7, duration_s=1.5))
    assert {number: each.replica for number, each in find_leaders(world).leaders.items()} == {0: 3, 1: 2, 2: 2}


def test_it_can_stand_in_a_list_and_be_switched_off():
    listed, none, one = (
        simulate(lab(each, duration_s=0.5)) for each in (fault(["replica/0", "leader"]), fault(count=0), fault(count=1))
    )
    assert [list(each.faults[0].target) for each in (listed, none, one)] == [
        ["replica/0", "replica/2"],
        [],
        ["replica/2"],
    ]
    assert rows(listed)["Fault: crash"] == "replicas 0 and 2 (replica 2 is the leader): 2 crashes"
    assert rows(one)["Fault: crash"] == "replica 2 (the leader): 1 crash"
    assert not none.warnings


@pytest.mark.validate
def test_a_stored_scenario_keeps_the_role(tmp_path):
    first = simulate(lab(fault(kind="outage")))
    first.write(tmp_path)
    stored = Result.read(tmp_path)
    assert (stored.scenario.fault[0].target, stored.faults[0].leader) == ("leader", 2)
    assert stored.sky.faults[0].targets == ("replica/2",)
    assert simulate(stored.scenario, sky=stored.sky).digest == first.digest
    changed = load_scenario(tmp_path / "scenario.toml", set={"consensus.first_leader": 1})
    assert simulate(changed).faults[0].leader == simulate(changed, sky=stored.sky).faults[0].leader == 1
    assert simulate(stored.scenario, sky=stored.sky, protocol=load_protocol("raft")).faults[0].leader == 3


@pytest.mark.validate
def test_in_epochs_it_is_a_host_and_not_a_seat():
    def run(*faults):
        epochs = {"length_s": 1, "count": 4, "select": "random"}
        return simulate(lab(*faults, n=12, duration_s=3, consensus={"epochs": epochs}))

    leader = next_proposer(run(), 2.5)
    assert leader >= 4
    assert run(fault(begin_s=2.5)).faults[0].leader == leader


@pytest.mark.validate
@pytest.mark.falls_behind
def test_stepped_nodes_kill_the_same_replica():
    scenario = lab(fault(), protocol="hotstuff")
    stepped, virtual = simulate_stepped(build_world(scenario), Options(processes=1)), simulate(scenario)
    assert (stepped.digest, stepped.faults) == (virtual.digest, virtual.faults)
    assert stepped.faults[0].effect.count == 1


def test_a_run_that_parts_from_its_trial_says_so():
    world = build_world(lab(fault(), duration_s=0.5))
    (warning,) = simulate(world.scenario, sky=replace(world).with_leaders({0: Leader(1, previous=0)})).warnings
    assert "may have missed the leader: a simulation chose replica 1" in warning
    assert "replica 0's there, and replica 2's here" in warning


def test_a_chain_that_has_stopped_has_no_leader():
    result = simulate(lab(fault(["replica/0", "replica/1"], begin_s=0.1), fault(), duration_s=0.5))
    assert (result.faults[1].target, result.faults[1].leader) == ((), None)
    (warning,) = (each for each in result.warnings if each.startswith("fault[1]"))
    assert "changes nothing: no block is proposed between 0.33 s and the end" in warning


def test_commands_without_a_simulation_name_the_fault():
    scenario = lab(fault(), program=[{"command": ["true"]}])
    assert any("only a run shows which replica leads" in each for each in scenario_bound(scenario).warnings)
    with pytest.raises(ScenarioError, match="cannot tell which of the real programs leads"):
        check_for_emulation(scenario)


@pytest.mark.parametrize("protocol", WITHOUT_LEADER)
def test_protocols_without_a_leader_refuse_it(protocol):
    with pytest.raises(ScenarioError, match=f"does not apply to {protocol}, in which any replica may propose"):
        lab(fault(), protocol=protocol)


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        ({"window_s": [0.1, 0.2], "every_s": 0.5}, "cannot be combined with every_s"),
        ({"crashes_per_day": 100}, "cannot be combined with crashes_per_day"),
        ({"target": "Leader"}, 'did you mean "leader"'),
        ({"target": ["leader", "replica/1"], "count": 1}, "cannot be drawn among others"),
        ({"among": "satellites", "count": 1}, "cannot be drawn among others"),
    ],
)
def test_cases_without_one_leader_are_refused(keys, reason):
    with pytest.raises(ScenarioError, match=reason):
        lab(fault() | keys)


def test_a_table_or_a_city_of_that_name_keeps_its_meaning():
    tables = [{"on": "laboratory", "count": 3}, {"name": "leader", "on": "laboratory", "count": 1}]
    assert lab(fault(), committee=tables).fault[0].target == "committee/leader"
    town = {"name": "Leader", "latitude_deg": 50.89, "longitude_deg": -109.54}
    in_town = make_scenario({"ground_station": [town], "committee": [{"on": "terrestrial"}], "fault": [fault()]})
    assert in_town.fault[0].target == "city/leader"


def test_the_summary_names_a_leader_that_led_throughout():
    assert rows(simulate(lab(duration_s=0.4)))["Leader"] == "replica 2 (lab/2) throughout"
    assert "Leader" in rows(simulate(lab(fault("replica/3", "partition", 0.1), duration_s=0.6)))
    assert "Leader" not in rows(simulate(lab(duration_s=0.4, protocol="hotstuff")))


def test_the_summary_names_a_leader_that_made_all_final_blocks_despite_a_crash():
    assert rows(simulate(lab(fault(begin_s=0))))["Leader"] == "replica 3 (lab/3) made all final blocks"
    assert rows(simulate(lab(fault(), duration_s=0.4)))["Leader"] == "replica 2 (lab/2) made all final blocks"


def test_the_summary_counts_the_elections_of_a_lasting_leader():
    row = rows(simulate(lab(fault())))["Leader"]
    assert row == "replica 3 (lab/3) made the last final block; a leader was elected 1 more time"


@pytest.mark.validate
def test_the_terms_of_a_replica_that_is_cut_off_are_no_changes_of_leader():
    flapping = fault("replica/0", "partition", window_s=[0.5, 2], every_s=4)
    result = simulate(lab(flapping, protocol="raft", duration_s=8, consensus={"parameters": {"prevote": False}}))
    assert result.consensus.view_changes > 4
    assert rows(result)["Leader"].endswith("a leader was elected 2 more times")


@pytest.mark.validate
@pytest.mark.ci_cases("alpenglow", "autobahn")
@pytest.mark.parametrize("protocol", [name for name in BUILT_IN if name not in ("pbft", "orbitbft", "raft")])
def test_leaders_that_take_turns_get_no_row(protocol):
    assert "Leader" not in rows(simulate(lab(fault("replica/1"), protocol=protocol, duration_s=2)))


@pytest.mark.validate
@pytest.mark.cross_check
def test_the_command_finds_it_and_a_cross_check_reruns_it(tmp_path, capsys):
    changes = ["duration_s=6", 'fault=[{kind="crash", target="leader", window_s=[1]}]']
    assert main(["run", "smoke", "--cross-check", "--out", str(tmp_path), "--set", *changes]) == 0
    said = capsys.readouterr()
    assert "replica 0 (the leader): 1 crash" in said.out
    assert "left out here" not in said.out + said.err
    assert Result.read(tmp_path).fault_costs[0].figures
