"""Protocols with one mistake in the size or the phase of a certificate, which breaks safety within the fault bound.

Their author knew the fuzzer, so they are no blind trial. The fuzzer was developed against `KNOWN`. `HELD_OUT` was
written before that work and first tried after it. Try one with `quorbit fuzz tests.mutants.certificate_rules:NAME`.
"""

from copy import replace

from quorbit.consensus.protocols.alpenglow import Alpenglow
from quorbit.consensus.protocols.autobahn import PREPARE, Autobahn
from quorbit.consensus.protocols.jolteon import Jolteon
from quorbit.consensus.protocols.pbft import COMMIT, Pbft
from quorbit.consensus.protocols.tendermint import PRECOMMIT, Tendermint
from quorbit.protocol import Tally
from tests.mutants.third_blind_trial import AutobahnVotesAfterTimeout


class AutobahnAcceptsQuorumAsFast(Autobahn):
    """A quorum's votes of the first phase pass as the proof of a fast decision."""

    def _decides(self, cut, certificate):
        return super()._decides(cut, certificate) or self._is_proof(cut, certificate, PREPARE, self.committee.quorum)


class AutobahnDecidesFastWithQuorum(AutobahnAcceptsQuorumAsFast):
    """Leaders also take the fast path with the votes of a quorum, instead of all."""

    def __init__(self, seat):
        super().__init__(seat)
        self._unanimous = Tally(seat.committee.quorum, seat.committee.stakes)


class PbftTakesPreparedAsCommitted(Pbft):
    """The phase of a proof of commit is not checked."""

    def _is_commit_proof(self, certificate):
        return super()._is_commit_proof(replace(certificate, phase=COMMIT))


class PbftTakesFewCommits(Pbft):
    """A proof of commit from a peer needs only f+1 signers."""

    def _is_commit_proof(self, certificate):
        few = certificate.phase == COMMIT and certificate.proves(self.committee.f + 1, self.committee.stakes)
        return few or super()._is_commit_proof(certificate)


class TendermintTakesPolkaAsDecision(Tendermint):
    """The phase of the decision in a status message is not checked."""

    def _is_valid_standing(self, standing):
        return super()._is_valid_standing(replace(standing, committed=replace(standing.committed, phase=PRECOMMIT)))


class JolteonTakesShortCertificate(Jolteon):
    """A certificate from a peer may have one signer less than a quorum."""

    def _sound(self, certificate):
        return super()._sound(certificate) or certificate.proves(self.committee.quorum - 1, self.committee.stakes)


class AlpenglowFinalizesFastWithQuorum(Alpenglow):
    """The fast path needs 60 % of the stake, instead of 80 %."""

    def __init__(self, seat):
        super().__init__(seat)
        self._fast = seat.committee.quorum


KNOWN = (AutobahnDecidesFastWithQuorum, AutobahnVotesAfterTimeout, PbftTakesPreparedAsCommitted)
HELD_OUT = (
    AutobahnAcceptsQuorumAsFast,
    PbftTakesFewCommits,
    TendermintTakesPolkaAsDecision,
    JolteonTakesShortCertificate,
    AlpenglowFinalizesFastWithQuorum,
)
