"""Keys of runs: results are recognised by everything that decides them, so that a study never repeats one."""

from __future__ import annotations

import os
from functools import cache
from hashlib import blake2b
from importlib.metadata import version
from pathlib import Path
from typing import Final

from quorbit.node.protocol_menu import files_of
from quorbit.scenario import Scenario

_DECIDE: Final = ("numpy", "scipy", "sgp4", "skyfield")
"""Packages whose versions can change the last bits of a result."""


def run_key(scenario: Scenario) -> str:
    """A hash of 32 hex digits over the resolved scenario, the files that it names, the protocol's, Quorbit's own source
    and the versions of what it computes with."""
    files = [*scenario.files(), *files_of(scenario.consensus.protocol)]
    whole = blake2b(_source(), digest_size=16)
    for part in (scenario.toml().encode(), *(_content(file) for file in files)):
        whole.update(blake2b(part).digest())
    return whole.hexdigest()


@cache
def _source() -> bytes:
    whole = blake2b("/".join(version(package) for package in _DECIDE).encode())
    folders = os.walk(Path(__file__).parents[1], followlinks=True)
    for file in sorted(Path(folder, name) for folder, _, names in folders for name in names if name.endswith(".py")):
        whole.update(file.read_bytes())
    return whole.digest()


@cache
def _content(file: Path) -> bytes:
    return file.read_bytes()
