"""A base for protocols in which a few replicas, the council, order the chain, and all others learn it from them.

The council runs a built-in protocol in a `Group`. Only the run's own chain is measured, so each block of the council
*carries* a block of that chain as its body. Members announce a carried block once it is settled, and any other replica
commits it when f + 1 members have done so. Further groups, such as shards, may run beside the council.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from copy import replace
from typing import Any, Union

from msgspec import DecodeError, msgpack

from quorbit.consensus.protocols.pbft import Pbft
from quorbit.consensus.protocols.raft import Raft
from quorbit.consensus.protocols.tendermint import Tendermint
from quorbit.protocol import (
    AnyPayload,
    Block,
    Broadcast,
    ChainReplica,
    Committee,
    Effect,
    Group,
    Message,
    Payload,
    Recovered,
    Replica,
    Seat,
    Send,
    SetTimer,
    Settled,
    Within,
    body_of,
    with_body,
)

Payloads = Callable[[int, int, Block], AnyPayload]
"""`payloads(now_ns, max_bytes, parent)` returns the transactions for a child of `parent`."""
GROUP_MESSAGES = (*Pbft.messages, *Raft.messages, *Tendermint.messages)
"""To run another protocol in a group, add its messages."""
COUNCIL = b"council "
"""The name of each council's group begins with this."""
EARLY_BYTES = 16_000
"""How much a replica keeps of one sender's messages for groups that it has not joined."""
HEIGHTS_AHEAD = 64
"""For how many heights a replica keeps announcements, and sends them to one that is behind."""


def carrier(block: Block, sent_bytes: int) -> AnyPayload:
    """Return the payload with which a group's block carries `block`, and sends `sent_bytes` of its transactions."""
    return with_body(Payload(block.payload.first, block.payload.count, sent_bytes), msgpack.encode(block))


def carried(block: Block) -> Block | None:
    """Return the block that a group's `block` carries, or None."""
    try:
        return msgpack.decode(body_of(block), type=Block)
    except DecodeError:
        return None


class Said(Within[Union[GROUP_MESSAGES]], frozen=True, array_like=True, tag=True):  # noqa: UP007
    """A message within a group."""

    def proposes(self) -> Block | None:
        """Tell the run of a council's carried block, whose times count from now."""
        block = self.message.proposes()
        return carried(block) if block and self.group.startswith(COUNCIL) else None


class Decided(Message, frozen=True, array_like=True, tag=True):
    """An announcement that `blocks` are final. It has their headers, without the transactions."""

    blocks: tuple[Block, ...]


class Behind(Message, frozen=True, array_like=True, tag=True):
    """A request for the announcements above `height`."""

    height: int


class Delegated(ChainReplica):
    """A subclass calls `convene`, and may `join` further groups. `on_settled` and `on_final` tell it of blocks."""

    messages = (Said, Decided, Behind, *ChainReplica.messages)

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.seat = seat
        self.council: Sequence[int] = ()
        """The replicas that decide the next block."""
        self.groups: dict[bytes, Group] = {}
        self.early: dict[int, list[Said]] = defaultdict(list)
        """Each sender's latest messages for groups that this replica has not joined, but may join soon."""
        self.announced: dict[int, dict[int, Block]] = defaultdict(dict)
        """The announced blocks, by height and sender."""
        self.waits_at: int | None = None
        """The final height at which this replica saw a sign of being behind."""

    @classmethod
    def proposers(cls, committee: Committee, view: int, lead: Any) -> Iterable[int]:
        return range(committee.n)

    # For subclasses

    def join(
        self, name: bytes, members: Sequence[int], protocol: type[Replica], parameters: Any, payloads: Payloads
    ) -> None:
        """Run `protocol` in the group `name`, if this replica is one of its `members`."""
        if self.me not in members:
            return
        seat = replace(self.seat, parameters=parameters, payloads=payloads)
        self.groups[name] = Group(protocol, members, name, seat, lambda message, signers: Said(name, message, signers))
        self.pass_on(name, self.groups[name].start(self.recovered, self.now_ns))
        for sender, kept in self.early.items():
            self.early[sender] = [message for message in kept if message.group != name]
            for message in kept:
                if message.group == name:
                    self.handle_later(sender, message)

    def convene(
        self,
        anchor: Block,
        members: Sequence[int],
        protocol: type[Replica],
        parameters: Any,
        payloads: Payloads,
        sends_transactions: bool = True,
    ) -> None:
        """Let `members` run `protocol` as the council that extends the run's chain above the final block `anchor`."""

        def next_carrier(now_ns: int, max_bytes: int, parent: Block) -> AnyPayload:
            below = carried(parent) or anchor
            height, payload = below.height + 1, payloads(now_ns, max_bytes, below)
            block = Block(below.id, height, height, self.me, payload)
            return carrier(block, payload.size_bytes if sends_transactions else 0)

        def carries_next(block: Block, parent: Block) -> bool:
            inner, below = carried(block), carried(parent) or anchor
            height = below.height + 1
            if inner is None or (inner.parent, inner.height, inner.view) != (below.id, height, height):
                return False
            return inner.proposer == members[block.proposer] and self.has_valid_payload(inner, below)

        class Council(protocol):
            """Votes only for blocks that carry the next valid block, so that all that it settles can be committed."""

            def has_valid_payload(self, block: Block, parent: Block) -> bool:
                return 0 <= block.proposer < len(members) and carries_next(block, parent)

        self.groups = {name: group for name, group in self.groups.items() if not name.startswith(COUNCIL)}
        self.council = members
        self.join(COUNCIL + b"%d" % anchor.height, members, Council, parameters, next_carrier)

    def on_settled(self, name: bytes, block: Block) -> None:
        """Handle a `block` that the group `name` has settled, unless that is a council."""

    def on_final(self, block: Block) -> None:
        """Handle a block of the run's chain that this replica has just committed."""

    # Events

    def on_start(self, recovered: Recovered) -> None:
        self.recovered = recovered
        self.recover_tree(recovered)

    def on_message(self, sender: int, message: Message) -> None:
        if isinstance(message, Said) and message.group in self.groups:
            self.pass_on(message.group, self.groups[message.group].receive(sender, message, self.now_ns))
        elif isinstance(message, Said):
            self.keep_early(sender, message)
        elif isinstance(message, Decided):
            self.on_decided(sender, message)
        elif isinstance(message, Behind):
            self.on_behind(sender, message)
        else:
            super().on_message(sender, message)

    def on_timer(self, timer: str) -> None:
        if timer == "behind":
            if self.waits_at == self.tree.final.height:
                self.emit(Broadcast(Behind(self.waits_at)))
            self.waits_at = None
        for name, group in list(self.groups.items()):
            self.pass_on(name, group.fire(timer, self.now_ns))

    # From a group's chain to the run's

    def pass_on(self, name: bytes, effects: Iterable[Effect]) -> None:
        """Emit the effects of the group `name`, and act on the blocks that it has settled."""
        for effect in effects:
            if name not in self.groups:  # the council's term has ended
                return
            self.emit(effect)
            if isinstance(effect, Settled) and name.startswith(COUNCIL):
                self.on_council_block(effect.block)
            elif isinstance(effect, Settled):
                self.on_settled(name, effect.block)

    def on_council_block(self, settled: Block) -> None:
        """Commit the carried block, unless announcements have brought it first."""
        block = carried(settled)
        if block and block.parent == self.tree.final.id:
            self.finalize(block)
            self.finalize_announced()

    def finalize(self, block: Block) -> None:
        self.hold(block)
        self.commit(block)
        self.announced.pop(block.height, None)
        if self.me in self.council:
            self.emit(Broadcast(Decided((block,))))
        self.on_final(block)

    # Learning the chain from announcements

    def on_decided(self, sender: int, decided: Decided) -> None:
        final = self.tree.final
        for block in decided.blocks:
            if final.height < block.height <= final.height + HEIGHTS_AHEAD:
                self.announced[block.height][sender] = block
        self.finalize_announced()
        if any(block.height > self.tree.final.height + 1 for block in decided.blocks):
            self.suspect_lag()

    def finalize_announced(self) -> None:
        """Commit each block that f + 1 members of its council have announced, because one of them is honest."""
        while announced := self.announced.get(self.tree.final.height + 1):
            blocks = [announced[member] for member in self.council if member in announced]
            witnesses = Counter(block.id for block in blocks)
            proven = [block for block in blocks if witnesses[block.id] > (len(self.council) - 1) // 3]
            if not proven or proven[0].parent != self.tree.final.id:
                return
            self.finalize(proven[0])

    # Catching up

    def keep_early(self, sender: int, message: Said) -> None:
        kept = self.early[sender]
        kept.append(message)
        while len(msgpack.encode(kept)) > EARLY_BYTES:
            del kept[0]
        self.suspect_lag()

    def suspect_lag(self) -> None:
        """Ask all replicas for their announcements, unless a block becomes final within 2Δ."""
        if self.waits_at is None:
            self.waits_at = self.tree.final.height
            self.emit(SetTimer("behind", 2 * self.delta_ns))

    def on_behind(self, sender: int, behind: Behind) -> None:
        final = self.tree.final
        if 0 <= behind.height < final.height:
            newest = self.tree.ancestor(final, min(final.height, behind.height + HEIGHTS_AHEAD))
            self.emit(Send(sender, Decided(tuple(self.tree.ancestors(newest, behind.height)))))
