"""Rules of Linux's TCP that the connection model follows. `tests/test_transport_benchmark.py` compares the outcome."""

import math
import random

import pytest

from quorbit.network.transport.connection import Connection, Path, timer_slack_ns
from quorbit.network.transport.rules import TransportRules

MS, SECOND = 1e6, 1e9
TRIP_NS = 100 * MS


def path(loss=0.0):
    return Path(delay_ns=TRIP_NS / 2, round_trip_ns=TRIP_NS, loss=loss)


def opened(**keys):
    return Connection(TransportRules(handshake_trips=0, **keys), random.Random(1))


def round_trips(connection, at_ns, size_bytes, loss=0.0):
    """Return the round trips that a message takes beyond the propagation delay."""
    return (connection.send(at_ns, size_bytes, path(loss)) - at_ns) / TRIP_NS - 0.5


def test_a_window_that_data_waited_for_grows_by_all_that_is_acknowledged():
    connection = opened(restart_after_idle=False)
    connection.send(0, 1_000_000, path())
    connection.send(5 * SECOND, 2000, path())
    assert connection.control.window == 10 + 691  # as TCP_INFO reports


def test_a_window_that_no_data_waited_for_stops_at_twice_the_flight():
    connection = opened(restart_after_idle=False)
    for second in range(10):
        connection.send(second * SECOND, 8 * 1448, path())
    assert connection.control.window == 16


def test_bbr_settles_at_its_startup_gain_without_loss():
    connection = opened(control="bbr")
    trips = [round_trips(connection, second * SECOND, 1_000_000) for second in range(30)]
    assert trips[-1] == pytest.approx(1 / 1.885, rel=0.01)


def test_losses_take_bbr_out_of_startup_for_good():
    connection = opened(control="bbr")
    for second in range(0, 60, 2):
        connection.send(second * SECOND, 1_000_000, path(0.01))
    assert round_trips(connection, 70 * SECOND, 1_000_000) > 0.9


def test_lost_votes_leave_bbr_in_startup():
    connection = opened(control="bbr")
    for second in range(300):
        connection.send(second * SECOND, 200, path(0.2))
    assert round_trips(connection, 400 * SECOND, 1_000_000) < 7


@pytest.mark.parametrize(("pause_ms", "slack_ms"), [(240, 2), (500, 16), (4000, 128), (30_000, 1024)])
def test_long_timers_are_coarse(pause_ms, slack_ms):
    assert timer_slack_ns(pause_ms * MS) == slack_ms * MS


def test_a_later_vote_ends_a_short_outage_without_a_timeout():
    connection = opened()
    connection.send(0, 200, path())
    down = Path(TRIP_NS / 2, TRIP_NS, loss=1.0, until_ns=750 * MS, later=lambda at_ns: path())
    assert connection.send(100 * MS, 200, down) == 800 * MS + 1.5 * TRIP_NS


@pytest.mark.parametrize("control", ["cubic", "reno", "bbr"])
@pytest.mark.parametrize("kind", ["tcp", "quic"])
def test_every_message_arrives_and_none_before_light(kind, control):
    rng = random.Random(1)

    def path_at(at_ns):
        period, down = divmod(at_ns, 20 * SECOND)
        until_ns = (period * 20 + (20 if down >= 17 * SECOND else 17)) * SECOND
        return Path(TRIP_NS / 2, TRIP_NS, 1.0, 1.0 if down >= 17 * SECOND else 0.03, until_ns, path_at)

    for _ in range(5):
        keys = {"initial_window": rng.choice([1, 10]), "buffer_bytes": rng.choice([1e4, math.inf])}
        connection, at_ns = opened(kind=kind, control=control, nagle=rng.random() < 0.5, **keys), 0.0
        for _ in range(60):
            at_ns += rng.choice([0, MS, TRIP_NS, 3 * SECOND])
            arrival_ns = connection.send(at_ns, rng.choice([1, 200, 5000, 50_000]), path_at(at_ns))
            assert at_ns + TRIP_NS / 2 <= arrival_ns < at_ns + 200 * SECOND
