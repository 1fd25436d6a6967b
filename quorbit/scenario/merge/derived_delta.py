"""Gives a loaded scenario the Δ that its network needs, with the times that loading has computed from the usual one."""

from copy import replace
from typing import Any

from quorbit.consensus.replica import Replica
from quorbit.scenario.checks.protocol import DEFAULT_DELTA_MS, load_scenario_protocol, try_read_pace
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.default_length import has_default_length, with_default_length
from quorbit.scenario.merge.key_sources import is_default, is_derived, with_derived
from quorbit.scenario.merge.origin import DELTA, DURATION, TIMEOUT
from quorbit.scenario.merge.paced_times import paced_timeout_ms
from quorbit.scenario.merge.run_length import convert_duration
from quorbit.scenario.models import Scenario
from quorbit.scenario.shared_parameters import shared_parameters


def with_derived_delta(scenario: Scenario, protocol: type[Replica], delta_ms: float) -> Scenario:
    """Return a copy with the times that a written `delta_ms` would give, and the record that Quorbit chose them.

    Raises ScenarioError if its blocks then take longer than a run may last.
    """
    keys = {"protocol": scenario.consensus.protocol, "parameters": shared_parameters(scenario), "delta_ms": delta_ms}
    times: dict[KeyPath, Any] = {DELTA: delta_ms}
    timeout_ms, pace = scenario.consensus.timeout_ms, try_read_pace(keys, protocol)
    if pace is not None and is_derived(scenario, TIMEOUT):
        timeout_ms = times[TIMEOUT] = paced_timeout_ms(keys, protocol, pace) or timeout_ms
    changes: dict[str, object] = {
        "consensus": replace(scenario.consensus, **{str(path[-1]): value for path, value in times.items()})
    }
    has_no_length = has_default_length(scenario)
    if not has_no_length and is_derived(scenario, DURATION):
        changes["duration_s"] = times[DURATION] = _duration_s(scenario, protocol, keys | {"timeout_ms": timeout_ms})
    copy = with_derived(scenario, times, **changes)
    return with_default_length(copy) if has_no_length else copy


def _duration_s(scenario: Scenario, protocol: type[Replica], consensus: dict[str, Any]) -> float:
    """Convert the scenario's number of blocks again, with the keys in `consensus`."""
    origin = scenario._origin
    tables: dict[str, Any] = {"consensus": consensus, "duration_blocks": origin.duration_blocks}
    if origin.duration_limit_s is not None:
        tables["duration_s"] = origin.duration_limit_s
    if mistakes := list(convert_duration(tables, protocol)):
        raise scenario.error(mistakes)
    return float(tables.get("duration_s", scenario.duration_s))


def derives_delta(scenario: Scenario) -> bool:
    """Return True if a run has yet to fit Δ to the routes and blocks. With store and forward, contacts give it."""
    return is_default(scenario, DELTA) and not scenario.network.store_and_forward


def lengthened_delta_ms(scenario: Scenario) -> float | None:
    """Return the Δ of a run's scenario, if routes or blocks have made it longer than the usual one."""
    delta_ms = scenario.consensus.delta_ms
    is_longer = delta_ms > DEFAULT_DELTA_MS and not scenario.network.store_and_forward
    return delta_ms if is_longer and is_derived(scenario, DELTA) else None


def with_open_delta(scenario: Scenario) -> Scenario:
    """Return the scenario of an earlier run so that its Δ is derived anew, as another load or placement needs."""
    if lengthened_delta_ms(scenario) is None:
        return scenario
    usual = with_derived_delta(scenario, load_scenario_protocol(scenario), DEFAULT_DELTA_MS)
    usual.consensus.model_fields_set.discard("delta_ms")
    return usual


def describe_longer_delta(values: str) -> str:
    """Return the sentence with which the answer of a run or a study names a lengthened Δ."""
    return f"Slow routes or large blocks raised Δ (consensus.delta_ms): it is {values}."
