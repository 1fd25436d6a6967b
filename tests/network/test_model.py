"""The network model: each scenario gets its own, and no other code tests for the kind of network."""

from __future__ import annotations

import ast

import pytest

from quorbit.network.model import DelaysOnly, DrawnDelays, InternetRegions, QueuedLinks, WaitForContacts
from quorbit.scenario import load_scenario
from quorbit.world.build import build_world
from tests.test_import_direction import ROOT, sources

FLAGS = {"store_and_forward", "by_links", "storing"}
FLAGS_OF = {"network": {"model"}, "conditions": {"storage", "internet", "draws"}}
CLASSES = {"OrbitDelays", "MatrixDelays", "Among", "Timetable", "StoreAndForward", "HopByHop"} | {
    each.__name__ for each in (DelaysOnly, DrawnDelays, InternetRegions, QueuedLinks, WaitForContacts)
}
MAY_TEST = {
    "quorbit/world/plans.py": "the factory of delay maps and models",
    "quorbit/world/resource_estimate.py": "estimates the cost of a scenario before anything is built",
}


def kind_tests(tree: ast.AST) -> list[int]:
    """Return the lines that read a flag for the kind of network, or test for one of its classes."""
    lines = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute):
            owner = getattr(node.value, "attr", getattr(node.value, "id", None))
            if node.attr in FLAGS or node.attr in FLAGS_OF.get(owner, ()):
                lines.append(node.lineno)
        elif isinstance(node, ast.Call) and getattr(node.func, "id", None) == "isinstance":
            lines += [node.lineno for each in ast.walk(node.args[1]) if getattr(each, "id", None) in CLASSES]
    return lines


def test_only_the_factory_tests_for_the_kind_of_network() -> None:
    found = {
        path.as_posix(): lines
        for folder in ("quorbit", "node")
        for path, tree in sources(ROOT, folder)
        if path.parts[1] != "scenario" and (lines := kind_tests(tree))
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
    assert kind_tests(ast.parse(code)) == [1]


LABORATORY = ["shell=[]", 'committee=[{on="laboratory", count=4}]']


@pytest.mark.parametrize(
    ("example", "settings", "model"),
    [
        ("smoke", [], DelaysOnly),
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
