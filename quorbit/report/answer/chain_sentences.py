"""The lines of an answer on stale rates, and on the real chain that a scenario stands for."""

import math
import re
from collections.abc import Callable, Iterator
from typing import Final

from quorbit.measure.stale_shares import ENOUGH_STALE, CommitteeShare, contradicts_estimate
from quorbit.measure.statistics import Rate
from quorbit.report.answer.line import Line
from quorbit.report.answer.unpublished_lead import describe_unpublished_lead
from quorbit.report.number_format import (
    counted,
    describe_interval,
    describe_pace,
    format_estimate,
    format_percent,
    rate_parts,
)
from quorbit.scenario.checks.protocol import is_known_lottery
lazy from quorbit.measure.metrics import ConsensusMetrics
lazy from quorbit.result.model import Result

MOST_TABLES: Final = 3
"""Number of host groups whose losses are put beside those of the others."""
NOTABLY_MORE: Final = 0.02
"""The table with the most power is named only if its stale rate exceeds that of a named one by this much."""
MOST_CHANGES: Final = 3
FEWEST_COUNTED, ADVISED_COUNTED = 20, 40
"""A table's stale rate is given from the first number of its own blocks, and the advised run aims at the second."""


def _has_sampled_losses(consensus: ConsensusMetrics) -> bool:
    """Return True if sample blocks have given each host group's stale rate."""
    return any(share.stale_rate.estimated is not None for share in (consensus.by_committee or {}).values())


def _compares_groups(consensus: ConsensusMetrics) -> bool:
    mining = [share for share in (consensus.by_committee or {}).values() if share.power_share]
    return len(mining) != 1 and _has_sampled_losses(consensus)


def leads_with_estimate(consensus: ConsensusMetrics) -> bool:
    """Return True if some estimated stale rate is too rare to count, and nothing in the run speaks against it."""
    rates = [consensus.stale_rate, *(share.stale_rate for share in (consensus.by_committee or {}).values())]
    rates = [rate for rate in rates if rate.estimated is not None]
    if consensus.unsampled_gaps or consensus.rare_miner_blocks or all(rate.count >= ENOUGH_STALE for rate in rates):
        return False
    return not any(contradicts_estimate(rate.count, rate.of, rate.estimated or 0.0, len(rates)) for rate in rates)


def describe_stale_blocks(result: Result) -> Iterator[Line]:
    """Yield the stale rates of a longest chain: estimated if stale blocks are too rare to count."""
    consensus, rate = result.consensus, result.consensus.stale_rate
    if leads_with_estimate(consensus):
        yield from describe_estimated_losses(consensus)
        yield Line("Losses are estimated from the delays of blocks, because the run is too short for a precise count.")
        if not _has_sampled_losses(consensus):
            yield from describe_counted_losses(result)
        return
    groups = list(_describe_attackers(result)) or list(describe_counted_losses(result))
    yield from groups
    figure, after = rate_parts(rate, "blocks")[0], f" of the blocks went stale{describe_interval(consensus)}."
    yield Line("In the whole chain, ", figure, after) if groups else Line("", figure.capitalize(), after)
    if consensus.why_not_estimated:
        yield Line(f"The stale rate is not estimated: {consensus.why_not_estimated}.")


def _describe_attackers(result: Result) -> Iterator[Line]:
    miners, total = result.consensus.byzantine_revenue, result.consensus.byzantine_revenue_total
    if not miners or total is None:
        return
    who = f"The {len(miners):,} attackers" if miners[1:] else "The attacker"
    power = format_percent(sum(each.power for each in miners))
    figure, evidence = _with_evidence(total)
    made = "mined" if is_known_lottery(result.scenario.consensus.protocol) else "proposed"
    if total.of and total.count == total.of:  # "above 21 %", the limit of its interval, would sound like little
        yield Line(f"{who} {made} ", f"all {counted(total.of, 'final block')}", f", with {power} of the power.")
    else:
        yield Line(f"{who} {made} ", figure, f" of the final blocks ({evidence}), with {power} of the power.")
    yield from describe_unpublished_lead(result)


def _with_evidence(rate: Rate) -> tuple[str, str]:
    """Return a rate as a percentage, and its counts with its interval."""
    figure, *evidence = rate_parts(rate, "blocks")
    return figure, "; ".join(filter(None, evidence))


def describe_estimated_losses(consensus: ConsensusMetrics) -> Iterator[Line]:
    """Yield the estimated stale rates. If several tables mine, those of `_named_tables` stand beside the others."""
    mining = {name: share for name, share in (consensus.by_committee or {}).items() if share.power_share}
    interval = describe_interval(consensus)
    if not _compares_groups(consensus):
        rate = format_estimate(consensus.stale_rate.estimated or 0.0)
        yield Line("An estimated ", rate, f" of the blocks go stale{interval}.")
        return
    for name in _named_tables(mining, lambda rate: rate.estimated):
        own = format_estimate(mining[name].stale_rate.estimated or 0.0)
        others = format_estimate(_mean_rate([share for other, share in mining.items() if other != name]))
        after = f" of its blocks, and the others {others}{interval}."
        yield Line(f'Host group "{name}" loses an estimated ', own, after)
        interval = ""
        if (contact := mining[name].out_of_contact) is not None:
            yield Line(f'In host group "{name}", {format_percent(round(contact, 2))} of the blocks wait for a contact.')


def _named_tables(mining: dict[str, CommitteeShare], loss_of: Callable[[Rate], float | None]) -> list[str]:
    """Return the tables that lose most, the worst first.

    A moved or added producer is usually small and written last. So the first table with the most power is the
    reference, which is left out unless it loses notably more than another.
    """
    if len(mining) < 2:
        return []
    losses = {name: loss_of(share.stale_rate) or 0.0 for name, share in mining.items()}
    reference = max(mining, key=lambda name: round(mining[name].power_share, 9))
    ranked = sorted(mining, key=lambda name: (-losses[name], mining[name].power_share))
    least = min((losses[name] for name in mining if loss_of(mining[name].stale_rate) is not None), default=0.0)
    if losses[reference] <= least + NOTABLY_MORE:
        ranked.remove(reference)
    return ranked[:MOST_TABLES]


def describe_counted_losses(result: Result) -> Iterator[Line]:
    """Yield a line for each of `_named_tables`: its counted stale rate, or the run that would count it."""
    consensus, interval_ms = result.consensus, result.consensus.mining_interval_ms
    if interval_ms is None or not any(table.name or table.parameters for table in result.scenario.committee):
        return
    mining = {name: share for name, share in (consensus.by_committee or {}).items() if share.power_share}
    for name in _named_tables(mining, lambda rate: rate.value):
        rate, power = mining[name].stale_rate, mining[name].power_share
        # A table that was down has few blocks even in a long run, and a longer one would not help.
        due = power * result.counted_s * 1e3 / interval_ms
        if rate.of < FEWEST_COUNTED and due < ADVISED_COUNTED:
            blocks = math.ceil(ADVISED_COUNTED / power) + (result.running.depth or 1)
            own = counted(rate.of, "block")
            seen = f"lost {rate.count} of its {own}" if rate.count else f"has {own} to count"
            advice = f"--set duration_blocks={blocks} gives it about {ADVISED_COUNTED}"
            if any(fault.end_s is not None and not fault.recurs for fault in result.scenario.active_faults):
                advice += ", but a fault that ends weighs less in a longer run, unless its every_s repeats it"
            yield Line("This run is ", "too short to tell", f' what host group "{name}" loses: it {seen}; {advice}.')
        elif rate.of:
            figure, evidence = _with_evidence(rate)
            yield Line(f'Host group "{name}" lost ', figure, f" of its blocks ({evidence}).")
        else:
            yield Line(f'Host group "{name}" has ', "no block", " that became final or stale.")


def _mean_rate(shares: list[CommitteeShare]) -> float:
    lost = sum(share.power_share * (share.stale_rate.estimated or 0.0) for share in shares)
    return lost / sum(share.power_share for share in shares)


def describe_real_chain(result: Result) -> Iterator[str]:
    """Yield sentences on a real chain's pace, on what was changed, and on how far to trust the result."""
    real, consensus = result.scenario.real_chain, result.consensus
    if real is None or result.invalid:
        return
    has_own_figure = consensus.reversals is not None or consensus.heads is not None or result.scenario.client
    if not has_own_figure and (pace := describe_pace(consensus)):
        yield f"A{pace[1:]}."
    if changes := result.preset_changes:
        more = f", and {len(changes) - MOST_CHANGES} more" if changes[MOST_CHANGES:] else ""
        yield f"Changed from the preset: {', '.join(changes[:MOST_CHANGES])}{more}."
    protocol = result.scenario.consensus.protocol
    if validation := real.validation_for(protocol):
        yield re.split(r"(?<=\.) (?=[A-Z])", validation)[0]
    else:
        yield f"Nothing was validated for {real.name} with {protocol}."


def real_chain_rows(result: Result) -> Iterator[tuple[str, str]]:
    """Yield (heading, text) for the details that the answer leaves out."""
    real, hosts = result.scenario.real_chain, len(result.replicas)
    if real is None:
        return
    if result.preset_changes:
        yield "Changed from the preset", ", ".join(result.preset_changes)
    if hosts < real.nodes:
        yield "Scale", f"{counted(hosts, 'host')} for the {real.nodes:,} nodes of {real.name}"
    if validation := real.validation_for(result.scenario.consensus.protocol):
        yield "Validation", validation
    yield "Tails", "Real tails are far longer, so do not rely on the time to 90 %, on p99 or on the maximum."
