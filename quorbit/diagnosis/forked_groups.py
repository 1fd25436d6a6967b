"""The caveat of a group that Byzantine replicas have forked.

It is no violation, because the enclosing protocol may be built to outlast such a group.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from quorbit.diagnosis.caveats import RunCaveat

if TYPE_CHECKING:
    from quorbit.measure.group_forks import ForkedGroup, GroupForks

FORKED_GROUP: Final = "forked_group"
_NAMED_REPLICAS: Final = 8


def find_forked_group(forks: GroupForks) -> Iterator[RunCaveat]:
    """Yield one caveat that names the group that forked first, if any did."""
    if not forks.first_heights:
        return
    (group, height), *others = forks.first_heights.items()
    detail = f"the honest replicas of {_describe(group)} settled different blocks, first at its height {height:,}"
    if others:
        detail += f", as did those of {len(others):,} more"
    yield RunCaveat(
        kind=FORKED_GROUP,
        summary="a group has forked",
        detail=detail,
        remedy="the checks excuse a group of which a third is Byzantine, so make sure that your protocol outlasts it",
    )


def _describe(group: ForkedGroup) -> str:
    text = group.name.decode(errors="replace")
    name = text if text.isascii() and text.isprintable() else group.name.hex()[:8]
    replicas = ", ".join(map(str, group.hosts[:_NAMED_REPLICAS]))
    if len(group.hosts) > _NAMED_REPLICAS:
        replicas += f" and {len(group.hosts) - _NAMED_REPLICAS:,} more"
    return f'"{name}" (replicas {replicas})'
