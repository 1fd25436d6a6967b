"""The caveat of a group that Byzantine replicas have forked.

It is no violation, because the enclosing protocol may be built to outlast such a group.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from quorbit.diagnosis.caveats import RunCaveat

FORKED_GROUP: Final = "forked_group"
_NAMED_REPLICAS: Final = 8


def find_forked_group(first_heights: Mapping[tuple[int, bytes, tuple[int, ...]], int]) -> Iterator[RunCaveat]:
    """Yield one caveat that names the group that forked first, if any did. The keys are (epoch, name, hosts)."""
    if not first_heights:
        return
    ((_, name, hosts), height), *others = first_heights.items()
    group = _describe(name, hosts)
    detail = f"the honest replicas of {group} settled different blocks, first at its height {height:,}"
    if others:
        detail += f", as did those of {len(others):,} more"
    yield RunCaveat(
        kind=FORKED_GROUP,
        summary="a group has forked",
        detail=detail,
        remedy="the checks excuse a group of which a third is Byzantine, so make sure that your protocol outlasts it",
    )


def _describe(name: bytes, hosts: Sequence[int]) -> str:
    text = name.decode(errors="replace")
    shown = text if text.isascii() and text.isprintable() else name.hex()[:8]
    replicas = ", ".join(map(str, hosts[:_NAMED_REPLICAS]))
    if len(hosts) > _NAMED_REPLICAS:
        replicas += f" and {len(hosts) - _NAMED_REPLICAS:,} more"
    return f'"{shown}" (replicas {replicas})'
