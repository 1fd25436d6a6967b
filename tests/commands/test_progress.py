"""Progress: seen to go on in a terminal, said now and then in a log, and never mixed with results."""

import json
import os
import time
from io import StringIO
from pathlib import Path
from typing import cast

import pytest

from quorbit.checks.observers import Watch
from quorbit.cli import main
from quorbit.commands import progress
from quorbit.commands.forecasts import StudyForecast
from quorbit.commands.fuzz import format_progress
from quorbit.commands.progress import ProgressLine
from quorbit.fuzz.campaign import Campaign
from quorbit.virtual.event_loop import Progress
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario

LABORATORY = {
    "duration_s": 2,
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 100},
}


class Terminal(StringIO):
    def isatty(self) -> bool:
        return True

    def lines(self) -> list[str]:
        """Every version of the line that was seen."""
        return self.getvalue().split("\r\x1b[K")

    def wait_for(self, text: str) -> None:
        deadline_s = time.monotonic() + 100
        while text not in self.getvalue():
            assert time.monotonic() < deadline_s, self.lines()
            time.sleep(0.01)


def test_in_a_terminal_one_line_is_rewritten_at_most_ten_times_a_second_and_leaves_nothing_behind() -> None:
    terminal, unseen, began_s = Terminal(), cast(Watch, None), time.monotonic()
    with ProgressLine("placing satellites", terminal) as line:
        terminal.wait_for("placing satellites")
        for _ in range(1000):
            line(Progress(15.0, 60.0, 1200, 90_000, 0.5, unseen))
        terminal.wait_for("blocks")
        time.sleep(0.3)  # lines that come too often would show now
    tenths = 10 * (time.monotonic() - began_s)
    first, *shown, last = terminal.lines()
    assert (first, last) == ("", "")
    assert shown[0] == "placing satellites   0:00"
    assert shown[-1] == "15.0 / 60 s   1,200 blocks   180,000 deliveries/s   ETA 0:02"
    assert 2 <= len(shown) <= tenths + 2


@pytest.mark.parametrize(("columns", "shown"), [(0, "0123456789"), (11, "0123456789"), (10, "012345...")])
def test_the_line_never_wraps(columns, shown, monkeypatch):
    terminal = Terminal()
    terminal.fileno = lambda: 2
    monkeypatch.setattr(os, "get_terminal_size", lambda _: os.terminal_size((columns, 24)))
    line = ProgressLine("", terminal)
    line.say("0123456789")
    with line:
        terminal.wait_for("0")
    assert terminal.lines()[1] == shown


def test_time_is_seen_to_pass_where_nobody_reports(monkeypatch: pytest.MonkeyPatch) -> None:
    line = ProgressLine("finding routes", StringIO())
    later_s = time.monotonic() + 125
    monkeypatch.setattr(time, "monotonic", lambda: later_s)
    assert line.text() == "finding routes   2:05"


def test_steps_are_counted_and_what_is_left_is_foretold(monkeypatch: pytest.MonkeyPatch) -> None:
    line, now_s = ProgressLine("", StringIO()), 0.0
    monkeypatch.setattr(time, "monotonic", lambda: now_s)
    said = []
    for _ in line.each(range(4), "finding delays"):
        said.append(line.text())
        now_s += 30
    assert said == [
        "finding delays   0:00",
        "finding delays   1 / 4   ETA 1:30",
        "finding delays   2 / 4   ETA 1:00",
        "finding delays   3 / 4   ETA 0:30",
    ]


def test_a_long_study_says_once_how_long_it_will_take() -> None:
    """Not while workers start, not before each has made a run, and not if it is over within a minute."""
    terminal, log = Terminal(), StringIO()
    for stream in (terminal, log):
        forecast = StudyForecast(ProgressLine("", stream), at_once=4)
        for passed_s, made in ((0.0, 0), (14.0, 4), (29.0, 3), (30.0, 4), (60.0, 8)):
            forecast.update(passed_s, made, {"a": 100 - made}, {})
        StudyForecast(ProgressLine("", stream), at_once=4).update(30.0, 4, {"a": 7}, {})
    resuming = "\n  Ctrl-C stops the study, and prints how to resume it\n"
    sentence = f"96 more runs, about 12 min{resuming}"
    assert (terminal.lines(), log.getvalue()) == (["", sentence], sentence)
    StudyForecast(ProgressLine("", log), at_once=1).update(120.0, 1, {"a": 1}, {})
    assert log.getvalue().endswith(f"1 more run, about 2 min{resuming}")


def test_a_run_tells_that_it_is_over_while_its_result_is_worked_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorbit.virtual.event_loop._SLICE", 10)
    told: list[Progress] = []
    simulate(make_scenario(LABORATORY), progress=told.append)
    assert [each.over for each in told[-2:]] == [False, True]
    line = ProgressLine("", StringIO())
    line(told[-2])
    assert " / 2 s   " in line.text()
    line(told[-1])
    assert line.text() == "computing the results   0:00"


def test_a_campaign_tells_what_it_has_tried() -> None:
    campaign = Campaign("pbft", 1, runs=12, blocks=1096)
    assert format_progress(campaign, 150, None, 75.0) == "12 / 150 scenarios   1,096 blocks   1.2 min"
    campaign.twins.schedules = campaign.aimed.schedules = 2600
    assert format_progress(campaign, None, 5, 75.0) == (
        "5,200 Twins schedules   12 scenarios   1,096 blocks   1.2 / 5 min"
    )


@pytest.mark.parametrize("command", ["run", "sky"])
def test_a_log_gets_whole_lines_from_what_takes_long(
    command: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(progress, "FIRST_S", 0.0)
    assert main([command, "smoke", "--json"]) == 0
    out, err = capsys.readouterr()
    assert json.loads(out)
    assert err.splitlines()[0].endswith("   0:00"), "set-up is the first thing that takes time"
    assert "\r" not in err


@pytest.mark.validate
@pytest.mark.parametrize("command", ["run", "sky"])
def test_the_search_for_contacts_says_what_it_has_found_so_far(command, monkeypatch, tmp_path, capsys) -> None:
    phases, begin = [], ProgressLine.begin
    monkeypatch.setattr(ProgressLine, "begin", lambda line, doing: phases.append(doing) or begin(line, doing))
    monkeypatch.setattr("quorbit.world.contact_waits.LONGEST_DAYS", 2)
    monkeypatch.chdir(tmp_path)
    main([command, "no_ground_station", "--set", "network.isl_max_range_km=1", "duration_s=3600"])
    assert "finding 2 days of contacts" in phases
    assert "some replicas have no route in 2 days; finding 3 days of contacts" in phases
    assert "no message gets" in capsys.readouterr().err
