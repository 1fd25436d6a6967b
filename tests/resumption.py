"""A pytest plugin with which a long run can end early, and be continued by the next.

pytest's own `--stepwise` and `--last-failed` write their state only at the end, so a killed run would lose it.
"""

import time
from pathlib import Path
from random import Random

import pytest

OUT_OF_TIME = "the time is up"
UNFINISHED = 75
"""The exit code if no case failed but some remain; EX_TEMPFAIL of sysexits.h."""
SKIPPED = ".skipped"
PASSED_BEFORE = pytest.StashKey[list]()


class Record:
    """Writes down each case once its teardown has passed too, and counts the cases that were not started.

    The cases that skip for a reason of their own go into a second file, which holds only those of the latest call.
    """

    def __init__(self, config):
        self.file = config.option.passed
        self.before = config.stash[PASSED_BEFORE]
        self.passing = set()
        self.remaining = 0
        self.skipped = []

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node):
        """A worker that replaces a crashed one must collect the same cases, although the file has grown."""
        node.workerinput["passed_before"] = self.before

    def pytest_runtest_logreport(self, report):
        if not report.passed:
            self.passing.discard(report.nodeid)
            if report.skipped and OUT_OF_TIME in str(report.longrepr):
                self.remaining += 1
            elif report.skipped:
                self.skipped.append(f"{report.nodeid}\n")
        elif report.when == "call":
            self.passing.add(report.nodeid)
        elif report.when == "teardown" and report.nodeid in self.passing:
            with self.file.open("a", encoding="utf-8") as lines:
                lines.write(f"{report.nodeid}\n")

    def pytest_sessionfinish(self, session, exitstatus):
        self.file.with_suffix(SKIPPED).write_text("".join(self.skipped), encoding="utf-8")
        if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self.before:
            session.exitstatus = pytest.ExitCode.OK
        elif exitstatus == pytest.ExitCode.OK and self.remaining:
            session.exitstatus = UNFINISHED

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self, report):
        """Keep those cases apart from the ones that skip for a reason of their own."""
        return ("remain", "", "REMAINS") if report.skipped and OUT_OF_TIME in str(report.longrepr) else None

    def pytest_terminal_summary(self, terminalreporter):
        terminalreporter.line(f"Cases that had passed before: {len(self.before):,}, in {self.file}")


def pytest_addoption(parser):
    parser.addoption("--passed", type=Path, metavar="FILE", help="leave out the cases in FILE, and add those that pass")
    parser.addoption("--deadline", type=float, metavar="TIME", help="start no case after this Unix time")
    parser.addoption("--shuffle", type=int, metavar="SEED", help="run the cases in random order")


def pytest_configure(config):
    if not config.option.passed:
        return
    if hasattr(config, "workerinput"):
        config.stash[PASSED_BEFORE] = config.workerinput["passed_before"]
        return
    file = config.option.passed = config.option.passed.absolute()  # tests change the working directory
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch()
    config.stash[PASSED_BEFORE] = file.read_text(encoding="utf-8").splitlines()
    config.pluginmanager.register(Record(config))


def pytest_collection_modifyitems(config, items):
    passed = set(config.stash.get(PASSED_BEFORE, ()))
    items[:] = [item for item in items if item.nodeid not in passed]
    if config.option.shuffle is not None:
        Random(config.option.shuffle).shuffle(items)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    deadline = item.config.option.deadline
    if deadline is not None and time.time() > deadline:
        pytest.skip(OUT_OF_TIME)
