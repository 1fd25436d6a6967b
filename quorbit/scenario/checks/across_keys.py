"""Validation across scenario keys: values that are valid alone but not in combination.

Each check is a generator of mistakes in a draft (a partly validated scenario). A check stops silently on
`UnreadableError`, because the invalid key has already been reported.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from math import gcd, isinf
from pathlib import Path

from quorbit.network.delivery.delay_models import MODELS
from quorbit.network.mqtt.broker_address import check_broker
from quorbit.network.space.isl import STRIDES
from quorbit.network.space.walker import HIGHEST_SUN_SYNCHRONOUS_KM, MOST_EPOCH_DAYS
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.network.spreading.gossip import GossipRules
from quorbit.network.tables.table_files import TableError
from quorbit.network.tables.text_files import describe_files
from quorbit.scenario.base import UnreadableError
from quorbit.scenario.broadcast_keys import FULL_BLOCKS_ONLY
from quorbit.scenario.checks.application import check_application
from quorbit.scenario.checks.clients import check_batches, check_client, check_workload
from quorbit.scenario.checks.committee import check_committee_table, check_matrix_size
from quorbit.scenario.checks.contacts import check_bookings, check_contact_file, check_gsl_acquisition, check_station
from quorbit.scenario.checks.epochs import check_epochs, check_follower, check_membership
from quorbit.scenario.checks.exclusions import check_exclusions
from quorbit.scenario.checks.faults import check_fault
from quorbit.scenario.checks.fibre import check_customers, check_fibre, check_gateways
from quorbit.scenario.checks.programs import check_program
from quorbit.scenario.checks.protocol import (
    check_leaders,
    check_protocol,
    check_quorum,
    check_recovery,
    check_reversals,
)
from quorbit.scenario.checks.timeline import check_timeline
from quorbit.scenario.compute import VERIFICATION_KEYS
from quorbit.scenario.dishes import SLOT_S
from quorbit.scenario.files.data_files import read_peers, read_regions, read_rtts
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import ABSENT, Mistake, until_unreadable
from quorbit.scenario.models import Scenario
from quorbit.scenario.name_lookup import PLACES, Places
from quorbit.scenario.network_keys import Elements, Shell, Walker
from quorbit.scenario.place_names import place_key
from quorbit.scenario.quantities import unknown_name_message
lazy from quorbit.network.space.elements import read_elements


def check_across_keys(draft: Scenario) -> Iterator[Mistake]:
    """Run all checks across keys on a partly validated scenario, and yield their mistakes."""
    places = Places(draft)
    whole: tuple[Callable[[Places], Iterator[Mistake]], ...] = (
        check_names,
        check_duplicate_stations,
        check_laboratory_keys,
        check_uniform,
        check_reconfiguration_offset,
        check_background_traffic,
        check_delay_matrix,
        check_regions,
        check_terrestrial,
        check_customers,
        check_fibre,
        check_gateways,
        check_store_and_forward,
        check_bookings,
        check_gsl_acquisition,
        check_contact_file,
        check_dissemination,
        check_references,
        check_protocol,
        check_quorum,
        check_leaders,
        check_reversals,
        check_recovery,
        check_matrix_size,
        check_verification,
        check_mqtt,
        check_workload,
        check_batches,
        check_exclusions,
        check_timeline,
        check_epochs,
        check_membership,
        check_application,
    )
    for check in whole:
        yield from until_unreadable(check(places))
    each: tuple[tuple[str, Callable[..., Iterator[Mistake]]], ...] = (
        ("shell", check_walker),
        ("shell", check_links_to),
        ("shell", check_elements),
        ("ground_station", check_station),
        ("committee", check_committee_table),
        ("follower", check_follower),
        ("client", check_client),
        ("fault", check_fault),
        ("program", check_program),
    )
    for key, block_check in each:
        for index, block in enumerate(_tables_of(draft, key)):
            yield from until_unreadable(block_check(places, block, (key, index)))


def _tables_of(draft: Scenario, key: str) -> Sequence[object]:
    try:
        blocks: Sequence[object] = getattr(draft, key)
    except UnreadableError:
        return ()
    return blocks


def check_names(places: Places) -> Iterator[Mistake]:
    """Check that the names of shells, stations and committees are unique, and that no shell has a reserved name."""
    for key in ("shell", "ground_station", "committee"):
        blocks = _tables_of(places.draft, key)
        names = [getattr(block, "name", None) for block in blocks]
        counts = Counter(names)
        for index, name in enumerate(names):
            if name is not None and counts[name] > 1 and name in names[:index]:
                yield Mistake((key, index, "name"), "is taken; each needs its own", name)
            if key == "shell" and name in PLACES:
                yield Mistake((key, index, "name"), "is reserved for committee.on; use another", name)


def check_duplicate_stations(places: Places) -> Iterator[Mistake]:
    """Check that no ground station is listed twice under two spellings of its name."""
    first: dict[tuple[str, float, float], str] = {}
    for index, station in enumerate(places.draft.ground_station):
        there = place_key(station.name), round(station.latitude_deg, 2), round(station.longitude_deg, 2)
        other = first.setdefault(there, station.name)
        if other != station.name:
            yield Mistake(("ground_station", index, "name"), f'is the same station as "{other}"', station.name)


def check_walker(places: Places, shell: Shell, path: KeyPath) -> Iterator[Mistake]:
    """Check that the keys of a Walker shell agree with each other, and that its epoch is near the scenario's start."""
    if not isinstance(shell, Walker):
        return
    if shell.phasing >= shell.planes:
        allowed = f"must be between 0 and {shell.planes - 1}, one less than planes"
        yield Mistake((*path, "phasing"), allowed, shell.phasing)
    if abs(shell.cross_plane_shift) >= shell.satellites_per_plane:
        allowed = f"must be less than the {shell.satellites_per_plane} satellites of a plane, in either direction"
        yield Mistake((*path, "cross_plane_shift"), allowed, shell.cross_plane_shift)
    start = places.draft.start
    if shell.epoch is not None and start is not None and abs(start - shell.epoch).days > MOST_EPOCH_DAYS:
        allowed = f"must be within {MOST_EPOCH_DAYS:,} days of the start, {start:%Y-%m-%d}"
        yield Mistake((*path, "epoch"), allowed, shell.epoch)
    yield from check_orbits(shell, path)
    yield from check_strides(shell, path)


def check_orbits(shell: Walker, path: KeyPath) -> Iterator[Mistake]:
    """Check that a Walker shell's orbits are possible and are not specified in conflicting ways.

    For example, a sun-synchronous orbit has a maximum altitude.
    """
    highest_km = max(shell.altitudes_km)
    if isinstance(shell.inclination_deg, str) and highest_km > HIGHEST_SUN_SYNCHRONOUS_KM:
        text = f"is impossible above {HIGHEST_SUN_SYNCHRONOUS_KM:,.0f} km, and this shell reaches {highest_km:,g} km"
        yield Mistake((*path, "inclination_deg"), text, shell.inclination_deg)
    if shell.node_local_time is not None and shell.first_raan_deg:
        yield Mistake((*path, "node_local_time"), "takes the place of first_raan_deg; give one", shell.node_local_time)
    if shell.first_longitude_deg is not None and (shell.first_raan_deg or shell.node_local_time is not None):
        text = f"takes the place of {'first_raan_deg' if shell.first_raan_deg else 'node_local_time'}; give one"
        yield Mistake((*path, "first_longitude_deg"), text, shell.first_longitude_deg)
    if shell.plane_spacing_deg is not None and shell.plane_spacing_deg * shell.planes > 360:
        text = f"must be at most {360 / shell.planes:g}, or {shell.planes} planes go round more than once"
        yield Mistake((*path, "plane_spacing_deg"), text, shell.plane_spacing_deg)


def check_strides(shell: Walker, path: KeyPath) -> Iterator[Mistake]:
    """Check that a shell sets stride keys only with isl = "strides", and that the strides fit the shell's size.

    A stride says how far apart linked satellites are. For example, a cross-plane stride of 2 links orbital planes 0 and
    2.
    """
    if shell.isl != STRIDES:
        for key in ("in_plane_stride", "cross_plane_strides", "altitude_strides"):
            if (value := getattr(shell, key)) != type(shell).model_fields[key].default:
                yield Mistake((*path, key), f'belongs to isl = "{STRIDES}"', _as_written(value))
        return
    places, stride = shell.satellites_per_plane, shell.in_plane_stride
    if gcd(stride, places) > 1:
        text = f"must share no factor with satellites_per_plane = {places}, or planes fall apart into rings"
        yield Mistake((*path, "in_plane_stride"), text, stride)
    for key, count, what in (
        ("cross_plane_strides", max(2, shell.planes), "planes"),
        ("altitude_strides", len(shell.altitudes_km), "altitudes"),
    ):
        strides = getattr(shell, key)
        if len(set(strides)) < len(strides) or max(strides, default=0) >= count:
            text = f"must be different, and less than the number of {what}, {count}"
            yield Mistake((*path, key), text, _as_written(strides))


def _as_written(value: object) -> object:
    return list(value) if isinstance(value, tuple) else value


def check_links_to(places: Places, shell: Shell, path: KeyPath) -> Iterator[Mistake]:
    """Check that the shells to which `shell` links (`links_to`) exist and use a compatible link pattern."""
    names = tuple(getattr(other, "name", "") for other in places.draft.shell)
    for name in shell.links_to:
        if name == shell.name and shell.isl != STRIDES:
            yield Mistake((*path, "links_to"), "must name other shells, not itself", shell.links_to)
        elif name not in names:
            yield Mistake((*path, "links_to"), unknown_name_message(name, "shell", names), shell.links_to)
        elif (shell.isl == STRIDES) != (places.draft.shell[names.index(name)].isl == STRIDES):
            yield Mistake((*path, "links_to"), f'needs isl = "{STRIDES}" at both ends, or at neither', shell.links_to)


def check_elements(_: Places, shell: Shell, path: KeyPath) -> Iterator[Mistake]:
    """Check that a shell's file of element sets can be parsed, and that the shell has no `polar_cutoff_deg`."""
    if not isinstance(shell, Elements):
        return
    if shell.polar_cutoff_deg is not None:
        text = "is for Walker shells, not for element sets"
        yield Mistake((*path, "polar_cutoff_deg"), text, shell.polar_cutoff_deg)
    try:
        read_elements(shell.file)
    except (ValueError, OSError) as error:
        for line in str(error).splitlines():
            yield Mistake((*path, "file"), line, describe_files(shell.file, short=True))


def check_laboratory_keys(places: Places) -> Iterator[Mistake]:
    """Check that `[network]` has all keys that its model requires, and no keys of another model."""
    network = places.draft.network
    needed = MODELS[network.model].needed
    owners: dict[str, list[str]] = {}
    for model in MODELS.values():
        for key in model.needed:
            owners.setdefault(key, []).append(f'"{model.name}"')
    for key, names in owners.items():
        value = getattr(network, key, ABSENT)
        if value is None and key in needed:
            text = f'missing; model = "{network.model}" needs it'
            yield Mistake(("network", key), text)
        elif value not in (None, ABSENT) and key not in needed:
            text = f'belongs to model = {" or ".join(names)}, not to model = "{network.model}"'
            remedy = "" if network.laboratory else _advise_beside_geometry(key)
            yield Mistake(("network", key), text, value, remedy)


def _advise_beside_geometry(key: str) -> str:
    """Return both readings of a laboratory's key in a scenario that has satellites or cities."""
    instead = 'that model replaces the satellites and cities: to use it, set it and committee.on = "laboratory"'
    if any(key == model.file for model in MODELS.values()):
        return f"{instead}; for round-trip times between cities, name the file in network.terrestrial"
    return f'{instead}; to add a delay to theirs, use a [[fault]] with kind = "slow"'


def check_uniform(places: Places) -> Iterator[Mistake]:
    if "delay_low_ms" not in MODELS[places.draft.network.model].needed:
        return
    low, high = places.draft.network.values_ms
    if None not in (low, high) and low > high:
        yield Mistake(("network", "delay_low_ms"), f"must not be more than delay_high_ms = {high:g}", low)


def check_reconfiguration_offset(places: Places) -> Iterator[Mistake]:
    """Check that `reconfiguration_offset_s` is less than the reconfiguration interval, which must be finite."""
    offset_s, interval_s = (
        places.draft.network.reconfiguration_offset_s,
        places.draft.network.reconfiguration_interval_s,
    )
    path = ("network", "reconfiguration_offset_s")
    if offset_s and offset_s < SLOT_S and any(station.dish for station in places.draft.ground_station):
        return  # dishes pause at their own interval
    if offset_s and isinf(interval_s):
        yield Mistake(path, "needs a grid, and reconfiguration_interval_s = inf has none", offset_s)
    elif offset_s >= interval_s:
        yield Mistake(path, f"must be less than reconfiguration_interval_s = {interval_s:g}", offset_s)


def check_background_traffic(places: Places) -> Iterator[Mistake]:
    """Check the background traffic on inter-satellite links (`isl_busy`).

    It needs satellites, and must not delay a message by more than 1 s per link on average.
    """
    network, shells = places.draft.network, places.draft.shell
    if network.isl_busy and not shells:
        yield Mistake(
            ("network", "isl_busy"), "needs at least one [[shell]], whose links can be busy", network.isl_busy
        )
        return
    slowest_gbps = min(map(network.isl_rate_of, shells), default=network.isl_rate_gbps)
    wait_us = network.isl_wait_us_at(slowest_gbps)
    if wait_us > 1e6:
        ahead = "a packet" if network.isl_priority else f"isl_burst_mb = {network.isl_burst_mb:g}"
        wait = f"{wait_us / 1e6:.3g} s at each link, behind {ahead} at {slowest_gbps:g} Gbit/s"
        yield Mistake(("network", "isl_busy"), f"keeps messages waiting for {wait}; 1 s is the most", network.isl_busy)


def check_delay_matrix(places: Places) -> Iterator[Mistake]:
    network = places.draft.network
    file = network.delay_file
    if file is None:
        return
    mistakes = list(_check_data_file(network.matrix_reader, file, ("network", "file")))
    yield from mistakes
    if not (mistakes or "round_trips" in network.model_fields_set or network.matrix_reader(file).kind_stated):
        text = (
            "does not say what its numbers are; set network.round_trips = true if they are round trips, as in most"
            " published tables, or network.round_trips = false if they are one-way delays"
        )
        yield Mistake(("network", "file"), text, file.name)


def check_regions(places: Places) -> Iterator[Mistake]:
    if places.draft.network.regions_file is not None:
        yield from _check_data_file(read_regions, places.draft.network.regions_file, ("network", "regions_file"))


def check_terrestrial(places: Places) -> Iterator[Mistake]:
    """Check the settings for terrestrial links.

    `network.hybrid` needs ground stations and terrestrial links. A file of round-trip times must be valid and have
    station names as labels.
    """
    network = places.draft.network
    terrestrial = network.terrestrial
    if network.hybrid and terrestrial == "none":
        yield Mistake(("network", "hybrid"), 'needs terrestrial = "fibre" or a CSV of round-trip times', True)
    if network.hybrid and not places.station_names:
        yield Mistake(("network", "hybrid"), "needs ground stations", True)
    if isinstance(terrestrial, Path):
        wrong = list(_check_data_file(read_rtts, terrestrial, ("network", "terrestrial")))
        if not wrong and not read_rtts(terrestrial).labelled:
            text = "needs the names of the stations over its columns and before its rows"
            wrong.append(Mistake(("network", "terrestrial"), text, terrestrial.name))
        yield from wrong


def check_store_and_forward(places: Places) -> Iterator[Mistake]:
    """Check that `store_and_forward` is used only with a contact plan, or with satellites and model = "latency".

    Also check that `storage_mb` and `message_lifetime_s` are set only with `store_and_forward`.
    """
    network, path = places.draft.network, ("network", "store_and_forward")
    if not network.store_and_forward:
        for key in ("storage_mb", "message_lifetime_s"):
            value = getattr(network, key)
            if not isinf(value):
                yield Mistake(("network", key), "needs store_and_forward = true", value)
        return
    if network.model not in ("latency", "contacts"):
        yield Mistake(path, 'needs model = "latency" or "contacts", in which links come and go', True)
    elif network.model == "latency" and not places.draft.shell:
        yield Mistake(path, "needs at least one [[shell]], whose links come and go", True)
    if network.terrestrial != "none" and not network.hybrid:
        for number, block in enumerate(places.draft.committee):
            if block.on == "terrestrial":
                text = "uses only fibre, and never satellites; use hybrid = true"
                yield Mistake(("committee", number, "on"), text, block.on)


def check_dissemination(places: Places) -> Iterator[Mistake]:
    """Check that the broadcast method suits the network model, and validate the gossip and compact block settings."""
    network = places.draft.network
    how = network.dissemination
    if DISSEMINATIONS[how].over_links and (network.has_own_transport or not MODELS[network.model].queues):
        why = f', as "{network.model}" sends everything over connections' if network.has_own_transport else ""
        yield Mistake(("network", "dissemination"), f'goes over single links: it needs model = "links"{why}', how)
    kinds = [FULL_BLOCKS_ONLY, *(kind.name for kind in network.compact.receiver)]
    for index, name in enumerate(kinds[1:]):
        if name in kinds[: index + 1]:
            yield Mistake(("network", "compact", "receiver", index, "name"), "is taken; each needs its own", name)
    gossip = network.rules(GossipRules)
    for key, text in gossip.mistakes().items():
        yield Mistake(("network", "gossip", key), text, getattr(gossip, key))
    if gossip.peers_file is not None:
        yield from _check_data_file(read_peers, gossip.peers_file, ("network", "gossip", "peers_file"))


def check_references(places: Places) -> Iterator[Mistake]:
    """Check that a transaction reference in a compact block is smaller than a transaction.

    The check is skipped if a client reads its transactions, with their own sizes, from a file.
    """
    compact, draft = places.draft.network.compact, places.draft
    size_bytes = draft.workload.transaction_bytes
    traced = any(getattr(client, "trace", None) is not None for client in draft.client)
    if compact.enabled and not traced and compact.reference_bytes >= size_bytes:
        text = f"must be less than workload.transaction_bytes = {size_bytes}, or no block is ever compact"
        yield Mistake(("network", "compact", "reference_bytes"), text, compact.reference_bytes)


def check_verification(places: Places) -> Iterator[Mistake]:
    """Check that `[compute]` has all keys of its verification method, and no keys of another method."""
    compute = places.draft.compute
    if compute.verification == "published":
        text = 'needs the times of a preset, which differ between kinds of signatures; add preset = "server"'
        yield Mistake(("compute", "verification"), text, "published")
        return
    for verification, keys in VERIFICATION_KEYS.items():
        for key in keys:
            value = getattr(compute, key, ABSENT)
            if value is None and verification == compute.verification:
                yield Mistake(("compute", key), f'missing; verification = "{verification}" needs it, or a preset')
            elif value not in (None, ABSENT) and verification != compute.verification:
                text = f'belongs to verification = "{verification}", not to verification = "{compute.verification}"'
                yield Mistake(("compute", key), text, value)
            for number, table in enumerate(places.draft.committee if verification != compute.verification else ()):
                if (value := getattr(getattr(table, "compute", None), key, None)) is not None:
                    text = f'needs compute.verification = "{verification}"'
                    yield Mistake(("committee", number, "compute", key), text, value)


def check_mqtt(places: Places) -> Iterator[Mistake]:
    """Check that `mqtt.broker` is a valid URL or the name of a broker that Quorbit can start."""
    broker = places.draft.mqtt.broker
    if broker is None:
        return
    try:
        check_broker(broker)
    except ValueError as error:
        # Do not print a URL that may contain a password.
        yield Mistake(("mqtt", "broker"), str(error), ABSENT if "@" in broker else broker)


def _check_data_file(read: Callable[[Path], object], file: Path, path: KeyPath) -> Iterator[Mistake]:
    try:
        read(file)
    except TableError as error:
        yield Mistake(path, f"line {error.line} {error.text}", file.name)
