"""The notes of a comparison with `--worlds`: what it assumes."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from typing import Final

from quorbit.scenario import Scenario
from quorbit.study.design import join_words
from quorbit.study.findings import Caveat
from quorbit.study.worlds.host_moves import gateways_of, has_laser_rate, has_rates_per_message
from quorbit.study.worlds.orbit_study import stands_still

MOVE, STILL = "move", "still"
"""The kinds of the caveats that say how the hosts were moved, and that the satellites stood still."""
STILL_BIAS: Final = 0.05
"""Still satellites acquire no lasers, which lowered the presets' propagation by 4 to 5 % on the filed model."""


def note_move(scenario: Scenario, share: float | None) -> Iterator[Caveat]:
    """Yield what the comparison assumes."""
    text = "Each repetition draws the satellites" + ("." if share is None else ", and which hosts move.")
    if scenario.network.limits_hosts:
        text += " Hosts keep their stakes, uplinks, processors and parameters."
    elif has_rates_per_message(scenario):
        rate = "the rate of network.isl_rate_gbps" if has_laser_rate(scenario) else "the fibre's rate"
        text += f" Hosts keep their stakes, processors and parameters, and lasers get {rate}."
    else:
        text += " Hosts keep their stakes, processors and parameters, but without a transport only links have rates."
    if gateways := gateways_of(scenario, share):
        text += f" Gateways in {join_words([each.city_name for each in gateways])} join the satellites to the fibre."
    yield Caveat(MOVE, [], "", text, marked=False)
    if stands_still(scenario) or scenario.network.reconfiguration_interval_s == inf:
        text = (
            "Satellites stand still during a run, so there are no handovers. That makes the filed model up to"
            f" {100 * STILL_BIAS:g} % too fast; --set network.update_interval_s=1 lets them move."
        )
        yield Caveat(STILL, [], "", text, marked=False)
    if scenario.real_chain is not None and (text := scenario.real_chain.validation_for(scenario.consensus.protocol)):
        yield Caveat("model", [], "", text, marked=False)
