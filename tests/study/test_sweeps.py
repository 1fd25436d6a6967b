"""Sweeps: rows that are never made twice, runs that fail, and what the commands print."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import numpy as np
import pytest
from pyarrow import parquet

from quorbit import load_scenario, simulate
from quorbit.cli import main
from quorbit.study.analysis import analyse
from quorbit.study.design.scenario_diff import differences
from quorbit.study.design.study_file import read_study
from quorbit.study.design.variants import design_of, variants_of
from quorbit.study.findings import Findings
from quorbit.study.output.chart import chart
from quorbit.study.output.tables import as_csv, as_latex, as_markdown, make_tables
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.sweep import Rows, Sweep, run_missing_jobs
from quorbit.study.runs.workers import on_all_cores
from tests.ideal import make_scenario
from tests.study.verdicts import words_of

VARIANTS = {
    name: load_scenario("smoke", ["duration_s=0.5", f"consensus.protocol={name}"]) for name in ("pbft", "hotstuff")
}
STUDY = """
[study]
scenario = "smoke"
vary = ["consensus.protocol=pbft,hotstuff"]
repeat = 2
set = ["duration_s=0.5"]
"""
FATAL = """
import os
import signal
from quorbit.consensus.protocols.pbft import Pbft

class Fatal(Pbft):
    def on_start(self, recovered):
        os.kill(os.getpid(), signal.SIGKILL)
"""
ALL_LOST = "message loss leaves at most 1 of 4 votes connected, and it needs 3"


def test_a_row_is_the_run_that_its_scenario_gives() -> None:
    (job, *_) = Sweep.of(VARIANTS).jobs(1)
    (row,) = run_jobs([job])
    result = simulate(job.scenario)
    assert row.digest == result.digest
    assert result.consensus.finality_ms is not None
    assert row.numbers["consensus.finality_ms.p50"] == result.consensus.finality_ms.p50


def test_a_study_is_read_whatever_its_file_was_saved_as(tmp_path: Path) -> None:
    file = tmp_path / "s.toml"
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        file.write_text(STUDY, encoding=encoding)
        assert read_study(file).repeat == 2


def on_workers(groups: Sequence[Sequence[Job]], file: Path, workers: int) -> list[Row]:
    """The rows that worker processes leave in a file."""
    rows = Rows(file)
    *_, done = run_missing_jobs(groups, rows, partial(on_all_cores, workers=workers))
    assert done == sum(map(len, groups))
    return [row for group in groups for row in rows.of(group)]


@pytest.mark.validate
def test_workers_give_what_one_process_gives(tmp_path: Path) -> None:
    groups = [Sweep.of(VARIANTS).jobs(number) for number in (1, 2)]
    alone = [row.digest for group in groups for row in run_jobs(group)]
    assert [row.digest for row in on_workers(groups, tmp_path / "runs.jsonl", 2)] == alone


def test_a_study_that_was_killed_goes_on_where_it_was(tmp_path: Path) -> None:
    groups = [Sweep.of(VARIANTS).jobs(number) for number in (1, 2, 3)]
    file = tmp_path / "runs.jsonl"
    made: list[str] = []

    def counting(some: Sequence[Sequence[Job]], file: Path) -> Iterator[None]:
        for group in some:
            made.extend(row.key for row in run_jobs(group, file))
            yield

    assert list(run_missing_jobs(groups[:2], Rows(file), counting)) == [0, 2, 4]
    file.write_bytes(file.read_bytes()[:-100])  # the end came while a row was written
    rows = Rows(file)
    assert list(run_missing_jobs(groups, rows, counting)) == [3, 4, 6]
    assert len(made) == 7
    assert [row.variant for row in rows.of(groups[0])] == ["pbft", "hotstuff"]


def test_a_row_is_kept_as_soon_as_its_run_is_over(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    jobs = Sweep.of(VARIANTS).jobs(1)
    simulated = iter([simulate(jobs[0].scenario)])
    monkeypatch.setattr("quorbit.study.runs.job_runner.simulate", lambda *_, **__: next(simulated))
    with pytest.raises(StopIteration):  # the end comes in the middle of the second run
        run_jobs(jobs, tmp_path / "runs.jsonl")
    assert [row.variant for row in Rows(tmp_path / "runs.jsonl").of(jobs)] == ["pbft"]


@pytest.mark.validate
def test_a_run_that_ends_its_process_is_a_row_and_the_others_go_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "fatal.py").write_text(FATAL)
    (tmp_path / "fatal.toml").write_text(VARIANTS["pbft"].toml().replace('"pbft"', '"fatal:Fatal"'))
    variants = {"good": VARIANTS["pbft"], "fatal": load_scenario(tmp_path / "fatal.toml")}
    rows = on_workers([Sweep.of(variants).jobs(1)], tmp_path / "runs.jsonl", 1)
    assert {row.variant: row.ok for row in rows} == {"good": True, "fatal": False}
    assert "has ended" in next(row.error for row in rows if not row.ok)


def test_after_a_death_only_the_runs_in_progress_are_retried_alone(tmp_path, monkeypatch):
    groups = [Sweep.of({"pbft": VARIANTS["pbft"]}).jobs(number) for number in range(8)]
    pools = []

    def run_in_pool(some, file, workers, modules):
        pools.append([job.repetition for (job,) in some])
        yield
        return some[some.index(groups[2]) :] if groups[2] in some else []

    monkeypatch.setattr("quorbit.study.runs.workers._run_in_pool", run_in_pool)
    rows = Rows(tmp_path / "runs.jsonl")
    list(run_missing_jobs(groups, rows, partial(on_all_cores, workers=2)))
    assert pools == [list(range(8)), [2], [3], [4, 5, 6, 7]]
    assert [(row.repetition, row.outside) for group in groups for row in rows.of(group)] == [(2, True)]


def test_a_scenario_that_cannot_run_is_a_row_with_its_sentence() -> None:
    broken = load_scenario("smoke", ["fault.0.kind=crash", "fault.0.target=all", "fault.0.count=40"])
    (row,) = run_jobs(Sweep.of({"broken": broken}).jobs(1))
    assert not row.ok
    assert "must be at most" in row.error
    assert not row.outside


def compared(slower: float = 1.0) -> Findings:
    def row(variant: str, repetition: int, value: float | None) -> Row:
        numbers = {} if value is None else {"consensus.finality_ms.p50": value}
        return Row(key="", variant=variant, repetition=repetition, ok=True, numbers=numbers)

    slow = 200.0 * slower, 210.0 * slower, 220.0 * slower
    values = {"slow": slow, "fast": (100.0, 104.0, 111.0), "even": (100.5, 103.0, None)}
    rows = [row(name, number, value) for name, each in values.items() for number, value in enumerate(each)]
    return analyse(rows, "consensus.finality_ms.p50", ("start", "places"))


def test_the_verdict_in_words() -> None:
    assert compared().sentences == [
        'With "even", no value in 1 of 3 repetitions (nothing was committed).',
        '"slow" is slower than "fast": 210 against 105 ms, a factor of 2.00 (95 % interval 1.95 to 2.05).',
        'With "even", median finality is left out of a comparison, because the trouble above could reverse it.',
    ]
    assert "a factor of 2,000 (95 % interval 1,955 to 2,047)." in compared(1000).verdict
    assert compared().remarks() == [
        "Intervals are 95 %, over 3 repetitions that vary the start time and the placement."
        " Means are geometric for times."
    ]


def test_who_fails_more_often_is_not_called_faster() -> None:
    def row(variant: str, repetition: int, value: float) -> Row:
        key = "consensus.finality_ms.p50"
        return Row(key="", variant=variant, repetition=repetition, ok=value > 0, error="stuck", numbers={key: value})

    values = {"steady": (100.0, 101.0, 102.0, 103.0), "hasty": (50.0, 51.0, 52.0, -1.0)}
    rows = [row(name, number, value) for name, each in values.items() for number, value in enumerate(each)]
    study = analyse(rows, "consensus.finality_ms.p50", ("start",))
    assert study.sentences[0] == 'With "hasty", no value in 1 of 4 repetitions (stuck).'
    assert words_of(study) == {}


def test_a_run_with_one_block_has_no_time_between_blocks() -> None:
    """Zero is a value, too: nothing is so many times as much."""
    numbers = {"consensus.committed_blocks": 1.0, "network.messages": 30.0, "network.bytes": 2e3}
    rows = [
        Row(key="", variant=name, repetition=number, ok=True, numbers={**numbers, "consensus.view_changes": changes})
        for name, changes in (("calm", 0.0), ("stormy", 7.0))
        for number in range(3)
    ]
    comparison = analyse(rows, "consensus.view_changes", ("start",))
    assert make_tables(comparison)[0].texts == [
        ["calm", "0 (0 to 1.3)", "1.00", "30", "2"],
        ["stormy", "7.00", "–", "30", "2"],
    ]
    assert "7.00 against 0, a difference of 7 (95 % interval 5.72 to 7)." in comparison.verdict


def test_differences_of_scenarios_are_short() -> None:
    """Of tables that only one has, nobody wants to read every key."""
    found = differences({name: load_scenario(name, ["network.model=latency"]) for name in ("smoke", "fibre_pbft")})
    assert found["ground_station"] == ["–", "50 tables"]
    assert found["shell"] == ["1 table", "–"]
    assert found["committee[0].on"] == ["star", "terrestrial"]
    assert len(found) < 12


def test_copies_of_a_file_are_no_difference(tmp_path: Path) -> None:
    """Each run keeps its own."""

    def differing(*delays_ms: int) -> list[str]:
        scenarios = {}
        for name, delay_ms in zip("ab", delays_ms, strict=True):
            (tmp_path / f"{name}.csv").write_text(f"0,{delay_ms}\n{delay_ms},0\n")
            network = {"model": "matrix", "file": f"{name}.csv", "round_trips": False}
            tables = {"committee": [{"on": "laboratory", "count": 2}], "network": network}
            scenarios[name] = make_scenario(tables, folder=tmp_path)
        return list(differences(scenarios))

    assert (differing(9, 9), differing(9, 10)) == ([], ["network.file"])


def test_tables_for_other_tools() -> None:
    comparison = compared()
    assert "| fast | 105 ± 14 | 1.00 |" in as_markdown(comparison)
    assert r"fast & 105 $\pm$ 14 & 1.00" in as_latex(comparison)
    assert as_csv(comparison).splitlines()[1].startswith("fast,104.9024")


@pytest.mark.parametrize(
    ("kinds", "label"), [("none", "Message loss"), ("tcp,quic", "Packet loss"), ("none,tcp", "Message or packet loss")]
)
def test_a_transport_loses_packets(kinds: str, label: str) -> None:
    scenarios = [load_scenario("smoke", [f"network.transport.kind={kind}"]) for kind in kinds.split(",")]
    assert design_of(variants_of(["network.loss=0,0.01"]), scenarios=scenarios).axis.label.text == label


def test_a_study_shows_several_numbers_beside_each_other() -> None:
    """The best comes first; each cell has one number."""
    variants = variants_of(["consensus.protocol=pbft,hotstuff,simplex", "network.loss=0,0.01"])
    blocks = {"pbft loss 0": (41, 43), "pbft loss 0.01": (30, 30), "hotstuff loss 0": (50, 50)}
    key, lost = "faults.0.recovery.committed_blocks", "faults.0.recovery.lost_blocks"
    rows = [
        Row(key="", variant=one.name, repetition=number, ok=True, numbers={key: found, lost: 0.5})
        for one in variants
        for number, found in enumerate(blocks.get(one.name, (7, 7)))
    ]
    shown = {"blocks": key, "lost": lost, "level, ms": "faults.0.recovery.level_ms"}
    comparison = analyse(rows, key, ("start",), design_of(variants), shown)
    (table,) = make_tables(comparison)
    assert table.header == ["Protocol", "Message loss", "blocks", "lost", "level, ms"]
    assert [row[:2] for row in table.texts[::2]] == [["HotStuff", "0 %"], ["PBFT", "0 %"], ["Simplex", "0 %"]]
    assert table.texts[0][2:] == ["50", "0.500", "– †"]
    assert as_csv(comparison).splitlines()[1].startswith("blocks,hotstuff loss 0,50.0,")


@pytest.mark.validate
def test_a_chart_has_a_panel_for_each_metric_at_any_width(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """An empty one, of a number that no run has, takes none away from the others."""
    monkeypatch.chdir(tmp_path)
    columns = """
        [study.columns]
        "blocks" = "consensus.committed_blocks"
        "undone" = "consensus.speculative_finality_ms.p50"
        "messages" = "network.messages"
        "bytes" = "network.bytes"
    """
    Path("mine.toml").write_text(STUDY + columns)
    assert main(["sweep", "mine.toml", "--workers", "1"]) == 0
    assert main(["report", "studies/mine"]) == 0
    for width in ("page", "column"):
        assert main(["plot", "studies/mine", "-o", "mine.svg", "--width", width]) == 0
        drawn = Path("mine.svg").read_text()
        assert [name for name in ("blocks", "undone", "messages", "bytes") if f">{name}<" not in drawn] == []
    capsys.readouterr()
    assert main(["sweep", "mine.toml", "--metric", "network.messages"]) == 0
    assert "Relative to best" in capsys.readouterr().out
    Path("mine.toml").write_text(STUDY + columns.replace("network.bytes", "network.bites"))
    assert main(["sweep", "mine.toml"]) == 2
    assert "[study]: network.bites: is not a metric; did you mean network.bytes?" in capsys.readouterr().err


@pytest.mark.validate
def test_sweep_and_compare(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.chdir(tmp_path)
    Path("mine.toml").write_text(STUDY)
    assert main(["sweep", "mine.toml", "--format", "json", "--workers", "1"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert [each["name"] for each in found["variants"]] == ["pbft", "hotstuff"]
    assert parquet.read_table("studies/mine/runs.parquet").num_rows == 4
    assert main(["sweep", "mine.toml", "--format", "csv"]) == 0
    lines = capsys.readouterr().out.strip().splitlines()  # long ones, and none is broken
    assert [line.split(",")[0] for line in lines] == ["name", "pbft", "hotstuff"]
    assert main(["report", "studies/mine"]) == 0
    page = Path("studies/mine/report.html").read_text()
    assert found["verdict"].split(".")[0] in page
    assert page.count("<svg") == 2, "one for phones"
    assert main(["plot", "studies/mine", "-o", "mine.svg"]) == 0
    assert "HotStuff" in Path("mine.svg").read_text()
    capsys.readouterr()
    for protocol in ("pbft", "hotstuff"):
        assert main(["run", "smoke", "--set", f"consensus.protocol={protocol}", "--out", protocol]) == 0
    capsys.readouterr()
    assert main(["compare", "pbft", "hotstuff"]) == 0
    out = capsys.readouterr().out
    assert out.index("consensus.protocol: pbft | hotstuff") > out.index("perhaps slower")
    assert "untested" in out


@pytest.mark.validate
def test_runs_that_fail_can_be_repeated_and_warnings_are_said(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    short = ["--set", "network.model=latency", "duration_s=0.5", "--workers", "1"]
    assert main(["sweep", "smoke", "--vary", "network.loss=0,1", *short, "--repeat", "4", "--until", "99%"]) == 0
    found = capsys.readouterr()
    text = " ".join(found.out.split())
    assert f"- With message loss 100 %, the chain never started in 4 of 4 runs: {ALL_LOST}." in text
    assert "No value in 4 of 4 repetitions" in text
    command = next(line for line in found.err.splitlines() if "run of message" in line).partition("quorbit ")[2]
    assert main(command.split()) == 1
    assert main(["report", "studies/smoke"]) == 0
    assert main(["sweep", "smoke", "--vary", "consensus.delta_ms=1,100", *short, "--repeat", "2"]) == 0
    assert not Path("studies/smoke/report.html").exists(), "it was another study's"
    (timeout,) = (line for line in capsys.readouterr().err.splitlines() if line.startswith("warning"))
    assert timeout.startswith("warning: With an assumed delay bound Δ of 1 ms")
    assert "the timeout of 8 ms that follows from consensus.delta_ms = 1" in timeout
    drawn = parquet.read_table("studies/smoke/runs.parquet", columns=["seed", "start", "first_leader"]).to_pylist()
    assert drawn[0] == drawn[1] != drawn[2]
    assert isinstance(drawn[0]["seed"], int), "a float would lose the digits of a long seed"


@pytest.mark.validate
def test_a_study_without_any_value_says_why(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    settings = ["network.model=latency", "network.loss=1", "duration_s=0.5"]
    assert main(["sweep", "smoke", "--set", *settings, "--repeat", "2"]) == 1
    text = " ".join(capsys.readouterr().out.split())
    assert f"- The chain never started in 2 of 2 runs: {ALL_LOST}. - No run has a value of median finality." in text
    assert main(["report", "studies/smoke"]) == 0
    assert "<svg" not in Path("studies/smoke/report.html").read_text()
    assert main(["plot", "studies/smoke"]) == 2


def test_ctrl_c_before_there_is_anything_to_compare(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def interrupted(groups: Sequence[Sequence[Job]], rows: Rows, *_: object) -> None:
        run_jobs([groups[0][0], groups[1][0]], rows.file)  # as two workers would
        raise KeyboardInterrupt

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorbit.commands.study_runner._run_missing_jobs", interrupted)
    assert main(["sweep", "smoke", "--vary", "consensus.protocol=pbft,hotstuff", "--set", "duration_s=0.5"]) == 130
    assert "1 of 2 runs of the first repetition are done; the same command resumes" in capsys.readouterr().err


@pytest.mark.validate
@pytest.mark.parametrize("printing", ["print_comparison", "warn"])
def test_a_closed_pipe_costs_what_is_printed_and_not_the_study(
    printing: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def closed(*_: object) -> None:
        raise BrokenPipeError

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(f"quorbit.commands.study_runner.{printing}", closed)
    main(["sweep", "smoke", "--set", "duration_s=0.5", "--repeat", "1", "--workers", "1"])
    assert Path("studies/smoke/study.json").exists()


def test_mistakes(capsys: pytest.CaptureFixture[str]) -> None:
    for words, sentence in (
        (["sweep", "smoke", "--vary", "x"], "must be key=value,value"),
        (["sweep", "smoke", "--vary", "committee.count=4,-1"], "--vary committee.count=-1: must be"),
        (["sweep", "smoke", "--over", "luck"], "must be some of start, places, leader, chance"),
        (["sweep", "smoke", "--until", "soon"], "soon: must be a share in percent, such as 2%"),
        (["sweep", "smoke", "--format", "pdf"], "must be one of table"),
        (["sweep", "smoke", "--metric", "finality_ms.p50"], "did you mean consensus.finality_ms.p50?"),
        (["sweep", "smoke", "--metric", "finality_ms"], "did you mean consensus.finality_ms.p50?"),
        (["compare", "smoke"], "name two scenarios or runs"),
        (["compare", "smoke", "smoke"], "names one scenario twice"),
        (["compare", "smoke", "--worlds"], "--worlds needs a committee of stations"),
    ):
        assert main(words) == 2
        assert sentence in capsys.readouterr().err


def test_a_number_that_varies_makes_curves() -> None:
    variants = variants_of(["consensus.protocol=pbft,hotstuff", "committee.0.count=4,7,10"])
    design = design_of(variants)
    assert design.axis.key == "committee.0.count"
    assert (design.level("pbft count 7").number, design.label("pbft count 7")) == (7, "PBFT, 7 replicas")
    assert design.groups()[0] == ["pbft count 4", "pbft count 7", "pbft count 10"]
    assert design_of(variants_of(["committee.0.count=4,7", "consensus.protocol=pbft,raft,simplex"])).main == 1


@pytest.mark.parametrize(
    ("metric", "label"),
    [
        ("consensus.finality_ms.p50", "Median finality (ms)"),
        ("consensus.stale_rate.value", "Stale rate (%)"),
        ("network.messages", "Messages"),
        ("consensus.stale_blocks", "Stale blocks"),
        ("consensus.transactions_per_s", "Throughput including the run's end (tx/s)"),
        ("faults.1.recovery.level_ms", "Time to a new final block after fault 1 (ms)"),
    ],
)
def test_metrics_have_names_for_people(metric: str, label: str) -> None:
    assert analyse([Row(key="", variant="a", repetition=1, ok=True)], metric, ()).label == label


def test_times_of_hours_are_compared_in_minutes_and_stored_in_ms() -> None:
    """All values share a unit, in the verdict, the table and the chart; machines read what the key says."""
    rows = [
        Row(key="", variant=f"delay_ms {name}", repetition=repetition, ok=True, numbers=numbers)
        for name, hours in (("1200000", 1.0), ("2400000", 2.0), ("3600000", 3.0))
        for repetition in (1, 2, 3)
        for numbers in [{
            "consensus.finality_ms.p50": 3.6e6 * hours,
            "consensus.block_interval_ms.mean": 3.6e6 * hours,
            "consensus.committed_blocks": 10,
            "network.messages": 100,
            "network.bytes": 1000,
        }]
    ]  # fmt: skip
    design = design_of(variants_of(["network.delay_ms=1200000,2400000,3600000"]))
    found = analyse(rows, "consensus.finality_ms.p50", ("chance",), design)
    assert "as the one-way delay grows from 20 to 60 min: from 60 to 180 min" in found.answer
    (table,) = make_tables(found)
    assert table.header[1:3] == ["Median finality (min)", "Block interval (min)"]
    assert [row[1] for row in table.texts] == [row[2] for row in table.texts] == ["60", "120", "180"]
    assert [variant["mean"] for variant in found.to_dict()["variants"]] == pytest.approx([3.6e6, 7.2e6, 10.8e6])
    (axes,) = chart(found).axes
    assert (axes.get_ylabel(), axes.get_xlabel()) == ("Median finality (min)", "One-way delay (min)")
    assert axes.get_lines()[0].get_xydata().tolist() == pytest.approx(np.array([[20, 60], [40, 120], [60, 180]]))


@pytest.mark.validate
def test_workers_end_with_a_study_that_is_killed(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "quorbit", "sweep", "smoke", "--set", "duration_s=600", "--repeat", "2"]
    study = subprocess.Popen(command, cwd=tmp_path, start_new_session=True, stderr=subprocess.DEVNULL)
    try:
        wait_until(lambda: len(processes_of(study.pid)) > 3)  # the fork server, its tracker, and a worker at least
        study.kill()
        study.wait()
        wait_until(lambda: not processes_of(study.pid))
    finally:
        with suppress(ProcessLookupError):
            os.killpg(study.pid, signal.SIGKILL)


def processes_of(session: int) -> list[str]:
    found = subprocess.run(["ps", "-s", str(session), "-o", "pid=,stat="], capture_output=True, text=True, check=False)
    return [line for line in found.stdout.splitlines() if "Z" not in line]


def wait_until(happened: Callable[[], bool]) -> None:
    deadline_s = time.monotonic() + 60
    while not happened():
        assert time.monotonic() < deadline_s
        time.sleep(0.2)
