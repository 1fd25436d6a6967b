"""Algorithms without a chain: when their runs end, what is checked and said, and what is refused."""

import re
from copy import replace
from pathlib import Path

import pytest
from rich.console import Console

from quorbit import Result, ScenarioError, simulate
from quorbit.cli import main
from quorbit.node.contract import ProtocolError
from quorbit.protocol import GENESIS, Block, Committed, ProtocolFacts, Settled
from quorbit.report.figures.value_curves import values
from quorbit.report.page.run_page import report_page
from quorbit.report.summary import render_summary
from quorbit.report.trace.excerpts import around_failure
from quorbit.result import build_result, run_diagnosis
from quorbit.study.metrics.success import judge_success
from tests.report.test_page import Text
from tests.simulation.chainless import Shard, Staggered, crash, scenario

OF_CHAINS = re.compile(r"block|final|commit(?!tee)|stall|quorum|stake|leader|safety", re.IGNORECASE)
SILENT = {"kind": "byzantine", "behaviour": "silent", "target": "replica/3"}


def progress_of(result):
    return next(check for check in result.safety.checks if check.name == "progress")


def test_the_run_ends_with_the_last_finish():
    result = simulate(scenario("Chatty"))
    assert (result.outcome.kind, result.outcome.done_ms, result.engine.virtual_s) == ("finished", 400, 0.4)
    assert (result.ok, result.partial, progress_of(result).applies, result.warnings) == (True, False, True, [])
    assert judge_success(result) == 1
    assert result.answer.splitlines() == [
        "All 4 replicas finished within 400 ms.",
        "- At the end, number ranged from 0 to 3 at 4 replicas, with a mean of 1.5.",
    ]


@pytest.mark.parametrize(
    ("faults", "done_ms", "end_s", "left_out"),
    [
        ([crash(1, 0.05, 2)], 2200, 2.2, []),
        ([crash(1, 0, 2)], 2200, 2.2, []),
        ([crash(3, 0.05)], 300, 0.3, [3]),
        ([crash(3, 0.35)], 300, 0.35, [3]),
        ([crash(3, 5)], 400, 0.4, []),
        ([crash(3, 0.05, 1), crash(3, 1.1)], 300, 1.1, [3]),
        ([crash(0, 0.15)], 400, 0.4, []),
        ([crash(0, 0.15, 9)], 400, 0.4, []),
        ([SILENT], 300, 0.3, []),
    ],
)
def test_the_run_waits_for_each_replica_until_it_finishes_or_is_down_for_good(faults, done_ms, end_s, left_out):
    result = simulate(scenario(fault=faults))
    assert (result.outcome.done_ms, result.engine.virtual_s, result.outcome.replicas) == (done_ms, end_s, left_out)
    assert result.ok
    assert ("Replica 3 crashed without finishing." in result.answer) == bool(left_out)


def test_only_the_first_finish_counts():
    result = simulate(scenario(fault=[crash(0, 0.15, 0.26), crash(3, 0.39)]))
    assert (result.outcome.done_ms, result.engine.virtual_s) == (300, 0.39)


def test_a_fault_after_the_end_gets_a_warning():
    (warning,) = simulate(scenario(fault=[crash(3, 5)])).warnings
    assert warning.startswith("fault[0] changed nothing: the replicas had finished")


def test_progress_fails_if_only_some_finish():
    result = simulate(scenario(duration_s=0.25))
    assert (result.ok, progress_of(result).ok, judge_success(result)) == (False, False, 0)
    assert (result.outcome.kind, result.outcome.done_ms, result.outcome.replicas) == ("partly_finished", None, [2, 3])
    assert result.answer.startswith("2 of 4 replicas did not finish in 0.25 s: replicas 2 and 3.")


@pytest.mark.parametrize(("duration_s", "ok"), [(0.05, True), (0.25, True), (1, False)])
def test_a_scenario_may_expect_that_not_all_finish(duration_s, ok):
    assert simulate(scenario(duration_s=duration_s, expect={"progress": False})).ok == ok


def test_a_finish_that_a_busy_processor_reaches_after_the_limit_does_not_count():
    compute = {"signatures": "modelled", "sign_us": 0, "verify_us": 200_000}
    result = simulate(scenario(duration_s=0.5, compute=compute))
    assert (result.outcome.kind, result.engine.virtual_s) == ("unfinished", 0.5)


def test_an_algorithm_without_an_end_runs_for_its_length_and_gives_its_values(monkeypatch):
    monkeypatch.delattr(build_result, "measure_stalls")
    monkeypatch.delattr(run_diagnosis, "find_stop")
    monkeypatch.delattr(run_diagnosis, "cause_warnings")
    result = simulate(scenario("Endless"), cross_check=True)
    assert (result.outcome.kind, result.engine.virtual_s, result.ok) == ("unfinished", 60, True)
    assert (progress_of(result).applies, result.warnings, judge_success(result)) == (False, [], 0)
    assert result.answer.splitlines() == [
        "The run lasted 60 s, and no replica finished.",
        "- No message was sent after 0 s.",
        "- 60 s is the default length; for another, set duration_s.",
        "- At the end, number was 5 at 4 replicas.",
    ]


def test_replicas_that_all_crash_have_not_finished():
    result = simulate(scenario(fault=[{"kind": "crash", "target": "all", "window_s": [0.05]}]))
    assert (result.outcome.kind, result.outcome.done_ms) == ("unfinished", None)
    assert "No value of number held at the end" in result.answer


def test_a_run_that_is_stopped_does_not_fail(monkeypatch):
    monkeypatch.setattr("quorbit.virtual.event_loop._SLICE", 18)
    result = simulate(scenario("Chatty"), enough=lambda: True)
    assert (result.partial, result.ok, result.outcome.kind) == (True, True, "partly_finished")


@pytest.mark.parametrize("n", [1, pytest.param(120, marks=pytest.mark.validate)])
def test_one_replica_and_many_finish(n):
    result = simulate(scenario(n=n))
    assert (result.ok, result.outcome.done_ms) == (True, 100 * n)


@pytest.mark.validate
@pytest.mark.parametrize("duration_s", [0.05, 0.25, 9])
def test_no_output_speaks_of_a_chain(duration_s, tmp_path):
    groups = [{"on": "laboratory", "count": 3, "weight": 5}, {"on": "laboratory", "count": 2}]
    faults = [SILENT, crash(1, 0.01, 0.03), crash(4, 0.02), {"kind": "partition", "target": "replica/2"}]
    simulate(scenario(duration_s=duration_s, committee=groups, fault=faults), cross_check=True).write(tmp_path)
    result, console = Result.read(tmp_path), Console(record=True, width=200, quiet=False)
    console.print(render_summary(result), render_summary(result, verbose=True))
    page = re.sub(r"<(style|script|pre|code)\b.*?</\1>|<[^>]*>", " ", report_page(result, tmp_path), flags=re.DOTALL)
    stored = result.to_dict()
    checks = [(each.name, each.detail) for each in result.safety.checks]
    for text in (console.export_text(), page, str((list(stored["outcome"].values()), stored["warnings"], checks))):
        assert "replica" in text
        assert not OF_CHAINS.findall(text), text


@pytest.mark.parametrize(
    ("keys", "remedy"),
    [
        ({"duration_blocks": 5}, "give duration_s instead"),
        ({"client": [{"at": "lab/0", "transactions_per_s": 1}]}, "send the requests as messages"),
        ({"at_s": 100}, "choose the moment with start"),
        ({"expect": {"progress_after_s": 1}}, "has none; remove it"),
        ({"fault": [{"kind": "crash", "target": "leader"}]}, "has no chain; name a replica"),
    ],
)
def test_what_needs_a_chain_is_refused(keys, remedy):
    with pytest.raises(ScenarioError, match=remedy):
        scenario(**keys)


def test_a_block_interval_does_not_turn_blocks_into_seconds():
    consensus = {"protocol": "tests.simulation.chainless:Staggered", "parameters": {"block_interval_ms": 100}}
    with pytest.raises(ScenarioError, match="no blocks to count"):
        scenario(consensus=consensus, duration_blocks=5)


def test_a_load_gets_a_warning():
    (warning,) = simulate(scenario(workload={"transactions_per_s": 10})).warnings
    assert warning.endswith("remove [workload]")


def test_a_load_that_fills_the_blocks_of_groups_gets_no_warning():
    result = simulate(scenario("Shard", workload={"block_bytes": 10_000}))
    assert (result.outcome.done_ms, result.warnings) == (60, [])  # PBFT's three steps
    assert result.network.sent_bytes > 3 * 10_000


class Forking(Shard):
    def emit(self, *effects):
        for effect in effects:
            if isinstance(effect, Settled) and self.me == 1:
                effect = replace(effect, block=Block(GENESIS.id, 1, 99, 1, effect.block.payload))
            super().emit(effect)


@pytest.mark.validate
def test_a_fork_in_a_group_is_explained_although_the_run_has_no_blocks():
    result = simulate(scenario("Shard"), protocol=Forking)
    assert result.outcome.kind == "unsafe"
    assert "FAILED agreement: in a group of 4" in str(around_failure(result))
    words = Text(report_page(result, Path("run"))).words.partition("The scenario, with every default")[0]
    assert re.findall("block|stale|leader|bound check", words, re.IGNORECASE) == []


@pytest.mark.validate
@pytest.mark.parametrize("protocol", ["AtOnce", "Together"])
def test_the_figure_shows_the_values_with_which_the_run_ends(protocol):
    (axes,) = values(simulate(scenario(protocol, n=2))).axes
    for line, expected in zip(axes.lines, (10, 11), strict=True):
        assert line.get_ydata()[0] == expected
        assert line.get_xdata()[0] < line.get_xdata()[1] < axes.get_xlim()[1]


class Undeclared(Staggered):
    facts = ProtocolFacts(name="undeclared")


class Committing(Staggered):
    def on_timer(self, timer):
        self.emit(Committed(GENESIS))


@pytest.mark.parametrize(("protocol", "remedy"), [(Undeclared, "declare ProtocolFacts"), (Committing, "remove one")])
def test_a_protocol_must_fit_its_declaration(protocol, remedy):
    with pytest.raises(ProtocolError, match=remedy):
        simulate(scenario(), protocol=protocol)


@pytest.fixture
def command(tmp_path, monkeypatch, capsys):
    """Run a command in a folder with the scenario `s.toml`, and return its exit code and output."""
    monkeypatch.chdir(tmp_path)
    Path("s.toml").write_text(scenario().toml())

    def run(*arguments):
        code = main(list(arguments))
        return code, " ".join("".join(capsys.readouterr()).split())

    return run


@pytest.mark.parametrize("arguments", [("bound",), ("fuzz",), ("sweep", "--saturate")])
def test_commands_about_blocks_are_refused(command, arguments):
    code, said = command(*arguments, "s.toml")
    assert (code, "has no chain" in said) == (2, True)


SWEEP = ("sweep", "s.toml", "--repeat", "2", "--workers", "1", "--out", "out")


@pytest.mark.validate
def test_a_study_compares_the_time_to_finish(command):
    fault = 'fault=[{kind="crash",target="replica/0",window_s=[0.15,0.16]}]'
    code, said = command(*SWEEP, "--vary", "committee.0.count=4,6", "--set", fault)
    assert code == 0
    assert "from 400 to 600 ms" in said
    assert "Time to finish (ms) Last value of number" in said
    assert not OF_CHAINS.findall(said), said
    assert command("report", "out")[0] == command("plot", "out")[0] == 0
    assert "Time to finish" in Path("out/report.html").read_text()


@pytest.mark.validate
def test_a_study_names_the_runs_that_did_not_finish(command):
    _, said = command(*SWEEP, "--vary", "duration_s=0.05,0.25,1")
    assert "0.25 s, only some replicas finished in 2 of 2 runs: replicas 2, 3 did not finish" in said
    assert "0.05 s, no replica finished in 2 of 2 runs" in said
    assert not OF_CHAINS.findall(said), said


@pytest.mark.validate
def test_a_study_of_an_algorithm_without_an_end_compares_its_first_value(command):
    endless = "consensus.protocol=tests.simulation.chainless:Endless"
    code, said = command(*SWEEP, "--vary", "duration_s=25,45", "--set", endless)
    assert code == 0
    assert "Last value of number rises" in said
    assert "No replica finished, so the study compares the last value of number" in said


@pytest.mark.validate
def test_a_sensitivity_study_varies_nothing_about_blocks(command):
    code, said = command(*SWEEP, "--sensitivity")
    assert (code, "time to finish" in said) == (0, True)
    assert not re.findall("block|transaction|differ in length", said), said
