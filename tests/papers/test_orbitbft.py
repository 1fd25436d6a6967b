"""OrbitBFT (arXiv 2605.08132), whose tables are not public, on all of Starlink's first shell, beside flat PBFT.

What is compared with are order statistics over the delays of that shell. Flat: 5.02 million messages, 118 million link
transmissions, and 216 ms as a mean over leaders. Plane by plane: 79,800 messages, 0.59 million link transmissions, and
357 ms. They were computed for 2f+1 votes, one fewer than ours at these n.
"""

import json
from pathlib import Path

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.protocol import Committee, ReplicaId
from quorbit.result.model import Result
from quorbit.world.build import World, build_world
from tests.papers.oracle import leader_and_rounds, still

SCENARIO = Path(__file__).parents[2] / "scenarios/papers/orbitbft_flat.toml"
SATELLITES = 1584
FIRST_PROPOSAL_S = 0.5
PRIMARY = 0
PLANES, IN_PLANE = 72, 22
HIERARCHICAL_MS = 357.0
"""Agreement in a plane, then among one satellite of each, both at the median, and the way to the last who is told."""

validate = pytest.mark.validate


def world_over(n: int, *overrides: str) -> World:
    """`n` satellites, spread over the shell."""
    return build_world(load_scenario(SCENARIO, ["committee.0.select=spread", f"committee.0.count={n}", *overrides]))


def cut(n: int, *overrides: str) -> Result:
    """One decision of them."""
    world = world_over(n, *overrides)
    return simulate(world.scenario, sky=world)


def expect_one_decision_at_zero_load(world: World, n: int) -> Result:
    """All counts, and finality by the oracle, from the delays and hops between the members."""
    result, snapshot = simulate(world.scenario, sky=world), world.delays.at(0)
    network, bound = result.to_dict()["network"], result.to_dict()["bound"]
    assert result.ok, result.to_dict()["safety"]["violations"]
    assert network["messages"] == 2 * n * n - n - 1
    assert network["link_transmissions"] == 2 * snapshot.hops.sum() + snapshot.hops[PRIMARY].sum()
    finality_ns = leader_and_rounds(still(snapshot.delay_ns), PRIMARY, Committee.of(n).quorum, 2)
    median_ms = np.sort(finality_ns)[(n + 1) // 2 - 1] / 1e6
    assert result.to_dict()["consensus"]["finality_ms"]["p50"] == bound["finality_ms"] == median_ms
    assert (bound["blocks"], bound["ratio"], bound["ratio_min"]) == (1, 1.0, 1.0)
    committed_ns = result.arrivals["committed_ns"].to_numpy()
    assert (np.sort(committed_ns) == np.sort(finality_ns) + round(FIRST_PROPOSAL_S * 1e9)).all()
    return result


@pytest.mark.validate
def test_one_decision_of_a_cut_costs_what_it_must_and_takes_as_long() -> None:
    """200 of the satellites agree as fast as all 1,584."""
    result = expect_one_decision_at_zero_load(world_over(200), 200)
    assert result.to_dict()["consensus"]["finality_ms"]["p50"] == pytest.approx(216, rel=0.01)


@validate
def test_one_decision_of_the_whole_shell_costs_what_was_published() -> None:
    """5.02 million messages, 118 million link transmissions, and a bound of 216 ms, all within 1 %.

    The run ends when all have been sent, because hearing the second half of them takes as long again; that finality is
    the bound is seen above, and for all satellites in the first line of `python -m benchmarks.votes shell`.
    """
    world = world_over(SATELLITES, "duration_s=0.66", "expect.progress=false")
    network, snapshot = simulate(world.scenario, sky=world).to_dict()["network"], world.delays.at(0)
    assert network["messages"] == 2 * SATELLITES**2 - SATELLITES - 1 == 5_016_527
    assert network["link_transmissions"] == 2 * snapshot.hops.sum() + snapshot.hops[PRIMARY].sum()
    assert network["link_transmissions"] == pytest.approx(118e6, rel=0.01)
    final_ns = leader_and_rounds(still(snapshot.delay_ns), PRIMARY, Committee.of(SATELLITES).quorum, 2)
    assert np.median(final_ns) / 1e6 == pytest.approx(216, rel=0.01)


@pytest.mark.validate
@pytest.mark.parametrize("n", [40, pytest.param(200, marks=validate)])
@pytest.mark.ci_cases("40")
def test_links_without_limits_carry_the_same_messages_over_the_same_links_at_the_same_times(n: int) -> None:
    """Each of them crosses each of its links in an event of its own, and nothing is different."""
    by_latency, by_links = cut(n), cut(n, "network.model=links", "network.isl_buffer_mb=inf")
    assert by_links.arrivals.equals(by_latency.arrivals)
    assert by_links.blocks.equals(by_latency.blocks)
    for key in ("messages", "bytes", "by_kind", "link_transmissions", "link_bytes"):
        assert by_links.to_dict()["network"][key] == by_latency.to_dict()["network"][key]


def decision_ms(endpoints: list[str]) -> float:
    """The median replica's finality under PBFT among these, as a mean over leaders."""
    delay_ns = (
        build_world(load_scenario(SCENARIO, [f"committee.0.select={json.dumps(endpoints)}"])).delays.at(0).delay_ns
    )
    n = len(delay_ns)
    finals = [leader_and_rounds(still(delay_ns), leader, Committee.of(n).quorum, 2) for leader in range(n)]
    return float(np.median(finals, axis=1).mean()) / 1e6


def test_plane_by_plane_the_stages_take_as_long_as_was_published() -> None:
    """138 ms in a plane, 149 among its representatives, and 72 to the other side of the plane: 0.7 % more than 357."""
    plane = [f"sat/s1/00/{index:02}" for index in range(IN_PLANE)]
    farthest_ns = (
        build_world(load_scenario(SCENARIO, [f"committee.0.select={json.dumps(plane)}"])).delays.at(0).delay_ns
    )
    stages_ms = decision_ms(plane), decision_ms([f"sat/s1/{plane:02}/00" for plane in range(PLANES)])
    assert stages_ms == (pytest.approx(138, abs=0.5), pytest.approx(149, abs=0.5))
    assert sum(stages_ms) + farthest_ns[0].max() / 1e6 == pytest.approx(HIERARCHICAL_MS, rel=0.01)


@validate
@pytest.mark.full
def test_plane_by_plane_a_decision_of_the_whole_shell_costs_what_was_published() -> None:
    """The median replica has it after 330 ms, and the last after 373: 357 lies between them."""
    world = build_world(load_scenario(SCENARIO.with_name("orbitbft_planes.toml")))
    result = simulate(world.scenario, sky=world)
    within = PLANES * (2 * IN_PLANE**2 - IN_PLANE - 1 + IN_PLANE - 1)
    assert result.ok
    assert result.network.messages == 2 * PLANES**2 - PLANES - 1 + within == 79_847
    assert result.network.link_transmissions == pytest.approx(0.59e6, rel=0.01)
    assert (result.bound.blocks, result.bound.ratio) == (1, 1.0)
    assert result.consensus.finality_ms.p50 == pytest.approx(330, abs=1)
    assert result.consensus.finality_last_ms.p50 == pytest.approx(373, abs=1)


def test_plane_by_plane_the_shell_bears_23_faulty_satellites_anywhere_and_849_where_they_harm_least() -> None:
    """Flat PBFT bears 527, wherever they fly."""
    shell = np.arange(SATELLITES).reshape(PLANES, IN_PLANE)
    committee = Committee.of(SATELLITES, planes=tuple(tuple(map(ReplicaId, plane)) for plane in shell.tolist()))
    lost = (PLANES - 1) // 3
    worst, best = shell[:, 0], [*shell[:lost].flat, *shell[lost:, 1 : 1 + (IN_PLANE - 1) // 3].flat]
    assert (lost, len(best), Committee.of(SATELLITES).f) == (23, 849, 527)
    assert committee.bears(worst[:lost].tolist())
    assert not committee.bears(worst[: lost + 1].tolist())
    assert committee.bears(best)
    assert not any(committee.bears([*best, other]) for other in set(range(SATELLITES)) - set(best))


@validate
@pytest.mark.full
def test_flat_agreement_is_as_slow_once_a_vote_takes_a_tenth_of_a_millisecond() -> None:
    """Plane by plane nobody has more than 72 votes of a kind to verify, so that the time hardly matters."""

    def by_plane_ms(verify_us: float) -> float:
        scenario = load_scenario(SCENARIO.with_name("orbitbft_planes.toml"), [f"compute.verify_us={verify_us}"])
        return float(simulate(scenario).consensus.finality_ms.p50)

    assert finality_ms(200, 95) < by_plane_ms(95)
    assert finality_ms(200, 110) > by_plane_ms(110)


def finality_ms(n: int, verify_us: float) -> float:
    """Of one decision if each vote costs that much, scaled so that all votes together cost what 1,584 would."""
    at_this_size_us = verify_us * SATELLITES / n
    paces = ["duration_s=1.2", "consensus.parameters.block_interval_ms=600"]
    result = cut(n, f"compute.verify_us={at_this_size_us}", *paces)
    return float(result.to_dict()["consensus"]["finality_ms"]["p50"])


@pytest.mark.validate
def test_the_flat_curve_passes_the_hierarchy_near_a_tenth_of_a_millisecond_per_vote() -> None:
    """0.11 ms, where one vote after the other would make it 0.07: votes are verified while others are on their way.

    3δ + 2(q-1)v = 357 ms gives 0.067 ms. But votes come in over some 100 ms, and a processor that is not late works
    while it waits. Only the time for n votes counts, as long as arrivals are alike: 200 satellites stand for 1,584.
    """
    n = 200
    quorum = Committee.of(SATELLITES).quorum
    sweep_us = (0.0, 67.0, 95.0, 125.0)
    curve = [finality_ms(n, verify_us) for verify_us in sweep_us]
    assert curve == sorted(set(curve))
    one_by_one_us = (HIERARCHICAL_MS - curve[0]) * 1e3 / (2 * (quorum - 1))
    assert one_by_one_us == pytest.approx(67, abs=1)
    assert curve[1] < curve[0] + (HIERARCHICAL_MS - curve[0]) / 2
    assert curve[2] < HIERARCHICAL_MS < curve[3]
