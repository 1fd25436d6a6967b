"""What the scenario of a real chain assumes about its hosts: their number, stakes and cities, and their gateways."""

from collections import Counter
from collections.abc import Mapping
from math import log

from quorbit.consensus.float_sums import sum_in_order
from quorbit.network.spreading.gossip import GossipRules
from quorbit.scenario.assumptions.alternatives import Alternative, Assumption, uses_satellites
from quorbit.scenario.cities import GATEWAYS, cities
from quorbit.scenario.host_values import station_hosts
from quorbit.scenario.models import Scenario
from quorbit.scenario.name_lookup import TERRESTRIAL, committee_key
from quorbit.scenario.place_names import city_key
from quorbit.scenario.quantities import in_short

_MOST_NAMED = 8


def hosts(scenario: Scenario) -> Assumption | None:
    real, counts = scenario.real_chain, _stand_ins(scenario)
    if real is None or not counts or scenario.fault or scenario.client:  # these may name hosts
        return None
    largest = max(counts, key=counts.__getitem__)
    total, added = sum(counts.values()), counts[largest] // 2
    table = committee_key(scenario, largest)
    settings = [f"{table}.count={counts[largest] + added}"]
    weight = scenario.committee[largest].weight
    if isinstance(weight, float) and weight:
        settings.append(f"{table}.weight={weight * counts[largest] / (counts[largest] + added):.6g}")
    if scenario.network.dissemination == "gossip":
        gossip, power = scenario.network.rules(GossipRules), log(total + added) / log(total)
        settings += [f"network.gossip.{key}={round(getattr(gossip, key) ** power)}" for key in ("peers", "push")]
    more = Alternative(
        "more hosts", settings, "Half as many again in the largest host group, and the peers that fit them."
    )
    text = f"The hosts stand for the {real.nodes:,} nodes of {real.name}."
    return Assumption(text, "committee.count", [more]) if total < real.nodes else None


def stakes(scenario: Scenario) -> Assumption | None:
    staking = {at: count for at, count in _stand_ins(scenario).items() if any(scenario.committee[at].weights)}
    if not staking or scenario.consensus.epochs:
        return None
    at = max(staking, key=staking.__getitem__)
    count, weights, key = staking[at], scenario.committee[at].weights, f"{committee_key(scenario, at)}.weight"
    if len(set(weights)) > 1:
        equal = Alternative(
            "equal stakes", [f"{key}={sum_in_order(weights) / count:.6g}"], "Only the largest stakes are known."
        )
        return Assumption("The hosts have unequal stakes.", "committee.weight", [equal])
    first = weights[0] * count / sum_in_order(1 / rank for rank in range(1, count + 1))
    setting = f"{key}=[{', '.join(f'{first / rank:.2g}' for rank in range(1, count + 1))}]"
    unequal = Alternative("unequal stakes", [setting], "The nth host has 1/n of the first one's stake (Zipf's law).")
    return Assumption("The hosts of a group have equal stakes.", "committee.weight", [unequal])


def host_cities(scenario: Scenario) -> Assumption | None:
    sites = {at: found for at in _stand_ins(scenario) if (found := station_hosts(scenario, at))}
    if not sites or scenario.network.terrestrial != "fibre" or scenario.client:
        return None
    own = Counter(host.station.city_name for each in sites.values() for host in each)
    world = ", ".join(f"{city}=1" for city in list(cities())[::4])
    settings = [f"{committee_key(scenario, at)}.cities={{{world}}}" for at in sites]
    settings += [f"{committee_key(scenario, at)}.count={len(each)}" for at, each in sites.items()]
    spread = Alternative(
        "hosts on all continents", settings, "Crawlers find only some nodes, and only their countries."
    )
    names = in_short([city for city, _ in own.most_common()], _MOST_NAMED)
    return Assumption(f"The hosts are in {names}.", "committee.cities", [spread])


def gateways(scenario: Scenario) -> Assumption | None:
    own = [station.city_name for station in scenario.ground_station if station.is_gateway]
    on_fibre = [table for table in scenario.committee if table.on == TERRESTRIAL]
    is_mixed = 0 < len(on_fibre) < len(scenario.committee)
    if not (own and is_mixed and scenario.network.hybrid and uses_satellites(scenario)):
        return None
    text = f"Gateways in {in_short(own, _MOST_NAMED)} join the satellites to the fibre."
    # New stations would host replicas, or lack the rows of a file.
    if any(isinstance(table.select, str) for table in on_fibre) or scenario.network.terrestrial != "fibre":
        return Assumption(text, "ground_stations")
    taken = {city_key(station.name) for station in scenario.ground_station}
    added = [city for city in (*GATEWAYS, *cities()) if city_key(city) not in taken]
    added = list({city_key(city): None for city in added})[: len(GATEWAYS)]
    # An override sees only the stations that are written as tables.
    first = scenario._sources.station_tables
    settings = [f"ground_station.{at}.name={city}" for at, city in enumerate(added, first)]
    more = Alternative("more gateways", settings, "A large constellation has gateways on every continent.")
    return Assumption(text, "ground_stations", [more] if added else ())


def _stand_ins(scenario: Scenario) -> Mapping[int, int]:
    """Return the size of each host group whose hosts stand for a real chain's nodes, and are not a user's own list."""
    if scenario.real_chain is None:
        return {}
    return {
        at: table.count
        for at, table in enumerate(scenario.committee)
        if table.count and table.count > 2
        if all(host.station.fibre_only for host in station_hosts(scenario, at))
    }
