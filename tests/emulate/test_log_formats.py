"""Logs as real programs write them: their numbers and timestamps, and warnings where they give no times."""

import signal
import sys
import time
from datetime import UTC, datetime

import pytest

from quorbit.emulate import log_events
from quorbit.emulate.event_times import event_rows, event_times, unmatched_events
from quorbit.emulate.log_events import RunStart
from quorbit.emulate.log_values import read_value
from quorbit.emulate.program_logs import ProgramLogs
from quorbit.scenario.programs import LogEvent, Program

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="nothing is emulated elsewhere")

START_S = int(datetime(2025, 11, 22, 8, 30, tzinfo=UTC).timestamp())


@pytest.fixture(autouse=True)
def in_central_europe():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    "text",
    [
        "2025-11-22|09:30:05.118",  # CometBFT
        "11-22|09:30:05.118",  # geth
        "2025-11-22T09:30:05.118+0100",
        "2025/11/22 09:30:05.118000",  # Go's log with Lmicroseconds
        "2025-11-22 08:30:05.118 UTC",  # Fabric
        "2025-11-22 09:30:05.118 CET",
        "2025-11-22 11:30:05.118 +03",  # Fabric in a zone without a name
        "2025-11-22 03:30:05.118000000 -0500 EST m=+5.118000001",  # Go's time.Time.String
        "2025-11-22 14:15:05.118 +0545 +0545",
        "2025-11-22 09:30:05,118",  # Python's logging
        "2025-11-22T08:30:05.118000000Z",
        "2025-11-22T14:00:05.118+05:30",
        "Nov 22 09:30:05.118",
        "Nov-22 09:30:05.118",
        "1122 09:30:05.118000",
        " 09:30:05.118",
    ],
)
def test_timestamps(text):
    assert read_value(text, START_S) == pytest.approx(START_S + 5.118, abs=1e-6)


@pytest.mark.parametrize(
    ("text", "start", "after_s"),
    [
        ("01-01|00:00:02.000", "2025-12-31T23:59:59+01:00", 3),
        ("00:00:02", "2025-12-31T23:59:59+01:00", 3),
        ("02-29|12:00:01", "2024-02-29T12:00:00+01:00", 1),
        ("2025-10-26 02:30:01", "2025-10-26T02:30:00+01:00", 1),  # the second 02:30 of that night
    ],
)
def test_what_a_timestamp_leaves_out_comes_from_the_run(text, start, after_s):
    start_s = datetime.fromisoformat(start).timestamp()
    assert read_value(text, start_s) == start_s + after_s


@pytest.mark.parametrize("text", ["1234", "0x4d2", "0X00000000000000000004D2", "1,234", "1_234", "1'234", "1.234e+03"])
def test_numbers(text):
    assert read_value(text, START_S) == 1234


def test_numbers_of_64_bits():
    assert read_value("1763800205118000000", START_S) / 1e9 == pytest.approx(1763800205.118, abs=1e-6)
    assert read_value(str(2**64 - 1), START_S) == read_value("0x" + "f" * 16, START_S) == 2**64 - 1


@pytest.mark.parametrize(
    "text", ["0x" + "ab" * 32, "1e10", "0,118", "1,23", "2-17", "12:34", "2025-11-22 09:30:05 IST", "13-45|09:30:05"]
)
def test_other_text_stays_text(text):
    assert read_value(text, START_S) == text


def read_logs(folder, logs, *events):
    """The count and median in ms of each event in the logs of some members, and all warnings."""
    events = tuple(LogEvent(**{"key": "height", "time_s": "at", **each}) for each in events)
    reader = ProgramLogs(folder, [Program(command=("node",), event=events)], watch=None)
    for member, lines in enumerate(logs):
        reader.file(member, "node").write_text("\n".join(lines))
    told, warnings = reader.events([(member, "node") for member in range(len(logs))], RunStart(START_S, START_S, 0))
    rows = event_rows(told, until_ns=10**10)
    times = {each.event: (each.after_ms.count, round(each.after_ms.p50)) for each in event_times(rows) if each.after_ms}
    return times, [*warnings, *unmatched_events(told, rows)]


def event(name, **keys):
    return {"name": name, "pattern": rf"^(?P<at>.+) {name} (?P<height>\S*)", **keys}


def test_differences_of_zero_count_and_whole_seconds_are_named(tmp_path):
    first = [f"09:30:01 has {height}" for height in range(5)]
    times, (warning,) = read_logs(tmp_path, [first, [*first[:4], "09:30:02 has 4"]], event("has"))
    assert times == {"has": (5, 0)}
    assert warning.startswith('node: the times of "has" are whole seconds')


def test_among_equal_timestamps_the_proposal_is_first(tmp_path):
    logs = [["09:30:01.5 has 1"], ["09:30:01.5 has 1"], ["09:30:01.5 made 1"]]
    assert read_logs(tmp_path, logs, event("has"), event("made")) == ({"has": (2, 0)}, [])


@pytest.mark.parametrize("final", ["0x3e8", "1,000"])
def test_heights_are_compared_as_numbers(final, tmp_path):
    log = ["09:30:01.1 has 999", "09:30:01.2 has 0x3E8", "09:30:01.3 has 1,001", f"09:30:01.5 final {final}"]
    times, warnings = read_logs(tmp_path, [log], event("has"), event("final", up_to=True))
    assert (times["final"][0], warnings) == (2, [])


@pytest.mark.parametrize(
    ("line", "up_to", "warning"),
    [
        ("09:30:01.5 final 1c", True, '1 of 1 matching lines give no time or key for "final": "1c" is not'),
        ("09:30:01.5 final ", False, "the key height is empty"),
        ("9:30AM final 28", False, '"9:30AM" is not a time'),
        ("09:30:01.5 final 1c", False, '"final" has no times: during the run, no other event or member has the same'),
        ("09:30:01.5 final 27", True, "the same key or a smaller one; one of its keys is 27"),
        ("", False, 'no log line matches "final"'),
    ],
)
def test_an_event_without_times_has_a_warning(line, up_to, warning, tmp_path):
    logs = [["09:30:01.1 has 28", line], ["09:30:01.14 has 28"]]
    times, (said,) = read_logs(tmp_path, logs, event("has"), event("final", up_to=up_to))
    assert times == {"has": (1, 40)}
    assert warning in said


def test_a_pattern_that_backtracks_is_stopped_and_the_others_go_on(tmp_path, monkeypatch):
    monkeypatch.setattr(log_events, "PATTERN_LIMIT_S", 0.1)
    monkeypatch.setattr(log_events, "PORTION_BYTES", 1)
    slow = {"name": "slow", "pattern": r"^(?P<at>\S+) (\w+ ?)+ (?P<height>\d+)$"}
    logs = [["09:30:01.1 has 28"], ["09:30:01.14 has 28", f"09:30:01.2 dropped {'5f' * 40}."]]
    times, (warning,) = read_logs(tmp_path, logs, slow, event("has"))
    assert times == {"has": (1, 40)}
    assert warning.startswith(f'node: "slow" is left out: its pattern {slow["pattern"]} took more than 0.1 s')
    assert "at 1-node.log:2" in warning
    assert signal.getitimer(signal.ITIMER_VIRTUAL) == (0, 0)
