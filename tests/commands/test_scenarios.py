"""Examples: run, listed, copied and completed by name, from any folder."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from quorbit import ScenarioError, load_scenario, simulate
from quorbit.cli import main
from quorbit.example_menu import FOLDER, Example, all_examples, example_names
from quorbit.example_topics import FIRST, TOPICS
from quorbit.study.plan import plan_study

TINY = 'title = "mine"\n[[committee]]\non = "laboratory"\ncount = 4\n[network]\nmodel = "fixed"\ndelay_ms = 100\n'
OWN = "starlink_elements"
"""The example that needs a file of its user's own."""


@pytest.fixture(autouse=True)
def _elsewhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def test_an_example_runs_by_its_name(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["run", "smoke", "--json"]) == 0
    scenario = json.loads(capsys.readouterr().out)["scenario"]
    assert scenario["question"] == Example("smoke").text("question")
    assert scenario["expectation"] == Example("smoke").text("expectation")
    folder = tmp_path / "runs/latest"
    assert load_scenario(folder / "scenario.toml") == load_scenario("smoke")


@pytest.mark.parametrize("name", ["smoke", "papers/cometbft_qa"])
def test_a_file_of_that_name_wins(tmp_path: Path, name: str) -> None:
    shipped = load_scenario(name)
    assert shipped == load_scenario(FOLDER / f"{name}.toml")
    file = tmp_path / f"{name}.toml"
    file.parent.mkdir(exist_ok=True)
    file.write_text(TINY)
    assert load_scenario(name).title == "mine"
    file.rename(tmp_path / name)
    assert load_scenario(name).title == "mine"
    (tmp_path / name).unlink()
    (tmp_path / name).mkdir()
    assert load_scenario(name) == shipped, "a folder is no scenario"


@pytest.mark.validate
@pytest.mark.parametrize("command", ["run", "sky", "bound", "compare", "emulate"])  # the last two refuse it then
def test_a_command_says_which_file_hides_an_example(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["scenarios", "--copy", "smoke"]) == 0
    main([command, "smoke"])
    assert "reads" not in capsys.readouterr().err, "a copy says the same"
    Path("smoke.toml").write_text(TINY)
    main([command, "smoke"])
    assert "reads ./smoke.toml, not the example of that name\n" in capsys.readouterr().err
    main([command, "smoke.toml"])
    assert "reads" not in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "why"),
    [
        ("smokes", 'smokes: no such file, did you mean "smoke"?'),
        ("smoke.toml", 'smoke.toml: no such file, did you mean "smoke"?'),
        ("scenarios/smoke.toml", 'scenarios/smoke.toml: no such file, did you mean "smoke"?'),
        ("cometbft_qa", 'cometbft_qa: no such file, did you mean "papers/cometbft_qa"?'),
        ("claims/power", "claims/power: is a study of many runs: quorbit sweep claims/power"),
        ("protocols", "protocols: is a study of many runs: quorbit sweep protocols"),
        ("zzz", "zzz: no such file; quorbit scenarios lists the examples"),
    ],
)
def test_a_wrong_name_is_one_sentence(name: str, why: str) -> None:
    with pytest.raises(ScenarioError) as caught:
        load_scenario(name)
    assert caught.value.problems == (why.replace("/", os.sep),)


def test_a_study_file_is_no_scenario(capsys: pytest.CaptureFixture[str]) -> None:
    Path("move.toml").write_text('[study]\nscenario = "smoke"\n')
    assert main(["run", "move.toml"]) == 2
    assert capsys.readouterr().err == "move.toml: is a study of many runs: quorbit sweep move.toml\n"


# -- the list ---------------------------------------------------------------------------------------------------------


def test_the_list_has_each_example_with_its_question(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["scenarios", "--all"]) == 0
    text = capsys.readouterr().out
    assert max(map(len, text.splitlines())) <= 120
    entries = {line.split()[0]: line for line in text.splitlines() if re.match(r"  \w", line)}
    assert text.startswith("Real chains:\n  bitcoin ")
    assert sorted(entries) == sorted(all_examples())
    assert len(entries) == len(list(FOLDER.rglob("*.toml")))
    assert {name for times in TOPICS.values() for name in times} == set(entries), "each example has a topic"
    assert all(re.match(r"  \S+ +\d+ (s|min)  \S", line) for line in entries.values())
    words = " ".join(text.split())
    assert all(example.text("question") in words for example in all_examples().values())
    assert words.count("Needs a file of your own: --set shell.0.file=PATH") == 1


def test_the_short_list_says_how_many_more_there_are(capsys):
    assert main(["scenarios"]) == 0
    text = capsys.readouterr().out
    assert sorted(re.findall(r"^  (\S+)", text, re.MULTILINE)) == sorted(FIRST)
    assert f"--all lists {len(all_examples()) - 18} more" in text


@pytest.mark.validate
@pytest.mark.parametrize("name", sorted({*FIRST} & {*example_names()}))
@pytest.mark.ci_cases("hijacked_relays", "orbit_*", "sample", "smoke")
def test_the_first_examples_need_no_warning(name):
    result = simulate(load_scenario(name))
    assert (result.ok, result.warnings) == (True, [])


def test_the_list_as_json(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["scenarios", "--json"]) == 0
    listed = {each["name"]: each for each in json.loads(capsys.readouterr().out)}
    assert {name for name, each in listed.items() if each["needs"]} == {OWN}
    for name, each in listed.items():
        assert each["question"].endswith("?"), name
        assert each["command"] == "sweep" or each["expectation"].endswith("."), name
        assert Path(each["file"]).is_file(), name


def test_the_list_fits_a_terminal(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "80")
    assert main(["scenarios"]) == 0
    assert max(map(len, capsys.readouterr().out.splitlines())) in range(70, 81)


@pytest.mark.validate
def test_listing_imports_little() -> None:
    script = """
import sys
from quorbit.cli import main
assert main(["scenarios"]) == 0
heavy = {"numpy", "rich.table", "quorbit.scenario"} & sys.modules.keys()
assert not heavy, heavy
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")


# -- copies -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", example_names())
def test_a_copy_is_the_example_with_all_that_it_reads(
    tmp_path: Path, name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["scenarios", "--copy", name]) == 0
    *files, empty, then = capsys.readouterr().out.splitlines()
    assert sorted(files) == sorted(str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*.*"))
    command = "emulate" if "program" in Example(name).tables else "run"
    assert (empty, then.split()[:4]) == ("", ["next:", "quorbit", command, str(Path(f"{name}.toml"))])
    if name == OWN:
        assert then.endswith(" --set shell.0.file=PATH")
        with pytest.raises(ScenarioError, match=r"name their file: --set shell\.0\.file=PATH$"):
            load_scenario(name)
        return
    copied, shipped = load_scenario(f"{name}.toml").toml(), load_scenario(FOLDER / f"{name}.toml").toml()
    assert str(FOLDER) not in copied, "the copy reads a table that was not copied"
    # The values of a copy are the user's own, and so only their origin differs.
    assert copied.replace(str(tmp_path), str(FOLDER)).partition("[origin")[0] == shipped.partition("[origin")[0]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("name", ["forks", "few_satellites", "claims/power", "papers/solana_live"])
def test_a_copied_study_uses_the_copy_of_its_scenario(name, capsys):
    assert main(["scenarios", "--copy", name]) == 0
    study, scenario, *_, then = capsys.readouterr().out.splitlines()
    assert then == f"next: quorbit sweep {study}"
    Path(scenario).write_text(Path(scenario).read_text().replace('title = "', 'title = "Mine: '))
    assert all(each.title.startswith("Mine: ") for each in plan_study(Path(study), {}).sweep.variants.values())


def test_nothing_is_written_over_a_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["scenarios", "--copy", "fibre_pbft"]) == 0
    assert main(["scenarios", "--copy", "ground_relay_pbft"]) == 0, "both read the same table"
    (tmp_path / "fibre_pbft.toml").write_text("mine")
    (tmp_path / "clients_hotstuff.toml").symlink_to("nowhere")
    capsys.readouterr()
    for name in ("fibre_pbft", "clients_hotstuff"):
        assert main(["scenarios", "--copy", name]) == 2
        out, err = capsys.readouterr()
        assert out == ""
        assert f"there is another {name}.toml here; nothing was written" in err
        assert err.count("\n") == 1
    assert (tmp_path / "fibre_pbft.toml").read_text() == "mine"
    assert not (tmp_path / "nowhere").exists()


@pytest.mark.parametrize(
    ("name", "why"), [("smok", 'no example is called "smok", did you mean "smoke"?'), ("../x", "no example is called")]
)
def test_only_examples_are_copied(name: str, why: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["scenarios", "--copy", name]) == 2
    assert why in capsys.readouterr().err


def test_where_nothing_can_be_written(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "data").write_text("")
    assert main(["scenarios", "--copy", "fibre_pbft"]) == 2
    assert "data: cannot be written: File exists" in capsys.readouterr().err
    assert [path.name for path in tmp_path.iterdir()] == ["data"]


# -- tab completion ---------------------------------------------------------------------------------------------------


def completed(line: str, **environment: str) -> list[str]:
    """What bash offers for the last word of a line."""
    words = {"_QUORBIT_COMPLETE": "complete_bash", "COMP_WORDS": line, "COMP_CWORD": str(line.count(" "))}
    command = [sys.executable, "-m", "quorbit.cli"]
    done = subprocess.run(
        command, env={**os.environ, **words, **environment}, capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.split()


@pytest.mark.validate
def test_tab_completes_commands_examples_files_and_protocols(tmp_path: Path) -> None:
    (tmp_path / "starling.toml").write_text(TINY)
    assert completed("quorbit sc") == ["scenarios", "schema"]
    examples = ["starlink_elements", "starlink_miners", "starlink_shell1_hotstuff"]
    assert completed("quorbit run star") == ["starling.toml", *examples]
    assert completed("quorbit scenarios --copy star") == examples
    assert completed("quorbit fuzz hot") == ["hotstuff", "hotstuff2"]


def test_completion_can_be_installed(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    # Typer looks for a shell among the parents of this process, where there need not be one.
    monkeypatch.setattr("typer.completion._get_shell_name", lambda: "bash")
    assert main(["--show-completion"]) == 0
    assert "complete -o default" in capsys.readouterr().out
