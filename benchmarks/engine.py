"""Benchmarks of the simulator's speed and memory. Each run has its own process, so that its peak memory can be
measured."""

from __future__ import annotations

import json
import resource
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

DEMO = Path(__file__).parent.parent / "scenarios" / "starlink_shell1_hotstuff.toml"

INTERNET = DEMO.parent / "internet_gossip.toml"
_THOUSAND_BLOCKS_S = 600_000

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
[compute]
signatures = "modelled"
sign_us = {sign_us}
verify_us = {verify_us}
"""
_FIXED = 'model = "fixed"\ndelay_ms = 100'
_DRAWN = 'model = "normal"\ndelay_mean_ms = 250\ndelay_std_ms = 50'
_OVER_TCP = _FIXED + '\ntransport = { kind = "tcp", handshake_trips = 0 }'
"""Network settings for TCP without handshakes, so that the run sends the same messages as on the ideal network."""
_VIEWS = 7


def _laboratory(protocol: str, n: int, duration_s: float, verify_us: int = 0, delays: str = _FIXED) -> str:
    return _LABORATORY.format(
        protocol=protocol, n=n, duration_s=duration_s, sign_us=min(50, verify_us), verify_us=verify_us, delays=delays
    )


def _peak_mib(engine: dict[str, Any]) -> float:
    return float(engine["peak_rss_mb"]) * 1e6 / 2**20


def _with_outages(scenario: Path, count: int) -> str:
    """Return the text of `scenario` with `count` staggered satellite outages of 3 s each."""
    outages = (
        f'[[fault]]\nkind = "outage"\ntarget = "sat/s1/{7 * number % 72:02d}/{5 * number % 22:02d}"\n'
        f"window_s = [{1 + 0.551 * number:.3f}, {4 + 0.551 * number:.3f}]\n"
        for number in range(count)
    )
    return "\n".join([scenario.read_text(encoding="utf-8"), *outages])


def measure() -> dict[str, float]:
    """Measure the simulator's figures, and return them by their keys in `limits.LIMITS`."""
    decisions, decisions_s = run_command(_laboratory("pbft", 128, 15))
    # Long enough for one decision, which takes longer than three delays because each verifies all votes in turn.
    thousand, _ = run_command(_laboratory("pbft", 1_000, 0.5, verify_us=130))
    over_tcp, _ = run_command(_laboratory("pbft", 1_000, 0.5, verify_us=130, delays=_OVER_TCP))
    ten_thousand, ten_thousand_s = run_command(_laboratory("pbft", 10_000, 2.6, verify_us=130))
    views, _ = run_command(_laboratory("hotstuff", 10_000, _VIEWS * 0.2))
    _, drawn_s = run_command(_laboratory("pbft", 256, 3, delays=_DRAWN))
    _, smoke_s = run_command(DEMO.parent / "smoke.toml")
    _, demo_s = run_command(DEMO)
    _, outages_s = run_command(_with_outages(DEMO, 100))
    internet, internet_s = run_command(INTERNET, f"duration_s={_THOUSAND_BLOCKS_S}")
    many_peers, _ = run_command(INTERNET, "committee.1.count=9850", "duration_s=1800")
    return {
        "pbft-128": decisions["deliveries"] / decisions_s,
        "pbft-1000": thousand["cpu_s"],
        "pbft-1000-memory": _peak_mib(thousand),
        "pbft-1000-tcp": over_tcp["cpu_s"] / thousand["cpu_s"],
        "pbft-1000-tcp-memory": _peak_mib(over_tcp),
        "pbft-10000": ten_thousand_s,
        "pbft-10000-memory": _peak_mib(ten_thousand),
        "hotstuff-10000": views["cpu_s"] / _VIEWS,
        "hotstuff-10000-memory": _peak_mib(views),
        "drawn-256": drawn_s,
        "demo": demo_s,
        "outages": outages_s - demo_s,
        "gossip-300": internet_s,
        "gossip-300-memory": _peak_mib(internet),
        "gossip-10000-memory": _peak_mib(many_peers),
        "smoke": smoke_s,
        "first-line": _first_line_s(),
    }


def run_command(scenario: str | Path, *changed: str) -> tuple[dict[str, Any], float]:
    """Run `quorbit run` in a subprocess, with the `--set` values in `changed`.

    Returns the `engine` part of the result, and the CPU seconds of the entire command, including start-up and output.
    """
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    with TemporaryDirectory() as folder:
        file = scenario if isinstance(scenario, Path) else Path(folder) / "scenario.toml"
        if isinstance(scenario, str):
            file.write_text(scenario, encoding="utf-8")
        sets = [part for key in changed for part in ("--set", key)]
        command = [sys.executable, "-m", "quorbit.cli", "run", str(file), "--json", "--out", folder, *sets]
        done = subprocess.run(command, check=True, capture_output=True, text=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    result = json.loads(done.stdout)
    assert result["consensus"]["committed_blocks"] > 0, "a benchmark that commits nothing measures nothing"
    engine: dict[str, Any] = result["engine"]
    return engine, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _first_line_s() -> float:
    """Return the wall time until `quorbit protocols` prints its first line, as the median of five runs."""
    times = []
    for _ in range(5):
        began = time.perf_counter()
        with subprocess.Popen(
            [str(Path(sys.executable).parent / "quorbit"), "protocols"], stdout=subprocess.PIPE
        ) as it:
            assert it.stdout is not None
            assert it.stdout.readline()
            times.append(time.perf_counter() - began)
            it.stdout.read()
    return sorted(times)[len(times) // 2]
