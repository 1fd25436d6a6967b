"""Reads how many cores and how much memory this process can get, and how much memory it has taken."""

import math
import mmap
import os
import sys
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

from quorbit.consensus.float_sums import sum_in_order

LIMITS_VARIABLE: Final = "QUORBIT_LIMITS"
"""Name of the environment variable that lifts the limits, if it is "off"."""
LIFT_LIMIT_HINT: Final = f"{LIMITS_VARIABLE}=off lifts this limit"
ASSUMED_FREE_BYTES: Final = 8e9
"""Free memory to assume if the operating system does not report it."""
_MEMORY_FILES: Final = (
    ("memory.max", "memory.current", ""),
    ("memory.high", "memory.current", ""),  # above it, the kernel throttles the group
    ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_"),  # cgroups of version 1
)
"""The files with a cgroup's limit and its usage, and the prefix of its names in memory.stat."""


def usable_cores(root: Path = Path("/")) -> int:
    """Return the cores that this process may run on, or fewer if a cgroup's quota of CPU time cannot fill them."""
    cores = os.process_cpu_count() or 1
    for folder in _cgroup_folders(root, "cpu"):
        quota_us = _read_number(folder / "cpu.max") or _read_number(folder / "cpu.cfs_quota_us")
        period_us = _read_number(folder / "cpu.max", after=" ") or _read_number(folder / "cpu.cfs_period_us")
        if quota_us > 0 and period_us > 0:
            cores = min(cores, math.ceil(quota_us / period_us))
    return cores


def free_bytes(root: Path = Path("/"), mapped_bytes: float = 0) -> float:
    """Return the memory available to this process: the minimum of the system's, its cgroups' and `ulimit -v`.

    `mapped_bytes` is what the process has used of `ulimit -v`.
    """
    found = _free_for_all_processes(root)
    try:
        import resource  # noqa: PLC0415
    except ImportError:  # Windows
        pass
    else:
        limit = resource.getrlimit(resource.RLIMIT_AS)[0]
        found.append(max(1, limit - mapped_bytes) if limit != resource.RLIM_INFINITY else 0)
    return min((each for each in found if each > 0), default=ASSUMED_FREE_BYTES)


def shared_free_bytes(root: Path = Path("/")) -> float | None:
    """Return the memory available to several processes together, if it is known. Each has its own `ulimit -v`."""
    return min((each for each in _free_for_all_processes(root) if each > 0), default=None)


def mapped_and_resident_bytes() -> tuple[int, int]:
    """Return this process's present memory. Outside Linux, that is 0 and the peak."""
    try:
        mapped, resident, *_ = Path("/proc/self/statm").read_bytes().split()
    except OSError:
        return 0, int(peak_memory_bytes() or 0)
    return int(mapped) * mmap.PAGESIZE, int(resident) * mmap.PAGESIZE


def peak_memory_bytes() -> float | None:
    """Return the peak resident memory of this process, or None if it is unavailable, as on Windows."""
    try:
        import resource  # noqa: PLC0415
    except ImportError:
        return None
    # On Linux, `ru_maxrss` begins at the peak of the process that started this one.
    if peak_kib := _read_number(Path("/proc/self/status"), after="VmHWM:"):
        return peak_kib * 1024
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)


def _free_for_all_processes(root: Path) -> list[float]:
    return [_read_number(root / "proc/meminfo", after="MemAvailable:") * 1024, *_free_in_cgroups(root)]


def _free_in_cgroups(root: Path) -> Iterator[float]:
    for folder in _cgroup_folders(root, "memory"):
        for limit_file, usage_file, prefix in _MEMORY_FILES:
            if limit := _read_number(folder / limit_file):
                # The page cache counts as used, but can be reclaimed.
                names = (f"\n{prefix}{name}" for name in ("inactive_file", "active_file"))
                of_files = sum_in_order(_read_number(folder / "memory.stat", after=name) for name in names)
                yield max(1, limit - _read_number(folder / usage_file) + of_files)


def _cgroup_folders(root: Path, controller: str) -> Iterator[Path]:
    """Yield this process's cgroups, of both versions, and those above them, where a batch job's limit often is."""
    groups = {"": PurePosixPath()}
    for line in _read_text(root / "proc/self/cgroup").splitlines():
        controllers, _, path = line.partition(":")[2].partition(":")
        if not controllers or controller in controllers.split(","):
            groups[controller if controllers else ""] = PurePosixPath(path.lstrip("/"))
    for mount, group in groups.items():
        yield from (root / "sys/fs/cgroup" / mount / each for each in (group, *group.parents))


def _read_number(file: Path, after: str = "") -> float:
    """Read a system file's first word, or that which follows `after`. Return 0 unless it is a number."""
    text = _read_text(file)
    try:
        return float((text.partition(after)[2] if after else text).split()[0])
    except ValueError, IndexError:
        return 0.0


def _read_text(file: Path) -> str:
    try:
        return file.read_text(errors="surrogateescape")
    except OSError:
        return ""
