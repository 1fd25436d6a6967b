"""What a study does if its scenario gives no length or no load."""

from collections.abc import Collection, Mapping

from quorbit.scenario import Scenario
from quorbit.scenario.merge.default_length import MINUTE_S, follows_time, has_default_length, with_default_seconds
from quorbit.scenario.unused.missing_load import ADD_LOAD, gives_no_load, refuse_missing_load
from quorbit.scenario.unused.used_parts import UsedParts
from quorbit.study.metrics.metric import Metric


def with_comparable_lengths(variants: Mapping[str, Scenario], metrics: Collection[Metric]) -> dict[str, Scenario]:
    """Give the variants without a length the same time, if one of them needs seconds or a metric is a total."""
    if any(map(follows_time, variants.values())) or any(each.is_total for each in metrics):
        timed = (each for each in variants.values() if has_default_length(each) and each.duration_blocks is None)
        longest_s = max([MINUTE_S, *(each.duration_s for each in timed)])
        return {name: with_default_seconds(each, longest_s) for name, each in variants.items()}
    return dict(variants)


def check_load(variants: Collection[Scenario], metrics: Collection[Metric]) -> None:
    """Raise ScenarioError or ValueError if a key or a named metric needs transactions that no variant has."""
    for scenario in variants:
        refuse_missing_load(scenario)
    if all(gives_no_load(each) and not UsedParts(each).transactions for each in variants):
        for metric in metrics:
            if metric.needs_transactions:
                raise ValueError(f"{metric.key}: needs transactions, and the scenario has none; {ADD_LOAD}")
