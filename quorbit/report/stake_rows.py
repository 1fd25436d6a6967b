"""Says which city has what share of the stake, since weights are relative and are dealt to cities in turn."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from quorbit.report.committee_table import weight_heading
from quorbit.scenario.host_values import station_hosts
from quorbit.scenario.quantities import in_short
lazy from quorbit.result.model import Result

_MOST_NAMED: Final = 12


def stake_rows(result: Result) -> Iterator[tuple[str, str]]:
    """Yield (heading, text) for the shares of the cities that got a list of weights."""
    scenario, tables = result.scenario, result.consensus.by_committee or {}
    by_city = defaultdict[str, float](float)
    for number, table in enumerate(scenario.committee):
        if isinstance(table.weight, tuple) and (own := tables.get(table.name or str(number))):
            hosts = station_hosts(scenario, number)
            total = sum(host.weight for host in hosts)
            for host in hosts:
                if host.weight and host.station.city_name != host.station.name:
                    by_city[host.station.city_name] += own.power_share * host.weight / total
    if len(by_city) > 1:
        cities = sorted(by_city, key=lambda city: -by_city[city])
        heading = f"{weight_heading(result.consensus)} by city"
        yield heading, in_short([f"{city} {100 * by_city[city]:.3g} %" for city in cities], _MOST_NAMED)
