"""Honest scenarios get as far as they did with the last release. This notices a new guard that holds them back."""

import json
from copy import deepcopy
from pathlib import Path

import pytest

from benchmarks.trees import ROOT, WORKING
from tests.cases import SEED, sized
from tests.releases.folders import COMMITS, list_versions
from tests.releases.honest_scenarios import draw
from tests.releases.upgrade_steps import upgraded

INTENDED = {}
"""Changes that may set a run back: for a phrase in the changelog, a function that says which scenarios it affects."""

pytestmark = pytest.mark.validate


def progress(tree, scenarios, folder):
    if tree is WORKING:
        scenarios = [upgraded(deepcopy(tables), list_versions()[-1]) for tables in scenarios]
    (folder / "scenarios.json").write_text(json.dumps(scenarios), encoding="utf-8")
    printed, _ = tree.python(str(Path(__file__).with_name("progress_of.py")), "scenarios.json", folder=folder)
    return json.loads(printed.splitlines()[-1])


def setback(before, now):
    """Say how a run is clearly worse than before, or return ""."""
    if "refused" in before:
        return ""
    if "refused" in now:
        return f"is refused: {now['refused']}"
    top_before, top_now = (max(each["heights"].values(), default=0) for each in (before, now))
    if top_now < 0.75 * top_before - 2:
        return f"commits {top_now} blocks, after {top_before}"
    for host, height in before["heights"].items():
        behind_before, behind_now = top_before - height, top_now - now["heights"].get(host, 0)
        if behind_now > behind_before + max(4, 0.2 * top_now):
            return f"leaves host {host} behind by {behind_now} of {top_now} blocks, after {behind_before}"
    return ""


def setbacks(earlier, later, scenarios, folder):
    """Return the scenarios that `later` sets back, each with the reason, and how many committed with `earlier`."""
    before = progress(earlier, scenarios, folder)
    found = zip(scenarios, map(setback, before, progress(later, scenarios, folder), strict=True), strict=True)
    confirmed = []
    for tables, why in found:
        # Releases may draw different random numbers, so bad luck with one seed is not a setback.
        again = [tables | {"seed": tables["seed"] + more} for more in (1, 2)]
        if why and all(map(setback, progress(earlier, again, folder), progress(later, again, folder), strict=True)):
            confirmed.append((tables, why))
    return confirmed, sum(bool(each.get("heights")) for each in before)


@pytest.mark.seeded
def test_no_honest_scenario_is_set_back(release, tmp_path):
    unreleased = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8").split("\n## ")[1]
    assert all(phrase in unreleased for phrase in INTENDED)
    scenarios = [draw(SEED, number) for number in range(sized(16, 200))]
    found, compared = setbacks(release(), WORKING, scenarios, tmp_path)
    assert compared > len(scenarios) / 2
    assert [each for each in found if not any(affects(each[0]) for affects in INTENDED.values())] == []


@pytest.mark.full
def test_the_comparison_catches_the_limit_that_starved_followers_in_1_0_0(release, tmp_path):
    """Of the scenarios of this seed, number 49 is the first in which that limit acts."""
    scenarios = [draw(2026, number) for number in (48, 49)]
    found, _ = setbacks(release(COMMITS["0.3.0"]), release(COMMITS["1.0.0"]), scenarios, tmp_path)
    assert found == [(scenarios[1], "leaves host 7 behind by 21 of 28 blocks, after 1")]


@pytest.mark.parametrize(
    ("now", "why"),
    [
        ({"heights": {"0": 38, "1": 33}}, ""),
        ({"refused": "no"}, "is refused: no"),
        ({"heights": {"0": 25, "1": 25}}, "commits 25 blocks, after 40"),
        ({"heights": {"0": 40}}, "leaves host 1 behind by 40 of 40 blocks, after 2"),
    ],
)
def test_what_counts_as_a_setback(now, why):
    assert setback({"heights": {"0": 40, "1": 38}}, now) == why
