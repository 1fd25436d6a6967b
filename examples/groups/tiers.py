"""Two tiers: each shard runs PBFT on its share of the transactions, and the shards' heads run PBFT on the results."""

from typing import Annotated

from delegated import Delegated, carried, carrier
from msgspec import Meta

from quorbit.consensus.protocols.pbft import Pbft
from quorbit.protocol import GENESIS, AnyPayload, BftParameters, Block, Broadcast, Message, ProtocolFacts, Recovered

NO_LIMIT_BYTES = 2**62


class Report(Message, frozen=True, array_like=True, tag=True):
    """A head's report that its shard has settled its share of the first `end` transactions."""

    end: int


class Tiers(Delegated):
    facts = ProtocolFacts(name="tiers")
    messages = (*Delegated.messages, Report)
    inner = Pbft
    """The protocol of the shards and of their heads."""

    class Parameters(BftParameters, frozen=True):
        shards: Annotated[int, Meta(ge=1)] = 4
        """Number of shards, each of consecutive replicas. On a whole shell, its number of planes makes one of each."""

    def on_start(self, recovered: Recovered) -> None:
        super().on_start(recovered)
        shards, inner, own = self.divide(), self.inner, self.parameters
        heads = [members[0] for members in shards]
        self.ends = dict.fromkeys(heads, 0)
        """Each head's latest report."""
        mine = next(members for members in shards if self.me in members)
        pace = inner.Parameters(block_interval_ms=own.block_interval_ms, propose_empty=own.propose_empty)
        self.join(b"shard", mine, inner, pace, self.share)
        on_demand = inner.Parameters(propose_empty=False)
        self.convene(GENESIS, heads, inner, on_demand, self.reported, sends_transactions=False)

    def divide(self) -> list[list[int]]:
        """Return the replicas of each shard, with its head first."""
        n = self.committee.n
        count = max(1, min(self.parameters.shards, n // 2))  # a shard of one would make blocks without end
        return [[replica for replica in range(n) if replica * count // n == shard] for shard in range(count)]

    def share(self, now_ns: int, max_bytes: int, parent: Block) -> AnyPayload:
        """Return a shard's next payload. It names the transactions of all shards, and has the bytes of its own."""
        below, count = carried(parent) or GENESIS, len(self.ends)
        whole = self.seat.payloads(now_ns, max_bytes * count, below)
        return carrier(Block(below.id, below.height + 1, 0, self.me, whole), whole.size_bytes // count)

    def reported(self, now_ns: int, max_bytes: int, parent: Block) -> AnyPayload:
        """Return the transactions after `parent` that all shards have settled. Their bytes stay in the shards."""
        settled = max(0, min(self.ends.values()) - parent.payload.end)
        pending = self.seat.payloads(now_ns, NO_LIMIT_BYTES, parent)
        if pending.count <= settled:
            return pending
        return self.seat.payloads(now_ns, pending.size_bytes * settled // pending.count, parent)

    def on_settled(self, name: bytes, block: Block) -> None:
        if self.me in self.ends:
            self.emit(Broadcast(Report(block.payload.end), tuple(self.ends)))

    def on_message(self, sender: int, message: Message) -> None:
        if isinstance(message, Report) and sender in self.ends:
            self.ends[sender] = max(self.ends[sender], message.end)
        else:
            super().on_message(sender, message)
