"""The sentences and table rows on a chain whose head may change while its commits last."""

from collections.abc import Iterator
from typing import Final

from quorbit.measure.head_results import HeadMetrics
from quorbit.measure.statistics import Rate
from quorbit.report.answer.chain_sentences import MOST_TABLES
from quorbit.report.number_format import counted, format_percent, time_text
lazy from quorbit.result.model import Result

SPLIT_DEPTH: Final = 3
"""A rival branch of this many blocks at the end of a run is a split. Shorter ones come from a late block."""
LATE_SHARE: Final = 0.75
"""A block is published late after this share of the time until the votes."""
NOTABLY_WORSE: Final = 0.02
"""A table is named if its share of orphans, wrong votes or missing votes exceeds the overall one by this much."""


def describe_heads(result: Result) -> Iterator[str]:
    """Yield sentences on the main chain's growth, its orphans, wrong votes and a lasting split."""
    consensus = result.consensus
    heads, main = consensus.heads, consensus.main_chain
    if heads is None or main is None or not main.height or result.invalid:
        return
    yield f"The head grew to height {main.height:,}; {_losses(consensus.stale_rate, heads)}."
    if (heads.wrong_vote_share or 0.0) > NOTABLY_WORSE:
        yield from _describe_late_publishing(result)
    if heads.off_chain_depth >= SPLIT_DEPTH:
        yield (
            f"The chain is split when the run ends: {format_percent(heads.off_chain_share)} of the honest stake follows"
            f" a rival branch of up to {heads.off_chain_depth:,} blocks."
        )
    tables = {
        name: (each.stale_rate, each.heads) for name, each in (consensus.by_committee or {}).items() if each.heads
    }
    worse_by = {name: _worse_by(*own, consensus.stale_rate, heads) for name, own in tables.items()}
    for name in sorted(tables, key=worse_by.__getitem__, reverse=True)[:MOST_TABLES]:
        if worse_by[name] > NOTABLY_WORSE:
            yield f'In host group "{name}", {_losses(*tables[name])}.'


def _describe_late_publishing(result: Result) -> Iterator[str]:
    """Name Gasper's wait before publishing if it often takes most of the time until the votes."""
    consensus = result.scenario.consensus
    keys = ("slot_ms", "publish_ms", "publish_spread_ms")
    slot_ms, wait_ms, spread_ms = (float(str(consensus.parameters.get(key, 0))) for key in keys)
    due_ms = slot_ms / 3 or consensus.delta_ms
    if wait_ms and wait_ms + spread_ms > LATE_SHARE * due_ms:
        yield f"Proposers wait {time_text(wait_ms)} (publish_ms), and votes are due after {time_text(due_ms)}."


def _worse_by(stale: Rate, own: HeadMetrics, all_stale: Rate, overall: HeadMetrics) -> float:
    orphans = (stale.value or 0.0) - (all_stale.value or 0.0) if stale.count > 1 else 0.0  # one may be bad luck
    wrong = (own.wrong_vote_share or 0.0) - (overall.wrong_vote_share or 0.0)
    return max(orphans, wrong, _missing_share(own) - _missing_share(overall))


def _missing_share(heads: HeadMetrics) -> float:
    return 0.0 if heads.included_duty_share is None else 1 - heads.included_duty_share


def _losses(stale: Rate, heads: HeadMetrics) -> str:
    orphans = f"{stale.count or 'none'} of {counted(stale.of, 'block')} {'was' if stale.count < 2 else 'were'} orphaned"
    if not stale.of:
        orphans = "no block was proposed"
    missing = _missing_share(heads)
    lost = f"; {format_percent(missing)} of the votes that were due did not reach the chain" if missing else ""
    if heads.wrong_vote_share is None:
        return f"{orphans}{lost}"
    wrong = format_percent(heads.wrong_vote_share) if heads.wrong_vote_share else "none"
    return f"{orphans}, and {wrong} of the votes named a wrong head{lost}"


def head_row(stale: Rate, heads: HeadMetrics) -> str:
    """Describe the orphans, wrong votes and reorganisations of a whole chain."""
    parts = [_losses(stale, heads), counted(heads.reorganisations, "reorganisation")]
    if heads.reorganisations:
        parts[-1] += f" of up to {counted(heads.max_reorg_depth, 'block')}"
    if heads.commit_ms is not None:
        parts.append(f"final after {time_text(heads.commit_ms.p50)}, counting the run's start")
    return "; ".join(parts)
