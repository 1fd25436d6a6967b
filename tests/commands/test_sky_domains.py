"""`quorbit sky --domains` and `--data`: tables for people, JSON for programs, and commands that work as printed."""

import json
import shlex

import pytest

from quorbit.cli import main

SMOKE = "smoke"


def found(capsys, *arguments):
    assert main(["sky", SMOKE, *arguments, "--json"]) == 0
    return json.loads(capsys.readouterr().out)


def test_the_command_under_the_table_shows_the_halt(capsys, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    assert main(["sky", SMOKE, "--set", "seed=3", "--domains"]) == 0
    *table, _, sentence, command = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in table[2:]] == ["planes", "altitudes", "shells", "operators"]
    assert sentence == "No quorum is connected without plane/star/4, as this run shows:"
    program, *arguments = shlex.split(command)
    assert program == "quorbit"
    assert main(arguments) == 1
    assert "The chain never started: " in capsys.readouterr().out


def test_every_cut_has_its_command(capsys):
    rows = found(capsys, "--domains")["domains"]
    for row in rows:
        assert row["cut_at_least"] <= row["cut_at_most"] <= row["there"]
        assert all(f'"{name}"' in row["run"] for name in row["cut"])


def test_a_longest_chain_has_no_quorum_to_lose(capsys):
    mined = ["--set", "consensus.protocol=longest_chain", "--domains"]
    for row in found(capsys, *mined)["domains"]:
        assert [row[key] for key in ("hold_a_third", "cut_at_least", "cut_at_most", "cut", "run")] == [None] * 3 + [
            [],
            None,
        ]
    assert main(["sky", SMOKE, *mined]) == 0
    assert "there is no quorum to lose" in capsys.readouterr().out


def test_a_cut_at_a_later_time_is_run_until_after_it(capsys):
    planes = found(capsys, "--domains", "--at", "90")["domains"][0]
    assert "window_s=[90]" in planes["run"]
    assert "duration_s=150" in planes["run"]


@pytest.mark.validate
def test_a_cut_lasts_until_replicas_come_back(capsys, tmp_path):
    # Three votes of four are a quorum: with one replica down, the plane of any other is a cut.
    down = [
        "--set",
        "shell.0.seam=closed",
        "--set",
        "duration_s=20",
        "--set",
        'fault.0={kind="crash", target="replica/0", window_s=[0, 2]}',
    ]
    planes = found(capsys, *down, "--domains", "--at", "1")["domains"][0]
    assert planes["cut_until_s"] == 2
    assert "window_s=[1, 2]" in planes["run"]
    assert main([*shlex.split(planes["run"])[1:], "--json", "--out", str(tmp_path / "run")]) == 0
    result = json.loads(capsys.readouterr().out)
    assert result["faults"][1]["recovery"]["committed_blocks"] == 0
    assert result["consensus"]["committed_blocks"] > 0


@pytest.mark.validate
def test_who_sleeps_in_the_shadow_does_so_after_the_run_too(capsys):
    asleep = ["--set", 'fault.0={kind="outage", target="all", during="shadow"}', "--data", "32/66"]
    for at_s in ("0", "4", "600", "86400"):
        assert found(capsys, *asleep, "--at", at_s)["data"]["columns_left"] < 66


def test_data_is_told_with_the_code_that_was_asked_for(capsys):
    data = found(capsys, "--data", "2/4")["data"]
    assert (data["needed"], data["columns"], data["data_survives"]) == (2, 4, 2)
    assert main(["sky", SMOKE, "--data", "2/4"]) == 0
    assert capsys.readouterr().out.startswith("Any 2 of 4 columns rebuild the data.")


def test_satellites_without_planes_are_told_of_too(capsys, scattered_file):
    scattered = ["starlink_elements", "--set", f"shell.0.file={scattered_file}", "committee.count=10"]
    assert main(["sky", *scattered, "--domains", "--data", "2/4"]) == 0
    shown = capsys.readouterr().out
    assert "planes  " not in shown
    assert "Their satellites are in no recognised plane." in shown


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (["--data", "64"], "64: must be how many columns suffice, and how many there are, such as 64/128"),
        (["--data", "9/8"], "9/8: must be how many columns suffice"),
        (["--domains", "--at", "0", "60"], "goes with one time --at alone"),
        (["--data", "4/8", "--between", "a", "b"], "goes with one time --at alone"),
    ],
)
def test_mistakes_are_one_sentence(capsys, arguments, why):
    assert main(["sky", SMOKE, *arguments]) == 2
    assert why in capsys.readouterr().err


def test_domains_need_satellites_between_members(capsys):
    assert main(["sky", "fibre_pbft", "--domains"]) == 2
    assert "needs a committee that connects through satellites" in capsys.readouterr().err


def test_a_cut_over_contacts_states_its_assumptions(capsys):
    assert main(["sky", "five_satellites", "--domains"]) == 0
    told = capsys.readouterr().out
    assert "gs/svalbard, gs/troll" in told
    assert "a contact in the 24 h from 0 s on. This assumes that contacts recur" in told


@pytest.mark.validate
def test_a_cut_over_contacts_halts_the_run(capsys, tmp_path):
    assert main(["sky", "five_satellites", "--domains", "--json"]) == 0
    told = json.loads(capsys.readouterr().out)
    assert "contacts recur" in told["assumes"]
    assert main([*shlex.split(told["domains"][-1]["run"])[1:], "--out", str(tmp_path / "run"), "--json"]) == 1
    assert json.loads(capsys.readouterr().out)["consensus"]["committed_blocks"] == 0


@pytest.mark.parametrize("option", [("--data", "2/4"), ("--spread-from", "troll")])
def test_times_over_the_links_of_one_moment_say_that_they_ignore_waiting(capsys, option):
    assert main(["sky", "five_satellites", *option]) == 0
    assert f"{option[0]} uses the links of one moment" in capsys.readouterr().err
