"""Finds like metrics: one quantity for different host groups, clients, places, or shares of the replicas."""

import re
from typing import Final

from quorbit.scenario.labels import Label
from quorbit.study.metrics.labels import label_metric
from quorbit.study.metrics.metric import Metric

_FAMILIES: Final = {
    r"consensus\.by_committee\.[^.]+\.(.+)": r"consensus.\1",
    r"propagation\.(?:by_place\.[^.]+\.)?t\d+_ms\.(\w+)": r"propagation.pooled_ms.\1",
    r"running\.(?:by_client\.\d+|slowest_client)\.latency_ms\.(\w+)": r"consensus.transaction_latency_ms.\1",
    r"running\.(?:by_client\.\d+|slowest_client)\.(confirmation_ms\.\w+|final_share)": r"workload.\1",
}
"""For the keys of a part of a run, the key that names the same quantity for the whole run."""


def family_of(metric: Metric) -> str:
    """Return a key that like metrics have in common, and no other metric has."""
    if metric.is_own:
        return metric.key
    for pattern, whole in _FAMILIES.items():
        if found := re.fullmatch(pattern, metric.key):
            return found.expand(whole)
    return metric.key


def label_family(metric: Metric) -> Label:
    """Return the name and the unit that a metric shares with its likes, such as "Stale rate" in %."""
    return label_metric(family_of(metric), metric.label.unit)
