"""A preset survives what its chain tolerates, and says why it stops beyond that."""

import numpy as np
import pytest

from quorbit import simulate
from quorbit.report.figures.block_times import block_times
from tests.cases import SEED
from tests.laws.harness import Case, rng_for

pytestmark = [
    pytest.mark.validate,
    pytest.mark.seeded,
    pytest.mark.parametrize("seed", [SEED]),
]


def with_fault(name, seed, share, settings, *, by_stake=True, **fault):
    """Return the preset with a fault of random hosts that have at most `share`, and the numbers of those hosts."""
    tables = Case(name).load().committee
    weights = np.concatenate([np.broadcast_to(table.weight if by_stake else 1, table.count) for table in tables])
    struck = []
    for host in rng_for(name, seed).sample(range(len(weights)), len(weights)):
        if weights[[*struck, host]].sum() <= share * weights.sum():
            struck.append(host)
    fault["target"] = [f"replica/{host}" for host in sorted(struck)]
    return Case(name, {"seed": seed, **settings, "fault.0": fault}), struck


@pytest.mark.parametrize(("name", "duration_s"), [("ethereum", 1930), ("cosmos_hub", 60)])
@pytest.mark.ci_cases("cosmos_hub-*")
def test_finality_goes_on_with_30_per_cent_of_the_stake_down(name, duration_s, seed):
    case, _ = with_fault(name, seed, 0.3, {"duration_s": duration_s}, kind="crash", window_s=[3])
    result = simulate(case.load())
    assert result.ok, case
    assert result.consensus.committed_blocks > 2, case
    assert not result.outcome.ends_in_pause, case


@pytest.mark.parametrize(("name", "duration_s"), [("ethereum", 1540), ("cosmos_hub", 20)])
@pytest.mark.ci_cases("cosmos_hub-*")
def test_finality_stops_with_40_per_cent_down_and_the_run_says_why(name, duration_s, seed):
    case, _ = with_fault(name, seed, 0.4, {"duration_s": duration_s}, kind="crash")
    result = simulate(case.load())
    assert result.consensus.committed_blocks == 0, case
    assert "votes are left, and it needs" in result.outcome.detail, case


@pytest.mark.parametrize("name", ["bitcoin", "cardano"])
def test_blocks_reach_every_live_host_with_half_of_the_hosts_down(name, seed):
    case, down = with_fault(name, seed, 0.5, {"expect.progress": False}, by_stake=False, kind="crash", window_s=[1])
    result = simulate(case.load())
    at_s = result.blocks["proposed_ns"].to_numpy() / 1e9
    settled = (at_s > 31) & (at_s < result.scenario.duration_s - 10)
    assert np.delete(block_times(result).held_ms[settled], down, axis=1).max() < 10_000, case


@pytest.mark.parametrize(
    ("name", "interval_s"), [("bitcoin", 600), ("cardano", 20), ("ethereum", 12), ("cosmos_hub", 6)]
)
@pytest.mark.ci_cases("bitcoin-*", "cardano-*")
def test_all_hosts_have_the_longest_chain_within_three_blocks_after_a_partition(name, interval_s, seed):
    healed_s = 15 * interval_s
    settings = {"duration_s": healed_s + 3 * interval_s, "expect.progress": False}
    case, _ = with_fault(name, seed, 0.3, settings, kind="partition", window_s=[interval_s, healed_s])
    result = simulate(case.load())
    heights = result.blocks["height"].to_numpy()
    before = result.blocks["proposed_ns"].to_numpy() < healed_s * 1e9
    everywhere = np.isfinite(block_times(result).held_ms).all(axis=1)
    assert heights[everywhere].max(initial=0) >= heights[before].max() > 2, case
    assert result.consensus.heads is None or result.consensus.heads.off_chain_depth <= 1, case


def hub_without_quorum(seed, kind, window_s, **settings):
    fault = {"kind": kind, "target": ["replica/0", "replica/1", "replica/2"], "window_s": window_s}
    small = {"committee.0.count": 7, "committee.0.weight": 1, "duration_s": window_s[1] + 40}
    result = simulate(Case("cosmos_hub", {"seed": seed, **small, "fault.0": fault, **settings}).load())
    assert result.ok
    return result.consensus.longest_pause_ms, any("resend" in text and "delta_ms" in text for text in result.warnings)


@pytest.mark.parametrize("window_s", [[3, 20], [8, 21], [15, 40], [20, 75]], ids=str)
def test_the_assumed_delta_does_not_decide_when_restarted_validators_resume(window_s, seed):
    """CometBFT has no Δ, and sends a peer that connects the votes that it lacks."""
    (usual_ms, told), (other_ms, _) = (
        hub_without_quorum(seed, "crash", window_s, **{"consensus.delta_ms": delta_ms}) for delta_ms in (1000, 2300)
    )
    assert usual_ms == pytest.approx(other_ms, abs=500)
    assert not told


@pytest.mark.parametrize(
    ("kind", "begin_s", "settings"),
    [("partition", 15, {}), ("crash", 0, {}), ("crash", 15, {"consensus.parameters.fetch_on_restart": False})],
)
def test_a_recovery_that_the_resend_timer_decides_says_so(kind, begin_s, settings, seed):
    (short_ms, _), (long_ms, told) = sorted(
        hub_without_quorum(seed, kind, [begin_s, 68], **settings, **{"consensus.delta_ms": delta_ms})
        for delta_ms in (1000, 2300)
    )
    assert long_ms > short_ms + 1000
    assert told


@pytest.mark.parametrize(
    "settings",
    [
        {"fault.1": {"kind": "slow", "target": "replica/5", "delay_ms": 10, "window_s": [5, 30]}},
        {"fault.1": {"kind": "duplicate", "target": "replica/5", "rate": 0.5, "window_s": [5, 30]}},
        {"fault.1": {"kind": "crash", "target": "replica/5", "window_s": [0, 2], "every_s": 30}},
    ],
    ids=str,
)
def test_the_resend_timer_is_not_blamed_for_a_fault_that_leaves_no_vote_missing(settings, seed):
    pause_ms, told = hub_without_quorum(seed, "crash", [15, 40], **settings)
    assert pause_ms > 25_000
    assert not told


def test_a_second_restart_in_one_round_says_that_it_waits_for_the_resend_timer(seed):
    settings = {
        "fault.1": {"kind": "crash", "target": ["replica/1", "replica/2"], "window_s": [15]},
        "fault.2": {"kind": "crash", "target": "replica/3", "window_s": [15, 30]},
        "fault.3": {"kind": "crash", "target": "replica/0", "window_s": [28, 30]},
    }
    pause_ms, told = hub_without_quorum(seed, "crash", [15, 26], **settings)
    assert pause_ms > 20_000
    assert told
