"""Creates the observers and checks that are attached to every run, and warns about questionable settings."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from quorbit.checks.fetched_bytes import FetchedBytes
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
from quorbit.checks.state_roots import StateRoots
from quorbit.consensus.messages import Message
from quorbit.consensus.replica import Dag, Lottery
from quorbit.consensus.types import Committee, ReplicaId
from quorbit.measure.application import ExecutionCounter
from quorbit.measure.block_ledger import Ledger
from quorbit.measure.dag_as_chain import DagAsChain
from quorbit.measure.digest import Digest
from quorbit.measure.message_recorder import ListeningRecorder, Recorder
from quorbit.node.batches import BatchedLanes
from quorbit.node.keys import Notary
from quorbit.node.mempool import Pool
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import can_aggregate
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.world.run_settings import Setup, protocol_parameters
from quorbit.world.stakes import committee_with, format_stake

LARGE_DELTA_RATIO: Final = 3.0
"""Ratio of the default Δ to the slowest route's delay above which a warning suggests a smaller Δ."""


@dataclass(frozen=True, eq=False)
class Watch:
    """The observers of one run."""

    ledger: Ledger
    digest: Digest
    recorder: Recorder
    checks: list[Check]
    in_one_order: bool = False
    """True for a DAG protocol, whose replicas agree on a total order of blocks that were proposed in parallel."""
    executions: ExecutionCounter | None = None
    """The totals of the application's results; None without an application."""

    def observers(self) -> list[Observer]:
        """Return the observers in the order in which they must receive events."""
        first = [self.digest] if self.executions is None else [self.digest, self.executions]
        if self.in_one_order:
            return [*first, DagAsChain(self.ledger, [self.recorder, *self.checks])]
        return [*first, self.ledger, self.recorder, *self.checks]


def watch_run(setup: Setup, mempool: Pool, notary: Notary) -> Watch:
    """Create a run's observers: the record of block times, the trace hash, the message recorder and the safety checks.

    The checks verify signatures with `notary`.
    """
    facts, committee, honest = setup.facts, setup.committee, setup.honest
    n = committee.n
    order: list[Check] = [Agreement(setup.config.faulty), CommitOrder(n)]
    ledger, mined = Ledger(n), isinstance(facts.shape, Lottery)
    if isinstance(mempool, BatchedLanes):
        ledger.transaction_bytes = mempool.transaction_bytes
    if mined:
        parameters = protocol_parameters(setup.scenario, setup.protocol)
        order = [Confirmations(n, getattr(parameters, "confirmations", 1))]
    # If arrival times are not known when a message is sent, the recorder must record each arrival.
    recorder = Recorder if setup.messaging.arrivals_known else ListeningRecorder
    return Watch(
        ledger=ledger,
        digest=Digest(f"{facts.name}/{n}".encode()),
        recorder=recorder(ledger, mined=mined),
        checks=[
            *order,
            Validity(facts, committee, notary, mempool, proposer_rule(setup), setup.view_name),
            NoDoubleVote(facts, honest, setup.view_name),
            CertificateSoundness(facts, committee, notary, honest, setup.view_name),
            *([Elections(honest, setup.view_name)] if facts.elected else []),
            *([FetchedBytes(setup)] if setup.scenario.fault else []),
            *([StateRoots(honest)] if setup.scenario.application else []),
        ],
        in_one_order=isinstance(facts.shape, Dag),
        executions=ExecutionCounter(honest) if setup.scenario.application else None,
    )


def setup_warnings(setup: Setup) -> Iterator[str]:
    """Yield warnings about a run's configuration that affect how its result should be read."""
    yield from setup.world.warnings
    if setup.scenario.program:
        yield (
            f"the scenario's programs did not run: this is {setup.scenario.consensus.protocol} at the same places, and "
            "quorbit emulate runs them"
        )
    yield from setup.scenario.network.unused_by_transport()
    yield from _quorum_warning(setup)
    yield from _weights_warning(setup)
    yield from _too_many_byzantine_warning(setup)
    yield from _lost_quorum_warning(setup)
    yield from _large_default_delta_warning(setup)
    yield from _verification_warning(setup)


def _verification_warning(setup: Setup) -> Iterator[str]:
    """Yield a warning if the scenario selects aggregate or batch signature verification but the protocol
    cannot use it."""
    verification, messages, name = setup.scenario.compute.verification, setup.protocol.messages, setup.facts.name
    if verification == "aggregate" and not can_aggregate(messages):
        yield f'compute.verification = "aggregate" only makes signatures longer: {name} sends no certificates'
    elif verification == "batch" and all(
        kind.evidence is Message.evidence and kind.certificates is Message.certificates for kind in messages
    ):
        yield f'compute.verification = "batch" has no effect: each message of {name} has only one signature'


def _quorum_warning(setup: Setup) -> Iterator[str]:
    committee, facts, given = setup.committee, setup.facts, setup.scenario.consensus.quorum
    safe = committee_with(committee.weights, facts).quorum
    if given is None or committee.quorum == safe or facts.timeout_deltas is None:
        return
    kind = "unsafe" if committee.quorum < safe else "larger than needed"
    pair = "a quorum and any certificate" if facts.small_certificates else "any two quorums"
    n, from_votes = format_stake(committee.total, committee), format_stake(safe, committee)
    yield f"consensus.quorum = {given} is {kind} for n = {n}: {pair} share an honest replica from {from_votes}"


def _too_many_byzantine_warning(setup: Setup) -> Iterator[str]:
    committee, faulty = setup.committee, setup.config.faulty
    who = f"{len(faulty)} of n = {committee.n} replicas are Byzantine"
    nothing = "the protocol promises nothing"
    if len(faulty) == committee.n:  # perhaps one after the other
        nothing += ", and no honest replica is left to commit"
    if isinstance(setup.facts.shape, Lottery):
        power = sum(committee.weights[each] for each in faulty) / sum(committee.weights)
        if power >= 0.5:
            yield f"{who} with {power:.0%} of the power, not less than half: {nothing}"
        return
    votes, f = committee.votes([ReplicaId(each) for each in faulty]), committee.f
    if committee.planes:
        if not committee.bears([ReplicaId(each) for each in faulty]):
            yield f"{who} and control more than {f} of {len(committee.planes)} planes: {nothing}"
    elif votes > f:
        few, all_, most = (format_stake(each, committee) for each in (votes, committee.total, f))
        with_stakes = "" if committee.stakes is None else f" with {few} of {all_} votes"
        yield f"{who}{with_stakes}, more than f = {most}: {nothing}"


def _lost_quorum_warning(setup: Setup) -> Iterator[str]:
    committee = setup.committee
    crashed = {replica for replica, windows in enumerate(setup.down) if any(end_ns is None for _, end_ns in windows)}
    cut_off = _permanently_cut_off(setup) - crashed
    gone = [ReplicaId(replica) for replica in sorted(crashed | cut_off)]
    left = committee.total - committee.votes(committee.silenced(gone, most=lambda size: Committee.of(size).spare))
    if gone and left < committee.quorum and not isinstance(setup.facts.shape, Lottery):
        some, all_, quorum = (format_stake(votes, committee) for votes in (left, committee.total, committee.quorum))
        few = f"only {some} of {all_} votes are left, fewer than the quorum of {quorum}"
        how = " or ".join([*(["crash"] if crashed else []), *(["are cut off"] if cut_off else [])])
        yield f"too many replicas {how} permanently: {few}, and nothing becomes final after that"


def _large_default_delta_warning(setup: Setup) -> Iterator[str]:
    """Yield a warning if a run with faults uses the default delay bound Δ, and Δ far exceeds the actual delays.

    Replicas would then wait needlessly long for a leader that is down.
    """
    scenario, consensus = setup.scenario, setup.scenario.consensus
    chosen = consensus.model_fields_set & {"delta_ms", "timeout_ms"} or setup.facts.timeout_deltas is None
    if chosen or not scenario.fault or not scenario.shell:
        return
    start = setup.world.plan.at(0)
    slowest_ms = start.delay_ns.max(initial=0, where=start.reachable) / 1e6
    if consensus.delta_ms > LARGE_DELTA_RATIO * slowest_ms > 0:
        yield (
            f"consensus.delta_ms was left out and is {consensus.delta_ms:g}, but the slowest route takes"
            f" {slowest_ms:.3g} ms: with a smaller one, replicas give up sooner on leaders that are down"
        )


def _permanently_cut_off(setup: Setup) -> set[int]:
    """Return the replicas that a permanent outage isolates. Such a replica can reach no other replica."""
    return {
        replica
        for fault, episodes in zip(setup.scenario.fault, setup.world.episodes, strict=True)
        if FAULTS[fault.kind].harms == "places"
        for episode in episodes
        if episode.window.end_ns is None
        for replica in episode.target.replicas
    }


def _weights_warning(setup: Setup) -> Iterator[str]:
    counts = setup.facts.by_stake or isinstance(setup.facts.shape, Lottery)
    if not counts and len(set(setup.committee.weights)) > 1:
        yield f"weights change nothing: {setup.facts.name} gives every replica one vote"
