"""What programs tell in their logs: which lines are events, when they were, and how long after the first one."""

import os
import re
import select
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from quorbit.emulate.event_times import EventRow, event_rows, event_times, event_ways, log_events_table
from quorbit.emulate.log_events import LoggedEvent, LogPattern, RunStart, read_log_events
from quorbit.emulate.timestamp_output import LogClock
from quorbit.network.delay_map import MatrixDelays
from quorbit.report.figures.event_timeline import event_durations, event_summary, event_timeline
from quorbit.report.page.emulation_page import answer_from_events, event_latency_header, event_latency_rows
from quorbit.scenario.formulas import Formula
from quorbit.scenario.programs import LogEvent
from tests.ideal import make_scenario
from tests.realtime.emulations import in_orbit

BEGAN = RunStart(start_s=1000, unix_s=1000.25, monotonic_ns=7_000_000_000)
MS = 1_000_000


def told(
    line: str, pattern: str, key: str, time_s: str | None = None, printed_ns: int | None = None
) -> LoggedEvent | None:
    event = LogEvent(name="block", pattern=pattern, key=key, **({"time_s": time_s} if time_s else {}))
    match = re.search(pattern, line)
    return match and LogPattern(event, BEGAN).told(match, 3, printed_ns)


@pytest.mark.parametrize(
    ("line", "pattern", "key", "time_s", "expected"),
    [
        ("slot=12, delay=0.5", r"slot=(?P<slot>\d+).*delay=(?P<d>[\d.]+)", "slot", "start + 3 * slot + d", (12, 36.25)),
        ("Eph 2/5 1.5", r"Eph (?P<e>\d+)/(?P<s>\d+) (?P<t>\S+)", "e*8+s", "start+75+(e*8+s)*3+t", (21, 139.25)),
        (
            '{"hash": "00ff", "at_ms": 1001250.5}',
            r'"(?P<h>\w+)", "at_ms": (?P<ms>[\d.]+)',
            "h",
            "ms/1e3",
            ("00ff", 1.0005),
        ),
        ("1970-01-01T00:16:41.250Z h 7", r"^(?P<when>\S+) h (?P<h>\d+)", "h", "when", (7, 1.0)),
        ("block 7", r"block (?P<h>\d+)", "h", None, (7, 2.0)),
        ("block 7 in 1.5 s", r"block (?P<h>\d+) in (?P<took>\S+)", "h", "printed - took", (7, 0.5)),
        ("nothing", r"block (?P<h>\d+)", "h", None, None),
    ],
)
def test_a_line_tells_what_and_when(line: str, pattern: str, key: str, time_s: str | None, expected: Any) -> None:
    found = told(line, pattern, key, time_s, printed_ns=9_000_000_000)
    assert (found and (found.key, pytest.approx(found.at_ns / 1e9, abs=1e-6))) == expected


@pytest.mark.parametrize(
    ("line", "time_s", "trouble"),
    [
        ("block abc", "printed", '"abc" is not a number'),
        ("block 5", "h / 0", "division by zero"),
        ("block 5", "h", "5 is not a Unix time in s during the run, such as 1000"),
        ("block 1798126269123", "h", "1798126269123 is not a Unix time in s during the run, such as 1000"),
    ],
)
def test_lines_that_cannot_be_understood_are_spoken_of(line: str, time_s: str, trouble: str) -> None:
    pattern = LogPattern(LogEvent(name="block", pattern=r"block (?P<h>\w+)", key="h * 2", time_s=time_s), BEGAN)
    assert pattern.told(re.search(pattern.event.pattern, line), 0, 8_000_000_000) is None
    assert pattern.trouble == trouble


@pytest.mark.parametrize("text", ["", "f(1)", "a b", "a.b", "'a'", "True", "a if b else c", "a ** 9", "(" * 500])
def test_only_arithmetic_is_a_formula(text: str) -> None:
    with pytest.raises(ValueError, match="must be names and numbers"):
        Formula(text)


@pytest.mark.skipif(sys.platform != "linux", reason="nothing is emulated elsewhere")
def test_lines_have_the_time_at_which_they_were_printed(tmp_path: Path) -> None:
    clock, log = LogClock(), tmp_path / "0-node.log"
    growth = clock.follow(log)
    seen_ns = []
    with log.open("ab", buffering=0) as file:
        for text in (b"\x1b[32mblock\x1b[0m 1\n", b"block 2\nblock", b" 3\r\n"):
            file.write(text)
            assert select.select([clock.file], [], [], 60)[0]
            clock.look()
            seen_ns.append(growth.at_ns[-1])
    clock.look()  # there is nothing new
    clock.close()
    pattern = LogPattern(LogEvent(name="block", pattern=r"^block (?P<h>\d+)$", key="h"), BEGAN)
    found = [(each.key, each.at_ns + BEGAN.monotonic_ns) for _, each in read_log_events(log, 0, [pattern], growth)]
    assert found == [*zip((1, 2, 3), seen_ns, strict=True)]
    assert growth.reached_ns(os.stat(log).st_size + 1) is None


def rows_of(*each: tuple[str, str | float, int, float] | tuple[str, str | float, int, float, bool]) -> list[EventRow]:
    """Rows for events given by name, key, member, ms and whether they are about everything before, too."""
    told = [LoggedEvent(name, key, member, round(at_ms * MS), bool(up_to)) for name, key, member, at_ms, *up_to in each]
    return event_rows(told, until_ns=1000 * MS)


def test_times_count_from_the_first_event_about_a_thing() -> None:
    rows = rows_of(
        *(("sent", 1, 0, 100), ("got", 1, 0, 101), ("got", 1, 1, 130), ("got", 1, 2, 140), ("got", 1, 2, 990)),
        *(("sent", 2, 1, 200), ("got", 2, 0, 231), ("sent", 3, 0, 1001), ("final", 3, 0, 500, True)),
        *(("final", 1, 1, 300, True), ("final", 2, 1, 400, True), ("final", 2, 0, 150, True)),
    )
    found = [(row.event, row.key, row.member, row.first_member, row.after_ns // MS) for row in rows]
    assert found == [
        *(("sent", "1", 0, 0, 0), ("got", "1", 0, 0, 1), ("got", "1", 1, 0, 30), ("got", "1", 2, 0, 40)),
        *(("final", "1", 0, 0, 50), ("sent", "2", 1, 1, 0), ("got", "2", 0, 1, 31)),
        *(("final", "1", 1, 0, 200), ("final", "2", 1, 1, 200), ("final", "2", 0, 1, 300)),
    ]
    times = {
        each.event: (each.things, each.after_ms and (each.after_ms.count, each.after_ms.p50))
        for each in event_times(rows)
    }
    assert times == {"sent": (2, None), "got": (2, (3, 31.0)), "final": (2, (2, 200.0))}
    assert log_events_table(rows).column_names[0] == "event"


def test_what_began_while_programs_got_ready_is_no_part_of_the_run() -> None:
    rows = rows_of(("sent", 1, 0, -3000), ("got", 1, 1, 20), ("sent", 2, 0, -400), ("got", 2, 1, 100))
    assert [(row.event, row.key) for row in rows] == [("sent", "2"), ("got", "2")]


def test_the_figure_shows_each_thing_and_the_faults() -> None:
    rows = rows_of(*(("got", slot, member, 10 + slot * 100 + member * 30) for slot in range(3) for member in range(4)))
    fault = SimpleNamespace(kind="slow", behaviour=None, every_s=None, times_s=lambda until_s: [(0.1, until_s)])
    result: Any = SimpleNamespace(
        log_events=log_events_table(rows), events=event_times(rows), faults=[fault], lasted_s=0.4
    )
    at_s, took_ms = event_durations(result, "got")
    assert at_s.tolist() == pytest.approx([0.01, 0.11, 0.21])
    assert took_ms.tolist() == [[30, 60, 90]] * 3
    (axes,) = event_timeline(result, "got").axes
    assert [text.get_text() for text in axes.texts] == ["slow"]
    assert event_summary(result, "got") == "Half of the 9 events came within 60 ms, 99 % within 90 ms."


def test_what_only_the_first_member_tells_counts_there() -> None:
    """So it is with writes to a database."""
    rows = rows_of(("asked", "0-1", 0, 10), ("done", "0-1", 0, 160), ("asked", "1-1", 1, 10), ("done", "1-1", 1, 310))
    delays = np.array([[0, 5 * MS], [5 * MS, 0]])
    ways = list(event_ways(rows, MatrixDelays(["lab/0", "lab/1"], delays)))
    assert [(way.source, way.target, way.after_ms, way.network_ms) for way in ways] == [
        ("lab/0", "lab/0", 150.0, 0.0),
        ("lab/1", "lab/1", 300.0, 0.0),
    ]
    scenario = make_scenario({**in_orbit(4, 5, {"command": ["client"]}), "question": "How long does it take?"})
    result: Any = SimpleNamespace(
        scenario=scenario, invalid=None, events=event_times(rows), event_ways=ways, log_events=log_events_table(rows)
    )
    assert answer_from_events(result) == "Done after 150 to 300 ms"
    assert event_latency_header(result) == ["from", "to", "network, ms", "done, ms"]
    assert event_latency_rows(result)[1] == ["lab/1", "lab/1", "0", "300.0"]
