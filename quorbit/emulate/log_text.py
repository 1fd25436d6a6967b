"""Clean up program output: strip terminal escape sequences, and find a log's last line."""

import re
from pathlib import Path
from typing import Final

MOST_PRINTED: Final = 200
"""Maximum number of characters of a log line that is stored in a result."""
_LONGEST_TAIL_BYTES: Final = 10_000
"""Number of bytes at the end of a log that are searched for its last line."""
_COLOURS: Final = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[ -/]*[0-~])")
"""Matches terminal escape sequences for colours, cursor movement and titles (ECMA-48)."""


def without_colours(line: str) -> str:
    return _COLOURS.sub("", line) if "\x1b" in line else line


def last_line(log: Path) -> str:
    """Return the last non-empty line of a log, truncated and with whitespace collapsed."""
    if not log.exists():
        return ""
    with log.open("rb") as file:
        file.seek(max(0, log.stat().st_size - _LONGEST_TAIL_BYTES))
        found = file.read().decode(errors="replace").splitlines()
    lines = (" ".join("".join(filter(str.isprintable, without_colours(line))).split()) for line in reversed(found))
    line = next(filter(None, lines), "")
    return line if len(line) <= MOST_PRINTED else f"{line[: MOST_PRINTED - 1]}…"
