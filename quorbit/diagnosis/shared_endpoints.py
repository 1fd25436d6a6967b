"""The warning that host groups have landed on the same satellites or stations, because each selects on its own."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from quorbit.scenario.models import CommitteeTable
from quorbit.scenario.name_lookup import DRAWN, LABORATORY, PLANE, committee_key
from quorbit.scenario.quantities import in_short
from quorbit.world.build import World
from quorbit.world.replica_placement import count_free_endpoints, select_endpoints

LEAST_RANDOM_PERCENT: Final = 10
"""Large groups at random places often meet somewhere, which changes little below this share of their replicas."""
_MOST_NAMED: Final = 4
_MOST_OFFSETS: Final = 8
"""More settings would be too long to type."""
_TRIED_OFFSETS: Final = 50
_PLACES: Final = ("sat/", "plane/", "gs/", "net/", "city/", "operator/", "link/")
_Placed = Mapping[int, Sequence[str]]
"""The endpoints of each host group, by its number."""


def shared_endpoint_warnings(world: World) -> Iterator[str]:
    """Warn of host groups with a `count` that share satellites or stations, although enough others are free."""
    tables = world.scenario.committee
    placed: dict[int, list[str]] = {}
    for number, endpoint in zip(world.groups, world.hosts, strict=False):  # followers have no group
        placed.setdefault(number, []).append(endpoint)
    for meeting in _find_meetings(tables, placed):
        hosts = Counter(endpoint for number in meeting for endpoint in placed[number])
        if not _is_avoidable(world, meeting, hosts):
            continue
        names = in_short(meeting, _MOST_NAMED, lambda number: tables[number].name or f"committee[{number}]")
        remedy = _advise_offsets(world, meeting, placed) or "give each group a list of its own endpoints in select"
        endpoints = f"{len(hosts):,} endpoint{'s' * (len(hosts) > 1)}"
        yield (
            f"host groups share endpoints ({names}): {hosts.total():,} replicas are on {endpoints}, and no distance"
            f" separates those on {hosts.most_common(1)[0][0]}; to keep them apart, {remedy}"
        )


def _is_chosen_by_rule(table: CommitteeTable) -> bool:
    """Return True unless the user has said which endpoints a group has."""
    return isinstance(table.select, str) and table.select != "all" and not table.select.startswith(PLANE)


def _find_meetings(tables: Sequence[CommitteeTable], placed: _Placed) -> list[list[int]]:
    """Return the groups that a rule has put on one endpoint, separately for each kind of endpoint."""
    guests: dict[str, list[int]] = {}
    for number, endpoints in placed.items():
        if tables[number].count is not None and tables[number].on != LABORATORY:
            for endpoint in endpoints:
                guests.setdefault(endpoint, []).append(number)
    meetings: dict[str, set[int]] = {}
    for endpoint, numbers in guests.items():
        if len(numbers) > 1 and any(_is_chosen_by_rule(tables[number]) for number in numbers):
            meetings.setdefault(endpoint.partition("/")[0], set()).update(numbers)
    return [sorted(numbers) for numbers in meetings.values()]


def _is_avoidable(world: World, meeting: Sequence[int], hosts: Counter[str]) -> bool:
    """Return True if enough endpoints are free, unless only a few replicas have met at random.

    `hosts` has the number of these groups' replicas on each of their endpoints.
    """
    tables = [world.scenario.committee[number] for number in meeting]
    surplus = hosts.total() - len(hosts)
    is_random = any(table.select in DRAWN for table in tables) or len({table.offset or 0 for table in tables}) > 1
    if is_random and 100 * surplus < LEAST_RANDOM_PERCENT * hosts.total():
        return False
    return all(
        count_free_endpoints(world.scenario, world.constellation, table, world.hosts) >= surplus
        for table in filter(_is_chosen_by_rule, tables)
    )


def _takes_offset(table: CommitteeTable) -> bool:
    """Return True if an offset moves a group. One that is set may be a study's draw, which would replace another."""
    return table.select in ("spread", *DRAWN) and table.offset is None


def _find_pinned_groups(world: World) -> set[int]:
    """Return the groups that a fault hits by their place. It might hit nobody if they moved."""
    names = (name for fault in world.scenario.fault for name in (*fault.targets, *(fault.victim_names or ())))
    target = world.target(name for name in names if name.startswith(_PLACES))
    hit = target.replicas.union(*target.pairs)
    return {number for replica, number in enumerate(world.groups) if replica in hit}


def _advise_offsets(world: World, meeting: Sequence[int], placed: _Placed) -> str:
    """Return the settings of `offset` under which no group of `meeting` shares an endpoint, or "" if none is found."""
    scenario = world.scenario
    if scenario.consensus.epochs:  # `placed` lacks the candidates that never vote
        return ""
    tables, pinned = scenario.committee, _find_pinned_groups(world)
    movable = [number for number in meeting if _takes_offset(tables[number]) and number not in pinned]
    staying = [endpoint for number in meeting if number not in movable for endpoint in placed[number]]
    if len(set(staying)) < len(staying) or len(movable) > _MOST_OFFSETS + 1:
        return ""
    taken = {endpoint for number in placed if number not in movable for endpoint in placed[number]}
    settings, replicas = [], sum(len(placed[number]) for number in meeting)
    for rank, number in enumerate(movable, start=len(meeting) - len(movable)):
        endpoints = placed[number]
        if not taken.isdisjoint(endpoints):
            # This shift spaces the groups as evenly as one group of them all, and not as close neighbours.
            even = rank * count_free_endpoints(scenario, world.constellation, tables[number], ()) // replicas
            if (found := _find_offset(world, number, even, taken)) is None:
                return ""
            offset, endpoints = found
            settings.append(f"{committee_key(scenario, number)}.offset={offset}")
        taken.update(endpoints)
    return f"add --set {' '.join(settings)}"


def _find_offset(world: World, number: int, first: int, taken: set[str]) -> tuple[int, list[str]] | None:
    """Return an offset from `first` on that keeps a group off the endpoints `taken`, and the group's endpoints."""
    for offset in range(first, first + _TRIED_OFFSETS):
        table = world.scenario.committee[number].model_copy(update={"offset": offset})
        endpoints, _ = select_endpoints(world.scenario, world.constellation, table, ("committee", number))
        if taken.isdisjoint(endpoints):
            return offset, endpoints
    return None
