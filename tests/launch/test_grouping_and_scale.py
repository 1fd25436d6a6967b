"""The assignment of replicas to node processes, and the choice of the time scale."""

import math
from copy import replace
from functools import cache

import pytest

from quorbit.bounds.run_setup import setup_of
from quorbit.launch import time_scale
from quorbit.launch.grouping import MOST_ALONE_IN_REAL_TIME, group_replicas
from quorbit.launch.launcher import _with_time_scale
from quorbit.launch.supported_on_nodes import check_for_nodes
from quorbit.launch.time_scale import Machine, estimate_time_scale, round_up, scale_after_late_run
from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario import ScenarioError
from quorbit.world.build import build_world
from tests.external.programs import needs_node, starter_scenario
from tests.few_satellites import five_satellites
from tests.ideal import make_scenario
from tests.launch.test_packed_parity import CASES, scenario


def test_small_committees_get_a_process_per_replica_and_large_ones_a_process_per_core():
    assert group_replicas(16, cores=2).groups == tuple((i,) for i in range(16))
    assert group_replicas(17, cores=2).groups == (tuple(range(0, 17, 2)), tuple(range(1, 17, 2)))
    assert group_replicas(4, 1).groups == ((0, 1, 2, 3),)
    assert group_replicas(3, 99).groups == ((0,), (1,), (2,))


def test_crashing_replicas_and_those_started_by_hand_are_alone():
    grouping = group_replicas(6, 1, crashing=[1], by_hand=[4])
    assert (grouping.groups, grouping.simulated) == (((0, 2, 3, 5), (1,), (4,)), frozenset())


def test_too_many_crashes_are_simulated_unless_each_replica_has_a_process():
    n = MOST_ALONE_IN_REAL_TIME + 1
    packed = group_replicas(n, crashing=range(n), cores=2)
    assert (len(packed.groups), packed.simulated) == (2, frozenset(range(n)))
    assert group_replicas(n, n, crashing=range(n)).simulated == frozenset()


@pytest.mark.parametrize("processes", [1, 2, 5, 30])
@pytest.mark.parametrize("byzantine", [{3}, set(range(9)), set(range(29)), set(range(30))])
def test_byzantine_replicas_never_share_a_process_with_honest_ones(processes, byzantine):
    groups = group_replicas(30, processes, byzantine=byzantine).groups
    assert sorted(replica for group in groups for replica in group) == list(range(30))
    assert all(set(group) <= byzantine or not set(group) & byzantine for group in groups)
    assert processes <= len(groups) <= max(processes, 2)


@cache
def laboratory(budget_ms=5.0):
    tables = {
        "duration_s": 0.1,
        "consensus": {"protocol": "pbft"},
        "committee": [{"on": "laboratory", "count": 7}],
        "network": {"model": "fixed", "delay_ms": 10},
        "mqtt": {"time_scale": "auto", "lateness_budget_ms": budget_ms},
    }
    return setup_of(build_world(make_scenario(tables)), load_protocol("pbft"))


def test_the_estimated_scale_grows_with_cost_and_load_and_falls_with_cores_and_a_wider_limit():
    # So slow that the measured time of the protocol does not matter.
    slow, grouping = Machine(verify_ns=1e7, cores=1), group_replicas(7)
    scale = estimate_time_scale(laboratory(), grouping, slow)
    assert estimate_time_scale(laboratory(), grouping, replace(slow, verify_ns=3e7)) > 2 * scale
    assert estimate_time_scale(laboratory(), grouping, replace(slow, slowdown=3)) > 2 * scale
    assert estimate_time_scale(laboratory(), grouping, replace(slow, cores=7)) < scale / 2
    assert estimate_time_scale(laboratory(1e6), grouping, slow) == 1


def test_more_cores_do_not_make_up_for_amqtt():
    machine, grouping = Machine(verify_ns=1e7, cores=64), group_replicas(7)
    native = estimate_time_scale(laboratory(), grouping, machine)
    assert estimate_time_scale(laboratory(), grouping, machine, over_amqtt=True) > 2 * native


def test_scales_are_rounded_up():
    assert [round_up(each) for each in (0.001, 1, 1.01, 2.5, 8.1, 33, math.inf)] == [1, 1, 1.25, 2.5, 10, 40, 10_000]


@pytest.mark.parametrize(
    ("scale", "p99_ms", "estimate", "advised"), [(1, 6, 1, 1.5), (2, 10, 1, 5), (1, math.inf, 1, 4), (1, 900, 30, 30)]
)
def test_a_late_run_is_advised_a_larger_scale(scale, p99_ms, estimate, advised):
    assert scale_after_late_run(scale, p99_ms, 5.0, estimate) == advised


@pytest.mark.validate
@pytest.mark.parametrize("case", CASES)
def test_a_scale_is_estimated_with_clients_gossip_crashes_and_a_transport(case):
    setup = setup_of(build_world(scenario(**{"duration_s": 0.3} | CASES[case])), load_protocol("hotstuff"))
    assert 1 < estimate_time_scale(setup, group_replicas(6, 2), Machine(verify_ns=1e7, cores=1)) < 10_000


def test_choosing_the_scale_does_not_repeat_the_warnings_of_a_network_with_contacts():
    made = five_satellites(duration_s=4000, mqtt={"time_scale": "auto"})
    before = setup_of(build_world(made), load_protocol(made.consensus.protocol))
    after = _with_time_scale(before, 2.0)
    assert after.scenario.mqtt.time_scale == 2
    assert after.world.warnings == before.world.warnings != ()


def test_the_scale_of_an_abci_application_cannot_be_automatic():
    made = scenario(application={"abci": [f"unix://{i}" for i in range(6)]}, mqtt={"time_scale": "auto"})
    with pytest.raises(ScenarioError, match=r"mqtt\.time_scale.*ABCI application cannot join; give a number"):
        check_for_nodes(made, served=True)


@pytest.mark.validate
@needs_node
def test_the_wait_for_a_replica_program_counts_as_work(monkeypatch):
    sample = time_scale._sample
    monkeypatch.setattr(time_scale, "_sample", lambda *given: (sample(*given)[0], 1000 * 10**9))
    made, machine = starter_scenario("javascript", duration_s=0.5), Machine(verify_ns=1e5, cores=1)
    program = setup_of(build_world(made), load_protocol(made.consensus.protocol))
    assert estimate_time_scale(program, group_replicas(program.hosts), machine) > 1000
    assert estimate_time_scale(laboratory(), group_replicas(7), machine) < 1000
