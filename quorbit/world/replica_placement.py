"""Places replicas on endpoints, as the `[[committee]]` tables specify."""

from collections.abc import Callable, Collection, Iterator, Sequence

import numpy as np

from quorbit.network.arrays import NO_PLANE, IntArray
from quorbit.network.delivery.internet import Regions
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.endpoint_names import Endpoints
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario.host_values import avoids_others, own_values, select_indices, station_endpoints
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import CommitteeTable, Scenario
from quorbit.scenario.name_lookup import (
    GROUND,
    LABORATORY,
    PLANE,
    TERRESTRIAL,
    as_committee_table,
    format_shell_names,
    shells_of,
)

ChooseCompact = Callable[[CommitteeTable, Sequence[str], int], list[int]]
"""`compact(table, endpoints, count)` returns the indices of the `count` endpoints of a compact committee."""


def choose_members(
    scenario: Scenario, constellation: Constellation | None, compact: ChooseCompact | None = None
) -> tuple[list[str], list[CommitteeTable], list[Mistake]]:
    """Choose an endpoint for each replica, as the `[[committee]]` tables specify.

    Returns (each replica's endpoint, each replica's table, scenario mistakes). `compact` is the function that picks the
    satellites for tables with select = "compact".
    """
    # Replicas follow the order of the tables, and within a table the order of the endpoints.
    members: list[str] = []
    blocks: list[CommitteeTable] = []
    mistakes: list[Mistake] = []
    laboratory = 0
    for number, block in enumerate(scenario.committee):
        if block.on == LABORATORY:
            chosen = _laboratory_endpoints(block, laboratory)
            laboratory += len(chosen)
        else:
            chosen, wrong = select_endpoints(scenario, constellation, block, ("committee", number), members, compact)
            mistakes += wrong
        members += chosen
        blocks += [block] * len(chosen)
    return members, blocks, mistakes


def choose_followers(
    scenario: Scenario, constellation: Constellation | None, replicas: Collection[str]
) -> tuple[dict[str, None], list[Mistake]]:
    """Choose the locations of the non-voting hosts (`[[follower]]`), and return them with any scenario mistakes.

    The locations are the keys of the returned dict, in order. `replicas` has the endpoint of each voting host. In a
    synthetic network, followers are numbered after those.
    """
    endpoints: dict[str, None] = {}
    mistakes: list[Mistake] = []
    for number, block in enumerate(map(as_committee_table, scenario.follower)):
        if block.on == LABORATORY:
            chosen = _laboratory_endpoints(block, len(replicas) + len(endpoints))
        else:
            chosen, wrong = select_endpoints(
                scenario, constellation, block, ("follower", number), [*replicas, *endpoints]
            )
            mistakes += wrong
        endpoints |= dict.fromkeys(chosen)
    return endpoints, mistakes


def weights_of(scenario: Scenario, members: Sequence[str], blocks: Sequence[CommitteeTable]) -> tuple[float, ...]:
    """Return each replica's stake or hash power."""
    return tuple(own_values(scenario, members, blocks, "weight"))


def region_indices(scenario: Scenario, regions: Regions, endpoints: Sequence[str]) -> tuple[int, ...]:
    """Return the index in `regions` of each endpoint's region, for the network model "internet".

    The endpoints must have names of the form lab/N.
    """
    place = [regions.names.index(block.region or "") for block in scenario.committee for _ in range(block.count or 0)]
    return tuple(place[int(endpoint.removeprefix("lab/"))] for endpoint in endpoints)


def _laboratory_endpoints(block: CommitteeTable, first: int) -> list[str]:
    if not isinstance(block.select, str):
        return list(block.select)
    return [f"lab/{first + index}" for index in range(block.count or 0)]


def select_endpoints(
    scenario: Scenario,
    constellation: Constellation | None,
    block: CommitteeTable,
    path: tuple[str, int],
    taken: Collection[str],
    compact: ChooseCompact | None = None,
) -> tuple[list[str], list[Mistake]]:
    """Choose the satellites or stations for the `[[committee]]` table `block`. Return (endpoints, mistakes).

    `path` is the table's key path, such as ("committee", 0). `taken` are the endpoints of earlier tables.
    """
    # There may be fewer satellites than the file lists, because unusable element sets are dropped.
    if block.on in (GROUND, TERRESTRIAL):
        prefix = "gs" if block.on == GROUND else "net"
        names: Sequence[str] = [f"{prefix}/{station.name}" for station in scenario.ground_station]
        there = np.flatnonzero([station.has_antenna for station in scenario.ground_station])
    elif constellation is None:
        return [], []
    else:
        names = constellation.endpoints
        there = _satellites_of(constellation, block)
    known = names if isinstance(names, Endpoints) else Endpoints((), names)  # it finds a name without a search
    if not isinstance(block.select, str):
        place = {name: known.index(name) for name in block.select if name in known}
        missing = [
            Mistake((*path, "select", row), "was left out: its element set is unusable at the start time", name)
            for row, name in enumerate(block.select)
            if name not in place
        ]
        return list(place) if block.keep_order else sorted(place, key=place.__getitem__), missing
    if constellation is not None and shells_of(block):
        if block.select.startswith(PLANE):
            there = there[constellation.plane_of[there] == int(block.select.removeprefix(PLANE))]
            return [names[place] for place in there.tolist()], []
        there = _eligible(constellation, block)
    count = _asked_count(block) or len(there)
    if count > len(there):
        shells = format_shell_names(shells_of(block))
        text = f"must be at most {len(there)}, the satellites of {shells} that have usable element sets at the start"
        return [], [Mistake((*path, "count"), text, block.count)]
    if block.select == "compact" and compact is not None:
        indices = compact(block, [names[place] for place in there.tolist()], count)
    else:
        occupied = np.flatnonzero(np.isin(there, _find_all(known, taken if avoids_others(scenario, block) else ())))
        indices = select_indices(scenario, "/".join(map(str, path)), block, count, len(there), occupied)
    return [names[int(there[index])] for index in indices], []


def count_free_endpoints(
    scenario: Scenario, constellation: Constellation | None, block: CommitteeTable, taken: Collection[str]
) -> int:
    """Count the endpoints from which a table's rule in `select` chooses, without those that are `taken`."""
    if constellation is None or not shells_of(block):
        return len(set(station_endpoints(scenario, block)).difference(taken))
    return len(np.setdiff1d(_eligible(constellation, block), _find_all(constellation.endpoints, taken)))


def _find_all(known: Endpoints, names: Collection[str]) -> list[int]:
    return [index for index in map(known.find, names) if index is not None]


def _asked_count(block: CommitteeTable) -> int | None:
    """Return a table's number of hosts, or None if it takes all endpoints."""
    return None if block.select == "all" else block.count


def _satellites_of(constellation: Constellation, block: CommitteeTable) -> IntArray:
    return np.concatenate([constellation.satellites_of(shell) for shell in shells_of(block)])


def _eligible(constellation: Constellation, block: CommitteeTable) -> IntArray:
    """Return the satellites from which a table chooses: those in orbital planes, or all if those are too few.

    In an operator's constellation, the others are being raised or are retired.
    """
    satellites = _satellites_of(constellation, block)
    in_planes = satellites[constellation.plane_of[satellites] != NO_PLANE]
    return in_planes if len(in_planes) >= (_asked_count(block) or 1) else satellites


def plane_warnings(scenario: Scenario, constellation: Constellation) -> Iterator[RunWarning]:
    """Warn of each table that unexpectedly gets only the satellites in planes, or whose hosts lack lasers."""
    groups = {"committee": scenario.committee, "follower": tuple(map(as_committee_table, scenario.follower))}
    for key, blocks in groups.items():
        for number, block in enumerate(blocks):
            if shells_of(block) and isinstance(block.select, str) and not block.select.startswith(PLANE):
                yield from _plane_warning(scenario, constellation, block, f"{key}[{number}]")


def _plane_warning(
    scenario: Scenario, constellation: Constellation, block: CommitteeTable, name: str
) -> Iterator[RunWarning]:
    satellites = _satellites_of(constellation, block)
    outside = np.count_nonzero(constellation.plane_of[satellites] == NO_PLANE)
    in_planes = len(satellites) - outside
    takes_all = _asked_count(block) is None
    those = f"{outside:,} of {len(satellites):,} satellites"
    shells = _shells_with_single_lasers(scenario, constellation, block)
    for_lasers = f'{format_shell_names(shells)} isl = "nearest"'
    if len(_eligible(constellation, block)) == len(satellites):
        if shells:
            yield RunWarning(
                Kind.PLACEMENT,
                name,
                f"{name} also draws from outside the orbital planes, where {those} have one laser each;"
                f" for all their lasers, give {for_lasers}",
            )
    elif takes_all or outside > in_planes:  # in a mixed fleet, the few in planes are not typical
        count = f"count = {len(satellites)}" if takes_all else f"a count above {in_planes}"
        remedy = f"to include them, give it {count}"
        if block.select == "all":
            remedy += ' and select = "spread"'
        if shells:
            remedy += f", and for all their lasers, give {for_lasers}"
        yield RunWarning(Kind.PLACEMENT, name, f"{name} leaves out {those}, those in no orbital plane; {remedy}")


def _shells_with_single_lasers(scenario: Scenario, constellation: Constellation, block: CommitteeTable) -> list[str]:
    """Return those of a table's shells whose satellites outside the planes have only one link."""
    found = []
    for shell in scenario.shell:
        if shell.name in shells_of(block) and shell.isl == "planes":
            is_outside = constellation.plane_of[constellation.satellites_of(shell.name)] == NO_PLANE
            if is_outside.any() and not is_outside.all():  # without any plane, each links to its nearest
                found.append(shell.name)
    return found
