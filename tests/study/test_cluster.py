"""Studies on a real Dask scheduler with real workers, one of which dies."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from distributed import Client, LocalCluster

from quorbit import load_scenario
from quorbit.study.cluster import on_cluster, pack, run_portable_jobs
from quorbit.study.row import PROCESS_DIED, run_jobs
from quorbit.study.sweep import Rows, Sweep, run_missing_jobs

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
    (tmp_path / "delays.csv").write_text(f",0,1,2,3\n{delays}\n")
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


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=None) as found:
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


FATAL = """
import os
import signal
from quorbit.consensus.protocols.pbft import Pbft

class Fatal(Pbft):
    def on_start(self, recovered):
        os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.validate
def test_a_run_that_ends_its_workers_is_a_row_with_an_error(cluster: LocalCluster, tmp_path: Path) -> None:
    (tmp_path / "fatal_there.py").write_text(FATAL)
    good = load_scenario("smoke", ["duration_s=0.5"])
    (tmp_path / "fatal.toml").write_text(good.toml().replace('"pbft"', '"fatal_there:Fatal"'))
    groups = [Sweep.of({"good": good, "fatal": load_scenario(tmp_path / "fatal.toml")}).jobs(1)]
    rows = Rows(tmp_path / "runs.jsonl")
    assert list(run_missing_jobs(groups, rows, partial(on_cluster, address=cluster.scheduler_address)))[-1] == 2
    assert {row.variant: (row.ok, row.error) for row in rows.of(groups[0])} == {
        "good": (True, ""),
        "fatal": (False, PROCESS_DIED),
    }
