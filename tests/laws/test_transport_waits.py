"""Law 14, for the transport: after a cut, its wait is named, no check blames the protocol, and redialling ends it."""

from math import inf

import pytest

from quorbit import simulate
from tests.cases import validated
from tests.ideal import make_scenario
from tests.study.test_chart import study_of

OUTAGES_S = [[10, 30], [60, 105], [135, 225], [255, 415]]


def run(protocol, windows_s, duration_s, *, count=4, fault=None, more=(), timeout_ms=1000, **transport):
    fault = fault or {"kind": "loss", "rate": 1.0, "target": "all"}
    tables = {
        "duration_s": duration_s,
        "consensus": {"protocol": protocol, "timeout_ms": timeout_ms, "parameters": {"block_interval_ms": 500}},
        "network": {"model": "fixed", "delay_ms": 50, "transport": {"kind": "tcp", "give_up_s": inf, **transport}},
        "workload": {"transactions_per_s": 2},
        "committee": [{"on": "laboratory", "count": count}],
        "fault": [fault | {"window_s": each} for each in windows_s] + list(more),
    }
    return simulate(make_scenario(tables))


def notes(result):
    return [each for each in result.caveats if each.kind == "silent_connections"]


def told(result, words):
    return sum(words in each for each in result.warnings)


def test_a_replica_whose_connection_is_silent_is_not_blamed_for_staying_behind():
    result = run("raft", [[2, 50]], 100, count=3, fault={"kind": "partition", "target": "replica/2"})
    recovery = result.faults[0].recovery
    assert 30_000 < recovery.silent_ms < recovery.level_ms
    assert not told(result, "catching up")
    (note,) = notes(result)
    assert told(result, note.warning) == told(result, "give_up_s = 5") == 1


@pytest.mark.ci_cases("pbft")
@pytest.mark.parametrize("protocol", validated(["pbft", "tendermint", "hotstuff", "simplex", "raft"]))
def test_the_wait_is_named_and_its_advice_ends_it(protocol):
    fault = {"kind": "partition", "target": ["replica/0", "replica/2"]}
    waiting, redialling = (run(protocol, [[3, 63]], 150, fault=fault, **keys) for keys in ({}, {"give_up_s": 5}))
    assert len(notes(waiting)) == 1
    assert not notes(redialling)
    assert redialling.faults[0].recovery.silent_ms < 5000 < waiting.faults[0].recovery.silent_ms
    assert redialling.faults[0].recovery.level_ms < waiting.faults[0].recovery.level_ms
    for result in (waiting, redialling):
        assert result.ok
        assert not told(result, "catching up")


@pytest.mark.parametrize("kind", validated(["tcp", "quic"]))
def test_with_its_timeout_raft_is_back_as_soon_as_etcd(kind):
    """etcd 3.4.23 wrote again about 1.7, 2.2, 3.6 and 1.3 s after these outages, in one emulated run."""
    result = run("raft", OUTAGES_S, 440, count=3, kind=kind, give_up_s=5)
    assert [each.recovery.level_ms < 5000 for each in result.faults] == [True] * 4


def test_a_run_that_ends_in_silence_says_so_once():
    result = run("raft", [[2, 12], [14, 28]], 33.5, count=3)
    assert [each.recovery.silent_ms for each in result.faults] == [2000, 5500]
    (note,) = notes(result)
    study = study_of(["title=a,b"], (1, 2), fields=lambda _: {"caveats": [note], "warnings": [note.warning]})
    assert [each.text for each in study.caveats if "give_up_s" in each.text] == [note.footnote]
    assert not study.describe_warnings(), "a study has only the footnote"
    assert "still silent when the run ended, 5.5 s after their paths returned at 28 s" in note.detail


@pytest.mark.parametrize(
    ("protocol", "window_s", "timeout_ms"), [("simplex", [2, 6], 1000), ("hotstuff2", [3, 11], 2000)]
)
def test_a_short_wait_gets_no_advice_that_would_slow_its_recovery(protocol, window_s, timeout_ms):
    waiting, redialling = (
        run(protocol, [window_s], 2 * window_s[1] + 2, timeout_ms=timeout_ms, **keys) for keys in ({}, {"give_up_s": 5})
    )
    recovery = waiting.faults[0].recovery
    assert 2000 < recovery.silent_ms < recovery.level_ms < redialling.faults[0].recovery.level_ms
    assert not notes(waiting)


def test_the_backlog_after_a_silence_is_not_blamed_on_the_protocol():
    tables = {
        "duration_s": 60,
        "seed": 5,
        "consensus": {"protocol": "raft", "delta_ms": 120, "parameters": {"block_interval_ms": 500}},
        "network": {"model": "fixed", "delay_ms": 50, "transport": {"kind": "tcp", "give_up_s": inf}},
        "committee": [{"on": "laboratory", "count": 3}],
        "fault": [{"kind": "partition", "target": "replica/1", "window_s": [5, 35]}],
    }
    result = simulate(make_scenario(tables))
    recovery = result.faults[0].recovery
    assert recovery.level_ms > recovery.silent_ms + 9000
    assert not told(result, "catching up")
    assert result.network.transport.large_added_ms < 100, "less than one round trip"


def test_the_wait_after_heavy_loss_is_named_with_the_limit_in_force():
    fault = {"kind": "loss", "rate": 0.99, "target": "all"}
    result = run("raft", [[2, 32]], 60, count=3, fault=fault, give_up_s=45)
    assert result.faults[0].recovery.silent_ms > 5000
    (note,) = notes(result)
    assert "give up only after 45 s" in note.remedy
    assert "your program" not in note.remedy


def test_a_silence_belongs_only_to_the_cut_that_ended_last():
    crash = {"kind": "crash", "target": "replica/3", "window_s": [5, 17]}
    short = {"kind": "partition", "target": "replica/1", "window_s": [3, 4]}
    result = run("pbft", [[2, 17]], 25, fault={"kind": "partition", "target": "replica/2"}, more=[crash, short])
    long_ms, crash_ms, short_ms = (each.recovery.silent_ms for each in result.faults)
    assert crash_ms == 0 < short_ms < 2000 < long_ms


@pytest.mark.validate
def test_a_wait_is_compared_with_the_recovery_in_the_row_of_its_fault():
    """The lasers are up again only 12 s after the outage, which is most of this recovery."""
    tables = {
        "duration_s": 60,
        "consensus": {"protocol": "pbft", "parameters": {"block_interval_ms": 1000}},
        "network": {"model": "full", "update_interval_s": 15, "transport": {"give_up_s": inf}},
        "workload": {"transactions_per_s": 2},
        "shell": [{"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 55}],
        "committee": [{"on": "orbit", "count": 5}],
        "fault": [{"kind": "outage", "target": "replica/1", "window_s": [5, 35]}],
    }
    result = simulate(make_scenario(tables))
    recovery = result.faults[0].recovery
    assert recovery.silent_ms > 5000
    assert 12_000 + 5000 < recovery.level_ms < 2 * 12_000
    assert not notes(result)


def test_a_silence_that_the_recovery_did_not_need_gets_no_note():
    """Only two followers are cut off from each other, and a quorum does without their link."""
    result = run("pbft", [[2, 16]], 30, fault={"kind": "loss", "rate": 1.0, "target": "link/lab/2~lab/3"})
    recovery = result.faults[0].recovery
    assert recovery.silent_ms > 5000 > 5 * recovery.level_ms
    assert not notes(result)


@pytest.mark.parametrize(("transport", "loses"), [({}, False), ({"give_up_s": 5}, True), ({"kind": "none"}, True)])
def test_the_timer_for_lost_votes_is_named_only_where_votes_were_lost(transport, loses):
    result = run("tendermint", [[2, 18]], 40, **transport)
    assert result.faults[0].recovery.resumed_ms > 1000
    assert told(result, "resend lost votes") == loses
