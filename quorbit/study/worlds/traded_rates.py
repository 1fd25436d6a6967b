"""Tells whether hosts that leave the fibre in some variants also get a faster link, which makes a move unfair."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from math import inf
from typing import Final

from quorbit.network.spreading.gossip import Gossip, GossipRules
from quorbit.scenario import CommitteeTable, Scenario
from quorbit.scenario.assumptions.alternatives import has_queues
from quorbit.scenario.labels import Label
from quorbit.scenario.name_lookup import GROUND, TERRESTRIAL, Places
from quorbit.study.caveats import mean_block_bytes
from quorbit.study.findings import Caveat
from quorbit.study.metrics.defaults import PROPAGATION
from quorbit.study.row import Row

RATES: Final = "traded_rates"
NOTABLE_SAVING: Final = 0.05
"""The faster link is reported if it saves this share of a block's median propagation time over fibre."""


def note_traded_rates(scenarios: Mapping[str, Scenario], rows: Sequence[Row], *, is_move: bool) -> list[Caveat]:
    """Return a note if the gain of leaving the fibre comes partly from another rate. `is_move` means `--worlds`."""
    trades = list(_find_trades(scenarios, rows))
    if not trades:
        return []
    _, slow_gbps, fast_gbps = max(trades)
    remedy = "--worlds keeps each host's rate"
    if is_move or any(map(has_queues, scenarios.values())):
        remedy = 'with a transport, network.terrestrial_rate_of = "host" keeps each host\'s rate'
    clause = f"hosts that leave the fibre also trade its {_format_rate(slow_gbps)} for {_format_rate(fast_gbps)}"
    return [Caveat(RATES, [], clause, f"The rates differ as well as the places; {remedy}.", marked=False)]


def _format_rate(gbps: float) -> str:
    if gbps == inf:
        return "an unlimited rate"
    return Label("", "Gbit/s").value(gbps) if gbps >= 1 else Label("", "Mbit/s").value(1e3 * gbps)


def _find_trades(scenarios: Mapping[str, Scenario], rows: Sequence[Row]) -> Iterator[tuple[float, float, float]]:
    """Yield (share of the time saved, rate on the fibre, rate off it) for tables that are on both in some variants."""
    off_fibre_gbps: dict[int, float] = {}
    for scenario in (each for each in scenarios.values() if each.shell):
        for number, table in enumerate(scenario.committee):
            if table.on != TERRESTRIAL:
                off_fibre_gbps[number] = max(off_fibre_gbps.get(number, 0.0), _sending_gbps(scenario, table))
    measured = {row.variant: row.numbers for row in rows if row.numbers.get(PROPAGATION)}
    for name in scenarios.keys() & measured.keys() if off_fibre_gbps else ():
        scenario, numbers = scenarios[name], measured[name]
        sent_bits = 8 * _copies(scenario) * (mean_block_bytes(numbers) or 0.0)
        for number, table in enumerate(scenario.committee):
            if table.on == TERRESTRIAL and number in off_fibre_gbps:
                slow_gbps, fast_gbps = _sending_gbps(scenario, table), off_fibre_gbps[number]
                saving = 1e-6 * sent_bits * (1 / slow_gbps - 1 / fast_gbps) / numbers[PROPAGATION]
                if saving > NOTABLE_SAVING:
                    yield saving, slow_gbps, fast_gbps


def _sending_gbps(scenario: Scenario, table: CommitteeTable) -> float:
    """Return the rate at which a table's hosts send: that of their links, unless they have a lower one of their own."""
    network = scenario.network
    rates = [network.terrestrial_rate_gbps] if table.on == TERRESTRIAL else [*map(network.isl_rate_of, scenario.shell)]
    if table.on == GROUND:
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
    if not network.limits_hosts or has_queues(scenario):
        return 1
    return min(network.rules(GossipRules).peers, others) if network.dissemination == Gossip.name else others
