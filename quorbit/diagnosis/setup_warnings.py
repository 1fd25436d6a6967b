"""Warnings about how a run is set up, which need none of its events."""

from collections.abc import Iterator, Sequence

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.messages import Message
from quorbit.consensus.replica import Lottery
from quorbit.consensus.types import ReplicaId
from quorbit.diagnosis.shared_endpoints import shared_endpoint_warnings
from quorbit.node.wire import can_aggregate
from quorbit.run_warnings import PROGRAMS_DID_NOT_RUN, Kind, RunWarning
from quorbit.world.run_settings import Setup
from quorbit.world.stakes import committee_with, format_stake


def setup_warnings(setup: Setup) -> Iterator[RunWarning]:
    """Yield warnings about a run's configuration that affect how its result should be read."""
    yield from setup.world.warnings
    if setup.scenario.program:
        yield PROGRAMS_DID_NOT_RUN
    yield from shared_endpoint_warnings(setup.world)
    if not setup.facts.chainless:  # only its author knows what it tolerates, and whether it reads weights
        yield from _quorum_warning(setup)
        yield from _weights_warning(setup)
        yield from _byzantine_warning(setup)
    yield from _verification_warning(setup)
    yield from _follower_warning(setup)


def _byzantine_warning(setup: Setup) -> Iterator[RunWarning]:
    """Yield a warning for the first committee that has more Byzantine replicas than the protocol tolerates."""
    membership = setup.config.membership
    committees = [range(setup.committee.n)] if membership is None else membership.committees
    for epoch, voters in enumerate(committees):
        for excess in _describe_byzantine_excess(setup, voters):
            when = "" if setup.scenario.consensus.epochs is None else f"in epoch {epoch}, "
            yield RunWarning(Kind.QUORUM, "fault", when + excess)
            return


def _follower_warning(setup: Setup) -> Iterator[RunWarning]:
    """Yield a warning if followers are on fibre and all voters on satellites' links, or the reverse."""
    membership, hosts = setup.config.membership, setup.world.hosts
    if membership is None or setup.scenario.network.hybrid:
        return
    on_fibre = {hosts[voter].startswith("net/") for voters in membership.committees for voter in voters}
    if apart := [each for each in membership.followers if hosts[each].startswith("net/") not in on_fibre]:
        yield RunWarning(
            Kind.MISSING_ROUTES,
            "follower",
            f"{len(apart):,} of {len(membership.followers):,} followers, such as {hosts[apart[0]]}, reach no voter, "
            "because fibre and satellites are joined only with network.hybrid = true",
        )


def _verification_warning(setup: Setup) -> Iterator[RunWarning]:
    """Yield a warning if the protocol cannot use the scenario's aggregate or batch verification."""
    verification, messages, name = setup.scenario.compute.verification, setup.protocol.messages, setup.facts.name
    if verification == "aggregate" and not can_aggregate(messages):
        yield RunWarning(
            Kind.NO_EFFECT,
            "compute.verification",
            f'compute.verification = "aggregate" only makes signatures longer: {name} sends no certificates',
        )
    elif verification == "batch" and all(
        kind.evidence is Message.evidence and kind.certificates is Message.certificates for kind in messages
    ):
        yield RunWarning(
            Kind.NO_EFFECT,
            "compute.verification",
            f'compute.verification = "batch" has no effect: each message of {name} has only one signature',
        )


def _quorum_warning(setup: Setup) -> Iterator[RunWarning]:
    committee, facts, given = setup.committee, setup.facts, setup.scenario.consensus.quorum
    safe = committee_with(committee.weights, facts).quorum
    if given is None or committee.quorum == safe or facts.timeout_deltas is None:
        return
    kind = "unsafe" if committee.quorum < safe else "larger than needed"
    pair = "a quorum and any certificate" if facts.small_certificates else "any two quorums"
    n, from_votes = format_stake(committee.total, committee), format_stake(safe, committee)
    yield RunWarning(
        Kind.QUORUM,
        "consensus.quorum",
        f"consensus.quorum = {given} is {kind} for n = {n}: {pair} share an honest replica from {from_votes}",
    )


def _describe_byzantine_excess(setup: Setup, voters: Sequence[int]) -> Iterator[str]:
    committee, faulty = setup.committee, [seat for seat, host in enumerate(voters) if host not in setup.honest]
    who = f"{len(faulty)} of n = {committee.n} replicas are Byzantine"
    nothing = "the protocol promises nothing"
    if len(faulty) == committee.n:  # perhaps one after the other
        nothing += ", and no honest replica is left to commit"
    else:
        nothing += ", so passed checks do not show that it is safe"
    if setup.facts.reverts:
        power = sum_in_order(committee.weights[each] for each in faulty) / sum_in_order(committee.weights)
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


def _weights_warning(setup: Setup) -> Iterator[RunWarning]:
    counts = setup.facts.by_stake or isinstance(setup.facts.shape, Lottery)
    if not counts and len(set(setup.committee.weights)) > 1:
        yield RunWarning(
            Kind.NO_EFFECT,
            "committee.weight",
            f"weights change nothing: {setup.facts.name} gives every replica one vote",
        )
