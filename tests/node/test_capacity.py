"""The cores and the memory that a process can get, as its affinity and its cgroups limit them."""

import subprocess
import sys

import pytest

from quorbit.node.capacity import free_bytes, peak_memory_bytes, usable_cores
from quorbit.node.worker_process import pool_size


def system_with(root, cgroups, files):
    files = {"proc/self/cgroup": cgroups} | {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")
    return root


@pytest.mark.parametrize(
    ("line", "files"),
    [
        ("0::/job/step", {"job/memory.max": 900, "job/memory.high": "max", "job/memory.current": 200}),
        ("0::/job/step", {"job/memory.max": "max", "job/memory.high": 900, "job/memory.current": 200}),
        ("4:memory:/job/step", {"memory/job/memory.limit_in_bytes": 900, "memory/job/memory.usage_in_bytes": 200}),
    ],
)
def test_the_limit_of_a_batch_job_counts(line, files, tmp_path):
    assert free_bytes(system_with(tmp_path, f"3:cpu:/other\n{line}", files)) == 700


@pytest.mark.parametrize(
    ("line", "files", "cores"),
    [
        ("0::/job/step", {"job/cpu.max": "250000 100000", "job/step/cpu.max": "max 100000"}, 3),
        ("0::/", {"cpu.max": "10000 100000"}, 1),
        ("0::/", {"cpu.max": "max 100000"}, 8),
        ("0::/", {"cpu.max": "6400000 100000"}, 8),
        ("2:cpu,cpuacct:/job", {"cpu/job/cpu.cfs_quota_us": 100_000, "cpu/job/cpu.cfs_period_us": 50_000}, 2),
        ("2:cpu,cpuacct:/job", {"cpu/job/cpu.cfs_quota_us": -1, "cpu/job/cpu.cfs_period_us": 50_000}, 8),
    ],
)
def test_a_quota_of_cpu_time_limits_the_cores(line, files, cores, tmp_path, monkeypatch):
    monkeypatch.setattr("os.sched_getaffinity", lambda _: set(range(8)), raising=False)
    assert usable_cores(system_with(tmp_path, line, files)) == cores


def test_a_pool_follows_the_affinity(monkeypatch):
    monkeypatch.setattr("os.cpu_count", lambda: 128)
    monkeypatch.setattr("os.sched_getaffinity", lambda _: {5}, raising=False)
    assert pool_size(None) == 1


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux passes the peak on")
def test_a_process_does_not_inherit_the_peak_memory_of_its_parent():
    program = "from quorbit.node.capacity import peak_memory_bytes; print(peak_memory_bytes())"
    assert 5e6 < float(subprocess.check_output([sys.executable, "-c", program])) < peak_memory_bytes() / 2
