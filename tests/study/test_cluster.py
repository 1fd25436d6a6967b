"""Studies on a real Dask scheduler with real workers, one of which dies."""

import errno
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from copy import replace
from functools import partial
from itertools import count
from pathlib import Path

import dask
import pytest
from dask.system import CPU_COUNT
from distributed import Client, LocalCluster, as_completed

import quorbit
from quorbit import load_scenario
from quorbit.cli import main
from quorbit.launch.dask_client import worker_command
from quorbit.node.protocol_source import unload_modules
from quorbit.study.runs import portable_jobs
from quorbit.study.runs.cluster import SchedulerLostError, _wait_until, on_cluster, split_groups
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.portable_jobs import pack, run_portable_jobs
from quorbit.study.runs.row import PROCESS_DIED, read_row
from quorbit.study.runs.sweep import Rows, Sweep, run_missing_jobs
from tests.cases import sized
from tests.dask_clusters import local_cluster

START_S = 120
MINE = """
from mine_beside import NAME
from quorbit.consensus.protocols.pbft import Pbft

Mine = type(NAME, (Pbft,), {"__module__": __name__})
"""


def test_a_parcel_has_the_protocol_and_the_files_and_gives_the_same_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "path", list(sys.path))
    (tmp_path / "mine_alone.py").write_text(MINE)
    (tmp_path / "mine_beside.py").write_text('NAME = "Mine"')
    delays = "\n".join(f"{row}," + ",".join("0" if row == other else "5" for other in range(4)) for row in range(4))
    (tmp_path / "delays.csv").write_text(f"one way,0,1,2,3\n{delays}\n")
    file = tmp_path / "mine.toml"
    file.write_text(
        'duration_s = 0.2\ncommittee = [{ on = "laboratory", count = 4 }]\n'
        '[consensus]\nprotocol = "mine_alone:Mine"\n[network]\nmodel = "matrix"\nfile = "delays.csv"\n'
    )
    jobs = Sweep.of({"one": load_scenario(file), "two": load_scenario(file, ["consensus.delta_ms=70"])}).jobs(1)
    here = run_jobs(jobs)
    parcels = [pack(job) for job in jobs]
    for name in ("mine_alone.py", "mine_beside.py", "delays.csv", "mine.toml"):
        (tmp_path / name).unlink()
    del sys.modules["mine_alone"], sys.modules["mine_beside"]  # the other machine has never heard of them
    assert [row.digest for row in run_portable_jobs(parcels)] == [row.digest for row in here]
    assert all(row.ok for row in here)


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    """Workers, two by default, that restart however often they die, as those of `dask worker` do."""
    # By default, a LocalCluster removes a worker for good if that is down again 15 s after an earlier death.
    # It also retries a fatal task three times, each on a new process, which CI leaves out.
    with (
        dask.config.set(
            {"distributed.deploy.lost-worker-timeout": "1h", "distributed.scheduler.allowed-failures": sized(0, 3)}
        ),
        local_cluster(n_workers=getattr(request, "param", 2), threads_per_worker=1) as found,
    ):
        yield found


@pytest.mark.validate
def test_a_worker_and_the_client_may_die(cluster: LocalCluster, tmp_path: Path) -> None:
    variants = {name: load_scenario("smoke", [f"consensus.protocol={name}"]) for name in ("pbft", "hotstuff")}
    groups = [Sweep.of(variants).jobs(number) for number in range(6)]
    address, file = cluster.scheduler_address, tmp_path / "runs.jsonl"
    for number, _ in enumerate(run_missing_jobs(groups, Rows(file), partial(on_cluster, address=address))):
        if number == 1:
            with Client(address) as client:
                victim = next(iter(client.run(os.getpid).values()))
            os.kill(victim, signal.SIGKILL)
        if number == 3:
            break  # the client ends in the middle
    rows = Rows(file)
    done = sum(len(rows.of(group)) for group in groups)
    assert 0 < done < 12
    assert list(run_missing_jobs(groups, rows, partial(on_cluster, address=address)))[-1] == 12
    serial = {row.key: row.digest for group in groups for row in run_jobs(group)}
    assert {row.key: row.digest for group in groups for row in rows.of(group)} == serial


@pytest.mark.parametrize(
    ("sizes", "workers", "expected"),
    [
        ([6], 3, [1] * 6),
        ([6] * 10, 3, [3] * 20),
        ([6] * 12, 3, [6] * 12),
        ([9, 1], 1, [2, 2, 2, 3, 1]),
        ([6] * 2, 0, [1] * 12),
        ([6] * 100, 0, [6] * 100),
    ],
)
def test_groups_are_split_until_each_worker_has_several(sizes, workers, expected):
    jobs = count()
    parts = split_groups([[next(jobs) for _ in range(size)] for size in sizes], workers)
    assert list(map(len, parts)) == expected
    assert [job for part in parts for job in part] == list(range(sum(sizes)))


WAITING = """
import os
import time
from quorbit.consensus.protocols.pbft import Pbft

class Waiting(Pbft):
    def on_start(self, recovered):
        os.makedirs(f"{folder}/began/{{os.getpid()}}", exist_ok=True)
        until_s = time.monotonic() + 120
        while not ({condition}):
            assert time.monotonic() < until_s
            time.sleep(0.02)
        return super().on_start(recovered)
"""


def waiting_variants(folder, condition, number):
    """Return variants whose runs begin only once `condition` holds."""
    module = f"waiting_{number}"
    (folder / f"{module}.py").write_text(WAITING.format(folder=folder, condition=condition))
    (folder / "waiting.toml").write_text(LABORATORY.replace("late_import:Late", f"{module}:Waiting"))
    return {str(n): load_scenario(folder / "waiting.toml", [f"network.delay_ms={20 + n}"]) for n in range(number)}


@pytest.mark.validate
def test_the_variants_of_one_repetition_use_all_workers(cluster, tmp_path):
    jobs = Sweep.of(waiting_variants(tmp_path, f"len(os.listdir('{tmp_path}/began')) == 2", 4)).jobs(1)
    rows = Rows(tmp_path / "runs.jsonl")
    list(run_missing_jobs([jobs], rows, partial(on_cluster, address=cluster.scheduler_address)))
    assert [row.ok for row in rows.of(jobs)] == [True] * 4


@pytest.mark.validate
@pytest.mark.parametrize("cluster", [1], indirect=True)
def test_a_row_is_stored_once_and_before_its_task_ends(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("quorbit.study.runs.cluster._TASKS_PER_WORKER", 1)
    file = tmp_path / "runs.jsonl"
    waiting = waiting_variants(tmp_path, f"os.path.exists('{file}')", 2)
    jobs = Sweep.of({"first": load_scenario("smoke", ["duration_s=0.5"]), **waiting}, ["chance"]).jobs(1)
    list(on_cluster([jobs], file, cluster.scheduler_address))
    rows = filter(None, (read_row(line, file) for line in file.read_bytes().splitlines()))
    assert [(row.variant, row.ok) for row in rows] == [("first", True), ("0", True), ("1", True)]


FATAL = """
import os
import signal
from quorbit.consensus.protocols.pbft import Pbft

class Fatal(Pbft):
    def on_start(self, recovered):
        os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.validate
@pytest.mark.parametrize("cluster", [1], indirect=True)
def test_a_run_that_ends_its_workers_is_a_row_with_an_error(cluster: LocalCluster, tmp_path: Path) -> None:
    (tmp_path / "fatal_there.py").write_text(FATAL)
    good = load_scenario("smoke", ["duration_s=0.5"])
    (tmp_path / "fatal.toml").write_text(good.toml().replace('"pbft"', '"fatal_there:Fatal"'))
    # The good run is queued behind the fatal one on the only worker, so Dask counts each death against both.
    groups = [Sweep.of({"fatal": load_scenario(tmp_path / "fatal.toml"), "good": good}).jobs(1)]
    rows = Rows(tmp_path / "runs.jsonl")
    assert list(run_missing_jobs(groups, rows, partial(on_cluster, address=cluster.scheduler_address)))[-1] == 2
    assert {row.variant: (row.ok, row.error) for row in rows.of(groups[0])} == {
        "good": (True, ""),
        "fatal": (False, PROCESS_DIED),
    }


@pytest.mark.validate
def test_a_cluster_whose_workers_are_all_restarting_is_waited_for(monkeypatch):
    monkeypatch.setattr("quorbit.study.runs.cluster.RESTART_S", 0)
    with local_cluster(n_workers=0, processes=False) as local, Client(local.scheduler_address) as client:
        waiting = as_completed([client.submit(abs, -7)])
        _wait_until(waiting.has_ready, lambda: len(client.nthreads()), without_workers=lambda: local.scale(1))
        assert next(waiting).result() == 7


@contextmanager
def dask_process(*words, folder=None, **environment):
    command = [sys.executable, "-m", "dask", *words, "--host=127.0.0.1", "--no-dashboard"]
    with subprocess.Popen(command, env=os.environ | environment, cwd=folder, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.validate
def test_other_source_and_a_lost_scheduler_get_a_sentence_each(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    other = tmp_path / "other" / "quorbit"
    shutil.copytree(Path(quorbit.__file__).parent, other)
    with (other / "consensus/protocols/hotstuff.py").open("a") as file:
        file.write("# edited\n")
    with dask_process(
        "scheduler", "--port=0", "--scheduler-file=s.json", "--dashboard-address=127.0.0.1:0"
    ) as scheduler:
        with Client(scheduler_file="s.json", set_as_default=False) as client:
            address = client.scheduler.address
            command = ["sweep", "smoke", "--repeat=2", f"--scheduler={address}"]
            with dask_process("worker", address, "--no-nanny", "--nthreads=1", PYTHONPATH=str(other.parent)):
                client.wait_for_workers(1, START_S)
                assert main(command) == 2
                assert "has Quorbit source" in capsys.readouterr().err
                assert not Path("studies/smoke/runs.jsonl").exists()
        with Client(address, timeout=5, set_as_default=False) as client:
            monkeypatch.setattr("quorbit.study.runs.cluster.connect", lambda _: client)
            jobs = Sweep.of({"one": load_scenario("smoke")}).jobs(1)
            threading.Timer(0.5, scheduler.kill).start()
            with pytest.raises(SchedulerLostError):
                list(on_cluster([jobs], tmp_path / "runs.jsonl", address, print))


@pytest.mark.validate
def test_a_cluster_that_starts_its_workers_on_demand_is_waited_for(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    with local_cluster(n_workers=0, threads_per_worker=1) as cluster:
        cluster.adapt(minimum=0, maximum=1)
        assert main(["sweep", "smoke", "--repeat=2", f"--scheduler={cluster.scheduler_address}"]) == 0
    assert capsys.readouterr().err.count("the scheduler has no workers") == 1
    assert Path("studies/smoke/runs.jsonl").read_text().count('"digest"') == 2


def test_a_worker_that_joins_later_with_other_libraries_makes_no_row():
    (job,) = Sweep.of({"one": load_scenario("smoke")}).jobs(1)
    parcel = replace(pack(job), source={**pack(job).source, "numpy": "0.1"})
    with pytest.raises(ValueError, match=r"joined later has numpy .*, but this machine has 0\.1"):
        run_portable_jobs([parcel])


LATE_IMPORT = """
from quorbit.consensus.protocols.pbft import Pbft

class Late(Pbft):
    def on_start(self, recovered):
        from late_parts import verdict
        verdict.give()
        return super().on_start(recovered)
"""
LABORATORY = """
duration_s = 1
committee = [{ on = "laboratory", count = 4 }]
consensus.protocol = "late_import:Late"
network = { model = "fixed", delay_ms = 20 }
"""


@pytest.fixture
def write_study(tmp_path, monkeypatch):
    """Write a scenario whose protocol imports from a package without `__init__.py` in a handler."""

    def write(name, statement="pass"):
        unload_modules(tmp_path)
        folder = tmp_path / name
        (folder / "late_parts").mkdir(parents=True)
        (folder / "late_parts/verdict.py").write_text(f"import time\ndef give():\n    {statement}\n")
        (folder / "late_import.py").write_text(LATE_IMPORT)
        (folder / "late.toml").write_text(LABORATORY)
        monkeypatch.chdir(folder)
        return folder / "late.toml"

    yield write
    unload_modules(tmp_path)


def comparable(rows):
    """Leave out what describes the machine and the process."""
    measured = ("engine.wall_s", "engine.cpu_s", "engine.deliveries_per_s", "engine.peak_rss_mb")
    return {
        row.key: replace(
            row,
            cpu_s=0,
            shares_modules=False,
            warnings=list(row.warnings),
            numbers={key: value for key, value in row.numbers.items() if key not in measured},
        )
        for row in rows
    }


def test_studies_with_modules_of_one_name_share_a_worker_with_threads(write_study, tmp_path, monkeypatch):
    here, parcels = [], []
    for name in "ab":
        file = write_study(name, f"time.sleep(0.05); raise ValueError('of {name}')")
        jobs = Sweep.of({name: load_scenario(file)}).jobs(1)
        here += run_jobs(jobs)
        parcels.append([pack(job) for job in jobs])
    unload_modules(tmp_path)
    monkeypatch.chdir(tmp_path)
    both_inside, run_in = threading.Barrier(2, timeout=0.3), portable_jobs._run_in

    def wait_for_the_other(*arguments):
        with suppress(threading.BrokenBarrierError):
            both_inside.wait()
        run_in(*arguments)

    monkeypatch.setattr(portable_jobs, "_run_in", wait_for_the_other)
    with ThreadPoolExecutor(2) as threads:
        there = [row for rows in threads.map(run_portable_jobs, parcels) for row in rows]
    assert both_inside.broken, "two runs shared the process"
    assert comparable(there) == comparable(here)
    for row, name in zip(there, "ab", strict=True):
        assert f"ValueError: of {name} (late_import.py:7" in row.error
        assert not row.outside


@pytest.mark.parametrize("settings", [["mqtt.time_scale=3"], ["fault=[{kind='crash', target='all', count=40}]"]])
def test_a_worker_gives_the_warnings_and_errors_of_this_machine(settings):
    jobs = Sweep.of({"one": load_scenario("smoke", ["duration_s=0.3", *settings])}).jobs(1)
    (here,) = run_jobs(jobs)
    assert settings[0].partition("=")[0] in " ".join([here.error, *here.warnings])
    assert comparable(run_portable_jobs([pack(job) for job in jobs])) == comparable([here])


def test_the_cpu_time_of_a_run_leaves_out_a_workers_other_threads(monkeypatch):
    others_s = count(step=1000)
    monkeypatch.setattr(time, "process_time", lambda: time.thread_time() + next(others_s))
    (row,) = run_jobs(Sweep.of({"one": load_scenario("smoke", ["duration_s=0.3"])}).jobs(1))
    assert row.ok
    assert row.cpu_s < 1000


def test_a_worker_with_a_full_disk_gives_rows_that_are_repeated(monkeypatch):
    def write(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("quorbit.scenario.files.bundle_files.Portable.write", write)
    (row,) = run_portable_jobs([pack(job) for job in Sweep.of({"one": load_scenario("smoke")}).jobs(1)])
    assert (row.outside, row.error) == (True, "on a worker: OSError: [Errno 28] No space left on device")


def manuals_lines(beginning):
    text = (Path(__file__).parents[2] / "docs/large-jobs.md").read_text(encoding="utf-8")
    return [line for line in text.replace("\\\n", "").splitlines() if line.startswith(beginning)]


def manuals_commands():
    return [line.split() for line in manuals_lines("dask ")]


def test_the_manual_starts_workers_as_the_warnings_advise():
    assert manuals_commands()[1] == worker_command("tls://host:8786").split()


def make_manuals_key(home):
    """Make a key in `home` as the manual does, and return the environment variables that use it."""
    home.mkdir()
    script = "\n".join([*manuals_lines(("(umask", "export ")), "env"])
    environment = {"HOME": str(home), "PATH": os.environ["PATH"]}
    printed = subprocess.run(["sh", "-ec", script], env=environment, capture_output=True, text=True, check=True).stdout
    assert (home / "dask.pem").stat().st_mode & 0o777 == 0o600
    return dict(line.split("=", 1) for line in printed.splitlines() if line.startswith("DASK_"))


def accepts(address, key):
    """Return True if a process of the test's own cluster greets a client that has this key."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if key is not None:
        context.load_cert_chain(key)
    port = int(address.rpartition(":")[2])
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=60) as plain, context.wrap_socket(plain) as stream:
            return bool(stream.recv(1))
    except ssl.SSLError, ConnectionError:
        return False


@pytest.mark.parametrize(
    ("address", "required", "remedy"),
    [("tls://127.0.0.1:0", False, "needs a key"), ("tcp://127.0.0.1:0", True, "begin the address with tls://")],
)
def test_settings_that_do_not_fit_the_address_get_a_sentence(address, required, remedy, capsys):
    with dask.config.set({"distributed.comm.require-encryption": required}):
        assert main(["sweep", "smoke", f"--scheduler={address}"]) == 2
    assert remedy in capsys.readouterr().err


def using(variables):
    """Configure this process as the environment `variables` would have."""
    merged = dask.config.merge(dask.config.config, dask.config.collect_env(variables))
    return dask.config.set(distributed=merged["distributed"])


@pytest.mark.skipif(shutil.which("openssl") is None, reason="the manual makes its key with openssl")
@pytest.mark.validate
def test_the_manuals_cluster_and_a_worker_with_threads_give_the_rows_of_this_machine(write_study, tmp_path, capsys):
    def study(out, *options):
        assert main(["sweep", "late.toml", "--repeat=6", f"--out={out}", *options]) == 0
        file = Path(out, "runs.jsonl")
        rows = filter(None, (read_row(line, file) for line in file.read_bytes().splitlines()))
        return comparable(rows), capsys.readouterr().err.count("has several threads")

    write_study("mine", "time.sleep(0.02)")
    here, _ = study("here", "--workers=1")
    assert sum(row.ok for row in here.values()) == 6
    (_, *scheduler), (_, worker, _, *options) = manuals_commands()
    ports = "--port=0", "--dashboard-address=127.0.0.1:0"
    key, _ = (make_manuals_key(tmp_path / name) for name in ("home", "other"))
    with (
        dask_process(*scheduler, *ports, "--scheduler-file=s.json", folder=tmp_path, **key),
        using(key),
        Client(scheduler_file=str(tmp_path / "s.json"), set_as_default=False) as client,
    ):
        address = client.scheduler.address
        with dask_process(worker, address, *options, folder=tmp_path, **key):
            client.wait_for_workers(CPU_COUNT, START_S)
            assert study("manual", f"--scheduler={address}") == (here, 0)
            (listening, *_) = client.nthreads()
            assert [accepts(each, None) for each in (address, listening)] == [False, False]
            assert [accepts(each, tmp_path / "other/dask.pem") for each in (address, listening)] == [False, False]
            assert [accepts(each, tmp_path / "home/dask.pem") for each in (address, listening)] == [True, True]
        while client.nthreads():
            time.sleep(0.05)
        with dask_process(worker, address, *options, "--nworkers=1", "--nthreads=3", folder=tmp_path, **key):
            client.wait_for_workers(1, START_S)
            assert study("threads", f"--scheduler={address}") == (here, 1)


def test_a_worker_runs_a_laboratory_beside_satellites_whose_places_are_drawn(tmp_path):
    (tmp_path / "lab.toml").write_text(LABORATORY.replace("late_import:Late", "pbft"))
    _, job = Sweep.of({"orbit": load_scenario("smoke"), "lab": load_scenario(tmp_path / "lab.toml")}).jobs(1)
    assert [row.error for row in run_portable_jobs([pack(job)])] == [""]
