"""Builds the state machine of one host in a run with epochs or followers, with its Byzantine behaviours."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from copy import replace
from functools import partial

from quorbit.consensus.byzantine import Adversary, Byzantine, Part, declaration_of, wrap_in_adversaries
from quorbit.consensus.byzantine.true_data import ForgeContent
from quorbit.consensus.epochs.false_states import ForgersApplication, StateForger
from quorbit.consensus.epochs.handover_lies import BACKDATER, HandoverLies, backdated
from quorbit.consensus.epochs.instance import anchored, stamped
from quorbit.consensus.epochs.messages import wrapper_type
from quorbit.consensus.epochs.participant import Participant, SyncRules
from quorbit.consensus.membership import Membership
from quorbit.consensus.messages import Block
from quorbit.consensus.replica import Replica, Seat, StateMachine, Term
from quorbit.consensus.types import ReplicaId


def build_participant(
    protocol: type[Replica],
    membership: Membership,
    rules: SyncRules,
    adversaries: Sequence[Adversary],
    behaviours: Mapping[str, type[Byzantine]],
    misbehaviours: Counter[int],
    application: ForgersApplication | None,
    terms: Callable[[int], Term],
    host: Seat,
) -> StateMachine:
    """Create the state machine of one host, which runs `protocol` in each epoch in which the host votes.

    `adversaries` lists the host's Byzantine faults, `behaviours` has their classes, and `misbehaviours` counts how
    often each acts. `application` is None in a run without one. `terms` gives each epoch's forecast and leaders.
    """
    # Most faults wrap the host's replica anew in each epoch. Some wrap the whole host.
    outside = [each for each in adversaries if declaration_of(each.behaviour).wraps_host]
    inside = [each for each in adversaries if each not in outside]
    forger = None
    if inside and application is not None and HandoverLies.choose(inside).behaviour == ForgeContent.name:
        forger = StateForger(application, HandoverLies.choose(inside), misbehaviours)

    def make_replica(epoch: int, anchor: Block) -> StateMachine:
        seats = membership.seats[epoch]
        make: Callable[[Seat], StateMachine] = protocol
        seat = _seat_among(host, membership.committees[epoch], seats[host.me], terms(epoch))
        if membership.length_ns is not None:
            payloads, valid = stamped(host.payloads, epoch, anchor), anchored(host.valid, epoch, anchor)
            seat = replace(seat, payloads=payloads, valid=valid, _epoch_end_ns=membership.end_ns(epoch))
            if inside:  # a behaviour may change the payloads or the clock, and the stamps must follow
                make = partial(_stamp_again, protocol, inside, misbehaviours, epoch)
        seated = [each.renumbered(seats) for each in inside]
        return wrap_in_adversaries(make, protocol, seated, misbehaviours, within_group=True, behaviours=behaviours)(
            seat
        )

    def export_state(position: int, now_ns: int) -> tuple[int, bytes] | None:
        state = b"" if application is None else (forger or application).snapshot(position, now_ns)
        return None if state is None else (len(state) if rules.state_bytes is None else rules.state_bytes, state)

    def make_host(seat: Seat) -> StateMachine:
        wrap = wrapper_type(protocol.messages, membership.committees)
        return Participant(
            seat.me,
            membership,
            seat.committee,
            rules,
            make_replica,
            wrap,
            export_state,
            application,
            seat.route_bytes_per_s,
        )

    def make_liar(seat: Seat) -> StateMachine:
        part = Part(seat, protocol, HandoverLies.choose(inside), misbehaviours, make_host)
        return HandoverLies(part, membership, forger)

    return wrap_in_adversaries(make_liar if inside else make_host, protocol, outside, misbehaviours)(host)


def _stamp_again(
    protocol: type[Replica], adversaries: Sequence[Adversary], misbehaviours: Counter[int], epoch: int, seat: Seat
) -> StateMachine:
    payloads = stamped(seat.payloads, epoch)
    for adversary in adversaries:
        if adversary.behaviour == BACKDATER:
            payloads = backdated(payloads, adversary, misbehaviours)
    return protocol(replace(seat, payloads=payloads))


def _seat_among(host: Seat, voters: Sequence[ReplicaId], me: ReplicaId, term: Term) -> Seat:
    """Return the seat `me` of `host` in a committee, whose replicas name each other by their index in `voters`."""
    return replace(
        host,
        me=me,
        connected=lambda peer: host.connected(voters[peer]),
        route_bytes_per_s=lambda peer: host.route_bytes_per_s(voters[peer]),
        forecast=term.forecast,
        leaders=term.leaders,
    )
