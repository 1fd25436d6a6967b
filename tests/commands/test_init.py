"""`quorbit init`: four files, all or none, and never over what is there."""

import re
import runpy
import sys
from pathlib import Path

import pytest

from quorbit import load_scenario, run_study, simulate
from quorbit.cli import main
from quorbit.commands.init import FILES, FORKING_FILES, VARIANT_FILES
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.scenario.assumptions import list_assumptions

STARTER = Path(__file__).parents[2] / "quorbit/starter"


def test_it_writes_all_files_and_says_so(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    folder = tmp_path / "new/folder"
    assert main(["init", str(folder)]) == 0
    out, err = capsys.readouterr()
    assert err == ""
    for name in FILES:
        assert str(folder / name) in out
        assert (folder / name).read_bytes() == (STARTER / name).read_bytes()
    assert sorted(path.name for path in folder.iterdir()) == sorted(FILES)


def test_it_leaves_other_files_alone(tmp_path: Path) -> None:
    (tmp_path / "notes.txt").write_text("mine")
    assert main(["init", str(tmp_path)]) == 0
    assert (tmp_path / "notes.txt").read_text() == "mine"


def test_what_is_there_is_named_and_nothing_is_written(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "scenario.toml").write_text("mine")
    (tmp_path / "my_protocol.py").symlink_to(tmp_path / "nowhere")
    assert main(["init", str(tmp_path)]) == 2
    out, err = capsys.readouterr()
    assert out == ""
    assert f"{tmp_path}/my_protocol.py, {tmp_path}/scenario.toml exist already; nothing was written" in err
    assert err.count("\n") == 1
    assert (tmp_path / "scenario.toml").read_text() == "mine"
    assert sorted(path.name for path in tmp_path.iterdir()) == ["my_protocol.py", "scenario.toml"]


@pytest.mark.parametrize(("where", "why"), [("file", "File exists"), ("file/folder", "Not a directory")])
def test_where_nothing_can_be_written(tmp_path: Path, capsys: pytest.CaptureFixture[str], where: str, why: str) -> None:
    (tmp_path / "file").write_text("")
    assert main(["init", str(tmp_path / where)]) == 2
    assert f"{where}: cannot be written: {why}" in capsys.readouterr().err


@pytest.fixture
def variant_of(tmp_path):
    def write(base):
        assert main(["init", str(tmp_path), "--from", base]) == 0
        return tmp_path

    yield write
    sys.modules.pop("my_variant", None)


@pytest.mark.parametrize("base", BUILT_IN)
def test_a_variant_derives_from_the_chosen_protocol(variant_of, base):
    folder = variant_of(base)
    assert sorted(path.name for path in folder.iterdir()) == sorted(VARIANT_FILES)
    assert runpy.run_path(folder / "my_variant.py")["MyVariant"].__bases__ == (load_protocol(base),)
    assert f"consensus.protocol={base},my_variant" in (folder / "study.toml").read_text()


@pytest.mark.validate
@pytest.mark.parametrize("base", ["hotstuff", "raft", "longest_chain"])
def test_a_variant_passes_its_tests_and_its_study_runs(variant_of, base):
    folder = variant_of(base)
    tests = [test for name, test in runpy.run_path(folder / "test_my_variant.py").items() if name.startswith("test_")]
    assert [test() for test in tests] == [None, None]
    study = run_study(folder / "study.toml", set={"duration_s": 2}, repeat=2, out=folder / "out")
    assert [mean is not None for mean in study.table()["mean"].to_pylist()] == [True, True] * (
        2 if base == "longest_chain" else 1
    )


@pytest.mark.validate
@pytest.mark.parametrize("base", ["alpenglow", "gasper"])
@pytest.mark.ci_cases("alpenglow")
def test_a_variant_of_a_slow_protocol_runs_for_long_enough(variant_of, base):
    folder = variant_of(base)
    tests = [test for name, test in runpy.run_path(folder / "test_my_variant.py").items() if name.startswith("test_")]
    assert [test() for test in tests] == [None, None]
    assert simulate(load_scenario(folder / "scenario.toml")).ok


@pytest.fixture
def forking(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", [*sys.path])  # the fuzzer adds the folder
    assert main(["init", str(tmp_path / "my"), "--forks"]) == 0
    yield tmp_path / "my"
    sys.modules.pop("my_chain", None)


def test_the_protocol_that_forks_comes_with_all_its_files(forking):
    shipped = {path.name for path in (STARTER / "forking").iterdir() if path.is_file()} - {"__init__.py"}
    assert {path.name for path in forking.iterdir()} == shipped == FORKING_FILES.keys()


@pytest.mark.parametrize("other", ["--application", "--language=go"])
def test_the_protocol_that_forks_is_no_application_and_in_python(tmp_path, capsys, other):
    assert main(["init", str(tmp_path), "--forks", other]) == 2
    assert "leave out" in capsys.readouterr().err
    assert not any(tmp_path.iterdir())


def test_the_protocol_that_forks_is_not_tried_without_an_interval(forking):
    assumptions = list_assumptions(load_scenario(forking / "scenario.toml"))
    names = [other.name for each in assumptions for other in each.alternatives]
    assert "half the block interval" in names
    assert "no pacing" not in names


@pytest.mark.validate
def test_the_protocol_that_forks_passes_its_tests(forking):
    tests = [test for name, test in runpy.run_path(forking / "test_my_chain.py").items() if name.startswith("test_")]
    assert [test() for test in tests] == [None, None, None]


@pytest.mark.validate
def test_the_fuzzer_finds_no_fault_in_the_protocol_that_forks(forking):
    options = ["--runs", "2", "--steps", "10", "--out", str(forking)]
    assert main(["fuzz", str(forking / "scenario.toml"), *options]) == 0


@pytest.mark.validate
def test_nothing_says_that_its_blocks_are_mined(forking, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(sys, "argv", ["quorbit"])  # a study's page shows the command
    run, study = tmp_path / "run", tmp_path / "study"
    scenario = [str(forking / "scenario.toml"), "--set", "duration_blocks=60"]
    attack, crash = 'fault=[{behaviour="replay", target=1}]', 'fault=[{kind="crash", target="all", window_s=[10]}]'
    rates = ["--vary", "consensus.parameters.extra_wait_ms=200,400", "--metric", "consensus.fork_rate.value"]
    main(["run", *scenario, crash, "--out", str(tmp_path / "stopped")])
    assert main(["run", *scenario, attack, "--verbose", "--out", str(run)]) == 0
    assert main(["report", str(run)]) == 0
    assert main(["trace", str(run), "--block", "stale", "--run-protocol"]) == 0
    assert main(["sweep", *scenario, *rates, "--repeat", "2", "--workers", "1", "--out", str(study)]) == 0
    assert main(["report", str(study)]) == 0
    pages = [(folder / "report.html").read_text(encoding="utf-8") for folder in (run, study)]
    said = " ".join([*capsys.readouterr(), *pages])
    assert [each for each in ("attacker proposed", "no proposer is left", "Blocks are made") if each not in said] == []
    assert re.findall(r".{0,60}\b(?:mine[ds]?|miners?|mining|hash power)\b.{0,60}", said, re.IGNORECASE) == []


@pytest.mark.parametrize(
    ("options", "why"),
    [("hotstuf", "is not a built-in"), ("pbft --language go", "leave out"), ("pbft --forks", "leave out")],
)
def test_a_variant_that_cannot_be_written(tmp_path, capsys, options, why):
    assert main(["init", str(tmp_path), "--from", *options.split()]) == 2
    assert why in capsys.readouterr().err
    assert not any(tmp_path.iterdir())
