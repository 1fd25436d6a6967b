"""Rules of Linux's TCP that the connection model follows. `tests/test_transport_benchmark.py` compares the outcome."""

import math
import random

import pytest

from quorbit.network.transport.congestion import UNPACED_SEGMENTS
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


@pytest.mark.parametrize(("control", "beta"), [("reno", 0.5), ("cubic", 0.7)])
def test_a_cut_lowers_the_threshold_once_also_for_what_is_sent_between_retransmissions(control, beta):
    control = opened(control=control).control
    for first_sent_ms, again_ms in (0, 100), (0, 400), (150, 250), (0, 1000), (500, 600):
        control.on_cut(first_sent_ms * MS, again_ms * MS)
    assert control.threshold == pytest.approx(10 * beta)
    control.on_cut(5 * SECOND, 5 * SECOND + TRIP_NS)
    assert control.threshold == pytest.approx(10 * beta**2), "a later cut counts again"


def test_bbr_settles_at_its_startup_gain_without_loss():
    connection = opened(control="bbr")
    trips = [round_trips(connection, second * SECOND, 1_000_000) for second in range(30)]
    assert trips[-1] == pytest.approx(1 / (0.99 * 2.885 - 1), rel=0.01)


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


def with_gaps(gap_ns):
    """Return the path at any time. From 15 s on, it is down for `gap_ns` every 15 s, as behind a poor dish."""

    def path_at(at_ns):
        period, since_ns = divmod(at_ns, 15 * SECOND)
        is_down = period > 0 and since_ns < gap_ns
        until_ns = period * 15 * SECOND + (gap_ns if is_down else 15 * SECOND)
        return Path(TRIP_NS / 2, TRIP_NS, 0.0, float(is_down), until_ns, path_at)

    return path_at


def past_startup(size_bytes, kind="tcp"):
    """Return a BBR connection that has lost packets of such messages before time 0, and so paces at its estimate."""
    connection = opened(kind=kind, control="bbr")
    for second in range(-300, -100):
        connection.send(second * SECOND, size_bytes, path(0.01))
    return connection


@pytest.mark.parametrize("kind", ["tcp", "quic"])
def test_after_a_block_that_met_a_gap_bbr_sends_the_next_ones_as_usual(kind):
    connection, path_at = past_startup(90_000, kind), with_gaps(500 * MS)
    sent_ns = [100 * MS + number * 3 * SECOND for number in range(40)]
    taken_ns = [connection.send(at_ns, 90_000, path_at(at_ns)) - at_ns for at_ns in sent_ns]
    hit_ns, usual_ns = taken_ns[5::5], taken_ns[4]
    assert 500 * MS < min(hit_ns) <= max(hit_ns) < 2 * SECOND
    assert [each for at, each in enumerate(taken_ns) if at > 5 and at % 5] == pytest.approx([usual_ns] * 28, rel=0.05)


@pytest.mark.parametrize("kind", ["tcp", "quic"])
@pytest.mark.parametrize("gap_ms", [200, 900], ids=["probe", "timeout"])
def test_bbr_does_not_take_a_vote_that_met_a_gap_for_the_bandwidth(kind, gap_ms):
    """The blocks fit into a round trip, so BBR ignores their samples, and its best one grows old."""
    connection, path_at = past_startup(300_000, kind), with_gaps(gap_ms * MS)
    votes_ns, blocks_ns = [], []
    for at_ns in range(100_000_000, 120 * 10**9, 3 * 10**9):
        votes_ns.append(connection.send(at_ns, 200, path_at(at_ns)) - at_ns)
        blocks_ns.append(connection.send(at_ns + 2 * SECOND, 90_000, path_at(at_ns + 2 * SECOND)) - at_ns - 2 * SECOND)
    assert min(votes_ns[5::5]) > (gap_ms - 100) * MS + TRIP_NS / 2
    assert max(blocks_ns[5:]) < 1.05 * blocks_ns[4]


def flights_after_timeout(connection, segments):
    """Send a message into a gap, and return the sizes of the flights that repair it."""
    connection.begin(15.1 * SECOND, segments * 1448, with_gaps(500 * MS)(15.1 * SECOND))
    flights = []
    while connection.unsent_bytes:
        flights.append(connection.step())
    connection.acknowledge_all()
    return [flight.segments for flight in flights if flight]


@pytest.mark.parametrize(("segments", "expected"), [(61, [1, 4, 8, 16, 32]), (5, [1, 4])])
def test_after_a_timeout_bbr_doubles_its_window_until_the_loss_is_repaired(segments, expected):
    """The first row is from a trace of Linux."""
    connection = opened(control="bbr")
    for second in range(10):
        connection.send(second * SECOND, 90_000, path())
    assert flights_after_timeout(connection, segments) == expected
    assert connection.control.window > 2 * expected[-1] + 10, "restored, and not only doubled"


def test_bbr_settles_a_little_below_one_message_per_round_trip():
    """In a trace, Linux settles at 57 segments for a message of 63. The last few keep its estimate fresh."""
    connection = past_startup(63 * 1448)
    for second in range(100):
        connection.send(second * SECOND, 63 * 1448, path())
    connection.begin(100 * SECOND, 63 * 1448, path())
    assert connection.step().segments - UNPACED_SEGMENTS == pytest.approx(57, abs=2)
