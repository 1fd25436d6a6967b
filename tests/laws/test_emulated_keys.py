"""Under `quorbit emulate`, each key acts, is named as unused, or is refused: exactly one of these.

The trials are those in which the keys act on a simulation. In place of programs, all hosts send packets to each other.
"""

import sys
from itertools import permutations
from pathlib import Path

import pytest

from quorbit.emulate.emulation import Emulation
from quorbit.emulate.keys_left_to_programs import UNUSED
from quorbit.emulate.requirements import check_for_emulation
from quorbit.scenario import ScenarioError
from quorbit.scenario.features import scenario_keys
from quorbit.scenario.quantities import seconds
from quorbit.world.build import build_world
from quorbit.world.fault_effects import crashes_of
from tests.emulate.packets import deliver
from tests.ideal import make_scenario
from tests.laws.key_trials import processes
from tests.laws.key_trials.scenarios import LAB
from tests.laws.key_trials.trial import trials, written
from tests.laws.test_acting_keys import DESCRIBING, TRIALS, Runner

pytestmark = pytest.mark.validate

OF_EMULATIONS = (
    processes.started_programs,
    processes.log_findings,
    processes.installation_advice,
    processes.emulation_begins,
)
"""Trials with these observations already show that their keys act on an emulation."""
KEYS = scenario_keys().keys()
EMULATED = [
    *(trial for trial in TRIALS if trial.observe not in OF_EMULATIONS and trial.key in KEYS - {"seed"}),
    *trials(LAB, {"seed": 2}, given={"network.loss": 0.2}),  # in a simulation, it also draws the transactions
]
SIZES_BYTES = (100, 40_000, 40_000)
"""An acknowledgement, and two large segments that queue behind each other."""
INSTANTS = 6


def observe(scenario):
    """Return all that an emulation takes from a scenario, apart from its programs; and its warnings."""
    world = build_world(scenario)
    pairs = list(permutations(range(len(world.delays.endpoints)), 2))
    times_ns = [seconds(scenario.duration_s) * instant // INSTANTS for instant in range(INSTANTS)]
    sendings = [(at_ns, *pair, 1, size_bytes) for at_ns in times_ns for pair in pairs for size_bytes in SIZES_BYTES]
    arrivals, _ = deliver(world, sendings)
    emulation = Emulation(world, Path("never made"))
    devices = [member.network for member in emulation._members]
    return (arrivals, crashes_of(world), devices, scenario.mqtt.lateness_budget_ms), emulation.warnings


def load(tables, folder):
    try:
        return make_scenario(tables, folder=folder)
    finally:
        sys.modules.pop("trial_application", None)  # two folders have a module of this name


def names_in(warnings):
    """Return the keys and tables that warnings call not used."""
    subjects = [each.partition(":")[0] for each in warnings if " not used: " in each]
    return [word.strip(",") for subject in subjects for word in subject.split()]


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return Runner(tmp_path_factory.mktemp("emulated_keys")).folder


def test_every_key_is_tried_and_every_unused_one_exists():
    elsewhere = [*DESCRIBING, *(trial for trial in TRIALS if trial.observe in OF_EMULATIONS)]
    assert KEYS - {trial.key for trial in (*EMULATED, *elsewhere)} == {"consensus.parameters"}
    assert all(any(f"{key}.".startswith(f"{entry}.") for key in KEYS) for entry in UNUSED)


@pytest.mark.parametrize("trial", EMULATED, ids=lambda trial: trial.key)
@pytest.mark.ci_cases("network.transport.*", "*.uplink_mbps", "*rate_of", "committee.*", "client.*", "mqtt.*")
def test_a_key_acts_or_is_named_or_refused(trial, folder):
    tables = trial.tables | {"program": [{"command": ["true"]}]}
    scenarios = [load(each, folder) for each in (tables, written(tables, trial.change))]
    try:
        check_for_emulation(scenarios[0])
        check_for_emulation(scenarios[1])
    except ScenarioError:
        return
    (before, warned_before), (after, warned_after) = map(observe, scenarios)
    is_named = any(f"{trial.key}.".startswith(f"{name}.") for name in names_in([*warned_before, *warned_after]))
    assert (before != after) != is_named, f"{trial.key} {'acts, but is' if is_named else 'neither acts nor is'} named"
