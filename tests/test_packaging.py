"""What people install: one package with every file, whatever it is built from, that runs anywhere.

The wheel is built from a clone, from its ZIP, where the links in `quorbit/` are text files as on Windows, and from the
sdist.
"""

import os
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from zipfile import ZipFile

import pytest

ROOT = Path(__file__).parents[1]
LINKS = {"consensus": "consensus", "network": "network", "node": "node", "scenarios": "examples"}
"""Folders at the top level, and what they are called in the package."""
BUILD = """
import sys
from setuptools import build_meta
_, folder, *kinds = sys.argv
for kind in kinds:
    getattr(build_meta, f"build_{kind}")(folder)
"""


def test_a_citation_has_the_version_of_the_package() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    assert f"\nversion: {project['version']}\n" in (ROOT / "CITATION.cff").read_text(encoding="utf-8")


def run(*command: str | Path, cwd: Path, **environment: str) -> str:
    """The output of a command that has to succeed."""
    known = {**os.environ, "PYTHONDONTWRITEBYTECODE": "1", **environment}
    done = subprocess.run(command, cwd=cwd, env=known, capture_output=True, text=True, check=False, timeout=600)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-4000:]
    return done.stdout


def build(source: Path, into: Path, *kinds: str) -> None:
    """Build an sdist or a wheel with the setuptools that is here, without a network."""
    run(sys.executable, "-c", BUILD, into, *kinds, cwd=source)


def content(wheel: Path) -> dict[str, bytes]:
    """Every file of a wheel but those that pip reads, whose order may differ."""
    with ZipFile(wheel) as archive:
        return {name: archive.read(name) for name in archive.namelist() if ".dist-info/" not in name}


@pytest.fixture(scope="module")
def checkout(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """What `git archive --format=zip` gives of the files as they are now, unpacked without links."""
    if not (ROOT / ".git").exists():
        pytest.skip("needs a git checkout")
    folder = tmp_path_factory.mktemp("zip")
    index = {"GIT_INDEX_FILE": str(folder / "index")}
    run("git", "add", "--all", cwd=ROOT, **index)
    tree = run("git", "write-tree", cwd=ROOT, **index).strip()
    run("git", "archive", "--format=zip", f"--output={folder / 'all.zip'}", tree, cwd=ROOT)
    with ZipFile(folder / "all.zip") as archive:
        archive.extractall(folder / "quorbit-main")
    return folder / "quorbit-main"


@pytest.fixture(scope="module")
def built(checkout: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with an sdist and a wheel, built from the ZIP."""
    source, folder = tmp_path_factory.mktemp("source") / "quorbit", tmp_path_factory.mktemp("built")
    shutil.copytree(checkout, source)
    build(source, folder, "sdist", "wheel")
    return folder


@pytest.fixture(scope="module")
def wheel(built: Path) -> Path:
    """The wheel built from the ZIP."""
    return next(built.glob("*.whl"))


def packaged(checkout: Path) -> Iterator[tuple[str, bytes]]:
    """Every file that belongs in the package, by its place there."""
    for folder in ("quorbit", *LINKS):
        for path in (checkout / folder).rglob("*"):
            place = path.relative_to(checkout / folder).as_posix()
            if path.is_file() and (folder != "quorbit" or place not in LINKS.values()):
                yield "/".join(filter(None, ("quorbit", LINKS.get(folder), place))), path.read_bytes()


@pytest.mark.validate
def test_the_wheel_has_every_file_once_and_nothing_beside_the_package(checkout: Path, wheel: Path) -> None:
    assert (checkout / "quorbit/consensus").read_text() == "../consensus", "a link, as a text file"
    found, expected = content(wheel), dict(packaged(checkout))
    assert found.keys() == expected.keys()
    assert found == expected
    assert len(found) > 200
    assert b"Brandon Rhodes" in found["quorbit/network/space/earth_rotation.license"]


@pytest.mark.validate
def test_a_clone_gives_the_same_wheel(checkout: Path, wheel: Path, tmp_path: Path) -> None:
    clone = shutil.copytree(checkout, tmp_path / "clone")
    for folder, name in LINKS.items():
        (clone / "quorbit" / name).unlink()
        (clone / "quorbit" / name).symlink_to(f"../{folder}")
    build(clone, tmp_path, "wheel")
    assert content(next(tmp_path.glob("*.whl"))) == content(wheel)


@pytest.mark.validate
def test_the_sdist_has_the_folders_of_the_repository_and_gives_the_same_wheel(
    checkout: Path, built: Path, wheel: Path, tmp_path: Path
) -> None:
    run("tar", "xzf", next(built.glob("*.tar.gz")), cwd=tmp_path)
    (source,) = tmp_path.iterdir()
    for folder in (*LINKS, "tests", "docs", "benchmarks"):
        ours = {path.relative_to(checkout) for path in (checkout / folder).rglob("*") if path.is_file()}
        assert {path.relative_to(source) for path in (source / folder).rglob("*") if path.is_file()} == ours
    build(source, tmp_path, "wheel")
    assert content(next(tmp_path.glob("*.whl"))) == content(wheel)


# -- where somebody else's files stand --------------------------------------------------------------------------------

SCRIPT = """
import multiprocessing

import consensus, network, node, testbed
from quorbit import load_scenario, simulate


def digest(seed):
    return simulate(load_scenario("smoke", [f"seed={seed}", "duration_s=1"])).digest


if __name__ == "__main__":
    assert {each.MINE for each in (consensus, network, node, testbed)} == {True}
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        assert pool.map(digest, [1, 2]) == [digest(1), digest(2)]
    import quorbit
    print(quorbit.__file__)
"""


@pytest.mark.validate
def test_an_installed_quorbit_lives_with_modules_of_the_same_names(wheel: Path, tmp_path: Path) -> None:
    """A script beside its own `network.py`, `node/`, `consensus/` and `testbed/` runs an example in a process pool."""
    installed, mine = tmp_path / "installed", tmp_path / "mine"
    with ZipFile(wheel) as archive:
        archive.extractall(installed)
    for name in ("network.py", "node/__init__.py", "consensus/__init__.py", "testbed/__init__.py"):
        (mine / name).parent.mkdir(parents=True, exist_ok=True)
        (mine / name).write_text("MINE = True\n")
    (mine / "script.py").write_text(SCRIPT)
    printed = run(sys.executable, "script.py", cwd=mine, PYTHONPATH=str(installed))
    assert printed == f"{installed / 'quorbit/__init__.py'}\n"


@pytest.mark.parametrize("name", ["consensus", "network", "node"])
def test_a_folder_of_the_checkout_says_under_which_name_it_is_imported(name: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", f"import {name}"], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.stderr.splitlines()[-1] == (
        f"ImportError: this folder is the package quorbit.{name}: import it by that name"
    )


# -- make -------------------------------------------------------------------------------------------------------------

LACKS_VENV = 'case "$2" in *ensurepip*) exit 1;; esac'
TOO_OLD = 'case "$2" in *version_info*) exit 1;; esac'
MAKES_IT = """
case "$2" in venv) mkdir -p .venv/bin; cp "$0" .venv/bin/python;; esac
echo "$@" >> calls
"""


def make(folder: Path, python: str) -> subprocess.CompletedProcess[str]:
    """Let `make` set itself up with a Python that is this shell script."""
    script = folder / "fake-python"
    script.write_text(f"#!/bin/sh\n{python}\n")
    script.chmod(0o755)
    command = ["make", ".venv/ready", f"PYTHON=./{script.name}"]
    outside = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")}
    return subprocess.run(command, cwd=folder, env=outside, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("python", "sentence"),
    [
        (TOO_OLD, "Quorbit needs Python 3.15: install it"),
        ("exit 127", "Quorbit needs Python 3.15: install it"),
        (LACKS_VENV, "lacks its module venv: install it, on Debian and Ubuntu with apt install python3-venv"),
    ],
)
def test_make_says_what_to_install_and_works_once_it_is_there(tmp_path: Path, python: str, sentence: str) -> None:
    for name in ("Makefile", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path)
    (tmp_path / ".venv/bin").mkdir(parents=True)  # as Debian's Python leaves it
    done = make(tmp_path, python)
    told, failed = done.stderr.splitlines()
    assert (done.returncode, done.stdout) == (2, "")
    assert sentence in told
    assert failed.startswith("make: ***")
    assert make(tmp_path, MAKES_IT).returncode == 0
    assert (tmp_path / ".venv/ready").is_file()
    assert "-m venv --clear .venv" in (tmp_path / "calls").read_text()


@pytest.mark.parametrize("is_old", [False, True])
def test_make_asks_uv_for_python_only_if_the_given_one_is_old(tmp_path: Path, is_old: bool) -> None:
    for name in ("Makefile", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path)
    uv = tmp_path / "build/uv/bin/uv"
    uv.parent.mkdir(parents=True)
    uv.write_text('#!/bin/sh\necho uv "$@" >> calls\n')
    uv.chmod(0o755)
    assert make(tmp_path, f'case "$2" in *"(3, 15)"*) exit {int(is_old)};; esac{MAKES_IT}').returncode == 0
    assert ("uv venv --clear --seed --python 3.15 .venv" in (tmp_path / "calls").read_text()) == is_old


@pytest.mark.parametrize(("target", "has_tools"), [("demo", False), ("test", True)])
def test_the_demo_installs_none_of_the_developers_tools(tmp_path: Path, target: str, has_tools: bool) -> None:
    for name in ("Makefile", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path)
    planned = subprocess.run(["make", "--dry-run", target], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert "--editable ." in planned.stdout
    assert ("--group dev" in planned.stdout) == has_tools


def test_every_test_in_real_time_is_in_the_folder_where_make_looks_for_it() -> None:
    tests = Path(__file__).parent
    marked = {file.parent for file in tests.rglob("test_*.py") if b"mark." + b"realtime" in file.read_bytes()}
    assert marked == {tests / "realtime"}
