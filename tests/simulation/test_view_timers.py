"""A view's timer makes room for the block interval where it must, and all that depends on the timer knows it."""

from typing import Annotated

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.consensus.pacemaker import ViewTimer
from quorbit.node.protocol_registry import load_protocol
from quorbit.protocol import PACE, BftParameters, ProtocolFacts
from quorbit.world.run_settings import view_timer_of
from tests.ideal import make_scenario
from tests.laboratory import MS, constant, run_matrix
from tests.simulation.runs import crash

HotStuff = load_protocol("hotstuff")
SIX_SECONDS = {"parameters": {"block_interval_ms": 6000}}


@pytest.mark.validate
def test_a_first_block_on_cold_connections_has_the_whole_timeout():
    tables = {
        "duration_s": 20,
        "committee": [{"on": "terrestrial", "cities": {"London": 3, "Tokyo": 2, "Sydney": 2}, "uplink_mbps": 20}],
        "network": {"transport": {"kind": "tcp"}},
        "consensus": {"protocol": "pbft"} | SIX_SECONDS,
        "workload": {"transactions_per_s": 300},
    }
    result = simulate(make_scenario(tables))
    assert result.consensus.committed_blocks
    assert "view_change" not in result.network.by_kind


@pytest.mark.parametrize(
    ("name", "parameters", "timeout_ms", "first_ms", "timer_ms"),
    [
        ("hotstuff", {"block_interval_ms": 1500}, 4000, 4000, 4000),
        ("hotstuff", {"block_interval_ms": 60_000}, 4000, 124_000, 124_000),
        ("hotstuff2", {"block_interval_ms": 6000}, 5000, 15_000, 15_000),
        ("monadbft", {"block_interval_ms": 6000}, 4000, 10_000, 10_000),
        ("monadbft", {"block_interval_ms": 3000}, 4000, 7000, 7000),
        ("pbft", {"block_interval_ms": 3000}, 4000, 7000, 4000),
        ("pbft", {"block_interval_ms": 6000}, 4000, 10_000, 8000),
        ("orbitbft", {"block_interval_ms": 6000, "plane_size": 2}, 6000, 12_000, 7200),
        ("autobahn", {"batch_interval_ms": 6000}, 2500, 8500, 8500),
    ],
)
def test_the_hook_and_the_diagnoses_get_the_same_timer(name, parameters, timeout_ms, first_ms, timer_ms):
    offered_ns = []

    class Variant(load_protocol(name)):
        def choose_timeout_ns(self, view, usual_ns):
            offered_ns.append(usual_ns)
            return usual_ns

    result = run_matrix(name, constant(4, 10), 6.5, protocol_class=Variant, consensus={"parameters": parameters})
    assert offered_ns[0] == first_ms * MS
    assert timer_ms * MS in offered_ns
    assert view_timer_of(result.scenario, Variant).length_ns == timer_ms * MS
    assert result.consensus.view_timeout_ms == timeout_ms


def test_neither_a_longer_interval_nor_a_larger_delta_shortens_the_timer():
    paces = [BftParameters(block_interval_ms=each) for each in range(200)]
    timers_ns = [[ViewTimer.derive(HotStuff, own, ms * MS, 8).length_ns for own in paces] for ms in range(1, 30)]
    assert np.diff(timers_ns, axis=0).min() >= 0
    assert 0 <= np.diff(timers_ns).min() < np.diff(timers_ns).max() < 3 * MS


@pytest.mark.parametrize("name", ["hotstuff", "pbft"])
def test_a_written_timeout_is_not_lengthened(name):
    result = run_matrix(name, constant(4, 10), 4.1, consensus=SIX_SECONDS | {"timeout_ms": 4000})
    assert result.consensus.view_changes == 1


def test_a_variant_with_its_own_facts_and_pace_gets_room():
    class Ticking(HotStuff):
        facts = ProtocolFacts(name="ticking", timeout_deltas=2)

        class Parameters(BftParameters, frozen=True):
            tick_s: Annotated[int, PACE] = 6

        def choose_wait_ns(self, waited_ns):
            return self.parameters.tick_s * 10**9 - waited_ns

    result = run_matrix("hotstuff", constant(4, 10), 40, protocol_class=Ticking)
    assert (result.consensus.committed_blocks, result.consensus.view_changes) == (4, 0)  # six are certified


@pytest.mark.parametrize("name", ["pbft", "hotstuff", "mysticeti"])
def test_a_variants_own_attributes_leave_the_timer_alone(name):
    class Variant(load_protocol(name)):
        _timeout_deltas = _enter_round = _extra_ns = None

    assert run_matrix(name, constant(4, 10), 0.1, protocol_class=Variant).consensus.committed_blocks


def test_a_slow_adversary_goes_by_the_timer():
    def digest(**keys):
        fault = {"kind": "byzantine", "behaviour": "slow", "target": "replica/1", **keys}
        return run_matrix("pbft", constant(4, 10), 20, consensus=SIX_SECONDS, fault=[fault]).digest

    assert digest() == digest(delay_ms=0.9 * 8000) != digest(delay_ms=0.9 * 4000)


def test_a_wait_for_timeouts_names_the_interval():
    result = run_matrix("hotstuff", constant(5, 10), 300, consensus=SIX_SECONDS, fault=[crash(0, 0)])
    assert result.timers.cause.endswith("consensus.delta_ms = 500 and block_interval_ms = 6000")


@pytest.mark.parametrize(("interval_ms", "is_advised"), [(100, True), (1500, False)])
def test_a_smaller_delta_is_advised_only_if_it_shortens_the_timer(interval_ms, is_advised):
    consensus = {"parameters": {"block_interval_ms": interval_ms}}
    result = run_matrix("jolteon", constant(4, 10), 60, consensus=consensus, fault=[crash(0, 0)])
    assert any("waited for faulty leaders" in each for each in result.warnings) == is_advised


@pytest.mark.validate
def test_a_timeout_that_follows_from_contacts_holds_two_intervals():
    day_s = 86_400
    settings = {
        "consensus.protocol": "jolteon",
        "consensus.parameters.block_interval_ms": 2e3 * day_s,
        "duration_s": 8 * day_s,
    }
    result = simulate(load_scenario("five_satellites", set=settings))
    assert result.consensus.committed_blocks
    assert "timeout" not in result.network.by_kind
