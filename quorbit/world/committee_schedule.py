"""Chooses the voters of each epoch and the followers, from the orbits or from a file, and numbers all hosts."""

import re
from collections.abc import Callable, Iterator, Sequence
from copy import replace
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

import numpy as np

from quorbit.consensus.membership import Membership
from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import NEVER_NS, SECOND_NS, UNREACHABLE, IntArray
from quorbit.network.routes.mesh import MeshSource
from quorbit.network.space.conditions import Shadow, windows
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.ground import GroundStation, positions_itrs_km
from quorbit.network.space.links import Topology
from quorbit.network.tables.table_files import TableError, TableFile
from quorbit.node.random_streams import python_random, sample_indices
from quorbit.scenario.checks.epochs import EPOCHS
from quorbit.scenario.epoch_keys import Epochs
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import CommitteeTable, Scenario
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.place_names import PlaceNames, place_key
from quorbit.scenario.quantities import seconds
from quorbit.world.network_objects import build_delay_map, network_model_of, rules_of
from quorbit.world.replica_placement import choose_followers, choose_members

Selection = Callable[[int, Sequence[int]], Sequence[int]]
"""`select(epoch, previous voters)` returns the voters of an epoch, as indices into the candidates."""
_ENDPOINT: Final = re.compile(r"\b(sat|gs|net|lab)/|^\w+(/\d+)+$", re.IGNORECASE)
"""Matches a cell that has an endpoint, also one with an incomplete name. Titles and headers have no such cell."""
_EPOCH_NUMBER: Final = re.compile(r"(?:epoch[ _]*)?(\d{1,9})(?:[.,]0+)?:?", re.IGNORECASE)
_LIST_SEPARATOR: Final = re.compile(r"[,;|:\s]+(?=['\"\[]*(?:sat|gs|net|lab)/)|['\"][,\s]+", re.IGNORECASE)
"""Matches the gap between two entries of a list in one cell. A station's name may contain spaces and commas itself."""


@dataclass(frozen=True)
class Placement:
    """The endpoint of each host in a run, and which hosts vote or only follow the chain."""

    hosts: list[str]
    tables: list[CommitteeTable]
    """The `[[committee]]` table of each voter of the first committee. These voters are the first hosts."""
    membership: Membership | None = None
    """None if all hosts always vote."""
    later_tables: Sequence[CommitteeTable] = ()
    """The tables of the hosts that come next, which vote in later epochs."""


class Geometry:
    """Computes route delays and eclipses for choosing which satellites join a committee. Outages are ignored."""

    def __init__(self, scenario: Scenario, constellation: Constellation, endpoints: Sequence[str]) -> None:
        self._scenario = scenario
        self._constellation = constellation
        self._satellites = np.array([constellation.endpoints.index(name) for name in endpoints], dtype=np.int64)

    @cached_property
    def _links(self) -> MeshSource:
        scenario = replace(self._scenario, ground_station=())
        topology = Topology(self._constellation, (), rules_of(scenario))
        delays = build_delay_map(scenario, self._constellation.endpoints[:1], topology, ())
        return network_model_of(scenario, delays).mesh()

    def compact(self, among: IntArray, place: str, count: int, at_ns: int) -> list[int]:
        """Choose `count` satellites from `among` that form a tight cluster above the station or city `place`.

        The cluster is the satellite nearest to `place`, plus those with the shortest route delay from that satellite.
        """
        # The nearest satellites in space would be twice as slow: ascending and descending ones are many hops apart.
        latitude_deg, longitude_deg = Places(self._scenario).coordinates(place) or (0.0, 0.0)
        ground_km = positions_itrs_km([GroundStation(place, latitude_deg, longitude_deg)])
        satellites = self._satellites[among]
        range_km = np.linalg.norm(
            self._constellation.positions_itrs_km(at_ns / SECOND_NS)[satellites] - ground_km, axis=1
        )
        centre = int(satellites[np.nan_to_num(range_km, nan=np.inf).argmin()])
        delay_ns = self._links.mesh(at_ns).ways.arrivals(centre)[0][satellites]
        order = np.lexsort((range_km, np.where(delay_ns == UNREACHABLE, NEVER_NS, delay_ns)))
        return sorted(among[order[:count]].tolist())

    def eclipses(self, until_ns: int) -> IntArray:
        """Return the satellites' eclipses before `until_ns`, as rows of (candidate index, begin in ns, end in ns)."""
        found = windows(Shadow(), self._constellation, self._satellites, 0, until_ns)
        rows = [(candidate, *window) for candidate, each in enumerate(found) for window in each]
        return np.array(rows, dtype=np.int64).reshape(-1, 3)


def place_hosts(scenario: Scenario, constellation: Constellation | None) -> tuple[Placement, list[Mistake]]:
    """Choose the endpoints of a scenario's replicas and non-voting followers. Return (placement, scenario mistakes).

    Raises `ScenarioError` if the voters of an epoch cannot be chosen.
    """

    def compact(table: CommitteeTable, endpoints: Sequence[str], count: int) -> list[int]:
        assert constellation is not None, "only satellites can form a compact committee"
        everyone = np.arange(len(endpoints))
        geometry = Geometry(scenario, constellation.from_start(), endpoints)
        return geometry.compact(everyone, table.near or "", count, 0)

    candidates, tables, mistakes = choose_members(scenario, constellation, compact)
    epochs = scenario.consensus.epochs
    if mistakes or not candidates or not (epochs or scenario.follower):
        return Placement(candidates, tables), mistakes
    committees = [list(range(len(candidates)))]
    if epochs is not None:
        committees = _schedule(scenario, epochs, constellation, candidates)
    voting = [*committee for committee in committees]
    # A network without geometry keeps all its endpoints, because its tables of delays have a row for each.
    kept = list(dict.fromkeys([*voting, *(range(len(candidates)) if scenario.network.laboratory else ())]))
    number = {candidate: ReplicaId(host) for host, candidate in enumerate(kept)}
    if epochs is not None and epochs.file is None and epochs.near is None:
        # The voters were drawn. They are numbered by now, so their seats do not decide which host replica/16 is.
        committees = _shuffle_free_seats(scenario.seed, committees)
    hosts = [candidates[candidate] for candidate in kept]
    following, mistakes = choose_followers(scenario, constellation, candidates)
    taken = set(hosts)
    hosts += [endpoint for endpoint in following if endpoint not in taken]
    first = 0 if epochs else len(kept)
    followers = [ReplicaId(host) for host in range(first, len(hosts)) if hosts[host] in following]
    if scenario.follower and not followers and not mistakes:
        mistakes.append(Mistake(("follower",), "selects only endpoints that have a replica; select others"))
    membership = Membership(
        hosts=len(hosts),
        committees=tuple(tuple(number[candidate] for candidate in committee) for committee in committees),
        length_ns=None if epochs is None else max(1, seconds(epochs.length_s)),
        followers=tuple(followers),
    )
    chosen, voters = [tables[candidate] for candidate in kept], len(committees[0])
    return Placement(hosts, chosen[:voters], membership, chosen[voters:]), mistakes


def _schedule(
    scenario: Scenario, epochs: Epochs, constellation: Constellation | None, candidates: Sequence[str]
) -> list[list[int]]:
    """Choose the committee of each epoch in the run. Each committee is a list of indices into `candidates`.

    A voter that stays for the next epoch keeps its position in the list.
    """
    count, length_ns = min(Places(scenario).replicas, len(candidates)), max(1, seconds(epochs.length_s))
    total = max(1, -(-seconds(scenario.duration_s) // length_ns))
    everyone = np.arange(len(candidates))
    select: Selection
    if epochs.file is not None:
        rows = _read_committees(scenario, epochs.file, candidates, count)
        select = lambda epoch, previous: rows[epoch % len(rows)]  # noqa: E731
    elif constellation is None or epochs.select == "random":
        select = lambda epoch, previous: _sample(scenario, epoch, everyone, count)  # noqa: E731
    else:
        select = _OrbitSelection(
            scenario, epochs, Geometry(scenario, constellation, candidates), everyone, count, total
        )
    committees: list[list[int]] = []
    for epoch in range(total):
        previous = committees[-1] if committees else []
        committees.append(_assign_seats(select(epoch, previous), previous))
    return committees


def _assign_seats(voters: Sequence[int], previous: Sequence[int]) -> list[int]:
    """Order a new committee so that voters who were also in the `previous` committee keep their positions."""
    staying = set(voters).intersection(previous)
    new = iter(voter for voter in voters if voter not in staying)
    return [voter if voter in staying else next(new) for voter in previous] or list(voters)


def _shuffle_free_seats(seed: int, committees: Sequence[list[int]]) -> list[list[int]]:
    """Give the new voters of each later epoch the free seats in random order.

    Every epoch begins with the same seat as its leader. In the order of a draw, the first candidates would have it.
    """
    seated = [committees[0]]
    for epoch, voters in enumerate(committees[1:], start=1):
        shuffled = python_random(seed, f"seats/{epoch}").sample(voters, len(voters))
        seated.append(_assign_seats(shuffled, seated[-1]))
    return seated


def _sample(scenario: Scenario, epoch: int, among: IntArray, count: int) -> list[int]:
    return [int(among[index]) for index in sample_indices(scenario.seed, f"epoch/{epoch}", count, len(among))]


class _OrbitSelection:
    """Chooses each epoch's voters by their orbits: satellites near one place ("compact") or in sunlight ("sunlit")."""

    def __init__(
        self, scenario: Scenario, epochs: Epochs, geometry: Geometry, candidates: IntArray, count: int, total: int
    ) -> None:
        self._scenario, self._near, self._geometry = scenario, epochs.near, geometry
        self._candidates, self._count = candidates, count
        self._length_ns = max(1, seconds(epochs.length_s))
        self._lead_ns = min(seconds(epochs.lead_s), self._length_ns)
        until_ns = total * self._length_ns + self._lead_ns
        self._eclipses = geometry.eclipses(until_ns) if epochs.select == "sunlit" else None

    def __call__(self, epoch: int, previous: Sequence[int]) -> Sequence[int]:
        among = self._sunlit(epoch)
        if self._near is not None:
            return self._geometry.compact(among, self._near, self._count, (2 * epoch + 1) * self._length_ns // 2)
        staying = np.intersect1d(among, np.array(previous, dtype=np.int64))
        others = _sample(self._scenario, epoch, np.setdiff1d(among, staying), self._count - len(staying))
        return [*staying.tolist(), *others]

    def _sunlit(self, epoch: int) -> IntArray:
        """Return the candidate satellites that stay in sunlight during `epoch`, or all if sunlight is not required.

        Raises `ScenarioError` if there are too few for a committee.
        """
        if self._eclipses is None:
            return self._candidates
        begin_ns, end_ns = epoch * self._length_ns - self._lead_ns, (epoch + 1) * self._length_ns + self._lead_ns
        candidate, from_ns, until_ns = self._eclipses.T
        lit = np.setdiff1d(self._candidates, candidate[(from_ns < end_ns) & (until_ns > begin_ns)])
        if len(lit) < self._count:
            text = (
                f"finds {len(lit)} candidates that stay in sunlight during epoch {epoch}, and needs {self._count};"
                " shorten length_s, lower count or add candidates"
            )
            raise self._scenario.error([Mistake((*EPOCHS, "select"), text, "sunlit")])
        return lit


def _read_committees(scenario: Scenario, file: Path, candidates: Sequence[str], count: int) -> list[list[int]]:
    """Read a file that lists one committee of `count` voters per row. Raises `ScenarioError`.

    Each committee is returned as a list of indices into `candidates`.
    """
    try:
        return read_committees(file, candidates, PlaceNames(station.name for station in scenario.ground_station), count)
    except TableError as error:
        raise scenario.error([Mistake((*EPOCHS, "file"), str(error))]) from None


def read_committees(file: Path, candidates: Sequence[str], stations: PlaceNames, count: int) -> list[list[int]]:
    """Read one committee of `count` voters for each epoch, as lists of indices into `candidates`.

    A committee is one row, or consecutive rows with the same epoch number. `stations` has the names of the scenario's
    ground stations. Raises `TableError` for a mistake in the file.
    """
    alike = {_endpoint_key(endpoint): number for number, endpoint in enumerate(candidates)}
    exact = {endpoint: number for number, endpoint in enumerate(candidates)}
    committees: list[list[int]] = []
    lines: list[int] = []
    last_epoch: int | None = None
    for line, epoch, names in _rows(file):
        if epoch is None or epoch != last_epoch:
            if epoch is not None and epoch not in (expected := (0, 1) if last_epoch is None else (last_epoch + 1,)):
                text = f"is numbered {epoch} instead of {expected[0]}; list every epoch once, in order"
                raise TableError(file, line, text)
            if committees and (epoch is None) != (last_epoch is None):
                raise TableError(file, line, "differs from the rows above it; number the epoch in all rows or in none")
            committees.append([])
            lines.append(line)
        last_epoch = epoch
        for name in names:
            if (found := exact.get(name, alike.get(_endpoint_key(stations.spell(name))))) is None:
                remedy = f"use endpoints of the [[committee]] tables, such as {candidates[0]}"
                remedy += "" if "/" in name else ", and no other columns than the epoch's number"
                raise TableError(file, line, f'"{name}" is no candidate; {remedy}')
            committees[-1].append(found)
    for line, voters in zip(lines, committees, strict=True):
        if len(set(voters)) != count or len(voters) != count:
            text = f"has {len(set(voters))} different endpoints in {len(voters)} entries, but count is {count}"
            one_size = len(set(map(len, committees))) == 1
            remedy = f"list {count}, or set consensus.epochs.count" if one_size else "all committees must have one size"
            raise TableError(file, line, f"{text}; {remedy}")
    if not committees:
        text = f"has no rows with endpoints such as {candidates[0]}; list the voters of one epoch in each row"
        raise TableError(file, 1, text)
    return committees


def _rows(file: Path) -> Iterator[tuple[int, int | None, list[str]]]:
    """Yield (line number, epoch number or None, other entries) for each row below the file's titles and header."""
    count = 0
    for line, cells in TableFile(file, trailing_comments=True).rows():
        if not count and not any(map(_ENDPOINT.search, cells)):
            if sum(bool(re.fullmatch(r"epoch[ _]*\d+", cell, re.IGNORECASE)) for cell in cells) > 1:
                raise TableError(file, line, "has a column for each epoch; give each epoch a row instead")
            continue
        entries = [entry for cell in cells for part in _LIST_SEPARATOR.split(cell) if (entry := part.strip("[]'\" "))]
        numbers = [int(found[1]) for entry in entries if (found := _EPOCH_NUMBER.fullmatch(entry))]
        if len(numbers) == 2 and numbers[0] - count in (0, 1):
            del numbers[0]  # the row number that pandas and R write
        if len(numbers) > 1:
            raise TableError(file, line, "has several numbers; keep only the epoch's number and the voters' endpoints")
        count += 1
        yield line, next(iter(numbers), None), [entry for entry in entries if not _EPOCH_NUMBER.fullmatch(entry)]


def _endpoint_key(endpoint: str) -> str:
    """Normalise an endpoint's name for comparison, ignoring letter case, word separators and leading zeros."""
    return place_key(re.sub(r"(?<=/)0+(?=\d)", "", endpoint))
