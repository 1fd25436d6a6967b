"""Says who has what share of the stake, since weights are relative and are dealt to cities in turn."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from quorbit.scenario.host_values import station_hosts
from quorbit.scenario.quantities import in_short

if TYPE_CHECKING:
    from quorbit.result.model import Result

_MOST_NAMED: Final = 12


def stake_rows(result: Result) -> Iterator[tuple[str, str]]:
    """Yield (heading, text) for the shares of several tables, and of the cities that got a list of weights."""
    scenario, tables = result.scenario, result.consensus.by_committee or {}
    if len(tables) > 1:
        shares = {f"table {name}" if name.isdecimal() else name: each.power_share for name, each in tables.items()}
        yield "Stake by table", _list_shares(shares)
    by_city = defaultdict[str, float](float)
    for number, table in enumerate(scenario.committee):
        if isinstance(table.weight, tuple) and (own := tables.get(table.name or str(number))):
            hosts = station_hosts(scenario, number)
            total = sum(host.weight for host in hosts)
            for host in hosts:
                if host.weight and host.station.city_name != host.station.name:
                    by_city[host.station.city_name] += own.power_share * host.weight / total
    if len(by_city) > 1:
        yield "Stake by city", _list_shares(dict(sorted(by_city.items(), key=lambda item: -item[1])))


def _list_shares(shares: Mapping[str, float]) -> str:
    return in_short([f"{name} {100 * share:.3g} %" for name, share in shares.items()], _MOST_NAMED)
