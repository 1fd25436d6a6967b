"""Other projects' files, which may lie beside a checkout. Figures that we computed are in `tests/reference`."""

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
    """Return a file of NORAD's element sets of 14 September 2022: Iridium, OneWeb or Starlink."""
    return shared(f"data/tle/{name}.tle")
