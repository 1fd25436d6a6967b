"""Install the commit as users do, from a wheel and from a git URL, and run the README's short commands with each.

Each gets a new environment outside the checkout, without extras or the developers' tools.
"""

import os
import re
import shlex
import subprocess
import sys
import tomllib
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.trees import ROOT, check_out
from tests.validate import git

TIMEOUT_S = 900


def short_commands(readme):
    """Return the README's commands in their order, except those whose line says that they take minutes."""
    found = re.findall(r"(?:^|`)(quorbit [^`#\n]+)(?=(.*))", readme, re.MULTILINE)
    return [command.strip() for command, rest in found if "minutes" not in rest]


def expected_output(checkout):
    """Return the commands to run, each with lines that it must print."""
    readme = (checkout / "README.md").read_text(encoding="utf-8")
    version = tomllib.loads((checkout / "pyproject.toml").read_text(encoding="utf-8"))["project"]["version"]
    answer = re.search(r"<!-- answer: .*?```\n(.*?)```", readme, re.DOTALL)[1]
    # `make demo` runs `quorbit demo`.
    expected = {"quorbit --version": version, "quorbit demo": ""} | dict.fromkeys(short_commands(readme), "")
    return expected | dict.fromkeys(("quorbit run small_pbft", "quorbit run small.toml --bus mqtt"), answer)


def saved_files(checkout):
    """Return the scenario that the README tells its reader to save, by its name."""
    readme = (checkout / "README.md").read_text(encoding="utf-8")
    return {"small.toml": re.search(r"^```toml\n(.*?)^```$", readme, re.DOTALL | re.MULTILINE)[1]}


def user_environment(programs):
    """Return variables with which nothing comes from the checkout or its environment, and no browser opens."""
    others = [each for each in os.get_exec_path() if not (Path(each).parent / "pyvenv.cfg").exists()]
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "QUORBIT_"))}
    return kept | {"PATH": os.pathsep.join([str(programs), *others]), "BROWSER": "true"}


def problem_of(command, expected, folder, environment):
    """Run a command, and say what is wrong with it, or return ""."""
    try:
        done = subprocess.run(
            shlex.split(command), cwd=folder, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    if done.returncode:
        return f"exit code {done.returncode}\n{done.stdout}{done.stderr}"
    printed = " ".join(done.stdout.split())
    missing = [line for line in expected.splitlines() if " ".join(line.split()) not in printed]
    return f"it does not print {missing[0]!r}\n{done.stdout}" if missing else ""


def install(source, folder):
    """Install into a new environment in `folder`, and return the variables of a user who has activated it."""
    subprocess.run([sys.executable, "-m", "venv", folder], check=True)
    environment = user_environment(folder / "bin")
    subprocess.run(["pip", "install", "--quiet", "--disable-pip-version-check", source], env=environment, check=True)
    return environment


def try_commands(source, checkout, folder):
    """Install `source`, and return for each command whether it passed."""
    print(f"Installing {source}")
    environment = install(source, folder / "environment")
    work = folder / "work"
    work.mkdir()
    for name, text in saved_files(checkout).items():
        (work / name).write_text(text, encoding="utf-8")
    passed = {}
    for command, expected in expected_output(checkout).items():
        print(f"  {command}: ", end="", flush=True)
        problem = problem_of(command, expected, work, environment)
        print(problem or "passed")
        passed[command] = not problem
    return passed


def main():
    commit = git("-C", ROOT, "rev-parse", "HEAD").decode().strip()
    with TemporaryDirectory() as name:
        folder = Path(name)
        # A new clone, because setuptools would also pack what an earlier build has left in build/.
        checkout = check_out(commit, folder / "checkout").root
        build = ["-m", "pip", "wheel", "--quiet", "--no-deps", f"--wheel-dir={folder}", checkout]
        subprocess.run([sys.executable, *build], check=True)
        sources = {"the wheel": next(folder.glob("*.whl")), "the git URL": f"git+{ROOT.as_uri()}@{commit}"}
        passed = {
            f"{command}, from {kind}": ok
            for number, (kind, source) in enumerate(sources.items())
            for command, ok in try_commands(source, checkout, folder / str(number)).items()
        }
    failed = "".join(f"; failed: {each}" for each, ok in passed.items() if not ok)
    print(f"\n{sum(passed.values())} of {len(passed)} commands passed, from the wheel and from the git URL{failed}")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
