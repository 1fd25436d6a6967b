"""`quorbit doctor`: what works on this machine, what is missing, and what to do about it.

Each part is tried, or looked for where the part itself looks, so that what is said here and what happens later agree.
"""

import platform
import shutil
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass
from importlib.util import find_spec
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from quorbit.commands.terminal import DONE, FAILED, print_line
from quorbit.commands.unix_only import why_no_nodes

EXAMPLE: Final = "smoke"
"""The example that is run: four satellites for some seconds."""
EXTRAS: Final = {
    "uvloop": ("mqtt", "for more punctual nodes"),
    "pandas": ("notebook", "for data frames of a result's tables"),
    "distributed": ("cluster", "for quorbit sweep --scheduler"),
}
"""Packages that Quorbit does without: the extra that brings each, and what it is good for. Brokers are told apart."""


@dataclass(frozen=True)
class Diagnosis:
    """What was found about one thing that people may want to use."""

    about: str
    there: bool
    says: str
    """What was found, or what is missing and how to get it."""

    def __str__(self) -> str:
        return f"{'ok' if self.there else 'missing':<9}{self.about:<24}{self.says}"


def doctor() -> int:
    """Say what is installed, what is missing, and what to do about it."""
    first = _run()
    print_line(first)
    for diagnosis in _others():
        print_line(diagnosis)
    return DONE if first.there else FAILED


def _run() -> Diagnosis:
    """Run an example as the user would, and keep nothing of it."""
    from importlib import metadata

    from quorbit.example_menu import Example

    about, said = "quorbit run", StringIO()
    try:
        from quorbit.commands.run import run

        with TemporaryDirectory() as folder, redirect_stdout(StringIO()), redirect_stderr(said):
            code = run(Example(EXAMPLE).file, out=Path(folder, "run"))
    except ImportError as error:
        return Diagnosis(about, False, f"{error}: pip install --upgrade quorbit brings the packages that it needs")
    if code != DONE:
        why = (said.getvalue().splitlines() or ["it says nothing"])[0]
        return Diagnosis(about, False, f"the example {EXAMPLE} ends with exit code {code}: {why}")
    return Diagnosis(about, True, f"Quorbit {metadata.version('quorbit')}, Python {platform.python_version()}")


def _others() -> Iterator[Diagnosis]:
    """Everything that `quorbit run` does without."""
    yield _brokers()
    yield _emulation()
    for package, (extra, use) in EXTRAS.items():
        there = find_spec(package) is not None
        yield Diagnosis(package, there, use if there else f'{use}: pip install "quorbit[{extra}]"')
    chromium = shutil.which("chromium")
    use = "for pictures and tests of pages, which are in Quorbit's repository"
    remedy = "" if chromium else ": on Debian and Ubuntu, apt install chromium"
    yield Diagnosis("Chromium", chromium is not None, use + remedy)


def _brokers() -> Diagnosis:
    """The brokers that real nodes can start."""
    from quorbit.launch.brokers import BROKERS, choose_broker

    about = "quorbit run --bus mqtt"
    if (why := why_no_nodes()) is not None:
        return Diagnosis(about, False, why)
    try:
        best = choose_broker()
    except ValueError as error:
        return Diagnosis(about, False, str(error))
    there = ", ".join(broker.name for broker in BROKERS if broker.available())
    return Diagnosis(about, True, best.warning or f"brokers: {there}")


def _emulation() -> Diagnosis:
    """Whether programs can have a network of their own."""
    from quorbit.emulate.isolation import IsolationError, check_isolation

    about = "quorbit emulate"
    try:
        check_isolation()
    except IsolationError as error:
        return Diagnosis(about, False, str(error))
    return Diagnosis(about, True, "programs can have a network of their own")
