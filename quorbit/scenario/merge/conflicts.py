"""Decides between keys of different layers that cannot both hold: the key of the later layer wins.

A conflict within one layer is left for validation to report.
"""

from collections.abc import Iterable
from copy import replace
from typing import Any, Final

import numpy as np
from pydantic import TypeAdapter, ValidationError

from quorbit.consensus.float_sums import sum_in_order
from quorbit.example_menu import Example
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.node.protocol_registry import BUILT_IN, protocol_names
from quorbit.scenario.access_presets import STARLINK_ACCESS
from quorbit.scenario.compute import GroupCompute
from quorbit.scenario.host_sites import MOST_SITES, read_cities
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import FILE, Layers, find_preset, table_at, tables_at, value_at
from quorbit.scenario.merge.origin import ACCESS_PRESET, BLOCKS, DURATION
from quorbit.scenario.mistakes import Mistake, key_text
from quorbit.scenario.name_lookup import GROUND, PLANE, TERRESTRIAL
from quorbit.scenario.quantities import Count
from quorbit.scenario.workload import Workload

PROTOCOL: Final = ("consensus", "protocol")
COMMAND: Final = ("consensus", "command")
_RATE: Final = ("workload", "transactions_per_s")
_SIZE: Final = ("workload", "block_bytes")
_LIMIT: Final = ("workload", "block_max_bytes")
_DEFAULT_LIMIT_BYTES: Final[int] = Workload.model_fields["block_max_bytes"].default
_TIMES: Final = tuple(key for key in GroupCompute.model_fields if key != "preset")


def settle_conflicts(layers: Layers) -> None:
    _settle_duration(layers)
    _settle_program(layers)
    _settle_load(layers)
    _settle_transport(layers)
    _settle_bundle(layers, ("compute", "preset"), _TIMES)
    _settle_access(layers)
    for index in range(len(tables_at(layers.tables, "committee"))):
        _settle_bundle(layers, ("committee", index, "compute", "preset"), _TIMES)
        _settle_placement(layers, ("committee", index))
        _fit_weights(layers, ("committee", index))
    for index in range(len(tables_at(layers.tables, "fault"))):
        _keep_later(layers, ("fault", index, "count"), ("fault", index, "share"))
    _mark_variant(layers)


def advise_on_relays(layers: Layers, mistake: Mistake) -> Mistake:
    """Add a remedy to a mistake in an inherited table without stake, of which the user may not even know."""
    path = mistake.path[:2]
    table = table_at(layers.tables, *path)
    is_inherited = {mistake.path, (*path, "name")} <= layers.inherited
    if mistake.remedy or not is_inherited or path[0] != "committee" or table.get("weight") != 0:
        return mistake
    if len(tables_at(layers.tables, "committee")) == 1:  # the last table cannot be dropped
        return mistake
    name = table["name"]
    return replace(
        mistake, remedy=f'to run without the preset\'s host group "{name}", add --set committee.{name}.count=0'
    )


def _settle_duration(layers: Layers) -> None:
    if not layers.are_from_one_list(DURATION, BLOCKS):  # in one list, the time is a limit
        _keep_later(layers, DURATION, BLOCKS)


def _keep_later(layers: Layers, one: KeyPath, other: KeyPath) -> None:
    """Drop the earlier of two keys that say the same thing in different ways."""
    for later, earlier in ((one, other), (other, one)):
        if layers.is_later(later, earlier):
            layers.drop(earlier)


def _settle_program(layers: Layers) -> None:
    """Choose between a protocol in Python and a replica program. Any other name may be the program's own."""
    name = layers.get(PROTOCOL)
    if layers.rank(COMMAND) > layers.rank(PROTOCOL):
        for path in (PROTOCOL, ("consensus", "command_hash")):
            if layers.is_later(COMMAND, path):
                layers.drop(path)
    elif layers.is_later(PROTOCOL, COMMAND) and isinstance(name, str) and _is_python_protocol(name):
        for key in ("command", "command_files", "command_hash"):
            layers.drop(("consensus", key))


def _is_python_protocol(name: str) -> bool:
    return name in BUILT_IN or ":" in name or name in protocol_names()


def _settle_load(layers: Layers) -> None:
    for source in (("client",), ("application",)):  # these bring the load, so a fixed size becomes the limit
        if layers.get(source) not in (None, [], ()):
            if layers.is_later(source, _SIZE):
                layers.tables["workload"].setdefault("block_max_bytes", layers.get(_SIZE))
            layers.displace([_RATE, _SIZE], by=source)
    size = layers.get(_SIZE)
    is_large = isinstance(size, int | float) and size > _DEFAULT_LIMIT_BYTES
    if is_large and layers.is_later(_RATE, _SIZE) and find_preset(layers.tables):
        # A preset's size is the mean of real blocks, so the chain's limit is no lower.
        layers.tables["workload"].setdefault("block_max_bytes", size)
    layers.displace([_RATE], by=_SIZE)
    layers.displace([_SIZE], by=_RATE)
    overrides_agree = layers.rank(_SIZE) > FILE and layers.get(_SIZE) == layers.get(_LIMIT)
    if not overrides_agree:
        layers.displace([_LIMIT], by=_SIZE)
        layers.displace([_SIZE], by=_LIMIT)


def _settle_transport(layers: Layers) -> None:
    """Drop a preset's transport if the user chooses a way of sending that has no connections."""
    kind, network = ("network", "transport", "kind"), table_at(layers.tables, "network")
    method = DISSEMINATIONS.get(str(network.get("dissemination")))
    is_stored = network.get("store_and_forward", network.get("model") == "contacts") is True
    if "real_chain" in layers.tables and kind in layers.inherited and (is_stored or (method and method.over_links)):
        layers.report([kind], "these messages travel without connections")
        layers.drop(kind)


def _settle_access(layers: Layers) -> None:
    """Let a scenario's own access delay replace a constellation's whole preset, so that 0 means none."""
    if not layers.is_own(ACCESS_PRESET) and any(layers.is_given(("network", key)) for key in STARLINK_ACCESS):
        layers.drop(ACCESS_PRESET)
    _settle_bundle(layers, ACCESS_PRESET, STARLINK_ACCESS)


def _settle_bundle(layers: Layers, preset: KeyPath, keys: Iterable[str]) -> None:
    """Let the key `preset` replace the `keys` of its table for which it stands."""
    times = [(*preset[:-1], key) for key in keys]
    # The user's overrides of single times refine a preset in whichever order they come, as they do in a file.
    layers.displace([path for path in times if layers.rank(path) <= FILE or layers.is_quiet(preset)], by=preset)


def _settle_placement(layers: Layers, path: KeyPath) -> None:
    table = table_at(layers.tables, *path)
    cities = (*path, "cities")
    for key in ("select", "offset", "near"):
        if layers.is_later(cities, (*path, key)):
            layers.drop((*path, key))
    conflicts = [key for key in ("select", "on") if key in table and table[key] not in (TERRESTRIAL, GROUND)]
    if "cities" not in table or not conflicts:
        return
    # The hosts of a copied preset can move without deleting its cities.
    is_copy = "real_chain" in layers.tables and layers.rank(cities) == FILE
    if is_copy or all(layers.is_later((*path, key), cities) for key in conflicts):
        _leave_cities(layers, path, table)


def _leave_cities(layers: Layers, path: KeyPath, table: dict[str, Any]) -> None:
    """Drop the `cities` of a table that has moved. It keeps its size, unless `select` decides that."""
    select = table.get("select", "spread")
    if isinstance(select, str) and select != "all" and not select.startswith(PLANE):
        try:
            table["count"] = read_cities(table)[1]
        except ValidationError:
            return
    else:
        has_weights = isinstance(select, str) and isinstance(table.get("weight"), list)
        for key in ("count", "weight") if has_weights else ("count",):
            if (*path, key) in layers.inherited:
                layers.drop((*path, key))
    layers.drop((*path, "cities"))


def _fit_weights(layers: Layers, path: KeyPath) -> None:
    """Fit the inherited weights of a group to its number of replicas, so that it keeps its stake."""
    table = table_at(layers.tables, *path)
    if (*path, "weight") not in layers.inherited:
        return
    select = table.get("select")
    try:
        count = TypeAdapter(Count).validate_python(len(select) if isinstance(select, list) else table.get("count"))
    except ValidationError:
        return
    if isinstance(table.get("weight"), list):
        _spread_weights(layers, path, count)
    else:
        _divide_stake(layers, path, count)


def _divide_stake(layers: Layers, path: KeyPath, count: int) -> None:
    """Divide the stake of a preset's group with one weight for all among `count` replicas."""
    # A stake counts only beside that of another group, and not under epochs, which need equal weights.
    if len(tables_at(layers.tables, "committee")) == 1 or layers.get(("consensus", "epochs")) is not None:
        return
    table = table_at(layers.tables, *path)
    for own in tables_at(find_preset(layers.tables), "committee"):
        if (own["name"], own["weight"]) == (table.get("name"), table.get("weight")):
            layers.adapt((*path, "weight"), own["weight"] * own["count"] / count)


def _spread_weights(layers: Layers, path: KeyPath, count: int) -> None:
    """Spread a list of weights over `count` replicas, with the same sum and concentration."""
    table = table_at(layers.tables, *path)
    weights = table["weight"]
    if count == len(weights) or count > MOST_SITES:
        return
    cumulative = np.interp(np.linspace(0, len(weights), count + 1), range(len(weights) + 1), np.cumsum([0, *weights]))
    layers.adapt((*path, "weight"), [float(f"{weight:.4g}") for weight in np.diff(cumulative)])
    largest = max(table["weight"]) / sum_in_order(weights)
    layers.warnings.append(
        f"the {len(weights)} inherited values of {key_text((*path, 'weight'))} are spread over {count:,} replicas, of"
        f" which the largest has {100 * largest:.3g} % of their stake; for equal stakes, give one number"
    )


def _mark_variant(layers: Layers) -> None:
    """Replace an inherited description if the protocol or the committee is no longer the one that it describes."""
    base = Example(layers.base).tables if layers.base else find_preset(layers.tables)
    own = [path for path in layers.written() if path[0] == "committee" or path in (PROTOCOL, COMMAND)]
    is_resized = "chain" not in base and len(tables_at(base, "committee")) != len(tables_at(layers.tables, "committee"))
    if "title" in base and (is_resized or any(layers.get(path) != value_at(base, path) for path in own)):
        title = f"Variant of: {base['title']}"
        # An emulation gives an answer only if there is a question.
        marked = {"title": title, "question": title, "expectation": ""}
        layers.tables |= {key: text for key, text in marked.items() if (key,) in layers.inherited}
