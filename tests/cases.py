"""Which cases of a test run in which tier, and at what size.

The quick tier is `make test`. The slow tier, marked `validate`, is what CI runs besides. The full tier, marked `full`,
is what only `make validate` runs. `tests/tiers.py` has the marks that divide a parametrized test among them.
"""

import os
from collections.abc import Callable, Iterable
from typing import Any

import pytest
from hypothesis import settings

EXAMPLES = "QUORBIT_EXAMPLES"
"""The environment variable with which the slow and the full tier ask for all examples."""
FIXED_SEED = 2026
SEED = int(os.environ.get("FUZZ_SEED", FIXED_SEED))
"""The seed of random cases. Mark a test that uses it `seeded`, so that `make validate` repeats it with new seeds."""
FULL_RUNS = 100
RUNS = int(os.environ.get("FUZZ_RUNS", FULL_RUNS))
"""The number of fuzzed scenarios for each protocol."""
SHARE = min(1.0, RUNS / FULL_RUNS)
"""How much of its sample a slow test draws: a fifth in CI."""


def sample(least: int, full: int) -> int:
    """The size of a slow test's sample, whose tolerance must follow from that size."""
    return min(full, max(least, round(full * SHARE)))


def sized(in_ci: Any, full: Any) -> Any:
    """Choose a size that is not in proportion to the sample, such as a smaller world for CI."""
    return full if SHARE == 1 else in_ci


def validated(cases: Iterable[Any]) -> list[Any]:
    """These cases of a parametrized test, which `make test` leaves out."""
    each = (case if isinstance(case, tuple) else (case,) for case in cases)
    return [pytest.param(*values, marks=pytest.mark.validate) for values in each]


def quickly(cases: Iterable[Any], quick: Callable[[Any], bool]) -> list[Any]:
    """All cases, of which `make test` runs those that are `quick`."""
    return [case if quick(case) else validated([case])[0] for case in cases]


def same_examples() -> bool:
    """Return `derandomize` for a property whose examples stay the same, except in the new cases of `make validate`."""
    return settings.default is not settings.get_profile("fresh")


def drawn(few: int, many: int, **how: Any) -> Callable[[Any], Any]:
    """Configure an expensive property: `make test` draws a few examples, and `make validate` many."""
    count = sample(few, many) if os.environ.get(EXAMPLES) == "all" else few
    return lambda test: pytest.mark.drawn(settings(max_examples=count, **how)(test))
