"""Saturation studies, on cases whose capacity has a closed form."""

import json
from pathlib import Path

import msgspec
import pytest

import quorbit
from quorbit.cli import main
from quorbit.study.analysis import reanalyse
from quorbit.study.findings import Findings
from quorbit.study.output.stored_study import STUDY
from quorbit.study.output.tables import as_markdown
from quorbit.study.plan import plan_study
from quorbit.study.runs.row import Row
from quorbit.study.saturation.knee import LATENCY, THROUGHPUT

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
    assert "A real program may saturate" in quorbit.run_study("study.toml", workers=1).markdown()
    (knee,) = json.loads((tmp_path / "studies/study/study.json").read_text())["capacities"]
    assert knee["transactions_per_s"] == pytest.approx(capacity, rel=0.1)
    assert knee["bottleneck"] == bottleneck


@pytest.mark.validate
def test_blocks_that_grow_for_the_whole_run_make_the_knee_uncertain(capsys):
    """A full block would take 50 s to execute, so the runs of 2 s that suit the clients' own load never settle."""
    settings = [CLIENTS, "compute.execute_us=5000", "workload.block_max_bytes=10000000"]
    assert main(["sweep", "lab.toml", "--saturate", "--repeat=1", "--workers=1", "--set", *settings]) == 0
    said = " ".join(capsys.readouterr().out.split())
    assert "the bottleneck is the processor" in said
    assert "its value is uncertain" in said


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

    plan = plan_study(Path("lab.toml"), {"saturate": True, "settings": ["duration_s=20"]}).with_loads(run)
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
