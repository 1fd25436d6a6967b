"""Command lines of the documented interface that take real processes: see `tests/releases/`."""

import pytest

from tests.realtime.emulations import need_isolation
from tests.releases.folders import INTERFACE, copy_for_user
from tests.releases.played_commands import check, parts_of

pytestmark = [pytest.mark.validate, pytest.mark.realtime]
PARTS = parts_of((INTERFACE / "commands_in_real_time.txt").read_text(encoding="utf-8"))


@pytest.mark.parametrize("steps", PARTS.values(), ids=[title.replace(" ", "_") for title in PARTS])
def test_commands_do_what_they_did(steps, tmp_path, monkeypatch):
    if any("quorbit emulate" in command for command, _ in steps):
        need_isolation()
    copy_for_user(tmp_path, str(steps))
    monkeypatch.chdir(tmp_path)
    for command, expected in steps:
        check(command, expected)
