"""Draws base scenarios and changes to them, for the tests of relations between runs.

Keys, protocols and faults come from their declarations, so that a new one is covered without an edit here.
"""

import re
import shlex
from collections import Counter
from dataclasses import dataclass, field
from functools import cache
from random import Random

import msgspec
import tomli_w

from quorbit import ScenarioError, load_scenario
from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.reference import scenario_schema
from tests.cases import SEED


@dataclass(frozen=True)
class Case:
    """A shipped scenario with settings, which are dotted keys with their values."""

    name: str
    settings: dict = field(default_factory=dict)

    def changed(self, change):
        kept = {key: value for key, value in self.settings.items() if key not in change}
        return Case(self.name, kept | change)

    def load(self):
        return load_scenario(self.name, set=self.settings)

    def try_load(self):
        """Return None if the scenario is refused."""
        try:
            return self.load()
        except ScenarioError:
            return None

    def __str__(self):
        options = ["--set", *as_options(self.settings)] if self.settings else []
        return shlex.join(["quorbit", "run", self.name, *options])


SMALL_PRESETS = (
    Case("bitcoin", {"committee.1.count": 4, "duration_blocks": 14}),
    Case("cardano", {"committee.0.count": 10, "duration_blocks": 14}),
    Case("cosmos_hub", {"committee.0.count": 7, "committee.0.weight": 1, "duration_s": 12}),
    Case("ethereum", {"committee.0.count": 8, "consensus.parameters.slots_per_epoch": 4, "duration_s": 250}),
)
SMALL_EXAMPLES = (
    Case("smoke", {"duration_s": 1, "network.model": "latency"}),
    Case("fibre_pbft", {"duration_s": 1}),
    Case("clients_hotstuff", {"duration_s": 1, "network.model": "latency"}),
    Case("orbit_forks", {"committee.0.count": 8, "duration_s": 10, "network.model": "latency"}),
)
BASES = (*SMALL_PRESETS, *SMALL_EXAMPLES)


def rng_for(*names):
    """Return a generator that depends only on `names` and FUZZ_SEED."""
    return Random(repr((SEED, *map(str, names))))


def as_options(settings):
    """Return the settings as they are written after --set."""
    return [f"{key}={_inline(value)}" for key, value in settings.items()]


def advice_on_timeouts(result):
    return [text for text in result.warnings if re.search(r"--set .*(delta|timeout\w*)_ms=", text)]


def settings_in(advice):
    return {key: float(value) for key, value in re.findall(r"([\w.]+)=([\d.]+)", advice)}


def _inline(value):
    if isinstance(value, dict):
        return "{" + ",".join(f'"{key}"={_inline(item)}' for key, item in value.items()) + "}"
    if isinstance(value, list | tuple):
        return f"[{','.join(map(_inline, value))}]"
    return tomli_w.dumps({"key": value}).removeprefix("key = ").strip()


@cache
def declared_keys(protocol):
    """Return the JSON schema of each number, flag and choice by its dotted key, with the first table of each array."""
    scenario = scenario_schema()
    parameters = msgspec.json.schema(load_protocol(protocol).Parameters)
    found = dict(_leaves(scenario, scenario["$defs"], ""))
    return found | dict(_leaves(parameters, parameters["$defs"], "consensus.parameters"))


def _leaves(node, definitions, key):
    if "$ref" in node:
        node = definitions[node["$ref"].rpartition("/")[2]]
    options = *node.get("anyOf", ()), *node.get("oneOf", ())
    if {"type": "string"} in options and {"type": "integer", "minimum": 0} in options:  # a replica's name
        return
    for option in [each for each in options if "$ref" in each] or options:  # a number may stand for a table's keys
        yield from _leaves(option, definitions, key)
    if isinstance(item := node.get("items"), dict) and "type" not in item:
        yield from _leaves(item, definitions, f"{key}.0")
    for name, child in node.get("properties", {}).items():
        yield from _leaves(child, definitions, f"{key}.{name}".lstrip("."))
    if "enum" in node or node.get("type") in ("integer", "number", "boolean"):
        yield key, node


def keys_of(scenario):
    """Return the declared keys, except those of arrays that are empty in `scenario`."""
    keys = declared_keys(scenario.consensus.protocol)
    return {key: node for key, node in keys.items() if ".0." not in key or value_of(scenario, key.rpartition(".0.")[0])}


def value_of(scenario, key):
    """Return the value of a dotted key, or None if it has none."""
    value = scenario
    for name in key.split("."):
        if isinstance(value, tuple):
            value = value[int(name)] if int(name) < len(value) else None
        else:
            value = value.get(name) if isinstance(value, dict) else getattr(value, name, None)
    return value


def other_values(node, present, factor=2):
    """Return values that the schema `node` allows, and that differ from `present`: numbers by about `factor`."""
    if "enum" in node:
        values = node["enum"]
    elif node["type"] == "boolean":
        values = [True, False]
    else:
        usable = isinstance(present, int | float) and 0 < present < float("inf")
        values = [present * factor, present / factor] if usable else [3 * factor, 0.3]
        if node["type"] == "integer":
            values = [max(1, round(value)) for value in values]
        least = node.get("minimum", node.get("exclusiveMinimum", -float("inf")))
        most = node.get("maximum", node.get("exclusiveMaximum", float("inf")))
        values = [value for value in values if least <= value <= most]
    return [value for value in values if value != present]


def draw_key(rng, scenario):
    options = {key: other_values(node, value_of(scenario, key)) for key, node in keys_of(scenario).items()}
    key = rng.choice([key for key, values in options.items() if values])
    return {key: rng.choice(options[key])}


def draw_protocol(rng, scenario):
    return {"consensus.protocol": rng.choice([name for name in BUILT_IN if name != scenario.consensus.protocol])}


def draw_fault(rng, scenario, kind=None, target="replica/1"):
    """Return a change that adds one fault, which begins and ends within the run."""
    kind = kind or rng.choice(list(FAULTS))
    window_s = [round(scenario.duration_s * rng.uniform(*shares), 3) for shares in ((0.1, 0.4), (0.5, 0.8))]
    fault = {"kind": kind, "target": target, "window_s": window_s}
    fault |= {key.name: 0.3 if key.values == "positive share" else 40 for key in FAULTS[kind].keys if key.needed}
    if kind == "byzantine":
        fault["behaviour"] = "silent"
    return {f"fault.{len(scenario.fault)}": fault}


def draw_change(rng, scenario):
    return rng.choice([draw_key, draw_key, draw_protocol, draw_fault])(rng, scenario)


class Tally(Counter):
    """Counts the cases of a law under "compared", "refused" or the reason of an exception."""

    def check(self):
        assert 2 * self["compared"] > self.total(), f"most cases were not compared: {dict(self)}"
