"""The network model: each scenario gets its own, and no other code tests for the kind of network."""

import re
from pathlib import Path

import numpy as np
import pytest

from quorbit.network.model import DelaysOnly, DrawnDelays, InternetRegions, QueuedLinks, WaitForContacts
from quorbit.scenario import load_scenario
from quorbit.world.build import build_world

ROOT = Path(__file__).resolve().parents[2]
MODELS = "DelaysOnly|DrawnDelays|InternetRegions|QueuedLinks|WaitForContacts"
KIND_TEST = re.compile(
    r"""\.(?:store_and_forward|by_links|storing)\b(?!"| = true)"""  # not a key's name in a string
    r"""|network\.model\b(?!"| = ")|conditions\.(?:storage|internet|draws)\b"""
    rf"|isinstance\(.*\b(?:OrbitDelays|MatrixDelays|Among|Timetable|StoreAndForward|HopByHop|{MODELS})\b"
)
MAY_TEST = {
    "quorbit/world/network_objects.py": "the factory of delay maps and models",
    "quorbit/world/resource_estimate.py": "estimates the cost of a scenario before anything is built",
    "quorbit/study/sensitivity/changes.py": "plans a study from scenarios, before anything is built",
    "quorbit/study/metrics/defaults.py": "likewise",
    "quorbit/study/verdict/paces.py": "likewise",
    "quorbit/study/worlds/orbit_study.py": "likewise",
}


def kind_tests(code: str) -> list[str]:
    """Return the places in some code that read a flag for the kind of network, or test for one of its classes."""
    lines = [line for line in code.splitlines() if " import " not in line and "`" not in line]
    return KIND_TEST.findall("\n".join(lines))


def test_only_the_factory_tests_for_the_kind_of_network() -> None:
    paths = [path for folder in ("quorbit", "node") for path in (ROOT / folder).rglob("*.py")]
    named = {path.resolve().relative_to(ROOT).as_posix(): path for path in paths}
    found = {
        name: places
        for name, path in named.items()
        if not name.startswith(("network/", "quorbit/scenario/")) and (places := kind_tests(path.read_text("utf-8")))
    }
    assert found.keys() == MAY_TEST.keys(), f"ask world.network instead, or add a method to NetworkModel: {found}"


@pytest.mark.parametrize(
    "code",
    [
        "if scenario.network.store_and_forward: pass",
        "queued = network.model == 'links'",
        "waits = config.conditions.storage is not None",
        "isinstance(plan, OrbitDelays | None)",
    ],
)
def test_a_test_for_the_kind_of_network_is_found(code: str) -> None:
    assert len(kind_tests(code)) == 1


LABORATORY = ["shell=[]", 'committee=[{on="laboratory", count=4}]']


@pytest.mark.parametrize(
    ("example", "settings", "model"),
    [
        ("smoke", [], QueuedLinks),
        ("smoke", ["network.model=latency"], DelaysOnly),
        ("smoke", [*LABORATORY, 'network={model="pairs", delay_low_ms=1, delay_high_ms=9}'], DelaysOnly),
        ("smoke", [*LABORATORY, 'network={model="uniform", delay_low_ms=1, delay_high_ms=9}'], DrawnDelays),
        ("internet_gossip", [], InternetRegions),
        ("smoke", ["network.model=links"], QueuedLinks),
        ("five_satellites", [], WaitForContacts),
    ],
)
def test_each_scenario_gets_its_model(example: str, settings: list[str], model: type) -> None:
    network = build_world(load_scenario(example, settings), warn=False).network
    assert type(network) is model
    assert (network.contacts is not None) == (model is WaitForContacts)
    assert (network.draws is not None) == (model is DrawnDelays)


def test_a_message_travels_for_as_long_as_it_waits_and_no_message_gives_no_row() -> None:
    network = build_world(load_scenario("five_satellites", ["duration_s=20000"])).network
    first, last = network.travel_ms(np.array([0, 19_999 * 10**9]), np.array([0, 0]))
    assert first[0] == last[0] == 0
    assert 60e3 < first[1:].min() <= first.max() < 2.75 * 3600e3
    assert np.isinf(last[1:]).all()
    assert network.travel_ms(np.zeros(0, int), np.zeros(0, int)).shape == (0, 5)
