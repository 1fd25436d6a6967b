"""Compares a run in real time with a simulation, whose network has the queues and shared uplinks that nodes lack."""

from contextlib import redirect_stdout
from copy import replace
from io import StringIO
from typing import Final

from quorbit.diagnosis.caveats import DIFFERS_FROM_SIMULATION, RunCaveat
from quorbit.diagnosis.compared_times import CONFIRMATION, DONE, MEDIANS, TRANSACTION_LATENCY
from quorbit.measure.result_structs import flat_numbers
from quorbit.result.build_result import build_result
from quorbit.result.model import Result
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario import Scenario
from quorbit.scenario.merge.default_network import with_queues
from quorbit.scenario.shared_parameters import waits_for_transactions
from quorbit.time_units import three_digits
from quorbit.virtual.reruns.first_blocks import block_metric_of, rerun_until
from quorbit.world.build import build_world

NOTABLE_DIFFERENCE: Final = 0.1
"""A time is reported if it differs from the simulated one by more than this share of that."""


def with_simulated_time(result: Result) -> Result:
    """Return the result of real-time nodes with a caveat, if a simulation's headline time differs notably.

    Raises `RefusedWriteError` or `SecondImportError` if the user's code allows no rerun.
    """
    application = result.scenario.application
    if result.partial or result.invalid or (application is not None and application.is_external):
        return result
    try:
        simulated = _simulate(with_queues(result.scenario))
    except Exception as error:  # whatever it is, it must not cost the user a finished run
        return _without_comparison(result, f"which failed with {type(error).__name__}")
    if simulated.partial:
        return _without_comparison(result, "which ran out of memory")
    caveat = find_difference(result, simulated)
    if caveat is None:
        return result
    return replace(result, warnings=[*result.warnings, caveat.warning], caveats=[*(result.caveats or ()), caveat])


def _simulate(scenario: Scenario) -> Result:
    world = build_world(scenario, to_run=False, warn=False)
    with redirect_stdout(StringIO()):  # the nodes have shown what a protocol prints
        machine, report = rerun_until(world, lambda machine: False)
    return build_result(machine.setup, machine.watch, machine.mempool, report)


def _without_comparison(result: Result, why: str) -> Result:
    warning = RunWarning(Kind.NOT_MEASURED, "cross-check", f"the run was not compared with its simulation, {why}")
    return replace(result, warnings=[*result.warnings, warning])


def find_difference(real: Result, simulated: Result) -> RunCaveat | None:
    """Compare the time that leads the answer of the `real` run. None if it is close, or if the run has none."""
    own, other = (dict(flat_numbers(each.to_dict())) for each in (real, simulated))
    metric = next((each for each in _list_headline_times(real.scenario) if each in own), None)
    if metric is None:
        return None
    own_ms, simulated_ms = own[metric], other.get(metric)
    name = "the time to finish" if metric == DONE else MEDIANS[metric]
    if simulated_ms is None:
        detail = f"{name} is {_format_ms(own_ms)} here, but nothing got that far in the simulation"
    elif abs(own_ms - simulated_ms) > NOTABLE_DIFFERENCE * simulated_ms:
        detail = f"{name} is {_format_ms(own_ms)} here, and {_format_ms(simulated_ms)} in the simulation"
    else:
        return None
    return RunCaveat(
        kind=DIFFERS_FROM_SIMULATION,
        summary="the run differs from its simulation",
        detail=detail,
        remedy="for a simulation's rules on nodes, use quorbit run --clock stepped on one machine",
    )


def _list_headline_times(scenario: Scenario) -> list[str]:
    """Return the keys of the times that an answer can begin with, in the order in which it prefers them."""
    has_waits = scenario.client or waits_for_transactions(scenario)
    waits = [CONFIRMATION, TRANSACTION_LATENCY] if has_waits else []
    return [DONE, *waits, block_metric_of(scenario)]


def _format_ms(time_ms: float) -> str:
    return f"{three_digits(time_ms)} ms"
