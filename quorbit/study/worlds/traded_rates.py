"""Tells whether hosts that leave the fibre in some variants also get a faster link, which makes a move unfair."""

from collections.abc import Iterator, Mapping, Sequence
from math import inf
from typing import Final, NamedTuple

from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.scenario import CommitteeTable, Scenario
from quorbit.scenario.assumptions.alternatives import has_queues
from quorbit.scenario.host_values import HostLinks, links_of_group
from quorbit.scenario.labels import Label
from quorbit.scenario.name_lookup import Places
from quorbit.study.design.factors import Design
from quorbit.study.findings import Caveat
from quorbit.study.metrics.defaults import PROPAGATION
from quorbit.study.runs.row import Row, mean_block_bytes
from quorbit.study.worlds.host_moves import seats_of

RATES: Final = "traded_rates"
NOTABLE_SAVING: Final = 0.05
"""The faster link is reported if it saves this share of a block's median propagation time over fibre."""


class _Trade(NamedTuple):
    saving: float
    """The share of the propagation time that the faster link saves."""
    slow_gbps: float
    fast_gbps: float
    variant: str


def note_traded_rates(
    scenarios: Mapping[str, Scenario], design: Design, rows: Sequence[Row], *, is_move: bool
) -> list[Caveat]:
    """Return a note if the gain of leaving the fibre comes partly from another rate. `is_move` means `--worlds`."""
    trades = [each for each in _find_trades(scenarios, design, rows) if each.saving > NOTABLE_SAVING]
    if not trades:
        return []
    remedy = "to keep each host's rate, leave the hosts on fibre and let --worlds move them"
    if is_move or not all(each.network.limits_hosts or not has_queues(each) for each in scenarios.values()):
        remedy = 'with a transport, network.terrestrial_rate_of = "host" keeps each host\'s rate'
    slow, fast = _format_rate(max(trades).slow_gbps), _format_rate(max(trades).fast_gbps)
    clause = f"hosts also trade the fibre's {slow} for {fast}"
    variants = list(dict.fromkeys(each.variant for each in trades))
    return [Caveat(RATES, variants, clause, f"The rates differ as well as the places; {remedy}.", marked=False)]


def _format_rate(gbps: float) -> str:
    if gbps == inf:
        return "an unlimited rate"
    return Label("", "Gbit/s").value(gbps) if gbps >= 1 else Label("", "Mbit/s").value(1e3 * gbps)


def _find_trades(scenarios: Mapping[str, Scenario], design: Design, rows: Sequence[Row]) -> Iterator[_Trade]:
    """Yield a trade for each two variants that differ in one factor, and of which one has fewer hosts on fibre."""
    fibre_gbps, space_gbps = _fastest_gbps(scenarios, on_fibre=True), _fastest_gbps(scenarios, on_fibre=False)
    if not (fibre_gbps and space_gbps):
        return
    on_fibre = {name: _count_hosts_on_fibre(each) for name, each in scenarios.items()}
    measured = {row.variant: row.numbers for row in rows if row.numbers.get(PROPAGATION)}
    for group in (*design.groups(factor) for factor in range(len(design.factors))):
        for before in (name for name in group if name in fibre_gbps and name in measured):
            numbers, slow_gbps = measured[before], fibre_gbps[before]
            sent_bits = 8 * _copies(scenarios[before]) * (mean_block_bytes(numbers) or 0.0)
            for after in (name for name in group if name in space_gbps and on_fibre[name] < on_fibre[before]):
                saved_ms = 1e-6 * sent_bits * (1 / slow_gbps - 1 / space_gbps[after])
                yield _Trade(saved_ms / numbers[PROPAGATION], slow_gbps, space_gbps[after], after)


def _fastest_gbps(scenarios: Mapping[str, Scenario], *, on_fibre: bool) -> dict[str, float]:
    """Return the highest rate of the hosts on fibre, or of those that use satellites, for variants that have some."""
    found = {}
    for name, scenario in scenarios.items():
        tables = [table for table in scenario.committee if _has_only_fibre(scenario, table) == on_fibre]
        if tables and (on_fibre or scenario.shell):
            found[name] = max(_sending_gbps(scenario, table) for table in tables)
    return found


def _has_only_fibre(scenario: Scenario, table: CommitteeTable) -> bool:
    return links_of_group(scenario, table) == HostLinks(antenna=False, fibre=True)


def _count_hosts_on_fibre(scenario: Scenario) -> int:
    on_fibre = [_has_only_fibre(scenario, table) for table in scenario.committee]
    return sum(on_fibre[seat.table] for seat in seats_of(scenario))


def _sending_gbps(scenario: Scenario, table: CommitteeTable) -> float:
    """Return the rate at which a table's hosts send: that of their links, unless they have a lower one of their own."""
    network = scenario.network
    on_fibre = _has_only_fibre(scenario, table)
    rates = [network.terrestrial_rate_gbps] if on_fibre else [*map(network.free_isl_rate_of, scenario.shell)]
    if links_of_group(scenario, table).antenna:
        rates.append(network.gsl_rate_mbps.up / 1e3)
    if network.limits_hosts:
        own = [table.uplink_mbps] if isinstance(table.uplink_mbps, int | float) else table.uplink_mbps or []
        own = own or [each.uplink_mbps for each in scenario.ground_station if each.uplink_mbps]
        rates.append(max(own, default=inf) / 1e3)
        rates.append(inf if network.terrestrial_rate_of == "link" else network.terrestrial_rate_gbps)
    return min(rates)


def _copies(scenario: Scenario) -> int:
    """Return how many copies of a block share a host's fibre."""
    network, others = scenario.network, Places(scenario).replicas - 1
    has_uplinks = network.terrestrial_rate_of == "host" or scenario.own_uplinks_mbps
    if not (network.limits_hosts and has_uplinks) or has_queues(scenario):
        return 1
    return min(network.rules(GossipRules).peers, others) if network.dissemination == Gossip.name else others
