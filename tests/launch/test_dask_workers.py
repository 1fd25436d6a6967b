"""Nodes on a Dask cluster: clock offsets, reading the stores of running nodes, and the user's mistakes."""

import importlib.metadata
import socket
import subprocess
import sys
import threading
from contextlib import closing

import pytest

from quorbit.cli import main
from quorbit.install_advice import install_command
from quorbit.launch.clock_offset import ClockOffset, Probe, estimate_offset
from quorbit.launch.worker_report import WorkerReport, worker_warnings
from quorbit.node.process.sqlite_store import SqliteStore, read_trace
lazy from tests.dask_clusters import local_cluster


def probes(offset_ns, *delays_ns):
    """One probe for each (delay of the request, delay of the reply)."""
    return [Probe(at, at + out + offset_ns, at + out + back) for at, (out, back) in enumerate(delays_ns)]


@pytest.mark.parametrize("offset_ns", [0, 7 * 10**9, -3])
def test_the_fastest_request_and_the_fastest_reply_bound_the_offset(offset_ns):
    assert estimate_offset(probes(offset_ns, (10, 900), (700, 10), (50, 50))) == (offset_ns, 10)
    assert estimate_offset(probes(offset_ns, (100, 0))) == (offset_ns + 50, 50)


def test_a_clock_that_jumps_during_the_measurement_is_uncertain_by_the_jump():
    assert estimate_offset([*probes(0, (10, 10)), *probes(1000, (10, 10))]) == (500, 510)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ((9e6, 2e6), (12e6, 1e6), []),
        ((9e6, 2e6), (13e6, 1e6), ["changed by +4.0 ms"]),
        ((9e6, 6e6), (9e6, 6e6), ["known only to ±6.0 ms"]),
    ],
)
def test_a_clock_that_drifts_or_is_too_uncertain_gives_a_warning(before, after, expected):
    report = WorkerReport("tcp://a:1", [0], ClockOffset(*before), ClockOffset(*after), None)
    for warning, words in zip(worker_warnings([report], 5e6), expected, strict=True):
        assert words in warning


def test_a_shared_store_is_read_in_chunks_while_it_is_open(tmp_path):
    file = tmp_path / "odd ?name.sqlite"
    with closing(SqliteStore(file, shared=True)) as store:
        store.append(b"a")
        store.commit()
        first = read_trace(file, 0)
        store.append(b"b")
        store.save_counters(b"counters")
        assert read_trace(file, first.position) == ([], first.position, [b"counters"])
        store.commit()
        assert (first.records, read_trace(file, first.position).records) == ([b"a"], [b"b"])


def refusal(capsys, *arguments):
    assert main(["run", "smoke", *arguments]) == 2
    return " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("--scheduler=tcp://127.0.0.1:1", "goes with --bus mqtt"),
        ("--listen=127.0.0.1", "goes with --bus mqtt"),
        ("--bus=mqtt --listen=0.0.0.0", "must be the one address"),
        ("--bus=mqtt --listen=192.0.2.1", "is not an IPv4 address or a name of this machine"),
        ("--bus=mqtt --listen=127.0.0.1 --broker=mqtt://127.0.0.1:1", "is for a broker that Quorbit starts"),
    ],
)
def test_options_that_cannot_work_are_refused(arguments, expected, capsys):
    assert expected in refusal(capsys, *arguments.split())


@pytest.mark.validate
@pytest.mark.parametrize("words", ["run smoke --bus=mqtt", "sweep smoke --repeat=2"])
def test_without_dask_the_extra_is_named(words, tmp_path):
    # In a process of its own, because a lazy import that another test has resolved cannot fail again.
    program = (
        "import sys; sys.modules['distributed'] = None; from quorbit.cli import main; sys.exit(main(sys.argv[1:]))"
    )
    command = [sys.executable, "-c", program, *words.split(), "--scheduler=tcp://127.0.0.1:1"]
    done = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, check=False)
    assert done.returncode == 2
    assert install_command("distributed") in done.stderr


def version_on_worker(name):
    """Stands in for `importlib.metadata.version`; the worker of a test has another thread than the launcher."""
    return "1.0" if threading.current_thread() is threading.main_thread() else "0.9"


@pytest.mark.validate
def test_a_cluster_that_cannot_run_nodes_is_refused(capsys, monkeypatch):
    monkeypatch.setattr("quorbit.launch.dask_client.CONNECT_TIMEOUT_S", 0.2)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        nobody = f"--scheduler=tcp://127.0.0.1:{closed.getsockname()[1]}"
        assert "no Dask scheduler answers there" in refusal(capsys, "--bus=mqtt", nobody)
    monkeypatch.setattr("quorbit.launch.dask_client.CONNECT_TIMEOUT_S", 60)
    with local_cluster(n_workers=0, processes=False, protocol="tcp", host="127.0.0.1") as local:
        scheduler = f"--scheduler={local.scheduler_address}"
        assert "the scheduler has no workers" in refusal(capsys, "--bus=mqtt", scheduler)
        local.scale(1)
        local.wait_for_workers(1)
        monkeypatch.setattr(importlib.metadata, "version", version_on_worker)
        assert "has Quorbit 0.9, but this machine has 1.0" in refusal(capsys, "--bus=mqtt", scheduler)
