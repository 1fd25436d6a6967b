"""A pytest plugin that divides the cases of a parametrized test among the tiers, by these marks on the test.

`quick_cases(2)`: the first two cases are quick, and the others slow.
`ci_cases("pbft", "raft-*")`: CI runs the slow cases whose ids match, and the others belong to the full tier.
`ci_covers("protocol", "behaviour")`: CI runs as many slow cases as it needs to see each value of these arguments.

Where a test has both of the last two, CI runs the cases of both. Quick cases always run in CI.

All tiers together take hours, so a call that names at most folders, and selects in no other way, runs only quick cases.
"""

from fnmatch import fnmatchcase
from pathlib import Path

import pytest

QUICK = "not validate and not realtime"
NARROWED = pytest.StashKey[bool]()


def pytest_configure(config):
    selects = config.option.markexpr or config.option.keyword or config.getoption("lf", False)
    config.stash[NARROWED] = not selects and all(Path(argument).is_dir() for argument in config.args)
    if config.stash[NARROWED]:
        config.option.markexpr = QUICK


def pytest_terminal_summary(terminalreporter, config):
    if config.stash[NARROWED]:
        terminalreporter.line(
            "Only quick tests were selected. For others, name a file or add -k, -m realtime or -m validate (hours)."
        )


def is_slow(case):
    return case.get_closest_marker("validate") is not None


def matching(cases, patterns):
    found = []
    for pattern in patterns:
        matches = [case for case in cases if fnmatchcase(case.callspec.id, pattern)]
        if not matches:
            pytest.fail(f"{cases[0].originalname} has no case {pattern!r}: correct its ci_cases", pytrace=False)
        found += matches
    return found


def covering(cases, arguments, kept):
    """Return cases that add the values which `kept` lacks. Values that were used least come first, so pairs vary."""
    values = {case: [(name, repr(case.callspec.params[name])) for name in arguments] for case in cases}
    used = [value for case in kept for value in values[case]]
    found = []
    while candidates := [case for case in cases if not set(used).issuperset(values[case])]:
        best = min(candidates, key=lambda case: sum(map(used.count, values[case])))
        found.append(best)
        used += values[best]
    return found


def assign_tiers(cases):
    """Mark the cases of one test function."""
    quick, named, covers = map(cases[0].get_closest_marker, ("quick_cases", "ci_cases", "ci_covers"))
    if quick:
        for case in cases[quick.args[0] :]:
            case.add_marker("validate")
    if not (named or covers):
        return
    kept = [case for case in cases if not is_slow(case)]
    if named:
        kept += matching(cases, named.args)
    if covers:
        kept += covering(cases, covers.args, kept)
    if not kept:
        pytest.fail(f"{cases[0].originalname} has no case in CI: name one in its ci_cases", pytrace=False)
    for case in set(cases).difference(kept):
        case.add_marker("full")


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem():
    """This hook sees all cases of a function, also where the command line names only one."""
    found = yield
    if isinstance(found, list) and found:
        assign_tiers(found)
    return found
