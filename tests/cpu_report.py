"""A pytest plugin that measures each test's CPU time, with that of its fixtures and child processes.

`--cpu-report` prints the time by folder and the ten slowest tests. `--cpu-file FILE` writes one line per test.
"""

import os
import time
from collections import Counter
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import pytest

SLOWEST = 10
SHORT_TEST_S = 0.1
COLLECTION = "(start and collection)"


def running_children_cpu_s(pid: int) -> float:
    """Sum the CPU time of a process's running descendants, such as browsers and fork servers. It is 0 without /proc."""
    total_s = 0.0
    with suppress(OSError):  # a process may end while it is read
        for thread in os.listdir(f"/proc/{pid}/task"):
            for child in Path(f"/proc/{pid}/task/{thread}/children").read_bytes().split():
                fields = Path(f"/proc/{int(child)}/stat").read_bytes().rpartition(b")")[2].split()
                ticks = sum(map(int, fields[11:15]))  # utime, stime, cutime and cstime of proc_pid_stat(5)
                total_s += ticks / os.sysconf("SC_CLK_TCK") + running_children_cpu_s(int(child))
    return total_s


def descendants_cpu_s() -> float:
    """Return the CPU time of this process's descendants so far, whether they have ended or not."""
    times = os.times()
    return times.children_user + times.children_system + running_children_cpu_s(os.getpid())


class Meter:
    """Adds the CPU time to each test's last report, which xdist sends from its workers to the controller."""

    def __init__(self) -> None:
        self.counted_s = 0.0
        self.collection_s = 0.0
        self.descendants_s = 0.0
        self.taken_at_s = 0.0

    def take_s(self) -> float:
        """Return the CPU time since the last call. The total falls when a descendant is orphaned."""
        # Reading /proc would add a third to the thousands of short tests, which start no process.
        if time.monotonic() - self.taken_at_s > SHORT_TEST_S:
            self.descendants_s = descendants_cpu_s()
        self.taken_at_s = time.monotonic()
        before_s, self.counted_s = self.counted_s, time.process_time() + self.descendants_s
        return max(0.0, self.counted_s - before_s)

    def pytest_collection_finish(self) -> None:
        self.collection_s = self.take_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if report.when == "teardown":
            report.cpu_s = {report.nodeid: self.take_s(), COLLECTION: self.collection_s}
            self.collection_s = 0.0
        return report


class Summary:
    """Sums the reports, and prints or writes them."""

    def __init__(self, file: Path | None) -> None:
        self.cpu_s: Counter[str] = Counter()
        self.file = file
        if file:
            file.write_bytes(b"")

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        measured = {name: cpu_s for name, cpu_s in getattr(report, "cpu_s", {}).items() if cpu_s}
        self.cpu_s.update(measured)
        if self.file and measured:
            with self.file.open("a", encoding="utf-8") as lines:
                lines.writelines(f"{cpu_s:.3f}\t{name}\n" for name, cpu_s in measured.items())

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        tests = Counter({name: cpu_s for name, cpu_s in self.cpu_s.items() if name != COLLECTION})
        folders = Counter({COLLECTION: self.cpu_s[COLLECTION]})
        for name, cpu_s in tests.items():
            folders[name.partition("::")[0].rpartition("/")[0]] += cpu_s
        for title, rows in [
            (f"{self.cpu_s.total():.0f} CPU seconds, by folder", folders.most_common()),
            ("the slowest tests, in CPU seconds", tests.most_common(SLOWEST)),
        ]:
            terminalreporter.section(title, sep="-")
            for name, cpu_s in rows:
                terminalreporter.line(f"{cpu_s:7.1f}  {name}")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--cpu-report", action="store_true", help="print CPU time by folder, and the ten slowest tests")
    parser.addoption("--cpu-file", type=Path, metavar="FILE", help="also write each test's CPU seconds to FILE")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.cpu_report or config.option.cpu_file:
        config.pluginmanager.register(Meter())
        if not hasattr(config, "workerinput"):
            config.pluginmanager.register(Summary(config.option.cpu_file))
