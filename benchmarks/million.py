"""`python -m benchmarks.million` prints tables on Starmind: propagation, topologies, costs and finality.

All five take about ten minutes. Give table names as arguments to print only those.
"""

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from copy import replace
from functools import cache
from math import log
from typing import Final

import numpy as np

from benchmarks.sky import costs
from quorbit import simulate
from quorbit.analysis.block_propagation import arrivals, delays_from, times_ms
from quorbit.network.arrays import SECOND_NS, FloatArray
from quorbit.scenario import load_scenario
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.network_keys import Walker
from quorbit.world.build import build_world

LADDER: Final = ("million/starmind_1k", "million/starmind_100k", "million/starmind")
PLACES: Final = {
    "Orbit": "sat/mid30/00/05",
    "London": "gs/london",
    "Singapore": "gs/singapore",
    "Svalbard": "gs/svalbard",
}
AT_30_DEG: Final = ("low30", "mid30", "high30")
SUN_SYNCHRONOUS: Final = ("low_sso", "mid_sso", "high_sso")
DATA_CENTRES: Final = AT_30_DEG + SUN_SYNCHRONOUS
DAY_S: Final = tuple(range(0, 86_400, 7_200))
SOME_S: Final = (7_200, 36_000, 64_800)


def _in_plane(shells: Sequence[str], stride: int) -> tuple[str, ...]:
    """Return the settings that make the in-plane links of `shells` connect satellites `stride` slots apart."""
    return tuple(f"shell.{shell}.in_plane_stride={stride}" for shell in shells)


SLOW: Final = "network.processing_us_per_hop=100"
LAYOUTS: Final[dict[str, Sequence[str]]] = {
    "Baseline": (),
    "SSO: next satellite (10 km)": _in_plane(SUN_SYNCHRONOUS, 1),
    "SSO: 131st (1,300 km)": _in_plane(SUN_SYNCHRONOUS, 131),
    "30°: 7th (1,100 km)": _in_plane(AT_30_DEG, 7),
    "Baseline, 100 µs per hop": (SLOW,),
    "SSO: next, 100 µs per hop": (SLOW, *_in_plane(SUN_SYNCHRONOUS, 1)),
}
"""The settings of `million/starmind` for each link topology that is compared."""
ROWS: Final = {
    "Finality, ms": 0,
    "Lower bound, ms": 0,
    "Busiest laser, kB per block": 0,
    "Stale at 12 s, %": 2,
    "Stale at 1 s, %": 1,
    "10 s run, CPU-s": 1,
}
"""The rows of the table `chains`, with their numbers of decimals."""


@cache
def reached(name: str, at_s: Sequence[int], settings: Sequence[str] = ()) -> FloatArray:
    """Compute block propagation from each origin in `PLACES` at each time in `at_s`, as float64[origins, times, 9].

    The last axis has four times in ms until given fractions of the data centres have the block, the mean hop count, and
    the same four times at the speed of light.
    """
    world = build_world(replace(load_scenario(name, settings), committee=()))
    plan = delays_from(world, tuple(PLACES.values()))
    assert world.constellation is not None
    ours = np.concatenate([world.constellation.satellites_of(shell) for shell in DATA_CENTRES])
    rows: list[list[list[float | None]]] = []
    for instant_s in at_s:
        rows.append([])
        for one in arrivals(plan, float(instant_s)):
            found = one.among(ours)
            lasers, light = (list(times_ms(delay_ns).values()) for delay_ns in (found.delay_ns, found.light_ns))
            assert None not in lasers, f"{name} leaves somebody without a block at {instant_s} s"
            rows[-1].append([*lasers, float(found.hops.mean()), *light])
    return np.array(rows, dtype=np.float64).swapaxes(0, 1)


def groups() -> Iterator[Sequence[str]]:
    """Yield the rows of the table that describes the constellation, one per group of layers."""
    yield "Group", "Altitude, km", "Layers", "Planes per layer", "Satellites per plane"
    scenario = load_scenario(LADDER[-1])
    for shell in scenario.shell:
        if shell.name in DATA_CENTRES:
            assert isinstance(shell, Walker)
            low_km, high_km = shell.altitudes_km[0], shell.altitudes_km[-1]
            counts = len(shell.altitudes_km), shell.planes, shell.satellites_per_plane
            yield f"`{shell.name}`", f"{low_km:,.0f} to {high_km:,.0f}", *(f"{count:,}" for count in counts)


def over_a_day() -> Iterator[Sequence[str]]:
    """Yield the propagation times from each origin, as means over a day."""
    yield "Origin", "50 %", "90 %", "All", "Speed of light", "Hops"
    for place, times in zip(PLACES, reached(LADDER[-1], DAY_S), strict=True):
        yield place, *(f"{each:.0f}" for each in times.mean(axis=0)[[0, 1, 3, 8, 4]])


def layouts() -> Iterator[Sequence[str]]:
    """Yield the propagation times of each laser topology, as means over all origins and three times of day."""
    yield "Lasers", "50 %", "All", "Hops"
    for what, settings in LAYOUTS.items():
        mean = reached(LADDER[-1], SOME_S, settings).mean(axis=(0, 1))
        yield what, *(f"{each:.0f}" for each in mean[[0, 3, 4]])
    yield "Speed of light", *(f"{each:.0f}" for each in mean[[5, 8]]), "-"


def growth() -> Iterator[Sequence[str]]:
    """Yield propagation times and costs for each constellation size, with their scaling exponents."""
    skies = [costs(name) for name in LADDER]
    sizes = [_data_centres(name) for name in LADDER]
    times = np.array([reached(name, SOME_S).mean(axis=(0, 1)) for name in LADDER])
    yield "", *(f"{size:,}" for size in sizes), "Exponent"
    for what, values, digits in (
        ("To 50 %, ms", times[:, 0], 0),
        ("To all, ms", times[:, 3], 0),
        ("Mean hops", times[:, 4], 0),
        ("First step, CPU-s", [world["first_s"] for world in skies], 2),
        ("Later step, CPU-s", [world["step_s"] for world in skies], 3),
        ("One block, CPU-s", [world["block_s"] for world in skies], 4),
        ("Memory, MiB", [world["memory_mib"] for world in skies], 0),
    ):
        yield what, *(f"{value:,.{digits}f}" for value in values), _exponent(list(values), sizes)


def chains() -> Iterator[Sequence[str]]:
    """Yield HotStuff's finality with 50 replicas and the predicted stale rates for each constellation size."""
    sizes = [_data_centres(name) for name in LADDER]
    yield "", *(f"{size:,}" for size in sizes), "Exponent"
    columns = [_chain(name) for name in LADDER]
    for what, digits in ROWS.items():
        values = [column[what] for column in columns]
        yield what, *(f"{value:,.{digits}f}" for value in values), _exponent(values, sizes)


def _chain(name: str) -> dict[str, float]:
    began_s = time.process_time()
    result = simulate(load_scenario(name))
    cost_s = time.process_time() - began_s
    finality, busiest = result.consensus.finality_ms, result.network.busiest_links
    assert result.ok
    assert finality is not None
    assert result.bound.finality_ms is not None
    delay_s = _mean_delay_s(name)
    values = (
        finality.p50,
        result.bound.finality_ms,
        busiest[0].bytes / 1e3 / result.consensus.committed_blocks,
        *(100 * delay_s / (interval_s + delay_s) for interval_s in (12.0, 1.0)),
        cost_s,
    )
    return dict(zip(ROWS, values, strict=True))


def _mean_delay_s(name: str) -> float:
    """Return the mean delay in seconds from twelve random data-centre satellites to all others, at time 0."""
    world = build_world(replace(load_scenario(name), committee=()))
    assert world.constellation is not None
    ours = np.concatenate([world.constellation.satellites_of(shell) for shell in DATA_CENTRES])
    miners = np.random.default_rng(1).choice(ours, 12, replace=False)
    plan = delays_from(world, [world.constellation.endpoints[miner] for miner in miners.tolist()])
    return float(np.mean([one.among(ours).delay_ns.mean() for one in arrivals(plan, 0.0)])) / SECOND_NS


def _exponent(values: Sequence[float], sizes: Sequence[int]) -> str:
    """Return the scaling exponent between the two largest sizes."""
    return f"{round(log(values[-1] / values[-2]) / log(sizes[-1] / sizes[-2]), 2) + 0.0:.2f}"


def _data_centres(name: str) -> int:
    scenario = load_scenario(name)
    return sum(Places(scenario).satellites(shell) for shell in scenario.shell if shell.name in DATA_CENTRES)


TABLES: Final[dict[str, Callable[[], Iterator[Sequence[str]]]]] = {
    "groups": groups,
    "day": over_a_day,
    "layouts": layouts,
    "growth": growth,
    "chains": chains,
}


def markdown(rows: Iterator[Sequence[str]]) -> str:
    """Format `rows` as a Markdown table. The first row is the header, and all columns but the first are
    right-aligned."""
    head, *body = rows
    lines = [head, ["---", *["--:"] * (len(head) - 1)], *body]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def main(names: Sequence[str]) -> int:
    """Print the tables in `names`, or all of them."""
    if unknown := set(names) - TABLES.keys():
        print(f"there is no table {min(unknown)}: use {', '.join(TABLES)}", file=sys.stderr)
        return 2
    for name in names or TABLES:
        print(markdown(TABLES[name]()), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
