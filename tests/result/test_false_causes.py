"""A sentence names a cause only if it is large enough for the effect. Each run has something tiny or harmless."""

from copy import replace

import pytest

from quorbit import simulate
from quorbit.network.delivery.faults import NETWORK_FAULTS, Duplicate, Slow
from quorbit.report.answer.compose import answer
from quorbit.report.answer.line import SHORT_TIMEOUT
from quorbit.report.answer.stall_sentences import describe_timeouts, has_many_timeouts
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.virtual.reruns.cross_check import with_cross_check
from quorbit.virtual.reruns.sample_checks import drops_samples
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD
from tests.report.test_answer import crash

FIXED = {"model": "fixed", "delay_ms": 20}
LEADER_CRASH = crash([0], 0.5)
ONLY_THE_LEADER = " on: replica 0 was down, and 1 view timed out."


def scenario_with(*faults, n=4, **tables):
    defaults = {"duration_s": 2, "committee": [{"on": "laboratory", "count": n}], "network": FIXED, **ZERO_LOAD}
    defaults |= {"consensus": {"protocol": "pbft", "delta_ms": 100}, "fault": list(faults)}
    return make_scenario(defaults | tables)


def run(*faults, **tables):
    return simulate(scenario_with(*faults, **tables))


@pytest.mark.parametrize(("kind", "values"), [(Slow, {"delay_ms": 0.01}), (Duplicate, {"rate": 0.5})])
def test_a_new_kind_of_fault_is_judged_by_what_it_does(monkeypatch, kind, values):
    another = type("Another", (kind,), {"name": "another"})
    for registry in (FAULTS, NETWORK_FAULTS):
        monkeypatch.setitem(registry, kind.name, another)
    monkeypatch.setattr(kind, "name", "former")
    name = next(name for name, each in FAULTS.items() if each is another)
    result = run(LEADER_CRASH, crash([2], 0, kind=name, **values))
    assert result.faults[1].effect.count
    assert answer(result).headline.endswith(ONLY_THE_LEADER)
    assert not drops_samples(result.scenario)


@pytest.mark.parametrize(("delay_ms", "is_named"), [(0.01, False), (500, True)])
def test_a_byzantine_delay_is_judged_like_the_networks(delay_ms, is_named):
    result = run(LEADER_CRASH, crash([5], 0, kind="byzantine", behaviour="slow", delay_ms=delay_ms), n=7)
    assert ('"slow" hit replica 5' in answer(result).headline) == is_named


@pytest.mark.parametrize(("delay_ms", "is_named"), [(0.01, False), (500, True)])
def test_a_delay_of_miners_is_judged_like_that_of_voters(delay_ms, is_named):
    miners = {"protocol": "longest_chain", "parameters": {"block_interval_s": 1}}
    result = run(crash([3], 5, 15, kind="slow", delay_ms=delay_ms), consensus=miners, duration_s=30)
    assert result.faults[0].effect.count
    found = answer(with_cross_check(result, forced=False))
    assert [each.claim.stance for each in found.others if 0 in each.claim.subjects] == [
        "blames" if is_named else "clears"
    ]


def over(kind="tcp", **network):
    return FIXED | {"transport": {"kind": kind}} | network


TRIFLES = {
    "a loss that hits nothing": ([], {"network": FIXED | {"loss": 1e-9}}),
    "a brief crash": ([crash([5], 1, 1.001)], {}),
    "a rare loss": ([], {"network": FIXED | {"loss": 1e-3}}),
    "a brief lack of a quorum": ([crash([4, 5], 1, 1.001)], {}),
    "a brief partition": ([crash([5], 1.38, 1.4, kind="partition")], {}),
    "a fault's rare loss over TCP": ([crash([5], 0, kind="loss", rate=1e-9)], {"network": over()}),
    "a rare loss over QUIC": ([], {"network": over("quic", loss=1e-9)}),
}


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("name", TRIFLES)
def test_a_trifle_is_not_blamed_beside_a_crashed_leader(name):
    faults, tables = TRIFLES[name]
    result = run(LEADER_CRASH, *faults, n=7, **tables)
    assert all(each.effect.count for each in result.faults)
    assert answer(result).headline.endswith(ONLY_THE_LEADER)


@pytest.mark.validate
@pytest.mark.parametrize(
    ("n", "network", "faults", "told"),
    [
        (2, FIXED | {"loss": 0.01}, [], "1 % of its messages"),
        (4, over(loss=0.05), [LEADER_CRASH], "5 % of its packets"),
    ],
    ids=["rare", "frequent"],
)
def test_a_loss_that_can_explain_a_stall_is_named(n, network, faults, told):
    result = run(*faults, n=n, network=network, duration_s=6)
    assert result.stalls.count
    assert f"the network lost {told}" in answer(result).text


@pytest.mark.validate
@pytest.mark.parametrize("kind", ["crash", "partition"])
def test_a_follower_that_was_always_away_is_not_blamed_for_a_burst(tmp_path, kind):
    trace = tmp_path / "burst.csv"
    trace.write_text("time_s,bytes\n" + "1,100000\n" * 40)
    tables = {"client": [{"at": "lab/0", "to": "replica/0", "trace": str(trace)}], "network": over(), "duration_s": 4}
    tables |= {"workload": {"block_max_bytes": 4_000_000, "share": "none"}}
    tables["consensus"] = {"protocol": "pbft", "delta_ms": 2000}
    without, result = run(**tables), run(crash([3], 0, kind=kind), **tables)
    assert result.stalls.longest_ms == pytest.approx(without.stalls.longest_ms, rel=0.1)
    assert answer(result).headline.startswith("The chain stalled")
    assert answer(result).headline.endswith(" on.")


@pytest.mark.validate
@pytest.mark.parametrize(("window_s", "is_named"), [((1, 1.001), False), ((0.5, 3), True)])
def test_a_fault_is_blamed_for_many_timeouts_only_if_it_met_them(window_s, is_named):
    result = run(crash([3], *window_s), consensus={"protocol": "pbft", "timeout_ms": 30}, duration_s=3, n=7)
    assert has_many_timeouts(result)
    assert describe_timeouts(result).claim.subjects == {SHORT_TIMEOUT}  # it is measured, and replaces the guesses
    unmeasured = replace(result, outcome=replace(result.outcome, needed_timeout_ms=None))
    assert ("replica 3 was down" in describe_timeouts(unmeasured).text) == is_named


@pytest.mark.parametrize(("begin_s", "is_named"), [(1, False), (0.5, True)])
def test_a_quorum_that_returned_late_is_named_only_if_it_was_gone_for_long(begin_s, is_named):
    result = run(LEADER_CRASH, crash([3], begin_s, 1.001), duration_s=1.1)
    assert result.outcome.kind == "undecided"
    assert ("it lost its quorum" in answer(result).headline) == is_named


def heavy_loss(begin_s):
    return crash(range(4), begin_s, kind="loss", rate=0.95)


def test_idle_processors_are_not_blamed_for_an_early_stop():
    compute = {"signatures": "modelled", "verify_us": 8000}
    result = run(heavy_loss(0.1), duration_s=60, compute=compute, network=FIXED | {"delay_ms": 0.25})
    assert result.outcome.kind == "stopped"
    assert result.outcome.at_s / 60 < result.compute.utilisation.p50 < 0.1
    assert "processor" not in answer(result).text


def test_a_late_crash_is_not_blamed_for_an_earlier_stop():
    result = run(heavy_loss(0.2), crash([1, 2], 9), duration_s=10)
    assert (result.outcome.kind, result.outcome.detail) == ("stopped", "")
    assert ': the fault "loss" hit' in answer(result).details[0]
    assert any("only 2 of 4 votes are left" in each for each in result.warnings)


def test_a_longer_run_is_not_advised_for_a_chain_without_a_quorum():
    paced = {"protocol": "pbft", "parameters": {"block_interval_ms": 5000}}
    assert any("too short" in each for each in run(consensus=paced, duration_s=0.05).warnings)
    assert not run(crash([1, 2], 0), consensus=paced, duration_s=0.05).warnings


@pytest.mark.validate
@pytest.mark.parametrize("kind", ["tcp", "quic"])
@pytest.mark.parametrize(("uplink_mbps", "is_named"), [(10, False), (1000, True)])
def test_cold_connections_are_blamed_only_if_warm_ones_are_faster(kind, uplink_mbps, is_named):
    def run_with(**transport):
        tuned = {"restart_after_idle": False} if kind == "tcp" else {}
        tables = {"network": FIXED | {"delay_ms": 40, "transport": {"kind": kind, **tuned, **transport}}}
        tables["committee"] = [{"on": "laboratory", "count": 7, "uplink_mbps": uplink_mbps}]
        tables["consensus"] = {"protocol": "tendermint", "delta_ms": 20_000, "parameters": {"block_interval_ms": 15e3}}
        return run(duration_s=60, workload={"block_bytes": 1_000_000, "transaction_bytes": 50_000}, **tables)

    cold, warm = run_with(), run_with(warm=True)
    gain = cold.consensus.finality_ms.p50 / warm.consensus.finality_ms.p50
    assert gain > 1.4 if is_named else gain < 1.1
    assert any(each.kind == "cold_connections" for each in cold.caveats) == is_named


@pytest.mark.validate
def test_a_leader_that_gets_no_transactions_is_idle_and_the_warning_says_why():
    tables = {"client": [{"at": "lab/1", "to": "replica/1", "transactions_per_s": 10}], "workload": {"share": "none"}}
    quiet = {"protocol": "raft", "delta_ms": 100, "first_leader": 1, "parameters": {"propose_empty": False}}
    result = run(n=3, consensus=quiet, duration_s=3, network=FIXED | {"delay_ms": 0.25}, **tables)
    assert (result.outcome.kind, result.workload.final) == ("healthy", 0)
    (warning,) = result.warnings
    assert 'with workload.share = "all" they would be passed on to the leaders' in warning


def run_plan(folder, contacts, consensus, duration_s=30):
    plan = folder / "plan.txt"
    ranges = ["a range +0 +1000 1 2 1", "a range +0 +1000 1 7 1", "a range +0 +1000 2 7 1"]
    plan.write_text("\n".join([*(f"a contact {each} 100000" for each in contacts), *ranges]))
    return run(n=2, network={"model": "contacts", "file": str(plan)}, consensus=consensus, duration_s=duration_s)


RAFT = {"protocol": "raft", "delta_ms": 2000, "parameters": {"block_interval_ms": 2000}}
ONE_WAY = ["+5 +15 7 1", "+18 +28 7 2"]


@pytest.mark.parametrize(
    ("contacts", "kind"),
    [(ONE_WAY, "stopped"), (["+0 +12 1 2", "+0 +12 2 1"], "stopped"), (["+50 +90 1 2", "+50 +90 2 1"], "undecided")],
    ids=["one way", "no more contacts", "later contacts"],
)
def test_no_run_is_long_enough_where_no_message_can_arrive(tmp_path, contacts, kind):
    result = run_plan(tmp_path, contacts, RAFT, duration_s=40)
    assert result.outcome.kind == kind
    assert result.outcome.detail.startswith("a lack of routes") == (kind == "stopped")
    assert ("too short to tell" in answer(result).text) == (kind == "undecided")
    assert "was 0 ms" not in answer(result).text


IRIDIUM = {"constellation": "iridium", "committee": [{"on": "orbit", "count": 4}], "network": {}, "workload": {}}
IRIDIUM["consensus"] = {"protocol": "pbft", "parameters": {"block_interval_ms": 1000}}


@pytest.mark.validate
def test_a_lost_client_has_one_warning_with_the_cause_and_the_remedy():
    result = run(client=[{"at": "gs/lagos", "transactions_per_s": 5}], duration_s=5, **IRIDIUM)
    (warning,) = result.warnings
    assert "of client[0] at gs/lagos reached no replica: it had no route; at 0 s, no satellite is above" in warning
    assert warning.endswith("with network.gsl_max_range_km=2500, a satellite is always in view")


@pytest.mark.validate
@pytest.mark.parametrize("target", ["gs/nairobi", "sat/s1/03/03"])
def test_a_brief_outage_is_not_blamed_for_a_clients_gap_in_coverage(target):
    outage = {"kind": "outage", "target": target, "window_s": [1, 1.01]}
    result = run(outage, client=[{"at": "gs/nairobi", "transactions_per_s": 5}], duration_s=20, **IRIDIUM)
    (warning,) = (each for each in result.warnings if "no satellite" in each)
    assert "reached no replica: it had no route; at 15 s, no satellite" in warning
