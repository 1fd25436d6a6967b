"""Reads how much memory this process can still get."""

from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

from quorbit.consensus.float_sums import sum_in_order

ASSUMED_FREE_BYTES: Final = 8e9
"""Free memory to assume if the operating system does not report it."""


class _CgroupFiles(NamedTuple):
    mount: str
    limit: str
    used: str
    statistics_prefix: str


_VERSION_1: Final = _CgroupFiles("sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_")
_VERSION_2: Final = _CgroupFiles("sys/fs/cgroup", "memory.max", "memory.current", "")


def free_bytes(root: Path = Path("/"), mapped_bytes: float = 0) -> float:
    """Return the memory available to this process: the minimum of the system's, its cgroups' and `ulimit -v`.

    `mapped_bytes` is what the process has used of `ulimit -v`.
    """
    found = [_read_system_number(root / "proc/meminfo", "MemAvailable:") * 1024]
    found += _free_in_cgroups(root)
    try:
        import resource
    except ImportError:  # Windows
        pass
    else:
        limit = resource.getrlimit(resource.RLIMIT_AS)[0]
        found.append(max(1, limit - mapped_bytes) if limit != resource.RLIM_INFINITY else 0)
    return min((each for each in found if each > 0), default=ASSUMED_FREE_BYTES)


def _free_in_cgroups(root: Path) -> Iterator[float]:
    """Yield the free bytes in each limited cgroup of this process. A batch job's limit is often on a group above it."""
    for files, group in _own_cgroups(root).items():
        for folder in (root / files.mount / each for each in (group, *group.parents)):
            if limit := _read_system_number(folder / files.limit):
                # The page cache counts as used, but can be reclaimed.
                names = (f"\n{files.statistics_prefix}{name}" for name in ("inactive_file", "active_file"))
                of_files = sum_in_order(_read_system_number(folder / "memory.stat", name) for name in names)
                yield max(1, limit - _read_system_number(folder / files.used) + of_files)


def _own_cgroups(root: Path) -> dict[_CgroupFiles, PurePosixPath]:
    groups = {_VERSION_2: PurePosixPath()}
    try:
        lines = (root / "proc/self/cgroup").read_text(errors="surrogateescape").splitlines()
    except OSError:
        return groups
    for line in lines:
        controllers, _, path = line.partition(":")[2].partition(":")
        if not controllers:
            groups[_VERSION_2] = PurePosixPath(path.lstrip("/"))
        elif "memory" in controllers.split(","):
            groups[_VERSION_1] = PurePosixPath(path.lstrip("/"))
    return groups


def _read_system_number(file: Path, name: str = "") -> float:
    """Read the number that follows `name` in a system file such as /proc/meminfo. Return 0 if there is none."""
    try:
        words = f" {file.read_text()}".partition(name or " ")[2].split()
        return float(words[0])
    except (OSError, ValueError, IndexError):
        return 0.0
