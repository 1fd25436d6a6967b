"""The rules that complete a scenario's merged tables, in the order in which they apply.

A rule expands a shorthand, or fills in a default that follows from other keys. It never replaces a value that a layer
has given, so the rules leave a stored scenario as it is. They run before validation: any value may have the wrong type,
and a rule then leaves it for validation to report.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from quorbit.consensus.replica import ProtocolFacts, Replica
from quorbit.scenario.access_presets import fill_in_access
from quorbit.scenario.application import fill_in_abci_name
from quorbit.scenario.chains import join_hosts_to_satellites
from quorbit.scenario.checks.protocol import convert_integer_parameters, fill_in_code_folders, try_load_protocol
from quorbit.scenario.cities import expand_cities, separate_cities
from quorbit.scenario.command_keys import ResolvedCommand, resolve_command
from quorbit.scenario.compute import fill_in_compute
from quorbit.scenario.constellations import expand_all_shells
from quorbit.scenario.dishes import expand_dishes
from quorbit.scenario.host_sites import expand_sites
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.default_network import imply_network
from quorbit.scenario.merge.default_placement import fill_in_placement
from quorbit.scenario.merge.inferred_keys import infer_keys
from quorbit.scenario.merge.layers import Input, Layers, name_shells, tables_at
from quorbit.scenario.merge.moved_hosts import keep_host_values
from quorbit.scenario.merge.named_endpoints import resolve_names
from quorbit.scenario.merge.origin import Origin, record_origin
from quorbit.scenario.merge.protocol_swap import adapt_to_protocol
from quorbit.scenario.merge.run_length import convert_duration
from quorbit.scenario.merge.simple_defaults import fill_in_contact_defaults, fill_in_limits, fill_in_masks
from quorbit.scenario.merge.unshared_transactions import fill_in_misses
from quorbit.scenario.merge.unsigned_times import zero_signature_times
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import DEFAULT_START, Scenario
from quorbit.scenario.programs import expand_scenario_folder
from quorbit.scenario.station_table import StationTable, expand_station_table


@dataclass
class Loading:
    """A scenario's tables on their way through the rules, and what the rules have found."""

    given: Input
    layers: Layers
    load: Callable[[Input], Scenario]
    """Loads another input, for a rule that must know what an override has changed."""
    mistakes: list[Mistake] = field(default_factory=list)
    command: ResolvedCommand = field(default_factory=ResolvedCommand)
    protocol: type[Replica] | None = None
    """None if the tables name none, or it cannot be loaded."""
    origin: Origin = field(default_factory=Origin)
    written_stations: int = 0
    station_table: StationTable = field(default_factory=StationTable)
    excused: set[KeyPath] = field(default_factory=set)
    """The keys that get no warning if they have no effect."""

    @property
    def tables(self) -> dict[str, Any]:
        return self.layers.tables

    @property
    def folder(self) -> Path:
        return self.given.folder

    @property
    def facts(self) -> ProtocolFacts | None:
        return None if self.protocol is None else self.protocol.facts


def _infer_keys(loading: Loading) -> None:
    loading.mistakes += infer_keys(loading.layers, loading.given.tables)


def _name_shells(loading: Loading) -> None:
    groups = [*tables_at(loading.tables, "committee"), *tables_at(loading.tables, "follower")]
    expand_all_shells(groups, name_shells(loading.tables))


def _choose_start(loading: Loading) -> None:
    """Start with the first contact of a plan, or at the usual time. Element sets give their own when they are read."""
    fill_in_contact_defaults(loading.tables, loading.folder)
    if all(shell.get("pattern") != "elements" for shell in tables_at(loading.tables, "shell")):
        loading.tables.setdefault("start", DEFAULT_START)


def _start_replica_program(loading: Loading) -> None:
    loading.command = resolve_command(loading.tables, loading.folder, loading.layers.overrides)
    loading.mistakes += loading.command.mistakes


def _locate_code(loading: Loading) -> None:
    fill_in_code_folders(loading.tables, loading.folder)
    for program in tables_at(loading.tables, "program"):
        expand_scenario_folder(program, loading.folder)
    if isinstance(application := loading.tables.get("application"), dict):
        expand_scenario_folder(application, loading.folder)
        fill_in_abci_name(application)


def _adapt_to_protocol(loading: Loading) -> None:
    loading.protocol = try_load_protocol(loading.tables, loading.folder)
    if loading.protocol is not None:
        adapt_to_protocol(loading.layers, loading.protocol)
    for table in (loading.tables.get("consensus"), *tables_at(loading.tables, "committee")):
        convert_integer_parameters(table, loading.protocol)


def _convert_blocks_to_seconds(loading: Loading) -> None:
    loading.origin = record_origin(loading.layers)  # while the tables still have the number of blocks
    loading.mistakes += convert_duration(loading.tables, loading.protocol)


def _add_listed_stations(loading: Loading) -> None:
    """Expand `ground_stations`, which lists cities or names a file."""
    written = loading.tables.get("ground_station")
    loading.written_stations = len(written) if isinstance(written, list | tuple) else 0
    loading.mistakes += expand_cities(loading.tables, loading.folder)
    if not loading.given.is_stored:  # a stored station already names its city
        separate_cities(tables_at(loading.tables, "ground_station"))
    loading.station_table = expand_station_table(loading.tables, loading.folder, loading.protocol)
    loading.excused |= loading.station_table.explained


def _choose_network(loading: Loading) -> None:
    loading.origin = loading.origin.with_derived(imply_network(loading.layers))


def _keep_values_of_moved_hosts(loading: Loading) -> None:
    given = loading.given
    loading.excused |= keep_host_values(
        loading.layers, given.settings, load=lambda others: loading.load(given._replace(settings=others))
    )


def _place_hosts(loading: Loading) -> None:
    loading.mistakes += expand_sites(loading.tables)
    fill_in_placement(loading.tables)


def _fill_in_processing_times(loading: Loading) -> None:
    zero_signature_times(loading.tables, loading.facts)  # before a preset gives them
    fill_in_compute(loading.tables, tables_at(loading.tables, "committee"), loading.facts)


def _fill_in_load(loading: Loading) -> None:
    fill_in_misses(loading.tables, loading.facts)
    fill_in_limits(loading.tables)


def _fill_in_ground_links(loading: Loading) -> None:
    fill_in_access(loading.tables)
    expand_dishes(loading.tables, tables_at(loading.tables, "ground_station"))
    join_hosts_to_satellites(loading.tables)
    fill_in_masks(loading.tables)


def _resolve_names(loading: Loading) -> None:
    resolve_names(loading.tables, loading.folder)


RULES: Final[tuple[Callable[[Loading], None], ...]] = (
    _infer_keys,  # all later rules may ask for the model and the locations
    _name_shells,
    _choose_start,
    _start_replica_program,  # it tells the protocol's name
    _locate_code,
    _adapt_to_protocol,  # all later rules may ask for the protocol
    _convert_blocks_to_seconds,
    _add_listed_stations,
    _choose_network,  # it looks for uplinks, also in a file of stations
    _keep_values_of_moved_hosts,  # it may change a count, so it comes before the hosts are placed
    _place_hosts,
    _fill_in_processing_times,
    _fill_in_load,
    _fill_in_ground_links,
    _resolve_names,  # all other stations exist by now
)
