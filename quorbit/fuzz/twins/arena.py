"""The setup shared by all simulations of Twins schedules: the protocol, the replicas' settings and the delays.

An `Arena` holds no state of a single simulation (a `Play`). It forwards the replicas' leader look-ups to the simulation
that is running.
"""

import random
from collections import Counter
from collections.abc import Callable, Sequence
from copy import replace
from functools import partial

from quorbit.consensus.byzantine import (
    BEHAVIOURS,
    TIMEOUTS_PER_VIEW,
    Adversary,
    Part,
    Partition,
    Rounds,
    Schedule,
    all_but_last,
)
from quorbit.consensus.forecast import NO_FORECAST, Forecast
from quorbit.consensus.messages import Block, Payload
from quorbit.consensus.replica import Replica, Seat, StateMachine, leader_schedule
from quorbit.consensus.types import Committee, ReplicaId, View
from quorbit.fuzz.twins.reachability import Hearing
from quorbit.fuzz.twins.schedules import Choices, Round, Space

DELAY_NS = 10_000_000
DELTA_NS = 2 * DELAY_NS


class Arena:
    """The setup for simulating many Twins schedules with one protocol and one committee."""

    def __init__(self, protocol: type[Replica], space: Space, *, behaviours: Sequence[str] = ()) -> None:
        """Prepare to test `protocol` with the Twins schedules in `space`, in which one replica runs as two copies.

        `behaviours` names further Byzantine behaviours for both copies.
        """
        facts, committee = protocol.facts, space.committee
        assert facts.timeout_deltas is not None, "a protocol without views has no rounds"
        self.protocol, self.space = protocol, space
        self.delay_ns, self.view_ns = DELAY_NS, round(facts.timeout_deltas * DELTA_NS)
        self.round_ns = TIMEOUTS_PER_VIEW * facts.views_per_turn * self.view_ns
        self.identity = [*map(ReplicaId, range(committee.n)), space.twin]
        """The replica id of each node. Both copies of the twin have the same id."""
        self.unhindered = Hearing((tuple(range(committee.n + 1)),), committee.n, space.twin)
        self._hearing: dict[tuple[Partition, tuple[int, ...]], Hearing] = {}
        self.leads: Callable[[View], ReplicaId] | None = None
        """The function that returns a view's leader in the current schedule. Each play sets it."""
        self.restarting = False
        """True if schedules may contain restarts, so plays must keep the replicas' persisted state."""
        rng, parameters = random.Random(0), protocol.Parameters()
        forecast = Forecast.uniform(committee.n, DELAY_NS) if facts.forecast_interval_s else NO_FORECAST
        self._in_turn = leader_schedule(protocol, committee, forecast, parameters)
        self.seats = [
            Seat(
                me=me,
                committee=committee,
                delta_ns=DELTA_NS,
                timeout_ns=None,
                random=rng,
                payloads=_payload if node < committee.n else all_but_last(_payload),
                block_max_bytes=1,
                parameters=parameters,
                leaders=self.leader,
                forecast=forecast,
            )
            for node, me in enumerate(self.identity)
        ]
        self.adversaries = [
            Adversary(number=number, behaviour=behaviour, replicas=(space.twin,), begin_ns=0, end_ns=None)
            for number, behaviour in enumerate(behaviours)
        ]

    def spawn(self, node: int) -> StateMachine:
        """Create the replica of `node`, freshly seeded, so that earlier simulations cannot affect it."""
        seat = replace(self.seats[node], random=random.Random(node))
        if seat.me != self.space.twin:
            return self.protocol(seat)
        make: Callable[[Seat], StateMachine] = self.protocol
        for adversary in self.adversaries:
            make = partial(_corrupted, make, self.protocol, adversary)
        return make(seat)

    def schedule(self, choices: Choices) -> Schedule:
        """Convert a test case (a leader and a network partition per round) to the format that scenarios use."""
        return Schedule(
            tuple(each.leader for each in choices),
            tuple(each.groups for each in choices),
            self.round_ns,
            tuple(each.votes_reach for each in choices) if any(each.votes_reach for each in choices) else (),
        )

    def hearing(self, groups: Partition, told: tuple[int, ...] = ()) -> Hearing:
        """Return which nodes hear each other in the partition `groups`. Those in `told` hear every group."""
        hearing = self._hearing.get((groups, told))
        if hearing is None:
            hearing = self._hearing[groups, told] = Hearing(groups, self.space.committee.n, self.space.twin, told)
        return hearing

    def hearing_votes(self, choice: Round) -> Hearing:
        """Return which nodes receive each node's votes in the round `choice`, which may partition votes apart."""
        groups = choice.votes_reach
        return self.hearing(groups, groups[0]) if groups else self.hearing(choice.groups)

    def rounds(self, choices: Choices) -> Rounds:
        """Return an object that tells which round of the Twins schedule `choices` applies to each view and message."""
        return Rounds(self.schedule(choices), self.protocol, self.space.committee, self._in_turn)

    def leader(self, committee: Committee, view: View) -> ReplicaId:
        assert self.leads is not None, "replicas ask while they play"
        return self.leads(view)


def _corrupted(
    make: Callable[[Seat], StateMachine], protocol: type[Replica], adversary: Adversary, seat: Seat
) -> StateMachine:
    return BEHAVIOURS[adversary.behaviour](Part(seat, protocol, adversary, Counter(), make, outermost=False))


def _payload(now_ns: int, max_bytes: int, parent: Block) -> Payload:
    """Return a dummy block payload: empty at time 0, and with one transaction afterwards.

    The payload equals that of an ordinary run, so that a failing test case can be repeated with `quorbit run`.
    """
    count = min(1, max_bytes) if now_ns else 0
    return Payload(parent.payload.end, count, count)
