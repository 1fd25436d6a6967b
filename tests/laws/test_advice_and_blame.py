"""A law of messages: each blames only what causes the trouble, and the setting that it advises removes that trouble.

The other laws set refused scenarios aside, and do not read the messages of those that run.
"""

import re

import pytest

from quorbit import ScenarioError, load_scenario, simulate
from quorbit.example_menu import Example, chain_names
from quorbit.report.answer.compose import answer
from quorbit.world.build import build_world
from tests.cases import validated
from tests.laws.harness import BASES, SMALL_PRESETS, Case, as_options

SETTING = re.compile(r'(?:set|with|and) ([a-z_]+(?:\.\w+)+) ?= ?("\w+"|[\w.]*\w)')
WITHOUT_LASERS = Case("orbit_clients", {"constellation": "iridium", "shell.0.isl": "none", "duration_s": 2})
FEW = Case("five_satellites", {"network.store_and_forward": False, "duration_s": 2})
STATIONS = {"ground_stations": ["London", "Nairobi", "Sao Paulo", "Tokyo"], "committee": [{"on": "ground"}]}
NETWORKS = (
    {},
    {"network.transport.kind": "quic"},
    {"network.transport.kind": "none"},
    {"network.model": "links"},
    {"network.model": "full"},
    {"network.model": "full", "network.transport.kind": "quic"},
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
        assert build_world(advised).delays.at(0).reachable.all()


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


@pytest.mark.validate
@pytest.mark.parametrize(
    "change",
    [
        {"fault.0": {"kind": "slow", "target": "mine", "delay_ms": 1000, "window_s": [1]}},
        {"fault.0": {"kind": "crash", "target": "mine", "window_s": [1]}},
        {
            "committee.1.parameters.build_ms": 5000,
            "committee.1.compute.execute_us": 400_000,
            "compute.execute": "on_commit",
        },
    ],
    ids=str,
)
def test_a_table_without_a_prediction_is_led_to_a_count(change):
    mine = {"name": "mine", "on": "terrestrial", "count": 1, "cities": {"Nairobi": 1}, "weight": 1}
    case = SMALL_PRESETS[1].changed({"committee.0.count": 4, "committee.0.weight": 1, "committee.1": mine} | change)
    headline = answer(simulate(case.load())).headline
    assert "too short to tell" in headline
    assert '"mine"' in headline
    (option,) = re.findall(r"--set (\w+=\d+)", headline)
    result = simulate(load_scenario(case.name, [*as_options(case.settings), option]))
    rate, found = result.consensus.by_committee["mine"].stale_rate, answer(result)
    assert "mine" in found.headline
    assert "too short" not in found.text
    assert (f"{rate.count} of {rate.of} blocks" if rate.of else "no block") in found.text


@pytest.mark.validate
@pytest.mark.parametrize("timeout_ms", [20, 300])
@pytest.mark.parametrize("delta_ms", [200, 1000])
def test_the_timeout_that_is_blamed_is_the_one_that_decides(timeout_ms, delta_ms):
    key = "consensus.parameters.timeout_propose_ms"
    settings = {"duration_s": 40, "workload.block_bytes": 500_000, "consensus.delta_ms": delta_ms}
    case = SMALL_PRESETS[2].changed(settings | {key: timeout_ms})
    result = simulate(case.load())
    (warning,) = (text for text in result.warnings if "timeout" in text)
    assert key in warning
    assert "delta_ms" not in warning
    assert [key in each.remedy for each in result.caveats if each.kind == "short_timeout"] == [True]
    mended = simulate(case.changed({key: 10_000}).load())
    assert not mended.consensus.view_changes
    assert "short_timeout" not in [each.kind for each in mended.caveats]


@pytest.mark.validate
def test_peers_that_do_not_exist_are_not_blamed_for_a_full_uplink():
    case = SMALL_PRESETS[2].changed({"workload.block_bytes": 500_000, "committee.0.uplink_mbps": 10})
    results = (simulate(case.changed({"network.gossip.peers": peers}).load()) for peers in (6, 16))
    details = [each.detail for result in results for each in result.caveats if each.kind == "full_uplinks"]
    assert details == ["a block's copies for the peers of one host take 2.4 s at 10 Mbit/s"] * 2


@pytest.mark.validate
def test_the_outage_of_a_client_is_not_said_to_cut_replicas_off():
    fault = {"kind": "outage", "target": "Nairobi", "window_s": [0.5, 1]}
    result = simulate(Case("orbit_clients", {"duration_s": 1.5, "committee.0.count": 4, "fault.0": fault}).load())
    effect = result.faults[0].effect
    assert (effect.count, effect.unit) == (4, "routes from replicas or clients cut or detoured")


@pytest.mark.validate
@pytest.mark.parametrize(("when", "dilutes"), [({}, True), ({"every_s": 6000}, False), ({"window_s": [1]}, False)])
def test_the_advice_of_a_longer_run_says_if_that_dilutes_a_fault(when, dilutes):
    mine = {"name": "mine", "on": "terrestrial", "count": 1, "cities": {"Nairobi": 1}, "weight": 1}
    fault = {"kind": "slow", "target": "mine", "delay_ms": 1000, "window_s": [1, 30]} | when
    settings = {"committee.0.count": 4, "committee.0.weight": 1, "committee.1": mine, "fault.0": fault}
    headline = answer(simulate(SMALL_PRESETS[1].changed(settings).load())).headline
    assert "too short to tell" in headline
    assert ("every_s" in headline) == dilutes
