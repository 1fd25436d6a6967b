"""A council that is elected anew for each term. A member that made no block in its term is passed over from then on."""

from typing import Annotated

from delegated import Delegated
from msgspec import Meta

from quorbit.consensus.protocols.tendermint import Tendermint
from quorbit.protocol import BftParameters, Block, Measured, ProtocolFacts, Recovered

REWARD, PENALTY = 1, 10


class Elected(Delegated):
    facts = ProtocolFacts(name="elected")

    class Parameters(BftParameters, frozen=True):
        seats: Annotated[int, Meta(ge=2)] = 16
        """Size of the council. A term has as many blocks, so that each member gets a turn."""
        by_reputation: bool = True
        """False draws each council at random."""

    def on_start(self, recovered: Recovered) -> None:
        super().on_start(recovered)
        self.seats = min(self.parameters.seats, self.committee.n)
        self.reputations = [0] * self.committee.n
        # Reputations follow from the chain, so a restart repeats all elections.
        terms = self.tree.final.height // self.seats
        for term in range(terms):
            self.judge(term, self.elect(term))
        self.begin(terms)

    def on_final(self, block: Block) -> None:
        terms, blocks_in_term = divmod(block.height, self.seats)
        if blocks_in_term == 0:
            self.judge(terms - 1, self.council)
            self.begin(terms)

    def elect(self, term: int) -> list[int]:
        """Return the replicas with the best reputations. A common coin breaks ties.

        All replicas must elect alike, also after a restart. So use `term`, the chain and the forecast, not `now_ns`.
        """

        def rank(replica: int) -> tuple[int, int]:
            return -self.reputations[replica], self.committee.coin(f"term {term}", replica)

        return sorted(sorted(range(self.committee.n), key=rank)[: self.seats])

    def judge(self, term: int, council: list[int]) -> None:
        """Reward the members that made a block in a finished term, and punish the others."""
        if not self.parameters.by_reputation:
            return
        last = self.tree.ancestor(self.tree.final, (term + 1) * self.seats)
        proposers = {block.proposer for block in self.tree.ancestors(last, term * self.seats)}
        for member in council:
            self.reputations[member] += REWARD if member in proposers else -PENALTY

    def begin(self, term: int) -> None:
        own = self.parameters
        pace = Tendermint.Parameters(block_interval_ms=own.block_interval_ms, propose_empty=own.propose_empty)
        self.emit(Measured("distrusted", sum(reputation < 0 for reputation in self.reputations)))
        anchor = self.tree.ancestor(self.tree.final, term * self.seats)
        self.convene(anchor, self.elect(term), Tendermint, pace, self.seat.payloads)
