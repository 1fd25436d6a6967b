"""What is sent over which connection. The probes and the model both follow these scripts."""

import random
from dataclasses import dataclass, field
from itertools import product
from typing import NamedTuple

KB, MB, VOTE_BYTES = 1000, 1_000_000, 200
ACK_POLL_S = 0.02
"""Time between two looks at whether all data is acknowledged."""
TRANSPORTS = {
    "cubic": {"kind": "tcp", "control": "cubic"},
    "reno": {"kind": "tcp", "control": "reno"},
    "bbr": {"kind": "tcp", "control": "bbr"},
    "cubic no restart": {"kind": "tcp", "control": "cubic", "restart_after_idle": False},
    "cubic nagle": {"kind": "tcp", "control": "cubic", "nagle": True},
    "bbr nagle": {"kind": "tcp", "control": "bbr", "nagle": True},
    "quic": {"kind": "quic", "control": "reno"},
}
"""Keys of `[network.transport]`, by the name that the tables use."""


class Step(NamedTuple):
    """One message. Messages with the same label and size form a table row. Without a label they do not count."""

    label: str
    size_bytes: int
    seconds: float
    """Time from `connect` until the message is sent, or with `after_ack` from the last ACK of the message before."""
    after_ack: bool = False


class Script(NamedTuple):
    """The life of one connection."""

    transport: str
    round_trip_ms: int
    start_s: float
    steps: list[Step]


@dataclass(frozen=True)
class Suite:
    """The connections of one emulation."""

    duration_s: float
    scripts: list[Script]
    loss: float = 0.0
    outages_s: list[tuple[float, float]] = field(default_factory=list)


def scripts(shapes, transports, round_trips_ms, repeats, spread_s):
    """Make a script for each combination. They start at random within `spread_s`, so that few send at once."""
    rng = random.Random(1)
    return [
        Script(transport, round_trip_ms, 1 + rng.random() * spread_s, steps)
        for steps, transport, round_trip_ms, _ in product(shapes, transports, round_trips_ms, range(repeats))
    ]


def paused(size_bytes, pause_s, count):
    """Send messages that each follow the last ACK of the one before after a pause."""
    return [Step(f"idle {pause_s:g} s" if pause_s else "warm", size_bytes, pause_s, after_ack=True)] * count


def periodic(size_bytes, period_s, until_s, first_s=1.0, label=None):
    """Send messages at a fixed period."""
    label = f"every {period_s:g} s" if label is None else label
    return [Step(label, size_bytes, first_s + at * period_s) for at in range(int((until_s - first_s) / period_s))]


def warming(size_bytes, count):
    """Send messages that do not count, one after the other."""
    return [Step("", size_bytes, 0, after_ack=True)] * count


def merged(*streams):
    """Put periodic messages on one connection."""
    return sorted((*stream for stream in streams), key=lambda step: step.seconds)


def life(size_bytes, pauses_s):
    """Send on a new connection, then on a warm one, then after each of the pauses."""
    idle = [*paused(size_bytes, pause_s, 3) for pause_s in pauses_s]
    return [Step("fresh", size_bytes, 0), *warming(size_bytes, 4), *paused(size_bytes, 0, 5), *idle]


def sizes():
    """Messages of many sizes on new, warm and idle connections."""
    small = [life(size, (0.6, 2, 7)) for size in (KB, 30 * KB, 100 * KB, 300 * KB, MB)]
    return Suite(
        130,
        scripts(small, ("cubic", "bbr"), (24, 70, 160), 3, 80)
        + scripts(small[2::2], ("cubic no restart", "reno"), (70, 160), 3, 79),
    )


def large():
    """Messages around and above the size of the send buffer, on one connection at a time."""
    chosen = scripts([life(size, (2,)) for size in (3 * MB, 10 * MB)], ("cubic", "bbr"), (70, 160), 2, 0)
    return Suite(8 * len(chosen) + 15, [each._replace(start_s=1 + 8 * at) for at, each in enumerate(chosen)])


def mixed():
    """A leader's connection: blocks between votes, votes behind blocks, and batches with and without Nagle."""
    votes = periodic(VOTE_BYTES, 0.15, 60, 0.5, label="")
    leader = [merged(votes, periodic(size, 5, 60, 1.07, "every 5 s between votes")) for size in (200 * KB, MB)]
    blocks = periodic(MB, 4, 60, label="")
    behind = merged(blocks, *(periodic(VOTE_BYTES, 4, 60, 1 + ms / 1000, f"{ms} ms behind 1 MB") for ms in (10, 200)))
    apart = periodic(VOTE_BYTES, 4, 60, 1.01, "10 ms behind 1 MB on another connection")
    batches = [periodic(size, period_s, 12) for size, period_s in ((VOTE_BYTES, 0.03), (10 * KB, 0.1), (60 * KB, 0.25))]
    combinations = (("cubic", "bbr"), (70, 160))
    return Suite(
        70,
        scripts([*leader, behind], *combinations, 1, 4)
        + scripts([blocks], *combinations, 1, 8)
        + scripts([apart], *combinations, 1, 8)
        + scripts(batches, ("cubic", "bbr", "cubic nagle", "bbr nagle"), (70, 160), 1, 55),
    )


def lossy(loss):
    """Streams of messages under random loss. The emulator then carries packets one by one, so few are sent at once."""
    small = [warming(size, 2) + paused(size, pause_s, 40) for size in (20 * KB, 100 * KB) for pause_s in (0.05, 2)]
    blocks = scripts([warming(MB, 2) + paused(MB, 1, 30)], ("cubic", "bbr"), (80, 160), 1, 0)
    return Suite(
        330,
        scripts([*small, periodic(KB, 0.5, 30)], ("cubic", "bbr"), (80, 160), 2, 200)
        + [each._replace(start_s=start_s) for each, start_s in zip(blocks, (60, 1, 220, 275), strict=True)],
        loss,
    )


def lossy_leader(loss):
    """Blocks between votes under random loss."""
    votes = periodic(VOTE_BYTES, 0.3, 100, 0.5, label="")
    steps = merged(votes, periodic(200 * KB, 4, 100, 1.07, "every 4 s between votes"))
    return Suite(110, scripts([steps], ("bbr", "cubic"), (60, 140), 2, 4), loss)


def outages(lengths_s, streams, transports, round_trips_ms, repeats):
    """Streams of (size, period) across outages. Each outage is followed by enough time for the longest backoff."""
    windows, begin_s = [], 8.0
    for length_s in lengths_s:
        windows.append((begin_s, begin_s + length_s))
        begin_s += 2.3 * length_s + 5
    shapes = [periodic(size, period_s, begin_s - 2) for size, period_s in streams]
    return Suite(begin_s + 2, scripts(shapes, transports, round_trips_ms, repeats, 1), outages_s=windows)


def quic(loss):
    """Messages over aioquic. They are smaller, because it handles each packet in Python."""
    if loss:
        shapes = [periodic(size, period_s, 200) for size, period_s in ((KB, 1), (20 * KB, 1), (100 * KB, 3))]
        return Suite(210, scripts(shapes, ("quic",), (70, 160), 1, 3), loss)
    shapes = [[Step("fresh", size, 0), *periodic(size, 3, 24, 3)] for size in (KB, 20 * KB, 100 * KB, 300 * KB)]
    return Suite(90, scripts(shapes, ("quic",), (70, 160), 3, 60))


def later(loss):
    """Sizes, pauses and round trips that were first measured after the model's rules were final."""
    if loss:
        streams = [warming(size, 2) + paused(size, pause_s, 25) for size, pause_s in ((50 * KB, 0.2), (150 * KB, 1.2))]
        return Suite(170, scripts(streams, ("cubic", "bbr"), (100, 190), 2, 90), loss)
    lives = [life(size, (1, 3.5)) for size in (8 * KB, 60 * KB, 500 * KB)]
    return Suite(100, scripts(lives, ("cubic", "bbr"), (45, 110, 210), 3, 70))


SUITES = {
    "sizes": sizes(),
    "large": large(),
    "mixed": mixed(),
    "loss-0.1": lossy(0.001),
    "loss-1": lossy(0.01),
    "leader-loss-0.1": lossy_leader(0.001),
    "leader-loss-1": lossy_leader(0.01),
    "outages": outages(
        (0.3, 0.7, 1, 1.5, 2, 3, 4.5, 6, 9, 13, 20, 30), [(VOTE_BYTES, 0.1)], ("cubic", "bbr"), (30, 80, 150), 3
    ),
    "outages-slow": outages((1.2, 2.5, 5, 8, 12, 17), [(KB, 1), (50 * KB, 0.5)], ("cubic", "bbr"), (50, 130), 3),
    "quic-outages": outages((0.7, 2.5, 5, 8, 12, 17), [(VOTE_BYTES, 0.2)], ("quic",), (50, 130), 3),
    "quic": quic(0),
    "quic-loss-0.1": quic(0.001),
    "quic-loss-1": quic(0.01),
    "later": later(0),
    "later-loss-0.1": later(0.001),
    "later-loss-1": later(0.01),
}
