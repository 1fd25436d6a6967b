"""A user's attack on PBFT, whose replicas know each other."""

from quorbit.adversary import Byzantine, proposed_block
from quorbit.protocol import Vote


class Clique(Byzantine):
    """Proposes late, and shows its votes only to its accomplices."""

    def edit_message(self, outgoing):
        assert self.accomplices == {0, 1} and self.me in self.accomplices
        if proposed_block(outgoing.message) is not None:
            return [self.later(self.delay_ns, [outgoing])]
        if isinstance(outgoing.message, Vote):
            return self.send_only_to(outgoing, lambda to: to in self.accomplices)
        return [outgoing]
