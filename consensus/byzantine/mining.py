"""Attacks on longest-chain protocols: miners that withhold their blocks for a while.

The wrapper hides other miners' blocks from the wrapped miner until it should build on them. The miner therefore stays
on its own branch, regardless of its rule for ties.

The miners of one fault are a pool while their windows are open. They send each other their secret blocks over the
network, and share no memory, so they can run on separate nodes. Each applies the strategy itself, and publishes the
messages that it has withheld. A strategy reads only three heights: of the pool's branch, of the public chain, and of
the fork between them. So miners that got the same blocks in another order, or have restarted, come to agree again.
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterable, Iterator, Sequence

from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.byzantine.wrapper import Byzantine, Part
from quorbit.consensus.effects import Adopted, Broadcast, Effect, Held, Send
from quorbit.consensus.messages import GENESIS, Block, Message, PeerTip
from quorbit.consensus.replica import Recovered
from quorbit.consensus.types import BlockId, ReplicaId

MAX_HIDDEN_BLOCKS = 1024
"""Limit on the public blocks hidden from the wrapped miner. It later fetches any that were dropped."""
MAX_NOTED_BLOCKS = 4096
"""Number of the pool's latest blocks, and of the others', from which a miner tells where the two chains fork."""


class SecretMiner(Byzantine, ABC):
    """The base of selfish mining and the private attack. It tracks the pool's secret branch and the height of the
    public chain."""

    suits = "mining"

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self.secret: deque[Broadcast] = deque()
        """The withheld broadcasts of the pool's blocks, lowest first: this miner's own, and those that it relays."""
        self.public = 0
        """The height of the longest chain that others know of."""
        self.tip = GENESIS
        """The block that the wrapped miner builds on."""
        self._hidden: deque[tuple[ReplicaId, Message]] = deque(maxlen=MAX_HIDDEN_BLOCKS)
        self._members = {
            ReplicaId(miner): each for each in part.whole_fault or [part.adversary] for miner in each.replicas
        }
        self._bases: BoundedDict[BlockId, int] = BoundedDict(MAX_NOTED_BLOCKS)
        """For each block of the pool, the height of its highest ancestor that another miner has found."""
        self._extended: BoundedDict[BlockId, None] = BoundedDict(MAX_NOTED_BLOCKS)
        """The parents of the other miners' blocks. A miner that was down may fetch one of them later."""
        self._won_height = 0
        """The height up to which the pool's blocks are part of the public chain."""

    @property
    def lead(self) -> int:
        """The number of blocks by which the pool's chain is longer than the public one; negative if it is behind."""
        return self.tip.height - self.public

    @property
    def fork_height(self) -> int:
        """The height of the highest block that the pool's chain has in common with the public one."""
        return max(self._bases.get(self.tip.id, self.tip.height), self._won_height)

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        self.now_ns = now_ns
        stored = [value for value in recovered.values() if isinstance(value, Block)]
        for block in sorted(stored, key=lambda block: block.height):
            self._note(block)
        self.tip = max(stored, key=lambda block: block.height, default=GENESIS)  # as the wrapped miner will choose
        return super().start(recovered, now_ns)

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        for effect in effects:
            if isinstance(effect, Held | Adopted):
                self._note(effect.block)
            if isinstance(effect, Adopted):
                self.tip = effect.block
                if self.tip.proposer not in self._members:
                    # The wrapped miner has switched chains, so the secret blocks are useless.
                    self.secret.clear()
        return super().edit(effects)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        block = outgoing.message.proposes()
        if not isinstance(outgoing, Broadcast) or block is None:
            return (outgoing,)
        is_own = block.proposer == self.me
        if not is_own and (block.id not in self._bases or block.height <= self.fork_height):
            return (outgoing,)  # it relays a public block
        self.count_deviation()
        others = tuple(to for to in self.recipients(outgoing) if not self._is_in_pool(to))
        self.secret.append(Broadcast(outgoing.message, others))
        if not is_own:
            return ()
        self._note(block)
        if block.height > self.tip.height:
            self.tip = block
        # The wrapped miner must receive its own block too, in order to build on it.
        return [Send(miner, outgoing.message) for miner in self._members if self._is_in_pool(miner)]

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        self.now_ns = now_ns
        block, height = message.proposes(), _height(message)
        if sender == self.me or not height:
            heard = super().receive(sender, message, now_ns)
        elif block is not None and self._is_in_pool(sender) and self._is_in_pool(block.proposer):
            heard = (*self._reveal_ancestors(block), *super().receive(sender, message, now_ns))
        else:
            self.public = max(self.public, height)
            self._hidden.append((sender, message))
            if block is not None:
                self._note(block)
            heard = self._reveal_public_blocks(self.public) if self.should_give_up() else ()
        return (*heard, *self.publish_what_is_due())

    @abstractmethod
    def should_give_up(self) -> bool:
        """Return True if the pool should abandon its secret branch now and mine on the public chain."""

    @abstractmethod
    def publish_what_is_due(self) -> Iterable[Effect]:
        """Publish as much of the secret branch as the strategy asks for at the present heights."""

    def publish(self, height: int) -> Iterator[Effect]:
        """Send this miner's part of the secret branch, up to `height`, to the miners outside the pool."""
        fork_height, last = self.fork_height, None
        while self.secret and _height(self.secret[0].message) <= height:
            outgoing = self.secret.popleft()
            if _height(outgoing.message) > fork_height:
                last = outgoing
                yield from (Send(to, outgoing.message) for to in self.recipients(outgoing))
        if height > self.public:
            self.public = self._won_height = height
            if last is not None and _height(last.message) < height:
                yield from self._announce_tip(self.recipients(last))

    def _announce_tip(self, receivers: Sequence[ReplicaId]) -> Iterator[Effect]:
        """Offer an accomplice's winning block for fetching after Δ. Only its miner can send it, and may be down."""
        if PeerTip in self._part.protocol.messages:
            tip = PeerTip(self.tip.id, self.tip.height)
            yield self.later(self.seat.delta_ns, [Send(to, tip) for to in receivers])

    def _is_in_pool(self, miner: ReplicaId) -> bool:
        """Return True if `miner` has this fault now. Outside its windows it is honest, and would keep no secret."""
        return miner in self._members and self._members[miner].active(self.now_ns)

    def _note(self, block: Block) -> None:
        """Record what `block` says about the fork between the pool's chain and the public one."""
        if block.id in self._bases:
            return
        if self._is_in_pool(block.proposer):
            self._bases.put(block.id, self._bases.get(block.parent, block.height - 1))
            if block.id in self._extended:
                self._won_height = max(self._won_height, block.height)
        else:
            self._extended.put(block.parent, None)
            if block.parent in self._bases:
                self._won_height = max(self._won_height, block.height - 1)

    def _reveal_ancestors(self, block: Block) -> Sequence[Effect]:
        """Follow an accomplice that has given up before this miner, and has found `block` on the public chain."""
        if block.height <= self.tip.height or block.parent in self._bases:
            return ()
        return self._reveal_public_blocks(block.height - 1)

    def _reveal_public_blocks(self, height: int) -> Sequence[Effect]:
        """Pass the hidden messages about blocks up to `height` to the wrapped miner."""
        hidden = list(self._hidden)
        self._hidden.clear()
        effects: list[Effect] = []
        for sender, message in hidden:
            if _height(message) <= height:
                effects += super().receive(sender, message, self.now_ns)
            else:
                self._hidden.append((sender, message))
        return effects


class SelfishMining(SecretMiner):
    """A selfish miner: it keeps its blocks secret, and publishes them just in time to waste the other miners' work.

    This is algorithm 1 of Eyal and Sirer, "Majority is not enough", FC 2014.
    """

    name = "selfish_mining"
    does = "keeps its blocks secret, and publishes them so that others' work is wasted (Eyal and Sirer 2014)"

    def should_give_up(self) -> bool:
        return self.lead < 0

    def publish_what_is_due(self) -> Iterable[Effect]:
        """Match each public block, and publish everything once the lead over a rival branch is one block."""
        if self.lead < 0:
            return ()
        wins = self.lead == 1 and self.public > self.fork_height
        return self.publish(self.tip.height if wins else self.public)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        yield from super().edit_message(outgoing)
        if self._is_proposal(outgoing.message):  # a block that wins a race leaves at once
            yield from self.publish_what_is_due()


class PrivateAttack(SecretMiner):
    """A double-spending miner that publishes a longer secret chain without its payment (Nakamoto 2008, section 11)."""

    name = "private_attack"
    does = "mines a secret branch until the public one is confirmed and shorter, then publishes it; gives up far behind"

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._confirmations: int = getattr(part.seat.parameters, "confirmations", 6)

    def should_give_up(self) -> bool:
        """Discard the secret branch and return True if it is too far behind, or the fault is not active."""
        if self.active and -self.lead <= self._confirmations:
            return False
        self.secret.clear()
        return True

    def publish_what_is_due(self) -> Iterable[Effect]:
        """Publish the secret branch once the public branch has enough confirmations and the secret one is longer."""
        if self.lead > 0 and self.public - self.fork_height >= self._confirmations:
            return self.publish(self.tip.height)
        return ()


def _height(message: Message) -> int:
    """Return the height of the block that `message` proposes or names as a tip, or 0 if there is none."""
    if isinstance(message, PeerTip):
        return message.height
    block: Block | None = message.proposes()
    return 0 if block is None else block.height
