"""Benchmarks of whole commands. They use only what releases promise, so the same jobs run on any baseline."""

import json
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.trees import ROOT, WORKING, Tree

DEMO = ROOT / "scenarios" / "starlink_shell1_hotstuff.toml"
WITHOUT_QUEUES = "network.model=latency"
"""Jobs write their network and load, so that every baseline does the same work, whatever its defaults are."""

SHORT_RUNS = Path(__file__).with_name("short_runs.toml")
_THOUSAND_BLOCKS_S = 600_000
SIMBLOCK_JOB = ("internet_gossip", f"duration_s={_THOUSAND_BLOCKS_S}", "network.uplink=until_arrival")
"""SimBlock's default job: 300 peers and 1,000 blocks."""

_LABORATORY = """
title = "A large committee in a laboratory"
duration_s = {duration_s}
[consensus]
protocol = "{protocol}"
delta_ms = 1000
[[committee]]
on = "laboratory"
count = {n}
[network]
{delays}
[workload]
transactions_per_s = 1000
[compute]
signatures = "modelled"
sign_us = {sign_us}
verify_us = {verify_us}
"""
_FIXED = 'model = "fixed"\ndelay_ms = 100'
_DRAWN = 'model = "normal"\ndelay_mean_ms = 250\ndelay_std_ms = 50'
_OVER_TCP = _FIXED + '\ntransport = { kind = "tcp", warm = false, handshake_trips = 0 }'
"""Network settings for TCP without handshakes, so that the run sends the same messages as on the ideal network."""
_VIEWS = 7
_WITH_ORPHANS = """
import contextlib, ctypes, os, resource, subprocess, sys
assert ctypes.CDLL(None).prctl(36, 1, 0, 0, 0) == 0  # PR_SET_CHILD_SUBREAPER
subprocess.run(sys.argv[1:], check=True)
with contextlib.suppress(ChildProcessError):
    while True:
        os.wait()
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss / 1024)
"""
"""Runs a command on Linux and waits for the processes that outlive it. Otherwise a study's workers would not count."""


def _laboratory(protocol: str, n: int, duration_s: float, verify_us: int = 0, delays: str = _FIXED) -> str:
    return _LABORATORY.format(
        protocol=protocol, n=n, duration_s=duration_s, sign_us=min(50, verify_us), verify_us=verify_us, delays=delays
    )


def peak_mib(engine: dict[str, Any]) -> float:
    return float(engine["peak_rss_mb"]) * 1e6 / 2**20


def _with_outages(scenario: Path, count: int) -> str:
    """Return the text of `scenario` with `count` staggered satellite outages of 3 s each."""
    outages = (
        f'[[fault]]\nkind = "outage"\ntarget = "sat/s1/{7 * number % 72:02d}/{5 * number % 22:02d}"\n'
        f"window_s = [{1 + 0.551 * number:.3f}, {4 + 0.551 * number:.3f}]\n"
        for number in range(count)
    )
    return "\n".join([scenario.read_text(encoding="utf-8"), *outages])


def start_up(tree: Tree) -> dict[str, float]:
    return {"smoke": run_command("smoke", WITHOUT_QUEUES, tree=tree)[1], "first-line": _first_line_s(tree)}


def fibre(tree: Tree) -> dict[str, float]:
    return {"fibre": run_command("fibre_pbft", "duration_s=3", tree=tree)[1]}


def command_cost(tree: Tree, folder: Path, *words: str) -> tuple[float, float]:
    """Run `quorbit` in `folder`. Return the CPU seconds of all its processes, and the largest one's peak in MiB."""
    printed, cpu_s = tree.python("-c", _WITH_ORPHANS, sys.executable, "-m", "quorbit", *words, folder=folder)
    return cpu_s, float(printed.split()[-1])


def short_runs(tree: Tree) -> dict[str, float]:
    with TemporaryDirectory() as folder:
        # A baseline's studies may make reruns, which would flatter the comparison.
        plain = tree.without_reruns("sweep")
        cpu_s, _ = command_cost(tree, Path(folder), "sweep", str(SHORT_RUNS), "--workers", "1", *plain)
    return {"short-runs": cpu_s}


def gossip(tree: Tree) -> dict[str, float]:
    engine, cpu_s = run_command("internet_gossip", f"duration_s={_THOUSAND_BLOCKS_S}", tree=tree)
    return {"gossip-300": cpu_s, "gossip-300-memory": peak_mib(engine)}


def simblock_job(tree: Tree) -> dict[str, float]:
    # The reruns also have a figure of their own, which noise and a faster engine cannot hide.
    (_, cpu_s), (_, plain_s) = (
        run_for_result(*SIMBLOCK_JOB, tree=tree, options=options) for options in ([], ["--no-cross-check"])
    )
    return {"simblock-job": cpu_s, "simblock-job-checked": cpu_s / plain_s}


def many_peers(tree: Tree) -> dict[str, float]:
    engine, _ = run_command("internet_gossip", "committee.1.count=9850", "duration_s=1800", tree=tree)
    return {"gossip-10000-memory": peak_mib(engine)}


def outages(tree: Tree) -> dict[str, float]:
    (_, without_s), (_, with_s) = (run_command(_with_outages(DEMO, count), tree=tree) for count in (0, 100))
    return {"demo": without_s, "outages": with_s / without_s}


def votes(tree: Tree) -> dict[str, float]:
    # Long enough for one decision, which takes longer than three delays because each verifies all votes in turn.
    (thousand, cpu_s), (over_tcp, _) = (
        run_command(_laboratory("pbft", 1_000, 0.5, verify_us=130, delays=delays), tree=tree)
        for delays in (_FIXED, _OVER_TCP)
    )
    return {
        "pbft-1000": cpu_s,
        "pbft-1000-memory": peak_mib(thousand),
        "pbft-1000-tcp": over_tcp["cpu_s"] / thousand["cpu_s"],
        "pbft-1000-tcp-memory": peak_mib(over_tcp),
    }


def deliveries(tree: Tree) -> dict[str, float]:
    engine, cpu_s = run_command(_laboratory("pbft", 128, 15), tree=tree)
    _, drawn_s = run_command(_laboratory("pbft", 256, 3, delays=_DRAWN), tree=tree)
    return {"pbft-128": engine["deliveries"] / cpu_s, "drawn-256": drawn_s}


def ten_thousand(tree: Tree) -> dict[str, float]:
    pbft, pbft_s = run_command(_laboratory("pbft", 10_000, 2.6, verify_us=130), tree=tree)
    views, views_s = run_command(_laboratory("hotstuff", 10_000, _VIEWS * 0.2), tree=tree)
    return {
        "pbft-10000": pbft_s,
        "pbft-10000-memory": peak_mib(pbft),
        "hotstuff-10000": views_s,
        "hotstuff-10000-memory": peak_mib(views),
    }


def run_command(scenario: str, *changed: str, tree: Tree = WORKING) -> tuple[dict[str, Any], float]:
    """Run `quorbit run` on an example's name or a scenario's text, with the `--set` values in `changed`.

    Returns the `engine` part of the result, and the CPU seconds of the entire command, including start-up and output.
    """
    result, cpu_s = run_for_result(scenario, *changed, tree=tree)
    return result["engine"], cpu_s


def run_for_result(
    scenario: str, *changed: str, tree: Tree, options: Sequence[str] = ()
) -> tuple[dict[str, Any], float]:
    """Do what `run_command` does, with further `options`, and return the whole result."""
    with TemporaryDirectory() as name:
        folder = Path(name)
        if "\n" in scenario:
            (folder / "scenario.toml").write_text(scenario, encoding="utf-8")
            scenario = "scenario.toml"
        sets = [part for key in changed for part in ("--set", key)]
        words = "run", scenario, "--out", "run", *options, *sets
        _, cpu_s = tree.python("-m", "quorbit", *words, folder=folder)
        return read_result(folder / "run"), cpu_s


def read_result(folder: Path) -> dict[str, Any]:
    """Read a stored run. With `--json`, the command would not compose the answer that a user gets."""
    result = json.loads((folder / "result.json").read_text(encoding="utf-8"))
    assert result["consensus"]["committed_blocks"] > 0, "a benchmark that commits nothing measures nothing"
    return result


def _first_line_s(tree: Tree) -> float:
    """Return the wall time until `quorbit protocols` prints its first line."""
    began = time.perf_counter()
    command = [sys.executable, "-P", "-m", "quorbit", "protocols"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=tree.environment) as process:
        assert process.stdout.readline()
        taken_s = time.perf_counter() - began
        process.stdout.read()
    return taken_s
