"""What `make test` leaves out of a test, and `make validate` adds: some of its cases, or most of its drawn examples."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from typing import Any

import pytest
from hypothesis import settings

EXAMPLES = "QUORBIT_EXAMPLES"
"""The environment variable with which `make validate` asks for all examples."""
SHARE = min(1.0, int(os.environ.get("FUZZ_RUNS", "300")) / 100)
"""How much of its sample a slow test draws: a fifth in CI, and all of it from 100 fuzzed scenarios on."""


def sample(least: int, full: int) -> int:
    """The size of a slow test's sample, whose tolerance must follow from that size."""
    return min(full, max(least, round(full * SHARE)))


def validated(cases: Iterable[Any]) -> list[Any]:
    """These cases of a parametrized test, for `make validate` only."""
    each = (case if isinstance(case, tuple) else (case,) for case in cases)
    return [pytest.param(*values, marks=pytest.mark.validate) for values in each]


def quickly(cases: Iterable[Any], quick: Callable[[Any], bool]) -> list[Any]:
    """All cases, of which `make test` runs those that are `quick`, and `make validate` the others."""
    return [case if quick(case) else validated([case])[0] for case in cases]


def drawn(few: int, many: int, **how: Any) -> Callable[[Any], Any]:
    """Configure an expensive property: `make test` draws a few examples, and `make validate` many."""
    count = sample(few, many) if os.environ.get(EXAMPLES) == "all" else few
    return lambda test: pytest.mark.drawn(settings(max_examples=count, **how)(test))
