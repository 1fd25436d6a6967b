"""Attacks as a user writes them, for the law that an attack acts only through what it sends."""

from quorbit.adversary import Byzantine
from quorbit.protocol import Broadcast, Send


class Idle(Byzantine):
    pass


class OnlyToVictims(Byzantine):
    """Its proposals are broadcasts with listed receivers, where those of the built-in behaviours are single sends."""

    def edit_message(self, outgoing):
        if outgoing.message.proposes() is None:
            return [outgoing]
        return [Broadcast(outgoing.message, (self.me, *sorted(self.victims)))]


class LateForOne(Byzantine):
    def edit_message(self, outgoing):
        if outgoing.message.proposes() is None:
            return [outgoing]
        return [*self.send_only_to(outgoing, lambda to: to != 2), self.later(200_000_000, [Send(2, outgoing.message)])]
