"""Simplex with leaders chosen by reputation: a replica whose turn gave no block loses its turns for a while.

quorbit run scenario.toml      # one run, in which a replica crashes and restarts
quorbit plot values            # the reputations around that crash
quorbit sweep study.toml       # a comparison with Simplex
"""

from copy import replace

from msgspec import Struct

from quorbit.consensus.protocols.simplex import Simplex
from quorbit.protocol import Committed, Measured, Persist

FULL, ENOUGH = 200, 100
"""A reputation falls to a third with a missed turn, and gains 1 with each final block. A leader needs over `ENOUGH`."""
LAG = 8
"""The number of views until a reputation takes effect. By then, all replicas have normally committed its block."""


class Standing(Struct, frozen=True):
    """The reputation of each replica, after the final block of `view`."""

    view: int
    reputations: tuple[int, ...]


class Standings(Struct, frozen=True):
    recent: tuple[Standing, ...]


class Reputed(Simplex):
    facts = replace(Simplex.facts, name="reputed")

    def on_start(self, recovered):
        first = Standing(0, (FULL,) * self.committee.n)
        self.recent = recovered.get("standings", Standings((first,))).recent
        self.measure(range(self.committee.n))
        super().on_start(recovered)

    @classmethod
    def proposers(cls, committee, view, lead):
        """Tell the checks that any replica may lead a view, because they cannot know the reputations."""
        return range(committee.n)

    def leader(self, view):
        """Return the usual leader, or the next replica with enough reputation."""
        usual, n = super().leader(view), self.committee.n
        known = [standing for standing in self.recent if standing.view <= view - LAG]
        # Without recent commits, replicas may know different reputations. They still agree on the usual order.
        if not known or self.recent[-1].view < view - LAG:
            return usual
        in_turn = ((usual + step) % n for step in range(n))
        return next((replica for replica in in_turn if known[-1].reputations[replica] > ENOUGH), usual)

    def emit(self, *effects):
        for effect in effects:
            super().emit(effect)
            if isinstance(effect, Committed):
                self.update(effect.block.view)

    def update(self, view):
        """Derive the reputations from the final chain alone, so that all replicas arrive at the same ones."""
        before = self.recent[-1]
        reputations = [min(FULL, reputation + 1) for reputation in before.reputations]
        for missed in range(before.view + 1, view):
            reputations[self.leader(missed)] //= 3
        self.recent = (*self.recent[-LAG:], Standing(view, tuple(reputations)))
        self.emit(Persist("standings", Standings(self.recent)))
        self.measure(replica for replica, old in enumerate(before.reputations) if reputations[replica] != old)

    def measure(self, replicas):
        for replica in replicas:
            self.emit(Measured(f"reputation/{replica}", self.recent[-1].reputations[replica] / FULL))
