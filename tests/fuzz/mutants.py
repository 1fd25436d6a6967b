"""Protocols with one rule broken each, for the fuzzer to find. Scenario files name them, so they are importable."""

import time
from collections.abc import Callable
from copy import replace

from quorbit.consensus.notarizing import Nullify, Propose
from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.consensus.protocols.hotstuff2 import HotStuff2
from quorbit.consensus.protocols.jolteon import Jolteon
from quorbit.consensus.protocols.monadbft import FreshProposal, MonadBft, Recovery, Reproposal, TipCertificate
from quorbit.consensus.protocols.mysticeti import DagParameters, Mysticeti, Relative
from quorbit.consensus.protocols.orbitbft import OrbitBft
from quorbit.consensus.protocols.pbft import Pbft, ViewChange
from quorbit.consensus.protocols.raft import HEARTBEAT, Raft, RequestVote
from quorbit.consensus.protocols.simplex import Simplex
from quorbit.consensus.protocols.streamlet import Echo, Streamlet
from quorbit.consensus.protocols.tendermint import PRECOMMIT, PREVOTE, Tendermint, TendermintProposal
from quorbit.node.contract import end_process
from quorbit.protocol import (
    GENESIS,
    BftParameters,
    Block,
    Broadcast,
    Certificate,
    ChainedPromise,
    ChainedReplica,
    Effect,
    Message,
    Persist,
    Proposal,
    QuorumCertificate,
    Reason,
    Recovered,
    Replica,
    ReplicaId,
    Seat,
    Timeout,
    TimeoutCertificate,
    View,
    Vote,
)


class ForgetfulSimplex(Simplex):
    """It does not make durable what it has voted for."""

    def _promise(self) -> Persist:
        return Persist("nothing", GENESIS)


class CurtSimplex(Simplex):
    """It says everything once: what a lossy network swallows is lost."""

    def _nullify(self) -> None:
        if self.nullified < self.view:
            super()._nullify()


class SurprisedTendermint(Tendermint):
    """It raises where it meets what it did not expect."""

    def on_timer(self, timer: str) -> None:
        if timer == PRECOMMIT:
            raise ValueError("nobody told me that\nrounds can fail")
        super().on_timer(timer)


class FastJolteon(Jolteon):
    """It commits a certified parent, however many views lie between (the Fast-HotStuff attack, T1)."""

    def _linked(self, child: Block, parent: Block) -> bool:
        return True


class FastHotStuff2(HotStuff2):
    """The same, with HotStuff-2's locks."""

    def _linked(self, child: Block, parent: Block) -> bool:
        return True


class _TendermintWithoutRelay(Tendermint):
    """It relays no polkas. Relaying makes proposers agree with the locks, which hides broken rules of locking."""

    def _advance(self) -> None:
        self._relayed_view = self.view
        super()._advance()

    def _adopt_newest_polka(self) -> None:
        pass


class LocklessTendermint(_TendermintWithoutRelay):
    """It forgets at each round's end what it is locked on (amnesia)."""

    def _enter(self, view: View) -> None:
        self.locked = None
        super()._enter(view)


class YieldingTendermint(_TendermintWithoutRelay):
    """Any polka frees it from its lock, also an older one."""

    def _prevote_on(self, proposal: TendermintProposal) -> None:
        if proposal.valid_view in self.polkas:
            self.locked = None
        super()._prevote_on(proposal)


class CredulousTendermint(Tendermint):
    """It takes the proposer's word for the polka of an old block."""

    def _prevote_on(self, proposal: TendermintProposal) -> None:
        if (view := proposal.valid_view) is not None:
            self.polkas[view] = QuorumCertificate(view, (), (), PREVOTE, self.height, proposal.block.id)
        super()._prevote_on(proposal)


class LocklessHotStuff(HotStuff):
    """It votes for forks below its lock."""

    def _safe(self, block: Block, justify: QuorumCertificate) -> bool:
        return True


class CredulousHotStuff(HotStuff):
    """It takes any certificate for a quorum's."""

    def _sound(self, certificate: Certificate) -> bool:
        return True


class LooseHotStuff(HotStuff):
    """It commits three-chains with views between them."""

    def _linked(self, child: Block, parent: Block) -> bool:
        return True


class WaveringSimplex(Simplex):
    """It votes to finalize also what it has voted to nullify."""

    def _vote_in_passing(self, newest: QuorumCertificate) -> Vote | None:
        self.nullified = View(0)
        return super()._vote_in_passing(newest)


class HastySimplex(Simplex):
    """It says that it nullifies a view before it is sure to remember it."""

    def _nullify(self) -> None:
        self.nullified = self.view
        self.emit(Broadcast(Nullify(self.view)))


class CredulousSimplex(Simplex):
    """It takes any chain for a notarized one."""

    def _fault_in(self, sender: ReplicaId, proposal: Propose) -> Reason | None:
        fault = super()._fault_in(sender, proposal)
        return None if fault is Reason.WEAK_CERTIFICATE else fault


class WaveringJolteon(Jolteon):
    """It votes in views that it has given up."""

    def _give_up(self, view: View) -> None:
        voted = self.voted
        super()._give_up(view)
        self.voted = voted


class ForgetfulHotStuff(HotStuff):
    """It forgets its lock at a restart."""

    def _recall(self, promise: ChainedPromise) -> None:
        super()._recall(promise)
        self.locked = GENESIS


class LawlessHotStuff(HotStuff):
    """It votes for whoever proposes."""

    def _fault_in(self, sender: ReplicaId, proposal: Proposal) -> Reason | None:
        fault = super()._fault_in(sender, proposal)
        return None if fault is Reason.WRONG_LEADER else fault


class ShortSightedJolteon(Jolteon):
    """It lets a leader pass over the newest certificate reported to it."""

    def _covers(self, high: QuorumCertificate, gave_up: TimeoutCertificate) -> bool:
        return True


class LooseMonadBft(MonadBft):
    """It commits what any certified block stands on."""

    def _on_certified(self, newest: Block) -> None:
        super()._on_certified(newest)
        self.commit(self.tree.parent(newest))


class CredulousMonadBft(MonadBft):
    """It takes the leader's word for what was reported highest."""

    def _sound(self, certificate: Certificate) -> bool:
        if isinstance(certificate, TipCertificate):
            return ChainedReplica._sound(self, certificate)
        return super()._sound(certificate)


class ShortSightedMonadBft(MonadBft):
    """It lets a leader pass over the newest certificate reported to it."""

    def _without_tip(self, tip: FreshProposal) -> bool:
        gave_up = tip.timeout_certificate
        return gave_up is not None and gave_up.view == tip.block.view - 1 and gave_up.tip is None


class TimelessMonadBft(MonadBft):
    """It votes again for a block that was reported in whatever view."""

    def _fault_after(self, sender: ReplicaId, message: Reproposal | Recovery) -> Reason | None:
        fault = super()._fault_after(sender, message)
        return None if message.timeout_certificate.tip and fault is Reason.UNJUSTIFIED_VIEW else fault


class TimelessJolteon(Jolteon):
    """It lets a leader begin with the timeout certificate of any view."""

    def _fault_in(self, sender: ReplicaId, proposal: Proposal) -> Reason | None:
        fault, gave_up = super()._fault_in(sender, proposal), proposal.timeout_certificate
        if fault is not Reason.UNJUSTIFIED_VIEW or gave_up is None:
            return fault
        return self._fault_beside(proposal.justify, gave_up)


class ShortSimplex(Simplex):
    """It takes a chain that ends anywhere."""

    def _fault_in(self, sender: ReplicaId, proposal: Propose) -> Reason | None:
        fault = super()._fault_in(sender, proposal)
        return None if fault is Reason.UNJUSTIFIED_VIEW else fault


class ForgetfulPbft(Pbft):
    """It forgets at a restart what it has prepared."""

    def _recover_promise(self, recovered: Recovered) -> None:
        super()._recover_promise(recovered)
        self.prepared = {}


class UnhelpfulOrbitBft(OrbitBft):
    """Its representatives tell their own planes what is decided, and nobody else who asks."""

    def _on_non_voter_view_change(self, sender: ReplicaId, change: ViewChange) -> None:
        pass


class DeafJolteon(Jolteon):
    """It does not count timeouts: whoever is left behind stays there."""

    def _on_timeout(self, sender: ReplicaId, timeout: Timeout) -> None:
        pass


class SecretiveStreamlet(Streamlet):
    """It names the longest chain that it knows to whoever lacks it, and does not send it."""

    def emit(self, *effects: Effect) -> None:
        for effect in effects:
            echo = effect.message if isinstance(effect, Broadcast) else None
            super().emit(Broadcast(Echo(echo.notarization)) if isinstance(echo, Echo) else effect)


class WaveringRaft(Raft):
    """It votes for every candidate of a term, one after the other."""

    def _on_request_vote(self, sender: ReplicaId, request: RequestVote) -> None:
        if request.view == self.view and not self.leads:
            self.voted_for = None
        super()._on_request_vote(sender, request)


class ForgetfulRaft(Raft):
    """It does not make durable where its log ends, nor for whom it has voted."""

    def _persist_promise(self) -> None: ...


class CredulousRaft(Raft):
    """It votes for a candidate whatever that lacks."""

    def _on_request_vote(self, sender: ReplicaId, request: RequestVote) -> None:
        super()._on_request_vote(sender, replace(request, last_view=request.view))


class HastyRaft(Raft):
    """As a new leader it first counts who has the blocks of earlier terms."""

    def _propose(self) -> bool:
        if self.leads and self.tip.view < self.view and self.tip != self.tree.final:
            self._broadcast_as_leader(self._heartbeat())
            return True
        return super()._propose()


class FickleRaft(Raft):
    """As a leader it gives up what nobody acknowledges, and proposes something else."""

    def on_timer(self, timer: str) -> None:
        if timer == HEARTBEAT and self.leads:
            self.tip = self._proposed = self.tree.final
            self._propose()
        super().on_timer(timer)


class _Fewer(Replica):
    """Votes of one replica too few are a quorum."""

    def __init__(self, seat: Seat) -> None:
        committee = replace(seat.committee, quorum=seat.committee.quorum - 1)
        super().__init__(replace(seat, committee=committee))


class FewerPbft(_Fewer, Pbft): ...


class FewerHotStuff(_Fewer, HotStuff): ...


class FewerStreamlet(_Fewer, Streamlet): ...


class FewerTendermint(_Fewer, Tendermint): ...


class RaisingHotStuff(HotStuff):
    """It raises when a view was given up."""

    def _on_timeout(self, sender: ReplicaId, timeout: Timeout) -> None:
        raise ValueError("nobody told me that\nviews can fail")


class EndlessHotStuff(HotStuff):
    """It never returns when a view was given up."""

    def _on_timeout(self, sender: ReplicaId, timeout: Timeout) -> None:
        while True:
            pass


class SleepingJolteon(Jolteon):
    """It sleeps when a timer runs out."""

    def on_timer(self, timer: str) -> None:
        time.sleep(3600)


class LeavingJolteon(Jolteon):
    """It ends its process when a timer runs out, in a way that no run can intercept."""

    def on_timer(self, timer: str) -> None:
        end_process(5)


class FallingSilentJolteon(Jolteon):
    """It goes no further than view 4."""

    def _enter(self, view: View, by: TimeoutCertificate | None = None) -> None:
        if view < 5:
            super()._enter(view, by)

    def on_timer(self, timer: str) -> None:
        if self.view < 4:
            super().on_timer(timer)


class NeedyJolteon(Jolteon):
    """It has a parameter without a default."""

    class Parameters(BftParameters, frozen=True, kw_only=True):
        factor: int


class OddJolteon(Jolteon):
    """It bears what no committee is made for."""

    facts = replace(Jolteon.facts, resilience=4)


class NemoNemo(Mysticeti):
    """It bears crashes only."""

    facts = replace(Mysticeti.facts, resilience=2)

    class Parameters(DagParameters, frozen=True, kw_only=True):
        family: Relative = "nemo_nemo"


class OwnJolteon(Jolteon):
    """It keeps what no copy could be made of, and draws by chance."""

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self._seconds = (number * 1e-9 for number in range(1 << 62))
        self._whoever: Callable[[], OwnJolteon] = lambda: self

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        assert self._whoever() is self
        next(self._seconds)
        if self.random.random() < 0.9:
            super().on_message(sender, message)


class HashingHotStuff(HotStuff):
    """It complains of everything there is, in the order of a set of text, which Python draws anew for each process."""

    def on_start(self, recovered: Recovered) -> None:
        super().on_start(recovered)
        for sentence in {reason.value for reason in Reason}:
            self.reject(ReplicaId(0), Reason(sentence))
