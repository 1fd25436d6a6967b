"""Puts the forecast of a run's cost into words, with the key that costs most and a cheaper way."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from quorbit.consensus.replica import AllToAll, Dag, Lockstep, Lottery
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.features import Feature
from quorbit.time_units import format_duration, three_digits
from quorbit.world.run_settings import scenario_pace

if TYPE_CHECKING:
    from quorbit.scenario import Scenario
    from quorbit.virtual.cost_meter import Cost
    from quorbit.world.run_settings import Setup

_COSTLY: Final = (Feature.QUEUED_LINKS, Feature.STORE_AND_FORWARD, Feature.SHREDS, Feature.GOSSIP, Feature.APPLICATION)
"""The features that multiply the time of a run, the most expensive first."""
_MANY_REPLICAS, _MANY_PROPOSERS = 30, 10
"""From these sizes on, a committee's messages cost more than a transport does."""
_SHORT_RUNS: Final = 10
_SHORT_RUN_BLOCKS: Final = 20


def costliest_key(setup: Setup, ruled_out: str | None) -> str:
    """Name the scenario key that costs most. `ruled_out` says what excluded a faster engine."""
    uses = {use.feature: use for use in setup.features.uses}
    if ruled_out is not None and (excluding := _excluding_key(setup, ruled_out)):
        return f"the faster engine is ruled out: {excluding}"
    for feature in _COSTLY:
        if feature in uses:
            return f"most of it is for {uses[feature]}"
    replicas = setup.committee.n
    if isinstance(setup.facts.shape, Dag) and replicas >= _MANY_PROPOSERS:
        return f"most of it is for {replicas:,} replicas (committee.count) that all propose blocks (consensus.protocol)"
    if replicas >= _MANY_REPLICAS:
        return f"most of it is for {replicas:,} replicas (committee.count)"
    if Feature.TRANSPORT in uses:
        return f"much of it is for {uses[Feature.TRANSPORT]}"
    return f"it is for the run's length of {format_duration(setup.scenario.duration_s)} (duration_s)"


def _excluding_key(setup: Setup, ruled_out: str) -> str | None:
    """Return `ruled_out` with its key; None if it has no key, or if the protocol gains nothing from that engine."""
    shape = setup.facts.shape
    if isinstance(shape, Lottery):
        from quorbit.virtual.batched_mining.engine import KEYS_OF_REASONS

        if ruled_out in KEYS_OF_REASONS:
            return f"{ruled_out} ({KEYS_OF_REASONS[ruled_out]})"
    # Protocols with a single phase or with relayed certificates forward certificates, and do not batch their votes.
    batches_votes = isinstance(shape, AllToAll) and shape.phases > 1 and not shape.relayed
    gains = batches_votes or isinstance(shape, Lockstep) or " mining " in ruled_out
    return ruled_out if gains and " not support " in ruled_out else None


def describe_cost(cost: Cost) -> str:
    """Return words such as "about 3 h and 2.1 GB"."""
    text = f"about {rough_duration(cost.wall_s)} and {gigabytes(cost.memory_bytes)}"
    if cost.memory_bytes <= cost.limit_bytes:
        return text
    return f"{text}, but will be stopped at the limit of {gigabytes(cost.limit_bytes)}"


def rough_duration(length_s: float) -> str:
    """Format a forecast in whole minutes, hours or days."""
    for unit_s, name in ((86_400, "days"), (3_600, "h")):
        if length_s >= 2 * unit_s:
            return f"{three_digits(round(length_s / unit_s))} {name}"
    return f"{max(1, round(length_s / 60))} min"


def gigabytes(size_bytes: float) -> str:
    return f"{float(f'{size_bytes / 1e9:.2g}'):,.10g} GB"


def short_runs(scenario: Scenario, block_s: float) -> list[str]:
    """Return the options of `quorbit sweep` for many short runs, if they are much cheaper and ask the same question.

    `block_s` is the virtual time from one block to the next.
    """
    pace = scenario_pace(scenario, load_scenario_protocol(scenario))
    blocks = max(_SHORT_RUN_BLOCKS, pace.least_blocks)
    length_s = float(f"{blocks * max(block_s, pace.interval_s):.1g}")
    timed = scenario.active_faults or scenario.consensus.epochs or any(client.trace for client in scenario.client)
    if timed or not 0 < _SHORT_RUNS * length_s < scenario.duration_s / 2:
        return []
    return ["--set", f"duration_s={length_s:g}", "--repeat", str(_SHORT_RUNS)]
