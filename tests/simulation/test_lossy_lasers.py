"""A loss on a laser hits all that crosses it. Faults that could not do so are refused there."""

import pytest

from quorbit import ScenarioError, load_scenario, make_scenario, simulate
from quorbit.report.answer.compose import answer
from quorbit.world.build import build_world
from tests.launch.instant_nodes import InstantNodes

BASE = {
    "duration_s": 1,
    "constellation": "iridium",
    "committee": [{"on": "orbit", "count": 7, "select": "spread"}],
    "consensus": {"protocol": "pbft"},
    "compute": {"signatures": "modelled"},
    "network": {"model": "latency"},
}
HALVES, NO_LASER = "link/plane/s1/2~plane/s1/3", "link/plane/s1/0~plane/s1/2"
ENDS = "link/replicas/plane/s1/2~replicas/plane/s1/3"
LOSS = {"kind": "loss", "rate": 1.0, "target": HALVES}
NETWORKS = {
    "latency": {"model": "latency"},
    "latency and TCP": {"model": "latency", "transport": {"kind": "tcp"}},
    "links": {"model": "links"},
    "links and QUIC": {"model": "links", "transport": {"kind": "quic"}},
    "multicast": {"model": "links", "dissemination": "multicast"},
    "flood": {"model": "links", "dissemination": "flood"},
    "gossip": {"model": "latency", "dissemination": "gossip"},
    "full": {"model": "full"},
}


def scenario(*faults, **tables):
    return make_scenario(BASE | {"fault": list(faults)} | tables)


@pytest.mark.validate
@pytest.mark.parametrize("network", NETWORKS.values(), ids=NETWORKS)
def test_a_loss_on_lasers_does_what_a_blackhole_does(network):
    assert not simulate(scenario(LOSS, network=network)).consensus.committed_blocks
    lossy, hole = (
        simulate(scenario(LOSS | {"kind": kind, "rate": 0.1}, network=network)) for kind in ("loss", "blackhole")
    )
    assert lossy.digest == hole.digest
    assert lossy.faults[0].effect.count == hole.faults[0].effect.count > 0


def test_the_answer_speaks_of_the_loss():
    result = simulate(scenario(LOSS, duration_s=4))
    assert result.faults[0].kind == "loss"
    assert "loss on a laser leaves 3 and 4 of 7 votes" in str(answer(result))
    assert "blackhole" not in str((answer(result), result.warnings))


def test_the_replicas_at_the_ends_spare_what_is_relayed():
    result = simulate(scenario(LOSS | {"target": ENDS}))
    assert result.consensus.committed_blocks
    assert result.faults[0].effect.count


@pytest.mark.validate
def test_each_target_has_its_own_meaning_and_the_stored_run_repeats(tmp_path):
    loss = LOSS | {"rate": 0.3, "target": [HALVES, NO_LASER, "replica/6"]}
    result = simulate(scenario(loss, ground_station=[{"name": "London", "dish": "starlink"}]))
    assert [fault.targets for fault in result.scenario.fault if not fault.of_dish] == [
        ("link/replicas/plane/s1/0~replicas/plane/s1/2", "replica/6"),
        (HALVES,),
    ]
    assert all(fault.effect.count for fault in result.faults[:2])
    result.write(tmp_path)
    assert simulate(load_scenario(tmp_path / "scenario.toml")).digest == result.digest


def test_a_laser_that_is_off_near_a_pole_at_the_start_is_a_laser():
    tables = BASE | {"committee": [{"on": "orbit"}]}
    cutoff = {"shell.0.polar_cutoff_deg": 60}
    world = build_world(make_scenario(tables, set=cutoff), warn=False)
    names = world.constellation.endpoints
    now, later = ({tuple(pair) for pair in world.links_at(at_s).isl.tolist()} for at_s in (0, 1500))
    ends = [names[index] for index in min(later - now)]
    slow = {"kind": "slow", "delay_ms": 5, "target": "link/" + "~".join(ends)}
    with pytest.raises(ScenarioError, match="is a laser"):
        build_world(make_scenario(tables | {"fault": [slow]}, set=cutoff), warn=False)


@pytest.mark.parametrize("fault", [{"kind": "slow", "delay_ms": 5}, {"kind": "duplicate", "rate": 0.5}])
def test_faults_that_would_spare_what_is_relayed_must_name_the_replicas(fault):
    with pytest.raises(ScenarioError, match=f'is a laser, and {fault["kind"]} would spare .* write "{ENDS}"'):
        build_world(scenario(fault | {"target": [NO_LASER, HALVES]}), warn=False)
    result = simulate(scenario(*(fault | {"target": target} for target in (ENDS, NO_LASER)), duration_s=0.5))
    assert all(each.effect.count for each in result.faults)


@pytest.mark.parametrize(
    ("fault", "network", "said"),
    [
        (LOSS, {"store_and_forward": True}, "a relay that drops stored messages is not modelled"),
        (LOSS | {"target": "link/sat/s1/01/01~sat/s1/04/05"}, {}, "affects nothing: it is no laser"),
        ({"kind": "outage", "target": ENDS}, {}, 'acts on the link itself; leave out "replicas/"'),
        (LOSS | {"target": "link/replicas/3~replicas/4"}, {}, "must name a satellite or a plane"),
    ],
)
def test_mistakes(fault, network, said):
    with pytest.raises(ScenarioError, match=said):
        build_world(scenario(fault, network=BASE["network"] | network), warn=False)


def test_satellites_without_a_laser_can_lose_stored_messages():
    stored = scenario(LOSS | {"target": NO_LASER}, network=BASE["network"] | {"store_and_forward": True})
    assert build_world(stored, warn=False).faults[0].targets == ("link/replicas/plane/s1/0~replicas/plane/s1/2",)


@pytest.mark.validate
async def test_real_nodes_lose_the_same_messages():
    made = scenario(LOSS | {"window_s": [0.3]})
    real, simulated = InstantNodes(made, [tuple(range(7))]).run(), simulate(made)
    assert real.faults[0].effect.count == simulated.faults[0].effect.count > 0
    assert real.consensus.committed_blocks == simulated.consensus.committed_blocks > 0
