"""Chooses a study's metrics if the user names none."""

from collections.abc import Collection
from enum import Enum, auto
from typing import Final

from quorbit.diagnosis.compared_times import DONE
from quorbit.scenario import Scenario
from quorbit.scenario.checks.protocol import clock_sets_finality, is_chainless, reverts

PROPAGATION: Final = "propagation.pooled_ms.p50"
FINALITY: Final = "consensus.finality_ms.p50"
RUNNING_FINALITY: Final = "running.finality_ms.p50"
PREDICTED_STALE: Final = "consensus.stale_rate.predicted"
COUNTED_STALE: Final = "consensus.stale_rate.value"
PAUSE: Final = "consensus.longest_pause_ms"
STALL: Final = "stalls.longest_ms"
WRONG_VOTES: Final = "consensus.heads.wrong_vote_share"


class Question(Enum):
    RANKING = auto()
    """Which variant is best?"""
    HEADLINE = auto()
    """On what does the first figure of a run depend?"""
    NETWORK = auto()
    """What does another network change?"""


def choose_metrics(scenarios: Collection[Scenario], question: Question = Question.RANKING) -> tuple[str, ...]:
    """Return the metrics that answer `question`, the deciding one first. This may import the protocols."""
    if all(is_chainless(scenario.consensus.protocol) for scenario in scenarios):
        return (DONE,)
    first = next(iter(scenarios))
    mined = all(reverts(scenario.consensus.protocol) for scenario in scenarios)
    has_slots = any(map(clock_sets_finality, scenarios))
    if question is Question.NETWORK and mined:
        is_predicted = any(table.name for table in first.committee) and not first.active_faults
        return (PROPAGATION, PREDICTED_STALE if is_predicted else COUNTED_STALE, FINALITY)
    if question is Question.NETWORK and has_slots:
        return (PROPAGATION, COUNTED_STALE, WRONG_VOTES, RUNNING_FINALITY)
    if question is Question.NETWORK:
        return (FINALITY, PROPAGATION, COUNTED_STALE)
    if question is Question.HEADLINE and first.client:
        return (_wait_of_clients(first, warms_up=has_slots),)
    has_faults = any(not fault.of_dish for scenario in scenarios for fault in scenario.fault)
    if mined and not has_faults and all(scenario.real_chain for scenario in scenarios):
        return (_predicted_stale_rate(scenarios),)  # a real chain's stale blocks are too rare to count
    return (metric_of_runs(mined=mined, warms_up=has_slots),)


def metric_of_runs(*, mined: bool, warms_up: bool, chainless: bool = False) -> str:
    """Return the metric that ranks runs of which only this is known, such as stored ones."""
    if chainless:
        return DONE
    if mined:
        return COUNTED_STALE
    return RUNNING_FINALITY if warms_up else FINALITY


def _wait_of_clients(scenario: Scenario, *, warms_up: bool) -> str:
    replies = scenario.consensus.epochs or scenario.network.store_and_forward
    confirmed = replies or any(station.customer for station in scenario.ground_station)
    if warms_up:
        return "running.confirmation_ms.p50" if confirmed else "running.transaction_latency_ms.p50"
    return "workload.confirmation_ms.p50" if confirmed else "consensus.transaction_latency_ms.p50"


def _predicted_stale_rate(scenarios: Collection[Scenario]) -> str:
    """Return the stale rate of the table that the user has added to every scenario, or else that of all miners."""
    first, *others = map(_added_miners, scenarios)
    is_added = first and all(first == other for other in others)
    return f"consensus.by_committee.{first}.stale_rate.predicted" if is_added else PREDICTED_STALE


def _added_miners(scenario: Scenario) -> str:
    """Return the name or number of the last table that mines, or "" if that is the first."""
    number = max(number for number, table in enumerate(scenario.committee) if any(table.weights))
    return scenario.committee[number].name or str(number) if number else ""
