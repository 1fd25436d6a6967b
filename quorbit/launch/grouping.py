"""Assigns the replicas of a run to node processes."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from quorbit.node.capacity import usable_cores

MOST_ALONE_STEPPED: Final = 32
"""The most replicas that each get a process by default, as a whole committee or because they crash. That is 750 MB."""
MOST_ALONE_IN_REAL_TIME: Final = 16
"""The same in real time, where the CPU is the limit: on two cores, 20 processes were late where 2 kept up."""


@dataclass(frozen=True)
class Grouping:
    """The assignment of a run's replicas to node processes."""

    groups: tuple[tuple[int, ...], ...]
    """The replicas of each process, in ascending order."""
    simulated: frozenset[int] = frozenset()
    """The replicas whose crashes are simulated inside their process, because they share it with others."""


def group_replicas(
    n: int,
    processes: int | None = None,
    *,
    crashing: Collection[int] = (),
    byzantine: Collection[int] = (),
    by_hand: Collection[int] = (),
    cores: int | None = None,
    most_alone: int = MOST_ALONE_IN_REAL_TIME,
) -> Grouping:
    """Distribute `n` replicas evenly over node processes.

    By default there is one process per CPU core, or one per replica in a small committee. `byzantine` replicas never
    share a process with honest ones. Replicas that the user starts (`by_hand`) get their own processes, and so do
    `crashing` ones if they are few.
    """
    # Those own processes are in addition to `processes`. "Few" means at most `most_alone`. Separating the Byzantine
    # replicas may take one more process.
    if processes is None:
        processes = n if n <= most_alone else cores or usable_cores()
    alone = {*by_hand, *(crashing if len(crashing) <= most_alone else ())}
    honest = [each for each in range(n) if each not in alone and each not in byzantine]
    faulty = [each for each in range(n) if each not in alone and each in byzantine]
    for_faulty = 0
    if faulty:
        for_faulty = max(1, processes * len(faulty) // (len(faulty) + len(honest)))
    groups = [
        *((each,) for each in alone),
        *_deal(faulty, for_faulty),
        *_deal(honest, max(1, processes - for_faulty)),
    ]
    simulated = frozenset(each for group in groups if len(group) > 1 for each in group if each in crashing)
    return Grouping(tuple(sorted(groups)), simulated)


def _deal(replicas: Sequence[int], count: int) -> list[tuple[int, ...]]:
    """Split `replicas` round robin into at most `count` groups, so that successive leaders are in different groups."""
    return [tuple(replicas[first::count]) for first in range(min(count, len(replicas)))]
