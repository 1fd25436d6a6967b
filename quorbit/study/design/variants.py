"""The variants of a study, from `--vary key=a,b,c`, keys that vary together, and named variants."""

import math
import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from copy import replace
from itertools import product
from typing import Final, NamedTuple

import msgspec

from quorbit.scenario.host_values import HostLinks, links_of_group
from quorbit.scenario.labels import Label
from quorbit.scenario.models import Scenario, label_of
from quorbit.scenario.name_lookup import GROUND, TERRESTRIAL, table_number
from quorbit.scenario.overrides import Setting, parse_value
from quorbit.scenario.value_lists import values_of
from quorbit.study.design.factors import Design, Factor, Level, name_value
from quorbit.study.design.figure_names import find_client_places, name_host_group
from quorbit.study.metrics.units import rescale_label

Varied = str | tuple[str, ...]
"""A scenario key with the values to try, written `key=a,b,c`; or a tuple of such texts whose values change together."""
NamedVariants = Mapping[str, Mapping[str, Sequence[str]]]
"""Sets of named variants, as {heading: {variant name: settings}}. Settings are written as after `--set`."""
_IDENTIFIERS: Final = ("seed", "first_leader", "offset")
"""Keys whose numeric values are identifiers, and are therefore treated as unordered categories."""
_TABLE_NOUNS: Final = {
    "committee": "host group",
    "follower": "follower group",
    "client": "client",
    "shell": "shell",
    "fault": "fault",
}
_ROUTES: Final = {
    HostLinks(antenna=True, fibre=False): "via satellites",
    HostLinks(antenna=False, fibre=True): "over fibre",
    HostLinks(antenna=True, fibre=True): "over fibre and satellites",
}


class Variant(NamedTuple):
    """One configuration that a study runs: a name, and a value for each scenario key that the study varies."""

    name: str
    """The name in JSON, CSV and `runs.parquet`."""
    values: tuple[tuple[str, str], ...]
    """The scenario keys that the variant sets, with their values in TOML."""
    levels: tuple[tuple[str, str], ...] = ()
    """The variant's position in each dimension of the study, as (key, value) or (heading, variant name). If this is
    empty, `values` is used instead."""

    @property
    def settings(self) -> tuple[Setting, ...]:
        """This variant's values as overrides that can be applied to a scenario."""
        origin = f'variant "{self.name}":' if any(level not in self.values for level in self.levels) else "--vary"
        return tuple(Setting.read(f"{key}={value}", origin) for key, value in self.values)


def variants_of(varied: Sequence[Varied], named: NamedVariants = frozendict()) -> list[Variant]:
    """Return all variants of a study, by forming every combination of the values that it varies.

    `varied` holds settings such as "key=a,b,c". `named` holds groups of hand-written variants, and each combination
    takes one variant from each group. Raises ValueError with a list of all mistakes.
    """
    factors, mistakes = [], []
    for written in varied:
        together = (written,) if isinstance(written, str) else written
        try:
            factors.append(_read_levels(together))
        except ValueError as error:
            mistakes.append(f"--vary {' with '.join(together)}: {error}")
    for heading, variants in named.items():
        mistakes += [
            f"{name}: {each}: must be key=value" for name in variants for each in variants[name] if "=" not in each
        ]
        factors.append([Variant(name, tuple(map(_split, each)), ((heading, name),)) for name, each in variants.items()])
    if mistakes:
        raise ValueError("\n".join(mistakes))
    found = [
        Variant(
            " ".join(part.name for part in parts) or "as written",
            tuple(*part.values for part in parts),
            tuple(*part.levels for part in parts),
        )
        for parts in product(*factors)
    ]
    if twice := [name for name, count in Counter(variant.name for variant in found).items() if count > 1]:
        raise ValueError(f"two variants are called {twice[0]}: give them different names or values")
    return found


def design_of(
    variants: Sequence[Variant], labels: Mapping[str, str] = frozendict(), scenarios: Collection[Scenario] = ()
) -> Design:
    """Build the `Design` that records which settings `variants` vary, and which values each variant uses.

    All variants must vary the same settings. `labels` maps scenario keys to custom display names. The variants'
    `scenarios` tell what a fault's `count` counts, and which links the hosts on the ground have.
    """
    chosen = [variant.levels or variant.values for variant in variants]
    if not chosen[0]:
        return Design.of_names(variant.name for variant in variants)
    keys = {key for variant in variants for key, _ in variant.values}
    factors, orders = [], []
    for index, (key, _) in enumerate(chosen[0]):
        texts = list(dict.fromkeys(levels[index][1] for levels in chosen))
        factor, order = (
            _make_factor(key, texts, _label_key(key, labels.get(key), scenarios))
            if key in keys
            else (Factor.of_names(key, texts), texts)
        )
        if key not in labels and (table := _name_table(key, scenarios)):
            factor = replace(_of_one_table(factor, table), drawn=_at_client_place(factor, scenarios))
        factors.append(factor)
        orders.append(order)
    indices = {
        variant.name: [order.index(text) for order, (_, text) in zip(orders, levels, strict=True)]
        for variant, levels in zip(variants, chosen, strict=True)
    }
    return Design(factors, indices, {variant.name: dict(variant.values) for variant in variants}).with_main()


def _label_key(key: str, own_label: str | None, scenarios: Collection[Scenario]) -> Label:
    """Return the label of a varied key. `own_label` overrides its display name."""
    label = label_of(key)
    if found := re.fullmatch(r"fault(?:[.\[](\d+)]?)?\.count", key):
        at = int(found[1] or 0)
        drawn = {fault.among or "replicas" for scenario in scenarios for fault in scenario.fault[at : at + 1]}
        things = " or ".join(sorted(drawn)) or "replicas"
        label = Label(f"Faulty {things}", counts=f"faulty {things}")
    has_connections = [scenario.network.transport.rules is not None for scenario in scenarios]
    if key == "network.loss" and any(has_connections):
        label = replace(label, text="Packet loss" if all(has_connections) else "Message or packet loss")
    if scenarios and (found := re.fullmatch(r"committee(?:[.\[]([^.\]]+)]?)?\.on", key)):
        label = replace(label, values=_name_locations(found[1], scenarios))
    return replace(label, text=own_label) if own_label else label


def _name_locations(group: str | None, scenarios: Collection[Scenario]) -> dict[str, str]:
    """Name the locations of a host group by its links there. `group` is its name or number, or None for all groups."""
    links: dict[str, set[HostLinks]] = {GROUND: set(), TERRESTRIAL: set()}
    for scenario in scenarios:
        for index, table in enumerate(scenario.committee):
            if table.on in links and group in (None, table.name, str(table_number(scenario, index))):
                links[str(table.on)].add(links_of_group(scenario, table))
    # A location whose links differ between the variants keeps its plain name.
    return {place: name for place in links for each, name in _ROUTES.items() if links[place] == {each}}


def _name_table(key: str, scenarios: Collection[Scenario]) -> str:
    """Name the table that has `key`, if it is one of several that a label could stand for; else return ""."""
    found = re.match(r"(\w+)[.\[](\w+)]?\.", key)
    if found is None or found[1] not in _TABLE_NOUNS:
        return ""
    array, chosen = found.groups()
    tables = max((getattr(scenario, array) for scenario in scenarios), key=len, default=())
    if sum(not getattr(table, "of_dish", False) for table in tables) < 2:
        return ""
    if array == "committee":
        chosen = name_host_group(chosen, scenarios)
    return f"{_TABLE_NOUNS[array]} {chosen}" if chosen.isdecimal() else f'"{chosen}"'


def _of_one_table(factor: Factor, table: str) -> Factor:
    where = f"{'in' if factor.label.counts else 'for'} {table}"
    levels = [Level(each.text, f"{each.phrase} {where}", each.number) for each in factor.levels]
    text = factor.label.text.replace("Client load", "Load")
    return Factor(factor.key, replace(factor.label, text=f"{text} of {table}"), levels, factor.numeric)


def _at_client_place(factor: Factor, scenarios: Collection[Scenario]) -> Factor | msgspec.UnsetType:
    """Return a factor of one client as figures show it, if a place identifies that client."""
    found = re.match(r"client[.\[](\d+)", factor.key)
    place = found and find_client_places(scenarios).get(found[1])
    return _of_one_table(factor, f"the client at {place}") if place else msgspec.UNSET


def _make_factor(key: str, texts: Sequence[str], label: Label) -> tuple[Factor, list[str]]:
    """Describe one dimension of a study: the scenario `key` that is varied, and the values (`texts`) that it takes.

    Returns the description, and `texts` in display order.
    """
    values = {text: parse_value(text) for text in texts}
    numbers = {text: value for text, value in values.items() if isinstance(value, int | float)}
    flags = any(isinstance(value, bool) for value in values.values())
    if len(numbers) < len(values) or flags or key.rpartition(".")[2] in _IDENTIFIERS:
        levels = [Level(label.value(value), label.phrase(value)) for value in values.values()]
        if len({level.text for level in levels}) < len(levels):  # such as files of one name in different folders
            levels = [Level(text, text) for text in texts]
        return Factor(key, replace(label, values={}), levels), list(texts)
    order = sorted(numbers, key=numbers.__getitem__)
    label, size = rescale_label(label, [value for value in numbers.values() if math.isfinite(value)])
    scaled = [numbers[text] if size == 1 else numbers[text] / size for text in order]
    levels = [Level(label.value(each), label.phrase(each), each if math.isfinite(each) else None) for each in scaled]
    return Factor(key, label, levels, numeric=len(levels) > 1), order


def _read_levels(together: Sequence[str]) -> list[Variant]:
    """Parse settings of the form "key=a,b,c" that vary in step, and return one variant per step.

    For example, ["x=1,2", "y=3,4"] gives two variants: x=1 with y=3, and x=2 with y=4. A key may repeat a value, as
    long as no two steps are the same.
    """
    steps = _read_steps(together)
    if twice := [step for step, count in Counter(steps).items() if count > 1]:
        raise ValueError(f"has {' with '.join(value for _, value in twice[0])} twice")
    # The first key without a repeated value names the variants, and is the study's dimension.
    for index, column in enumerate(zip(*steps, strict=True)):
        if len(set(column)) == len(steps):
            return [Variant(name_value(*step[index]), step, (step[index],)) for step in steps]
    heading = " and ".join(label_of(key).noun for key, _ in steps[0])
    heading = heading[:1].upper() + heading[1:]
    return [
        Variant(
            " ".join(name_value(*each) for each in step),
            step,
            ((heading, ", ".join(label_of(key).phrase(parse_value(value)) for key, value in step)),),
        )
        for step in steps
    ]


def drop_repeated_steps(together: Sequence[str]) -> tuple[str, ...]:
    """Remove the repeated combinations of values from settings that vary in step.

    For example, ["x=1,1,2", "y=3,3,3"] becomes ("x=1,2", "y=3,3"). Invalid settings are returned unchanged.
    """
    try:
        columns = zip(*dict.fromkeys(_read_steps(together)), strict=True)
    except ValueError:  # `variants_of` reports it with all other mistakes
        return tuple(together)
    return tuple(f"{column[0][0]}={','.join(value for _, value in column)}" for column in columns)


def _read_steps(together: Sequence[str]) -> list[tuple[tuple[str, str], ...]]:
    """Parse settings of the form "key=a,b,c" that vary in step, and return the (key, value) pairs of each step."""
    lists = [[(key, value) for value in values] for key, values in map(_read_values, together)]
    if len(set(map(len, lists))) != 1:
        raise ValueError("keys that vary together need the same number of values")
    return list(zip(*lists, strict=True))


def _split(setting: str) -> tuple[str, str]:
    key, _, value = setting.partition("=")
    return key.strip(), value.strip()


def _read_values(written: str) -> tuple[str, list[str]]:
    key, text = _split(written)
    if not key or not text:
        raise ValueError("must be key=value,value,… or key=first..last:step")
    return key, values_of(text, repeats=True)
