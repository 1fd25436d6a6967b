"""The registry of Byzantine behaviours: the ways in which a replica can deviate from its protocol.

Each behaviour wraps an honest replica and edits its effects; `Assembler` also creates messages of its own. Several
behaviours can be nested around one replica.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from quorbit.consensus.byzantine.amnesia_and_skew import Amnesia, ClockSkew
from quorbit.consensus.byzantine.censoring import Censor
from quorbit.consensus.byzantine.invalid_proofs import OutOfTurn, StaleCertificates, WeakCertificates
from quorbit.consensus.byzantine.lying import (
    BorrowedCertificate,
    DoubleVote,
    Equivocate,
    FloodCommittee,
    Fork,
    ForkBelowLocks,
    InflateView,
    Replay,
    TwoChains,
    WrongSignature,
)
from quorbit.consensus.byzantine.message_assembler import Assembler
from quorbit.consensus.byzantine.mining import PrivateAttack, SelfishMining
from quorbit.consensus.byzantine.old_certificates import OldCertificate, OldTimeout
from quorbit.consensus.byzantine.true_data import AskForEverything, Drip, ForgeContent, Lure, ProposeInAdvance
from quorbit.consensus.byzantine.twins import ScheduledTwins, Twins, all_but_last
from quorbit.consensus.byzantine.twins_schedule import (
    TIMEOUTS_PER_VIEW,
    Partition,
    PartitionedReplica,
    Rounds,
    RoundTracker,
    Schedule,
)
from quorbit.consensus.byzantine.withholding import SendLate, Silent, SilentLeader, WithholdBlock, WithholdCommit
from quorbit.consensus.byzantine.wrapper import Adversary, Byzantine, Part
from quorbit.consensus.replica import MakeMember, Replica, Seat, StateMachine
from quorbit.consensus.types import ReplicaId

__all__ = [
    "BEHAVIOURS",
    "TIMEOUTS_PER_VIEW",
    "Adversary",
    "Byzantine",
    "Part",
    "Partition",
    "Rounds",
    "Schedule",
    "all_but_last",
    "byzantine_member_factory",
    "declaration_of",
    "wrap_in_adversaries",
    "wrap_in_partitions",
]

BEHAVIOURS: dict[str, type[Byzantine]] = {
    behaviour.name: behaviour
    for behaviour in (
        Silent,
        SilentLeader,
        SendLate,
        WithholdBlock,
        WithholdCommit,
        Equivocate,
        DoubleVote,
        Fork,
        Amnesia,
        Twins,
        ClockSkew,
        Replay,
        WrongSignature,
        InflateView,
        FloodCommittee,
        SelfishMining,
        PrivateAttack,
        ForkBelowLocks,
        WeakCertificates,
        StaleCertificates,
        OutOfTurn,
        BorrowedCertificate,
        TwoChains,
        Assembler,
        OldCertificate,
        OldTimeout,
        Censor,
        Drip,
        AskForEverything,
        ProposeInAdvance,
        ForgeContent,
        Lure,
    )
}


def declaration_of(behaviour: str) -> type[Byzantine]:
    """Return the class whose attributes describe `behaviour`.

    A user's attack declares nothing, and has those of the base class. So a stored run opens without its module.
    """
    return BEHAVIOURS.get(behaviour, Byzantine)


def wrap_in_adversaries(
    make: Callable[[Seat], StateMachine],
    protocol: type[Replica],
    adversaries: Sequence[Adversary],
    misbehaviours: Counter[int],
    within_group: bool = False,
    behaviours: Mapping[str, type[Byzantine]] = BEHAVIOURS,
    of_run: Sequence[Adversary] = (),
) -> Callable[[Seat], StateMachine]:
    """Return a function that builds a replica with `make`, and makes it Byzantine by wrapping it in `adversaries`.

    Each adversary counts its misbehaving actions in `misbehaviours`. Set `within_group` if the replica runs inside a
    subgroup of the committee. `behaviours` has the class of each adversary. `of_run` has all replicas' adversaries.
    """
    # The first adversary becomes the innermost wrapper.
    for adversary in adversaries:
        # The outermost wrapper hides the facts, except in a subgroup, where the enclosing replica needs them.
        outermost = adversary is adversaries[-1] and not within_group
        behaviour = behaviours[adversary.behaviour]
        whole_fault = [each for each in of_run if each.number == adversary.number]
        make = partial(_wrap, behaviour, make, protocol, adversary, misbehaviours, outermost, whole_fault)
    return make


def byzantine_member_factory(
    adversaries: Sequence[Adversary],
    misbehaviours: Counter[int],
    behaviours: Mapping[str, type[Byzantine]] = BEHAVIOURS,
) -> MakeMember:
    """Return a function that builds a Byzantine replica for use inside a subgroup of the committee.

    `adversaries` lists the attacks; those that do not apply to a subgroup are ignored. Each attack counts its
    misbehaving actions in `misbehaviours`.
    """
    # The result is used as `Seat.member`.

    def member(protocol: type[Replica], seat: Seat, members: Sequence[ReplicaId]) -> StateMachine:
        # Translate the replica numbers in `adversaries` to those of the subgroup.
        numbers = {replica: number for number, replica in enumerate(members)}
        inside = [each.renumbered(numbers) for each in adversaries if declaration_of(each.behaviour).groups_apart]
        return wrap_in_adversaries(protocol, protocol, inside, misbehaviours, within_group=True, behaviours=behaviours)(
            seat
        )

    return member


def _wrap(
    behaviour: type[Byzantine],
    make: Callable[[Seat], StateMachine],
    protocol: type[Replica],
    adversary: Adversary,
    misbehaviours: Counter[int],
    outermost: bool,
    whole_fault: Sequence[Adversary],
    seat: Seat,
) -> StateMachine:
    part = Part(seat, protocol, adversary, misbehaviours, make, outermost, whole_fault=whole_fault)
    if adversary.schedule is None:
        return behaviour(part)
    return ScheduledTwins(part._replace(rounds=Rounds(adversary.schedule, protocol, seat.committee)))


def wrap_in_partitions(
    make: Callable[[Seat], StateMachine], rounds: Rounds, twin: ReplicaId
) -> Callable[[Seat], StateMachine]:
    """Return a function that builds an honest replica that hears only its own side of a network partition."""
    # Messages from across the partition are dropped. Those from `twin` pass: its copies filter what they send.
    return lambda seat: PartitionedReplica(make(seat), RoundTracker(rounds, seat.me), twin)
