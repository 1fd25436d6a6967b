"""The doctor: what it says is so, and its exit code is about `quorbit run` alone."""

import shlex
import subprocess
import sys
import tomllib
from importlib import util
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorbit.cli import main
from quorbit.commands import doctor
from quorbit.emulate import isolation
from quorbit.install_advice import install_command
from quorbit.launch import brokers

PYPROJECT = Path(__file__).parents[2] / "pyproject.toml"


def told(capsys: pytest.CaptureFixture[str]) -> dict[str, str]:
    """What is said of each thing, with the word before it."""
    lines = capsys.readouterr().out.splitlines()
    return {line[9:33].strip(): f"{line[:9].strip()}: {line[33:]}" for line in lines}


def test_all_that_quorbit_can_use_has_a_line(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["doctor"]) == 0
    about = told(capsys)
    assert about["quorbit run"].startswith("ok: Quorbit ")
    extras = tomllib.loads(PYPROJECT.read_text(encoding="utf-8"))["project"]["optional-dependencies"]
    packages = {package.partition(">=")[0]: extra for extra, some in extras.items() for package in some}
    own = {"quorbit[mqtt]": "serve"}
    assert packages == own | {package: extra for package, (extra, _) in doctor.EXTRAS.items()}
    assert about.keys() == {"quorbit run", "quorbit run --bus mqtt", "quorbit emulate", "Chromium", *doctor.EXTRAS}


def test_whatever_is_missing_comes_with_what_to_do_and_harms_no_run(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse() -> None:
        raise isolation.IsolationError("no network: allow it with sysctl")

    monkeypatch.setattr(doctor, "check_isolation", refuse)
    monkeypatch.setattr(brokers, "BROKERS", ())
    monkeypatch.setattr(doctor, "find_spec", lambda name: None)
    monkeypatch.setattr("shutil.which", lambda *_, **__: None)
    assert main(["doctor"]) == 0
    about = told(capsys)
    assert about.pop("quorbit run").startswith("ok: ")
    assert about.pop("quorbit emulate") == "missing: no network: allow it with sysctl"
    for sentence in about.values():
        assert sentence.startswith("missing: ")
        assert f"{shlex.quote(sys.executable)} " in sentence or "apt install" in sentence


@pytest.mark.parametrize(
    ("system", "python", "tools", "command"),
    [
        ("posix", "/my venv/python", {"pip", "uv"}, "'/my venv/python' -m pip install pandas"),
        ("posix", "/my tools/python", {"uv"}, "uv pip install --python '/my tools/python' pandas"),
        ("posix", "/bare/python", set(), "pip --python /bare/python install pandas"),
        ("nt", r"C:\a\python", {"pip"}, r"C:\a\python -m pip install pandas"),
        ("nt", r"C:\a b\python", {"uv"}, r'uv pip install --python "C:\a b\python" pandas'),
        ("nt", r"C:\a b\python", {"pip"}, r'"C:\a b\python" -m pip install pandas (in PowerShell, put & before it)'),
    ],
)
def test_the_advice_reaches_the_environment_in_use(system, python, tools, command, monkeypatch):
    monkeypatch.setattr("quorbit.escaping.os", SimpleNamespace(name=system))
    monkeypatch.setattr(sys, "executable", python)
    for finder in ("quorbit.install_advice.find_spec", "shutil.which"):
        monkeypatch.setattr(finder, lambda name: name if name in tools else None)
    assert install_command("pandas") == command


@pytest.mark.validate
def test_without_a_package_that_runs_need_it_says_which_and_fails() -> None:
    assert util.find_spec("sgp4") is not None
    program = "import sys; sys.modules['sgp4'] = None; from quorbit.cli import main; sys.exit(main(['doctor']))"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    first, *others = done.stdout.splitlines()
    assert first.startswith("missing  quorbit run")
    assert "sgp4" in first
    assert first.endswith(install_command("."))
    assert len(others) == len(doctor.EXTRAS) + 3
