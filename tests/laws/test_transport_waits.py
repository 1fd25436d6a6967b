"""Law 14, for the transport: after a cut, its wait is named, no check blames the protocol, and redialling ends it."""

import pytest

from quorbit import make_scenario, simulate
from tests.cases import validated
from tests.study.test_chart import study_of

OUTAGES_S = [[10, 30], [60, 105], [135, 225], [255, 415]]


def run(protocol, windows_s, duration_s, *, count=4, fault=None, **transport):
    fault = fault or {"kind": "loss", "rate": 1.0, "target": "all"}
    tables = {
        "duration_s": duration_s,
        "consensus": {"protocol": protocol, "timeout_ms": 1000, "parameters": {"block_interval_ms": 500}},
        "network": {"model": "fixed", "delay_ms": 50, "transport": {"kind": "tcp", **transport}},
        "workload": {"transactions_per_s": 2},
        "committee": [{"on": "laboratory", "count": count}],
        "fault": [fault | {"window_s": each} for each in windows_s],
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
    result = run("raft", [[2, 12], [14, 28]], 33, count=3)
    assert [each.recovery.silent_ms for each in result.faults] == [2000, 5000]
    (note,) = notes(result)
    study = study_of(["title=a,b"], (1, 2), fields=lambda _: {"caveats": [note], "warnings": [note.warning]})
    assert [each.text for each in study.caveats if "give_up_s" in each.text] == [note.footnote]
    assert not study.describe_warnings(), "a study has only the footnote"
    assert "still silent when the run ended, 5 s after their paths returned at 28 s" in note.detail


def test_a_short_cut_gets_no_advice_that_would_slow_its_recovery():
    waiting, redialling = (run("simplex", [[2, 6]], 14, **keys) for keys in ({}, {"give_up_s": 5}))
    recovery = waiting.faults[0].recovery
    assert 2000 < recovery.silent_ms < recovery.level_ms < redialling.faults[0].recovery.level_ms
    assert not notes(waiting)


def test_a_silence_that_the_recovery_did_not_need_gets_no_note():
    """Only two followers are cut off from each other, and a quorum does without their link."""
    result = run("pbft", [[2, 17]], 30, fault={"kind": "loss", "rate": 1.0, "target": "link/lab/2~lab/3"})
    recovery = result.faults[0].recovery
    assert recovery.silent_ms > 4000 > 4 * recovery.level_ms
    assert not notes(result)


@pytest.mark.parametrize(("transport", "loses"), [({}, False), ({"give_up_s": 5}, True), ({"kind": "none"}, True)])
def test_the_timer_for_lost_votes_is_named_only_where_votes_were_lost(transport, loses):
    result = run("tendermint", [[2, 18]], 40, **transport)
    assert result.faults[0].recovery.resumed_ms > 1000
    assert told(result, "resend lost votes") == loses
