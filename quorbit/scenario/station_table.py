"""Expands `ground_stations` where it names a file, and reports that file's untidy rows."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Final

from quorbit.consensus.replica import Lottery, Replica
from quorbit.network.tables.table_files import TableError
from quorbit.scenario.cities import separate_cities
from quorbit.scenario.files.data_files import read_rtts
from quorbit.scenario.files.station_files import RATES, StationUse, read_stations
from quorbit.scenario.files.untidy_rows import MOST_NAMED, Flaw, StationRow, describe_flaws, describe_share
from quorbit.scenario.host_values import station_hosts
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import table_at, tables_at, walk
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import Scenario
from quorbit.scenario.name_lookup import GROUND, TERRESTRIAL
from quorbit.scenario.network_keys import LABORATORY_MODELS
from quorbit.scenario.place_names import place_key, without_number
from quorbit.scenario.quantities import existing_file, in_short

_STATION_USERS: Final = ("committee", "follower", "client", "program", "fault")
"""The arrays of tables that can name or count stations."""


@dataclass(frozen=True)
class StationTable:
    """What reading a scenario's station file has found. It is empty if there is no such file."""

    file: Path | None = None
    rows: Sequence[StationRow] = ()
    lines: Mapping[KeyPath, tuple[Path, int]] = field(default_factory=dict)
    """The file and the line of each station."""
    warnings: tuple[str, ...] = ()
    mistakes: Sequence[Mistake] = ()
    explained: frozenset[KeyPath] = frozenset()
    """The keys of which `warnings` say where they act, so that they need no warning as unused keys."""

    def explain(self, mistakes: Sequence[Mistake]) -> Iterator[str]:
        """Yield a sentence on the rows that were left out, if `mistakes` may be in counting or naming one of them."""
        if not all(row.is_used for row in self.rows) and any(each.path[0] in _STATION_USERS for each in mistakes):
            yield f"{self.file}: {describe_flaws(self.rows, [0.0] * len(self.rows))}"

    def untidy_warning(self, scenario: Scenario, *, from_file: bool) -> Iterator[str]:
        """Yield the warning about untidy rows. It needs the loaded scenario, which decides the default weights.

        A scenario `from_file` may be a stored one, which has the rows of its table as stations of its own.
        """
        if self.file is None:
            yield from _warn_of_stations_at_zero(scenario) if from_file else ()
            return
        given: dict[object, float] = {}
        if any(Flaw.NO_STAKE in row.flaws for row in self.rows):
            hosts = (*station_hosts(scenario, number) for number in range(len(scenario.committee)))
            given = {host.station.name: host.weight for host in hosts}
        stakes = [given.get(row.keys["name"], 0.0) if Flaw.NO_STAKE in row.flaws else row.stake for row in self.rows]
        if text := describe_flaws(self.rows, [stake or 0.0 for stake in stakes]):
            yield f"{self.file}: {text}"


def _warn_of_stations_at_zero(scenario: Scenario) -> Iterator[str]:
    """Warn of several stations at 0, 0. A single one may have been put there on purpose."""
    stations = scenario.ground_station
    found = [each for each in stations if each.latitude_deg == each.longitude_deg == 0]
    if found[1:]:
        part, whole = ([each.weight or 0.0 for each in some] for some in (found, stations))
        share = describe_share(part, whole, "the stations' stake")
        names = in_short([each.name for each in found], MOST_NAMED)
        yield f"{Flaw.AT_ZERO.value}: {len(found):,} stations{share} ({names})"


def expand_station_table(tables: dict[str, object], folder: Path, protocol: type[Replica] | None) -> StationTable:
    """Replace the key `ground_stations`, which names a file, by that file's stations in the parsed `tables`.

    An invalid file leaves `tables` unchanged.
    """
    file = tables.get("ground_stations")
    stations = tables.get("ground_station", [])
    if not isinstance(file, str) or not isinstance(stations, list):
        return StationTable()  # `Reader` reports the wrong type
    try:
        path = existing_file(Path(file), {"folder": folder})
        read = read_stations(path, _use_of(tables, folder, protocol))
    except TableError as error:
        return StationTable(mistakes=[Mistake(("ground_stations",), f"line {error.line} {error.text}", file)])
    except ValueError:
        return StationTable()  # `Reader` reports the missing file
    del tables["ground_stations"]
    separate_cities([table for _, table in read.tables])
    lines: dict[KeyPath, tuple[Path, int]] = {
        ("ground_station", len(stations) + index): (folder / file, line) for index, (line, _) in enumerate(read.tables)
    }
    tables["ground_station"] = [*stations, *(table for _, table in read.tables)]
    rates = ((*station, "gsl_rate_mbps", key) for station in lines for key in RATES.values())
    return StationTable(
        path, read.rows, lines, read.warnings, explained=frozenset(rates if read.explains_rates else ())
    )


def _use_of(tables: dict[str, object], folder: Path, protocol: type[Replica] | None) -> StationUse:
    network = table_at(tables, "network")
    hosts = [each for each in tables_at(tables, "committee") if each.get("on") in (GROUND, TERRESTRIAL)]
    hosts = [each for each in hosts if "cities" not in each]
    has_relays = protocol is not None and isinstance(protocol.facts.shape, Lottery)
    named = cache(lambda: {place_key(name) for name in _named_places(tables, folder)})
    is_stored = bool(network.get("store_and_forward"))
    return StationUse(
        satellites=bool(tables.get("shell")) and network.get("model") not in LABORATORY_MODELS,
        store_and_forward=is_stored,
        host_rates=bool(hosts) and not is_stored and table_at(network, "transport").get("kind") != "none",
        voters=not has_relays and any(isinstance(each.get("select", "spread"), str) for each in hosts),
        epochs="epochs" in table_at(tables, "consensus"),
        names_place=lambda name: place_key(name) in named(),
    )


def _named_places(tables: dict[str, object], folder: Path) -> Iterator[str]:
    """Yield the words by which the parsed `tables`, or their file of round trips, may refer to a station or a city."""
    for path, value in walk({array: tables_at(tables, array) for array in _STATION_USERS}):
        if path[-2:-1] == ("cities",):
            yield str(path[-1])
        elif isinstance(value, str):
            yield from (without_number(re.sub(r"^(link/)?(city|gs|net)/", "", end)) for end in value.split("~"))
    if isinstance(file := table_at(tables, "network").get("terrestrial"), str):
        with suppress(TableError, ValueError):  # it names no file, or the file has its own check
            yield from read_rtts(existing_file(Path(file), {"folder": folder})).labels
