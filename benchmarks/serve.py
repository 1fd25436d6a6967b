"""Benchmarks of `quorbit serve`: the latency of `broadcast_tx_commit` against virtual time, and transfers per second.

`python -m benchmarks.serve` prints both with their details, in about a minute. The machine must be idle. On a busy
one, `python -m benchmarks.serve 8` measures only the latency, with real time slowed by that factor.
"""

import asyncio
import gc
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from statistics import fmean, stdev
from typing import NamedTuple

import aiohttp

from benchmarks.engine import WITHOUT_QUEUES
from quorbit.application import account_key, address_of, sign_transfer
from quorbit.consensus.messages import content_of
from quorbit.node.trace_observers import Observer
from quorbit.result.model import Result
from quorbit.scenario import load_scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world

SPAN_S = 12.0
"""The time for which each measurement submits transfers."""
LIGHT_PER_S, HEAVY_PER_S = 40, 200
CLIENTS = 256
"""The number of clients in the measurement of throughput. Each waits for one transfer before it submits the next."""


class Chain(NamedTuple):
    """A running `quorbit serve`, with the URL and the first process id of each node."""

    process: subprocess.Popen
    urls: list[str]
    pids: list[int]
    folder: Path

    def stop(self) -> Result:
        """End the chain as Ctrl-C does, and read its result."""
        self.process.send_signal(signal.SIGINT)
        self.process.communicate()
        assert (self.folder / "out").exists(), self.log()
        return Result.read(self.folder / "out")

    def log(self) -> str:
        """Return what the command has printed on stderr."""
        return (self.folder / "stderr").read_text()


@contextmanager
def served(folder: Path, *arguments: str, nodes: int = 4):
    """Start `quorbit serve` on free ports, with its output in `folder`, and yield the `Chain` once it has started."""
    command = [sys.executable, "-m", "quorbit", "serve", *arguments, "--port", "0", "--out", str(folder / "out")]
    with (
        (folder / "stderr").open("w") as log,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True) as process,
    ):
        try:
            rows = [process.stdout.readline().split() for _ in range(nodes)]
            assert all(rows), (folder / "stderr").read_text()
            yield Chain(process, [row[2] for row in rows], [int(row[-1]) for row in rows], folder)
        finally:
            process.kill()


def latencies_ms(rate_per_s: float, time_scale: float = 1) -> tuple[list[float], list[float], Result]:
    """Submit transfers from Berlin to node 0 at random times, on real nodes and in virtual time.

    Returns the real times until confirmation, the predicted ones, and the result of the real run.
    """
    rng = random.Random(1)
    times_s = sorted(rng.uniform(0, SPAN_S) for _ in range(round(rate_per_s * SPAN_S)))
    # The client shares the cores with the nodes, and its own pauses would count as their latency.
    transfers = [_sign(nonce) for nonce in range(len(times_s))]
    gc.freeze()

    async def submit_all(url):
        async with _session() as session:
            began_s, tasks = time.monotonic(), []
            for at_s, transfer in zip(times_s, transfers, strict=True):
                await asyncio.sleep(began_s + at_s * time_scale - time.monotonic())
                tasks.append(asyncio.create_task(_transfer_ms(session, url, transfer)))
            return [taken_ms / time_scale for taken_ms in await asyncio.gather(*tasks)]

    arguments = "ledger", "--from", "berlin", "--set", WITHOUT_QUEUES, f"mqtt.time_scale={time_scale}"
    with tempfile.TemporaryDirectory() as folder, served(Path(folder), *arguments) as chain:
        real_ms, result = asyncio.run(submit_all(chain.urls[0])), chain.stop()
        return real_ms, _predict_ms(times_s, Path(folder)), result


def throughput() -> tuple[float, float]:
    """Return the rate at which four nodes confirm transfers, when `CLIENTS` clients are spread over them.

    The second value is the CPU time per transfer in ms, of the nodes and the launcher together. It needs Linux.
    """

    async def saturate(urls):
        nonces, began_s = count(), time.monotonic()

        async def client(url):
            while time.monotonic() < began_s + SPAN_S:
                await _transfer_ms(session, url, _sign(next(nonces)))

        async with _session() as session:
            await asyncio.gather(*(client(urls[number % len(urls)]) for number in range(CLIENTS)))
        return next(nonces), time.monotonic() - began_s

    with tempfile.TemporaryDirectory() as folder, served(Path(folder), "ledger", "--set", WITHOUT_QUEUES) as chain:
        before_s = _cpu_s(chain)
        transfers, taken_s = asyncio.run(saturate(chain.urls))
        return transfers / taken_s, (_cpu_s(chain) - before_s) / transfers * 1e3


def _cpu_s(chain: Chain) -> float:
    stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2] for pid in (chain.process.pid, *chain.pids))
    return sum(int(ticks) for stat in stats for ticks in stat.split()[11:13]) / os.sysconf("SC_CLK_TCK")


def _session() -> aiohttp.ClientSession:
    return aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0))


def _sign(nonce: int) -> bytes:
    return sign_transfer(account_key("alice"), address_of("bob"), 1, nonce)


async def _transfer_ms(session: aiohttp.ClientSession, url: str, transaction: bytes) -> float:
    """Submit one transfer with `broadcast_tx_commit`, check that it succeeded, and return how long that took."""
    began_s = time.monotonic()
    async with session.get(f"{url}/broadcast_tx_commit?tx=0x{transaction.hex()}") as response:
        answer = await response.json()
    assert "result" in answer, answer
    assert answer["result"]["check_tx"]["code"] == answer["result"]["tx_result"]["code"] == 0, answer
    return (time.monotonic() - began_s) * 1e3


def _predict_ms(times_s: list[float], folder: Path) -> list[float]:
    """Simulate submissions at `times_s`, and return for each the time until replica 0's confirmation reaches Berlin."""
    trace = folder / "times.csv"
    trace.write_text("at_s,bytes\n" + "".join(f"{at_s},144\n" for at_s in times_s))
    client = {"at": "gs/berlin", "to": "replica/0", "trace": str(trace)}
    scenario = load_scenario("ledger", [WITHOUT_QUEUES], set={"client": [client], "duration_s": SPAN_S + 2})
    world = build_world(scenario)
    replies, predicted_ms = world.delays_between([world.delays.endpoints[0], "gs/berlin"]), []

    class Confirmations(Observer):
        def committed(self, now_ns, replica, block):
            for transaction in content_of(block.payload).transactions if replica == 0 else ():
                nonce = int.from_bytes(transaction[72:80])
                predicted_ms.append((now_ns + replies.at(now_ns).mean_delay_ns[0, 1]) / 1e6 - times_s[nonce] * 1e3)

    simulate(scenario, sky=world, observers=[Confirmations()])
    assert len(predicted_ms) == len(times_s)
    return predicted_ms


def main(time_scale: float = 1) -> None:
    """Print the mean latencies at two loads with their 95 % intervals, and the throughput."""
    for rate_per_s in (LIGHT_PER_S, HEAVY_PER_S) if time_scale == 1 else (LIGHT_PER_S,):
        *both, result = latencies_ms(rate_per_s, time_scale)
        real, predicted = (f"{fmean(each):.1f} ± {1.96 * stdev(each) / len(each) ** 0.5:.1f} ms" for each in both)
        late = f"p99 lateness {result.engine.lateness_ms.p99:.1f} ms"
        print(f"{rate_per_s} transfers/s: {real} on nodes, {predicted} in virtual time; {late}", flush=True)
    if time_scale == 1:
        rate_per_s, cpu_ms = throughput()
        print(f"{CLIENTS} clients: {rate_per_s:.0f} transfers/s, each with {cpu_ms:.1f} ms of CPU time")


if __name__ == "__main__":
    main(*map(float, sys.argv[1:]))
