"""Attacks on longest-chain protocols: miners that withhold their blocks for a while.

The wrapper hides other miners' blocks from the wrapped miner until it should build on them. The miner therefore stays
on its own branch, regardless of its rule for ties.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterable, Iterator, Sequence

from quorbit.consensus.byzantine.wrapper import Byzantine, Part
from quorbit.consensus.effects import Adopted, Broadcast, Effect, Send
from quorbit.consensus.messages import GENESIS, Block, Message, PeerTip
from quorbit.consensus.types import ReplicaId

MAX_HIDDEN_BLOCKS = 1024
"""Limit on the public blocks hidden from the wrapped miner. It later fetches any that were dropped."""


class SecretMiner(Byzantine, ABC):
    """The base of selfish mining and the private attack. It tracks a secret branch and the height of the
    public chain."""

    suits = "mining"

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self.secret: deque[Broadcast] = deque()
        """The withheld broadcasts of this miner's blocks, lowest first."""
        self.public = 0
        """The height of the longest chain that others know of."""
        self.tip = GENESIS
        """The block that the wrapped miner builds on."""
        self._hidden: deque[tuple[ReplicaId, Message]] = deque(maxlen=MAX_HIDDEN_BLOCKS)

    @property
    def lead(self) -> int:
        """The number of blocks by which this miner's chain is longer than the public one; negative if it is behind."""
        return self.tip.height - self.public

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        for effect in effects:
            if isinstance(effect, Adopted):
                self.tip = effect.block
                if self.tip.proposer != self.me:
                    # The wrapped miner has switched chains, so the secret blocks are useless.
                    self.secret.clear()
        return super().edit(effects)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        if not isinstance(outgoing, Broadcast) or not self._is_proposal(outgoing.message):
            return (outgoing,)
        self.count_deviation()
        self.secret.append(outgoing)
        # The wrapped miner must receive its own block in order to build on it.
        return (Send(self.me, outgoing.message),)

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        self.now_ns = now_ns
        height = _height(message)
        if sender == self.me or not height:
            return (*super().receive(sender, message, now_ns), *self.on_own_block())
        lead, grown = self.lead, height > self.public
        self.public = max(self.public, height)
        self._hidden.append((sender, message))
        heard = self._reveal_public_blocks() if self.should_give_up() else ()
        return (*heard, *self.on_public_block(lead)) if grown else tuple(heard)

    @abstractmethod
    def should_give_up(self) -> bool:
        """Return True if the attacker should abandon its secret branch now and mine on the public chain."""

    @abstractmethod
    def on_public_block(self, lead: int) -> Iterable[Effect]:
        """React to a new public block, before which the attacker was `lead` blocks ahead."""

    def on_own_block(self) -> Iterable[Effect]:
        """Return the attacker's actions after it may have mined a block. By default there are none."""
        return ()

    def _reveal_public_blocks(self) -> Iterable[Effect]:
        unheard = list(self._hidden)
        self._hidden.clear()
        return [effect for outgoing in unheard for effect in super(SecretMiner, self).receive(*outgoing, self.now_ns)]

    def publish(self, count: int) -> Iterator[Effect]:
        """Send the lowest `count` secret blocks to the other miners."""
        for _ in range(min(count, len(self.secret))):
            outgoing = self.secret.popleft()
            self.public = max(self.public, _height(outgoing.message))
            for to in self.recipients(outgoing):
                if to != self.me:
                    yield Send(to, outgoing.message)


class SelfishMining(SecretMiner):
    """A selfish miner: it keeps its blocks secret, and publishes them just in time to waste the other miners' work.

    This is algorithm 1 of Eyal and Sirer, "Majority is not enough", FC 2014.
    """

    name = "selfish_mining"
    does = "keeps its blocks secret, and publishes them so that others' work is wasted (Eyal and Sirer 2014)"

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._racing = False
        """True while two public branches are equally long, and one of them is its own."""

    def should_give_up(self) -> bool:
        return self.lead < 0

    def on_public_block(self, lead: int) -> Iterable[Effect]:
        self._racing = lead == 1 and bool(self.secret)
        return self.publish(len(self.secret) if lead == 2 else min(lead, 1))

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        yield from super().edit_message(outgoing)
        if self._racing and self.secret:
            # It has won the race.
            self._racing = False
            yield from self.publish(len(self.secret))


class PrivateAttack(SecretMiner):
    """A double-spending miner that publishes a longer secret chain without its payment (Nakamoto 2008, section 11)."""

    name = "private_attack"
    does = "mines a secret branch until the public one is confirmed and shorter, then publishes it; gives up far behind"

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._confirmations: int = getattr(part.seat.parameters, "confirmations", 6)
        self._since = 0
        """The height at which the secret branch forks from the public chain."""

    def should_give_up(self) -> bool:
        """Discard the secret branch and return True if it is too far behind, or the fault is not active."""
        if self.active and -self.lead <= self._confirmations:
            return False
        self.secret.clear()
        self._since = self.public
        return True

    def on_public_block(self, lead: int) -> Iterable[Effect]:
        return self.on_own_block()

    def on_own_block(self) -> Iterable[Effect]:
        """Publish the secret branch once the public branch has enough confirmations and the secret one is longer."""
        if self.secret and self.public - self._since >= self._confirmations and self.lead > 0:
            yield from self.publish(len(self.secret))
            self._since = self.public


def _height(message: Message) -> int:
    """Return the height of the block that `message` proposes or names as a tip, or 0 if there is none."""
    if isinstance(message, PeerTip):
        return message.height
    block: Block | None = message.proposes()
    return 0 if block is None else block.height
