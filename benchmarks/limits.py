"""Each performance figure with its unit, its goal and its regression limit."""

from __future__ import annotations

from typing import Final, NamedTuple

HEADER: Final = f"{'':<72}{'measured':>9}{'goal':>9}{'limit':>9}"


class Limit(NamedTuple):
    """The goal and regression limit of one benchmark. For rates in 1/s, higher is better; for all other units, lower
    is."""

    work: str
    unit: str
    goal: float
    """The value that users need. It is not adjusted to measurements, and missing it does not fail the benchmark."""
    limit: float
    """The regression limit: the value reached so far, plus a margin of at most about 50 % for times and 20 % for
    memory."""

    def reaches(self, measured: float, bound: float) -> bool:
        """Return True if a measurement is at least as good as a goal or limit."""
        return measured >= bound if self.unit == "1/s" else measured <= bound

    def row(self, measured: float) -> str:
        """Format a measurement as a row of the table."""
        mark = "" if self.reaches(measured, self.goal) else "goal missed"
        mark = mark if self.reaches(measured, self.limit) else "REGRESSION"
        digits = 3 if measured < 100 else 0
        return f"{self.work:<72}{measured:>9,.{digits}f}{self.goal:>9,g}{self.limit:>9,g} {self.unit:<4}{mark}".rstrip()


LIMITS: Final = {
    "snapshot": Limit("1,584 satellites, 100 stations: one snapshot, 4,950 delays: CPU", "s", 0.05, 0.05),
    "series": Limit("1,584 satellites, 100 stations: 100 snapshots, 1 s apart: CPU", "s", 5, 5),
    "conditions": Limit("1,584 satellites: eclipse and radiation conditions: CPU", "ms", 1, 0.7),
    "million-conditions": Limit("1,000,000 satellites: eclipse and radiation conditions: CPU", "s", 0.5, 0.4),
    "million-first": Limit("999,900 satellites with their links, positions by SGP4, first step: CPU", "s", 10, 10),
    "million-step": Limit("999,900 satellites, each later step: CPU", "s", 1.5, 1.3),
    "million-block": Limit("999,900 satellites, propagation of one block to all: CPU", "s", 1, 0.7),
    "million-memory": Limit("999,900 satellites: peak memory", "MiB", 2_560, 1_900),
    "million-growth": Limit("CPU for each of 999,900 satellites, as a multiple of that at 99,950", "x", 2, 2),
    "pbft-128": Limit("PBFT, n = 128, checks and metrics on: deliveries per CPU-second", "1/s", 250_000, 250_000),
    "pbft-1000": Limit("PBFT, n = 1,000, costs of signatures modelled, one decision: CPU", "s", 0.9, 1.2),
    "pbft-1000-memory": Limit("PBFT, n = 1,000: peak memory", "MiB", 512, 220),
    "pbft-1000-tcp": Limit("PBFT, n = 1,000, over TCP: CPU, relative to the ideal network", "x", 2, 2),
    "pbft-1000-tcp-memory": Limit("PBFT, n = 1,000, over TCP: peak memory", "MiB", 953, 300),
    "pbft-10000": Limit("PBFT, n = 10,000, one decision, the complete command: CPU", "s", 50, 70),
    "pbft-10000-memory": Limit("PBFT, n = 10,000: peak memory", "MiB", 5_120, 4_600),
    "hotstuff-10000": Limit("HotStuff, n = 10,000, one view: CPU", "s", 1, 1),
    "hotstuff-10000-memory": Limit("HotStuff, n = 10,000: peak memory", "MiB", 1_229, 1_229),
    "drawn-256": Limit("PBFT, n = 256, every delay drawn, three decisions: CPU", "s", 4, 4),
    "demo": Limit("HotStuff, 60 virtual seconds, real signatures: CPU", "s", 15, 11),
    "outages": Limit("HotStuff, 60 virtual seconds: extra CPU for 100 outages", "s", 1, 9),
    "flood": Limit("one empty flood to 1,584 satellites: CPU", "s", 0.05, 0.05),
    "crossings": Limit("links with queues: crossings per CPU-second", "1/s", 150_000, 160_000),
    "mining-start": Limit("1,584 mining satellites, set-up of the run: CPU", "s", 1, 0.5),
    "mining": Limit("1,584 mining satellites, 1 MB blocks, 600 virtual seconds: CPU", "s", 8.9, 7.5),
    "mining-memory": Limit("1,584 mining satellites: peak memory", "MiB", 600, 550),
    "gossip-300": Limit("300 peers on the Internet, 1,000 blocks by gossip: CPU", "s", 3.5, 4),
    "gossip-300-memory": Limit("300 peers on the Internet, 1,000 blocks by gossip: peak memory", "MiB", 300, 300),
    "gossip-10000-memory": Limit("10,000 peers on the Internet: peak memory", "MiB", 1_000, 1_000),
    "contacts-day": Limit("a day of 12 satellites and 3 stations, the complete command: CPU", "s", 3, 3.8),
    "contacts-growth": Limit("CPU per day of 12 satellites over 8 days, relative to 2 days", "x", 1.2, 1.4),
    "contacts-plan": Limit("quorbit sky on 100,000 contacts in HDTN's JSON: CPU", "s", 5, 9),
    "passes-month": Limit("quorbit sky --passes, 30 days of one satellite: CPU", "s", 5, 2),
    "twins": Limit("Twins schedules of 8 views, n = 4, seven protocols: per CPU-second", "1/s", 1_000, 1_000),
    "javascript": Limit("the JavaScript starter, n = 64: CPU, relative to the Python starter", "x", 6, 6),
    "study-run": Limit("a short run of a study: CPU beyond simulating it", "ms", 30, 23),
    "nodes-mosquitto": Limit("20 HotStuff processes over Mosquitto: p99 lateness", "ms", 5, 5),
    "nodes-nats": Limit("20 HotStuff processes over nats-server: p99 lateness", "ms", 5, 5),
    "globe-size": Limit("HotStuff's globe: size of its page", "kB", 450, 450),
    "globe-opening": Limit("HotStuff's globe without a graphics card, first frame: CPU", "s", 4, 3),
    "globe-frame": Limit("HotStuff's globe, playing: CPU per frame", "ms", 70, 70),
    "globe-frame-10000": Limit("a globe of 10,000 satellites with their links, playing: CPU per frame", "ms", 160, 130),
    "smoke": Limit("the command quorbit run smoke, nearly all of it loading: CPU", "s", 1, 1.5),
    "first-line": Limit("the command quorbit protocols: wall time to the first line", "s", 0.4, 0.3),
}
