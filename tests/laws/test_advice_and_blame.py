"""A law of messages: each blames only what causes the trouble, and the setting that it advises removes that trouble.

The other laws set refused scenarios aside, and do not read the messages of those that run.
"""

import re

import pytest

from quorbit import ScenarioError, load_scenario, simulate
from quorbit.example_menu import Example, chain_names
from quorbit.world.build import build_world
from tests.cases import validated
from tests.laws.harness import BASES, Case, as_options

SETTING = re.compile(r'(?:set|with|and) ([a-z_]+(?:\.\w+)+) ?= ?("\w+"|[\w.]*\w)')
WITHOUT_LASERS = Case("orbit_clients", {"constellation": "iridium", "shell.0.isl": "none", "duration_s": 2})
FEW = Case("five_satellites", {"network.store_and_forward": False, "duration_s": 2})
STATIONS = {"ground_stations": ["London", "Nairobi", "Sao Paulo", "Tokyo"], "committee": [{"on": "ground"}]}
NETWORKS = (
    {},
    {"network.transport.kind": "quic"},
    {"network.transport.kind": "none"},
    {"network.model": "links"},
    {"network.terrestrial": "none", "network.hybrid": False},
)


def advice_in(text):
    return [f"{key}={value}" for key, value in SETTING.findall(text)]


def follow(case, text):
    assert advice_in(text), f"{case} advises no setting: {text}"
    return load_scenario(case.name, [*as_options(case.settings), *advice_in(text)])


def own_hosts(folder):
    """Return changes that replace a preset's producers, and describe a network only for the new ones."""
    (folder / "hosts.csv").write_text("name,lat,lon,stake\na,1,1,4\nb,2,2,3\nc,3,3,2\nd,4,4,1\n")
    (folder / "rtt.csv").write_text("from,to,rtt_ms\na,b,50\na,c,50\na,d,50\nb,c,50\nb,d,50\nc,d,50\n")
    files = {"ground_stations": str(folder / "hosts.csv"), "network.terrestrial": str(folder / "rtt.csv")}
    return (
        files | {"committee.0.select": "all"},
        {"network.model": "fixed", "network.delay_ms": 5, "committee.0.on": "laboratory", "committee.0.count": 4},
        {"constellation": "iridium", "network.terrestrial": "none", "committee.0.on": "orbit", "committee.0.count": 4},
    )


@pytest.mark.parametrize("name", [name for name in chain_names() if Example(name).tables["committee"][1:]])
@pytest.mark.parametrize("number", range(3))
def test_an_inherited_table_that_does_not_fit_is_named_and_can_be_dropped(name, number, tmp_path):
    case = Case(name, own_hosts(tmp_path)[number])
    with pytest.raises(ScenarioError) as caught:
        case.load()
    assert ("committee", 0) not in [key[:2] for key in caught.value.keys]
    remedies = " ".join(problem.partition("; ")[2] for problem in caught.value.problems)
    assert Example(name).tables["committee"][1]["name"] in remedies
    assert len(build_world(follow(case, remedies)).hosts) == 4


@pytest.mark.parametrize("network", [NETWORKS[0], *validated(NETWORKS[1:])], ids=str)
@pytest.mark.parametrize("base", [WITHOUT_LASERS, WITHOUT_LASERS.changed(STATIONS), FEW], ids=["sky", "ground", "few"])
def test_the_advice_on_missing_routes_brings_routes(base, network):
    case = base.changed(network)
    (warning,) = (text for text in build_world(case.load()).warnings if "routes between replicas" in text)
    advised = follow(case, warning)
    if base is FEW:  # too far apart for lasers
        assert advised.network.store_and_forward
    else:
        assert build_world(advised).plan.at(0).reachable.all()


@pytest.mark.validate
@pytest.mark.parametrize("base", [*BASES, WITHOUT_LASERS, FEW], ids=lambda case: case.name)
def test_no_setting_that_a_run_advises_is_refused(base):
    result = simulate(base.load())
    remedies = [result.outcome.remedy or "", *(caveat.remedy for caveat in result.caveats)]
    advising = list(filter(advice_in, remedies))
    assert advising or base in BASES
    for remedy in advising:
        assert follow(base, remedy).resolved() != base.load().resolved()


@pytest.mark.parametrize("window_s", [*validated([[0, 1]]), [1, 1.5]])
@pytest.mark.parametrize("target", ["gs/Nairobi", "replica/1"])
def test_an_outage_is_not_blamed_for_what_is_lost_without_it(target, window_s):
    def losses(case):
        return [text for text in simulate(case.load()).warnings if "reached no replica" in text]

    base = WITHOUT_LASERS.changed({"committee.0.count": 4, "committee.0.select": "first"})
    without = losses(base)
    assert any("gs/Nairobi" in text for text in without)
    assert losses(base.changed({"fault.0": {"kind": "outage", "target": target, "window_s": window_s}})) == without
