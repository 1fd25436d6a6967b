"""The protocol parameters that hold for all replicas, in whichever table they were written."""

from collections.abc import Mapping, Sequence
from typing import Any

from quorbit.scenario.models import Scenario
from quorbit.scenario.name_lookup import committee_key


def shared_parameters(scenario: Scenario) -> dict[str, Any]:
    """Return `consensus.parameters`, overridden by the values that every `[[committee]]` table sets alike."""
    return scenario.consensus.parameters | _in_every_table(scenario)


def has_own_parameters(scenario: Scenario) -> bool:
    """Return True if a `[[committee]]` table departs from the shared parameters."""
    shared = shared_parameters(scenario)
    return any(shared | (table.parameters or {}) != shared for table in scenario.committee)


def waits_for_transactions(scenario: Scenario) -> bool:
    """Return True if some leader proposes an empty block only as a heartbeat. Finality then includes idle time."""
    return not all(parameters.get("propose_empty", True) for parameters in parameters_by_group(scenario))


def parameters_by_group(scenario: Scenario) -> list[dict[str, Any]]:
    """Return the written parameters that apply to each host group."""
    return [scenario.consensus.parameters | (table.parameters or {}) for table in scenario.committee]


def keys_of_parameter(scenario: Scenario, name: str) -> list[str]:
    """Return the keys that must be set to change a shared parameter."""
    if name in _in_every_table(scenario):
        return [f"{committee_key(scenario, number)}.parameters.{name}" for number in range(len(scenario.committee))]
    return [f"consensus.parameters.{name}"]


def _in_every_table(scenario: Scenario) -> dict[str, Any]:
    return common_values([table.parameters or {} for table in scenario.committee])


def common_values(tables: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    first, *others = tables or [{}]
    return {name: value for name, value in first.items() if all((name, value) in own.items() for own in others)}
