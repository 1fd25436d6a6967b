"""Lookup and validation of the names in a scenario: shells, planes, endpoints, replicas and links.

The lookups work on a partly validated scenario. They raise `UnreadableError` if they need a key that is invalid.
"""

from collections.abc import Sequence
from functools import cached_property
from typing import Final

import numpy as np

from quorbit.network.arrays import NO_PLANE
from quorbit.network.space.link_names import IN_ORBIT, REPLICAS_AT
from quorbit.network.tables.table_files import TableError
from quorbit.scenario.base import UnreadableError
from quorbit.scenario.cities import find_place, suggest_city
from quorbit.scenario.epoch_keys import DEFAULT_VOTERS, Follower
from quorbit.scenario.files.data_files import DelayMatrix, read_regions
from quorbit.scenario.models import CommitteeTable, Scenario
from quorbit.scenario.network_keys import Elements, Shell, Walker
from quorbit.scenario.place_names import PlaceNames, city_key
from quorbit.scenario.quantities import did_you_mean, in_short, unknown_name_message
lazy from quorbit.network.space.elements import median_epoch, read_elements
lazy from quorbit.network.space.usable_satellites import fleet_at
lazy from quorbit.scenario.files.contact_files import read_contacts

GROUND: Final = "ground"
TERRESTRIAL: Final = "terrestrial"
LABORATORY: Final = "laboratory"
PLACES: Final = (GROUND, TERRESTRIAL, LABORATORY)
ORBIT: Final = "orbit"
DRAWN: Final = ("stratified", "random")
"""The values of `committee.select` that draw endpoints at random."""
PLANE: Final = "plane:"
_PLACE_OF: Final = {"sat": ORBIT, "gs": GROUND, "net": TERRESTRIAL, "lab": LABORATORY}
_PARTS_WITH_PLANE: Final = 4


def table_number(scenario: Scenario, index: int) -> int:
    """Return the number that overrides use for a `[[committee]]` table. They still count those with count = 0."""
    for dropped in scenario._sources.dropped_tables:
        index += dropped <= index
    return index


def committee_key(scenario: Scenario, index: int) -> str:
    """Return the beginning of an override for a `[[committee]]` table: with its name, if there are several."""
    name = scenario.committee[index].name
    has_others = len(scenario.committee) > 1 or scenario._sources.dropped_tables
    return f"committee.{name if name and has_others else table_number(scenario, index)}"


def place_of(endpoint: str) -> str:
    """Return an endpoint's type of location: orbit, ground, terrestrial, or laboratory (no physical position)."""
    return _PLACE_OF[endpoint.split("/")[0]]


def plane_of(endpoint: str) -> str | None:
    """Return the plane in a Walker satellite's name, such as s1/03, or None for other endpoints."""
    parts = endpoint.split("/")
    return "/".join(parts[1:3]) if len(parts) == _PARTS_WITH_PLANE and parts[0] == "sat" else None


def group_of(endpoint: str) -> str:
    """Return an endpoint's group: its orbital plane, else its shell, else its type of location, such as ground."""
    place = place_of(endpoint)
    return plane_of(endpoint) or (endpoint.split("/")[1] if place == ORBIT else place)


def shells_of(block: CommitteeTable) -> tuple[str, ...]:
    """Return the names of the shells on which the `[[committee]]` table `block` places replicas; empty if none."""
    if isinstance(block.on, str):
        return () if block.on in PLACES else (block.on,)
    return block.on


def as_committee_table(follower: Follower) -> CommitteeTable:
    """Return the `[[committee]]` table that selects the same endpoints as a `[[follower]]` table."""
    return CommitteeTable.model_construct(on=follower.on, select=follower.select, count=follower.count)


def format_shell_names(shells: Sequence[str]) -> str:
    """Format shell names for a message: `shell "s1"` or `shells "s1", "s2"`."""
    noun = "shells" if len(shells) > 1 else "shell"
    return f"{noun} " + ", ".join(f'"{name}"' for name in shells)


class Places:
    """Answers queries about a scenario's shells, stations, endpoints and committee size during validation."""

    def __init__(self, draft: Scenario) -> None:
        self.draft = draft

    def shell(self, name: str) -> Shell | None:
        """Return the shell with this name, or None if there is none.

        Raises UnreadableError if the answer is unknown because another shell's name is invalid.
        """
        names = [getattr(shell, "name", None) for shell in self.draft.shell]
        if name in names:
            return self.draft.shell[names.index(name)]
        if None in names:
            raise UnreadableError("name")
        return None

    @cached_property
    def station_names(self) -> tuple[str, ...]:
        return tuple(station.name for station in self.draft.ground_station)

    @cached_property
    def _station_set(self) -> frozenset[str]:
        return frozenset(self.station_names)

    def labels_in(self, matrix: DelayMatrix) -> dict[str, str]:
        """Map station names to their labels in a delay matrix, leaving out stations that the matrix lacks."""
        found = {each.name: matrix.label_of(each.name, each.id, each.city_name) for each in self.draft.ground_station}
        return {name: label for name, label in found.items() if label is not None}

    @cached_property
    def operators(self) -> tuple[str, ...]:
        tables = (*self.draft.shell, *self.draft.ground_station)
        return tuple(dict.fromkeys(table.operator for table in tables if table.operator is not None))

    @cached_property
    def regions(self) -> tuple[str, ...]:
        """The regions of an `internet` network. Raises UnreadableError if their table cannot be read."""
        file = self.draft.network.regions_file
        try:
            return () if file is None else read_regions(file).names
        except TableError:
            raise UnreadableError("regions_file") from None  # the file has its own check

    @cached_property
    def _catalogue(self) -> dict[str, tuple[str, ...]]:
        """The catalogue numbers of the satellites, by shell name. Only shells from orbital element sets have them."""
        return {shell.name: _catalogue_numbers(shell) for shell in self.draft.shell if isinstance(shell, Elements)}

    def satellites(self, shell: Shell) -> int:
        """Return the number of satellites in a shell, including any later dropped for unusable orbital elements."""
        if isinstance(shell, Elements):
            return len(self._catalogue[shell.name])
        return shell.all_planes * shell.satellites_per_plane

    def plane_sizes(self, shell: Elements) -> tuple[int, ...]:
        """Return the number of satellites in each orbital plane of a shell that is loaded from orbital element sets.

        The planes are detected from the orbits at the scenario's start time.
        """
        files = [other.file for other in self.draft.shell if isinstance(other, Elements)]
        try:
            plane_of = fleet_at(shell.file, self.draft.start or median_epoch(files)).planes.plane_of
        except ValueError, OSError:
            raise UnreadableError("file") from None  # the file has its own check
        return tuple(np.bincount(plane_of[plane_of != NO_PLANE]).tolist())

    def first_satellite(self, shell: Shell) -> str:
        """Return the endpoint name of a shell's first satellite, for use as an example in messages."""
        return f"sat/{shell.name}/{self._catalogue[shell.name][0] if isinstance(shell, Elements) else '00/00'}"

    def suggest_endpoint(self, name: str) -> str | None:
        """Return a hint such as `, did you mean "gs/Tokyo"?` for a bare `name` such as "Tokyo", or None.

        Stations, known cities and the names in a contact plan or a delay matrix are recognised.
        """
        if (endpoint := self.endpoint_in_file(name)) is not None:
            return f', did you mean "{endpoint}"?'
        if self.names_in_file:
            return did_you_mean(name, tuple(self.names_in_file)) or f"; the file has {in_short(self.names_in_file, 12)}"
        station = PlaceNames(self.station_names).find(name)
        station = name if station is None and find_place(name) else station
        return None if station is None else f', did you mean "{"gs" if self.draft.shell else "net"}/{station}"?'

    @property
    def kinds(self) -> str:
        """Examples of satellite, ground and terrestrial endpoint names, for error messages."""
        satellites = [self.first_satellite(shell) for shell in self.draft.shell] or ["sat/SHELL/PLANE/INDEX"]
        return f"{satellites[0]}, gs/CITY, net/CITY"

    def planes(self, shell: Shell) -> int:
        return shell.all_planes if isinstance(shell, Walker) else len(self.plane_sizes(shell))

    def population(self, block: CommitteeTable) -> int | None:
        """Return the number of endpoints on which the `[[committee]]` table `block` can place replicas.

        Return None for on = "laboratory", whose endpoints have no physical position and are unlimited in number.
        """
        if block.on == LABORATORY:
            return None
        if block.on in (GROUND, TERRESTRIAL):
            return sum(station.has_antenna for station in self.draft.ground_station)
        return sum(self.satellites(self._known_shell(name)) for name in shells_of(block))

    def _known_shell(self, name: str) -> Shell:
        shell = self.shell(name)
        if shell is None:
            raise UnreadableError("on")
        return shell

    def members(self, block: CommitteeTable) -> int:
        """Return the number of replicas that the `[[committee]]` table `block` creates.

        Raises UnreadableError if the table's `select` or `count` is invalid.
        """
        if isinstance(block.select, tuple):
            return len(block.select)
        if block.select.startswith(PLANE):
            shell = self.shell(shells_of(block)[0]) if len(shells_of(block)) == 1 else None
            number = block.select.removeprefix(PLANE)
            if shell is None or not number.isdecimal() or int(number) >= self.planes(shell):
                raise UnreadableError("select")
            return shell.satellites_per_plane if isinstance(shell, Walker) else self.plane_sizes(shell)[int(number)]
        found = block.count if block.count is not None else self.population(block)
        if found is None:
            raise UnreadableError("count")
        return found

    @cached_property
    def candidates(self) -> int:
        """The number of replicas that the `[[committee]]` tables define. Changing committees are chosen among these."""
        return sum(map(self.members, self.draft.committee))

    @cached_property
    def replicas(self) -> int:
        """The committee size n: the number of replicas that vote at any one time."""
        epochs = getattr(getattr(self.draft, "consensus", None), "epochs", None)
        return self.candidates if epochs is None else min(epochs.count or DEFAULT_VOTERS, self.candidates)

    @cached_property
    def followers(self) -> int:
        """Number of endpoints that the `[[follower]]` tables select."""
        return sum(self.members(as_committee_table(table)) for table in self.draft.follower)

    def coordinates(self, name: str) -> tuple[float, float] | None:
        """Return the latitude and longitude in degrees of a ground station or a known city; None if it is neither."""
        name = name.removeprefix("gs/").removeprefix("net/")
        if (known := PlaceNames(self.station_names).find(name)) is not None:
            station = self.draft.ground_station[self.station_names.index(known)]
            return station.latitude_deg, station.longitude_deg
        city = find_place(name)
        return None if city is None else (city["latitude_deg"], city["longitude_deg"])

    @cached_property
    def weighted(self) -> bool:
        """True if the scenario sets different weights (stake or hash power) for its replicas or ground stations."""
        own = [station.weight for station in self.draft.ground_station if station.weight is not None]
        return len({*own, *(*block.weights for block in self.draft.committee)}) > 1

    @cached_property
    def laboratory_members(self) -> int:
        """The number of replicas and followers that have no physical position. Their endpoints are lab/0, lab/1 and so
        on."""
        tables = (*self.draft.committee, *map(as_committee_table, self.draft.follower))
        return sum(self.members(block) for block in tables if block.on == LABORATORY)

    @cached_property
    def contact_nodes(self) -> list[str]:
        """The names of the nodes in the scenario's contact plan. The list is empty without a plan."""
        network = self.draft.network
        try:
            file = network.contact_file
            return [] if file is None else read_contacts(file, self.draft.start).ordered(network.nodes)
        except TableError:
            raise UnreadableError("file") from None  # the file has its own check

    @cached_property
    def names_in_file(self) -> list[str]:
        """The names that the contact plan or the delay matrix has for lab/0, lab/1 and so on, if it has any."""
        network = self.draft.network
        if network.delay_file is None:
            return self.contact_nodes
        try:
            matrix = network.matrix_reader(network.delay_file)
        except TableError:
            raise UnreadableError("file") from None  # the file has its own check
        return list(matrix.labels) if matrix.labelled else []

    def endpoint_in_file(self, name: str) -> str | None:
        """Return the endpoint, such as lab/4, that the contact plan or the delay matrix calls `name`, or None."""
        found = PlaceNames(self.names_in_file).find(name)
        return None if found is None else f"lab/{self.names_in_file.index(found)}"

    def target_mistake(self, target: str) -> str | None:
        """Return an error message if a fault target matches nothing in the scenario, else None."""
        kind, _, rest = target.partition("/")
        match kind:
            case "all" if not rest:
                return None
            case "ground" if not rest:
                return None if self.station_names else '"ground" matches nothing; there are no ground stations'
            case "replica":
                return _number_mistake("replica", rest, self.candidates + self.followers)
            case "shell":
                return self._shell_mistake(rest)
            case "plane":
                return self._plane_mistake(*_split_at_slash(rest))
            case "link":
                return self._link_mistake(rest)
            case "committee":
                names = [table.name or str(number) for number, table in enumerate(self.draft.committee)]
                return unknown_name_message(rest, "host group", names) if rest not in names else None
            case "city":
                cities = {city_key(each.city_name): each.city_name for each in self.draft.ground_station}
                known = city_key(rest) in cities
                return None if known else f'no host or station is in "{rest}"{_list_cities(list(cities.values()))}'
            case "operator":
                return unknown_name_message(rest, "operator", self.operators) if rest not in self.operators else None
            case _:
                return self.endpoint_mistake(target)

    def endpoint_mistake(self, endpoint: str) -> str | None:
        """Return an error message if the scenario has no endpoint with this name, else None."""
        kind, _, rest = endpoint.partition("/")
        match kind:
            case "sat" | "gs" | "net" | "lab" if not rest.isdecimal() and self.endpoint_in_file(rest):
                return f'"{endpoint}" matches nothing{self.suggest_endpoint(rest)}'
            case "sat":
                return self._satellite_mistake(*_split_at_slash(rest))
            case "gs" | "net" if rest in self._station_set:
                return None
            case "gs" | "net":
                return self._station_mistake(rest)
            case "lab":
                return self._laboratory_mistake(rest)
            case _:
                others = (
                    "lab/0, plane/SHELL/4, shell/NAME, committee/NAME, city/NAME, operator/NAME, link/A~B,"
                    " ground or all"
                )
                meant = self.suggest_endpoint(endpoint) or f"; a target is replica/3, {self.kinds}, {others}"
                return f'"{endpoint}" matches nothing{meant}'

    def _laboratory_mistake(self, number: str) -> str | None:
        count = max(self.laboratory_members, len(self.contact_nodes))
        mistake = _number_mistake("lab", number, count)
        names = {str(place): name for place, name in enumerate(self.names_in_file)}
        if mistake is not None and number in names:
            return f'"{names[number]}" is lab/{number}, and has no replica: they are on the first {count} of the file'
        return mistake

    def _station_mistake(self, name: str) -> str:
        """Return the error message for an unknown station, suggesting a similar station or a known city."""
        hosts = [each.name for each in self.draft.ground_station if city_key(each.city_name) == city_key(name)]
        if hosts:
            return f'no ground station is called "{name}"; name one such as "{hosts[0]}", or in a fault "city/{name}"'
        if not did_you_mean(name, self.station_names):
            if find_place(name) is not None:
                return f'no ground station is called "{name}"; to use that city, add a [[ground_station]] of that name'
            if hint := suggest_city(name):
                return f'no ground station or city is called "{name}"{hint}'
            remedy = "to add it, give a [[ground_station]] this name, latitude_deg and longitude_deg"
            if not self.station_names:
                return f'no ground station or built-in city is called "{name}"; {remedy}'
            return f"{unknown_name_message(name, 'ground station', self.station_names)}; {remedy}"
        return unknown_name_message(name, "ground station", self.station_names)

    def _shell_mistake(self, name: str) -> str | None:
        if self.shell(name) is not None:
            return None
        return unknown_name_message(name, "shell", [shell.name for shell in self.draft.shell])

    def _plane_mistake(self, name: str, plane: str) -> str | None:
        shell = self.shell(name)
        if shell is None:
            return self._shell_mistake(name)
        return _number_mistake(f"plane/{name}", plane, self.planes(shell))

    def _link_mistake(self, ends: str) -> str | None:
        one, tilde, other = ends.partition("~")
        if not tilde or one == other:
            return f'"link/{ends}" must name two endpoints or planes, as in link/A~B'
        return self._end_mistake(one) or self._end_mistake(other)

    def _end_mistake(self, end: str) -> str | None:
        place = end.removeprefix(REPLICAS_AT)
        if place != end and not place.startswith(IN_ORBIT):
            return f'"{end}" must name a satellite or a plane, as in {REPLICAS_AT}plane/SHELL/4'
        kind, _, rest = place.partition("/")
        return self._plane_mistake(*_split_at_slash(rest)) if kind == "plane" else self.endpoint_mistake(place)

    def _satellite_mistake(self, name: str, rest: str) -> str | None:
        shell = self.shell(name)
        if shell is None:
            return self._shell_mistake(name)
        if isinstance(shell, Elements):
            missing = rest not in self._catalogue[name]
            return f'no satellite of shell "{name}" has the catalogue number "{rest}"' if missing else None
        plane, index = _split_at_slash(rest)
        if not plane.isdecimal() or not index.isdecimal():
            return f'"sat/{name}/{rest}" must be sat/SHELL/PLANE/INDEX, such as sat/{name}/00/07'
        if int(plane) >= shell.all_planes or int(index) >= shell.satellites_per_plane:
            last = f"sat/{name}/{shell.all_planes - 1:02d}/{shell.satellites_per_plane - 1:02d}"
            return f'"sat/{name}/{rest}" matches nothing; the last satellite is {last}'
        written = f"{int(plane):02d}/{int(index):02d}"
        return None if rest == written else f'"sat/{name}/{rest}" must be written sat/{name}/{written}'


def _catalogue_numbers(shell: Elements) -> tuple[str, ...]:
    try:
        return tuple(dict.fromkeys(read_elements(shell.file).names))
    except ValueError, OSError:
        raise UnreadableError("file") from None  # the file has its own check


def _list_cities(cities: Sequence[str]) -> str:
    return f"; they are in {in_short(cities, 12)}" if cities else ""


def _number_mistake(kind: str, number: str, count: int) -> str | None:
    if number.isdecimal() and str(int(number)) == number and int(number) < count:
        return None
    there_are = f"there are {kind}/0 to {kind}/{count - 1}" if count else "there are none"
    return f'"{kind}/{number}" matches nothing; {there_are}'


def _split_at_slash(text: str) -> tuple[str, str]:
    first, _, rest = text.partition("/")
    return first, rest
