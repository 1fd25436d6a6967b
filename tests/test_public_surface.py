"""What others may rely on is there: `docs/compatibility.md` says what that is.

`QUORBIT_REWRITE=1 pytest tests/test_public_surface.py` writes `tests/releases/interface/next.txt` anew, which has what
the next release will promise beyond `surface.txt`.
"""

import os

import pytest

from tests.releases.folders import INTERFACE
from tests.releases.public_surface import listing, promises, surface

PROMISED, NEXT = INTERFACE / "surface.txt", INTERFACE / "next.txt"
DECISION = """\
Somebody's command, file or program relies on it, so change it only where users gain. Then add the upgrade step to
CHANGELOG.md, and delete these lines in tests/releases/interface/surface.txt. A step that changes a scenario or a study
file also goes into tests/releases/upgrade_steps.py. docs/compatibility.md says what is public."""


@pytest.fixture(scope="module")
def today():
    return dict.fromkeys(surface())


def read(file):
    return promises(file.read_text(encoding="utf-8"))


def test_what_was_promised_is_there(today):
    gone = [promise for promise in read(PROMISED) if promise not in today]
    if gone:
        pytest.fail(f"These promises are gone or have changed:\n\n{listing(gone)}\n{DECISION}", pytrace=False)


def test_what_is_new_is_written_down(today):
    promised = read(PROMISED)
    new = listing(promise for promise in today if promise not in promised)
    if os.environ.get("QUORBIT_REWRITE"):
        NEXT.write_text(new, encoding="utf-8")
    assert new == NEXT.read_text(encoding="utf-8"), (
        "The public surface has other new things than tests/releases/interface/next.txt says. The next release "
        "promises them: if their names and defaults are meant to stay, write the file anew with "
        "QUORBIT_REWRITE=1 pytest tests/test_public_surface.py"
    )
