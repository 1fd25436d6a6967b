"""The length of a run whose scenario gives none: 20 blocks, or a minute if something depends on the time."""

from copy import replace
from math import isfinite
from typing import Final

from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.checks.timeline import needs_timeline
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.key_sources import with_derived
from quorbit.scenario.merge.origin import BLOCKS, DURATION, Origin
from quorbit.scenario.merge.paced_times import rounded
from quorbit.scenario.merge.run_length import default_limit_s, read_scenario_pace
from quorbit.scenario.mistakes import key_text
from quorbit.scenario.models import Scenario
from quorbit.scenario.quantities import MAX_TIME_S
from quorbit.scenario.unused.used_parts import UsedParts

ENOUGH_BLOCKS: Final = 20
"""This many blocks usually give a median within a few per cent."""
MINUTE_S: Final[float] = Scenario.model_fields["duration_s"].default
_DELAYS_PER_VIEW: Final = 3
"""A leader waits for this many message delays too, which may take far longer than its block interval."""


def with_default_length(scenario: Scenario) -> Scenario:
    """Return a copy that runs until `ENOUGH_BLOCKS` can be final."""
    if follows_time(scenario) or not scenario.expect.progress:
        return _with_length(scenario, timed_length_s(scenario))
    if paced_s := _paced_length_s(scenario):
        return _with_length(scenario, paced_s)
    return _with_length(scenario, default_limit_s(ENOUGH_BLOCKS, dict(scenario.consensus)), ENOUGH_BLOCKS)


def timed_length_s(scenario: Scenario) -> float:
    """Return the default length of a scenario that follows the time, within which its faults must lie."""
    return max(MINUTE_S, _paced_length_s(scenario))


def follows_time(scenario: Scenario) -> bool:
    """Return True if a run that counts blocks would be refused, or would end before events that repeat in time."""
    has_recurring_faults = any(each.recurs for each in scenario.active_faults)
    return has_recurring_faults or _has_handover_gaps(scenario) or needs_timeline(scenario)


def _has_handover_gaps(scenario: Scenario) -> bool:
    network = scenario.network
    takes_time = network.gsl_acquisition_s and isfinite(network.reconfiguration_interval_s)
    return bool(takes_time and UsedParts(scenario).linked_stations)


def _paced_length_s(scenario: Scenario) -> float:
    """Return the time that the blocks take if an interval paces them; else 0."""
    protocol, delta_ms = load_scenario_protocol(scenario), scenario.consensus.delta_ms
    pace = read_scenario_pace(scenario)
    if pace is None or not pace.interval_s:
        return 0.0
    votes_s = 0.0 if protocol.facts.forks else _DELAYS_PER_VIEW * delta_ms / 1e3  # miners and slots wait for none
    block_s = pace.interval_s + votes_s
    return float(rounded(min(MAX_TIME_S, (ENOUGH_BLOCKS + pace.finality_blocks) * block_s)))


def has_default_length(scenario: Scenario) -> bool:
    origin = scenario._origin
    chosen = origin.derived.get(key_text(DURATION)), origin.derived.get(key_text(BLOCKS))
    return origin.duration_blocks is None and chosen == (scenario.duration_s, scenario.duration_blocks)


def with_default_seconds(scenario: Scenario, duration_s: float = MINUTE_S) -> Scenario:
    """Return a scenario that runs for `duration_s` as if that were written, unless the user has given it a length."""
    if not has_default_length(scenario):
        return scenario
    copy = replace(scenario, duration_s=duration_s, duration_blocks=None)
    copy._origin = _without_length(scenario)
    return copy


def _with_length(scenario: Scenario, duration_s: float, blocks: int | None = None) -> Scenario:
    copy = with_derived(scenario, duration_s=duration_s, duration_blocks=blocks)
    lengths: dict[KeyPath, float] = {DURATION: duration_s} if blocks is None else {DURATION: duration_s, BLOCKS: blocks}
    copy._origin = _without_length(scenario).with_derived(lengths)
    return copy


def _without_length(scenario: Scenario) -> Origin:
    origin, lengths = scenario._origin, (key_text(DURATION), key_text(BLOCKS))
    return replace(origin, derived={key: value for key, value in origin.derived.items() if key not in lengths})
