"""Validation of `[[committee]]` tables: the location, selection and number of replicas."""

from collections.abc import Callable, Iterator
from pathlib import Path

from quorbit.consensus.float_sums import sum_in_order
from quorbit.network.tables.table_files import TableError
from quorbit.scenario.base import UnreadableError
from quorbit.scenario.broadcast_keys import FULL_BLOCKS_ONLY
from quorbit.scenario.checks.exclusions import allows
from quorbit.scenario.checks.protocol import check_own_parameters, facts_of, is_lottery
from quorbit.scenario.cities import find_place, suggest_city
from quorbit.scenario.constellations import ALL_SHELLS
from quorbit.scenario.features import Feature
from quorbit.scenario.files.data_files import DelayMatrix, read_rtts
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import Mistake, key_text, until_unreadable
from quorbit.scenario.models import HOST_KEYS, CommitteeTable
from quorbit.scenario.name_lookup import (
    GROUND,
    LABORATORY,
    PLACES,
    PLANE,
    TERRESTRIAL,
    Places,
    format_shell_names,
    shells_of,
)
from quorbit.scenario.network_keys import LABORATORY_MODELS
from quorbit.scenario.quantities import did_you_mean, unknown_name_message

_SELECTIONS = ("all", "spread", "stratified", "random", "first", "compact")


def check_committee_table(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    """Check the location at which the `[[committee]]` table `block` places its replicas.

    The location must exist, suit the network model, and have enough endpoints.
    """
    for check in (
        _check_location,
        _check_network_model,
        _check_select,
        _check_offset,
        _check_compact,
        _check_count,
        _check_region,
        _check_receiver,
        _check_lengths,
        _check_weight,
        _check_station_weights,
        check_own_parameters,
    ):
        yield from until_unreadable(check(places, block, path))


def _check_location(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    if block.on in (GROUND, TERRESTRIAL):
        if not places.population(block) and (isinstance(block.select, str) or not places.station_names):
            text = 'needs at least one [[ground_station]], or ground_stations = "cities"'
            remedy = "or give this table cities = { Frankfurt = 3, Tokyo = 1 }" if path[0] == "committee" else ""
            yield Mistake((*path, "on"), text, block.on, remedy)
        has_closed_shells = places.draft.shell and not any(shell.ground_links for shell in places.draft.shell)
        if block.on == GROUND and has_closed_shells:
            yield Mistake((*path, "on"), "needs a [[shell]] with ground_links = true to connect through", block.on)
        return
    shells = shells_of(block)
    for name in shells:
        if name == ALL_SHELLS and not places.draft.shell:
            text = 'needs satellites; add a constellation, such as constellation = "starlink", or a [[shell]]'
            yield Mistake((*path, "on"), text, name)
        elif places.shell(name) is None:
            names = (*(shell.name for shell in places.draft.shell), *(PLACES if isinstance(block.on, str) else ()))
            menu = ", ".join(f'"{name}"' for name in dict.fromkeys(names))
            yield Mistake((*path, "on"), f"must be one of {menu}{did_you_mean(name, names)}", name)
    if len(set(shells)) < len(shells) or not block.on:
        yield Mistake((*path, "on"), "must name at least one shell, and each once", list(shells))


def _check_network_model(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    network = places.draft.network
    if block.on == LABORATORY and not network.laboratory:
        menu = ", ".join(f'"{model}"' for model in LABORATORY_MODELS)
        yield Mistake((*path, "on"), f"needs a laboratory network: [network] model one of {menu}", block.on)
    elif block.on != LABORATORY and network.laboratory:
        text = f'must be "laboratory", the only location in a network of model = "{network.model}"'
        yield Mistake((*path, "on"), text, block.on)
    elif block.on == TERRESTRIAL and network.terrestrial == "none":
        yield Mistake((*path, "on"), 'needs [network] terrestrial = "fibre" or a CSV', block.on)
    elif block.on == TERRESTRIAL and isinstance(network.terrestrial, Path):
        matrix = _read_matrix(read_rtts, network.terrestrial)
        known = places.labels_in(matrix)
        own = (places.station_names[at] for at in _stations_of(places, block))
        unknown = [name for name in own if name not in known and matrix.labelled]
        if unknown:
            text = f"{network.terrestrial.name} has no round-trip times for {', '.join(unknown[:3])}"
            yield Mistake((*path, "on"), text, block.on)


def _stations_of(places: Places, block: CommitteeTable) -> list[int]:
    """Return the indices of the stations that a table on the ground lists, or from which it selects."""
    stations = places.draft.ground_station
    listed = None if isinstance(block.select, str) else {endpoint.partition("/")[2] for endpoint in block.select}
    return [at for at, each in enumerate(stations) if (each.has_antenna if listed is None else each.name in listed)]


def _check_region(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    network = places.draft.network
    if network.model != "internet":
        if block.region is not None:
            remedy = f'for that place, write cities = "{block.region}"' if find_place(block.region) else ""
            yield Mistake((*path, "region"), 'needs [network] model = "internet"', block.region, remedy)
    elif block.region is None:
        yield Mistake((*path, "region"), 'missing; model = "internet" needs it')
    elif network.regions_file is not None and block.region not in places.regions:
        yield Mistake((*path, "region"), unknown_name_message(block.region, "region", places.regions), block.region)


def _check_receiver(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    compact, receiver = places.draft.network.compact, block.receiver
    if receiver is None:
        return
    known = (FULL_BLOCKS_ONLY, *(kind.name for kind in compact.receiver))
    if not compact.enabled:
        yield Mistake((*path, "receiver"), "needs [network.compact] enabled = true", receiver)
    elif receiver not in known:
        yield Mistake((*path, "receiver"), unknown_name_message(receiver, "receiver", known), receiver)


def _check_lengths(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    for key in HOST_KEYS:
        values = getattr(block, key)
        if isinstance(values, tuple) and len(values) != (count := places.members(block)):
            text = f"has {len(values):,} entries for {count:,} replicas; give one for each, or one number for all"
            yield Mistake((*path, key), text)


def _check_weight(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    path, protocol = (*path, "weight"), places.draft.consensus.protocol
    if 0 in block.weights and facts_of(protocol) is not None and not is_lottery(protocol):
        text = f"must be more than 0 under {protocol}: only a miner can just relay"
        if allows(places, Feature.FOLLOWERS):
            text += "; others are a [[follower]]"
        remedy = ""
        if isinstance(block.weight, float) and (
            total := sum_in_order(sum_in_order(each.weights) for each in places.draft.committee)
        ):
            key = f"committee.{block.name or path[1]}.weight"
            remedy = f"to let these vote with a small stake, add --set {key}={total / 10_000:.1g}"
        yield Mistake(path, text, block.weight, remedy)
    elif block is places.draft.committee[0] and not any(any(each.weights) for each in places.draft.committee):
        yield Mistake(path, "must be more than 0 for some replica, or no block is ever mined", block.weight)


def _check_station_weights(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    protocol, stations = places.draft.consensus.protocol, places.draft.ground_station
    if block.on not in (GROUND, TERRESTRIAL) or facts_of(protocol) is None or path[0] == "follower":
        return
    own = _stations_of(places, block)
    relays = [at for at in own if stations[at].weight == 0]
    if not relays:
        return
    path = ("ground_station", relays[0], "weight")
    if not is_lottery(protocol):
        text = f"must be more than 0 under {protocol}: only a miner can just relay"
        yield Mistake(path, f"{text}; leave out the stations without stake, or give them a small one", 0)
    elif relays == own and not any(any(each.weights) for each in places.draft.committee if each is not block):
        yield Mistake(path, "must be more than 0 for some replica, or no block is ever mined", 0)


def _check_select(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    select = block.select
    if not isinstance(select, str):
        yield from _check_listed_endpoints(places, block, select, path)
    elif select.startswith(PLANE):
        yield from _check_plane(places, block, select, path)
    elif select not in _SELECTIONS:
        menu = ", ".join(f'"{name}"' for name in _SELECTIONS)
        text = f'must be one of {menu}, "plane:N", or a list of endpoints{did_you_mean(select, _SELECTIONS)}'
        yield Mistake((*path, "select"), text, select)


def _check_plane(places: Places, block: CommitteeTable, select: str, path: KeyPath) -> Iterator[Mistake]:
    if block.on in PLACES:
        yield Mistake((*path, "select"), f'has no meaning on "{block.on}", which has no planes', select)
        return
    if len(shells_of(block)) > 1:
        yield Mistake((*path, "select"), "is for one shell, not for several", select)
        return
    shell = places.shell(shells_of(block)[0])
    number = select.removeprefix(PLANE)
    if shell is not None and not (number.isdecimal() and int(number) < (planes := places.planes(shell))):
        text = (
            f"must be plane:0 to plane:{planes - 1}"
            if planes
            else f'shell "{shell.name}" has no recognisable orbital planes'
        )
        yield Mistake((*path, "select"), text, select)


def _check_listed_endpoints(
    places: Places, block: CommitteeTable, names: tuple[str, ...], path: KeyPath
) -> Iterator[Mistake]:
    if block.on == LABORATORY:
        yield Mistake((*path, "select"), "has no use in a laboratory, whose replicas are numbered; give count")
        return
    if not names:
        yield Mistake((*path, "select"), "needs at least one endpoint", list(names))
    kinds: dict[tuple[str, ...], tuple[str, ...]] = {(GROUND,): ("gs/",), (TERRESTRIAL,): ("net/",)}
    on = (block.on,) if isinstance(block.on, str) else block.on
    prefixes = kinds.get(on, tuple(f"sat/{name}/" for name in on))
    first_index: dict[str, int] = {}
    for index, name in enumerate(names):
        if not name.startswith(prefixes):
            where = " or ".join(f'"{name}"' for name in on)
            shell = places.shell(on[0])
            example = f"{prefixes[0]}NAME" if shell is None else places.first_satellite(shell)
            text = f"must be an endpoint of {where}, such as {example}"
            yield Mistake((*path, "select", index), text, name)
        elif (why := places.endpoint_mistake(name)) is not None:
            yield Mistake((*path, "select", index), why, name)
        elif (first := first_index.setdefault(name, index)) < index:
            yield Mistake((*path, "select", index), f"is already listed as {key_text((*path, 'select', first))}", name)


def _check_offset(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    if block.offset is not None and (block.select not in ("spread", "stratified", "random") or block.on == LABORATORY):
        yield Mistake((*path, "offset"), 'is for select = "spread", "stratified" or "random"', block.offset)


def _check_compact(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    if block.select != "compact":
        if block.near is not None:
            yield Mistake((*path, "near"), 'is for select = "compact"', block.near)
    elif not shells_of(block):
        yield Mistake((*path, "select"), f'chooses satellites, and has no meaning on "{block.on}"', block.select)
    else:
        yield from check_centre(places, block.near, (*path, "near"))


def check_centre(places: Places, near: str | None, path: KeyPath) -> Iterator[Mistake]:
    """Check that `near`, the place above which replicas are to be clustered, is a ground station or a known city."""
    if near is None:
        yield Mistake(path, 'missing; select = "compact" needs a ground station or a city, such as "Frankfurt"')
    elif places.coordinates(near) is None:
        hint = did_you_mean(near, places.station_names) or suggest_city(near)
        yield Mistake(path, f"must be the name of a [[ground_station]], a known city or a cloud region{hint}", near)


def _check_count(places: Places, block: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    population = places.population(block)
    if population is None:
        if block.count is None:
            yield Mistake((*path, "count"), "missing; how many replicas the laboratory has")
        return
    if block.count is None or (not population and isinstance(block.select, str)):  # `_check_location` reports that
        return
    shells = shells_of(block)
    what = f"satellites of {format_shell_names(shells)}" if shells else "ground stations"
    whole = block.select == "all" or block.select not in _SELECTIONS
    if block.count > population and isinstance(block.select, str):
        yield Mistake((*path, "count"), f"must be at most {population}, the number of {what}", block.count)
    elif whole and block.count != (size := population if block.select == "all" else places.members(block)):
        text = f"must be {size}, as many as select takes, or be left out"
        yield Mistake((*path, "count"), text, block.count)


def check_matrix_size(places: Places) -> Iterator[Mistake]:
    """Check that the delay matrix or the contact plan in `network.file` has a location for each replica."""
    network = places.draft.network
    if network.model not in ("matrix", "contacts") or network.file is None:
        return
    rows = len(places.contact_nodes or _read_matrix(network.matrix_reader, network.file).labels)
    if places.laboratory_members > rows:
        last = max(index for index, block in enumerate(places.draft.committee) if block.on == LABORATORY)
        text = f"makes {places.laboratory_members} replicas, but {network.file.name} has {rows} places"
        yield Mistake(("committee", last, "count"), text, places.draft.committee[last].count)


def _read_matrix(read: Callable[[Path], DelayMatrix], file: Path) -> DelayMatrix:
    try:
        return read(file)
    except TableError:
        raise UnreadableError("file") from None  # the file has its own check
