"""A command line on which a later value would drop an earlier one is refused."""

import shlex

import pytest

from quorbit.cli import FILES, command, main, spread_options
from quorbit.commands.repeated_options import DESTINATIONS

CRASH = '{kind="crash",target="replica/0"}'
SLOW = '{kind="slow",target="replica/2",delay_ms=5}'
REPEATED = "is given more than once"
FAULTS = f"--set fault: {REPEATED}; for all tables, use one list: --set 'fault=[{{…}}, {{…}}]'"


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("sweep smoke --metric a --metric=b,a --metric c", f"--metric: {REPEATED}; for all values, use --metric a,b,c"),
        ("sweep smoke --over start --over places", f"--over: {REPEATED}; for all values, use --over start,places"),
        ("run smoke --seed 1 --json --seed 2", f"--seed: {REPEATED}; give only one value"),
        (f"run smoke --set 'fault=[{CRASH}]' --set 'fault=[{SLOW}]'", FAULTS),
        (f"run smoke --set seed=2 'fault=[{CRASH}]' 'fault=[{SLOW}]' 'fault=[{SLOW}]'", FAULTS),
        (f"run smoke '--set=fault=[{CRASH}]' --seed 2 --set 'fault = [ {SLOW} ]'", FAULTS),
    ],
)
def test_a_dropped_value_is_refused(line, error, capsys):
    assert main(shlex.split(line)) == 2
    out, err = capsys.readouterr()
    assert (out, len(err.splitlines())) == ("", 1)
    assert error in err


@pytest.mark.parametrize(
    "line",
    [
        "run smoke --seed 1 --seed=1",
        "run smoke --out a --out b --json --json",
        "run smoke --out --seed --seed 2",
        "sky smoke --delays a --delays b -o c --out d --at 1 --at 2",
        "sweep smoke --over start --over chance,start --vary a=1,2 --vary b=1,2",
        "run smoke --set duration_s=1 seed=1 --set seed=2 'fault.0.window_s=[1]' 'fault.0.window_s=[2]'",
        f"run smoke --set 'fault=[{CRASH}]' --set 'fault=[{SLOW}, {CRASH}]'",
        f"run smoke --set 'fault=[{CRASH}]' --set 'fault=[]'",
        f"run smoke --set 'fault=[]' --set 'fault=[{CRASH}]' fault.0.target=leader",
        f"run smoke --set 'fault=[{CRASH}]' --set 'fault=[{{'",
        "emulate smoke --seed 1 -- program --seed 2",
    ],
)
def test_an_override_that_loses_nothing_or_is_meant_is_silent(line, capsys):
    name, *words = spread_options(shlex.split(line))
    command(name).make_context(name, words)
    assert capsys.readouterr().err == ""


def test_each_option_with_a_path_is_known_as_an_input_or_a_destination():
    options = (each for name in FILES for each in command(name).params if each.param_type_name == "option")
    assert {each.opts[-1] for each in options if each.metavar in ("FILE", "DIR")} - DESTINATIONS == {"--password-file"}
