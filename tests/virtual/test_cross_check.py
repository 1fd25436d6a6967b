"""The cross-check of a run and of a study: what it measures, says, stores and leaves alone."""

import json
import math
import re
import shlex
from functools import cache
from pathlib import Path
from unittest.mock import Mock

import msgspec
import numpy as np
import pytest
import tomli_w
from markupsafe import Markup

from quorbit import Result, load_scenario, load_study, make_scenario, run_study, simulate
from quorbit.cli import main
from quorbit.diagnosis.caveats import QUEUED_COPIES
from quorbit.diagnosis.compared_times import PROPAGATION_TO_90, CrossCheck, Rerun, ScaledLoss, ScaledTime
from quorbit.diagnosis.limit_search import LimitSearch
from quorbit.measure.result_structs import flat_numbers
from quorbit.report.answer.compose import answer
from quorbit.report.page.run_page import report_page
from quorbit.study.metrics.defaults import FINALITY
from quorbit.study.plan import plan_study
from quorbit.study.runs.checked_runs import check_variants
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.row import Row
from quorbit.virtual.reruns import cross_check, cross_check_plan, first_blocks, lifted_reruns, search_budget
from quorbit.virtual.reruns.cross_check import with_cross_check
from quorbit.virtual.reruns.cross_check_plan import restarts_often
from quorbit.virtual.reruns.shared_reruns import with_estimate_of
from tests.laboratory import constant, run_matrix

pytestmark = [pytest.mark.validate, pytest.mark.cross_check]

SHELL = {"planes": 10, "satellites_per_plane": 12, "altitude_km": 1400, "inclination_deg": 55}
SIMPLEX = {
    "duration_s": 2,
    "consensus": {"protocol": "simplex", "delta_ms": 150},
    "shell": [SHELL],
    "committee": [{"on": "s1", "count": 4}],
    "workload": {"block_bytes": 200_000},
}
MINERS = SIMPLEX | {
    "duration_s": 12_000,
    "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 600}},
    "network": {"update_interval_s": 2000, "reconfiguration_interval_s": 2000},
}
ON_STATIONS = SIMPLEX | {
    "consensus": {"protocol": "pbft"},
    "shell": [SHELL | {"altitude_km": 8000}],
    "network": {"isl_max_range_km": 20_000},
    "ground_stations": ["London", "New York", "Tokyo", "Sydney"],
    "committee": [{"on": "ground"}],
    "workload": {"block_bytes": 1000},
    "duration_s": 5,
}
SLOW_START = ["workload.block_bytes=500000", "committee.0.count=7", "consensus.protocol=tendermint"]
SLOW_REPLICA = 'fault=[{kind="slow", target="replica/3", delay_ms=1}]'
TCP = ["network.transport.kind=tcp", "network.transport.warm=true"]


def checked(tables, *settings):
    return with_cross_check(simulate(make_scenario(tables, settings)), forced=False)


def kinds(result):
    return [each.kind for each in result.caveats]


@pytest.fixture
def command(tmp_path, monkeypatch, capsys):
    """Run a command on a scenario, and return its exit code, its output in one line, and its warnings."""
    monkeypatch.chdir(tmp_path)

    def run(name, tables, *words):
        Path("own.toml").write_text(tomli_w.dumps(tables))
        code = main([name, "own.toml", *words])
        out, err = capsys.readouterr()
        return code, out, [line for line in err.splitlines() if line.startswith("warning")]

    return run


def test_the_printed_option_leads_to_the_figure_in_one_step(command):
    slow = ("--set", *SLOW_START)
    code, out, warnings = command("run", SIMPLEX, *slow, "--out", "first")
    assert (code, warnings) == (0, [])
    assert "no TCP or queues. With Linux's TCP and queues, median finality would be about" in " ".join(out.split())
    (option,) = (line.partition(": ")[2] for line in out.splitlines() if line.startswith("  To run that"))
    assert "consensus.delta_ms=600" in option
    code, out, warnings = command("run", SIMPLEX, *slow, *shlex.split(option), "--out", "full")
    first, full = Result.read("first"), Result.read("full")
    assert (code, warnings, full.cross_check.full, full.consensus.view_changes) == (0, [], None, 0)
    assert full.consensus.committed_blocks >= 12
    assert first.cross_check.full.block.estimate_ms == pytest.approx(full.running.finality_ms.p50, rel=0.15)
    assert option in Markup(report_page(first, Path("first"))).striptags()


def test_a_measured_caveat_replaces_the_guess_and_the_metrics_stay():
    scenario = make_scenario(MINERS)
    plain, result = simulate(scenario), simulate(scenario, cross_check=True)
    assert plain.cross_check is None
    assert kinds(plain) == kinds(result) == ["no_transport"]
    assert result.warnings == [result.caveats[0].warning] != plain.warnings
    assert (result.digest, result.consensus) == (plain.digest, plain.consensus)
    # Each miner is idle for long, so a block of 200 kB takes four round trips of slow start, less half of one.
    assert result.cross_check.full.block.ratio == pytest.approx(7, rel=0.1)
    assert result.cross_check.tuned.block.ratio == pytest.approx(1, rel=0.1)
    assert result.cross_check.full.mean_delay_ratio == pytest.approx(7, rel=0.1)
    estimate = result.cross_check.full.block.estimate
    assert f"to 90 % of the replicas would be about {estimate} instead of " in answer(result).details[-1]


def test_forks_are_judged_also_by_the_blocks_of_a_slow_minority():
    """Two of six miners have slow uplinks. Queues there change the mean delay, but not that of the median block."""
    tables = MINERS | {
        "ground_stations": ["London", "Tokyo"],
        "committee": [{"on": "s1", "count": 4}, {"on": "ground"}],
        "duration_s": 120_000,
    }
    tuned = (*TCP, "network.transport.restart_after_idle=false")
    slow = ("network.gsl_rate_mbps.up=2", "network.gsl_max_range_km=4000", "network.gsl_policy=best")
    result, whole = checked(tables, *slow), simulate(make_scenario(tables, [*slow, *tuned, "network.model=links"]))
    rerun, true = result.cross_check.tuned, whole.propagation.mean_weighted_ms / result.propagation.mean_weighted_ms
    assert not rerun.block.moves
    assert rerun.moves
    assert rerun.mean_delay_ratio == pytest.approx(true, rel=0.25)


def one_small_miner(rate_mbps):
    """Return a scenario in which a station has a hundredth of the power, and so none of the first blocks."""
    return MINERS | {
        "shell": ON_STATIONS["shell"],
        "ground_stations": ["London"],
        "committee": [{"on": "s1", "count": 5, "weight": 20}, {"on": "ground", "name": "small"}],
        "network": {
            **dict.fromkeys(("update_interval_s", "reconfiguration_interval_s"), float("inf")),
            "isl_max_range_km": 20_000,
            "gsl_policy": "best",
            "gsl_rate_mbps": {"up": rate_mbps, "down": 1000},
        },
        "workload": {"block_bytes": 5_000},
    }


@pytest.mark.parametrize(("rate_mbps", "moves"), [(0.05, True), (1000, False)])
def test_a_small_table_is_judged_by_its_own_loss(rate_mbps, moves):
    tables = one_small_miner(rate_mbps)
    result, whole = checked(tables), simulate(make_scenario(tables, ["network.model=links", *TCP]))
    before, after = (each.consensus.by_committee["small"].stale_rate.predicted for each in (result, whole))
    rerun = result.cross_check.full
    assert (rerun.moves_delays, rerun.moves, after > 2 * before) == (False, moves, moves)
    (small,) = (each for each in rerun.losses if each.table == "small")
    assert (small.ratio, small.estimate) == pytest.approx((after / before, after), rel=0.2)
    assert ('queues, host group "small" would lose about' in " ".join(answer(result).details)) == moves


def test_the_first_table_has_the_largest_change_in_points_and_not_the_largest_factor():
    """Slow start multiplies most delays by seven. The station's blocks already wait for its uplink."""
    rerun = checked(one_small_miner(1), "workload.block_bytes=200000").cross_check.full
    assert rerun.losses[0].table == "small"
    assert 2 < rerun.losses[0].ratio < rerun.mean_delay_ratio / 1.5


def with_losses(*losses, mean_delay_ratio=1.0):
    """Return the details of an answer whose cross-check found these (table, ratio, estimate)."""
    block = ScaledTime(metric=PROPAGATION_TO_90, ratio=1, estimate_ms=100)
    found = [ScaledLoss(table=table, ratio=ratio, estimate=estimate) for table, ratio, estimate in losses]
    rerun = Rerun(name="queues", settings=[], blocks=6, block=block, mean_delay_ratio=mean_delay_ratio, losses=found)
    return answer(msgspec.structs.replace(two_small_miners(), cross_check=CrossCheck(full=rerun))).details


@cache
def two_small_miners():
    tables = one_small_miner(1)
    tables["committee"].append({"on": "s1", "count": 1, "select": "random", "name": "other"})
    return simulate(make_scenario(tables))


def test_a_small_loss_that_multiplies_is_named_beside_a_large_one_that_stays():
    *_, loss = with_losses(("small", 1.1, 0.011), ("other", 4, 0.0008))
    assert loss.endswith('With queues, host group "other" would lose about 0.08 % of its blocks instead of 0.02 %.')


def test_a_loss_beyond_the_range_of_the_formula_gets_no_figure():
    assert with_losses(("small", 3, 0.18))[-1].endswith("would lose over 10 % of its blocks instead of 6 %.")


def test_only_three_changed_losses_are_given():
    *_, third, rest = with_losses(*((name, 2, 0.02) for name in "abcde"))
    assert third == 'With queues, host group "c" would lose about 2 % of its blocks instead of 1 %.'
    assert rest == "With queues, the losses of 2 other host groups would change too."


def test_a_mean_delay_that_the_median_hides_is_given():
    assert with_losses(mean_delay_ratio=5)[-1].endswith("on which forks depend, would be about 5 times as long.")


def test_a_loss_that_stays_is_not_mentioned():
    """A few blocks cannot show that nothing changes."""
    assert "With queues, host group" not in " ".join(with_losses(("small", 1, 0.02), mean_delay_ratio=5))


@pytest.mark.parametrize("slow", [0, 1])
def test_a_table_s_one_slow_station_counts_with_its_own_power(slow):
    """Three samples in proportion to the power would come from the stations 0, 2 and 4."""
    stations = [{"name": f"g{number}", "latitude_deg": 51, "longitude_deg": number} for number in range(5)]
    stations[slow]["gsl_rate_mbps"] = {"up": 0.05}
    tables = one_small_miner(1000) | {"ground_stations": [], "ground_station": stations}
    tables["committee"][1] |= {"count": 5, "weight": 0.2}
    result, whole = checked(tables), simulate(make_scenario(tables, ["network.model=links", *TCP]))
    small = result.cross_check.full.moved_losses[0]
    assert small.estimate == pytest.approx(whole.consensus.by_committee["small"].stale_rate.predicted, rel=0.2)


def test_a_lost_sample_block_is_reported(monkeypatch):
    monkeypatch.setattr(cross_check, "sample_stale_rates", lambda *_: {})
    check = checked(one_small_miner(1000)).cross_check
    assert not check.full.losses
    assert "the sample blocks gave no stale rates" in check.skipped


def test_tables_are_not_compared_under_a_fault():
    slow = {"fault": [{"kind": "slow", "target": "replica/0", "delay_ms": 10}]}
    result = simulate(make_scenario(one_small_miner(1)))
    numbers = dict(flat_numbers(result.to_dict()))
    assert cross_check_plan.plan_cross_check(result.scenario, numbers, 1e9).compares_tables
    assert not cross_check_plan.plan_cross_check(make_scenario(one_small_miner(1) | slow), numbers, 1e9).compares_tables


@pytest.mark.parametrize("slow_ns", [[], [150e6] * 3])
def test_a_slow_minority_does_not_move_the_estimate_of_the_median(slow_ns):
    """The slow blocks are half of the sample, and suffer most. A median of all six would lie between the groups."""
    reruns = cross_check._Reruns.__new__(cross_check._Reruns)
    reruns._plan = cross_check_plan.CrossCheckPlan(block_metric="time", numbers={"time": 95})
    reruns._own = cross_check._Sample((), None, np.array([90e6] * 3 + slow_ns))
    other = cross_check._Sample((), None, np.array([99e6] * 3 + [3.5 * each for each in slow_ns]))
    assert reruns._median_ratio(other) == pytest.approx(1.1)


def test_a_run_with_queues_is_not_called_ideal():
    assert answer(checked(MINERS, "network.model=links")).details[-1].startswith("This run has no TCP. With ")


@pytest.mark.parametrize(("loss", "lack"), [(0.1, "This run loses messages"), (1e-9, "This run has no TCP")])
def test_a_network_that_loses_messages_is_not_called_ideal(loss, lack):
    block = ScaledTime(metric="running.finality_ms.p50", ratio=0.5, estimate_ms=15)
    check = CrossCheck(adds_transport=True, full=Rerun(name="TCP", settings=[], blocks=6, block=block))
    lossy = run_matrix("pbft", constant(4, 10), 0.1, network={"model": "fixed", "delay_ms": 10, "loss": loss})
    assert answer(msgspec.structs.replace(lossy, cross_check=check)).details[-1].startswith(lack)


@pytest.mark.parametrize(("ratio", "end"), [(1.02, ", unless TCP is tuned."), (1.2, " (about 36 ms with tuned TCP).")])
def test_tuned_tcp_gets_a_figure_only_if_that_differs_from_the_runs(ratio, end):
    times = (ScaledTime(metric="running.finality_ms.p50", ratio=each, estimate_ms=30 * each) for each in (3, ratio))
    full, tuned = (Rerun(name="TCP", settings=[], blocks=6, block=each) for each in times)
    check = CrossCheck(adds_transport=True, full=full, tuned=tuned)
    result = msgspec.structs.replace(run_matrix("pbft", constant(4, 10), 0.1), cross_check=check)
    assert answer(result).details[-1].endswith(f"about 90 ms instead of 30 ms{end}")


def test_an_estimate_is_the_last_line_and_the_same_under_any_headline():
    block = ScaledTime(metric="running.finality_ms.p50", ratio=3, estimate_ms=90)
    check = CrossCheck(full=Rerun(name="TCP", settings=["network.model=full"], blocks=6, block=block))
    result = msgspec.structs.replace(run_matrix("pbft", constant(4, 10), 0.1), cross_check=check)
    estimate = (
        "\n- This run has no queues at links. With TCP, median finality would be about 90 ms instead of 30 ms."
        "\n  To run that: --set network.model=full"
    )
    assert answer(result).text.endswith(estimate)
    stopped = msgspec.structs.replace(result.outcome, kind="stopped", detail="two replicas are down")
    found = answer(msgspec.structs.replace(result, outcome=stopped))
    assert found.text == f"The chain never started: two replicas are down.{estimate}"


def test_nothing_is_said_if_nothing_moves(command):
    steady = SIMPLEX | {"consensus": {"protocol": "pbft"}, "workload": {"block_bytes": 20_000}}
    _, guessed, (warning,) = command("run", steady, "--no-cross-check")
    assert "no transport" in warning
    assert command("run", steady)[1:] == (guessed, [])
    verbose = " ".join(command("run", steady, "--verbose")[1].split())
    assert "cross-check: with Linux's TCP and queues, a typical one of 12 blocks took 1.0" in verbose


def test_an_own_transport_is_kept_and_only_queues_are_added():
    tuned = (*TCP, "network.transport.restart_after_idle=false", "network.isl_rate_gbps=0.002", "committee.0.count=8")
    result = checked(MINERS, *tuned)
    assert (result.cross_check.full.settings, result.cross_check.tuned) == (["network.model=full"], None)
    assert kinds(result) == ["overloaded_link"]
    assert "on which forks depend, would be about 0." in answer(result).text  # a satellite has four lasers


def test_one_antenna_is_tried_unless_the_user_chose():
    result = checked(ON_STATIONS)
    one = simulate(make_scenario(ON_STATIONS, result.cross_check.one_antenna.settings))
    assert result.cross_check.one_antenna.block.estimate_ms == pytest.approx(one.running.finality_ms.p50, rel=0.1)
    assert kinds(result) == ["unlimited_antennas"]
    assert answer(result).details[-1].startswith("This run assumes")
    assert checked(ON_STATIONS, "network.gsl_policy=all").cross_check.one_antenna is None


def test_the_antennas_of_clients_are_judged_by_their_transactions():
    clients = {
        "committee": SIMPLEX["committee"],
        "workload": {},
        "client": [{"at": "gs/London", "transactions_per_s": 20}],
    }
    assert checked(ON_STATIONS | clients).cross_check.one_antenna.client.metric == "running.transaction_latency_ms.p50"


def test_an_overloaded_link_is_still_named_if_blocks_do_not_cross_it():
    tables = SIMPLEX | {
        "ground_stations": ["London"],
        "follower": [{"on": "ground"}],
        "workload": {"block_bytes": 10_000},
    }
    result = checked(tables, "network.gsl_rate_mbps.down=0.1", "network.gsl_max_range_km=4000")
    assert not result.cross_check.full.moves
    assert "overloaded_link" in kinds(result)


def test_a_study_of_delta_is_not_told_to_change_it(command):
    words = ("--vary", "consensus.delta_ms=150,3000", "--repeat", "1", "--workers", "1", "--set", *SLOW_START)
    _, out, _ = command("sweep", SIMPLEX, *words)
    assert "times as high; no option suits all variants" in " ".join(out.split())
    assert "--set" not in out


def test_a_fault_in_the_first_blocks_does_not_hide_the_effect():
    slow = {"kind": "slow", "target": "all", "delay_ms": 5000, "window_s": [0, 5000]}
    plain, struck = (checked(MINERS | {"fault": faults}).cross_check.full.block for faults in ([], [slow]))
    assert struck.ratio == pytest.approx(plain.ratio, rel=0.01)


@pytest.mark.parametrize(
    "trigger",
    [
        {"during": "shadow"},
        {"during": "belt"},
        {"during": "belt", "crashes_per_day": 10},
        {"crashes_per_day": 10},
    ],
    ids=lambda trigger: "-".join(map(str, trigger.values())),
)
def test_a_brief_fault_with_a_trigger_is_left_out_of_the_rerun(trigger):
    brief = {"kind": "crash", "target": "replica/3", "window_s": [5000, 5010]} | trigger
    plain, struck = (checked(MINERS | {"fault": faults}).cross_check.full.block for faults in ([], [brief]))
    assert struck.ratio == pytest.approx(plain.ratio, rel=0.01)


def test_a_costly_check_is_not_begun_unless_it_is_forced_and_one_warning_says_so(command, monkeypatch):
    monkeypatch.setattr(cross_check_plan, "SUSPECT_EVENTS", 1000)
    with monkeypatch.context() as patch:
        patch.delattr(cross_check, "rerun_blocks")
        _, _, (warning,) = command("run", MINERS, "--set", "network.isl_rate_gbps=0.01", "--out", "run")
    assert warning.count("may be several times slower") == 1
    assert re.search("skipped, because the reruns would take about .*; --cross-check makes them anyway$", warning)
    assert kinds(Result.read("run")) == ["overloaded_link", "no_transport"]
    assert "This run has no TCP or queues." in command("run", MINERS, "--cross-check")[1]


def test_only_a_suspect_run_gets_the_larger_limit(command, monkeypatch):
    monkeypatch.setattr(cross_check_plan, "SHORT_EVENTS", 1000)
    assert checked(MINERS).cross_check.full.moves
    _, _, warnings = command("run", MINERS, "--set", "workload.block_bytes=1000", "--out", "harmless")
    assert (warnings, Result.read("harmless").cross_check.too_costly) == ([], True)


def test_a_guess_stays_if_the_tables_losses_were_not_compared():
    settings = ["committee.relays.count=0", "network.gsl_rate_mbps.up=0.25"]
    plain, slow = (load_scenario("miner_with_relay", each) for each in (settings, [*settings, SLOW_REPLICA]))
    compared, struck = (simulate(each, cross_check=True) for each in (plain, slow))
    assert (bool(compared.cross_check.full.losses), struck.cross_check.full.moves) == (True, False)
    assert (QUEUED_COPIES in [each.summary for each in compared.caveats], struck.caveats[0].summary) == (
        False,
        QUEUED_COPIES,
    )
    assert struck.warnings[-1].endswith("could not compare the host groups' losses")


def test_an_overloaded_link_is_a_part_of_the_measured_note(command):
    tables = SIMPLEX | {"consensus": {"protocol": "mysticeti", "delta_ms": 2000}, "duration_s": 6}
    _, out, warnings = command("run", tables, "--set", "network.isl_rate_gbps=0.01", "--out", "run")
    result = Result.read("run")
    assert (warnings, len(result.warnings), kinds(result)) == ([], 1, ["no_transport", "overloaded_link"])
    assert "In this run, a link carries more than its rate: sat/" in " ".join(out.split())


@pytest.mark.parametrize(("block_bytes", "found"), [(200_000, []), (2_000_000, ["no_transport"])])
def test_shreds_are_suspect_if_each_exceeds_the_initial_window(block_bytes, found):
    settings = ["network.dissemination=shreds", f"workload.block_bytes={block_bytes}", "duration_s=1"]
    assert kinds(simulate(make_scenario(SIMPLEX, settings))) == found


@pytest.mark.parametrize("error", [KeyboardInterrupt, OverflowError])
def test_an_accident_in_the_check_loses_neither_the_run_nor_its_warning(error, command, monkeypatch):
    def fail(*_):
        raise error

    monkeypatch.setattr(cross_check, "rerun_blocks", fail)
    code, _, (warning,) = command("run", MINERS, "--out", "run")
    assert (code, Result.read("run").partial) == (0, False)
    assert "may be several times slower" in warning


def test_a_rerun_that_cannot_be_measured_is_skipped(monkeypatch):
    monkeypatch.setattr(cross_check.FirstBlocks, "result", lambda *_: 1 / 0)
    assert checked(MINERS).cross_check.skipped == "measuring the rerun failed with ZeroDivisionError"


def test_a_forced_check_that_cannot_apply_says_so(command):
    laboratory = {
        "duration_s": 1,
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 50},
    }
    assert "--cross-check has no effect" in command("run", laboratory, "--cross-check")[2][0]


def test_a_dag_is_compared_over_rounds():
    rerun = checked(SIMPLEX, "consensus.protocol=mysticeti", "workload.block_bytes=1000").cross_check.full
    assert rerun.blocks >= 4 * 6


def test_a_suspect_variant_that_its_slowest_run_clears_is_checked_in_its_fastest():
    plan = plan_study(Path("smoke"), {"settings": ("duration_s=1", "workload.block_bytes=400000")})
    rows = list(run_jobs([job for number in (1, 2, 3) for job in plan.jobs(number)]))
    fastest, _, slowest = (row.repetition for row in sorted(rows, key=lambda row: row.numbers[FINALITY]))
    checked = []

    def run(jobs):
        (job,) = jobs
        checked.append(job.repetition)
        block = ScaledTime(metric=FINALITY, ratio=3 if job.repetition == fastest else 1, estimate_ms=500)
        check = CrossCheck(full=Rerun(name="TCP", settings=[], blocks=12, block=block))
        return [Row(key=job.key, variant=job.variant, repetition=job.repetition, ok=True, cross_check=check)]

    (found,) = check_variants(plan.jobs, rows, run, forced=True)[0].values()
    assert (checked, found.repetition, found.full.block.ratio) == ([slowest, fastest], fastest, 3)


def test_a_study_checks_a_cleared_variant_again_and_names_a_new_leader(command):
    """PBFT's leader keeps its connections busy, so it is checked twice. Minimmit's leaders take turns."""
    words = ("--vary", "consensus.protocol=pbft,minimmit", "--workers", "1", "--out", "study")
    tables = SIMPLEX | {"committee": [{"on": "s1", "count": 7}], "consensus": {"delta_ms": 1000}}
    tables["workload"] = {"block_bytes": 400_000}
    code, out, warnings = command("sweep", tables, *words, "--repeat", "3")
    verdict = json.loads(Path("study/study.json").read_text())["verdict"]
    assert (code, warnings) == (0, [])
    assert "PBFT may be faster than Minimmit if the network has" in verdict
    assert "may be several times slower" not in out
    assert Path("study/runs.jsonl").read_text().count('"adds_transport"') == 3
    assert len(load_study("study").runs) == 6
    option = re.search(r"add (--set .*?)\.( |$)", " ".join(out.split()))[1]
    assert "slower than PBFT" in command("sweep", tables, *words, *shlex.split(option), "--repeat", "1")[1]


def test_a_study_checks_its_slowest_repetition_and_marks_only_the_variant_that_moves(command):
    shell = {"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 55}
    tables = {"duration_s": 2, "shell": [shell], "committee": [{"on": "s1", "count": 4, "select": "stratified"}]}
    words = ("--vary", "consensus.protocol=pbft,hotstuff", "--repeat", "3", "--workers", "1", "--out", "study")
    _, out, warnings = command("sweep", tables | {"network": {"isl_rate_gbps": 1}}, *words)
    study, runs = json.loads(Path("study/study.json").read_text()), load_study("study").runs.to_pylist()
    slowest = max((run for run in runs if run["variant"] == "hotstuff"), key=lambda run: run["running.finality_ms.p50"])
    assert study["cross_checks"]["hotstuff"]["repetition"] == slowest["repetition"] != 1
    assert [(each["kind"], each["variants"]) for each in study["caveats"]] == [("no_transport", ["hotstuff"])]
    assert study["sentences"][-1].startswith("These results may be far off")
    assert "times as high (with HotStuff);" in study["caveats"][0]["text"]
    assert (warnings, " ".join(out.split()).count("network.model=full")) == ([], 1)


def test_a_study_that_cannot_check_all_variants_takes_the_most_suspect(command, monkeypatch):
    monkeypatch.setattr(cross_check_plan, "SUSPECT_EVENTS", 9000)
    words = ("--vary", "workload.block_bytes=100000,400000", "--repeat", "1", "--workers", "1", "--out", "study")
    _, out, warnings = command("sweep", MINERS, *words, "--metric", PROPAGATION_TO_90)
    study = json.loads(Path("study/study.json").read_text())
    assert [check["too_costly"] for check in study["cross_checks"].values()] == [True, False]
    assert [len(each["variants"]) for each in study["caveats"]] == [2]
    assert "; not fully checked with a block size of 100 kB (see --cross-check)" in " ".join(out.split())
    assert warnings == []


def test_run_study_checks_only_when_asked_and_warns_either_way(tmp_path):
    scenario = make_scenario(MINERS, ["network.isl_rate_gbps=0.01"])
    plain, asked = (run_study(scenario, repeat=1, out=tmp_path / str(each), cross_check=each) for each in (False, True))
    (guess,), (measured,) = plain.warnings, asked.warnings
    assert guess.startswith("There is no transport, and messages exceed TCP's initial window of 14 kB; the copies")
    assert "with Linux's TCP and queues" in measured
    assert [each.table("propagation.t50_ms.p50")["caveats"][0].as_py() for each in (plain, asked)] == [guess, measured]
    stored = json.loads((plain.folder / "study.json").read_text())["caveats"]
    assert [each["kind"] for each in stored] == ["overloaded_link", "no_transport"]


def test_a_scenario_without_satellites_has_no_check():
    assert simulate(load_scenario("fibre_pbft", ["duration_s=1"]), cross_check=True).cross_check is None


def test_a_run_that_was_stopped_early_says_why_it_has_no_check():
    stopped = simulate(make_scenario(SIMPLEX | {"duration_s": 600}), enough=lambda: True)
    assert stopped.partial
    assert with_cross_check(stopped, forced=True).cross_check.skipped == "the run was stopped early"


# Slow start after idle in a scenario's own TCP

TURNS = {
    "duration_s": 12,
    "committee": [{"on": "laboratory", "count": 4}],
    "consensus": {"protocol": "simplex", "delta_ms": 2000},
    "network": {"model": "fixed", "delay_ms": 80, "transport": {"kind": "tcp", "warm": True}},
    "workload": {"block_bytes": 500_000},
    "compute": {"signatures": "modelled"},
}
TUNED = "network.transport.restart_after_idle=false"
ONCE = ("--repeat", "1", "--workers", "1", "--out", "study")


def footnotes():
    stored = json.loads(Path("study/study.json").read_text())
    assert "slow start after idle delays" not in stored["verdict"]
    return {each["text"]: each["variants"] for each in stored["caveats"] if "slow start" in each["text"]}


@pytest.mark.parametrize("tables", [TURNS, SIMPLEX | {"network": {"model": "full"}, "duration_s": 10}])
def test_a_run_that_slow_start_decides_gives_both_figures_and_the_option(tables, command):
    slow = ("--set", "workload.block_bytes=500000", "consensus.delta_ms=2000", "consensus.protocol=tendermint")
    _, out, warnings = command("run", tables, *slow, "--out", "default")
    (option,) = re.findall(r"To run that: (.*)", out)
    assert command("run", tables, *slow, *shlex.split(option), "duration_s=2", "--out", "tuned")[2] == warnings == []
    default, tuned = Result.read("default"), Result.read("tuned")
    estimate = default.cross_check.tuned.block
    assert estimate.estimate_ms == pytest.approx(tuned.running.finality_ms.p50, rel=0.1)
    assert f"tuned connections, median finality would be about {estimate.estimate} instead of" in " ".join(out.split())
    assert (kinds(default), tuned.cross_check) == (["slow_start"], None)


@pytest.fixture
def rerun_counts(monkeypatch):
    """Count the reruns of the search for the limit, and those of the cross-check."""
    spies = Mock(wraps=cross_check.rerun_blocks), Mock(wraps=cross_check.rerun_blocks)
    monkeypatch.setattr(lifted_reruns, "rerun_blocks", spies[0])
    monkeypatch.setattr(cross_check, "rerun_blocks", spies[1])
    return lambda: tuple(each.call_count for each in spies)


WITH_CLIENT = (
    "client=[{at='lab/0',transactions_per_s=5}]",
    "workload={transaction_bytes=50000}",
    "consensus.parameters.block_interval_ms=1500",
    "duration_s=30",
)
MINED_IN_TURNS = ("consensus.protocol=longest_chain", "consensus.parameters.block_interval_s=30", "duration_s=600")


@pytest.mark.parametrize(
    "settings",
    [
        pytest.param([], id="finality"),
        pytest.param(WITH_CLIENT, id="a client"),
        pytest.param(MINED_IN_TURNS, id="miners"),
        pytest.param(["duration_s=4"], id="few blocks"),
    ],
)
def test_the_cross_check_takes_over_the_reruns_of_the_search(settings, rerun_counts):
    run = simulate(make_scenario(TURNS, settings))
    result = with_cross_check(run, forced=False)
    assert rerun_counts() == (len(result.limit.tried_ms), 0)
    tuned = result.cross_check.tuned
    assert (tuned.settings, tuned.block.estimate_ms) == (result.limit.settings, result.limit.estimate_ms)
    plan = cross_check_plan.plan_cross_check(run.scenario, dict(flat_numbers(run.to_dict())), math.inf)
    alone = cross_check.run_cross_check(run.scenario, plan).tuned
    assert [each.ratio for each in tuned.times] == pytest.approx([each.ratio for each in alone.times], rel=0.1)
    assert (tuned.mean_delay_ratio or 1) == pytest.approx(alone.mean_delay_ratio or 1, rel=0.1)


@pytest.fixture
def shortest_search(monkeypatch):
    """Give the search's reruns two blocks, as among a thousand miners."""
    monkeypatch.setattr(search_budget, "MOST_ROUNDS", search_budget.FEWEST_MINED)
    monkeypatch.setattr(first_blocks, "EVENTS_PER_CHECK", 1)


def test_two_blocks_of_the_search_serve_also_if_it_names_another_limit(shortest_search, rerun_counts):
    relayed = "network.dissemination=gossip", "network.gossip={peers=3,push=0,lazy=3}", "committee.0.count=30"
    run = simulate(make_scenario(TURNS, [*MINED_IN_TURNS, *relayed, "workload.block_bytes=80000"]))
    result = with_cross_check(run, forced=False)
    assert (result.limit.names, rerun_counts()[1], kinds(result)) == (("relaying",), 0, ["slow_start"])
    plan = cross_check_plan.plan_cross_check(run.scenario, dict(flat_numbers(run.to_dict())), math.inf)
    alone = cross_check.run_cross_check(run.scenario, plan).tuned
    assert result.cross_check.tuned.block.ratio == pytest.approx(alone.block.ratio, rel=0.1)


def test_two_blocks_of_the_search_do_not_rule_out_slow_start(shortest_search, rerun_counts):
    result = checked(TURNS, *MINED_IN_TURNS, "committee.0.uplink_mbps=3")
    assert ("slow_start" in result.limit.tried_ms, rerun_counts()[1]) == (True, 2)


def test_a_host_group_without_a_count_has_all_satellites_as_hosts():
    scenario = make_scenario(MINERS | {"committee": [{"on": "s1"}]}, TCP)
    restarts = [{"consensus.proposed_blocks": 10, "network.transport.restarted_messages": n} for n in (118, 120)]
    assert [restarts_often(scenario, numbers) for numbers in restarts] == [False, True]


@pytest.mark.parametrize(
    "settings",
    [
        pytest.param([*WITH_CLIENT, "duration_s=8"], id="few blocks for a client"),
        pytest.param(["fault.0={kind='crash', target='replica/3', window_s=[0]}", "duration_s=60"], id="timeouts"),
    ],
)
def test_an_option_has_one_estimate_also_if_the_reruns_cannot_be_shared(settings, rerun_counts):
    result = checked(TURNS, *settings)
    tuned = result.cross_check.tuned
    assert rerun_counts()[1] == 2
    assert (tuned.settings, tuned.block.estimate_ms) == (result.limit.settings, result.limit.estimate_ms)
    assert tuned.block.ratio * result.running.finality_ms.p50 == pytest.approx(tuned.block.estimate_ms, rel=1e-3)


def test_only_the_same_option_gets_the_estimate_of_the_search():
    block = ScaledTime(metric=FINALITY, ratio=0.5, estimate_ms=500)
    check = CrossCheck(tuned=Rerun(name="tuned TCP", settings=[TUNED], blocks=6, block=block))
    plan = cross_check_plan.CrossCheckPlan(numbers={FINALITY: 1000})
    same, other = (
        with_estimate_of(LimitSearch(metric=FINALITY, estimate_ms=400, settings=settings), check, plan).tuned.block
        for settings in ([TUNED], [TUNED, "network.transport.warm=true"])
    )
    assert (same.estimate_ms, same.ratio, other) == (400, 0.4, block)


def test_queues_and_tuning_are_measured_apart():
    result = checked(MINERS, *TCP, "network.isl_rate_gbps=0.05", "committee.0.count=8")
    assert (result.cross_check.full.settings, result.cross_check.tuned.settings) == (["network.model=full"], [TUNED])
    assert "slow_start" in kinds(result)


@pytest.mark.parametrize(
    "settings",
    [
        pytest.param(["consensus.protocol=pbft", "network.delay_ms=20", "duration_s=2"], id="a busy stable leader"),
        pytest.param(["workload.block_bytes=10000", "consensus.parameters.block_interval_ms=1000"], id="small blocks"),
        pytest.param(["network.loss=0.01", "workload.block_bytes=200000"], id="loss"),
        pytest.param(["fault.0={kind='loss', target='all', rate=0.01}", "workload.block_bytes=200000"], id="a fault"),
        pytest.param(["network.transport.kind=quic", "duration_s=2"], id="QUIC"),
    ],
)
def test_no_rerun_is_planned_where_tuning_cannot_decide(settings):
    result = simulate(make_scenario(TURNS, settings))
    assert result.running.finality_ms is not None
    assert with_cross_check(result, forced=True).cross_check is None


def test_the_retransmissions_of_a_partition_are_not_taken_for_random_loss():
    result = checked(TURNS, "fault.0={kind='partition', target=['replica/1'], window_s=[5, 6]}")
    assert result.network.transport.retransmitted_bytes > 1448 * result.network.transport.restarted_messages / 10
    assert kinds(result) == ["slow_start"]


def test_a_narrow_uplink_is_told_from_slow_start_by_the_rerun():
    result = checked(TURNS, "committee.0.uplink_mbps=8", "duration_s=30")
    assert (result.cross_check.restarts_often, result.cross_check.tuned.moves, kinds(result)) == (True, False, [])


def test_a_run_whose_timeouts_are_too_short_gets_no_note_on_slow_start(command):
    short = ("consensus.delta_ms=220", "duration_s=8")
    result = checked(TURNS, *short)
    assert result.running.finality_ms
    assert restarts_often(result.scenario, dict(flat_numbers(result.to_dict())))
    assert (result.cross_check, kinds(result)) == (None, ["warm_connections", "short_timeout"])
    command("sweep", TURNS, "--vary", "workload.block_bytes=1000,500000", "--set", *short, *ONCE)
    assert "after idle delays" not in "".join(footnotes())


def test_the_command_prints_one_warning_on_a_delta_below_the_delay(command):
    short = ("--set", "workload.block_bytes=1000", "duration_s=2")
    _, _, (measured,) = command("run", TURNS, *short, "consensus.delta_ms=20")
    assert "blocks of live leaders took" in measured
    _, _, (estimated,) = command("run", TURNS, *short, "consensus.delta_ms=79")
    assert "the slowest route takes" in estimated


@pytest.mark.parametrize(
    ("ratio", "longer", "noted"), [(0.5, [], True), (2, [], False), (0.5, ["consensus.delta_ms=2000"], False)]
)
def test_slow_start_is_noted_only_if_tuning_alone_gains(ratio, longer, noted):
    block = ScaledTime(metric="running.finality_ms.p50", ratio=ratio, estimate_ms=100)
    tuned = Rerun(name="tuned TCP", settings=[TUNED, *longer], blocks=6, block=block)
    check = CrossCheck(tuned=tuned, restarts_often=True)
    assert bool(check.slow_start) == bool(check.estimates) == noted


def test_a_rerun_that_failed_does_not_give_the_option_alone():
    assert CrossCheck(restarts_often=True, skipped="the first blocks are not typical of the run").slow_start is None


@pytest.fixture
def no_budget(monkeypatch):
    for name in ("SHORT_EVENTS", "SUSPECT_EVENTS", "SHARE_OF_RUN", "SUSPECT_SHARE"):
        monkeypatch.setattr(cross_check_plan, name, 1e-3)


def test_slow_start_is_no_suspect_once_the_search_has_cleared_it(monkeypatch, rerun_counts):
    """Narrow uplinks decide. The run is too short to share the search's reruns, and only a suspect affords more."""
    for name in ("SHORT_EVENTS", "SHARE_OF_RUN"):
        monkeypatch.setattr(cross_check_plan, name, 1e-3)
    narrow = "committee.0.uplink_mbps=3", "consensus.parameters.confirmations=1", "duration_s=150"
    run = simulate(make_scenario(TURNS, [*MINED_IN_TURNS, *narrow]))
    assert restarts_often(run.scenario, dict(flat_numbers(run.to_dict())))
    result = with_cross_check(run, forced=False)
    assert (result.limit.names, "slow_start" in result.limit.tried_ms) == (("uplinks",), True)
    assert (rerun_counts()[1], kinds(result)) == (0, [])


def test_without_budget_a_run_gets_the_option_alone(command, no_budget, monkeypatch):
    monkeypatch.setattr(search_budget.SearchBudget, "require", Mock(side_effect=search_budget.OverBudgetError))
    _, out, (warning,) = command("run", TURNS)
    assert warning.endswith(f"delays large messages; to turn it off, add --set {TUNED}")
    assert "tuned TCP" not in out


def test_without_budget_a_stable_leader_that_paused_once_gets_no_note(no_budget):
    cut = "fault.0={kind='partition', target=['replica/1', 'replica/2'], window_s=[3, 4]}"
    result = checked(TURNS, "consensus.protocol=pbft", "network.delay_ms=40", cut)
    assert result.network.transport.restarted_messages > 0
    assert (result.cross_check.too_costly, kinds(result)) == (True, [])


def test_a_study_has_one_footnote_on_slow_start_for_the_variants_that_it_slows(command):
    """Under this load, Simplex has only the risk of a stall, and Jolteon is in slow start."""
    loaded = TURNS | {"workload": {"transactions_per_s": 40, "transaction_bytes": 15_000}}
    command("sweep", loaded, "--vary", "consensus.protocol=pbft,simplex", *ONCE)
    ((text, variants),) = footnotes().items()
    assert ("for good" in text, variants) == (True, ["simplex"])
    _, out, warnings = command("sweep", loaded, "--vary", "consensus.protocol=pbft,simplex,jolteon", *ONCE)
    ((text, variants),) = footnotes().items()
    assert (variants, out.count(TUNED), "slow start" in "".join(warnings)) == (["jolteon"], 1, False)
    assert re.search(rf"latencies are 0\.[1-3]\d* times as high; to turn it off, add --set {TUNED}", text)


def test_without_budget_a_study_gets_the_option_alone(command, no_budget, monkeypatch):
    command("sweep", TURNS, "--vary", "workload.block_bytes=1000,500000", "--set", "duration_s=6", *ONCE)
    text = f"TCP's slow start after idle delays large messages; to turn it off, add --set {TUNED}."
    assert footnotes() == {text: ["block_bytes 500000"]}


def test_a_study_of_both_settings_needs_no_rerun(command):
    command("sweep", TURNS, "--vary", "network.transport.restart_after_idle=true,false", *ONCE)
    assert footnotes() == {}
    assert "cross_checks" not in json.loads(Path("study/study.json").read_text())
