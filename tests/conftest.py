"""What all tests of one test run share."""

from __future__ import annotations

import gc
import os
import signal
from collections import Counter
from collections.abc import Generator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from tests.shared import element_sets

pytest_plugins = ["tests.cpu_report"]

# Both limits are in wall time, so a busy machine would fail tests. Where CI is set, the parent profile is "ci".
settings.register_profile("quorbit", settings(), deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("quorbit")

# Who runs the tests in the background has Ctrl-C ignored, and every process that a test starts would inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Exempt modules and collected tests from garbage collection, which took a fifth of the time to load them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(50_000)  # as the command line does, so after the first test that calls it in any case
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the cases beyond a test's `quick_cases` as `validate`, before `-m` selects by that mark."""
    seen = Counter[str]()
    for item in items:
        if mark := item.get_closest_marker("quick_cases"):
            test = item.nodeid.partition("[")[0]
            seen[test] += 1
            if seen[test] > mark.args[0]:
                item.add_marker("validate")


@pytest.fixture(scope="session", autouse=True)
def _shipped_runs(tmp_path_factory: pytest.TempPathFactory) -> None:
    """One folder for all processes that xdist has started."""
    from tests import shipped_runs  # late, so that xdist starts its workers without importing Quorbit first

    own = tmp_path_factory.getbasetemp()
    shipped_runs.folder = own.parent if "PYTEST_XDIST_WORKER" in os.environ else own


@pytest.fixture(autouse=True)
def _hosts_catch_up(request: pytest.FixtureRequest) -> Generator[None]:
    """Fail a test in which a simulated run warns that a host did not catch up. The fuzzer judges its own runs."""
    if request.node.get_closest_marker("falls_behind") or request.path.parent.name in ("fuzz", "mutants"):
        yield
        return
    from quorbit.virtual import simulation

    build_result, sentences = simulation.build_result, []

    def build_and_judge(*parts):
        result = build_result(*parts)
        sentences.extend(check.detail for check in result.safety.checks if check.kind == "advisory" and not check.ok)
        return result

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(simulation, "build_result", build_and_judge)
        yield
    assert not sentences


@pytest.fixture(params=["Iridium excerpt", "Iridium"])
def iridium_file(request: pytest.FixtureRequest) -> Path:
    """Real element sets: the excerpt in the repository, then the full file where the reference data is present."""
    return element_sets(request.param)


@pytest.fixture(params=["Starlink excerpt", "Starlink"])
def starlink_file(request: pytest.FixtureRequest) -> Path:
    """The same for Starlink. Two satellites of each file cannot be propagated."""
    return element_sets(request.param)
