"""Every numeric key and protocol parameter has a limit, enters the cost estimate, or is known to cost nothing."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from quorbit.scenario import ScenarioError, make_scenario
from quorbit.world import resource_estimate
from quorbit.world.build import build_world
from tests.scenario.extreme_runs import STRIDE
from tests.scenario.numeric_keys import REGIONS, numeric_keys

HUGE = 10**12

FREE_UNITS = ("_ms", "_us", "_us_per_mb", "_bytes", "_mb", "_km", "_gbps", "_mbps.up", "_mbps.down")
"""Endings of modelled times, sizes, lengths and bit rates. A run only computes with them, however large they are."""
FREE = {
    # These choose something.
    "seed", "consensus.first_leader", "committee.0.offset", "committee.0.weight", "ground_station.0.weight",
    # The number of replicas, satellites or stations caps these.
    "shell.0.isl_per_satellite", "network.isl_terminals", "network.gsl_best", "network.gsl_terminals",
    "network.gossip.peers", "network.gossip.push", "network.gossip.lazy", "network.shreds.fanout",
    "consensus.parameters.leaders", "consensus.parameters.plane_size", "ground_station.0.antennas",
    # The length of the run caps these.
    "network.gossip.rounds", "network.update_interval_s", "network.reconfiguration_interval_s",
    "network.message_lifetime_s", "consensus.parameters.checkpoint_interval", "consensus.parameters.confirmations",
    "consensus.parameters.parallel_slots", "consensus.parameters.standstill_deltas", "network.transport.give_up_s",
    # These are only compared with, or not used in virtual time.
    "fault.0.protons_per_cm2_s", "expect.reversals_at_most", "mqtt.time_scale", "real_chain.nodes",
    # These only change how long messages take.
    "committee.0.uplink_mbps", "ground_station.0.uplink_mbps", "real_chain.mesh_peers",
}  # fmt: skip
"""Other keys that accept `HUGE`, because a run takes no more time or memory for it. The extreme runs show that."""


@pytest.fixture(scope="module")
def refusal(tmp_path_factory):
    """A function that returns the reason why a value of a key is refused before a run, or None."""
    folder = tmp_path_factory.mktemp("limits")
    (folder / "regions.csv").write_text(REGIONS)

    def refuse(key, value):
        try:
            scenario = make_scenario(tomllib.loads(key.text), key.set_to(value), folder=folder)
            resource_estimate.check_needs(scenario)
            if scenario.fault:  # their limits depend on their targets
                build_world(scenario, warn=False)
        except ScenarioError as error:
            return str(error)
        return None

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(resource_estimate, "free_bytes", lambda: 8e9)
        patch.delenv(resource_estimate.LIMITS_VARIABLE, raising=False)
        yield refuse


def test_each_key_is_tried_in_a_scenario_that_accepts_it(refusal):
    """Otherwise every value would be refused. A new key may need a scenario in `numeric_keys`."""
    assert {str(key): why for key in numeric_keys() if (why := refusal(key, key.ordinary))} == {}
    found = {key.name for key in numeric_keys()}
    assert {"consensus.parameters.window", "fault.0.partitions", "network.compact.receiver.0.missing"} <= found


@pytest.mark.validate
def test_a_huge_value_is_refused_by_name_unless_the_key_is_known_to_cost_nothing(refusal):
    reasons = {key: refusal(key, HUGE) for key in numeric_keys()}
    assert {key.name for key, why in reasons.items() if why is None and not key.name.endswith(FREE_UNITS)} == FREE
    assert [why for key, why in reasons.items() if why is not None and not key.is_named_in(why)] == []


@pytest.mark.validate
def test_a_number_that_overflows_is_refused_unless_the_key_takes_inf_for_no_limit(refusal):
    keys = [key for key in numeric_keys() if key.name in FREE or key.name.endswith(FREE_UNITS)]
    unlimited = {key.name for key in keys if not refusal(key, 1e300) and refusal(key, "inf")}
    assert unlimited == set()


@pytest.mark.validate
@pytest.mark.skipif(sys.platform != "linux", reason="needs fork and limits on address space")
def test_each_key_at_extreme_values_is_refused_by_name_or_runs_briefly():
    command = [sys.executable, "-m", "tests.scenario.extreme_runs"]
    done = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert done.stdout.splitlines() == [f"{len(numeric_keys()[::STRIDE])} keys tried"], done.stderr
