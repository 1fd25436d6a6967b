"""The rule for a stall, on 107 runs whose stalls are known by construction."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

import pytest

from quorbit import simulate
from quorbit.measure.stalls import Stalls, total_ns
from quorbit.measure.statistics import MS
from tests.ideal import make_scenario

CHAINED = ["hotstuff", "jolteon", "hotstuff2", "monadbft"]
WAITING = ["pbft", *CHAINED, "tendermint", "simplex", "streamlet", "minimmit", "raft", "orbitbft"]
"""The protocols whose leaders can wait for transactions."""
ONE_LEADER = [*WAITING, "alpenglow"]
VOTING = [*ONE_LEADER, "autobahn", "mysticeti", "mahi_mahi"]

FIXED = {"model": "fixed", "delay_ms": 20}
TCP = {"network": FIXED | {"transport": {"kind": "tcp", "restart_after_idle": False}}}
SLOW_START = TCP | {"duration_s": 3, "workload": {"block_bytes": 4_000_000}, "consensus": {"delta_ms": 400}}
QUIET = {"consensus": {"parameters": {"propose_empty": False}}}
OVERLOAD = {"workload": {"transactions_per_s": 500, "block_max_bytes": 500}}
NO_QUORUM = {"duration_s": 7, "fault": [{"kind": "crash", "target": "all", "count": 3, "window_s": [1, 4]}]}
LATE_START = TCP | {"fault": [{"kind": "partition", "target": "all", "count": 3, "window_s": [0, 2]}]}


class Case(NamedTuple):
    protocols: Sequence[str]
    tables: dict
    holds: Callable[[Stalls], bool]


def has_none(stalls):
    return stalls.count == 0


def has_one_at_the_start(stalls):
    return stalls.count > 0 and stalls.periods_s[0][0] < 0.6


def has_one_over(least_ms):
    return lambda stalls: stalls.longest_ms > least_ms


def has_hardly_more_than_the_outage(stalls):
    return stalls.longest_ms > 2000 and total_ns(stalls.periods) < 1.5 * stalls.longest_ms * MS


CASES = {
    "calm": Case(VOTING, {"duration_s": 1.5}, has_none),
    "quiet": Case(WAITING, QUIET | {"duration_s": 20, "workload": {"transactions_per_s": 0.7}}, has_none),
    "slow_start": Case(ONE_LEADER, SLOW_START, has_none),
    "slow_start_beside_a_fault": Case(
        ["pbft", "raft", "orbitbft"], SLOW_START | {"fault": [{"kind": "crash", "target": "replica/3"}]}, has_none
    ),
    "overload": Case(WAITING, OVERLOAD | {"duration_s": 1.5}, has_none),
    "first_leader": Case(
        ONE_LEADER,
        {"duration_s": 4, "fault": [{"kind": "crash", "target": "leader", "window_s": [0]}]},
        has_one_at_the_start,
    ),
    "no_quorum": Case(VOTING, NO_QUORUM, has_one_over(2700)),
    "no_quorum_quiet": Case(
        WAITING,
        NO_QUORUM | QUIET | {"duration_s": 12, "workload": {"transactions_per_s": 3}},
        has_hardly_more_than_the_outage,
    ),
    "no_quorum_overloaded": Case(WAITING, NO_QUORUM | OVERLOAD, has_one_over(2700)),
    "late_start": Case(
        ["pbft", "raft", "tendermint", "hotstuff", "simplex"],
        LATE_START | {"duration_s": 4, "consensus": {"delta_ms": 2000}},
        has_one_over(1800),
    ),
    "one_block": Case(
        ["raft"],
        LATE_START | {"duration_s": 5, "consensus": {"delta_ms": 2000, "parameters": {"block_interval_ms": 6000}}},
        has_one_over(1800),
    ),
}
MISSED = {
    ("one_block", "raft"): "the only block is also the fastest, so no wait is long",
    ("first_leader", "streamlet"): "the first epoch times out before any commit is due",
}
"""The rule's known limits. Neither is worth a special case."""


def list_cases():
    for name, case in CASES.items():
        for protocol in case.protocols:
            reason = MISSED.get((name, protocol))
            marks = [pytest.mark.xfail(reason=reason, raises=AssertionError, strict=True)] if reason else []
            yield pytest.param(name, protocol, marks=marks)


def run_case(name, protocol):
    tables = {"committee": [{"on": "laboratory", "count": 6}], "network": FIXED, "workload": {"transactions_per_s": 0}}
    tables |= {"compute": {"signatures": "modelled"}, **CASES[name].tables}
    tables["consensus"] = {"protocol": protocol, "delta_ms": 100, **tables.get("consensus", {})}
    return simulate(make_scenario(tables))


@pytest.mark.validate
@pytest.mark.ci_cases("slow_start*-pbft", "slow_start-hotstuff", "first_leader-hotstuff", "quiet-streamlet")
@pytest.mark.ci_covers("name", "protocol")
@pytest.mark.parametrize(("name", "protocol"), list(list_cases()))
def test_a_run_has_the_stalls_that_it_was_built_to_have(name, protocol):
    result = run_case(name, protocol)
    assert result.consensus.committed_blocks
    assert CASES[name].holds(result.stalls), result.stalls
