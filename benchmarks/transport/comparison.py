"""Measured times beside modelled ones, and the verdict on each target."""

import csv
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.transport import blocks, broadcast, replay, simplex
from benchmarks.transport.cases import SUITES, TRANSPORTS
from quorbit.network.transport.rules import TransportRules

STORED = Path(__file__).with_name("measured.csv")
EMULATED = [*SUITES, *simplex.SUITES, *broadcast.SUITES]
"""The suites that can be measured again."""
NAMES = [*EMULATED, *blocks.SUITES]
CLOSE = 0.15


class Measurement(NamedTuple):
    """The median of a case, and how well the emulator kept time in its run.

    In the suites of `blocks`, the time is the figure that `state` names, and `samples` counts runs.
    """

    suite: str
    transport: str
    round_trip_ms: int
    size_bytes: int
    state: str
    samples: int
    time_ms: float
    late_p99_ms: float
    valid: int
    """1 if `quorbit emulate` called the run valid."""


class Row(NamedTuple):
    """A measurement and the model's time for it."""

    measured: Measurement
    model_ms: float

    @property
    def error(self):
        """The model's error, as a share of the measured time."""
        return self.model_ms / self.measured.time_ms - 1

    @property
    def group(self):
        """The kind of case, which decides the target."""
        suite, keys = SUITES.get(self.measured.suite), TRANSPORTS[self.measured.transport]
        if self.measured.suite in broadcast.SUITES:
            return broadcast.SUITES[self.measured.suite].group
        if self.measured.suite in blocks.SUITES:
            return blocks.SUITES[self.measured.suite].group(self.measured.state)
        if suite is None:
            return "Simplex"
        if keys["kind"] == "quic":
            return "QUIC outages" if suite.outages_s else "QUIC with loss" if suite.loss else "QUIC without loss"
        if suite.loss:
            return f"{keys['control'].upper()} with loss"
        return "TCP outages" if suite.outages_s else "TCP without loss"

    @property
    def within_backoff_step(self):
        """True if the waits differ by one retransmission at most. The next one after a wait w is at 2w + timeout."""
        shorter_ms, longer_ms = sorted((self.model_ms, self.measured.time_ms))
        return longer_ms <= 2 * shorter_ms + self.measured.round_trip_ms + TransportRules().timeout_margin_ns / 1e6


def share_close(rows):
    """Return the share of rows whose error is at most 15 %."""
    return sum(abs(row.error) <= CLOSE for row in rows) / len(rows)


def median_error(rows):
    """Return the median of the absolute errors."""
    return median(abs(row.error) for row in rows)


TARGETS = [
    ("TCP without loss", "90 % of the cases within 15 %", lambda rows: share_close(rows) >= 0.9),
    ("CUBIC with loss", "median error at most 20 %", lambda rows: median_error(rows) <= 0.2),
    ("TCP outages", "every case within one backoff step", lambda rows: all(row.within_backoff_step for row in rows)),
    ("TCP outages", "two cases of three within 15 %", lambda rows: share_close(rows) >= 2 / 3),
    ("Simplex", "every case within 10 %", lambda rows: all(abs(row.error) <= 0.1 for row in rows)),
    *(
        (group, "median error at most 15 %", lambda rows: median_error(rows) <= CLOSE)
        for group in dict.fromkeys(
            [
                *(suite.group for suite in broadcast.SUITES.values()),
                *(suite.group(figure) for suite in blocks.SUITES.values() for figure in blocks.FIGURES),
            ]
        )
    ),
]


def read(file):
    """Read measurements from a CSV file whose comments begin with #."""
    lines = [line for line in file.read_text(encoding="utf-8").splitlines() if not line.startswith("#")]
    kinds = Measurement.__annotations__
    return [Measurement(**{key: kinds[key](text) for key, text in row.items()}) for row in csv.DictReader(lines)]


def stored():
    """Return all stored measurements."""
    return read(STORED) + [
        Measurement(name, *blocks.case_of(suite, figure), len(suite.starts_s), time_ms, blocks.LATE_P99_MS, valid=1)
        for name, suite in blocks.SUITES.items()
        for figure, time_ms in blocks.LINUX_MS[name].items()
    ]


def write(file, measurements, comment):
    """Write measurements to a CSV file, below a comment."""
    with file.open("w", encoding="utf-8", newline="") as out:
        out.writelines(f"# {line}\n" for line in comment.splitlines())
        csv.writer(out, lineterminator="\n").writerows([Measurement._fields, *measurements])


def modelled(name, seeds):
    """Return the model's time for each case of a suite."""
    if name in blocks.SUITES:
        return blocks.modelled(blocks.SUITES[name])
    if name in broadcast.SUITES:
        samples_ms = broadcast.modelled(broadcast.SUITES[name])
    else:
        samples_ms = replay.modelled(SUITES[name], seeds) if name in SUITES else simplex.modelled(simplex.SUITES[name])
    return {case: median(each) for case, each in samples_ms.items()}


def compare(measurements, seeds=10):
    """Run the model on the suites of these measurements, and return a row for each measurement."""
    times_ms = {name: modelled(name, seeds) for name in {each.suite for each in measurements}}
    return [
        Row(each, times_ms[each.suite][each.transport, each.round_trip_ms, each.size_bytes, each.state])
        for each in measurements
    ]


def verdicts(rows):
    """Yield the group, the target and whether it is met, for each target that has rows."""
    for group, target, met in TARGETS:
        if own := [row for row in rows if row.group == group]:
            yield group, target, met(own)
