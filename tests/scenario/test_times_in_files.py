"""Lists of delays, traces and contact plans read the same forms of times."""

import random
from datetime import UTC, datetime
from itertools import accumulate

import pytest

from quorbit.network.tables.table_files import TableError
from quorbit.scenario.files.booking_files import read_bookings
from quorbit.scenario.files.data_files import read_delays, read_transactions


@pytest.fixture
def delays(tmp_path):
    def read(*times):
        rows = [f'a,b,"{time}",{10 + number}\n' for number, time in enumerate(times)]
        (tmp_path / "delays.csv").write_text("source,target,at_s,rtt_ms\n" + "".join(rows))
        return read_delays(tmp_path / "delays.csv")

    return read


@pytest.fixture
def trace_ns(tmp_path):
    def read(*times, column="timestamp"):
        (tmp_path / "trace.csv").write_text(f"{column},bytes\n" + "".join(f'"{time}",250\n' for time in times))
        return read_transactions(tmp_path / "trace.csv", 250).at_ns.tolist()

    return read


def changes_ns(matrix):
    return [at_ns for at_ns, _ in matrix.changes]


@pytest.mark.parametrize(
    ("first", "second", "apart_ns"),
    [
        ("1773478800", "1773478802.5", 2_500_000_000),
        ("1773478800001", "1773478802100", 2_099_000_000),
        ("1773478800000001", "1773478802000003", 2_000_002_000),
        ("1773478800000000001", "1773478800000000002", 1),
        ("4499999999999999998", "4499999999999999999", 1),
        ("1,773,478,800,000,000,001", "1,773,478,802,000,000,004", 2_000_000_003),
        ("1773478800000001.0", "1773478802000003.5", 2_000_002_500),
        ("1.773478800000000001e+18", "1.77347880225e+18", 2_249_999_999),
        ("2026-03-14 09:00:00", "2026-03-14T10:00:02+01:00", 2_000_000_000),
        ("14/03/2026 09:00:00", "14/03/2026 09:00:02", 2_000_000_000),
        ("2000-01-01 00:00:00", "2000-01-01 00:00:02", 2_000_000_000),
    ],
)
def test_unix_times_and_dates_count_from_the_earliest(delays, trace_ns, first, second, apart_ns):
    assert changes_ns(delays(second, first)) == [apart_ns]
    assert trace_ns(second, first) == [0, apart_ns]


@pytest.mark.parametrize(
    "time",
    ["20260314090000", "20260314090000123", "202603140900", "1.77348E+15", "1.77348E+18", "4500000000000000000"],
)
def test_a_date_of_digits_and_a_rounded_time_are_refused(delays, trace_ns, time):
    for read in (delays, trace_ns):
        with pytest.raises(TableError, match=r":3: .* must be seconds from the start, 0 or more, or a date"):
            read("1773478800", time)


def test_a_booking_keeps_its_nanoseconds(tmp_path):
    (tmp_path / "passes.csv").write_text("station,satellite,start,end\na,00/01,1773478800000000001,1773478860000002\n")
    (row,) = read_bookings(tmp_path / "passes.csv").rows
    start_ns = round(datetime(2026, 3, 14, 9, tzinfo=UTC).timestamp()) * 10**9
    assert (row.begin_ns - start_ns, row.end_ns - start_ns) == (1, 60_000_002_000)


@pytest.mark.parametrize(
    "times", [("46095.375", "46095.3750231481"), ("46095.375023", "46095.875046", "46103.500069", "46120.250093")]
)
def test_day_numbers_get_one_warning(delays, trace_ns, times):
    (warning,) = delays(*times).warnings
    assert "or write dates such as 2026-03-20 00:04:13" in warning
    with pytest.raises(TableError, match=r":2: .* must be a date or a Unix time"):
        trace_ns(*times)


@pytest.mark.parametrize(
    ("times", "until"),
    [
        (("5123.4", "5125.4", "5127.4"), "85.4 min"),  # an uptime
        (("36000", "36010"), "10 h"),  # seconds of the day
        (("36000000.1 ms", "36000050.1 ms"), "10 h"),
        (("1970-01-01 10:00:00", "1970-01-01 10:00:10"), "10 h"),
        (("100015", "100025"), "27.8 h"),  # hours, minutes and seconds without colons
        (("2461120.5", "2461120.6"), "28.5 days"),  # Julian dates
        (tuple(map(str, range(60, 200, 2))), "62 s"),  # a short uptime before a long measurement
    ],
)
def test_a_list_of_delays_on_another_clock_gets_one_warning(delays, times, until):
    (warning,) = delays(*reversed(times)).warnings
    assert f"so no delay changes in the first {until};" in warning


def test_the_warning_of_another_clock_changes_no_time_and_its_advice_ends_it(delays):
    late, advised = delays("5123.4", "5125.4"), delays("0", "5125.4")
    assert changes_ns(late) == changes_ns(advised) == [5_125_400_000_000]
    assert not advised.warnings


@pytest.mark.parametrize(
    "times",
    [
        ("36000",),
        ("1", "2"),
        ("60", "120", "180"),
        ("1.02", "2.01", "3"),
        tuple(map(str, range(10, 100))),
        ("1773478800", "1773478801"),
        ("2026-03-14 09:00:00", "2026-03-14 09:00:02"),
    ],
)
def test_a_list_of_delays_that_begins_at_the_start_gets_no_warning(delays, times):
    assert not delays(*times).warnings


def test_two_spellings_of_one_time_get_no_warning(tmp_path):
    (tmp_path / "delays.csv").write_text("source,target,at_s,rtt_ms\na,b,50,10\nb,a,50.0,10\n")
    assert not read_delays(tmp_path / "delays.csv").warnings


def test_long_passes_in_day_numbers_get_a_warning(tmp_path):
    (tmp_path / "passes.csv").write_text("station,satellite,start,end\na,00/01,46101.0048611111,46101.1715393519\n")
    assert ":2: its times are read as seconds; if they are" in read_bookings(tmp_path / "passes.csv").warnings[0]


def test_a_trace_in_day_numbers_gets_a_warning(tmp_path):
    (tmp_path / "trace.csv").write_text("at_s\n46095.375\n46095.3750231481\n")
    assert "day numbers" in read_transactions(tmp_path / "trace.csv", 250).warnings[0]


def test_a_pass_of_whole_hours_in_day_numbers_gets_a_warning(tmp_path):
    (tmp_path / "passes.csv").write_text("station,satellite,start,end\na,00/01,46101.0048611111,46101.1715277778\n")
    assert "day numbers" in read_bookings(tmp_path / "passes.csv").warnings[0]


@pytest.mark.parametrize("decimals", range(3, 10))
def test_seconds_of_the_day_are_not_refused_with_any_number_of_decimals(delays, decimals):
    rng = random.Random(decimals)
    times = [f"{43_200 + number / 10 + rng.random() / 100:.{decimals}f}" for number in range(20)]
    assert len(delays(*times).changes) == 19


@pytest.mark.parametrize("rate_hz", [3, 7, 10, 30, 51, 64, 100, 128, 300])
def test_seconds_from_a_regular_clock_are_not_refused(trace_ns, rate_hz):
    exact = [repr(43_200 + tick / rate_hz) for tick in range(400)]
    summed = [*map(repr, accumulate([1 / rate_hz] * 399, initial=43_200.0))]
    shifted = [f"{43_200.12345 + tick / rate_hz:.5f}" for tick in range(400)]
    for times in (exact, summed, shifted):
        assert trace_ns(*times, column="at_s") == [round(float(time) * 1e9) for time in times]


@pytest.mark.parametrize("unit", ["", " s"])
def test_seconds_with_the_decimals_of_day_numbers_are_read(delays, trace_ns, tmp_path, unit):
    start, end = (f"{36_000 + tick / 1200:.9f}{unit}" for tick in (0, 1201))
    assert changes_ns(delays(start, end)) == [36_001_000_833_333]
    assert trace_ns(start, end, column="at_s") == [36_000_000_000_000, 36_001_000_833_333]
    (tmp_path / "passes.csv").write_text(f"station,satellite,start,end\na,00/01,{start},{end}\n")
    assert read_bookings(tmp_path / "passes.csv").rows[0].end_ns == 36_001_000_833_333


def test_day_numbers_at_full_hours_get_a_warning(delays):
    assert "write dates" in delays("46095.0416666667", "46125.0833333333").warnings[0]


def test_seconds_that_could_be_day_numbers_are_read_with_a_warning(delays):
    matrix = delays("36000", "36000.5")
    assert changes_ns(matrix) == [36_000_500_000_000]
    assert "write dates" in matrix.warnings[0]
    assert changes_ns(delays("36000.123456", "36000.173457")) == [36_000_173_457_000]
    assert not delays("0", "36000.00001").warnings


def test_a_late_burst_of_transactions_is_no_day_number(trace_ns):
    assert trace_ns("46095.375", "46095.37502", column="at_s") == [46_095_375_000_000, 46_095_375_020_000]


@pytest.mark.parametrize(("never", "at_s"), [("1e9", 10**9), ("2026-03-14 09:00:00", 1_773_478_800)])
def test_a_list_of_delays_that_mixes_seconds_with_later_times_has_a_warning(delays, never, at_s):
    matrix = delays("0", "2", never)
    assert changes_ns(matrix) == [2 * 10**9, at_s * 10**9]
    assert ":4: has a date or a Unix time among seconds from the start" in matrix.warnings[0]


def test_unix_times_in_seconds_are_rounded_to_microseconds(delays, trace_ns):
    assert changes_ns(delays("1773478800", "1773478800.123")) == [123_000_000]
    assert changes_ns(delays("1970-01-01 00:00:05", "1970-01-01 00:00:07")) == [7 * 10**9]
    assert trace_ns("1773478800", "1773478800.1234567") == [0, 123_457_000]
