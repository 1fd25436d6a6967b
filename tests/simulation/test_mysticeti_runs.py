"""Whole runs of Mysticeti."""

from collections import defaultdict

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.scenario import ScenarioError
from tests.ideal import make_scenario
from tests.laboratory import MS, constant, run_matrix


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("free", [True, False])
def test_leaders_that_may_jump_over_their_own_rounds_never_commit(free: bool) -> None:
    """The shipped attack: all ten are honest, all messages arrive within Δ, and one satellite is down at first."""
    changed = [f"consensus.parameters.free_jumps={str(free).lower()}", f"expect.progress={str(not free).lower()}"]
    result = simulate(load_scenario("attacks/round_jumping", changed))
    assert result.ok
    proposers = defaultdict(set)
    for number, proposer in zip(*(result.blocks[name].to_pylist() for name in ("view", "proposer")), strict=True):
        proposers[number].add(proposer)
    jumped = [number for number in range(2, 12) if number % 10 not in proposers[number]]
    committed = result.to_dict()["consensus"]["committed_blocks"]
    if free:
        assert jumped == [*range(2, 12)], "each leader its own round"
        assert committed == 0
    else:
        assert not jumped
        assert committed > 800


@pytest.mark.validate
def test_leaders_that_are_late_at_any_time_make_their_vertices() -> None:
    """The same attack two seconds later, when slots are decided already: by then each is skipped as it begins."""
    windows = [fault.window_s for fault in load_scenario("attacks/round_jumping").fault]
    later = [f"fault.{index}.window_s={[2 + at_s for at_s in window]}" for index, window in enumerate(windows)]
    changed = ["duration_s=14", "consensus.parameters.free_jumps=false", "expect.progress=true", *later]
    result = simulate(load_scenario("attacks/round_jumping", changed))
    assert result.ok
    views, finality_ns = (result.blocks[name].to_pylist() for name in ("view", "finality_ns"))
    assert max(view for view, took_ns in zip(views, finality_ns, strict=True) if took_ns is not None) > 100
    interval_ms = result.consensus.block_interval_ms
    assert interval_ms is not None
    assert interval_ms.p50 >= 0, "blocks are committed in another order than they were proposed in"


@pytest.mark.validate
def test_who_shows_everybody_another_history_holds_nobody_up_for_long() -> None:
    """Replica 3 forgets, starts again from the first block, and sends each of its blocks to some only. What the others
    miss then is many blocks deep: asked for two rounds at a time they would commit 63 blocks, and not 123."""
    delay_ns = np.random.default_rng(4).integers(20, 95, (7, 7)) * MS
    delay_ns = (delay_ns + delay_ns.T) // 2
    np.fill_diagonal(delay_ns, 0)
    lies = [
        {"kind": "byzantine", "behaviour": behaviour, "target": "replica/3", "window_s": [0]}
        for behaviour in ("withhold_block", "amnesia")
    ]
    result = run_matrix("mysticeti", delay_ns, 8.0, consensus={"delta_ms": 100.0}, fault=lies)
    assert result.ok
    assert result.consensus.committed_blocks > 100


def test_mahi_mahi_is_the_family_of_that_name_and_takes_the_delays_that_it_states():
    named = run_matrix("mahi_mahi", constant(4, 10), 0.15)
    family = run_matrix("mysticeti", constant(4, 10), 0.15, consensus={"parameters": {"family": "mahi_mahi_4"}})
    assert named.ok
    assert named.blocks.equals(family.blocks)
    assert set(named.blocks["finality_ns"].drop_null().to_pylist()) == {40 * MS, 50 * MS}


@pytest.mark.parametrize(
    "parameters", ["{disconnect_ms=-1}", '{disconnect_ms=5, family="mahi_mahi_5"}'], ids=["negative", "unused"]
)
def test_a_wrong_time_to_notice_a_lost_connection_is_refused(parameters):
    with pytest.raises(ScenarioError, match="disconnect_ms"):
        load_scenario("smoke", ["consensus.protocol=mysticeti", f"consensus.parameters={parameters}"])


@pytest.mark.parametrize(
    ("fault", "waits"),
    [({"kind": "crash"}, False), ({"kind": "byzantine", "behaviour": "silent"}, True), ({"kind": "partition"}, True)],
)
def test_only_a_crash_closes_connections(fault, waits):
    fault = fault | {"target": ["replica/3"], "window_s": [0]}
    result = run_matrix("mysticeti", constant(4, 10), 0.2, consensus={"delta_ms": 20}, fault=[fault])
    assert result.ok
    assert bool(result.consensus.view_changes) == waits


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ["mysticeti", "mahi_mahi", "autobahn", "simplex"])
def test_a_dead_replica_takes_no_share_of_the_transactions_with_it(protocol):
    dead = {"kind": "crash", "target": "replica/3", "window_s": [0]}
    result = run_matrix(
        protocol, constant(4, 10), 2.0, consensus={"delta_ms": 20}, workload={"transactions_per_s": 500}, fault=[dead]
    )
    assert result.ok
    assert result.workload.final_share > 0.85, "it would be below 0.75"


def in_laboratory(count, network, seed=1):
    tables = {"seed": seed, "duration_s": 3, "committee": [{"on": "laboratory", "count": count}], "network": network}
    tables |= {"consensus": {"protocol": "mysticeti", "delta_ms": 500}, "compute": {"signatures": "modelled"}}
    return simulate(make_scenario(tables))


@pytest.mark.validate
def test_a_lost_vertex_costs_a_round_trip_and_not_delta():
    result = in_laboratory(7, {"model": "fixed", "delay_ms": 30, "loss": 0.01})
    assert "fetchvertices" in result.network.by_kind
    assert result.consensus.finality_ms.p50 < (4 + 2) * 30


def test_a_fetch_that_overtakes_the_direct_route_does_not_fail_the_lower_bound():
    result = in_laboratory(4, {"model": "pairs", "delay_low_ms": 1, "delay_high_ms": 200}, seed=5)
    assert result.bound.ratio_min < 1
    assert result.ok
