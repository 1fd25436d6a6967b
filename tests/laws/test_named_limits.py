"""A named limit is the limit: a whole run with the answer's option is within a factor of 1.25 of its estimate."""

from operator import attrgetter

import pytest

from quorbit import load_scenario, simulate
from quorbit.scenario.load import changed_scenario
from quorbit.virtual.reruns.limit_search import search_limit
from tests.ideal import make_scenario
from tests.laws.limited_scenarios import draw

pytestmark = pytest.mark.validate


def check_estimate(scenario):
    """Return the names of the limits. The search has its usual budget."""
    search = search_limit(simulate(scenario), forced=False)
    assert search.settings, f"{search}\n{scenario.toml()}"
    whole_ms = attrgetter(search.metric)(simulate(changed_scenario(scenario, search.settings)))
    assert 1 / 1.25 < whole_ms / search.estimate_ms < 1.25, f"--set {' '.join(search.settings)}\n{scenario.toml()}"
    return list(search.names)


@pytest.mark.ci_cases("1", "2", "4", "6")
@pytest.mark.parametrize("number", range(20))
def test_the_limit_that_decides_by_construction_is_named(number):
    limit, tables = draw(number)
    assert check_estimate(make_scenario(tables)) == [limit]


@pytest.mark.ci_cases("cosmos_hub-*")
@pytest.mark.parametrize(
    ("preset", "limit"),
    [("bitcoin", "processors"), ("ethereum", "uplinks"), ("cosmos_hub", "relaying"), ("cardano", None)],
)
def test_a_preset_gets_an_estimate_that_holds(preset, limit):
    scenario = load_scenario(preset)
    if limit is not None:
        assert check_estimate(scenario) == [limit]
        return
    result = simulate(scenario)
    search = search_limit(result, forced=False)
    tuned = simulate(changed_scenario(scenario, ["network.transport.restart_after_idle=false"]))
    assert min(search.tried_ms, key=search.tried_ms.get) == "slow_start"
    assert result.propagation.t50_ms.p50 < 1.25 * tuned.propagation.t50_ms.p50
    assert not search.names
