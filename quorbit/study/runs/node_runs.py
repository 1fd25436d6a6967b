"""Makes one run of a study on node processes."""

import os
from collections.abc import Callable
from copy import replace
from typing import Final

from quorbit.diagnosis.caveats import RunCaveat
from quorbit.launch import LaunchError
from quorbit.launch.access import broker_named
from quorbit.launch.brokers import Broker
from quorbit.launch.launcher import Options, simulate_on_nodes
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.launch.time_scale import scale_after_late_run, was_late
from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.node.handler_timeout import patience_s
from quorbit.result.model import Result
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.mistakes import Mistake
from quorbit.study.runs.row import LATE, at_time_scale
from quorbit.virtual.event_loop import Progress
from quorbit.world.build import World

_MOST_REPEATS: Final = 2
_LEAST_SLOWDOWN: Final = 2
"""Factor by which a repeated run is slower at least. Lateness scatters too much for a smaller step to help."""


def find_broker(scenario: Scenario) -> Broker | BrokerAddress:
    """Return the broker of a scenario's nodes. Raises ScenarioError if this machine cannot use it."""
    try:
        return broker_named(scenario.mqtt.broker, os.environ)
    except (ValueError, OSError) as error:
        raise scenario.error([Mistake(("mqtt", "broker"), str(error))]) from None


def run_on_nodes(world: World, progress: Callable[[Progress], None] | None = None) -> Result:
    """Run `world.scenario` on nodes, under the clock that it names. A run that stays late has a caveat.

    Raises LaunchError if a node or the broker fails, KeyboardInterrupt after Ctrl-C, or what `simulate` raises.
    """
    try:
        options = Options(broker=find_broker(world.scenario), tell=lambda sentence: None, restarts_killed_nodes=False)
    except ScenarioError as error:  # the cause is this machine, and not the scenario
        raise LaunchError(str(error)) from None
    clock = world.scenario.mqtt.clock
    if clock == "stepped":
        return _finished(simulate_stepped(world, options, progress=progress, patience_s=patience_s(os.environ)))
    result = _finished(simulate_on_nodes(world.scenario, world, options))
    # Under the wall clock, a slower run would have other times, and one that is repeated until it is timely the best.
    for _ in range(_MOST_REPEATS if clock == "model" else 0):
        if not was_late(result):
            break
        slower = at_time_scale(world.scenario, _slower_scale(result))
        try:
            result = _finished(simulate_on_nodes(slower, replace(world, scenario=slower), options))
        except LaunchError, ScenarioError:  # such as the limit on time; the late run is better than none
            break
    if was_late(result):
        return _with_lateness(result)
    if result.invalid is not None:  # no time scale mends that
        raise world.scenario.error([Mistake(("mqtt", "clock"), result.invalid, clock)])
    return result


def _finished(result: Result) -> Result:
    if result.engine.failure is not None:
        raise LaunchError(result.engine.failure)
    if result.partial and not result.engine.out_of_memory:
        raise KeyboardInterrupt
    return result


def _slower_scale(late: Result) -> float:
    scale, lateness_ms = late.engine.time_scale, late.engine.lateness_ms
    assert scale is not None and lateness_ms is not None, "only a run in real time is late"  # noqa: PT018
    return scale_after_late_run(scale, lateness_ms.p99, late.scenario.mqtt.lateness_budget_ms, _LEAST_SLOWDOWN * scale)


def _with_lateness(result: Result) -> Result:
    """Keep a late run with a caveat. To leave it out would favour the variants that ask least of the machine."""
    remedy = "raise mqtt.time_scale, or use an idle machine"
    caveat = RunCaveat(kind=LATE, summary="includes runs with late messages", detail="", remedy=remedy)
    return replace(result, caveats=[*(result.caveats or ()), caveat])
