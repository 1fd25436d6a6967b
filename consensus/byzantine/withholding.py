"""Adversaries that send only valid messages, but omit some of them, skip some recipients, or send late."""

from collections.abc import Iterable, Sequence

from quorbit.consensus.byzantine.wrapper import Byzantine
from quorbit.consensus.effects import Broadcast, Effect, Send
from quorbit.consensus.messages import Message, QuorumCertificate, Vote
from quorbit.consensus.replica import Dag, LaneCuts
from quorbit.consensus.types import ReplicaId

SLOW_DELAY_SHARE = 0.9
"""The default delay of a `slow` replica, as a fraction of the view timeout."""


class Silent(Byzantine):
    name = "silent"
    wraps_host = True
    does = "sends nothing"

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        return self.send_only_to(outgoing, lambda to: False)


class SilentLeader(Byzantine):
    """An adversary whose proposals reach nobody, and not even its own replica.

    With its own block, the replica would vote for it, build on it or name it, and the others would fetch it. Only
    in a DAG does it keep its vertices: each needs the one before, so it could not take part again after the fault.
    An elected leader keeps its term and waits for its own last block, so it gets that block when the fault ends.
    """

    name = "silent_leader"
    does = "proposes nothing, but votes correctly"

    _awaited: Message | None = None

    @property
    def _keeps_vertices(self) -> bool:
        shape = self._part.protocol.facts.shape
        return isinstance(shape, Dag) and not isinstance(shape, LaneCuts)  # a lane repeats its last batch

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        if not self._is_proposal(outgoing.message):
            return (outgoing,)
        if self.recipients(outgoing) == [self.me]:  # a relaying miner hands a new block only to itself
            self.count_deviation()
        # The copy for itself passes the host, which records the block as sent to nobody.
        return self.send_only_to(outgoing, lambda to: False)

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        self.now_ns = now_ns
        if sender == self.me and self.active and self._is_proposal(message) and not self._keeps_vertices:
            if self._part.protocol.facts.elected:
                self._awaited = message
            return ()
        if self._awaited is None or self.active:
            return super().receive(sender, message, now_ns)
        awaited, self._awaited = self._awaited, None
        return (*super().receive(self.me, awaited, now_ns), *super().receive(sender, message, now_ns))


class WithholdBlock(Byzantine):
    name = "withhold_block"
    does = "does not send its blocks to the victims (every second other replica)"
    takes = ("victims",)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        if not self._is_proposal(outgoing.message):
            return (outgoing,)
        return self.send_only_to(outgoing, lambda to: to not in self.victims)


class WithholdCommit(Byzantine):
    """An adversary that sends its final-phase votes to only one victim, so that the victim may decide alone.

    This is go-f3's withhold-commit attack.
    """

    name = "withhold_commit"
    does = "lets only the victims (the next replica) have the votes and certificates that make a block final"
    suits = "leaders"
    takes = ("victims",)

    @property
    def victims(self) -> frozenset[int]:
        return super().victims if self._adversary.victims is not None else frozenset({(self.me + 1) % self.n})

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        message, final = outgoing.message, self._part.protocol.facts.final_phase
        votes = isinstance(message, Vote) and message.phase == final
        proofs = (each for each in message.certificates() if isinstance(each, QuorumCertificate) and each.signers)
        if not votes and not any(proof.phase == final for proof in proofs):
            return (outgoing,)
        return self.send_only_to(outgoing, lambda to: to in self.victims)


class SendLate(Byzantine):
    name = "slow"
    does = "sends everything late, by `delay_ms` (by default 0.9 of a view's timeout)"
    takes = ("delay_ms",)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        self.count_deviation()
        delay_ns = round(SLOW_DELAY_SHARE * self.view_timeout_ns) if self.delay_ns is None else self.delay_ns
        return (self.later(delay_ns, [outgoing]),)
