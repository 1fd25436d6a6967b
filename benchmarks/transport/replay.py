"""Send a suite's messages through the model, and reduce measured or modelled times to the rows of the table."""

import math
import random
from collections import defaultdict
from typing import NamedTuple

from benchmarks.transport.cases import ACK_POLL_S, TRANSPORTS
from quorbit.network.transport.connection import Connection, Path
from quorbit.network.transport.rules import TransportRules

OUTAGE = "outage"


class Case(NamedTuple):
    """A row of the table."""

    transport: str
    round_trip_ms: int
    size_bytes: int
    state: str


def path_at(suite, round_trip_ms, at_ns):
    """Describe the network of a suite at a time."""
    edges_ns = [edge_s * 1e9 for window_s in suite.outages_s for edge_s in window_s]
    passed = sum(edge_ns <= at_ns for edge_ns in edges_ns)
    return Path(
        delay_ns=round_trip_ms * 0.5e6,
        round_trip_ns=round_trip_ms * 1e6,
        loss=1.0 if passed % 2 else suite.loss,
        until_ns=edges_ns[passed] if passed < len(edges_ns) else math.inf,
        later=lambda later_ns: path_at(suite, round_trip_ms, later_ns),
    )


def replay(suite, script, rng):
    """Return the modelled milliseconds of each message that arrives within the suite's time, by its step."""
    # A probe connects when its script starts, so only a message that is due at that moment waits for the handshake.
    rules = TransportRules(**TRANSPORTS[script.transport], handshake_trips=0 if script.steps[0].seconds else 1)
    connection = Connection(rules, rng)
    path, times_ms, acked_ns = path_at(suite, script.round_trip_ms, 0), {}, script.start_s * 1e9
    for number, step in enumerate(script.steps):
        sent_ns = (acked_ns if step.after_ack else script.start_s * 1e9) + step.seconds * 1e9
        path = path.at(sent_ns)
        arrival_ns = connection.send(sent_ns, step.size_bytes, path)
        if arrival_ns > suite.duration_s * 1e9:
            break
        times_ms[number] = (arrival_ns - sent_ns) / 1e6
        acked_ns = arrival_ns + path.delay_ns + ACK_POLL_S / 2 * 1e9
    return times_ms


def samples_of(suite, script, times_ms):
    """Yield the cases of one connection with their times. For an outage that is the longest wait of any message."""
    for begin_s, end_s in suite.outages_s:
        steps = [
            number for number, step in enumerate(script.steps) if begin_s - 1 < script.start_s + step.seconds < end_s
        ]
        state = f"{OUTAGE} of {end_s - begin_s:.3g} s"
        case = Case(script.transport, script.round_trip_ms, script.steps[steps[0]].size_bytes, state)
        yield case, max(times_ms[number] for number in steps)
    for number, took_ms in times_ms.items():
        step = script.steps[number]
        if step.label and not suite.outages_s:
            yield Case(script.transport, script.round_trip_ms, step.size_bytes, step.label), took_ms


def by_case(suite, runs):
    """Group the times of pairs of a script and its times by case."""
    samples_ms = defaultdict(list)
    for script, times_ms in runs:
        for case, took_ms in samples_of(suite, script, times_ms):
            samples_ms[case].append(took_ms)
    return samples_ms


def modelled(suite, seeds):
    """Return the modelled times by case. Under loss, each connection is replayed with several seeds."""
    rng = random.Random(1)
    scripts = suite.scripts * (seeds if suite.loss else 1)
    return by_case(suite, ((script, replay(suite, script, rng)) for script in scripts))
