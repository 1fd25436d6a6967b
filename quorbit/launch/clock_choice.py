"""The choice of the clock by which a scenario runs on node processes."""

from copy import replace

from quorbit.launch.supported_on_nodes import in_real_time
from quorbit.scenario import Scenario
from quorbit.scenario.merge.key_sources import with_derived


def with_chosen_clock(scenario: Scenario, *, needs_real_time: bool = False) -> Scenario:
    """Return a scenario as nodes run it: with a value in `mqtt.clock`, and with the defaults of that clock.

    A written clock stays. Otherwise it is "stepped", unless the scenario has a time scale, or the caller
    `needs_real_time`, as for nodes that are served, started by hand or placed by Dask. Then it is "model".
    """
    mqtt = scenario.mqtt
    clock = mqtt.clock or ("model" if needs_real_time or mqtt.time_scale is not None else "stepped")
    chosen = with_derived(scenario, mqtt=replace(mqtt, clock=clock))
    return chosen if clock == "stepped" else in_real_time(chosen)
