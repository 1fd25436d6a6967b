"""Adversaries that send only valid messages, but omit some of them, skip some recipients, or send late."""

from __future__ import annotations

from collections.abc import Iterable

from quorbit.consensus.byzantine.wrapper import Byzantine
from quorbit.consensus.effects import Broadcast, Effect, Send
from quorbit.consensus.messages import QuorumCertificate, Vote

SLOW_DELAY_SHARE = 0.9
"""The default delay of a `slow` replica, as a fraction of the view timeout."""


class Silent(Byzantine):
    name = "silent"
    wraps_host = True
    does = "sends nothing"

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        return self.send_only_to(outgoing, lambda to: False)


class SilentLeader(Byzantine):
    name = "silent_leader"
    does = "proposes nothing, but votes correctly"

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        if not self._is_proposal(outgoing.message):
            return (outgoing,)
        return self.send_only_to(outgoing, lambda to: False)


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
