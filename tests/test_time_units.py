"""The unit in which people read a time: one rule, whatever the size."""

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorbit.report.number_format import format_precise_time, format_seconds, format_time_range, time_text
from quorbit.time_units import (
    MILLISECONDS,
    UNITS,
    clock_unit,
    column_unit,
    format_duration,
    format_timestamps,
    parse_seconds,
    unit_of,
)

MINUTE, HOUR, DAY = 60_000.0, 3_600_000.0, 86_400_000.0


@pytest.mark.parametrize(
    ("time_ms", "told"),
    [
        (0.0, "0 ms"),
        (0.00025, "0.25 µs"),
        (0.35, "0.35 ms"),
        (3.46, "3.5 ms"),
        (140.2, "140 ms"),
        (9_999.0, "9,999 ms"),
        (12_345.0, "12.3 s"),
        (9.99 * MINUTE, "599 s"),
        (57.5 * MINUTE, "57.5 min"),
        (140 * MINUTE, "2.33 h"),
        (47 * HOUR, "47 h"),
        (48 * HOUR, "2 days"),
        (4_000 * DAY, "4,000 days"),
    ],
)
def test_a_time_in_a_sentence_has_the_unit_that_suits_it(time_ms, told):
    assert time_text(time_ms) == told


@given(st.floats(1e-5, 1e12))
def test_no_time_has_many_digits_before_its_unit(time_ms):
    digits, unit = time_text(time_ms).split(" ")
    value = float(digits.replace(",", ""))
    assert value * {unit.name: unit.ms for _, unit in UNITS}[unit] == pytest.approx(time_ms, rel=0.05)
    assert value < 10_000 or unit == "days"


def test_runs_last_seconds_up_to_ten_minutes():
    lengths_s = (0.5, 9.5, 60, 301, 600, 5_400, 7_200, 86_400, 259_200)
    told = ["0.5 s", "9.5 s", "60 s", "301 s", "10 min", "90 min", "2 h", "24 h", "3 days"]
    assert [format_duration(length_s) for length_s in lengths_s] == told
    assert format_duration(13_460, digits=3) == "3.74 h"
    assert (format_seconds(0.123, 0.01), format_seconds(34_800)) == ("0.12 s", "9.67 h")


def test_two_times_share_a_unit_where_both_have_it():
    assert format_time_range(140, 350) == "140 to 350 ms"
    assert format_time_range(20 * MINUTE, 11.3 * HOUR) == "20 min to 11.3 h"
    assert format_time_range(60 * MINUTE, 60 * MINUTE + 1) == "60 min"


def test_a_column_has_a_unit_in_which_its_least_and_its_greatest_can_be_read():
    assert column_unit([50, 12_000]).name == "ms"
    assert column_unit([20 * MINUTE, 60 * MINUTE, math.inf]).name == "min"
    assert column_unit([12, 4 * HOUR]).name == "s"
    assert column_unit([30, 910_000]).name == "ms"
    assert column_unit([30, 910_000], longest_ms=30 * MINUTE).name == "s"
    assert column_unit([0.0]) == column_unit([]) == unit_of(0.0) == MILLISECONDS
    assert (format_precise_time(5_500_021.4), format_precise_time(math.inf), format_precise_time(None)) == (
        "91.67 min",
        "inf ms",
        "– ms",
    )


def test_moments_stand_in_the_unit_of_what_lies_between_them():
    assert format_timestamps([0.1, 0.1154, 0.2]) == ["0.100 s", "0.115 s", "0.200 s"]
    # Replicas that take a moment to compute do not make anybody read seconds.
    assert format_timestamps([0, 1_200, 1_200.0004, 2_400]) == ["0.000 min", "20.000 min", "20.000 min", "40.000 min"]
    assert format_timestamps([80_000, 80_000.05, 80_000.1]) == ["80000.000 s", "80000.050 s", "80000.100 s"]
    assert format_timestamps([72_345.6]) == ["20.096 h"]
    assert format_timestamps([]) == []


def test_a_clock_never_counts_less_than_seconds():
    assert [clock_unit(length_s).name for length_s in (0.001, 60, 600, 7_200, 200_000)] == [
        "s", "s", "min", "h", "days",
    ]  # fmt: skip


def test_a_time_can_be_written_as_it_is_told():
    assert [parse_seconds(text) for text in ("2400", "0.05", "1e3", "40min", "2.5 h", "1 day", "3days", "250ms")] == [
        2400, 0.05, 1000, 2400, 9000, 86_400, 259_200, 0.25,
    ]  # fmt: skip
    for text in ("-1", "", "x", "1..2", "2 weeks", "nan", "inf", "min", "3 x 4"):
        with pytest.raises(ValueError, match="must be seconds"):
            parse_seconds(text)
