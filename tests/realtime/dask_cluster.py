"""A Dask scheduler and two workers for tests, each in a network namespace of its own, with wrong clocks."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.realtime.nodes import LAUNCHED, QUORBIT, until

HUB = "10.77.0.1"
"""The address of the scheduler, the launcher and the broker. It exists only inside the namespaces."""
SCHEDULER = f"tcp://{HUB}:8786"
OFFSETS_S = {1: 7.25, 2: -3.5}
"""How far each worker's clock is ahead."""
WRONG_CLOCK = """
import os, time
offset_s, true_s, true_ns = float(os.environ["CLOCK_OFFSET_S"]), time.time, time.time_ns
time.time = lambda: true_s() + offset_s
time.time_ns = lambda: true_ns() + round(offset_s * 1e9)
"""


def ip(words: str) -> None:
    subprocess.run(["ip", *words.split()], check=True, capture_output=True)


@dataclass
class Machines:
    """Machine 0 has the scheduler and the launcher. Machines 1 and 2 have a worker each, and reach only machine 0."""

    folder: Path
    stack: ExitStack
    workers: dict[int, subprocess.Popen[bytes]] = field(default_factory=dict)

    def namespace(self, machine: int) -> str:
        return f"quorbit-test-{os.getpid()}-{machine}"

    def start(self, machine: int, command: list[str], ready: str, **environment: str) -> subprocess.Popen[bytes]:
        log = self.folder / f"{machine}.log"
        with log.open("wb") as file:
            process = subprocess.Popen(
                ["ip", "netns", "exec", self.namespace(machine), *command],
                stdout=file,
                stderr=file,
                cwd=self.folder,
                env=os.environ | environment,
            )
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        until(lambda: ready in log.read_text() or process.poll() is not None, f"the start of machine {machine}")
        assert process.poll() is None, log.read_text()
        return process

    def start_worker(self, machine: int) -> None:
        scratch = self.folder / f"tmp{machine}"
        scratch.mkdir(exist_ok=True)
        options = ["--no-nanny", "--no-dashboard", "--nthreads=1", f"--host=10.77.{machine}.2"]
        self.workers[machine] = self.start(
            machine,
            [sys.executable, "-m", "distributed.cli.dask_worker", SCHEDULER, *options],
            "Registered to",
            PYTHONPATH=os.pathsep.join(filter(None, (str(self.folder / "clock"), os.environ.get("PYTHONPATH")))),
            CLOCK_OFFSET_S=str(OFFSETS_S[machine]),
            TMPDIR=str(scratch),
        )

    def launch(self, scenario: Path, *arguments: str) -> subprocess.Popen[str]:
        """Start `quorbit run` on machine 0; the result goes into `out` beside the scenario."""
        command = [*QUORBIT, "run", str(scenario), "--bus=mqtt", f"--scheduler={SCHEDULER}", *arguments]
        command = ["ip", "netns", "exec", self.namespace(0), *command, f"--out={scenario.parent / 'out'}"]
        LAUNCHED.append(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True))
        return LAUNCHED[-1]

    def leftovers(self, machine: int) -> list[int | Path]:
        """The processes on a worker's machine other than the worker, and the private files of runs."""
        pids = subprocess.run(["ip", "netns", "pids", self.namespace(machine)], capture_output=True, check=True).stdout
        others = [int(pid) for pid in pids.split() if int(pid) != self.workers[machine].pid]
        return [*others, *self.files(machine, "*.key")]

    def files(self, machine: int, pattern: str) -> list[Path]:
        return list((self.folder / f"tmp{machine}").glob(f"*/{pattern}"))


@contextmanager
def three_machines(folder: Path) -> Iterator[Machines]:
    """Create the namespaces and start the scheduler, or skip the test where that is not permitted."""
    if shutil.which("ip") is None:
        pytest.skip("ip is not installed")
    (folder / "clock").mkdir()
    (folder / "clock" / "sitecustomize.py").write_text(WRONG_CLOCK)
    with ExitStack() as stack:
        machines = Machines(folder, stack)
        hub = machines.namespace(0)
        try:
            for machine in range(3):
                name = machines.namespace(machine)
                ip(f"netns add {name}")
                stack.callback(ip, f"netns delete {name}")
                ip(f"-n {name} link set lo up")
                if machine:
                    ip(f"-n {hub} link add to{machine} up type veth peer name hub netns {name}")
                    ip(f"-n {hub} address add 10.77.{machine}.1/24 dev to{machine}")
                    ip(f"-n {name} address add 10.77.{machine}.2/24 dev hub")
                    ip(f"-n {name} link set hub up")
                    ip(f"-n {name} route add {HUB} via 10.77.{machine}.1")
            ip(f"-n {hub} address add {HUB}/32 dev lo")
        except subprocess.CalledProcessError as error:
            pytest.skip(f"network namespaces cannot be created: {error.stderr.decode().strip()}")
        scheduler = [sys.executable, "-m", "distributed.cli.dask_scheduler", "--no-dashboard", f"--host={HUB}"]
        machines.start(0, scheduler, "Scheduler at")
        yield machines
