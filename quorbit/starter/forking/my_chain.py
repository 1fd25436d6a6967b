"""MyChain: replicas sign blocks without any vote, so the chain forks, and the heaviest branch wins.

These are the rules of Clique (EIP-225). At each height, one replica is in turn and signs first. The others wait for a
random time longer, in case it is down. If one of them signs before it has received that block, the chain forks. Nobody
may sign again until a majority has. Unlike in Clique, the signers never change, the interval counts from the arrival
of the parent, ids break ties, and the signers of fetched blocks are trusted.

Quorbit calls `on_start`, `on_timer` and `on_message`. A handler does no I/O: it emits effects, such as `Broadcast`, and
takes the time from `self.now_ns` and random numbers from `self.random`. `ChainReplica` stores the blocks in
`self.tree`, and fetches missing ones. This replica's number is `self.me`, from 0 to `self.committee.n - 1`.
"""

from typing import Annotated

import msgspec

from quorbit.protocol import (
    GENESIS, Adopted, Block, BlockId, Broadcast, CancelTimer, ChainReplica, Committed, Height, Message, ProtocolFacts,
    Reason, Recovered, ReplicaId, SetTimer, View,
)  # fmt: skip


class NewBlock(Message, frozen=True, array_like=True, tag=True):
    block: Block

    def proposes(self) -> Block:
        """Tell Quorbit that sending this message starts the block's clock."""
        return self.block


class MyHead(Message, frozen=True, array_like=True, tag=True):
    block: BlockId
    height: Height


class MyParameters(msgspec.Struct, frozen=True):
    """The keys of a scenario's `consensus.parameters`."""

    block_interval_s: Annotated[float, msgspec.Meta(gt=0)] = 2.0
    """The wait of the replica in turn."""
    extra_wait_ms: Annotated[float, msgspec.Meta(ge=0)] = 2000.0
    """The longest time that another replica waits beyond that."""
    confirmations: Annotated[int, msgspec.Meta(ge=1)] = 6
    """A block is committed when it is this deep, counting itself."""


class MyChain(ChainReplica):
    # Without these facts, Quorbit would take a rival block or a reversed commit for a bug.
    facts = ProtocolFacts(name="my_chain", leaderless=True, ordinary_forks=True, reversible_commits=True)
    Parameters = MyParameters
    parameters: MyParameters
    messages = (NewBlock, MyHead, *ChainReplica.messages)

    def on_start(self, recovered: Recovered) -> None:
        """Start, or restart after a crash with the blocks that `ChainReplica` has stored."""
        self.recover_tree(recovered)
        self.head, self.weights = GENESIS, {GENESIS.id: 0}
        stored = [each for each in recovered.values() if isinstance(each, Block)]
        for block in sorted(stored, key=lambda each: each.height):
            if block.parent in self.weights:
                self.choose_head(block)
        self.plan_block()
        self.plan_reminder()

    def on_timer(self, timer: str) -> None:
        if timer == "sign":
            self.sign_block()
        elif timer == "remind":
            self.emit(Broadcast(MyHead(self.head.id, self.head.height)))
            self.plan_reminder()
        else:
            super().on_timer(timer)

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        if isinstance(message, NewBlock):
            self.on_block(sender, message)
        elif isinstance(message, MyHead):
            self.holds_or_waits(message.block, message.height, sender, message)  # fetches it if it is missing
        else:
            super().on_message(sender, message)

    def sign_block(self) -> None:
        height, payload = Height(self.head.height + 1), self.payload_for(self.head)  # the pending transactions
        block = Block(parent=self.head.id, height=height, view=View(height), proposer=self.me, payload=payload)
        self.emit(Broadcast(NewBlock(block)))  # this replica gets a copy too

    def on_block(self, sender: ReplicaId, message: NewBlock) -> None:
        block = message.block
        parent = self.holds_or_waits(block.parent, block.height - 1, sender, message)
        if parent is None:  # it is being fetched, and the message will then come again
            return
        if block.proposer == sender and self.may_sign(sender, parent):
            self.hold_if_valid(sender, block)
        else:
            self.reject(sender, Reason.WRONG_LEADER)

    def on_held(self, block: Block) -> None:
        """React to a block that has joined the tree, after its parent. It may have been sent or fetched."""
        self.choose_head(block)
        if self.head is block:
            self.emit(Adopted(block))  # from which Quorbit counts forks and reorganisations
            self.confirm()
            self.plan_block()
            self.plan_reminder()

    def choose_head(self, block: Block) -> None:
        """Apply the fork choice: a block adds 2 to the weight of its branch if it was in turn, and 1 otherwise."""
        self.weights[block.id] = self.weights[block.parent] + (
            2 if self.is_in_turn(block.proposer, block.height) else 1
        )
        self.head = max(self.head, block, key=lambda each: (self.weights[each.id], each.id))

    def confirm(self) -> None:
        """Commit the block that is deep enough, with its ancestors. They may replace those of a lighter branch."""
        deep = self.tree.ancestor(self.head, max(0, self.head.height + 1 - self.parameters.confirmations))
        if not self.tree.is_final(deep):
            self.emit(*map(Committed, self.tree.finalise(deep)))
            self.persist_final()

    def plan_block(self) -> None:
        """Set the timer for a child of the head. That replaces the timer for an earlier head."""
        if not self.may_sign(self.me, self.head):
            self.emit(CancelTimer("sign"))
            return
        wait_ms = 1e3 * self.parameters.block_interval_s
        if not self.is_in_turn(self.me, self.head.height + 1):
            wait_ms += self.random.uniform(0, self.parameters.extra_wait_ms)
        self.emit(SetTimer("sign", round(1e6 * wait_ms)))  # in ns

    def plan_reminder(self) -> None:
        """Announce the head if it stops growing. After lost messages, all may be waiting on different branches."""
        longest_wait_ms = 1e3 * self.parameters.block_interval_s + self.parameters.extra_wait_ms
        self.emit(SetTimer("remind", round(2e6 * longest_wait_ms)))

    def is_in_turn(self, replica: int, height: int) -> bool:
        return replica == height % self.committee.n

    def may_sign(self, replica: int, parent: Block) -> bool:
        """Return True if `replica` has signed none of the last n/2 blocks, so that a minority cannot go on alone."""
        recent = self.tree.ancestors(parent, above=max(0, parent.height - self.committee.n // 2))
        return all(block.proposer != replica for block in recent)
