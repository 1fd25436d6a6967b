"""Two attacks by a leader on the honest blocks before its own, for protocols like HotStuff. Attackers spare each other.

`Overwrite` is the forking attack of Gai et al., "Dissecting the Performance of Chained-BFT" (ICDCS 2021). Here each
attack also costs a timeout, which in that paper it does not: Quorbit's replicas begin a view only with a certificate.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from quorbit.adversary import Byzantine, proposed_block, rewritten
from quorbit.protocol import Block, BlockId, Broadcast, Effect, Message, ReplicaId, Send, Vote

KEPT_PROPOSALS = 16
"""`Overwrite` needs only the last few."""


class HideVotes(Byzantine):
    """Ignores the votes for an honest block before its own. After the timeout, it builds beside that block."""

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        if self.active and isinstance(message, Vote) and not self.is_led_by_accomplice(message.view):
            return []
        return super().receive(sender, message, now_ns)

    def is_led_by_accomplice(self, view: int) -> bool:
        return self.seat.leaders(self.seat.committee, view) in self.accomplices


class Overwrite(HideVotes):
    """Also builds beside the newest certified block, on which HotStuff's replicas are not locked yet."""

    def __init__(self, part: Any) -> None:
        super().__init__(part)
        self.proposals: dict[BlockId, Any] = {}

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        if block := proposed_block(message):
            self.proposals[block.id] = message
            if len(self.proposals) > KEPT_PROPOSALS:
                del self.proposals[next(iter(self.proposals))]
        return super().receive(sender, message, now_ns)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        block = proposed_block(outgoing.message)
        if block is None or block.parent not in self.proposals:
            return [outgoing]
        victim = self.proposals[block.parent]
        if victim.block.proposer in self.accomplices or victim.block.parent not in self.proposals:
            return [outgoing]
        parent = self.proposals[victim.block.parent].block
        payload = self.seat.payloads(self.now_ns, self.seat.block_max_bytes, parent)
        rival = Block(parent.id, victim.block.height, block.view, self.me, payload)
        return self.send_instead(outgoing, rewritten(outgoing.message, block=rival, justify=victim.justify))
