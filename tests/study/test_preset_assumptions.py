"""Each value that a preset marks as assumed or fitted has a row in its `--sensitivity`, or a measured exemption."""

import re
from functools import cache

import pytest

from quorbit import load_scenario, simulate
from quorbit.example_menu import Example, chain_names
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.load import load_for_study
from quorbit.scenario.overrides import Setting
from quorbit.scenario.toml_line_numbers import index_lines
from tests.laws.harness import SMALL_PRESETS, as_options, value_of

REPLACED_BY = {"workload.transactions_per_s": "workload.block_bytes", "committee.on": "committee.cities"}
"""Assumptions that a row varies through another key. `compare --worlds` also changes `committee.on`."""
TRIED = {
    "duration_s": lambda value: 2 * value,
    "duration_blocks": lambda _: 60,
    "consensus.delta_ms": lambda value: 2 * value,
    "consensus.parameters.aggregators": lambda value: 2 * value,
    "workload.transaction_bytes": lambda value: 2 * value,
    "workload.block_bytes_of": lambda _: "block",
    "workload.share_interval_ms": lambda _: 50,
    "network.terrestrial_rate_of": lambda _: "link",
    "network.gossip.retry_ms": lambda _: 1000,
    "network.gossip.replace_ms": lambda value: 2 * value,
    "network.transport.give_up_s": lambda _: 5,
    "compute.signatures": lambda _: "ed25519",
}
"""How to change each value that may lack a row."""
SMALL_SHARE = 0.1


def without_tables(key):
    return re.sub(r"\.(\d+|producers|relays)\b", "", key)


def uncertain_keys(chain):
    """Return the keys whose comment, beside them or else above them, says "assumed" or "fitted"."""
    text = Example(chain).file.read_text()
    lines, found = text.splitlines(), set()
    for path, number in index_lines(text).items():
        above = re.search(r"(?:^#.*\n)*\Z", "\n".join(lines[: number - 1]) + "\n", re.MULTILINE)[0]
        comment = lines[number - 1].partition("#")[2] or above
        if path != ("title",) and re.search("assumed|fitted", comment):
            found.add(".".join(part for part in path if isinstance(part, str)))
    return found


def alternatives(scenario):
    for each in list_assumptions(scenario):
        yield from each.alternatives
        if each.fitted:
            yield each.fitted(150.0)


@cache
def keys_without_row(chain):
    """Count a row only if it can be loaded, and changes the scenario."""
    scenario, varied = load_scenario(chain), set()
    for other in alternatives(scenario):
        assert load_scenario(chain, other.settings) != scenario, other.name
        varied.update(without_tables(setting.partition("=")[0]) for setting in other.settings)
    uncertain = uncertain_keys(chain)
    assert len(uncertain) > 8
    return {key for key in uncertain if REPLACED_BY.get(key, key) not in varied}


@pytest.mark.validate
@pytest.mark.parametrize("chain", chain_names())
def test_each_uncertain_value_has_a_row_or_is_measured(chain):
    assert keys_without_row(chain) - TRIED.keys() == set()


@pytest.mark.validate
@pytest.mark.parametrize("case", SMALL_PRESETS, ids=lambda case: case.name)
@pytest.mark.ci_cases("cosmos_hub")
def test_a_value_without_a_row_hardly_changes_the_answer(case):
    def median_ms(scenario):
        result = simulate(scenario)
        return result.consensus.finality_ms.p50 if case.name == "cosmos_hub" else result.propagation.pooled_ms.p50

    length = (
        {"duration_blocks": 30}
        if "duration_blocks" in case.settings
        else {"duration_s": 250 if case.name == "ethereum" else 60}
    )
    case = case.changed(length)
    scenario = case.load()
    changed = {key: case.changed({key: TRIED[key](value_of(scenario, key))}) for key in keys_without_row(case.name)}
    found = {key: median_ms(each.load()) for key, each in changed.items()}
    assert found == pytest.approx(dict.fromkeys(found, median_ms(scenario)), rel=SMALL_SHARE)


@pytest.mark.validate
@pytest.mark.parametrize("stations", [{"ground_stations": ["Sydney"]}, {"ground_station": [{"name": "Sydney"}]}])
def test_a_chain_that_is_partly_in_orbit_tries_more_gateways(stations, tmp_path):
    settings = as_options(stations | {"constellation": "iridium", "committee.1": {"on": "orbit", "count": 3}})
    (stored := tmp_path / "stored.toml").write_text(load_scenario("cardano", settings).toml())
    for source, given in (("cardano", settings), (stored, [])):
        studied = load_for_study(source, [*map(Setting.read, given)])
        (more,) = (each for each in alternatives(studied) if each.name == "more gateways")
        changed = load_scenario(source, [*given, *more.settings])
        gateways = [station.name for station in changed.ground_station if station.is_gateway]
        assert len(gateways) == 7
        assert "Sydney" in gateways
