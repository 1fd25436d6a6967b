"""Aborts a single-replica run that would produce too many blocks. With no network delay, nothing limits its
block rate."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from quorbit.bounds.contact_timeouts import INTERVALS
from quorbit.measure.block_ledger import Ledger
from quorbit.network.arrays import SECOND_NS
from quorbit.scenario.mistakes import ABSENT, Mistake
from quorbit.time_units import format_duration, three_digits
from quorbit.world.resource_estimate import LIMITS_VARIABLE
from quorbit.world.run_settings import Setup

MAX_BLOCKS: Final = 100_000
"""Maximum number of blocks in a run with one replica. Simulating them takes about a minute."""
MIN_BLOCKS_TO_EXTRAPOLATE: Final = 1_000
"""Number of blocks after which the total is extrapolated from the rate so far."""


def check_pace(setup: Setup, ledger: Ledger, environment: Mapping[str, str] = os.environ) -> None:
    """Raise `ScenarioError` if a run with one replica would make more than `MAX_BLOCKS` blocks at its rate so far.

    The check is skipped if the scenario sets a block interval, or if an environment variable switches resource limits
    off.
    """
    if (
        setup.committee.n > 1
        or len(ledger.blocks) < MIN_BLOCKS_TO_EXTRAPOLATE
        or environment.get(LIMITS_VARIABLE) == "off"
    ):
        return
    if any(setup.scenario.consensus.parameters.get(key) for key in INTERVALS):
        return
    scenario, duration_ns = setup.scenario, setup.config.duration_ns
    blocks = duration_ns * len(ledger.blocks) / max(1, int(ledger.proposed_ns.max()))
    if blocks <= MAX_BLOCKS:
        return
    interval = next((f", or set consensus.parameters.{key}" for key in INTERVALS if _has_parameter(setup, key)), "")
    text = (
        f"a single replica has no network delay, and would make {three_digits(blocks)} blocks in "
        f"{format_duration(duration_ns / SECOND_NS)}; use 4 or more replicas{interval}; "
        f"{LIMITS_VARIABLE}=off lifts this limit"
    )
    count = scenario.committee[0].count
    path = ("committee", 0) if count is None else ("committee", 0, "count")
    raise scenario.error([Mistake(path, text, ABSENT if count is None else count)])


def _has_parameter(setup: Setup, parameter: str) -> bool:
    return parameter in setup.protocol.Parameters.__struct_fields__
