"""The table that says who loses: a row for each host group, with its stake and its losses."""

from collections.abc import Iterator
from typing import Final

from rich.table import Table
from rich.text import Text

from quorbit.measure.statistics import Rate, proportion
from quorbit.report.number_format import counted, format_estimate, format_percent, interval_text, number
from quorbit.scenario import Scenario
lazy from quorbit.measure.metrics import ConsensusMetrics
lazy from quorbit.measure.stale_shares import CommitteeShare

MOST_ROWS: Final = 12
"""The summary shows at most this many host groups: those that lose most."""
_NOTHING: Final = "–"


def committee_table(consensus: ConsensusMetrics, *, verbose: bool = False) -> Table:
    """Build the table, which is empty unless the scenario has several. `verbose` adds all rows and more columns."""
    shares, table = consensus.by_committee or {}, Table(box=None, caption_justify="left", caption_style="dim")
    if len(shares) < 2:
        return table
    losses = {name: _losses(share, consensus) for name, share in shares.items()}
    worst = sorted(
        shares, key=lambda name: max(rate.estimated or rate.low or 0.0 for rate in losses[name].values()), reverse=True
    )
    shown = [name for name in shares if verbose or name in worst[:MOST_ROWS]]
    rows = [
        {
            weight_heading(consensus): format_percent(shares[name].power_share),
            "Estimated stale rate": _estimate(shares[name].stale_rate),
            **{heading: _counts(rate) for heading, rate in losses[name].items()},
            **(_details(shares[name]) if verbose else {}),
        }
        for name in shown
    ]
    headings = [heading for heading in rows[0] if any(row[heading] != _NOTHING for row in rows)]
    for heading in ("Host group", *headings):
        table.add_column(heading, overflow="fold")
    for name, row in zip(shown, rows, strict=True):
        table.add_row(Text(name), *(row[heading] for heading in headings))
    notes = []
    if any(rate.count for name in shown for rate in losses[name].values()):
        notes.append("In brackets: 95 % intervals.")
    if "Reorganisations" in headings:
        notes.append("Reorganisations are summed over the hosts of a group.")
    if len(shown) < len(shares):
        notes.append(f"--verbose shows all {len(shares):,} host groups.")
    table.caption = " ".join(notes) or None
    return table


def weight_heading(consensus: ConsensusMetrics) -> str:
    """Return "Stake", except for a longest chain, whose weights may be hash power."""
    return "Weight" if consensus.reversals is not None and consensus.heads is None else "Stake"


def describe_missed_signatures(consensus: ConsensusMetrics, scenario: Scenario) -> Iterator[str]:
    """Name the host group that misses most signatures, if it clearly misses more than one that is not its equal."""
    rates = {name: rate for name, share in (consensus.by_committee or {}).items() if (rate := share.missed_signatures)}
    rates = {name: rate for name, rate in rates.items() if rate.of}
    worst = max(rates, key=lambda name: rates[name].low or 0.0, default="")
    better = [name for name, rate in rates.items() if (rates[worst].low or 0.0) > (rate.high or 0.0)]
    if not all(_are_equal(worst, name, scenario) for name in better):
        yield f'Host group "{worst}" missed {rates[worst].count:,} of {counted(rates[worst].of, "signature")}.'


def _are_equal(one: str, other: str, scenario: Scenario) -> bool:
    """Return True if only their replicas' numbers tell two host groups apart: they have equal settings and one site.

    They can still miss unequally, because the copies of a block enter an uplink's queue in the order of those numbers.
    """
    tables = [table for index, table in enumerate(scenario.committee) if (table.name or str(index)) in (one, other)]
    if scenario.active_faults or len(tables) < 2 or any(isinstance(table.select, str) for table in tables):
        return False
    stations = {f"net/{each.name}": each.model_dump(exclude={"name", "id"}) for each in scenario.ground_station}
    sites = [stations.get(str(endpoint)) for table in tables for endpoint in table.select]
    first, second = (table.model_dump(exclude={"name", "count", "select"}) for table in tables)
    return first == second and all(site is not None and site == sites[0] for site in sites)


def _losses(share: CommitteeShare, consensus: ConsensusMetrics) -> dict[str, Rate]:
    wrong = empty = proportion(0, 0)
    if (heads := share.heads) is not None:
        # The votes of one slot tend to be wrong together, so the interval takes only the slots as independent.
        per_slot = max(1.0, heads.votes / max(1, consensus.stale_rate.of))
        wrong = proportion(round(heads.votes * (heads.wrong_vote_share or 0.0)), heads.votes, per_slot)
    return {
        "Stale blocks": share.stale_rate,
        "Wrong votes": wrong,
        "Missed signatures": share.missed_signatures or empty,
    }


def _estimate(rate: Rate) -> str:
    return _NOTHING if rate.estimated is None else format_estimate(rate.estimated)


def _counts(rate: Rate) -> str:
    """Format a rate as "1 of 176 (0.1 to 3.1 %)". A count of 0 gets no interval, so that losses stand out."""
    if not rate.of:
        return _NOTHING
    counts = f"{rate.count:,} of {rate.of:,}"
    return f"{counts} ({interval_text(rate)})" if rate.count else counts


def _details(share: CommitteeShare) -> dict[str, str]:
    heads = share.heads
    return {
        "Final blocks": format_percent(share.final_share.value),
        "Votes on the chain": format_percent(None if heads is None else heads.included_duty_share),
        "Reorganisations": number(None if heads is None else heads.reorganisations),
    }
