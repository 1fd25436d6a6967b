"""Decides on the messages that a warm connection has carried before the run, from which it gets its state.

A warm connection has carried about `EARLIER_MESSAGES` of the traffic that it now carries. Its age matters under rare
loss: slow start leaves twice the window that is needed, so the first two losses cost almost nothing.
"""

import math
from typing import Final, NamedTuple

from quorbit.network.transport.congestion import LONG_AGO_NS, Reno, peak_window
from quorbit.network.transport.rules import TransportRules

REHEARSAL_NS: Final = LONG_AGO_NS / 1e3
"""The time at which the earlier messages begin."""
EARLIER_MESSAGES: Final = 1000
"""The age of a warm connection, in messages. It decides how many rare losses the connection has met."""
FEWEST_REHEARSALS, MOST_REHEARSALS = 3, 60
"""Limits on the number of earlier messages that are simulated."""
REHEARSALS_OF_A_KIND: Final = 100
"""Under loss, further connections of a kind draw one of these. With a quarter as many, seeds scatter too widely."""
BUSY_LOSSES: Final = 10
"""The losses that one message meets if it stands for a busy connection. Its start then hardly matters."""
OPENING_ROUND_TRIPS: Final = 24
"""The length of a run's opening: time for several blocks in slow start, but for less than half of a count of 20."""


class Rehearsal(NamedTuple):
    """The number of earlier messages to simulate, and the loss that they meet."""

    messages: int
    loss: float


def opening_ns(rules: TransportRules, round_trip_ns: float) -> float:
    """Return the end of a run's *opening*, in which no window is open yet if idling shrinks windows.

    A block in slow start may silence the replicas until all their windows shrink, so that every later block is as slow.
    The opening shows whether it does. A connection that has not paused in it would keep the window of its sender's last
    turn, so a run need not wait until each of many leaders has had one.
    """
    return OPENING_ROUND_TRIPS * round_trip_ns + rules.timeout_margin_ns


def earlier_loss(rules: TransportRules, size_bytes: int, loss: float) -> float:
    """Return `loss` if it has shaped a warm connection, or 0 if its earlier messages would meet less than one."""
    return loss if loss * EARLIER_MESSAGES * size_bytes >= rules.segment_bytes else 0.0


def kind_of_rehearsal(packets: int, loss: float, round_trip_ns: float, ns_per_byte: float) -> tuple[float, ...]:
    """Return what is equal for rehearsals whose round trips and rates agree within a factor of √2.

    Their messages must have as many `packets`, since the window that a smaller one leaves can cost a round trip.
    """
    return packets, loss, *(math.frexp(each * each)[1] if each else math.inf for each in (round_trip_ns, ns_per_byte))


def least_window(rules: TransportRules, loss: float) -> int:
    """Return the window that needs no rehearsal: the initial one, unless frequent losses keep it below that."""
    return min(rules.initial_window, math.ceil(peak_window(loss) / 2)) if loss else rules.initial_window


def busy_bytes(rules: TransportRules, loss: float) -> int:
    """Return the size of a message that opens the window as far as messages do that overlap."""
    return int(min(BUSY_LOSSES * rules.segment_bytes / loss, rules.buffer_bytes))


def plan_rehearsal(control: Reno, size_bytes: int, loss: float, round_trip_ns: float, *, pauses: bool) -> Rehearsal:
    """Prepare the `control` of a new connection, and return what settles it under messages of this size.

    With `pauses`, its window shrinks to the initial one before each message.
    """
    if not loss:
        return Rehearsal(FEWEST_REHEARSALS, loss)
    segment_bytes = control.rules.segment_bytes
    segments = size_bytes / segment_bytes
    if control.measures_rate:
        # BBR counts losses, and not the messages between them. So rare ones can be moved closer together.
        losses = min(25, loss * EARLIER_MESSAGES * segments)
        loss = max(loss, losses / (MOST_REHEARSALS * segments))
    else:
        # A loss at the peak of the sawtooth saves most losses. Small messages do not open the window that far.
        losses = 3
        control.window = min(control.usual_peak(loss, round_trip_ns, segments if pauses else math.inf), 2 * segments)
        control.on_loss(REHEARSAL_NS, REHEARSAL_NS)
    messages = math.ceil(losses * segment_bytes / (loss * size_bytes))
    return Rehearsal(min(max(messages, FEWEST_REHEARSALS), MOST_REHEARSALS), loss)
