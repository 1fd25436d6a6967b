"""Options of `sweep` and `compare` are merged with a study's file, used, or named as unused."""

import json
from pathlib import Path

import pytest

from quorbit.cli import main
from tests.study.in_process import in_this_process

STUDY = """
[study]
scenario = "smoke"
vary = ["consensus.protocol=pbft,simplex", "shell.star.altitude_km=550,600"]
set = ["committee.0.count=7", "duration_s=2"]
"""
WITH_PROGRAM = """
duration_s = 0.2
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 10 }
program = [{ command = ["etcd"] }]
"""


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)
    Path("study.toml").write_text(STUDY)
    for name in ("etcd.toml", "other.toml"):
        Path(name).write_text(WITH_PROGRAM)


@pytest.fixture
def variants(monkeypatch):
    """The scenarios that a command line would compare, by name, without running them."""

    def of(command):
        sweeps = []
        monkeypatch.setattr("quorbit.commands.study.run_planned_study", lambda plan, _: sweeps.append(plan.sweep))
        assert main(command.split()) == 0
        return sweeps[0].variants

    return of


def test_set_and_seed_come_after_the_files_settings(variants, capsys):
    found = variants("sweep study.toml --set duration_s=1 --seed 9")
    assert len(found) == 4
    assert {(each.committee[0].count, each.duration_s, each.seed) for each in found.values()} == {(7, 1, 9)}
    assert not capsys.readouterr().err
    assert variants("sweep claims/censorship --set duration_s=5")


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--vary consensus.protocol=raft", {("raft", 550, 7), ("raft", 600, 7)}),
        ("--vary shell[0].altitude_km=700", {("pbft", 700, 7), ("simplex", 700, 7)}),
        ("--set shell.altitude_km=800", {("pbft", 800, 7), ("simplex", 800, 7)}),
        (
            "--set consensus.protocol=raft --vary committee.count=4,5",
            {("raft", 550, 4), ("raft", 600, 4), ("raft", 550, 5), ("raft", 600, 5)},
        ),
    ],
)
def test_varied_keys_merge_however_they_are_spelt(options, expected, variants):
    found = variants(f"sweep study.toml {options}").values()
    assert len(found) == len(expected)
    assert {(each.consensus.protocol, each.shell[0].altitude_km, each.committee[0].count) for each in found} == expected


def test_a_setting_inside_a_varied_table_is_kept(variants):
    found = variants('sweep smoke --vary consensus={protocol="pbft"},{protocol="raft"} --set consensus.delta_ms=777')
    assert [(each.consensus.protocol, each.consensus.delta_ms) for each in found.values()] == [
        ("pbft", 777),
        ("raft", 777),
    ]


def test_a_varied_table_keeps_its_own_values(variants):
    Path("study.toml").write_text(STUDY.replace('"duration_s=2"', '"workload.transactions_per_s=7"'))
    fixed = "sweep study.toml --set consensus.protocol=pbft shell.altitude_km=550"
    found = variants(f"{fixed} --vary workload={{transactions_per_s=3}},{{}}").values()
    assert [each.workload.transactions_per_s for each in found] == [3, 7]
    found = variants(f'{fixed} --vary committee=[{{on="star",count=4}}],[{{on="star"}}]').values()
    assert [each.committee[0].count for each in found] == [4, 7]


def test_keys_beside_the_study_are_named(variants, capsys):
    Path("study.toml").write_text(f"seed = 3\n{STUDY}[network]\nloss = 0.1\n")
    variants("sweep study.toml")
    assert "study.toml: only [study] is read, and not seed, network;" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("command", "warning"),
    [
        ("sweep smoke --set consensus.delta_ms=9 --vary consensus={delta_ms=200},{delta_ms=300}", "=9 has no effect"),
        ("sweep smoke --set duration_s=1 --vary duration_s=2,3", "--set duration_s=1 has no effect: --vary gives"),
        ("sweep smoke --vary consensus.first_leader=0,1", "draws this key. Leave leader out of --over"),
        ("sweep smoke --vary seed=1,2", "seed=1,2 has no effect"),
        ("sweep smoke --set committee.offset=3", "Leave places out of --over"),
        ("compare smoke fibre_pbft --set consensus.first_leader=1", "Leave leader out of --over"),
        ("sweep etcd.toml --set consensus.protocol=raft --over start,leader", "--over start has no effect"),
        ("sweep smoke --vary consensus.first_leader=0,1 --over start", ""),
    ],
)
def test_options_without_effect_are_named(command, warning, variants, capsys):
    variants(command)
    said = capsys.readouterr().err
    assert warning in said
    assert said.count("warning:") == bool(warning)


@pytest.mark.parametrize(
    ("command", "sentence"),
    [
        ("sweep smoke --vary shell.planes=6,7 shell.0.planes=8,9", "vary the same key"),
        ("sweep wrong.toml --set seed=1", "wrong.toml: set duration_s=-2"),
        ("sweep etcd.toml", "cannot run etcd: use quorbit emulate"),
        ("sweep etcd_in_orbit --vary committee.count=3,5", "cannot run etcd and"),
        ("compare etcd.toml other.toml", "cannot run etcd: use quorbit emulate"),
    ],
)
def test_refusals(command, sentence, capsys):
    Path("wrong.toml").write_text(STUDY.replace("duration_s=2", "duration_s=-2"))
    assert main(command.split()) == 2
    assert sentence in capsys.readouterr().err


def test_the_verdict_says_that_programs_did_not_run(capsys):
    caveat = "This is simulated PBFT: etcd did not run (see quorbit emulate)."
    assert main(["sweep", "etcd.toml", "--set", "consensus.protocol=pbft", "--repeat", "1"]) == 0
    printed = capsys.readouterr()
    assert printed.out.splitlines()[1].startswith(f"- {caveat}")
    assert "programs did not run" not in printed.out + printed.err
    assert json.loads(Path("studies/etcd/study.json").read_text())["sentences"][0] == caveat
    for out in "ab":
        assert main(["run", "etcd.toml", "--set", "consensus.protocol=pbft", "--out", out]) == 0
    capsys.readouterr()
    assert main(["compare", "a", "b", "--set", "duration_s=5", "--seed", "0"]) == 0
    said = capsys.readouterr()
    assert said.out.splitlines()[1].startswith(f"- {caveat}")
    assert "--set has no effect on stored runs" in said.err
    assert "--seed has no effect on stored runs" in said.err
