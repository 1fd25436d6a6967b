"""A hash of the installed code, by which stored runs and other machines are known to have the same."""

import os
from functools import cache
from hashlib import blake2b
from importlib.metadata import version
from pathlib import Path
from typing import Final

_DECIDE: Final = ("numpy", "scipy", "sgp4", "skyfield")
"""Packages whose versions can change the last bits of a result."""


@cache
def source_digest() -> dict[str, str]:
    """Return the version of each numerical library, and under "Quorbit source" a hash of Quorbit's own modules."""
    whole = blake2b(digest_size=8)
    folders = os.walk(Path(__file__).parents[1], followlinks=True)
    files = (Path(folder, name) for folder, _, names in folders for name in names if name.endswith(".py"))
    for file in sorted(files, key=Path.as_posix):
        whole.update(file.read_bytes().replace(b"\r\n", b"\n"))
    return {"Quorbit source": whole.hexdigest(), **{package: version(package) for package in _DECIDE}}
