"""Reference data that lives beside a checkout and is not part of it."""

from pathlib import Path

import pytest

_SHARED = Path(__file__).resolve().parents[2] / "shared"


def shared(relative: str) -> Path:
    """A file or folder of reference data; skips the test, saying so, where it is absent."""
    path = _SHARED / relative
    if not path.exists():
        pytest.skip(f"the reference data {relative} is not beside this checkout")
    return path


def element_sets(name: str) -> Path:
    """Return a file of NORAD's element sets of 14 September 2022: Iridium, OneWeb or Starlink.

    Two excerpts are in the repository: "Iridium excerpt" has the first ten sets, and "Starlink excerpt" the first six
    and two pieces of debris that are about to re-enter.
    """
    if name.endswith(" excerpt"):
        return Path(__file__).parent / "network" / f"{name.lower().replace(' ', '_')}.tle"
    return shared(f"data/tle/{name}.tle")
