"""Campaigns: ours find nothing, mutants are found, and what is found is small and repeats with one command."""

import json
import os
import re
import signal
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager, suppress
from ctypes import c_bool
from itertools import count
from multiprocessing import RawValue, get_context
from pathlib import Path
from types import SimpleNamespace
from typing import TextIO

import pytest

from quorbit import Result
from quorbit.cli import main
from quorbit.fuzz import campaign as campaign_module
from quorbit.fuzz.campaign import _initialise_worker, run_campaign
from quorbit.fuzz.draw import committee_size, draw
from quorbit.fuzz.shrink import shrink
from quorbit.fuzz.trial import attempt
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.node.trace_observers import Observer
from quorbit.protocol import Block, Dag, ReplicaId
from quorbit.scenario import make_scenario
from quorbit.virtual.simulation import simulate
from tests.cases import RUNS, SEED, sized

MUTANTS = "tests.fuzz.mutants"


@pytest.mark.validate
@pytest.mark.timeout(900 + 10 * RUNS)  # against hangs; a scenario of OrbitBFT takes about three CPU seconds
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.seeded
def test_nothing_drawn_breaks_a_protocol_and_much_is_tried(protocol: str) -> None:
    runs = RUNS if RUNS >= 40 else RUNS // 5
    campaign = run_campaign(protocol, seed=SEED, runs=runs, processes=1)
    assert not campaign.failed, f"repeat with: quorbit fuzz {protocol} --seed {SEED} --runs {runs} --twins 0"
    assert campaign.runs == runs
    assert sum(campaign.features.values()) >= 3
    if runs < 40:  # fewer scenarios, as in CI, do not show every feature twice
        return
    wanted = ["restarts", "fetches", "orbits"]
    facts = load_protocol(protocol).facts
    shape = facts.shape
    if not facts.crashes_only:
        wanted += ["equivocations", "adversaries"]
    if not facts.reverts:
        wanted.append("partitions")
    if not facts.forks:
        wanted.append("view changes")
    if not (facts.forks or isinstance(shape, Dag)):
        wanted.append("locks")
    assert all(campaign.features[name] >= 2 for name in wanted), campaign.features
    assert facts.crashes_only or len(campaign.behaviours) >= 6


BROKEN_RULES = [
    ("ForgetfulSimplex", "no double vote", 7),
    ("CurtSimplex", "recovery", 7),
    ("SurprisedTendermint", "error: ProtocolError", 4),
    ("FickleRaft", "elections", 7),
    ("WaveringRaft", "elections", sized(8, 7)),
    ("CredulousRaft", "elections", sized(19, 2)),
    ("ForgetfulRaft", "elections", 7),
]
"""Where a mutant takes many scenarios to find, CI has a seed whose first scenario shows it."""
SHRINKABLE = [(mutant, check, 8 if mutant == "WaveringRaft" else seed) for mutant, check, seed in BROKEN_RULES]
"""With seed 7, the first failure of WaveringRaft needs the timing of its satellites, so shrinking must keep them."""


@pytest.mark.validate
@pytest.mark.parametrize(("mutant", "check", "seed"), BROKEN_RULES)
def test_a_campaign_finds_a_broken_rule(mutant: str, check: str, seed: int) -> None:
    failures = run_campaign(f"{MUTANTS}:{mutant}", seed=seed, runs=400, processes=1).failures
    assert check in failures[min(failures)].failed


@pytest.mark.validate
@pytest.mark.parametrize(("mutant", "check", "seed"), SHRINKABLE)
@pytest.mark.ci_cases("CurtSimplex-*")
def test_a_broken_rule_is_found_and_repeats_with_one_command(
    mutant: str,
    check: str,
    seed: int,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(tmp_path)
    name = f"{MUTANTS}:{mutant}"
    arguments = [
        "fuzz",
        name,
        "--twins",
        "0",
        "--steps",
        "0",
        "--runs",
        "400",
        "--seed",
        str(seed),
        "--out",
        "found",
        "--json",
    ]
    assert main(arguments) == 1
    out, err = capsys.readouterr()
    report = json.loads(out)
    failure = report["failure"]
    assert check in failure["checks"]
    assert report["scenarios"] >= failure["number"] + 1
    # Small: next to nothing is left of it.
    text = Path(failure["scenario"]).read_text()
    tables = tomllib.loads(text)
    assert len(tables.get("fault", [])) <= 3
    assert committee_size(tables) <= 7
    assert "shell" not in tables
    assert f"repeat with: quorbit run {failure['scenario']}" in err
    assert tables["question"].startswith(f"What breaks {name}?")
    trial = attempt({"fault": [], "expect": {}, **tables})
    assert check in trial.failed
    if not check.startswith("error"):
        assert main(["run", failure["scenario"], "--out", "again"]) == 1
        assert "FAILED" in capsys.readouterr().out
        assert check in [each.name for each in Result.read("again").safety.checks if not each.ok]


@pytest.mark.validate
@pytest.mark.full
def test_a_plane_that_nobody_helps_is_found() -> None:
    """It takes 13 replicas at least to lose one plane of four and go on, so it does not get as small as others do."""
    campaign = run_campaign(f"{MUTANTS}:UnhelpfulOrbitBft", seed=3, runs=10, processes=1)
    assert campaign.failures
    assert "recovery" in campaign.failures[min(campaign.failures)].failed


@pytest.mark.validate
def test_the_campaign_is_the_same_on_any_number_of_cores() -> None:
    one, two = (run_campaign("tendermint", seed=5, runs=6, processes=count) for count in (1, 2))
    assert (one.features, one.behaviours, one.deliveries) == (two.features, two.behaviours, two.deliveries)


def test_shrinking_keeps_what_fails_and_drops_the_rest() -> None:
    tables = next(
        found
        for found in (draw("pbft", 3, number) for number in range(500))
        if {"partition", "byzantine"} <= {fault["kind"] for fault in found["fault"]} and "shell" in found
    )

    def fails(candidate: dict[str, object]) -> bool:
        return any(fault["kind"] == "partition" for fault in candidate["fault"])

    smallest = shrink(tables, fails)
    (fault,) = smallest["fault"]
    assert fault["kind"] == "partition"
    assert len(fault["target"]) == 1
    assert fault["window_s"][1] - fault["window_s"][0] <= 0.051
    assert smallest["committee"] == [{"on": "laboratory", "count": 1}]
    assert smallest["network"]["model"] == "fixed"
    assert shrink(tables, lambda candidate: False) == tables


@pytest.mark.validate
def test_fuzz_takes_time_instead_of_a_number(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """On a clock that gains a second each time it is read, so that the speed of this machine does not matter."""
    readings = count()
    monkeypatch.setattr(campaign_module, "time", SimpleNamespace(monotonic=lambda: next(readings)))
    arguments = [
        "fuzz",
        "streamlet",
        "--minutes",
        "0.05",
        "--steps",
        "0",
        "--twins",
        "0",
        "--json",
        "--out",
        str(tmp_path),
    ]
    assert main(arguments) == 0
    report = json.loads(capsys.readouterr().out)
    assert report["scenarios"] >= 1
    assert report["failure"] is None
    assert set(report["scenarios_with"]) >= {"view changes", "locks", "equivocations", "restarts"}
    assert next(readings) > 3, "it ends when the time is up, and not before"


@pytest.mark.validate
def test_a_campaign_says_what_came_of_it_and_nothing_of_what_it_did_not_try(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["fuzz", "pbft", "--runs", "2", "--twins", "40"]) == 0
    text = capsys.readouterr().out
    assert text.splitlines()[1].strip() == "Nothing failed in 40 step schedules, 80 Twins schedules and 2 scenarios."
    assert "search" not in text, "it has one run for three scenarios"


@contextmanager
def fuzzing(*arguments: str) -> Iterator[tuple[subprocess.Popen[str], TextIO]]:
    """`quorbit fuzz` in a process group of its own, and the terminal on which it shows its progress.

    Whatever happens in the test, no process of the group outlives it.
    """
    terminal, its_end = os.openpty()
    command = [sys.executable, "-m", "quorbit", "fuzz", *arguments]
    with (
        open(terminal, encoding="utf-8", newline="") as progress,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=its_end, text=True, start_new_session=True) as fuzz,
    ):
        # Only the process holds it now, so that reading fails when that has ended, and does not wait for ever.
        os.close(its_end)
        try:
            yield fuzz, progress
        finally:
            with suppress(ProcessLookupError):
                os.killpg(fuzz.pid, signal.SIGKILL)


@pytest.mark.validate
def test_ctrl_c_keeps_what_was_seen_and_says_so() -> None:
    """Sent to the whole group, as a terminal does, once the campaign has shown its first scenario."""
    with fuzzing("pbft", "--minutes", "60", "--twins", "0", "--json") as (fuzz, progress):
        shown = ""
        while not re.search(r"[1-9][\d,]* scenarios", shown):
            shown += progress.read(1)
        os.killpg(fuzz.pid, signal.SIGINT)
        out, _ = fuzz.communicate()
    assert fuzz.returncode == 130
    assert json.loads(out)["scenarios"] >= 1


class Interrupting(Observer):
    """Presses Ctrl-C at each commit."""

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        os.kill(os.getpid(), signal.SIGINT)


def cut_short() -> bool:
    tables = {
        "duration_s": 2.0,
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 5},
        "consensus": {"protocol": "pbft"},
    }
    try:
        return simulate(make_scenario(tables), observers=[Interrupting()]).partial
    except KeyboardInterrupt:
        return True


@pytest.mark.validate
def test_ctrl_c_cuts_no_scenario_of_a_campaign_short() -> None:
    """It would look like a protocol that has come to a stop."""
    context = get_context("spawn")  # a fork server of an earlier test would shield both workers
    with ProcessPoolExecutor(1, context) as pool:
        assert pool.submit(cut_short).result()
    with ProcessPoolExecutor(1, context, _initialise_worker, (list(sys.path), RawValue(c_bool))) as pool:
        assert not pool.submit(cut_short).result()


def test_mistakes_are_one_sentence(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    assert main(["fuzz", "pbtf"]) == 2
    assert "there is no protocol 'pbtf': use pbft" in capsys.readouterr().err
    (tmp_path / "file").touch()
    assert main(["fuzz", "pbft", "--runs", "1", "--out", str(tmp_path / "file")]) == 2
    assert "cannot be written" in capsys.readouterr().err
