"""Adversaries that, as leaders, justify a proposal with a valid but outdated certificate."""

from collections.abc import Iterable

from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.byzantine.lying import CACHE_SIZE, Fork, ForkBelowLocks
from quorbit.consensus.byzantine.wrapper import Part, rewritten
from quorbit.consensus.effects import Broadcast, Effect, Send
from quorbit.consensus.messages import Block, Message, Proposal, TimeoutCertificate
from quorbit.consensus.notarizing import Chain
from quorbit.consensus.protocols.monadbft import Reproposal, TipCertificate
from quorbit.consensus.types import View


class OldCertificate(ForkBelowLocks):
    """An adversary that proposes a fork from its last final block, justified by that block's outdated certificate.

    The proposal's other proofs, such as the timeout certificate that opens the view, are genuine.
    """

    name = "old_certificate"
    does = "proposes on its last final block, with that block's certificate and the view's other proofs"

    def _proofs(self, message: Message, below: Block) -> dict[str, object]:
        proofs = super()._proofs(message, below)
        proofs.pop("timeout_certificate", None)
        return proofs

    def _shortened(self, chain: Chain, below: Block) -> Chain:
        proof = self._proof(below, chain.notarization)
        return chain if proof is None else Chain(proof, chain.dummies)


class OldTimeout(Fork):
    """An adversary that justifies its proposal with a timeout certificate from an old view."""

    name = "old_timeout"
    does = (
        "proposes with an old timeout certificate: the block reported there, or a new one on the certificate reported"
    )
    drawn_alone = True

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        self._timeouts: BoundedDict[View, TimeoutCertificate] = BoundedDict(CACHE_SIZE)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        message = outgoing.message
        self._learn(message)
        block = message.proposes()
        view = message.view if isinstance(message, Reproposal) else View(0) if block is None else block.view
        gave_up = self._before(view)
        if isinstance(gave_up, TipCertificate) and gave_up.tip is not None:
            return self.send_instead(outgoing, Reproposal(view, gave_up))
        if gave_up is None or not isinstance(message, Proposal):
            return (outgoing,)
        reported = [each for each in self._certificates.values() if each.view == max(gave_up.high_views)]
        if not reported or reported[0].block not in self._blocks:
            return (outgoing,)
        below = self._blocks[reported[0].block]
        changes = {"block": self._child(below, message.block), "justify": reported[0], "timeout_certificate": gave_up}
        return self.send_instead(outgoing, rewritten(message, **changes))

    def _before(self, view: View) -> TimeoutCertificate | None:
        """Return the newest known timeout certificate that is at least two views older than `view`, or None."""
        old = [each for each in self._timeouts if each < view - 1]
        return self._timeouts[max(old)] if old else None

    def _learn(self, message: Message) -> None:
        super()._learn(message)
        for certificate in message.certificates():
            if isinstance(certificate, TimeoutCertificate):
                self._timeouts.put(certificate.view, certificate)
