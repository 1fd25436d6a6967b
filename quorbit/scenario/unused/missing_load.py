"""Refuses to run keys that need transactions in a scenario that gives no load."""

from typing import Final

from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import ABSENT, Mistake
from quorbit.scenario.models import Scenario
from quorbit.scenario.unused import needs
from quorbit.scenario.unused.keys import keys_lacking
from quorbit.scenario.unused.used_parts import UsedParts

ADD_LOAD: Final = "add a load, such as workload.transactions_per_s = 1000"
BLOCKS_WERE_EMPTY: Final = f"The blocks were empty; {ADD_LOAD}."
_PROPOSE_EMPTY: Final = ("consensus", "parameters", "propose_empty")


def gives_no_load(scenario: Scenario) -> bool:
    """Return True if blocks are empty, and the user has not asked for that with a load of 0."""
    return scenario.workload.transactions_per_s is None and not UsedParts(scenario).load


def refuse_missing_load(scenario: Scenario) -> None:
    """Raise ScenarioError if a written key would act only on transactions. A stored scenario repeats its run."""
    if not gives_no_load(scenario):
        return
    paths = keys_lacking(scenario, needs.TRANSACTIONS)
    if scenario.consensus.parameters.get(_PROPOSE_EMPTY[-1]) is False and _PROPOSE_EMPTY in scenario._sources.written:
        paths.append(_PROPOSE_EMPTY)
    for number, fault in enumerate(scenario.fault):
        behaviour = BEHAVIOURS.get(fault.behaviour or "")
        if behaviour is not None and behaviour.needs_transactions and not fault.idle:
            paths.append(("fault", number, "behaviour"))
    for path in paths:
        if _is_new(scenario, path):  # one line mends them all
            raise scenario.error([Mistake(path, "needs transactions, and the scenario has none", ABSENT, ADD_LOAD)])


def _is_new(scenario: Scenario, path: KeyPath) -> bool:
    if not scenario._sources.is_stored:
        return True
    return any(path[: len(each)] == each[: len(path)] for each in scenario._sources.overrides)
