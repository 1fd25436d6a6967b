"""The times by which a rerun is compared with its run, and the words for them."""

from typing import Final

from quorbit.time_units import format_duration

NOTABLE_RATIO: Final = 1.25
"""A rerun counts as different if it changes a time by more than this factor, either way."""
FINALITY: Final = "running.finality_ms.p50"
CONFIRMATION: Final = "running.confirmation_ms.p50"
TRANSACTION_LATENCY: Final = "running.transaction_latency_ms.p50"
PROPAGATION_TO_50: Final = "propagation.t50_ms.p50"
PROPAGATION_TO_90: Final = "propagation.t90_ms.p50"
DONE: Final = "outcome.done_ms"
MEDIANS: Final = {
    FINALITY: "median finality",
    CONFIRMATION: "median confirmation time",
    TRANSACTION_LATENCY: "median transaction latency",
    PROPAGATION_TO_50: "median propagation time to 50 % of the replicas",
    PROPAGATION_TO_90: "median propagation time to 90 % of the replicas",
}


def describe_prospect(metric: str, estimate_ms: float) -> str:
    return f"{MEDIANS.get(metric, metric)} would be about {_rounded(estimate_ms)}"


def is_notable(ratio: float) -> bool:
    return not 1 / NOTABLE_RATIO <= ratio <= NOTABLE_RATIO


def format_factor(ratio: float) -> str:
    """Format a ratio with two digits, which is all that a few blocks support."""
    return f"{float(f'{ratio:.2g}'):g}"


def _rounded(time_ms: float) -> str:
    """Format a time with two digits."""
    rounded_ms = float(f"{time_ms:.2g}")
    return f"{rounded_ms:g} ms" if rounded_ms < 1000 else format_duration(rounded_ms / 1e3)
