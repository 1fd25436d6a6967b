"""Cache keys of runs. A key hashes all inputs of a run, so that a study can reuse stored results."""

from __future__ import annotations

import os
from functools import cache
from hashlib import blake2b
from importlib.metadata import version
from pathlib import Path
from typing import Final

from quorbit.network.tables.text_files import cached_by_file
from quorbit.scenario import Scenario
from quorbit.scenario.files.bundle_files import input_files

_DECIDE: Final = ("numpy", "scipy", "sgp4", "skyfield")
"""Packages whose versions can change the last bits of a result."""


def run_key(scenario: Scenario) -> str:
    """Return the cache key of a scenario's run, as 32 hexadecimal digits.

    It hashes the resolved scenario, the files that it refers to, the code of its protocol and application, Quorbit's
    source code and the versions of the numerical libraries.
    """
    data = scenario.files()
    hashes = ((_data_hash if file in data else _code_hash)(file) for file in input_files(scenario))
    whole = blake2b(_source(), digest_size=16)
    for part in (blake2b(scenario.toml().encode()).digest(), *hashes):
        whole.update(part)
    return whole.hexdigest()


@cache
def _source() -> bytes:
    whole = blake2b("/".join(version(package) for package in _DECIDE).encode())
    folders = os.walk(Path(__file__).parents[1], followlinks=True)
    for file in sorted(Path(folder, name) for folder, _, names in folders for name in names if name.endswith(".py")):
        whole.update(file.read_bytes())
    return whole.digest()


def _hash_file(file: Path) -> bytes:
    return blake2b(file.read_bytes()).digest()


# A process imports a module once, but reads a data file again whenever the file has changed.
_code_hash: Final = cache(_hash_file)
_data_hash: Final = cached_by_file(_hash_file)
