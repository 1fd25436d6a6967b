"""What all tests of one test run share."""

from __future__ import annotations

import gc
import os
import signal

import pytest
from hypothesis import HealthCheck, settings

from tests import shipped_runs

pytest_plugins = ["tests.cpu_report"]

# Both limits are in wall time, so a busy machine would fail tests. Where CI is set, the parent profile is "ci".
settings.register_profile("quorbit", settings(), deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("quorbit")

# Who runs the tests in the background has Ctrl-C ignored, and every process that a test starts would inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_collection_finish() -> None:
    """Exempt the modules and collected tests from garbage collection, which would scan them again and again."""
    gc.freeze()


@pytest.fixture(scope="session", autouse=True)
def _shipped_runs(tmp_path_factory: pytest.TempPathFactory) -> None:
    """One folder for all processes that xdist has started."""
    own = tmp_path_factory.getbasetemp()
    shipped_runs.folder = own.parent if "PYTEST_XDIST_WORKER" in os.environ else own
