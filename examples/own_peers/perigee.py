"""Miners that choose their peers, after Perigee (Mao and others, 2020), but with a simpler score.

It leaves out announcements, a limit on `seen`, and restarts, after which a miner forgets who has chosen it.
"""

from collections import Counter
from copy import replace

from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.protocol import Block, Broadcast, Message, Send


class Relay(Message, frozen=True, array_like=True, tag=True):
    block: Block

    def proposes(self):
        return self.block


class Link(Message, frozen=True, array_like=True, tag=True):
    up: bool  # True if the sender has chosen the receiver, False if it has dropped it


class Perigee(LongestChain):
    facts = replace(LongestChain.facts, name="perigee")
    messages = (*LongestChain.messages, Relay, Link)

    class Parameters(LongestChain.Parameters, frozen=True):
        peer_count: int = 3  # how many a miner chooses; blocks flow both ways
        kept_count: int = 2  # how many of them it keeps after every ten blocks

    def on_start(self, recovered):
        self.chosen, self.chosen_by, self.seen, self.scores = [], set(), set(), Counter()
        self.choose_peers()
        super().on_start(recovered)

    def choose_peers(self):
        """Keep the peers that were most often first with a block, and draw the others anew."""
        best = sorted(self.chosen, key=lambda peer: -self.scores[peer])[: self.parameters.kept_count]
        others = [peer for peer in range(self.committee.n) if peer != self.me and peer not in best]
        chosen = best + self.random.sample(others, self.parameters.peer_count - len(best))
        for peer in sorted(set(chosen) ^ set(self.chosen)):
            self.emit(Send(peer, Link(up=peer in chosen)))
        self.chosen, self.scores = chosen, Counter()

    def emit(self, *effects):
        """Hand a newly mined block only to its miner, which relays it like any other."""
        for effect in effects:
            mined = isinstance(effect, Broadcast) and effect.to is None and effect.message.proposes()
            super().emit(Send(self.me, Relay(mined)) if mined else effect)

    def on_message(self, sender, message):
        if isinstance(message, Link):
            self.chosen_by = self.chosen_by | {sender} if message.up else self.chosen_by - {sender}
        elif not isinstance(message, Relay):
            super().on_message(sender, message)
        elif (block := message.block).id not in self.seen:
            has_parent = self.holds_or_waits(block.parent, block.height - 1, sender, message)
            if has_parent and self.hold_if_valid(sender, block):
                self.seen.add(block.id)
                self.scores[sender] += 1
                self.emit(Broadcast(Relay(block), to=tuple(sorted({*self.chosen, *self.chosen_by} - {sender}))))
                if len(self.seen) % 10 == 0:
                    self.choose_peers()
