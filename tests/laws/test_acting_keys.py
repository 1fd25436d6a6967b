"""Every declared key acts in some scenario, where it is not reported as unused, unless it only describes a run.

The scenarios are in `key_trials`. A refusal is no effect: both scenarios of a trial must run.
"""

import sys
from copy import replace

import msgspec
import pytest
import tomli_w

from quorbit.node.protocol_registry import BUILT_IN, load_protocol
from quorbit.scenario.reference import scenario_schema
from quorbit.scenario.unused.keys import unused_keys
from tests.ideal import make_scenario
from tests.laws.harness import Case
from tests.laws.key_trials import faults, network, places, processes, protocols, replicas, unlike_tables
from tests.laws.key_trials.scenarios import FILES, LAB
from tests.laws.key_trials.trial import trials, written

pytestmark = pytest.mark.validate

TRIALS = [trial for topic in (replicas, protocols, places, network, faults, processes) for trial in topic.TRIALS]
DESCRIPTIONS = {
    "it is printed with the result": trials(LAB, {"title": "Other", "question": "How fast?", "expectation": "Fast."}),
    "it tells the answer and its caveats which chain the run stands for": trials(
        LAB,
        {"real_chain.name": "Other", "real_chain.nodes": 1000, "real_chain.validation": "Nothing was fitted."},
        given={"real_chain": {"name": "Own", "nodes": 100}},
    ),
    "it records where values came from, which only a later change asks": trials(
        LAB,
        {"real_chain.preset": "cardano"},
        given={"real_chain": {"name": "Own", "nodes": 100}},
    ),
    "it names the format of a stored scenario": trials(LAB, {"schema": "quorbit/scenario/3"}),
    "it is a stored scenario's record, which only a later change asks": trials(
        LAB, {"origin": {"derived": {}}, "input": {"tables": {}}}, given={"schema": "quorbit/scenario/3"}
    ),
    "it records which program ran": trials(
        replicas.EXTERNAL, {"consensus.command_files": ["*.py"], "consensus.command_hash": "0" * 16}
    ),
}
"""The keys that need not act, by their reasons. Their trials must change nothing."""
DESCRIBING = [trial for group in DESCRIPTIONS.values() for trial in group]


def keys_in(node, definitions, key=""):
    """Return the dotted keys of the tables in a JSON schema, whatever the types of their values."""
    if "$ref" in node:
        node = definitions[node["$ref"].rpartition("/")[2]]
    found = set()
    for option in (*node.get("anyOf", ()), *node.get("oneOf", ()), node.get("items")):
        if isinstance(option, dict):
            found |= keys_in(option, definitions, key)
    for name, child in node.get("properties", {}).items():
        inner = f"{key}.{name}".lstrip(".")
        found |= keys_in(child, definitions, inner) or {inner}
    return found


def all_keys():
    schemas = {"": scenario_schema()} | {name: msgspec.json.schema(load_protocol(name).Parameters) for name in BUILT_IN}
    keys = {key for name, schema in schemas.items() for key in keys_in(schema, schema["$defs"], name)}
    return keys - {"consensus.parameters"}  # the protocols declare the keys of this table


class Runner:
    """Runs trials in a folder with their files. Trials that start from the same scenario share its run."""

    def __init__(self, folder):
        self.folder, self._baselines = folder, {}
        for name, text in FILES.items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_text(text + "\n")

    def _run(self, tables, observe):
        try:
            scenario = make_scenario(tables, folder=self.folder)
            return observe(scenario), unused_keys(scenario)
        finally:
            sys.modules.pop("trial_application", None)  # two folders have a module of this name

    def compare(self, trial):
        """Return whether the key acts, and the reasons for which either scenario reports it as unused."""
        name = repr(trial.tables), trial.observe
        if name not in self._baselines:
            self._baselines[name] = self._run(trial.tables, trial.observe)
        before, unused_before = self._baselines[name]
        after, unused_after = self._run(written(trial.tables, trial.change), trial.observe)
        reasons = [
            why
            for path, why in (unused_before | unused_after).items()
            if any(f"{key}.".startswith(".".join(map(str, path)) + ".") for key in trial.change)
        ]
        return before != after, reasons

    def reproduction(self, trial):
        """Save the scenario, and return its text with the two commands."""
        file, text = self.folder / f"{trial.key}.toml", tomli_w.dumps(trial.tables)
        file.write_text(text)
        return f"{text}\n{Case(str(file))}\n{Case(str(file), trial.change)}"

    def check_acts(self, trial):
        acts, reasons = self.compare(trial)
        assert acts, f"{trial.key} does not change {trial.observe.__name__}():\n{self.reproduction(trial)}"
        assert not reasons, f"{trial.key} acts, but is said to have no effect {reasons[0]}:\n{self.reproduction(trial)}"


@pytest.fixture(scope="module")
def runner(tmp_path_factory):
    return Runner(tmp_path_factory.mktemp("key_trials"))


def test_every_declared_key_has_a_trial():
    declared, tried = all_keys(), {trial.key for trial in (*TRIALS, *DESCRIBING)}
    assert not declared - tried, (
        f"no scenario shows that these keys act: {sorted(declared - tried)}. Add trials(SCENARIO, {{KEY: VALUE}}) to a"
        " module of tests/laws/key_trials, or, for a key that only describes a run, to DESCRIPTIONS with the reason"
    )
    assert not tried - declared, "these keys are not declared: remove their trials"


@pytest.mark.parametrize("trial", TRIALS, ids=lambda trial: trial.key)
def test_a_key_acts_and_is_not_reported(trial, runner):
    runner.check_acts(trial)


@pytest.mark.parametrize(
    ("array", "trial"),
    [
        pytest.param(array, trial, id=f"{array}-{trial.key}")
        for array, group in unlike_tables.BY_ARRAY.items()
        for trial in group
    ],
)
def test_a_key_that_acts_through_one_of_unlike_tables_is_not_reported(array, trial, runner):
    runner.check_acts(trial)
    runner.check_acts(replace(trial, tables=trial.tables | {array: trial.tables[array][::-1]}))


@pytest.mark.parametrize("trial", DESCRIBING, ids=lambda trial: trial.key)
def test_a_description_changes_nothing(trial, runner):
    acts, _ = runner.compare(trial)
    assert not acts, f"{trial.key} does more than describe a run:\n{runner.reproduction(trial)}"


@pytest.mark.parametrize(
    "trial", list({each.observe: each for each in TRIALS}.values()), ids=lambda trial: trial.observe.__name__
)
def test_an_observation_is_repeatable(trial, runner):
    """Otherwise every key would seem to act."""
    acts, _ = runner.compare(replace(trial, change={"title": "Other"}))
    assert not acts
