"""The search for a run's limit: when it runs, what it costs, and how the answer and the page give it."""

import sys
from copy import replace
from functools import cache
from types import SimpleNamespace

import numpy as np
import pytest

from quorbit import Result, load_scenario, simulate
from quorbit.cli import main
from quorbit.diagnosis.compared_times import PROPAGATION_TO_90
from quorbit.measure.block_log import NOT_YET
from quorbit.report.answer.compose import answer, other_warnings
from quorbit.report.page.run_page import report_page
from quorbit.report.page.time_bars import finality_bar, propagation_bar
from quorbit.scenario.assumptions.limits import as_settings, find_lifts
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.load import changed_scenario
from quorbit.virtual.reruns import lifted_reruns, search_budget
from quorbit.virtual.reruns.cross_check import with_cross_check
from quorbit.virtual.reruns.first_blocks import block_times_ns, rerun_blocks
from quorbit.virtual.reruns.limit_search import search_limit
from tests.ideal import make_scenario

slow = pytest.mark.validate
BASE = {
    "duration_blocks": 12,
    "ground_stations": ["London", "New York", "Tokyo", "Sydney"],
    "committee": [{"on": "terrestrial"}],
    "consensus": {"protocol": "pbft"},
    "network": {"model": "full"},
    "compute": {"signatures": "modelled"},
}
TUNED = "network.transport.restart_after_idle=false"
LARGE = "workload.block_bytes=200000"
NARROW = "committee.0.uplink_mbps=4"
SHORT_DELTA = "consensus.delta_ms=500"
MINERS = ("consensus.protocol=longest_chain", "consensus.parameters.block_interval_s=30", "duration_blocks=20")
OVERLOAD = (NARROW, "duration_s=30", "workload.transaction_bytes=1000", SHORT_DELTA)
CASES = {
    "uplinks": (LARGE, NARROW, TUNED),
    "link_rates": (LARGE, "network.terrestrial_rate_gbps=0.001", TUNED),
    "loss": ("workload.block_bytes=100000", "network.loss=0.03", "consensus.delta_ms=5000"),
    "processors": ("workload.block_bytes=1000", "compute.verify_us=200000"),
    "slow_start": (LARGE, "consensus.protocol=hotstuff"),
    "relaying": ("workload.block_bytes=1000", "network.dissemination=gossip", "network.gossip.push=0"),
    "pacing": (
        "workload.block_bytes=1000",
        "consensus.protocol=jolteon",
        "consensus.parameters.block_interval_ms=1000",
    ),
}


@cache
def plain(*settings):
    return simulate(make_scenario(BASE, settings))


@cache
def checked(*settings):
    return with_cross_check(plain(*settings), forced=False)


@pytest.fixture
def reruns(monkeypatch):
    """The reruns that searches make."""
    made = []

    def keeping(*arguments):
        made.append(rerun_blocks(*arguments))
        return made[-1]

    monkeypatch.setattr(lifted_reruns, "rerun_blocks", keeping)
    return made


def test_a_limit_has_the_keys_of_its_roles_that_can_act():
    settings = ["committee.0.uplink_mbps=[1,2,3,4]", "committee.0.compute.execute_us=5", "network.transport.kind=quic"]
    scenario = make_scenario(BASE, settings)
    lifts = find_lifts(scenario, load_scenario_protocol(scenario))
    assert {name: set(as_settings(scenario, changes)) for name, changes in lifts.items()} == {
        "uplinks": {"committee.0.uplink_mbps=inf"},
        "link_rates": {"network.terrestrial_rate_gbps=inf"},
        "processors": {"committee.0.compute.execute_us=0", "compute.sign_us=0", "compute.verify_us=0"},
    }


def test_a_run_near_its_bound_is_not_searched():
    assert search_limit(plain("workload.block_bytes=1000"), forced=True) is None


@slow
@pytest.mark.parametrize("name", CASES)
def test_the_answer_has_one_line_on_the_limit_and_the_bar_agrees(name):
    result = checked(*CASES[name])
    (line,) = answer(result).others
    assert result.limit.names == (name,)
    assert line.text.startswith("The limit is ")
    assert line.option == f"--set {' '.join(result.limit.settings)}"
    assert list(result.limit.tried_ms)[:2] == ["none", name], "the likeliest limit is tried first"
    assert not any("slow start" in each for each in other_warnings(result))
    parts = {part["name"]: part["ms"] for part in finality_bar(result)}
    assert parts[name] > 0.8 * (sum(parts.values()) - parts["light"])
    assert not {each["name"] for each in finality_bar(plain(*CASES[name]))} & set(CASES), "only a search names a limit"


@slow
def test_the_search_adds_one_key_which_is_stored(tmp_path):
    before, after = plain(*CASES["uplinks"]), checked(*CASES["uplinks"])
    assert replace(after, limit=None).to_dict() == before.to_dict()
    after.write(tmp_path)
    assert answer(Result.read(tmp_path)) == answer(after)


@slow
def test_miners_get_a_line_and_a_bar_for_propagation(tmp_path):
    result = checked(*MINERS, *CASES["uplinks"])
    assert "with unlimited uplinks, median propagation time to 90 %" in answer(result).text
    parts = {part["name"]: part["ms"] for part in propagation_bar(result)}
    assert sum(parts.values()) == pytest.approx(result.propagation.t90_ms.p50)
    assert parts["uplinks"] == pytest.approx(3 * 200_000 * 8 / 4e3, rel=0.1)
    assert parts["routes"] == result.limit.estimate_ms
    assert "uplinks</dt>" in report_page(result, tmp_path)
    assert not propagation_bar(plain(*MINERS, *CASES["uplinks"]))


@slow
def test_two_limits_that_hide_each_other_are_named_together():
    result = checked(*CASES["uplinks"], "network.terrestrial_rate_gbps=0.00133")
    assert set(result.limit.names) == {"uplinks", "link_rates"}
    assert " together with " in answer(result).text
    (part,) = (each for each in finality_bar(result) if each["name"] in CASES)
    assert set(part["called"].split(" and ")) == {"uplinks", "link rates"}


@slow
@pytest.mark.parametrize("window_s", ["[0]", "[5]", "[2,17]"])
def test_what_a_fault_costs_is_not_put_down_to_a_limit(window_s):
    fault = f'fault=[{{kind="slow",target="all",delay_ms=300,window_s={window_s}}}]'
    result = checked("duration_s=20", "workload.block_bytes=20000", "committee.0.uplink_mbps=6", TUNED, fault)
    assert result.limit is None or result.limit.names == ("faults",)
    assert result.running.finality_ms.max > 1000


@slow
@pytest.mark.cross_check
def test_under_an_overload_the_limit_comes_before_the_advice_on_timeouts(tmp_path, capsys, monkeypatch):
    (tmp_path / "a.toml").write_text(make_scenario(BASE, OVERLOAD).toml())
    monkeypatch.setattr("sys.stderr", sys.stdout)
    assert main(["run", str(tmp_path / "a.toml"), "--out", str(tmp_path / "run")]) == 0
    text = capsys.readouterr().out
    assert text.index("The limit is the hosts' uplinks") < text.index("timeout") < text.index("--set consensus.delta")


@slow
def test_a_chain_whose_blocks_outlast_all_timeouts_gets_its_limit():
    settings = "consensus.protocol=simplex", "duration_s=30", "committee.0.uplink_mbps=1"
    result = checked(*settings, LARGE, TUNED, SHORT_DELTA)
    assert result.running.finality_ms is None
    assert "The limit is the hosts' uplinks" in answer(result).text
    whole = simulate(changed_scenario(result.scenario, result.limit.settings))
    assert whole.running.finality_ms.p50 == pytest.approx(result.limit.estimate_ms, rel=0.2)


@slow
def test_uplinks_from_a_file_of_stations_are_named_without_an_option(tmp_path):
    rows = "".join(f"site{number},0,{40 * number},4\n" for number in range(4))
    (tmp_path / "sites.csv").write_text(f"name,latitude_deg,longitude_deg,uplink_mbps\n{rows}")
    scenario = make_scenario(BASE | {"ground_stations": "sites.csv"}, [LARGE, TUNED], folder=tmp_path)
    search = simulate(scenario, cross_check=True).limit
    assert (search.names, search.settings) == (("uplinks",), [])


@slow
def test_a_search_that_costs_far_more_than_its_run_is_skipped_unless_it_is_forced(monkeypatch):
    monkeypatch.setattr(search_budget, "FEW_SECONDS", 0)
    monkeypatch.setattr(search_budget, "_cost_of_run", lambda *_: 1)
    result = plain(*CASES["uplinks"])
    search = search_limit(result, forced=False)
    assert not search.tried_ms
    assert "--cross-check" in search.skipped
    assert search_limit(result, forced=True).names == ("uplinks",)


@slow
def test_the_search_after_a_thousand_mined_blocks_costs_a_small_share_of_them(reruns):
    """The run has an engine that is ten times as fast as that of its reruns."""
    result = simulate(load_scenario("internet_gossip", ["duration_s=600000", "network.validation_us=300000"]))
    search = search_limit(result, forced=False)
    assert (result.engine.is_batched, search.names) == (True, ("processors",))
    assert 0 < 10 * sum(run.machine.clock.delivered for run in reruns) < 0.15 * result.engine.deliveries
    whole = simulate(changed_scenario(result.scenario, [*search.settings, "duration_blocks=100"]))
    assert whole.propagation.t90_ms.p50 == pytest.approx(search.estimate_ms, rel=0.2)


@pytest.mark.parametrize("kind", ["tcp", "quic"])
def test_the_search_is_skipped_if_a_rerun_would_have_to_send_huge_blocks(kind, reruns):
    """The run is cheap, since its uplinks let little through. Without them, one event would compute all windows."""
    tables = {
        "duration_s": 10,
        "consensus": {"delta_ms": 500},
        "committee": [{"on": "laboratory", "count": 4, "uplink_mbps": 10}],
        "network": {"model": "fixed", "delay_ms": 40, "transport": {"kind": kind}},
        "workload": {"block_bytes": 10**11, "transaction_bytes": 10**9},
        "compute": {"signatures": "modelled"},
    }
    search = search_limit(simulate(make_scenario(tables)), forced=False)
    assert not reruns
    assert "--cross-check" in search.skipped


@slow
def test_a_faster_rerun_ends_at_the_blocks_of_its_baseline(monkeypatch, reruns):
    monkeypatch.setattr("quorbit.virtual.reruns.first_blocks.EVENTS_PER_CHECK", 10)
    search = search_limit(plain(*CASES["uplinks"]), forced=False)
    blocks = [len(run.block_log.blocks) for run in reruns]
    assert search.names == ("uplinks",)
    assert blocks[1] <= blocks[0] + 1 < search_budget.MOST_ROUNDS


@slow
def test_a_rerun_that_fails_does_not_lose_the_run(monkeypatch):
    monkeypatch.setattr(lifted_reruns, "rerun_blocks", lambda *_: 1 / 0)
    result = with_cross_check(plain(*CASES["uplinks"]), forced=False)
    assert result.ok
    assert "ZeroDivisionError" in result.limit.skipped


def assert_named(name, *settings):
    result = checked(*settings)
    assert result.limit.names == (name,)
    whole = simulate(changed_scenario(result.scenario, result.limit.settings))
    assert whole.running.finality_ms.p50 == pytest.approx(result.limit.estimate_ms, rel=0.15)


@slow
@pytest.mark.parametrize("hit", ["", ",share=1"])
def test_a_lasting_fault_outweighs_a_smaller_limit(hit):
    fault = f'fault=[{{kind="slow",target="all",delay_ms=200{hit}}}]'
    assert_named("faults", "workload.block_bytes=1000", "compute.verify_us=80000", fault)


@slow
def test_slow_hosts_that_lead_late_are_found(monkeypatch):
    monkeypatch.setattr(search_budget, "MOST_ROUNDS", 4)
    groups = 'committee=[{on="laboratory",count=8},{on="laboratory",count=12,uplink_mbps=2}]'
    network = 'network={model="fixed",delay_ms=20,transport={kind="tcp",warm=true}}'
    others = ("consensus.protocol=jolteon", "workload.block_bytes=10000", "compute.verify_us=2000")
    assert_named("uplinks", "ground_stations=[]", groups, network, *others)


@slow
def test_the_estimate_may_be_below_the_bound_of_a_dag_which_loss_raises():
    assert_named("loss", *CASES["loss"], "consensus.protocol=mysticeti")


@slow
def test_delays_that_change_get_no_estimate(tmp_path):
    rows = (f"{a},{b},{at_s},{ms}\n" for a in range(4) for b in range(a) for at_s, ms in ((0, 200), (5, 20)))
    (tmp_path / "delays.csv").write_text(f"source,target,at_s,rtt_ms\n{''.join(rows)}")
    tables = {
        "duration_s": 20,
        "network": {"model": "matrix", "file": "delays.csv"},
        "committee": [{"on": "laboratory", "count": 4}],
        "compute": {"signatures": "modelled", "verify_us": 40_000},
    }
    assert "delays change" in simulate(make_scenario(tables, folder=tmp_path), cross_check=True).limit.skipped


@slow
@pytest.mark.parametrize("window_s", ["[25]", "[0,35]"])
def test_a_fault_that_covers_most_of_the_time_but_few_blocks_is_no_limit(window_s):
    fault = f'fault=[{{kind="slow",target="all",delay_ms=110,window_s={window_s}}}]'
    assert_named("processors", "duration_s=60", "workload.block_bytes=1000", "compute.verify_us=60000", fault)


@slow
def test_a_repeating_fault_that_most_blocks_meet_is_the_limit():
    fault = 'fault=[{kind="slow",target="all",delay_ms=200,window_s=[8,17.8],every_s=10}]'
    settings = ("duration_s=60", "workload.block_bytes=1000", fault)
    assert_named("faults", *settings)
    assert [each.claim.stance for each in answer(checked(*settings)).others if each.claim.subjects] == ["blames"]


@slow
@pytest.mark.parametrize(
    ("protocol", "fault"),
    [
        ("pbft", 'kind="slow",delay_ms=1'),
        ("pbft", 'kind="loss",rate=0.01,window_s=[1,3]'),
        ("simplex", 'kind="slow",delay_ms=30'),
        ("simplex", 'kind="partition",window_s=[20,22]'),
    ],
)
def test_a_harmless_fault_is_not_blamed_for_an_overload(protocol, fault):
    settings = (*OVERLOAD, TUNED, f"consensus.protocol={protocol}", f'fault=[{{target="replica/1",{fault}}}]')
    assert_named("uplinks", *settings)
    found = answer(checked(*settings))
    claims = [each.claim for each in (found.first, *found.others) if 0 in each.claim.subjects]
    blamed_for = {each.metric for each in claims if each.stance == "blames"}
    assert claims
    assert blamed_for <= ({"running.finality_ms.p50"} if "delay_ms=30" in fault else set())


@slow
@pytest.mark.parametrize("begin_s", [5, 45])
def test_a_limit_is_not_blamed_for_a_stop_by_a_fault(begin_s):
    fault = f'fault=[{{kind="slow",target="all",delay_ms=90000,window_s=[{begin_s}]}}]'
    result = checked("duration_s=88", *CASES["uplinks"], fault)
    assert not result.limit.names
    assert 'the fault "slow"' in answer(result).text


@slow
def test_the_limit_follows_the_timeouts_that_it_explains():
    found = answer(checked(*OVERLOAD, "consensus.protocol=hotstuff"))
    assert "views timed out" in found.headline
    assert found.details[0].startswith("The limit is the hosts' uplinks")


@slow
def test_the_reruns_begin_with_the_leader_that_an_early_crash_brought():
    fault = 'fault=[{kind="crash",target="replica/0",window_s=[2,8]}]'
    assert_named("uplinks", "duration_s=60", LARGE, "committee.0.uplink_mbps=[1000,4,4,4]", TUNED, fault)


@slow
def test_a_harmless_fault_does_not_hide_the_limit_of_an_undecided_run():
    fault = 'fault=[{kind="slow",target="replica/1",delay_ms=1}]'
    settings = (*OVERLOAD, "consensus.protocol=simplex", "duration_s=8", TUNED, fault)
    assert checked(*settings).outcome.kind == "undecided"
    assert_named("uplinks", *settings)


@slow
@pytest.mark.parametrize(("end_s", "is_named"), [(3.6, False), (60, True)])
def test_a_fault_that_begins_within_a_stall_is_named_if_it_prolongs_it(end_s, is_named):
    cities = 'ground_stations=["Paris","Chicago","Singapore","Madrid","Mumbai","Toronto","Seoul"]'
    uplinks = "committee.0.uplink_mbps=[500,500,500,2,2,500,500]"
    fault = f'fault=[{{kind="partition",target=["replica/0","replica/1","replica/2"],window_s=[3.5,{end_s}]}}]'
    result = checked("duration_s=90", "consensus.protocol=simplex", cities, uplinks, LARGE, TUNED, fault)
    assert ("a partition" in answer(result).text) == is_named


def test_a_block_that_has_reached_nobody_has_no_propagation_time():
    """Otherwise direct broadcasts over a narrow uplink, which outlast a rerun, would seem to take 0 ms."""
    log = SimpleNamespace(n=3, proposed_ns=np.array([5]), held_ns=np.array([[5, NOT_YET, NOT_YET]]))
    assert not len(block_times_ns(log, PROPAGATION_TO_90))
    log.held_ns[0, 1:] = 7, 9
    assert block_times_ns(log, PROPAGATION_TO_90).tolist() == [4]
