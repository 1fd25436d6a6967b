"""Creates the observers and checks that are attached to every run, and warns about questionable settings."""

from copy import replace
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorbit.checks.checkpoint_rules import checkpoint_checks
from quorbit.checks.finishing import FinishLog
from quorbit.checks.group_forks import GroupForks
from quorbit.checks.invariants import (
    Agreement,
    CertificateSoundness,
    Check,
    CommitOrder,
    Confirmations,
    NoDoubleVote,
    Validity,
)
from quorbit.checks.proposers import proposer_rule
from quorbit.checks.raft_guarantees import Elections
from quorbit.checks.restored_states import RestoredStates
from quorbit.checks.state_roots import StateRoots
from quorbit.checks.stranded_transactions import StrandedTransactions
from quorbit.checks.transaction_uniqueness import TransactionUniqueness
from quorbit.checks.undeclared_parts import UndeclaredParts, watch_own_messages
from quorbit.consensus.messages import Vote
from quorbit.consensus.replica import Dag
from quorbit.measure.application import ExecutionCounter
from quorbit.measure.block_log import BlockLog
from quorbit.measure.dag_as_chain import DagAsChain
from quorbit.measure.digest import Digest
from quorbit.measure.followers import FollowerRecord
from quorbit.measure.handovers import HandoverRecord
from quorbit.measure.heads import HeadVotes, VotingValidators
from quorbit.measure.message_recorder import ListeningRecorder, Recorder
from quorbit.measure.protocol_values import ValueLog
from quorbit.measure.signatures import Signatures, watch_signatures
from quorbit.measure.vote_log import Voters
from quorbit.network.arrays import IntArray
from quorbit.node.keys import Notary
from quorbit.node.trace_observers import Observer
from quorbit.node.transactions.batches import BatchedLanes
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.transactions.mempool import Pool
from quorbit.node.wire import Envelope
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.features import Feature
from quorbit.world.run_settings import Setup, protocol_parameters
lazy from quorbit.checks import epoch_router
lazy from quorbit.checks.attackers_proofs import AttackersProofs, can_attackers_prove
lazy from quorbit.checks.chain_of_epochs import EpochVoters, InEachEpoch, OneChain
lazy from quorbit.checks.fetched_bytes import FetchedBytes

if TYPE_CHECKING:
    from quorbit.checks.epoch_router import EpochRouter


@dataclass(frozen=True, eq=False)
class Watch:
    """All observers that are attached to one run, such as its safety checks and its record of block times."""

    block_log: BlockLog
    digest: Digest
    recorder: Recorder
    values: ValueLog
    checks: list[Check]
    group_forks: GroupForks
    in_one_order: bool = False
    """True for a DAG protocol, whose replicas agree on a total order of blocks that were proposed in parallel."""
    executions: ExecutionCounter | None = None
    """The totals of the application's results; None without an application."""
    router: EpochRouter | None = None
    """With epochs or followers, the observer that feeds the block log, the recorder and each epoch's checks."""
    handovers: HandoverRecord | None = None
    followers: FollowerRecord | None = None
    stranded: StrandedTransactions | None = None
    attackers_proofs: Observer | None = None
    head_votes: HeadVotes | None = None
    signatures: Signatures | None = None
    undeclared: UndeclaredParts | None = None
    finishes: FinishLog | None = None
    """None unless the algorithm has no chain."""

    @property
    def has_finished(self) -> bool:
        return self.finishes is not None and self.finishes.end_ns is not None

    def observers(self) -> list[Observer]:
        """Return the observers in the order in which they must receive events."""
        first = [self.digest, self.values, *filter(None, [self.executions, self.undeclared, self.finishes])]
        signatures = [] if self.signatures is None else [self.signatures.vote_log, self.signatures]
        if self.router is not None:
            across = [check for check in self.checks if not isinstance(check, InEachEpoch)]
            optional = filter(None, (self.handovers, self.followers, self.stranded, self.attackers_proofs, *signatures))
            return [*first, *across, *self.router.observers(), *optional]
        if self.in_one_order:
            return [*first, DagAsChain(self.block_log, [self.recorder, *self.checks])]
        return [*first, self.block_log, self.recorder, *self.checks, *filter(None, [self.head_votes, *signatures])]

    def sent_late(self, parcel: object, due_ns: IntArray) -> None:
        """Note the arrival times of a vote that its host has held. If it is batched, no event will report them."""
        if type(parcel) is not Envelope or type(parcel.message) is not Vote or parcel.to is not None:
            return
        if parcel.targets is None and len(due_ns) == self.block_log.n - 1:
            self.recorder.foresee(parcel, due_ns)
            if self.signatures is not None:
                self.signatures.vote_log.foresee(parcel, due_ns)


def watch_run(setup: Setup, mempool: Pool, notary: Notary) -> Watch:
    """Create a run's observers: the record of block times, the trace hash, the message recorder and the safety checks.

    The checks verify signatures with `notary`.
    """
    facts, honest, n = setup.facts, setup.honest, setup.committee.n
    block_log = BlockLog(n)
    if facts.reverts:
        block_log.attackers = setup.config.faulty
    if isinstance(mempool, BatchedLanes):
        block_log.transaction_bytes = mempool.transaction_bytes
    # If arrival times are not known when a message is sent, the recorder must record each arrival.
    recorder = Recorder if setup.messaging.arrivals_known else ListeningRecorder
    watch = Watch(
        block_log=block_log,
        digest=Digest(f"{facts.name}/{n}".encode()),
        recorder=recorder(block_log, mined=facts.forks),
        values=ValueLog(honest, setup.config.membership),
        checks=_application_checks(setup),
        group_forks=GroupForks(),
        in_one_order=isinstance(facts.shape, Dag),
        executions=ExecutionCounter(honest) if setup.scenario.application else None,
        head_votes=HeadVotes(n, _voting_validators(setup)) if facts.forks_until_final else None,
        signatures=_signatures(setup, block_log, notary),
        undeclared=None if facts.chainless else watch_own_messages(setup.protocol.messages, honest),
        finishes=FinishLog(setup) if facts.chainless else None,
    )
    membership, rules = setup.config.membership, setup.config.sync
    make_checks = partial(_protocol_checks, setup, block_log, watch.group_forks)
    if membership is None or rules is None:
        return replace(watch, checks=[*make_checks(0, honest, mempool, notary), *watch.checks])
    stranded = None
    if membership.length_ns is not None and isinstance(mempool, Lanes) and setup.submissions is not None:
        stranded = StrandedTransactions(membership, mempool, honest, setup.submissions.patience_ns)
    chain = OneChain(membership, mempool, stranded)
    router = epoch_router.EpochRouter(setup, chain, watch.recorder, mempool, notary, make_checks)
    proofs = None
    if can_attackers_prove(membership, setup.committee, honest):
        roots = [check for check in watch.checks if isinstance(check, StateRoots)]
        proofs = AttackersProofs(membership, setup.committee, honest, chain, roots)
    return replace(
        watch,
        checks=[*router.checks, chain, EpochVoters(membership, setup.committee, honest, chain), *watch.checks],
        router=router,
        handovers=None if membership.length_ns is None else HandoverRecord(membership, rules.lead_ns),
        followers=FollowerRecord(membership) if membership.followers else None,
        stranded=stranded,
        attackers_proofs=proofs,
    )


def _signatures(setup: Setup, block_log: BlockLog, notary: Notary) -> Signatures | None:
    """Create the observer of missed signatures, if several tables share one chain and one committee."""
    rule = setup.protocol.certificate_rule
    is_one_chain = setup.scenario.consensus.epochs is None and not isinstance(setup.facts.shape, Dag)
    if rule is None or len(setup.scenario.committee) < 2 or not is_one_chain:
        return None
    faults = zip(setup.scenario.fault, setup.world.episodes, strict=True)
    muting = [*episodes for fault, episodes in faults if FAULTS[fault.kind].mutes]

    def is_muted(replica: int, at_ns: int) -> bool:
        return any(at_ns in each.window and replica in each.target.replicas for each in muting)

    parameters_of = partial(setup.config.parameters_of, protocol=setup.protocol)
    voters = Voters(setup.committee, setup.honest, notary, parameters_of, is_muted, setup.config.rng("tied votes"))
    # A sender learns only when the first of two copies arrives.
    known = setup.messaging.arrivals_known and Feature.DUPLICATES not in setup.features
    return watch_signatures(rule, block_log, voters, arrivals_known=known)


def _voting_validators(setup: Setup) -> VotingValidators:
    parameters = protocol_parameters(setup.scenario, setup.protocol)
    return partial(setup.protocol.voting_validators, setup.committee, parameters)


def _application_checks(setup: Setup) -> list[Check]:
    if setup.scenario.application is None:
        return []
    if setup.scenario.consensus.epochs is None:
        return [StateRoots(setup.honest)]
    return [StateRoots(setup.honest), RestoredStates(setup.honest)]


def _protocol_checks(
    setup: Setup,
    block_log: BlockLog,
    group_forks: GroupForks,
    epoch: int,
    honest: frozenset[int],
    mempool: Pool,
    notary: Notary,
) -> list[Check]:
    """Create the safety checks for the committee of `epoch`. `honest` has the numbers of its honest replicas."""
    facts, committee, proposers = setup.facts, setup.committee, proposer_rule(setup, epoch)
    membership = setup.config.membership
    voters = range(committee.n) if membership is None else membership.committees[epoch]
    # A protocol that votes by plane counts a forked plane among the faults that it tolerates.
    on_excused_fork = None if facts.by_plane else partial(group_forks.note, epoch, voters)
    order: list[Check] = [Agreement(frozenset(range(committee.n)) - honest, on_excused_fork)]
    if facts.reverts:
        parameters = protocol_parameters(setup.scenario, setup.protocol)
        order = [Confirmations(committee.n, getattr(parameters, "confirmations", 1))]
    elif setup.scenario.consensus.epochs is None:  # with epochs a voter may skip blocks, which `OneChain` checks
        order.append(CommitOrder(committee.n))
    checks = [
        *order,
        Validity(facts, committee, notary, mempool, proposers, setup.view_name, block_log.discard_transactions),
        TransactionUniqueness(),
        NoDoubleVote(facts, honest, setup.view_name),
        CertificateSoundness(facts, committee, notary, honest, setup.view_name),
        *([Elections(honest, setup.view_name)] if facts.elected else []),
        *checkpoint_checks(facts, committee.n, honest, _voting_validators(setup)),
    ]
    if setup.scenario.active_faults:
        checks.append(FetchedBytes(setup))
    return checks
