"""The performance figures, and the rule that tells a regression from noise."""

from collections.abc import Sequence
from statistics import median
from typing import Final, NamedTuple

HEADER: Final = "| Figure | Baseline | Now | Unit | Cost ratio | Range | Pairs | |\n|---|--:|--:|---|--:|--:|--:|---|"
TIME_TOLERANCE: Final = 1.25
"""Two runs of the same code on a shared machine differ by up to about 20 %."""
SIZE_TOLERANCE: Final = 1.1
CONFIRMING_PAIRS: Final = 3

Pair = tuple[float, float]
"""A figure of the baseline and of the working tree, measured one after the other."""


class Figure(NamedTuple):
    """One row of the benchmarks. For rates in 1/s, higher is better; for all other units, lower is."""

    work: str
    unit: str
    tolerance: float | None = None
    """The highest cost ratio that still counts as noise, if it is not the usual one of the unit."""

    def ratios(self, pairs: Sequence[Pair]) -> list[float]:
        """Return the working tree's cost as a multiple of the baseline's, for each pair."""
        return [before / now if self.unit == "1/s" else now / before for before, now in pairs]

    def regressed(self, pairs: Sequence[Pair]) -> bool:
        """Return True if the median cost ratio is above the tolerance."""
        tolerance = self.tolerance or (SIZE_TOLERANCE if self.unit in ("MiB", "kB") else TIME_TOLERANCE)
        return median(self.ratios(pairs)) > tolerance

    def row(self, pairs: Sequence[Pair]) -> str:
        ratios = self.ratios(pairs)
        before, now = (rounded(median(values)) for values in zip(*pairs, strict=True))
        spread = f"{min(ratios):.2f} to {max(ratios):.2f}" if len(pairs) > 1 else ""
        mark = "REGRESSION" if self.regressed(pairs) else ""
        cells = (self.work, before, now, self.unit, f"{median(ratios):.2f}", spread, str(len(pairs)), mark)
        return f"| {' | '.join(cells)} |"

    def row_without_baseline(self, values: Sequence[float]) -> str:
        return f"| {self.work} | | {rounded(median(values))} | {self.unit} | | | | not compared |"


class Digest(Figure):
    """A row that says whether both trees did the same run. A difference is no regression: it may be a correction."""

    def regressed(self, pairs: Sequence[Pair]) -> bool:
        return False

    def row(self, pairs: Sequence[Pair]) -> str:
        before, now = (f"{int(value):012x}" for value in pairs[0])
        verdict = "equal" if all(one == other for one, other in pairs) else "DIFFERENT"
        return f"| {self.work} | {before} | {now} | | | | {len(pairs)} | {verdict} |"

    def row_without_baseline(self, values: Sequence[float]) -> str:
        return f"| {self.work} | | {int(values[0]):012x} | | | | | not compared |"


def rounded(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


FIGURES: Final = {
    "smoke": Figure("the command quorbit run smoke, nearly all of it loading: CPU", "s"),
    "fibre": Figure("the command quorbit run fibre_pbft, 3 virtual seconds: CPU", "s"),
    "short-runs": Figure("a study of 36 short runs, the complete command: CPU", "s"),
    "bitcoin-filed": Figure("Bitcoin on Starlink as filed, the complete command: CPU", "s"),
    "cardano-dish": Figure("Cardano with one pool behind a dish, the complete command: CPU", "s"),
    "cardano-filed": Figure("Cardano on Starlink as filed, the complete command: CPU", "s"),
    "cardano-flown": Figure("Cardano on Starlink as it flew, the complete command: CPU", "s"),
    "stepped-bitcoin": Figure("bitcoin on stepped nodes: wall time relative to virtual time", "x"),
    "stepped-cardano": Figure("cardano on stepped nodes: wall time relative to virtual time", "x"),
    "stepped-cosmos_hub": Figure("cosmos_hub on stepped nodes: wall time relative to virtual time", "x"),
    "stepped-ethereum": Figure("ethereum on stepped nodes: wall time relative to virtual time", "x"),
    "small-pbft": Figure("the command quorbit run small_pbft: CPU", "s"),
    "small-pbft-nodes": Figure("small_pbft with --bus mqtt: CPU of all processes, relative to that command", "x"),
    "small-pbft-study": Figure("each further run of its study on nodes: CPU, relative to that command", "x"),
    "second-variant": Figure("Cardano on Starlink as filed: CPU of a second variant, relative to the first", "x"),
    "whole-orbit": Figure("PBFT, n = 100, one orbit with a block every 29 s, the complete command: CPU", "s"),
    "miners-moving": Figure("60 miners on Starlink, 500 blocks, the complete command: CPU", "s"),
    "miners-moving-digest": Digest("60 miners on Starlink: digest", ""),
    "paper-orbit": Figure(
        "PBFT, n = 100, 500 kB, full: an orbit in 24 windows of 5 blocks, the complete command: CPU", "s"
    ),
    "paper-orbit-memory": Figure("PBFT, n = 100, 24 windows: peak memory", "MiB"),
    "paper-neighbours": Figure(
        "Tendermint, 20 neighbours, full: a window of 20 blocks, the complete command: CPU", "s"
    ),
    "paper-neighbours-memory": Figure("20 neighbours, a window: peak memory", "MiB"),
    "paper-neighbours-digest": Digest("20 neighbours, a window: digest", ""),
    "paper-hotstuff": Figure("HotStuff, n = 128, slow uplinks, 30 virtual seconds: CPU", "s"),
    "paper-hotstuff-memory": Figure("HotStuff, n = 128, slow uplinks: peak memory", "MiB"),
    "paper-hotstuff-digest": Digest("HotStuff, n = 128, slow uplinks: digest", ""),
    "paper-miners": Figure("100 gossiping miners, 100 blocks of 1 MB: CPU", "s"),
    "paper-miners-memory": Figure("100 gossiping miners: peak memory", "MiB"),
    "paper-miners-digest": Digest("100 gossiping miners: digest", ""),
    "paper-forks": Figure(
        "100 miners, full: the stale rate at three block sizes, 15 runs on two workers: wall time", "s"
    ),
    "thousand-miners": Figure(
        "1,000 miners with uplinks, full: the stale rate at three block sizes, 9 runs on two workers: wall time", "s"
    ),
    "fibre-miners": Figure("10,000 miners on fibre, full, ten block intervals, the complete command: CPU", "s"),
    "fibre-miners-memory": Figure("10,000 miners on fibre: peak memory", "MiB"),
    "every-satellite": Figure("9,682 mining satellites, full, ten block intervals, the complete command: CPU", "s"),
    "every-satellite-memory": Figure("9,682 mining satellites: peak memory", "MiB"),
    "laser-neighbours": Figure("42,000 mining satellites, laser neighbours as peers, the complete command: CPU", "s"),
    "laser-neighbours-memory": Figure("42,000 mining satellites: peak memory", "MiB"),
    "laser-neighbours-page": Figure("42,000 mining satellites, the command quorbit report: CPU", "s"),
    "meetings": Figure("12 miners that meet now and then, 2 hours, the complete command: CPU", "s"),
    "meetings-digest": Digest("12 miners that meet now and then: digest", ""),
    "fleet-month": Figure("40 miners that meet now and then, 30 days, the complete command: CPU", "s"),
    "fleet-month-memory": Figure("40 miners that meet now and then, 30 days: peak memory", "MiB"),
    "first-line": Figure("the command quorbit protocols: wall time to the first line", "s"),
    "snapshot": Figure("1,584 satellites, 100 stations: one snapshot, 4,950 delays: CPU", "s"),
    "series": Figure("1,584 satellites, 100 stations: 100 snapshots, 1 s apart: CPU", "s"),
    "conditions": Figure("1,584 satellites: eclipse and radiation conditions: CPU", "ms"),
    "million-conditions": Figure("1,000,000 satellites: eclipse and radiation conditions: CPU", "s"),
    "million-first": Figure("999,900 satellites with their links, positions by SGP4, first step: CPU", "s"),
    "million-step": Figure("999,900 satellites, each later step: CPU", "s"),
    "million-block": Figure("999,900 satellites, propagation of one block to all: CPU", "s"),
    "million-memory": Figure("999,900 satellites: peak memory", "MiB"),
    "million-growth": Figure("CPU for each of 999,900 satellites, as a multiple of that at 99,950", "x"),
    "pbft-128": Figure("PBFT, n = 128, checks and metrics on: deliveries per CPU-second", "1/s"),
    "pbft-1000": Figure("PBFT, n = 1,000, costs of signatures modelled, one decision, the complete command: CPU", "s"),
    "pbft-1000-memory": Figure("PBFT, n = 1,000: peak memory", "MiB"),
    "pbft-1000-tcp": Figure("PBFT, n = 1,000, over TCP: CPU, relative to the ideal network", "x"),
    "pbft-1000-tcp-memory": Figure("PBFT, n = 1,000, over TCP: peak memory", "MiB"),
    "pbft-10000": Figure("PBFT, n = 10,000, one decision, the complete command: CPU", "s"),
    "pbft-10000-memory": Figure("PBFT, n = 10,000: peak memory", "MiB"),
    "hotstuff-10000": Figure("HotStuff, n = 10,000, seven views, the complete command: CPU", "s"),
    "hotstuff-10000-memory": Figure("HotStuff, n = 10,000: peak memory", "MiB"),
    "drawn-256": Figure("PBFT, n = 256, every delay drawn, three decisions: CPU", "s"),
    "demo": Figure("HotStuff, 60 virtual seconds, real signatures: CPU", "s"),
    "outages": Figure("HotStuff, 60 virtual seconds: CPU with 100 outages, relative to none", "x"),
    "flood": Figure("one empty flood to 1,584 satellites: CPU", "s"),
    "crossings": Figure("links with queues: crossings per CPU-second", "1/s"),
    "mining-start": Figure("1,584 mining satellites, set-up of the run: CPU", "s"),
    "mining": Figure("1,584 mining satellites, 1 MB blocks, 600 virtual seconds: CPU", "s"),
    "mining-memory": Figure("1,584 mining satellites: peak memory", "MiB"),
    "gossip-300": Figure("300 peers on the Internet, 1,000 blocks by gossip: CPU", "s"),
    "gossip-300-memory": Figure("300 peers on the Internet, 1,000 blocks by gossip: peak memory", "MiB"),
    "simblock-job": Figure("SimBlock's job, 300 peers and 1,000 blocks, the complete command: CPU", "s"),
    "simblock-job-checked": Figure("that command with its reruns, the default: CPU, relative to without", "x"),
    "gossip-10000-memory": Figure("10,000 peers on the Internet: peak memory", "MiB"),
    "miners-tcp": Figure("1,000 mining satellites, 1,000 blocks over tuned TCP: CPU", "s"),
    "miners-tcp-memory": Figure("1,000 mining satellites over tuned TCP: peak memory", "MiB"),
    "cities-announced": Figure("300 miners in cities, 60 blocks announced by gossip: CPU", "s"),
    "cities-pushed": Figure("300 miners in cities, 60 blocks pushed by gossip over TCP: CPU", "s"),
    "dag-100": Figure("Mysticeti, n = 100, 0.45 virtual seconds, the complete command: CPU", "s"),
    "dag-100-tcp": Figure("Mysticeti, n = 100, 0.45 virtual seconds over tuned TCP, the complete command: CPU", "s"),
    "dag-20-memory": Figure("Mysticeti, n = 20, 100 virtual seconds: peak memory", "MiB"),
    "pbft-1000-blackholes": Figure("PBFT, n = 1,000, tuned TCP and four blackholes, 0.95 virtual seconds: CPU", "s"),
    "full-pbft-100": Figure("PBFT, 100 on Starlink, 100 kB: full relative to ideal", "x"),
    "full-pbft-1000": Figure("PBFT, 1,000 on Starlink, 100 kB: full relative to ideal", "x"),
    "full-tendermint-60": Figure("Tendermint, 60 on Iridium, 1 MB, 100 Mbit/s: full relative to links", "x"),
    "full-hotstuff-100": Figure("HotStuff, 100 on Starlink, 2 MB, 1 Gbit/s: full relative to links", "x"),
    "full-gossip-50": Figure("50 miners on Starlink, 500 kB by gossip, 1 Gbit/s: full relative to links", "x"),
    "full-mysticeti-20": Figure("Mysticeti, 20 on Iridium, 100 kB, 100 Mbit/s: full relative to links", "x"),
    "full-votes-50": Figure("Simplex, 50 on Iridium, 1 Mbit/s, which votes fill: full relative to links", "x"),
    "full-shreds-64": Figure("HotStuff, 64 in polar orbits, 500 kB in shreds, 100 Mbit/s: full relative to ideal", "x"),
    "full-direct-200": Figure("200 miners on Starlink, 1 MB sent directly: full relative to ideal", "x"),
    "full-gossip-200": Figure("200 miners on Starlink, 1 MB by gossip: full relative to ideal", "x"),
    "full-gossiped-votes-30": Figure("Tendermint, 30 on Starlink, 100 kB by gossip: full relative to ideal", "x"),
    "full-loss-100": Figure("HotStuff, 100 on Starlink, 100 kB, 0.1 % loss: full relative to ideal", "x"),
    "default-shreds-40": Figure("HotStuff, 40 on Starlink, 500 kB in shreds: the default relative to ideal", "x"),
    "contacts-day": Figure("a day of 12 satellites and 3 stations, the complete command: CPU", "s"),
    "contacts-growth": Figure("CPU per day of 12 satellites over 8 days, relative to 2 days", "x"),
    "contacts-plan": Figure("quorbit sky on 100,000 contacts in HDTN's JSON: CPU", "s"),
    "passes-month": Figure("quorbit sky --passes, 30 days of one satellite: CPU", "s"),
    "twins": Figure("Twins schedules of 8 views, n = 4: per CPU-second", "1/s"),
    "javascript": Figure("the JavaScript starter, n = 64: CPU, relative to the Python starter", "x"),
    "study-run": Figure("a short run of a study: CPU beyond simulating it", "ms"),
    "nodes-mosquitto": Figure("20 HotStuff processes over Mosquitto: p99 lateness", "ms", tolerance=2),
    "nodes-nats": Figure("20 HotStuff processes over nats-server: p99 lateness", "ms", tolerance=2),
    "globe-size": Figure("HotStuff's globe: size of its page", "kB"),
    "globe-opening": Figure("HotStuff's globe without a graphics card, first frame: CPU", "s"),
    "globe-frame": Figure("HotStuff's globe, playing: CPU per frame", "ms"),
    "globe-frame-10000": Figure("a globe of 10,000 satellites with their links, playing: CPU per frame", "ms"),
}
