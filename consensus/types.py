"""Basic types of all protocols: replica ids, views, heights, the committee with its quorum, and leader rotation."""

from bisect import bisect_right
from collections.abc import Callable, Collection
from dataclasses import dataclass
from functools import lru_cache
from hashlib import blake2b
from itertools import accumulate
from typing import Literal, NewType

ReplicaId = NewType("ReplicaId", int)
"""A replica's number in its committee, from 0."""
View = NewType("View", int)
"""The number of a view, which is one leader's attempt. The genesis block has view 0."""
Height = NewType("Height", int)
"""A block's position in its chain. The genesis block has height 0."""
BlockId = NewType("BlockId", bytes)
"""The hash of a block."""
Planes = tuple[tuple[ReplicaId, ...], ...]
"""The replicas of each orbital plane, in ascending order."""


@dataclass(frozen=True, slots=True)
class Committee:
    """The `n` voting replicas, numbered from 0. A decision needs `quorum` votes, and up to `f` votes may be Byzantine.

    `weights` gives each replica's relative power, such as its hash power. The weights need not sum to one.
    """

    # The weights serve statistics and longest-chain protocols.

    n: int
    f: int
    quorum: int
    weights: tuple[float, ...]
    stakes: tuple[int, ...] | None = None
    """The number of votes of each replica; None if each has one."""
    planes: Planes = ()
    """The replicas of each orbital plane, for protocols in which only the first of each plane has votes; else empty."""
    seed: int = 0
    """The run's seed, which is the same for all replicas. Draw from it with `coin`."""

    @classmethod
    def of(
        cls,
        n: int,
        *,
        resilience: Literal[2, 3, 5] = 3,
        quorum: int | None = None,
        weights: tuple[float, ...] | None = None,
        by_stake: bool = False,
        two_rounds: bool = False,
        planes: Planes = (),
    ) -> Committee:
        """Build a committee of `n` replicas, and compute its quorum size and its fault tolerance f.

        - `resilience`: 3 for a protocol that needs n > 3f, 5 for n > 5f, or 2 if it tolerates only crashes (f is then
          0).
        - `quorum`: overrides the computed quorum size, for repeating published experiments.
        - `by_stake`: if True and the `weights` differ, they are the replicas' numbers of votes.
        - `two_rounds`: True if the protocol votes twice, which allows a smaller quorum when n > 5f.
        - `planes`: the replicas of each orbital plane. If given, only the first replica of each plane votes.
        """
        if n < 1:
            raise ValueError(f"a committee needs at least one replica, not {n}")
        if planes:
            weights, by_stake = representative_weights(weights or (1.0,) * n, planes), True
        stakes = tuple(map(int, weights)) if by_stake and weights and len(set(weights)) > 1 else None
        votes = sum(stakes) if stakes else n
        f = 0 if resilience == 2 else (votes - 1) // resilience
        # With n votes in all, the quorum is ⌈(n+f+1)/2⌉, which is a majority if f is 0. Any two such quorums share an
        # honest replica, which 2f+1 guarantees only if n = 3f+1. Resilience 5 with one round of votes needs n-f.
        safe = (votes + f) // 2 + 1 if resilience < 5 or two_rounds else votes - f
        return cls(n, f, safe if quorum is None else quorum, weights or (1.0,) * n, stakes, planes)

    @property
    def total(self) -> int:
        """The committee's total voting weight. Without stakes, this is the number of replicas."""
        return self.n if self.stakes is None else sum(self.stakes)

    @property
    def spare(self) -> int:
        """The number of votes that can be missing, for example through crashes, while the rest still form a quorum."""
        return self.total - self.quorum

    def votes(self, replicas: Collection[ReplicaId]) -> int:
        """Return the total number of votes of `replicas`, which must be distinct."""
        return len(replicas) if self.stakes is None else sum(self.stakes[replica] for replica in replicas)

    def coin(self, purpose: str, number: int) -> int:
        """Return a random integer below 2⁶⁴ that is the same on all replicas, such as `coin("leader", turn)`.

        It is a hash of the run's seed and the arguments. That models a common coin or a randomness beacon, without
        their messages, and without hiding future values from a Byzantine replica.
        """
        return int.from_bytes(blake2b(f"{self.seed}/{purpose}/{number}".encode(), digest_size=8).digest())

    def bears(self, faulty: Collection[ReplicaId]) -> bool:
        """Return True if the protocol's fault bound still holds when the replicas in `faulty` are Byzantine."""
        return self.votes(self.silenced(faulty, most=lambda size: (size - 1) // 3)) <= self.f

    def silenced(self, faulty: Collection[ReplicaId], most: Callable[[int], int]) -> Collection[ReplicaId]:
        """Return the replicas whose votes are lost if the replicas in `faulty` fail. Normally that is `faulty` itself.

        In two-level protocols, only one representative per orbital plane votes. Its vote is lost if it fails, or if
        more than `most(plane size)` replicas of its plane fail.
        """
        if not self.planes:
            return faulty
        gone = frozenset(faulty)
        return [
            plane[0] for plane in self.planes if plane[0] in gone or len(gone.intersection(plane)) > most(len(plane))
        ]

    def completes(self, sender: ReplicaId, votes: int) -> bool:
        """Return True if the vote of `sender` has just completed a quorum.

        `votes` is the voting weight counted so far, including that of `sender`.
        """
        return votes - self.votes((sender,)) < self.quorum <= votes


def representative_weights(weights: tuple[float, ...], planes: Planes) -> tuple[float, ...]:
    """Return `weights` with 0 for all but the first replica of each orbital plane."""
    first = {plane[0] for plane in planes}
    return tuple(weight if replica in first else 0.0 for replica, weight in enumerate(weights))


Leaders = Callable[[Committee, View], ReplicaId]
"""`leaders(committee, view)`: a rule that gives every view its leader."""


GOLDEN = 0x9E3779B97F4A7C15
"""2^64 divided by the golden ratio."""


def round_robin(committee: Committee, view: View) -> ReplicaId:
    """Return the leader of `view`, rotating in order of replica number (PBFT, section 4: p = v mod n).

    With unequal stakes, each replica instead leads a share of the views equal to its share of the stake. That is
    even only over consecutive numbers, so a protocol that skips views must pass its turn.
    """
    if committee.stakes is None:
        return ReplicaId(view % committee.n)
    # Multiples of the golden ratio spread a replica's turns as evenly as any rule can that knows only the view (Knuth,
    # volume 3, section 6.4).
    ends = _cumulative_stakes(committee.stakes)
    return ReplicaId(bisect_right(ends, (view * GOLDEN % 2**64) * ends[-1] >> 64))


@lru_cache(maxsize=8)
def _cumulative_stakes(stakes: tuple[int, ...]) -> tuple[int, ...]:
    return tuple(accumulate(stakes))
