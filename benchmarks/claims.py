"""What is claimed of blockchains in orbit, and what Quorbit measures: the table of can-a-blockchain-live-in-orbit.md.

`python -m benchmarks.claims` runs the studies in `scenarios/claims/` and prints a row for each claim. Runs that are in
`studies/` already are not made again.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from typing import Any


@cache
def output(*words: str) -> Any:
    """What a command of Quorbit prints as JSON."""
    done = subprocess.run([sys.executable, "-m", "quorbit", *words], check=True, stdout=subprocess.PIPE, text=True)
    return json.loads(done.stdout)


def measured(study: str, column: str, variant: str, digits: int = 0) -> str:
    """The mean of one variant of a study, with its 95 % interval."""
    found = output("sweep", f"claims/{study}", "--format", "json")
    numbers = found["columns"][column]["variants"]
    (one,) = [each for each in numbers if each["name"] == variant]
    mean, low, high = (f"{one[key]:,.{digits}f}" for key in ("mean", "from", "to"))
    return mean if low == high else f"{mean} ({low} to {high})"


def blocks(study: str, variant: str) -> str:
    """The final blocks of a variant."""
    column = "final blocks of 11" if study == "failures" else "final blocks of 179"
    return measured(study, column, variant)


def milliseconds(study: str, column: str, variant: str) -> str:
    """A time of a variant."""
    return f"{measured(study, column, variant)} ms"


def rows() -> Iterator[tuple[str, str, str]]:
    """Each claim, what was measured, and when the answer is another one."""
    fast, slow = (
        milliseconds("propagation", "finality, ms", f"isl_rate_gbps {rate} block_max_bytes {size}")
        for rate, size in ((100, 1_000_000), (2.5, 10_000_000))
    )
    yield (
        "Blocks are fast",
        f"Yes. With 1 MB each they are final after {fast}",
        f"lasers carry 2.5 Gbit/s and blocks have 10 MB: {slow}",
    )
    low, high, battery, whole = (
        blocks("power", f"inclination_deg {inclination} after_s {battery_s}")
        for inclination, battery_s in ((30, 0), (53, 0), (30, 600), (30, 2200))
    )
    yield (
        "Power is constant",
        f"No. If satellites sleep in the dark, {low} of 179 blocks become final at 30°, and {high} at 53°",
        f"batteries last ten minutes, {battery} at 30°, or for the whole shadow: {whole}",
    )
    cut, leapt = (blocks("failures", f"cross_plane_strides {strides} plane/s1/24") for strides in ("[1]", "[1,5]"))
    yield (
        "There is no single point of failure",
        f"On a fixed +Grid without a relaying station, two planes of 72 are one: {cut} of 11 blocks becomes final, the"
        " one before they go dark",
        f"lasers leap over four planes: {leapt}",
    )
    others, left_out = (milliseconds("censorship", column, "count 8") for column in ("others, ms", "left out, ms"))
    yield (
        "Nobody can censor it",
        f"Nearly. If 8 of 25 leaders leave a client out, it waits for {left_out}, and others for {others}",
        "more than a third of the votes refuse blocks with its transactions: no quorum accepts them (reasoned, not"
        " simulated)",
    )
    struck = blocks("radiation", "altitude_km 1200 crashes_per_day 10")
    lower, higher = (blocks("radiation_pauses", f"altitude_km {altitude_km}") for altitude_km in (1200, 1500))
    yield (
        "Radiation does no harm",
        f"Trapped protons do little, if crashes are independent: {struck} of 179 blocks become final at 1,200 km, with"
        " computers that would crash ten times a day at 680 km",
        f"satellites pause while there is much of it: {lower} at 1,200 km, {higher} at 1,500 km",
    )
    data = output("sky", "claims/data", "--data", "64/128", "--json")["data"]
    waits_ms = [client["8_samples_ms"] for client in data["clients"]]
    yield (
        "Data is safe, and can be verified",
        f"Yes. Coded twofold, it outlives any {data['data_survives']} of {data['planes']} planes, and clients on the"
        f" ground check that in {min(waits_ms):.0f} to {max(waits_ms):.0f} ms",
        "columns that belong together fly in one plane",
    )
    ahead, behind = (
        milliseconds("ai_traffic", "finality, ms", f"{first} isl_burst_mb 100") for first in ("true", "false")
    )
    yield (
        "AI runs beside it",
        f"Yes, if the chain's messages go first: final after {ahead}",
        f"they wait behind 100 MB at every laser: {behind}",
    )


def main() -> int:
    """Print the table in Markdown."""
    print("| it is said | measured | it turns round when |\n| --- | --- | --- |")
    for cells in rows():
        print(f"| {' | '.join(cells)} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
