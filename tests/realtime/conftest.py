"""Tests of real processes leave none behind, also when they fail."""

from collections.abc import Iterator

import pytest

from tests.realtime.nodes import LAUNCHED


@pytest.fixture(autouse=True)
def _no_process_left() -> Iterator[None]:
    """End what a test has started and not waited for; a run without its launcher ends all other processes itself."""
    yield
    for process in LAUNCHED:
        process.kill()
        process.communicate()
    LAUNCHED.clear()
