"""The tables of docs/a-million-satellites.md: `python -m benchmarks.million` writes them anew, in some ten minutes.

With names of tables it writes only these.
"""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from math import log
from pathlib import Path
from typing import Final

import numpy as np

from benchmarks.sky import costs
from quorbit import simulate
from quorbit.analysis.block_propagation import SHARES, arrivals, plan_from, times_ms
from quorbit.network.arrays import FloatArray
from quorbit.network.space.constants import SECOND_NS
from quorbit.scenario import load_scenario
from quorbit.scenario.places import Places
from quorbit.scenario.space import Walker
from quorbit.world.build import build_world

PAGE: Final = Path(__file__).parent.parent / "docs/a-million-satellites.md"
BLOCK: Final = re.compile(r"(<!-- (\w+): printed by python -m benchmarks\.million -->\n).*?(<!-- /\2 -->)", re.DOTALL)
LADDER: Final = ("million/starmind_1k", "million/starmind_10k", "million/starmind_100k", "million/starmind")
PLACES: Final = {
    "orbit": "sat/mid30/00/05",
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
    """Settings by which lasers in the planes of these shells go to that neighbour."""
    return tuple(f"shell.{shell}.in_plane_stride={stride}" for shell in shells)


SLOW: Final = "network.processing_us_per_hop=100"
LAYOUTS: Final[dict[str, Sequence[str]]] = {
    "as in `million/starmind`": (),
    "sun-synchronous: to the next, 10 km away": _in_plane(SUN_SYNCHRONOUS, 1),
    "sun-synchronous: to the 131st, 1,300 km away": _in_plane(SUN_SYNCHRONOUS, 131),
    "at 30 degrees: to the 7th, 1,100 km away": _in_plane(AT_30_DEG, 7),
    "as in `million/starmind`, 100 µs a hop": (SLOW,),
    "sun-synchronous: to the next, 100 µs a hop": (SLOW, *_in_plane(SUN_SYNCHRONOUS, 1)),
}
"""Settings of `million/starmind` by what lasers do there."""
ROWS: Final = {
    "final after, ms": 0,
    "the least that delays allow, ms": 0,
    "busiest laser, kB a block": 0,
    "stale, one block in 12 s, %": 2,
    "stale, one block a second, %": 1,
    "a run of 10 s, CPU-s": 1,
}
"""What is said of a chain on each rung, and its decimals."""


@cache
def reached(name: str, at_s: Sequence[int], settings: Sequence[str] = ()) -> FloatArray:
    """Times in ms at which shares of the data centres have a block, mean hops, and the times of light alone: float64
    [places, times, 9]."""
    world = build_world(load_scenario(name, settings).model_copy(update={"committee": ()}))
    plan = plan_from(world, tuple(PLACES.values()))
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
    """The constellation as the scenario has it, a row for each group of layers."""
    yield "group", "altitude, km", "inclination", "layers", "planes a layer", "satellites a plane", "satellites"
    scenario = load_scenario(LADDER[-1])
    for shell in scenario.shell:
        if shell.name in DATA_CENTRES:
            assert isinstance(shell, Walker)
            low_km, high_km = shell.altitudes_km[0], shell.altitudes_km[-1]
            tilt = "sun-synchronous" if isinstance(shell.inclination_deg, str) else f"{shell.inclination_deg:.0f}°"
            counts = (
                len(shell.altitudes_km),
                shell.planes,
                shell.satellites_per_plane,
                Places(scenario).satellites(shell),
            )
            yield f"`{shell.name}`", f"{low_km:,.0f} to {high_km:,.0f}", tilt, *(f"{count:,}" for count in counts)


def over_a_day() -> Iterator[Sequence[str]]:
    """When satellites have a block from each place: the mean over a day, and the range of the last one."""
    yield (
        "a block from",
        *(f"{name.removesuffix('_ms')}, ms" for name in SHARES),
        "last one, range",
        "light alone",
        "hops",
    )
    for place, times in zip(PLACES, reached(LADDER[-1], DAY_S), strict=True):
        mean, last = times.mean(axis=0), times[:, 3]
        yield (
            place,
            *(f"{each:.0f}" for each in mean[:4]),
            f"{last.min():.0f} to {last.max():.0f}",
            f"{mean[8]:.0f}",
            f"{mean[4]:.0f}",
        )


def layouts() -> Iterator[Sequence[str]]:
    """What lasers of different reach make of the same satellites: means over all places and some times."""
    yield "lasers", *(f"{name.removesuffix('_ms')}, ms" for name in SHARES), "hops"
    for what, settings in LAYOUTS.items():
        mean = reached(LADDER[-1], SOME_S, settings).mean(axis=(0, 1))
        yield what, *(f"{each:.0f}" for each in mean[:5])
    yield "light alone", *(f"{each:.0f}" for each in mean[5:]), "-"


def growth() -> Iterator[Sequence[str]]:
    """The ladder of sizes, and the exponent with which each figure grows from the last but one to the last."""
    skies = [costs(name) for name in LADDER]
    sizes = [_data_centres(name) for name in LADDER]
    times = np.array([reached(name, SOME_S).mean(axis=(0, 1)) for name in LADDER])
    yield "", *(f"{size:,}" for size in sizes), "exponent"
    for what, values, digits in (
        ("t50, ms", times[:, 0], 0),
        ("t100, ms", times[:, 3], 0),
        ("mean hops", times[:, 4], 0),
        ("first step, CPU-s", [world["first_s"] for world in skies], 2),
        ("each later step, CPU-s", [world["step_s"] for world in skies], 3),
        ("a block's arrival at all, CPU-s", [world["block_s"] for world in skies], 4),
        ("peak memory, MiB", [world["memory_mib"] for world in skies], 0),
    ):
        yield what, *(f"{value:,.{digits}f}" for value in values), _exponent(list(values), sizes)


def chains() -> Iterator[Sequence[str]]:
    """What a chain up there is like on each rung: 50 voters of HotStuff, and a longest chain that everybody mines."""
    sizes = [_data_centres(name) for name in LADDER]
    yield "", *(f"{size:,}" for size in sizes), "exponent"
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
    """From some satellites to all, at the start."""
    world = build_world(load_scenario(name).model_copy(update={"committee": ()}))
    assert world.constellation is not None
    ours = np.concatenate([world.constellation.satellites_of(shell) for shell in DATA_CENTRES])
    miners = np.random.default_rng(1).choice(ours, 12, replace=False)
    plan = plan_from(world, [world.constellation.endpoints[miner] for miner in miners.tolist()])
    return float(np.mean([one.among(ours).delay_ns.mean() for one in arrivals(plan, 0.0)])) / SECOND_NS


def _exponent(values: Sequence[float], sizes: Sequence[int]) -> str:
    """With which values grow from the last size but one to the last."""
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
    """A table whose first row is its head; all columns but the first are numbers."""
    head, *body = rows
    lines = [head, ["---", *["--:"] * (len(head) - 1)], *body]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def main(names: Sequence[str]) -> int:
    """Write the tables where the page has a place for them."""
    for name in names or TABLES:
        table = markdown(TABLES[name]())
        print(table, flush=True)
        page = PAGE.read_text(encoding="utf-8")
        written = BLOCK.sub(lambda block: f"{block[1]}{table}{block[3]}" if block[2] == name else block[0], page)  # noqa: B023
        PAGE.write_text(written, encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
