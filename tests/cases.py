"""What `make test` leaves out of a test, and `make validate` adds: some of its cases, or most of its drawn examples."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from typing import Any

import pytest
from hypothesis import settings

EXAMPLES = "QUORBIT_EXAMPLES"
"""The environment variable with which `make validate` asks for all examples."""


def validated(cases: Iterable[Any]) -> list[Any]:
    """These cases of a parametrized test, for `make validate` only."""
    each = (case if isinstance(case, tuple) else (case,) for case in cases)
    return [pytest.param(*values, marks=pytest.mark.validate) for values in each]


def quickly(cases: Iterable[Any], quick: Callable[[Any], bool]) -> list[Any]:
    """All cases, of which `make test` runs those that are `quick`, and `make validate` the others."""
    return [case if quick(case) else validated([case])[0] for case in cases]


def drawn(few: int, many: int, **how: Any) -> Callable[[Any], Any]:
    """Configure an expensive property: `make test` draws a few examples, and `make validate` many."""
    # A short campaign, as in CI, has fewer examples too: all of them from 100 fuzzed scenarios on.
    share = min(1.0, int(os.environ.get("FUZZ_RUNS", "300")) / 100)
    count = max(few, round(many * share)) if os.environ.get(EXAMPLES) == "all" else few
    return lambda test: pytest.mark.drawn(settings(max_examples=count, **how)(test))
