"""The law that a run on stepped nodes has the digest and the results of the same run in virtual time."""

from dataclasses import replace

import pytest

from quorbit import Observer, ScenarioError, make_scenario, simulate
from quorbit.example_menu import Example, example_names
from quorbit.fuzz.draw import draw_handovers
from quorbit.launch.launcher import Options
from quorbit.launch.stepped.comparison import NAME
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.virtual.assemble import assemble
from quorbit.world.build import build_world
from tests.cases import SEED, sample
from tests.laws.harness import BASES, Case, Tally, draw_change, draw_fault, rng_for

pytestmark = [pytest.mark.validate, pytest.mark.falls_behind]


class Arrivals(Observer):
    count = 0

    def received(self, now_ns, replica, envelope):
        self.count += 1


def shortened(scenario, arrivals):
    """Return the scenario's world, with a run that ends once this many messages have arrived."""
    world, seen = build_world(scenario), Arrivals()
    machine = assemble(world, observers=[seen])
    while machine.clock.run(machine.setup.config.duration_ns, 50) and seen.count < arrivals:
        pass
    return replace(world, scenario=world.scenario.model_copy(update={"duration_s": machine.clock.now_ns / 1e9}))


def assert_same_on_nodes(world):
    virtual = simulate(world.scenario, sky=world)
    stepped = simulate_stepped(world, Options(processes=1))
    expected, found = virtual.to_dict(), stepped.to_dict()
    (check,) = (each for each in found["safety"]["checks"] if each["name"] == NAME)
    assert check["ok"], stepped.safety.violations
    assert check["applies"]
    found["safety"]["checks"] = [each for each in found["safety"]["checks"] if each is not check]
    found["warnings"] = [each for each in found["warnings"] if "SIGKILL" not in each]
    assert found | {"engine": None} == expected | {"engine": None}
    assert stepped.blocks.equals(virtual.blocks)
    assert stepped.engine.node_events > len(world.hosts)
    return stepped


@pytest.mark.parametrize("name", example_names())
def test_examples(name):
    if Example(name).missing_keys():
        pytest.skip("it needs the user's own element sets")
    scenario = Case(name).load()
    assert_same_on_nodes(shortened(scenario, sample(500, 2500)))


@pytest.mark.parametrize("protocol", BUILT_IN)
def test_protocols_with_a_restart(protocol):
    tables = {
        "duration_s": 4,
        "consensus": {"protocol": protocol, "delta_ms": 100},
        "committee": [{"on": "laboratory", "count": 6 if protocol in ("minimmit", "alpenglow") else 4}],
        "network": {"model": "fixed", "delay_ms": 80},
        "fault": [{"kind": "crash", "target": "replica/1", "window_s": [1.3, 2]}],
    }
    if protocol == "longest_chain":
        tables["consensus"]["parameters"] = {"block_interval_s": 0.2}
    assert assert_same_on_nodes(build_world(make_scenario(tables))).engine.node_deaths == 1


def test_epochs_with_an_application():
    drawn = (draw_handovers("hotstuff", SEED, number) for number in range(100))
    tables = next(each for each in drawn if "application" in each)
    assert assert_same_on_nodes(shortened(make_scenario(tables), 3000)).epochs is not None


def test_drawn_changes():
    tally = Tally()
    for base in BASES:
        for number in range(sample(1, 4)):
            rng, scenario = rng_for("stepped", base, number), base.load()
            case = base.changed(draw_change(rng, scenario) | draw_fault(rng, scenario))
            print(case)
            try:
                world = shortened(case.load(), 1500)
            except ScenarioError:
                tally["refused"] += 1
                continue
            assert_same_on_nodes(world)
            tally["compared"] += 1
    tally.check()
