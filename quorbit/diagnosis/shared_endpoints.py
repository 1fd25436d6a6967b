"""The warning that a written `select` has put host groups on the same satellites or stations."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario.models import CommitteeTable
from quorbit.scenario.name_lookup import LABORATORY, PLANE
from quorbit.scenario.quantities import in_short
from quorbit.world.build import World
from quorbit.world.replica_placement import count_free_endpoints

LEAST_PERCENT: Final = 10
"""Large groups often meet somewhere, which changes little below this share of their replicas."""
_MOST_NAMED: Final = 4


def shared_endpoint_warnings(world: World) -> Iterator[RunWarning]:
    """Warn of host groups with a `count` that share satellites or stations, although enough others are free."""
    tables = world.scenario.committee
    placed: dict[int, list[str]] = {}
    for number, endpoint in zip(world.groups, world.hosts, strict=False):  # followers have no group
        placed.setdefault(number, []).append(endpoint)
    for meeting in _find_meetings(tables, placed):
        hosts = Counter(*placed[number] for number in meeting)
        if not _is_avoidable(world, meeting, hosts):
            continue
        names = in_short(meeting, _MOST_NAMED, lambda number: tables[number].name or f"committee[{number}]")
        endpoints = f"{len(hosts):,} endpoint{'s' * (len(hosts) > 1)}"
        yield RunWarning(
            Kind.PLACEMENT,
            "committee",
            f"host groups share endpoints ({names}): {hosts.total():,} replicas are on {endpoints}, and no distance"
            f" separates those on {hosts.most_common(1)[0][0]}; a group without select avoids those before it",
        )


def _is_chosen_by_rule(table: CommitteeTable) -> bool:
    """Return True unless the user has said which endpoints a group has."""
    return isinstance(table.select, str) and table.select != "all" and not table.select.startswith(PLANE)


def _find_meetings(tables: Sequence[CommitteeTable], placed: Mapping[int, Sequence[str]]) -> list[list[int]]:
    """Return the groups that a rule has put on one endpoint, separately for each kind of endpoint.

    `placed` has the endpoints of each host group, by its number.
    """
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
    """Return True if enough endpoints are free, unless only a few replicas have met.

    `hosts` has the number of these groups' replicas on each of their endpoints.
    """
    tables = [world.scenario.committee[number] for number in meeting]
    surplus = hosts.total() - len(hosts)
    return 100 * surplus >= LEAST_PERCENT * hosts.total() and all(
        count_free_endpoints(world.scenario, world.constellation, table, world.hosts) >= surplus
        for table in filter(_is_chosen_by_rule, tables)
    )
