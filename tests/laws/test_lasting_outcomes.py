"""A chain that was called stopped or split stays so in a longer run, and the advised duration decides an open one."""

import pytest

from quorbit import make_scenario, simulate
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from tests.cases import SEED, sample
from tests.laws.harness import SMALL_PRESETS, rng_for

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
