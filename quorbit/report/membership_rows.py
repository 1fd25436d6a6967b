"""Describes a run's epochs and followers for reports."""

from collections.abc import Iterator

from quorbit.measure.statistics import Summary
from quorbit.report.number_format import counted, megabytes, time_text
lazy from quorbit.measure.followers import FollowerMetrics
lazy from quorbit.measure.handovers import EpochMetrics
lazy from quorbit.result.model import Result


def membership_rows(result: Result) -> Iterator[tuple[str, str]]:
    """Yield (heading, text) report rows about a run's committee changes and its non-voting followers, if it has any."""
    if result.epochs is not None:
        yield "Handovers", _describe_handovers(result.epochs, result.committee_size, result.consensus.block_interval_ms)
    if result.followers is not None:
        yield "Followers", _describe_followers(result.followers)


def epoch_starts_s(result: Result) -> list[float]:
    """Return the start time in seconds of each epoch that a run reached. A run without epochs gives [0]."""
    if result.epochs is None:
        return [0.0]
    return [each.began_s for each in result.epochs.schedule if each.began_s is not None]


def _describe_handovers(epochs: EpochMetrics, voters: int, interval_ms: Summary | None) -> str:
    done = f"{epochs.handovers:,} of {len(epochs.schedule) - 1:,}"
    if epochs.pause_ms is None or epochs.handover_bytes is None:
        return done if len(epochs.schedule) > 1 else "none, because the run ends in its first epoch"
    pause = f"pause median {time_text(epochs.pause_ms.p50)}, max {time_text(epochs.pause_ms.max)}"
    longest = epochs.longest_pause_ms
    if longest is not None and interval_ms is not None and longest.max > max(epochs.pause_ms.max, 2 * interval_ms.p50):
        pause += f", and up to {time_text(longest.max)} without a commit in the lead time"
    each = f"{megabytes(epochs.handover_bytes.mean)} and {epochs.new_voters:.3g} of {voters} voters new on average"
    return f"{done}; {pause}; {each}"


def _describe_followers(followers: FollowerMetrics) -> str:
    parts = [f"{followers.count:,}"]
    if followers.finality_ms is not None:
        parts.append(f"finality median {time_text(followers.finality_ms.p50)}")
    if followers.finality_last_ms is not None:
        parts.append(f"at the last one {time_text(followers.finality_last_ms.p50)}")
    if followers.most_behind:
        parts.append(f"up to {counted(followers.most_behind, 'block')} behind at the end")
    return "; ".join(parts)
