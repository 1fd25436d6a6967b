"""No local worker idles while runs wait, and no more runs are made at once than fit into the memory."""

import multiprocessing
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorbit import load_scenario
from quorbit.node.capacity import ASSUMED_FREE_BYTES, LIMITS_VARIABLE, shared_free_bytes
from quorbit.node.worker_process import start_context, worker_pool
from quorbit.study.runs import worker_count, workers
from quorbit.study.runs.job_claims import JobClaims
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.row import Job, Row, append_rows, read_row
from quorbit.study.runs.worker_count import count_workers
from quorbit.world.resource_estimate import needs_of

SMALL = load_scenario("smoke", ["duration_s=0.5"])
LARGE = load_scenario("starlink_miners", ["committee.0.count=1000"])
LARGE_BYTES = worker_count._WORKER_BYTES + sum(need.memory_bytes for need in needs_of(LARGE))
PATIENCE_S = 60


def groups_of(*keys):
    return [[Job(key, key, number, SMALL) for key in group] for number, group in enumerate(keys)]


@pytest.fixture
def in_threads(monkeypatch, tmp_path):
    """A function that calls `run` for each job in threads, and returns the keys that each task has taken."""

    def thread_pool(count, context, begin):
        monkeypatch.setattr(workers, "_claims", None, raising=False)
        begin()
        return ThreadPoolExecutor(count)

    def execute(groups, count, run):
        taken = []

        def run_all(jobs, file):
            taken.append("".join(run(job.key) or job.key for job in jobs))

        monkeypatch.setattr(workers, "run_jobs_in_worker", run_all)
        list(workers.on_all_cores(groups, tmp_path / "runs.jsonl", count))
        return sorted(filter(None, taken))

    monkeypatch.setattr(workers, "worker_pool", thread_pool)
    monkeypatch.setattr(workers, "start_context", lambda modules: multiprocessing.get_context())
    return execute


def meeting(*keys):
    """Return a run that ends for these jobs only once all of them are in progress."""
    barrier = threading.Barrier(len(keys), timeout=PATIENCE_S)

    def run(key):
        if key in keys:
            barrier.wait()

    return run


def test_one_repetition_uses_all_workers(in_threads):
    assert in_threads(groups_of("abc"), 3, meeting(*"abc")) == ["a", "b", "c"]


def test_repetitions_stay_whole_until_a_worker_would_idle_and_it_then_joins_the_slowest(in_threads):
    assert in_threads(groups_of("abc", "def", "ghi"), 2, meeting("a", "b")) == ["a", "cb", "def", "ghi"]


def test_after_a_death_the_runs_in_progress_come_first_and_finished_ones_are_not_repeated():
    groups = groups_of("abcd", "ef")
    claims = JobClaims(groups, multiprocessing.get_context())
    first, second = (claims.take(0, groups[0], backwards=backwards) for backwards in (False, True))
    assert [next(each).key for each in (first, first, second)] == ["a", "b", "d"]
    assert ["".join(job.key for job in group) for group in claims.unfinished(groups)] == ["b", "d", "c", "ef"]


@pytest.mark.parametrize(
    ("groups", "room", "expected"),
    [
        ([[LARGE]] * 8, 100, 4),
        ([[LARGE]] * 8, 2.5, 2),
        ([[LARGE]] * 8, 0.5, 1),
        ([[SMALL, LARGE]] * 8, 2.5, 2),
        ([[SMALL]] * 8 + [[LARGE]], 1.5, 4),
        ([[LARGE] * 8], 2.5, 2),
        ([[LARGE] * 3], 100, 3),
    ],
)
def test_the_largest_runs_fit_side_by_side(monkeypatch, groups, room, expected):
    monkeypatch.delenv(LIMITS_VARIABLE, raising=False)
    monkeypatch.setattr(worker_count, "shared_free_bytes", lambda: room * LARGE_BYTES)
    assert count_workers(groups, 4) == expected
    monkeypatch.setenv(LIMITS_VARIABLE, "off")
    assert count_workers(groups, 3) == 3


def test_an_assumed_free_memory_limits_only_the_default_number_of_workers(monkeypatch, tmp_path):
    monkeypatch.delenv(LIMITS_VARIABLE, raising=False)
    monkeypatch.setattr(worker_count, "shared_free_bytes", lambda: shared_free_bytes(tmp_path))
    monkeypatch.setattr(worker_count, "pool_size", lambda wanted: wanted or 100_000)
    groups = [[LARGE]] * (int(ASSUMED_FREE_BYTES // LARGE_BYTES) + 1)
    assert count_workers(groups, len(groups)) == len(groups)
    assert count_workers(groups, None) == len(groups) - 1


def test_a_pool_has_only_the_workers_that_fit(in_threads, monkeypatch):
    monkeypatch.delenv(LIMITS_VARIABLE, raising=False)
    monkeypatch.setattr(worker_count, "shared_free_bytes", lambda: 1)
    running, seen = [], []

    def run(key):
        running.append(key)
        time.sleep(0.01)
        seen.append(running.copy())
        running.remove(key)

    in_threads(groups_of("abc"), 3, run)
    assert seen == [["a"], ["b"], ["c"]]


@pytest.mark.parametrize(("peak", "expected"), [(0.6, [1, 4]), (1, [1, 3]), (3.3, [1, 1]), (None, [1, 1])])
def test_where_memory_is_scarce_the_first_runs_peak_sizes_the_pool(monkeypatch, tmp_path, peak, expected):
    """`peak` is a multiple of the estimate, and None is a run that fails."""
    monkeypatch.delenv(LIMITS_VARIABLE, raising=False)
    monkeypatch.setattr(worker_count, "shared_free_bytes", lambda: 4.5 * LARGE_BYTES)
    counts, keys = [], []

    def run_in_pool(groups, file, count, modules):
        counts.append(count)
        numbers = {} if peak is None else {"engine.peak_rss_mb": peak * LARGE_BYTES / 1e6}
        for job in (job for group in groups for job in group):
            keys.append(job.key)
            append_rows(file, [Row(key=job.key, variant=job.variant, repetition=1, ok=True, numbers=numbers)])
        yield
        return []

    monkeypatch.setattr(workers, "_run_in_pool", run_in_pool)
    list(workers.on_all_cores([[Job(key, "large", 1, LARGE)] for key in "abcdef"], tmp_path / "runs.jsonl", 4))
    assert (counts, "".join(keys)) == (expected, "abcdef")


def test_workers_do_not_share_a_limit_on_each_process(monkeypatch, tmp_path):
    resource = pytest.importorskip("resource")
    monkeypatch.setattr(resource, "getrlimit", lambda _: (1_000, 1_000))
    (tmp_path / "proc").mkdir()
    (tmp_path / "proc/meminfo").write_text("MemAvailable: 5000 kB\n")
    assert shared_free_bytes(tmp_path) == 5_000 * 1024


@pytest.mark.validate
def test_processes_that_share_a_repetition_make_each_run_once(tmp_path):
    jobs = [Job(str(seed), "smoke", 1, SMALL.model_copy(update={"seed": seed})) for seed in range(6)]
    file = tmp_path / "runs.jsonl"
    list(workers.on_all_cores([jobs], file, 2))
    rows = [read_row(line, file) for line in file.read_bytes().splitlines() if line]
    assert sorted((row.key, row.digest) for row in rows) == [(row.key, row.digest) for row in run_jobs(jobs)]


@pytest.mark.validate
def test_an_interrupted_pool_leaves_no_worker_and_no_thread():
    def interrupt():
        with worker_pool(2, start_context([])) as pool:
            pool.submit(os.getpid).result()
            pool.submit(time.sleep, 60)
            raise KeyboardInterrupt

    children, threads = set(multiprocessing.active_children()), set(threading.enumerate())
    with pytest.raises(KeyboardInterrupt):
        interrupt()
    assert set(multiprocessing.active_children()) <= children
    assert {each for each in threading.enumerate() if not each.daemon} <= threads
