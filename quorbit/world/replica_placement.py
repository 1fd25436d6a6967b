"""Places replicas on endpoints, as the `[[committee]]` tables specify."""

from collections.abc import Callable, Sequence

import numpy as np

from quorbit.network.arrays import NO_PLANE
from quorbit.network.delivery.internet import Regions
from quorbit.network.space.constellation import Constellation
from quorbit.scenario.host_values import own_values, select_indices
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
            chosen, wrong = _select_endpoints(scenario, constellation, block, ("committee", number), compact)
            mistakes += wrong
        members += chosen
        blocks += [block] * len(chosen)
    return members, blocks, mistakes


def choose_followers(
    scenario: Scenario, constellation: Constellation | None, replicas: int
) -> tuple[dict[str, None], list[Mistake]]:
    """Choose the locations of the non-voting hosts (`[[follower]]`), and return them with any scenario mistakes.

    The locations are the keys of the returned dict, in order. In a synthetic network, they are numbered after the
    `replicas` voting hosts.
    """
    endpoints: dict[str, None] = {}
    mistakes: list[Mistake] = []
    for number, block in enumerate(map(as_committee_table, scenario.follower)):
        if block.on == LABORATORY:
            chosen = _laboratory_endpoints(block, replicas + len(endpoints))
        else:
            chosen, wrong = _select_endpoints(scenario, constellation, block, ("follower", number))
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


def _select_endpoints(
    scenario: Scenario,
    constellation: Constellation | None,
    block: CommitteeTable,
    path: tuple[str, int],
    compact: ChooseCompact | None = None,
) -> tuple[list[str], list[Mistake]]:
    """Choose the satellites or stations for the `[[committee]]` table `block`. Return (endpoints, mistakes).

    `path` is the table's key path, such as ("committee", 0).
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
        there = np.concatenate([constellation.satellites_of(shell) for shell in shells_of(block)])
    if not isinstance(block.select, str):
        place = {name: names.index(name) for name in block.select if name in names}
        missing = [
            Mistake((*path, "select", row), "was left out: its element set is unusable at the start time", name)
            for row, name in enumerate(block.select)
            if name not in place
        ]
        return list(place) if block.keep_order else sorted(place, key=place.__getitem__), missing
    if constellation is not None and shells_of(block):
        plane_of = constellation.plane_of[there]
        if block.select.startswith(PLANE):
            there = there[plane_of == int(block.select.removeprefix(PLANE))]
            return [names[place] for place in there.tolist()], []
        # Satellites outside any orbital plane are being raised or are retired.
        settled = there[plane_of != NO_PLANE] if (plane_of != NO_PLANE).any() else there
    else:
        settled = there
    count = len(settled) if block.count is None or block.select == "all" else block.count
    if count > len(settled):
        those = "have usable element sets" if len(settled) == len(there) else "are in an orbital plane"
        shells = format_shell_names(shells_of(block))
        text = f"must be at most {len(settled)}, the satellites of {shells} that {those} at the start"
        return [], [Mistake((*path, "count"), text, block.count)]
    if block.select == "compact" and compact is not None:
        indices = compact(block, [names[place] for place in settled.tolist()], count)
    else:
        indices = select_indices(scenario.seed, "/".join(map(str, path)), block, count, len(settled))
    return [names[settled[index]] for index in indices], []
