"""Saturation studies, on cases whose capacity has a closed form."""

import json
import re
from copy import replace
from pathlib import Path
from statistics import fmean

import msgspec
import pytest
from pyarrow import parquet

import quorbit
from quorbit.cli import main
from quorbit.migrations.studies import STUDY
from quorbit.study.analysis import reanalyse
from quorbit.study.findings import Findings
from quorbit.study.output.tables import as_markdown
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row, error_row
from quorbit.study.runs.run_table import tabulate_runs
from quorbit.study.saturation.bracket import LATENCY, THROUGHPUT
from quorbit.study.saturation.loads import RATE

LABORATORY = """
duration_s = 2
consensus = { protocol = "tendermint", delta_ms = 2000 }
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 10 }
compute = { signatures = "modelled", sign_us = 0, verify_us = 0 }
workload = { transaction_bytes = 1000, block_max_bytes = 100000 }
"""
FIBRE = [
    "ground_stations=['london','paris','rome','madrid']",
    "committee=[{on='terrestrial'}]",
    "network={}",
    "workload.transaction_bytes=10000",
    "workload.block_max_bytes=300000",
]
CLIENTS = "client=[{at='lab/0',transactions_per_s=30},{at='lab/1',transactions_per_s=10}]"
OCEAN = [*FIBRE, "network.terrestrial=rtt.csv"]
RTT = "from,london,paris,rome,madrid\nlondon,0,20,20,20\nparis,20,0,20,20\nrome,20,20,0,20\nmadrid,20,20,20,0\n"


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "lab.toml").write_text(LABORATORY)
    (tmp_path / "rtt.csv").write_text(RTT)


@pytest.mark.validate
@pytest.mark.parametrize(
    ("settings", "capacity", "bottleneck"),
    [
        # 100 transactions in three delays of 10 ms.
        ([], 100 / 0.03, "the block size"),
        # Two clients, whose rates are raised together: 10 transactions in three delays.
        ([CLIENTS, "workload.block_max_bytes=10000"], 10 / 0.03, "the block size"),
        # 5 ms to execute each transaction.
        (["compute.execute_us=5000"], 1 / 0.005, "the processor"),
        # 30 transactions in three delays, and 0.24 s for 300 kB at 10 Mbit/s.
        ([*OCEAN, "network.terrestrial_rate_gbps=0.01"], 30 / 0.27, "the link rate"),
        # 20 segments of 1,448 bytes in a round trip of 20 ms, and the votes.
        (
            [*OCEAN, "network.transport={kind='tcp',buffer_mb=0.02896}"],
            30 / (3e5 / 28960 * 0.02 + 0.02),
            "the transport's window",
        ),
    ],
)
@pytest.mark.ci_cases("settings0-*", "settings3-*")
def test_the_knee_is_the_known_capacity(settings, capacity, bottleneck, tmp_path):
    study = f"[study]\nscenario = 'lab.toml'\nsaturate = true\nrepeat = 1\nset = {json.dumps(settings)}\n"
    (tmp_path / "study.toml").write_text(study)
    assert "a program's own work" in quorbit.run_study("study.toml", workers=1).markdown()
    (knee,) = json.loads((tmp_path / "studies/study/study.json").read_text())["capacities"]
    assert knee["transactions_per_s"] == pytest.approx(capacity, rel=0.1)
    assert knee["bottleneck"] == bottleneck


@pytest.mark.validate
@pytest.mark.full
def test_blocks_that_grow_for_the_whole_run_do_not_hide_the_knee(capsys):
    """A full block would take 50 s to execute, so the runs of 2 s that suit the clients' own load never settle."""
    settings = [CLIENTS, "compute.execute_us=5000", "workload.block_max_bytes=10000000"]
    assert main(["sweep", "lab.toml", "--saturate", "--repeat=1", "--workers=1", "--set", *settings]) == 0
    said = " ".join(capsys.readouterr().out.split())
    assert "the bottleneck is the processor" in said
    assert float(re.search(r"saturates at (\d+) tx/s", said)[1]) == pytest.approx(1 / 0.005, rel=0.1)


@pytest.mark.validate
def test_each_variant_gets_a_curve_from_the_command_line(capsys):
    command = "sweep lab.toml --saturate --vary network.delay_ms=20,40 --repeat 1 --workers 1 --format json"
    assert main(command.split()) == 0
    found = json.loads(capsys.readouterr().out)
    assert [each["transactions_per_s"] for each in found["capacities"]] == pytest.approx([1667, 833], rel=0.02)
    assert found["x"]["metric"] == "workload.steady_transactions_per_s"
    assert main(["plot", "studies/lab-saturation", "-o", "knee.svg"]) == 0


@pytest.mark.parametrize(
    ("words", "why"),
    [
        ("lab.toml --vary workload.transactions_per_s=1,2", "chooses the load itself"),
        ("lab.toml --set workload.block_max_bytes=0", "must be at least transaction_bytes"),
        ("ledger --set client=[]", "needs a [[client]] table"),
        ("ledger --vary client.0.transactions_per_s=1,2", "chooses the load itself"),
    ],
)
def test_a_load_that_cannot_be_raised_is_refused(words, why, capsys):
    assert main(["sweep", *words.split(), "--saturate"]) == 2
    assert why in capsys.readouterr().err


def _late_starter(job, lost_s):
    """Return the row of a fluid queue that commits nothing for `lost_s`, and then up to 1,000 transactions a second."""
    duration_s, rate = job.scenario.duration_s, job.scenario.workload.transactions_per_s or 1e9

    def committed(at_s):
        return min(rate * at_s, 1000 * max(0, at_s - lost_s))

    numbers = {
        "engine.virtual_s": duration_s,
        "consensus.committed_blocks": committed(duration_s) / 100,
        "consensus.transactions_per_s": committed(duration_s) / duration_s,
        "network.messages": 1000,
        "network.bytes": 10**6,
        "workload.submitted_per_s": rate,
        THROUGHPUT: (committed(duration_s) - committed(duration_s / 3)) / (duration_s * 2 / 3),
        LATENCY: 100.0,
        "consensus.transaction_latency_ms.p50": rate,
    }
    return Row(key=job.key, variant=job.variant, repetition=job.repetition, ok=True, digest="0", numbers=numbers)


@pytest.mark.parametrize(("lost_s", "marked"), [(0, []), (5, ["as written load 0.9"])])
def test_a_slow_start_lengthens_the_runs_and_marks_points_that_still_drain(lost_s, marked):
    def run(jobs):
        return [_late_starter(job, lost_s) for job in jobs]

    plan = plan_study(Path("lab.toml"), {"saturate": True, "settings": ["duration_s=20"]}).with_loads(run, 1)
    assert {each.duration_s for each in plan.sweep.variants.values()} == {60 if lost_s else 20}
    rows = run(plan.sweep.jobs(1))
    findings = plan.analyse(rows)
    of_1_3_0 = json.loads(json.dumps(findings.to_dict()).replace('"per_metric"', '"unknown"'))
    stored = msgspec.convert(STUDY.current(of_1_3_0 | {"schema": "quorbit/study/6"}, Path()), Findings)
    for shown in (findings, reanalyse(findings, rows, [LATENCY]), reanalyse(stored, rows, [THROUGHPUT])):
        assert [name for each in shown.caveats if each.kind == "draining" for name in each.variants] == marked
        assert len(shown.caveats) == len(findings.caveats)
    assert not findings.describe_warnings()  # loads with one digest but different latencies do have an effect
    assert "†" not in as_markdown(findings)  # the table of knees has no marked point, so it needs no footnote


def _plan_with(carry, *settings, repeat=1):
    """Search a chain whose throughput is `carry(job, load)`, alone or with further numbers; None refuses the run."""

    def row_of(job):
        rate = job.scenario.workload.transactions_per_s or 1e9
        found = carry(job, rate)
        if found is None:
            return error_row(job, "refused", outside=False)
        throughput, more = found if isinstance(found, tuple) else (found, {})
        numbers = {"engine.virtual_s": job.scenario.duration_s, "workload.submitted_per_s": rate, LATENCY: 100.0}
        numbers |= {THROUGHPUT: throughput, "consensus.transactions_per_s": throughput, **more}
        numbers |= {"consensus.committed_blocks": 100, "network.messages": 1000, "network.bytes": 10**6}
        overloaded = "workload.backlog_growth_per_s" in more
        names = {"key": job.key, "variant": job.variant, "repetition": job.repetition}
        return Row(**names, ok=True, digest=job.key, overloaded=overloaded, numbers=numbers)

    def run(jobs):
        return [row_of(job) for job in jobs]

    given = {"saturate": True, "repeat": repeat, "settings": ["duration_s=20", *settings]}
    return plan_study(Path("lab.toml"), given).with_trials(run), run


def _capacity_with(carry, *settings):
    plan, run = _plan_with(carry, *settings)
    (capacity,) = plan.analyse(run(plan.jobs(1))).capacities
    return capacity


def test_each_repetition_has_its_own_knee_and_only_the_first_a_search_for_the_bottleneck():
    knees, doubled = {1: 80, 2: 190, 3: 56, 4: 400}, set()

    def carry(job, rate):
        if job.scenario.workload.block_max_bytes > 100_000:
            doubled.add(job.repetition)
        return min(rate, knees[job.repetition])

    plan, run = _plan_with(carry, repeat=2)
    plan = plan.with_loads(run, 4)  # as --until does
    jobs = [job for number in (1, 2, 3) for job in plan.jobs(number)]  # and then Ctrl-C
    findings = plan.analyse(run(jobs))
    assert findings.capacities[0].transactions_per_s == pytest.approx(fmean([80, 190, 56]))
    assert float(findings.design.values["as written load 0.4"][RATE]) == pytest.approx(0.4 * fmean([80, 190, 56]), 1e-5)
    table = tabulate_runs(run(jobs), jobs, findings.design).to_pylist()
    assert [each[RATE] for each in table if each["variant"] == "as written load 0.4"] == [32, 76, 22.4]
    assert doubled == {1}


def test_one_unlucky_run_does_not_end_the_search():
    below_knee = []

    def carry(job, rate):
        if not 1000 <= rate < 3000:  # a lighter load's shortfall passes as noise
            return min(rate, 3000)
        below_knee.append((rate, job.scenario.duration_s))
        return 0.92 * rate if below_knee[-1] == below_knee[0] else rate

    assert _capacity_with(carry, "workload.batches={}").transactions_per_s == 3000
    (unlucky_rate, unlucky_s), (next_rate, next_s) = below_knee[:2]
    assert next_rate == unlucky_rate
    assert next_s > unlucky_s


def test_a_failure_in_a_run_that_was_too_short_is_tried_again():
    def carry(job, rate):
        return min(rate, 3000) if job.scenario.duration_s > 40 or rate < 300 else 0, {LATENCY: 5000.0}

    assert _capacity_with(carry, "workload.batches={}").transactions_per_s == 3000


@pytest.mark.parametrize("power", [1, 0.6])
def test_a_latency_that_grows_with_the_run_is_an_overload(power):
    def carry(job, rate):
        """Beyond 3,000 per second, a burst of commits gives the throughput of the load."""
        return rate, {LATENCY: 100.0 if rate <= 3000 else 4000 * (job.scenario.duration_s / 20) ** power}

    assert _capacity_with(carry, "workload.batches={}").transactions_per_s == pytest.approx(3000, rel=0.15)


def test_a_throughput_that_only_the_fast_replicas_raise_is_no_knee():
    def carry(job, rate):
        """One of 20 replicas carries 50 per second, and the others 500."""
        slow = min(rate / 20, 50)
        growth = {"workload.backlog_growth_per_s": rate / 20 - slow} if rate > 1000 else {}
        return slow + 19 * min(rate / 20, 500), growth

    assert 1000 <= _capacity_with(carry).transactions_per_s <= 1500


@pytest.mark.parametrize("carry", [lambda job, rate: rate if rate < 5000 else None, lambda job, rate: rate / 2])
def test_an_offered_load_is_no_capacity(carry):
    """Higher loads are refused, or half of every load is lost."""
    plan, run = _plan_with(carry, "workload.batches={}")
    findings = plan.analyse(run(plan.jobs(1)))
    assert findings.capacities[0].transactions_per_s is None
    assert "found no knee" in as_markdown(findings)
    assert "its value is uncertain" in as_markdown(findings)
    assert "saturates" not in findings.verdict


@pytest.mark.parametrize(("fired", "blamed"), [(0, ""), (3, "the protocol's timeouts")])
def test_timeouts_are_blamed_only_if_they_fired(fired, blamed):
    def carry(job, rate):
        return rate if rate <= job.scenario.consensus.delta_ms else (10, {"consensus.view_changes": fired})

    capacity = _capacity_with(carry)
    assert (capacity.transactions_per_s, capacity.bottleneck) == (pytest.approx(2000, rel=0.15), blamed)


def test_a_list_of_uplinks_is_a_link_rate():
    def carry(job, rate):
        return min(rate, 100 * min(job.scenario.committee[0].uplink_mbps))

    capacity = _capacity_with(carry, "network.transport.kind=tcp", "committee.uplink_mbps=[2,3,4,5]")
    assert (capacity.bottleneck, capacity.gain) == ("the link rate", 2)


def test_batches_are_never_overloaded_in_a_run_that_counts_blocks():
    def carry(job, rate):
        assert job.scenario.duration_blocks is None
        assert job.scenario.duration_s <= 20
        return rate if rate <= 500 else 0

    two_digests = ("workload.batches={}", "workload.block_max_bytes=64")
    capacity = _capacity_with(carry, *two_digests, "duration_blocks=20", "duration_s=3600")
    assert capacity.transactions_per_s == pytest.approx(500, rel=0.15)


def test_a_fault_that_ends_does_not_set_the_knee():
    def carry(job, rate):
        """Nothing is committed from 5 to 15 s, which the last two thirds of a short run include."""
        share = 1 - max(0, 15 - max(5, job.scenario.duration_s / 3)) / (job.scenario.duration_s * 2 / 3)
        return min(rate, 100 * share)

    crash = 'fault=[{kind="crash", target="replica/0", window_s=[5, 15]}]'
    assert _capacity_with(carry, crash).transactions_per_s == pytest.approx(100, rel=0.05)


def test_a_fault_that_covers_the_written_run_sets_the_knee():
    def carry(job, rate):
        end_s = job.scenario.fault[0].end_s
        return min(rate, 100 if end_s and end_s < job.scenario.duration_s else 10)

    crash = 'fault=[{kind="crash", target="replica/0", window_s=[0, 20]}]'
    assert _capacity_with(carry, crash).transactions_per_s == pytest.approx(10, rel=0.05)


def test_a_chain_that_a_late_fault_stops_sustains_no_load():
    plan, run = _plan_with(lambda job, rate: 0, 'fault=[{kind="crash", target="all", window_s=[19]}]')
    assert all(job.scenario.workload.transactions_per_s for job in plan.jobs(1))
    findings = plan.analyse(run(plan.jobs(1)))
    assert findings.capacities[0].transactions_per_s == 0
    assert "sustains no load" in findings.verdict
    assert "after its last fault" in as_markdown(findings)
    never_started = [replace(row, ok=False) for row in run(plan.jobs(1))]
    assert "sustains no load" in plan.analyse(never_started).verdict


def test_no_warning_names_comparisons_that_are_not_shown():
    plan, run = _plan_with(lambda job, rate: (min(rate, 100), {LATENCY: 50 + rate * job.repetition % 97}), repeat=3)
    rows = run([job for number in (1, 2, 3) for job in plan.jobs(number)])
    findings = plan.analyse(rows)
    assert "wide" not in {each.kind for each in findings.caveats}
    assert "wide" in {each.kind for each in reanalyse(findings, rows, [LATENCY]).caveats}  # which does compare them


@pytest.mark.validate
def test_until_searches_its_further_repetitions_and_a_second_call_resumes(monkeypatch):
    monkeypatch.setattr("quorbit.commands.study_runner._MORE", 1)
    monkeypatch.setattr("quorbit.commands.study_runner.MOST_REPETITIONS", 3)
    settings = "network.delay_ms=100 duration_blocks=10 network.transport.kind=tcp committee.uplink_mbps=[1,1,9,9]"
    command = f"sweep lab.toml --saturate --repeat 2 --until 0.1% --workers 1 --set consensus.protocol=raft {settings}"
    assert main(command.split()) == 0
    folder = Path("studies/lab-saturation")
    table = parquet.read_table(folder / "runs.parquet").to_pylist()
    knees = [each[RATE] for each in table if each["variant"] == "as written load 1"]
    assert len(knees) == 3
    assert max(knees) > 2 * min(knees)  # the drawn leader's uplink decides
    stored = (folder / "runs.jsonl").read_bytes()
    assert main(command.split()) == 0
    assert (folder / "runs.jsonl").read_bytes() == stored


def test_ctrl_c_during_the_search_says_that_it_resumes(monkeypatch, capsys):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr("quorbit.commands.study_runner._run_apart", interrupt)
    assert main(["sweep", "lab.toml", "--saturate"]) == 130
    assert "the same command resumes" in capsys.readouterr().err
