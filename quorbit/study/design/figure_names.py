"""What figures show in place of a scenario's own numbers: a client's place, and a host group's share of the weight."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from copy import replace
from itertools import pairwise

import msgspec

from quorbit.scenario.labels import PERCENT, Label
from quorbit.scenario.models import Scenario
from quorbit.scenario.name_lookup import table_number
from quorbit.scenario.place_names import place_key
from quorbit.study.design.factors import Design, Factor, Level

RunShares = tuple[str, Mapping[str, float]]
"""A run's variant, and each host group's share of the weight in it."""


def find_client_places(scenarios: Iterable[Scenario]) -> dict[str, str]:
    """Return the clients' places by their numbers, except where the place is shared or differs between scenarios."""
    pairs: dict[tuple[str, str], None] = {}
    for scenario in scenarios:
        stations = {place_key(station.name): station.name for station in scenario.ground_station}
        for number, client in enumerate(scenario.client):
            name = client.at.removeprefix("gs/").removeprefix("net/")
            pairs[str(number), stations.get(place_key(name), name)] = None
    numbers = Counter(number for number, _ in pairs)
    places = Counter(place for _, place in pairs)
    return {number: place for number, place in pairs if numbers[number] == places[place] == 1}


def with_figure_names(
    design: Design, variants: Mapping[str, Scenario], runs: Collection[RunShares], labelled: Collection[str]
) -> Design:
    """Record the clients' places, and the shares of a varied weight. The user's label of a `labelled` key stays."""
    factors = list(design.factors)
    for index, factor in enumerate(factors):
        found = re.fullmatch(r"committee[.\[]([^.\]]+)]?\.weight", factor.key)
        if found is None or factor.key in labelled or not factor.numeric:
            continue
        group = name_host_group(found[1], variants.values())
        of_group = [(variant, each.get(_key_in_results(group, variants[variant]))) for variant, each in runs]
        if shares := _find_shares(design, index, of_group):
            factors[index] = replace(factor, drawn=_as_shares(factor, group, shares))
    places = find_client_places(variants.values()) or msgspec.UNSET
    return replace(design, factors=factors, client_places=places)


def name_host_group(chosen: str, scenarios: Iterable[Scenario]) -> str:
    """Return the name of the host group that a key has `chosen`, or else its number, which counts dropped tables."""
    names = {str(table_number(each, at)): one.name for each in scenarios for at, one in enumerate(each.committee)}
    return names.get(chosen) or chosen


def _key_in_results(group: str, scenario: Scenario) -> str:
    """Return a host group's key in `by_committee`, whose numbers do not count dropped tables."""
    positions = {str(table_number(scenario, at)): str(at) for at in range(len(scenario.committee))}
    return positions.get(group, "") if group.isdecimal() else group


def _find_shares(design: Design, factor: int, runs: Iterable[tuple[str, float | None]]) -> list[float]:
    """Return the runs' share at each level of a factor, or nothing unless each has one share and these rise."""
    by_level: list[set[float]] = [set() for _ in design.factors[factor].levels]
    for variant, share in runs:
        if share is not None:
            by_level[design.variants[variant][factor]].add(float(f"{share:.3g}"))
    if any(len(each) != 1 for each in by_level):
        return []
    shares = [each.pop() for each in by_level]
    return shares if all(low < high for low, high in pairwise(shares)) else []


def _as_shares(factor: Factor, group: str, shares: Iterable[float]) -> Factor:
    name = f"host group {group}" if group.isdecimal() else f'"{group}"'
    label = Label(f"Share of {name} in the total weight", PERCENT)
    levels = [Level(label.value(share), f"{label.value(share)} of the weight for {name}", share) for share in shares]
    return Factor(factor.key, label, levels, numeric=True)
