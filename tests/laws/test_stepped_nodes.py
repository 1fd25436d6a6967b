"""The law that a run on stepped nodes has the digest and the results of the same run in virtual time."""

from copy import replace
from unittest import mock

import pytest

from quorbit import Observer, ScenarioError, simulate
from quorbit.example_menu import Example, example_names
from quorbit.fuzz.draw import draw_handovers
from quorbit.launch.launcher import Options
from quorbit.launch.stepped.comparison import NAME
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.node.host import Host
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.protocol import Persist
from quorbit.virtual.assemble import assemble
from quorbit.world.build import build_world
from tests.cases import SEED, sample, sized
from tests.ideal import make_scenario
from tests.laws.harness import BASES, Case, draw_change, draw_fault, rng_for
from tests.simulation.test_execution_on_arrival import both_protocols, chain, crashes

pytestmark = [pytest.mark.validate, pytest.mark.falls_behind]

FEW_SATELLITES = {"shell.0.planes": 4, "shell.0.satellites_per_plane": 8, "shell.0.altitude_km": 4000}
SMALLER = dict.fromkeys(
    ("papers/orbitbft_flat", "papers/orbitbft_planes"),
    FEW_SATELLITES | {"network.isl_max_range_km": 20_000, "duration_s": 2},
)
"""Examples in which 1,584 replicas would exchange up to five million messages before their first commit."""
NEVER_COMMITS = "attacks/round_jumping"
"""It shows an attack that prevents every commit, so it runs whole."""


class Counts(Observer):
    arrivals = commits = 0

    def received(self, now_ns, replica, envelope):
        self.arrivals += 1

    def committed(self, now_ns, replica, block):
        self.commits += 1


def unseen(result):
    """Name what a run must reach to test anything, and did not. The pauses of a dish are no written faults."""
    faults = zip(result.scenario.fault, result.faults, strict=True)
    idle = [fault.kind for fault, report in faults if not (fault.of_dish or report.effect.count)]
    return idle if result.consensus.committed_blocks else [*idle, "commit"]


def shortened(scenario, arrivals):
    """Return a world and its run in virtual time, which ends after that many arrivals, a commit and each fault."""
    whole, seen = build_world(scenario), Counts()
    machine = assemble(whole, observers=[seen])
    while machine.clock.run(machine.setup.config.duration_ns, 50):
        if seen.arrivals >= arrivals and seen.commits >= len(whole.hosts):
            break
    edges_s = [edge_s for fault in scenario.fault if not fault.of_dish for edge_s in fault.window_s]
    end_s = max(machine.clock.now_ns / 1e9, 1.1 * max(edges_s, default=0))  # a little of the recovery too
    while True:
        end_s = min(end_s, scenario.duration_s)
        world = replace(whole, scenario=whole.scenario.model_copy(update={"duration_s": end_s}))
        virtual = simulate(world.scenario, sky=world)
        if not unseen(virtual) or end_s == scenario.duration_s:
            return world, virtual
        end_s *= 1.2


def at_full_length(tables):
    world = build_world(make_scenario(tables))
    return world, simulate(world.scenario, sky=world)


def assert_same_on_nodes(world, virtual, without=()):
    assert unseen(virtual) == list(without)
    stepped = simulate_stepped(world, Options(processes=1))
    expected, found = virtual.to_dict(), stepped.to_dict()
    (check,) = (each for each in found["safety"]["checks"] if each["name"] == NAME)
    assert check["ok"], stepped.safety.violations
    assert check["applies"]
    found["safety"]["checks"] = [each for each in found["safety"]["checks"] if each is not check]
    found["warnings"] = [each for each in found["warnings"] if "SIGKILL" not in each]
    assert found | {"engine": None} == expected | {"engine": None}
    assert stepped.blocks.equals(virtual.blocks)
    assert stepped.transactions.equals(virtual.transactions)
    assert stepped.engine.node_events > len(world.hosts)
    return stepped


@pytest.mark.parametrize("name", example_names())
@pytest.mark.ci_cases(
    "cardano", "cosmos_hub", "five_satellites", "hijacked_relays", "ledger", "orbit_clients", "attacks/tail_forking"
)
def test_examples(name):
    if Example(name).missing_keys():
        pytest.skip("it needs the user's own element sets")
    scenario = Case(name, SMALLER.get(name, {})).load()
    assert_same_on_nodes(*shortened(scenario, sample(500, 2500)), without=["commit"] if name == NEVER_COMMITS else [])


def test_a_blackhole_in_a_run_that_counts_blocks():
    hole = [{"kind": "blackhole", "target": "plane/star/1", "rate": 0.05}]
    world = build_world(Case("smoke", {"duration_blocks": 3, "fault": hole}).load())
    assert_same_on_nodes(world, simulate(world.scenario, sky=world))


def test_the_full_network_model():
    scenario = Case("smoke", {"network.model": "full", "workload.block_bytes": 50_000}).load()
    assert_same_on_nodes(*shortened(scenario, 100))


@pytest.mark.parametrize("crashed", [1, 3], ids=["rotation", "stop"])
@pytest.mark.ci_cases("rotation")
def test_a_run_that_counts_blocks(crashed):
    tables = {
        "duration_blocks": 3,
        "consensus": {"protocol": "jolteon", "delta_ms": 100},
        "committee": [{"on": "laboratory", "count": 7}],
        "network": {"model": "fixed", "delay_ms": 20},
        "fault": [{"kind": "crash", "target": "all", "count": crashed}],
    }
    world, virtual = at_full_length(tables)
    stepped = assert_same_on_nodes(world, virtual, without=["commit"] if crashed == 3 else [])
    assert stepped.engine.counted_blocks == virtual.engine.counted_blocks
    assert stepped.engine.virtual_s < 10


@pytest.mark.parametrize("protocol", BUILT_IN)
@pytest.mark.ci_cases("pbft", "tendermint", "longest_chain", "gasper")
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
    if protocol == "gasper":
        tables["consensus"]["parameters"] = {"slot_ms": 300, "slots_per_epoch": 4}
        tables["duration_s"] = 8
    assert assert_same_on_nodes(*at_full_length(tables)).engine.node_deaths == 1


def test_a_fork_choice_with_slow_checks_and_a_restart():
    ghost = "quorbit.starter.fork_choice.my_variant:MyVariant"
    tables = {
        "duration_s": 3,
        "consensus": {"protocol": ghost, "delta_ms": 100, "parameters": {"block_interval_s": 0.05}},
        "committee": [{"on": "laboratory", "count": 3}],
        "network": {"model": "fixed", "delay_ms": 60},
        "compute": {"verify_us": 20_000},
        "fault": [{"kind": "crash", "target": "replica/1", "window_s": [1.3, 2]}],
    }
    assert assert_same_on_nodes(*at_full_length(tables)).consensus.stale_blocks


def test_a_restarted_node_stores_what_its_next_restart_needs():
    tables = {
        "duration_s": 3,
        "consensus": {"protocol": "pbft", "delta_ms": 100},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 50},
        "fault": [{"kind": "crash", "target": "replica/1", "window_s": [at_s, at_s + 0.3]} for at_s in (0.5, 1.8)],
    }
    assert assert_same_on_nodes(*at_full_length(tables)).engine.node_deaths == 2


def test_a_crash_between_two_writes_of_one_handler(monkeypatch):
    """Signing takes time, so the replica stores one promise before the crash, and loses the next."""
    tables = {
        "duration_s": 2,
        "consensus": {"protocol": "simplex", "delta_ms": 200},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 10},
        "compute": {"sign_us": 30_000, "signatures": "modelled"},
        "fault": [{"kind": "crash", "target": "replica/1", "window_s": [0.425, 0.8]}],
    }
    carry_out, cut_short = Host._carry_out, []

    def count_writes(host, event, effects):
        with mock.patch.object(host._store, "put", wraps=host._store.put) as put:
            carry_out(host, event, effects)
        cut_short.append(0 < put.call_count < sum(isinstance(effect, Persist) for effect in effects))

    with monkeypatch.context() as patch:
        patch.setattr(Host, "_carry_out", count_writes)
        world, virtual = at_full_length(tables)
    assert any(cut_short), "move the crash, so that it falls between two writes again"
    assert_same_on_nodes(world, virtual)


@pytest.mark.seeded
def test_epochs_with_an_application():
    drawn = (draw_handovers("hotstuff", SEED, number) for number in range(100))
    most_faults = sized(2, 99)  # each crash costs the start of a process
    fitting = (each for each in drawn if "application" in each and len(each["fault"]) <= most_faults)
    runs = (shortened(make_scenario(each), sample(1000, 3000)) for each in fitting)
    world, virtual = next(run for run in runs if not unseen(run[1]))
    assert assert_same_on_nodes(world, virtual).epochs is not None


@pytest.mark.seeded
@pytest.mark.ci_cases("ethereum")
@pytest.mark.parametrize("base", BASES, ids=lambda base: base.name)
def test_drawn_changes(base):
    """A draw that is refused, or that never reaches a commit and its faults, is replaced by the next."""
    rng, scenario, missing = rng_for("stepped", base), base.load(), sample(1, 4)
    for _ in range(40):
        case = base.changed(draw_change(rng, scenario) | draw_fault(rng, scenario))
        print(case)
        try:
            world, virtual = shortened(case.load(), 1500)
        except ScenarioError:
            continue
        if not unseen(virtual):
            assert_same_on_nodes(world, virtual)
            missing -= 1
        if not missing:
            return
    pytest.fail("too few draws could be compared")


@both_protocols
def test_blocks_that_are_executed_on_arrival(protocol):
    """The second crash comes while the replica executes the blocks that it has fetched."""
    world = build_world(chain(protocol, 36, settings=crashes([1, 250], [285, 286]) | {"compute.execute_us": 30_000}))
    stepped = assert_same_on_nodes(world, simulate(world.scenario, sky=world))
    assert stepped.compute.work_ms.undone > 100
