"""An outcome agrees with the future: in a longer run a healthy chain goes on, and a stopped or split one stays so."""

from collections import Counter

import numpy as np
import pytest

from quorbit import simulate
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.report.figures.block_times import block_times
from quorbit.scenario.fault_kinds import FAULTS
from tests.cases import SEED, sample, sized
from tests.ideal import make_scenario
from tests.laws.harness import SMALL_PRESETS, Case, rng_for

VOTING = [name for name in BUILT_IN if not (load_protocol(name).facts.forks or load_protocol(name).facts.by_plane)]


def outcome_of(protocol, duration_s, kind, struck, count=10, **parameters):
    tables = {
        "seed": SEED,
        "duration_s": duration_s,
        "consensus": {"protocol": protocol, "delta_ms": 100, "parameters": parameters},
        "committee": [{"on": "laboratory", "count": count}],
        "network": {"model": "fixed", "delay_ms": 70},
        "compute": {"signatures": "modelled"},
        "fault": [{"kind": kind, "target": [f"replica/{each}" for each in struck], "window_s": [0.6]}],
    }
    return simulate(make_scenario(tables)).outcome


@pytest.mark.validate
@pytest.mark.parametrize("protocol", VOTING)
@pytest.mark.seeded
@pytest.mark.ci_cases("pbft", "hotstuff", "tendermint", "streamlet", "mysticeti", "raft")
def test_a_stopped_chain_stays_stopped(protocol):
    rng = rng_for("lasting", protocol)
    compared = 0
    for struck in ([0, 1, 2], *(rng.sample(range(10), 3) for _ in range(sample(1, 6))), range(5)):
        fault = (rng.choice(["crash", "partition", "outage"]), struck)
        duration_s = 5 if len(struck) == 5 else rng.choice([2, 3, 4])
        short = outcome_of(protocol, duration_s, *fault)
        if short.kind == "stopped":
            longer = outcome_of(protocol, 3 * duration_s, *fault)
            assert (longer.kind, longer.at_s) == ("stopped", short.at_s), (duration_s, fault)
            compared += 1
        elif short.kind == "undecided":
            assert outcome_of(protocol, short.needed_s, *fault).kind != "undecided", (duration_s, fault)
    assert compared


@pytest.mark.validate
def test_timeouts_that_double_are_no_stop():
    assert outcome_of("pbft", 45, "crash", range(7), count=22).kind == "undecided"


def test_a_protocols_own_long_timeout_is_no_stop():
    assert outcome_of("tendermint", 15, "crash", [3], count=4, timeout_propose_ms=20_000).kind == "undecided"


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("kind", ["partition", "outage"])
def test_a_split_chain_stays_split(kind):
    fault = {"kind": kind, "target": "all", "share": 0.5, "window_s": [100]}
    case = SMALL_PRESETS[1].changed({"fault.0": fault, "consensus.parameters.confirmations": 2})
    short, longer = (simulate(case.changed({"duration_blocks": blocks}).load()).outcome for blocks in (40, 120))
    assert short.kind == longer.kind == "split", case
    assert short.at_s == longer.at_s >= 100, case


# Drawn scenarios, each with a fault of a given kind

DURATION_S, LONGER = 4, 4
UNDER_WAY_S = 2
"""Blocks that were under way may become final for this long: over three of Gasper's epochs."""
MOST_UNDECIDED = 0.2
CHANGES, LATE = "a fault begins or ends later", "a late fault leaves a quorum connected"
FAMILIES = {"miners": ["longest_chain"], "gasper": ["gasper"], "voters": VOTING}
PARAMETERS = {
    "longest_chain": {"block_interval_s": 0.1, "confirmations": 3},
    "gasper": {"slots_per_epoch": 4, "slot_ms": 150},
}


def draw_fault(rng, kind, count):
    """Return a fault that lasts, ends within the run or with it, or repeats. Half of them begin late."""
    struck = rng.sample(range(count), rng.choice([1, count // 2, count // 2 + 1, count - 1]))
    begin_s = round(DURATION_S * rng.uniform(*rng.choice([(0.2, 0.7), (0.85, 0.98)])), 3)
    fault = {"kind": kind, "target": [f"replica/{each}" for each in struck], "window_s": [begin_s]}
    for key in FAULTS[kind].keys:
        if key.needed:
            fault[key.name] = rng.choice([0.1, 1, 1]) if key.values == "positive share" else 40
    if kind == "byzantine":
        fault["behaviour"] = "silent"
    passing = {"window_s": [begin_s, min(DURATION_S, begin_s + rng.uniform(0.1, 1.5))]}
    repeated = {"window_s": [0.7, rng.uniform(0.8, 1.2)], "every_s": 1}
    return fault | rng.choice([{}, {}, {}, passing, repeated])


def draw_case(rng, family, kind):
    protocol, count = rng.choice(FAMILIES[family]), rng.choice([4, 6])
    settings = {
        "seed": rng.randrange(1000),
        "duration_s": DURATION_S,
        "consensus": {"protocol": protocol, "delta_ms": 100, "parameters": PARAMETERS.get(protocol, {})},
        "committee.0.count": count,
        "compute.signatures": "modelled",
        "workload.transactions_per_s": 20,
        "fault.0": draw_fault(rng, kind, count),
    }
    if rng.random() < 0.3:
        settings["fault.1"] = draw_fault(rng, "crash", count) | {"target": f"replica/{rng.randrange(count)}"}
    if kind != "blackhole":
        settings |= rng.choice([{}, {}, {"network.transport.kind": "tcp"}, {"network.dissemination": "gossip"}])
    return Case("smoke", settings)


def changes_later(result):
    """Return True if a fault repeats or ends with the run, or links wait for their next choice after an outage."""
    passing = [fault for fault in result.scenario.fault if fault.end_s is not None]
    return any(fault.every_s or fault.end_s >= DURATION_S or fault.kind == "outage" for fault in passing)


def is_untested(result):
    """Return True if no block that was proposed after the last fault began has become final."""
    begin_ns = 1e9 * max(fault.window_s[0] for fault in result.scenario.fault)
    return not any(row["final"] and row["proposed_ns"] > begin_ns for row in result.blocks.to_pylist())


def cut_hides_blocks(result, since_s):
    """Return True if two honest miners have mined since `since_s`, and no blocks have passed between them."""
    held = np.isfinite(block_times(result).held_ms)
    proposers, at_ns = (result.blocks[name].to_numpy() for name in ("proposer", "proposed_ns"))
    settled = (at_ns > 1e9 * since_s) & (at_ns < 1e9 * (result.scenario.duration_s - 0.5))
    settled &= np.array(result.replicas["honest"].to_pylist())[proposers]
    miners = np.unique(proposers[settled])
    direct = np.array([held[settled & (proposers == miner)].any(axis=0)[miners] for miner in miners], dtype=int)
    reached = np.linalg.matrix_power(direct.reshape(len(miners), len(miners)), len(miners)) > 0
    return not (reached | reached.T).all()


def check_against_the_future(case):
    """Return the kind of the case's outcome, or the reason why it says nothing about the future."""
    short = simulate(case.load())
    found = short.outcome
    if found.kind == "undecided":
        return found.kind
    if changes_later(short):
        assert found.kind != "split" or len(short.scenario.fault[0].window_s) == 1, f"a cut that ends: {case}"
        return CHANGES
    longer = simulate(case.changed({"duration_s": LONGER * DURATION_S}).load())
    later, told = longer.outcome, f"{found.kind}, then {longer.outcome}: {case}"
    if found.kind == "split":
        assert (later.kind, later.at_s) == ("split", found.at_s), told
    elif found.kind == "stopped":
        assert later.kind == "stopped", told
        assert (later.at_s or 0) < DURATION_S + UNDER_WAY_S, told
    elif later.ends_in_pause and not later.detail and is_untested(short):
        return LATE  # a quorum is connected, and only a longer run can show that the protocol fails
    else:
        assert later.kind != "stopped", told
        assert later.kind != "undecided" or later.at_s > DURATION_S + UNDER_WAY_S, told
        # A side of a cut may not have built its first block yet.
        assert later.kind != "split" or not cut_hides_blocks(short, later.at_s), told
        assert later.kind == "split" or not (longer.running.depth and cut_hides_blocks(longer, 2 * DURATION_S)), told
    return found.kind


@pytest.mark.seeded
@pytest.mark.parametrize("kind", ["loss", "outage"])
def test_a_drawn_outcome_agrees_with_the_future(kind):
    check_against_the_future(draw_case(rng_for("future", kind), "miners", kind))


@pytest.mark.validate
@pytest.mark.seeded
def test_outcomes_under_every_kind_of_fault_agree_with_the_future():
    rng, families = rng_for("future"), list(FAMILIES)
    cases = [
        draw_case(rng, families[(turn + number) % len(families)], kind)
        for turn in range(sized(1, 12))
        for number, kind in enumerate(FAULTS)
    ]
    found = Counter(map(check_against_the_future, cases))
    assert found["undecided"] + found[LATE] <= MOST_UNDECIDED * len(cases), found
    assert 3 * (len(cases) - found["undecided"] - found[LATE] - found[CHANGES]) > len(cases), found
    assert found.keys() >= sized({"healthy"}, {"healthy", "stopped", "split"}), found
