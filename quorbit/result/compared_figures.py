"""The figures by which a run is compared with a rerun, and the smallest difference that counts in each.

Any change of safety or progress counts. A figure of the whole run, such as median finality, must change by
`SMALL_RATIO`, and a tail or a part of the run by `NOTABLE_RATIO`. Counts must also exceed their sampling error.
"""

from collections.abc import Iterator
from math import sqrt
from typing import Final, Literal, NamedTuple

from quorbit.diagnosis.compared_times import NOTABLE_RATIO
from quorbit.measure.client_latency import ClientMetrics
from quorbit.measure.stalls import total_ns
from quorbit.measure.statistics import MS, Rate, Summary
from quorbit.result.outcome import UNDECIDED, UNSAFE
from quorbit.result.run_stalls import stalls_of
lazy from quorbit.result.model import Result

SMALL_RATIO: Final = 1.05
"""The smallest change that counts in a figure of the whole run. Tails and parts of a run vary more."""
FEWEST_EVENTS: Final = 1.5
"""A count must change by more than this, so that one extra stale block, timeout or vote is ignored."""
SAFE, STARTED, GOES_ON, PASSES_CHECKS = "safe", "started", "goes_on", "passes_checks"
LONGEST_PAUSE, STALLED, TIMEOUTS = "consensus.longest_pause_ms", "stalled_ms", "consensus.view_changes"
THROUGHPUT: Final = "running.transactions_per_s"
_PERCENTILES: Final = {"p50": "median", "p90": "the 90th percentile of", "p99": "the 99th percentile of"}


class Figure(NamedTuple):
    key: str
    name: str
    value: float
    unit: Literal["ms", "tx/s", "share", "count", "flag"]
    ratio: float = NOTABLE_RATIO
    """The smallest factor by which a change counts."""
    noise: float = 0.0
    """A change counts only if it exceeds this difference, which any small shift of the events may cause."""
    higher_is_better: bool = False
    is_minor: bool = False
    """True if the figure is worth giving only when no other has changed."""


def list_figures(result: Result) -> list[Figure]:
    """Return the figures that a run has, the most important first. Those of an unsafe run mean nothing."""
    is_safe = result.outcome.kind != UNSAFE
    if not is_safe:
        return [_flag(SAFE, is_safe)]
    parts = (_progress, _main_figures, _tails, _clients, _host_groups, _minor_figures)
    return [_flag(SAFE, is_safe), *(*part(result) for part in parts)]


def _flag(key: str, value: bool) -> Figure:
    return Figure(key, "", float(value), "flag", higher_is_better=True)


def _progress(result: Result) -> Iterator[Figure]:
    if result.outcome.kind != UNDECIDED:
        yield _flag(GOES_ON, not result.outcome.is_interrupted)
    yield _flag(STARTED, result.running.finality_ms is not None)
    yield _flag(PASSES_CHECKS, result.safety.first_violation is None)


def _time(key: str, name: str, times: Summary | None, of: str = "p50", ratio: float = SMALL_RATIO) -> Iterator[Figure]:
    if times is not None:
        yield Figure(f"{key}.{of}", name, getattr(times, of), "ms", ratio)


def _count(key: str, name: str, count: int) -> Figure:
    return Figure(key, name, count, "count", noise=FEWEST_EVENTS)


def _rate(key: str, name: str, rate: Rate | None, ratio: float = NOTABLE_RATIO) -> Iterator[Figure]:
    if rate is not None and rate.value is not None:
        yield Figure(f"{key}.value", name, rate.value, "share", ratio, max(FEWEST_EVENTS, sqrt(rate.count)) / rate.of)


def _main_figures(result: Result) -> Iterator[Figure]:
    consensus, running = result.consensus, result.running
    stale = list(_rate("consensus.stale_rate", "the stale rate", consensus.stale_rate, SMALL_RATIO))
    latency = list(
        _time("running.transaction_latency_ms", "median transaction latency", running.transaction_latency_ms)
    )
    if consensus.reversed_blocks is not None:
        yield _count("consensus.reversed_blocks", "the number of reversed blocks", consensus.reversed_blocks)
    if consensus.reversals is not None:  # the time to finality is then random, and follows the block interval
        yield from (*stale, *_pace(result), *_propagation(result), *(latency if result.scenario.client else ()))
        return
    finality = list(_time("running.finality_ms", "median finality", running.finality_ms))
    yield from [*latency, *finality] if result.scenario.client else finality
    yield from (*_pace(result), *(() if result.scenario.client else latency), *stale)
    if consensus.heads is not None:
        yield from _propagation(result)


def _pace(result: Result) -> Iterator[Figure]:
    consensus, per_s = result.consensus, result.running.transactions_per_s
    if per_s is not None and result.scenario.workload.block_bytes is None:  # full blocks only repeat the interval
        noise = max(FEWEST_EVENTS, sqrt(per_s * result.counted_s)) / result.counted_s
        yield Figure(THROUGHPUT, "throughput", per_s, "tx/s", SMALL_RATIO, noise, True)
    if consensus.round_interval_ms is not None:
        yield from _time("consensus.round_interval_ms", "the mean round interval", consensus.round_interval_ms, "mean")
    else:
        yield from _time("consensus.block_interval_ms", "the mean block interval", consensus.block_interval_ms, "mean")


def _propagation(result: Result) -> Iterator[Figure]:
    """Yield the mean delay, from which a stale rate follows even if stale blocks are too rare to count."""
    if (mean_ms := result.propagation.mean_weighted_ms) is not None:
        name = "the mean propagation time"
        yield Figure("propagation.mean_weighted_ms", name, mean_ms, "ms", SMALL_RATIO, is_minor=True)


def _tails(result: Result) -> Iterator[Figure]:
    name, latency_ms = "the 99th percentile of transaction latency", result.running.transaction_latency_ms
    tail = list(_time("running.transaction_latency_ms", name, latency_ms, "p99", NOTABLE_RATIO))
    if result.scenario.client:
        yield from (*tail, *_longest_pause(result))
    elif result.consensus.reversals is None:
        yield from (*_longest_pause(result), *tail)


def _longest_pause(result: Result) -> Iterator[Figure]:
    consensus = result.consensus
    if consensus.reversals is None and consensus.longest_pause_ms is not None:
        yield Figure(LONGEST_PAUSE, "the longest pause between commits", consensus.longest_pause_ms, "ms")


def _clients(result: Result) -> Iterator[Figure]:
    for number, client in (result.running.by_client or {}).items():
        yield from _client(f"running.by_client.{number}", client)


def _client(key: str, client: ClientMetrics) -> Iterator[Figure]:
    who = f"client {client.client} at {client.at}"
    if client.final_share is not None:
        name, noise = f"the share of final transactions of {who}", FEWEST_EVENTS / client.submitted
        yield Figure(f"{key}.final_share", name, client.final_share, "share", SMALL_RATIO, noise, True)
    if (times := client.latency_ms) is not None:
        for of, which in _PERCENTILES.items():
            name, noise = f"{which} latency for {who}", 2 * times.p50 / sqrt(times.count)
            yield Figure(f"{key}.latency_ms.{of}", name, getattr(times, of), "ms", noise=noise)


def _host_groups(result: Result) -> Iterator[Figure]:
    for name, share in (result.consensus.by_committee or {}).items():
        key, whose = f"consensus.by_committee.{name}", f'of host group "{name}"'
        if len(result.scenario.committee) > 1:
            yield from _rate(f"{key}.stale_rate", f"the stale rate {whose}", share.stale_rate)
        yield from _rate(f"{key}.missed_signatures", f"the share of missed signatures {whose}", share.missed_signatures)
        if share.heads is not None and (wrong := share.heads.wrong_vote_share) is not None:
            noise = FEWEST_EVENTS / max(1, result.consensus.stale_rate.of)  # the votes of a slot are wrong together
            yield Figure(
                f"{key}.heads.wrong_vote_share", f"the share of wrong votes {whose}", wrong, "share", noise=noise
            )
    if result.followers is not None:
        name = "median finality at the followers"
        yield from _time("followers.finality_ms", name, result.followers.finality_ms, ratio=NOTABLE_RATIO)
        if (behind := result.followers.most_behind) is not None:
            yield _count("followers.most_behind", "the number of blocks that the last follower lacks", behind)


def _minor_figures(result: Result) -> Iterator[Figure]:
    consensus, stalls = result.consensus, stalls_of(result)
    figures = [
        Figure(STALLED, "the length of all stalls", total_ns(stalls.periods) / MS, "ms"),
        _count(TIMEOUTS, "the number of views that time out", consensus.view_changes),
    ]
    if consensus.reversals is None:
        name = "the 99th percentile of the time until all replicas commit"
        figures += _time("consensus.finality_last_ms", name, consensus.finality_last_ms, "p99", NOTABLE_RATIO)
    return (each._replace(is_minor=True) for each in figures)
