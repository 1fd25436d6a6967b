"""`import quorbit`: what a notebook sees of it."""

import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import numpy as np
import pytest

import quorbit
from quorbit.cli import main


def test_the_tab_key_offers_what_there_is_and_nothing_else() -> None:
    assert dir(quorbit) == sorted([*quorbit.__all__, "protocol"])
    assert all(getattr(quorbit, name) for name in dir(quorbit))
    with pytest.raises(AttributeError, match="module 'quorbit' has no attribute 'simulat'"):
        getattr(quorbit, "simulat")  # noqa: B009 - for checkers the name must not stand here


def test_a_result_at_a_prompt_is_one_line() -> None:
    result = quorbit.simulate(quorbit.load_scenario("smoke", ["duration_s=1"]))
    assert repr(result) == f"<Result: pbft, 1 s, seed 1, ok, digest {result.digest[:16]}>"


def test_settings_are_given_as_python_has_them(tmp_path: Path) -> None:
    """`set` and `seed` do what `--set` and `--seed` do, with values in place of text; the seed goes last."""
    settings = {"duration_s": np.float64(0.5), "committee.count": 7, "workload": {"transactions_per_s": 9}, "seed": 8}
    scenario = quorbit.load_scenario("smoke", ["duration_s=9"], seed=3, set=settings)
    assert (scenario.duration_s, scenario.committee[0].count, scenario.seed) == (0.5, 7, 3)
    tables = {"committee": [{"on": "laboratory", "count": 4}], "network": {"model": "fixed"}}
    assert quorbit.make_scenario(tables, seed=3, set={"network.delay_ms": 5}).network.delay_ms == 5
    with pytest.raises(quorbit.ScenarioError, match=r"^set duration_s = 'long': must be a number"):
        quorbit.load_scenario("smoke", set={"duration_s": "long"})
    quorbit.simulate(scenario).write(str(tmp_path))
    assert quorbit.Result.read(str(tmp_path)).seed == 3


def test_a_whole_number_may_be_written_with_a_point() -> None:
    settings = ["committee.count=4.0", "seed=3.0", "consensus.parameters.window=2.0", "duration_s=1"]
    scenario = quorbit.load_scenario("smoke", settings)
    assert scenario == quorbit.load_scenario("smoke", [setting.replace(".0", "") for setting in settings])
    with pytest.raises(quorbit.ScenarioError, match="must be an integer"):
        quorbit.load_scenario("smoke", ["committee.count=4.5"])


def test_the_package_tells_its_version() -> None:
    assert quorbit.__version__ == version("quorbit")


class Arrivals(quorbit.Observer):
    def __init__(self) -> None:
        self.count = 0

    def received(self, now_ns: int, *_: object) -> None:
        self.count += 1


def test_an_observer_learns_of_each_arrival() -> None:
    arrivals = Arrivals()
    result = quorbit.simulate(quorbit.load_scenario("smoke", ["duration_s=1"]), observers=[arrivals])
    assert arrivals.count == result.engine.deliveries > 0


@pytest.mark.validate
def test_the_package_runs_as_the_command() -> None:
    done = subprocess.run([sys.executable, "-m", "quorbit", "--version"], capture_output=True, text=True, check=True)
    assert done.stdout.startswith("quorbit ")


LABORATORY = """
duration_s = 0.2
network = { model = "fixed", delay_ms = 10 }
committee = [{ on = "laboratory", count = 4 }]
"""


def test_simulate_takes_a_name_or_a_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("mine.toml").write_text(LABORATORY)
    given = ("mine", "mine.toml", tmp_path / "mine.toml", quorbit.load_scenario("mine"))
    assert len({quorbit.simulate(each).digest for each in given}) == 1
    with pytest.raises(quorbit.ScenarioError, match=r'^smoek: no such file, did you mean "smoke"'):
        quorbit.simulate("smoek")


@pytest.mark.parametrize(
    ("function", "given", "message"),
    [
        ("simulate", {"seed": 1}, "a file's path or an example's name, not dict; make_scenario builds a Scenario from"),
        ("simulate", None, "a file's path or an example's name, not NoneType$"),
        ("run_study", {"seed": 1}, "not dict; make_scenario builds"),
        ("load_scenario", {"seed": 1}, "not dict; make_scenario builds"),
        ("load_scenario", 3, "not int$"),
        ("make_scenario", "smoke", "a dictionary of tables, not str; load_scenario reads a file or an example"),
    ],
)
def test_a_scenario_of_the_wrong_type_is_named(function: str, given: object, message: str) -> None:
    with pytest.raises(TypeError, match=message):
        getattr(quorbit, function)(given)


def test_a_result_has_the_answer_that_the_command_prints(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "mine.toml").write_text(f'{LABORATORY}[[fault]]\nkind = "crash"\ntarget = ["replica/0", "replica/1"]\n')
    main(["run", str(tmp_path / "mine.toml"), "--out", str(tmp_path / "run")])
    _, *printed = capsys.readouterr().out.partition("\n\n")[0].splitlines()
    result = quorbit.Result.read(tmp_path / "run")
    assert result.answer.split() == " ".join(printed).split()
    assert result.answer == quorbit.simulate(tmp_path / "mine.toml").answer
    assert "answer" not in result.to_dict()
