"""Reads the keys of the example `sample`, which are those that most scenarios need."""

import re
from typing import NamedTuple

from quorbit.example_menu import Example

_TABLE = re.compile(r"\[+(?P<name>[\w.]+)]+")
_KEY = re.compile(r"(?P<off># )?(?P<key>[\w.]+) = (?P<value>.*?)(?: +# (?P<comment>.*))?")


class SampleKey(NamedTuple):
    path: str
    value: str
    """As it is written in TOML."""
    comment: str
    is_alternative: bool
    """True if its line is commented out."""


def sample_keys() -> list[SampleKey]:
    """Return the sample's keys that have a comment, beside them or on the line above."""
    text = Example("sample").file.read_text(encoding="utf-8")
    table, above, keys = "", "", []
    for line in text.splitlines():
        if header := _TABLE.fullmatch(line):
            table = f"{header['name']}."
        found = _KEY.fullmatch(line)
        if found and (comment := found["comment"] or above):
            keys.append(SampleKey(table + found["key"], found["value"], comment, is_alternative=bool(found["off"])))
        above = line.removeprefix("# ") if line.startswith("# ") and not found else ""
    return keys
