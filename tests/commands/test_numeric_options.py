"""An extreme value of a numeric option is refused by name before any work begins."""

from typing import get_args, get_type_hints

import pytest

from quorbit import commands
from quorbit.cli import FILES, command, main

HUGE = str(10**30)
REFUSED = [
    "fuzz pbft --runs",
    "fuzz pbft --twins",
    "fuzz pbft --steps",
    "sweep smoke --repeat",
    "sweep smoke --until",
    "compare smoke five_satellites --repeat",
    "compare smoke five_satellites --until",
    "compare cardano --worlds --share",
    "sweep cardano --worlds --share",
    "run smoke --seed",
    "bound smoke --seed",
    "sky smoke --seed",
    "sweep smoke --seed",
    "compare smoke five_satellites --seed",
]
BOUNDED_OTHERWISE = {
    "--workers",  # by the number of runs
    "--replica",  # by the committee, as is the next one
    "--by-hand",
    "--processes",  # by the committee too
    "--repetition",  # by the study
    "--between",  # by the length of the run
    "--minutes",  # a campaign may go on until Ctrl-C
    "--seed",  # costs nothing
    "--port",  # by its declared range, as is the next one
    "amount",
}


def is_numeric(hint):
    return hint in (int, float) or any(map(is_numeric, get_args(hint)))


def test_each_numeric_option_is_tried_or_known_to_be_bounded():
    found = set()
    for name, file in FILES.items():
        options = {each.name: each.opts[0] for each in command(name).params}
        hints = get_type_hints(getattr(getattr(commands, file), name))
        found |= {(name, option) for key, option in options.items() if is_numeric(hints[key])}
    tried = {(line.split()[0], line.split()[-1]) for line in REFUSED}
    assert tried <= found
    assert {option for _, option in found - tried} == BOUNDED_OTHERWISE


@pytest.mark.parametrize(
    "line",
    [
        *(f"{line} {HUGE}" for line in REFUSED),
        "fuzz pbft --minutes nan",
        "sweep smoke --until nan",
        f"sky smoke --data 1/{HUGE}",
        "sky smoke --at 0..inf",
        "trace smoke --between nan",
    ],
)
def test_an_extreme_option_is_refused_by_name(capsys, monkeypatch, tmp_path, line):
    monkeypatch.chdir(tmp_path)
    assert main(line.split()) == 2
    (sentence,) = capsys.readouterr().err.splitlines()
    assert line.split()[-2].lstrip("-") in sentence
    assert not list(tmp_path.iterdir())


def test_a_trace_may_end_long_after_the_run(capsys):
    assert main(["trace", "smoke", "--between", "4.9", "1e300"]) == 0
    assert "vote for" in capsys.readouterr().out
