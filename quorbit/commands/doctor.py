"""`quorbit doctor`: reports what works on this machine, what is missing, and how to fix that.

Each check either tries a feature or calls the code with which the feature finds its dependencies. The report therefore
matches real behaviour.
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
lazy from importlib import metadata

from quorbit.commands.terminal import DONE, FAILED, print_line
from quorbit.commands.unix_only import why_no_nodes
from quorbit.install_advice import install_command
lazy from quorbit.commands.run import run
lazy from quorbit.emulate.isolation import IsolationError, check_isolation
lazy from quorbit.example_menu import Example
lazy from quorbit.launch.brokers import BROKERS, choose_broker

EXAMPLE: Final = "smoke"
"""The example that is run as a test: four satellites for a few seconds."""
EXTRAS: Final = {
    "uvloop": ("mqtt", "for more punctual nodes"),
    "aiohttp": ("serve", "for quorbit serve"),
    "pandas": ("notebook", "for data frames of a result's tables"),
    "distributed": ("cluster", "for quorbit sweep --scheduler"),
}
"""Optional packages, each with the extra that installs it and its purpose. Brokers are checked separately."""


@dataclass(frozen=True)
class Diagnosis:
    """The result of checking one feature or optional package."""

    about: str
    there: bool
    says: str
    """What was found, or what is missing and how to get it."""

    def __str__(self) -> str:
        return f"{'ok' if self.there else 'missing':<9}{self.about:<24}{self.says}"


def doctor() -> int:
    """Check the installation and suggest fixes."""
    first = _run()
    print_line(first)
    for diagnosis in _others():
        print_line(diagnosis)
    return DONE if first.there else FAILED


def _run() -> Diagnosis:
    """Check `quorbit run` by running the smoke example in a temporary folder."""
    about, said = "quorbit run", StringIO()
    try:
        with TemporaryDirectory() as folder, redirect_stdout(StringIO()), redirect_stderr(said):
            code = run(Example(EXAMPLE).file, out=Path(folder, "run"))
    except ImportError as error:
        return Diagnosis(about, False, f"{error}: in Quorbit's checkout, run {install_command('.')}")
    if code != DONE:
        why = (said.getvalue().splitlines() or ["it says nothing"])[0]
        return Diagnosis(about, False, f"the example {EXAMPLE} ends with exit code {code}: {why}")
    return Diagnosis(about, True, f"Quorbit {metadata.version('quorbit')}, Python {platform.python_version()}")


def _others() -> Iterator[Diagnosis]:
    """Check each optional feature and package, such as MQTT brokers, and yield a diagnosis for each."""
    yield _brokers()
    yield _emulation()
    for package, (_, use) in EXTRAS.items():
        there = find_spec(package) is not None
        yield Diagnosis(package, there, use if there else f"{use}: {install_command(package)}")
    chromium = shutil.which("chromium")
    use = "for pictures and tests of pages, which are in Quorbit's repository"
    remedy = "" if chromium else ": on Debian and Ubuntu, apt install chromium"
    yield Diagnosis("Chromium", chromium is not None, use + remedy)


def _brokers() -> Diagnosis:
    """Check which MQTT brokers are installed for `quorbit run --bus mqtt`."""
    about = "quorbit run --bus mqtt"
    if (why := why_no_nodes()) is not None:
        return Diagnosis(about, False, why)
    try:
        best = choose_broker()
    except ValueError as error:
        return Diagnosis(about, False, str(error))
    there = ", ".join(broker.name for broker in BROKERS if broker.available())
    return Diagnosis(about, True, "; ".join(filter(None, (f"brokers: {there}", best.warning))))


def _emulation() -> Diagnosis:
    """Check whether this machine allows the network namespaces that `quorbit emulate` needs."""
    about = "quorbit emulate"
    try:
        check_isolation()
    except IsolationError as error:
        return Diagnosis(about, False, str(error))
    return Diagnosis(about, True, "programs can have a network of their own")
