"""Groups: a protocol among some of the replicas does what it does where there are no others."""

from copy import replace
from functools import cache
from typing import Any

import numpy as np
import pytest

from quorbit.consensus.effects import Settled
from quorbit.consensus.groups import Group, Within
from quorbit.consensus.protocols.pbft import NewView, Pbft, PbftParameters, PrePrepare, StableCheckpoint
from quorbit.node.protocol_registry import PROTOCOLS, load_protocol
from quorbit.node.trace_observers import Observer
from quorbit.protocol import (
    GENESIS,
    Adopted,
    Block,
    Broadcast,
    CancelTimer,
    Committed,
    Dag,
    Effect,
    Entered,
    Held,
    Message,
    Persist,
    ProtocolFacts,
    Reason,
    Rejected,
    Replica,
    ReplicaId,
    Send,
    SetTimer,
    View,
    Vote,
)
from quorbit.virtual.simulation import simulate
from tests.consensus.stage import certificate, seat, vote
from tests.ideal import make_scenario
from tests.laboratory import MatrixDelays, world_over

MEMBERS = tuple(map(ReplicaId, (1, 3, 4, 6, 7, 11)))
EVERYBODY = 12
DELAYS_MS = np.random.default_rng(5).integers(5, 40, (EVERYBODY, EVERYBODY)) * (1 - np.eye(EVERYBODY, dtype=int))
AGREEING = [
    name for name in PROTOCOLS if not (isinstance((facts := load_protocol(name).facts).shape, Dag) or facts.forks)
]


@cache
def few(inner: type[Replica]) -> type[Replica]:
    """A protocol in which `MEMBERS` run another one, and the others do nothing."""
    kinds: Any = inner.messages[0]
    for kind in inner.messages[1:]:
        kinds |= kind

    class Said(Within[kinds], frozen=True, array_like=True, tag=True):
        pass

    class Few(Replica):
        facts = ProtocolFacts(name="few", timeout_deltas=inner.facts.timeout_deltas)
        Parameters = inner.Parameters
        messages = (Said,)

        def on_start(self, recovered) -> None:
            if self.me in MEMBERS:
                self.group = Group(
                    inner, MEMBERS, b"few", self._seat, lambda message, signers: Said(b"few", message, signers)
                )
                self.emit(*self.group.start(recovered, self.now_ns))

        def on_message(self, sender: ReplicaId, message: Message) -> None:
            self.emit(*self.group.receive(sender, message, self.now_ns))

        def on_timer(self, timer: str) -> None:
            self.emit(*self.group.fire(timer, self.now_ns))

    return Few


class Finals(Observer):
    """What became final when, for whom, by a member's number in the group."""

    def __init__(self) -> None:
        self.seen: list[tuple[int, int, int, bytes]] = []

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.seen.append((now_ns, replica, block.height, block.id))

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        assert (members, group) == (MEMBERS, b"few")
        self.committed(now_ns, ReplicaId(members.index(replica)), block)


def finals(protocol: type[Replica], members: tuple[int, ...], crashing: int) -> list[tuple[int, int, int, bytes]]:
    """The course of one second in which a member is down for a while."""
    tables = {
        "duration_s": 2,
        "consensus": {"delta_ms": 40},
        "committee": [{"on": "laboratory", "count": len(members)}],
        "network": {"model": "fixed", "delay_ms": 10},
        "workload": {"transactions_per_s": 0},
        "compute": {"sign_us": 0, "verify_us": 0},
        "fault": [{"kind": "crash", "target": [f"replica/{crashing}"], "window_s": [0.3, 0.6]}],
        "expect": {"progress": False},
    }
    delays = DELAYS_MS[np.ix_(members, members)]
    world = world_over(MatrixDelays([f"lab/{i}" for i in range(len(members))], delays * 10**6), make_scenario(tables))
    watching = Finals()
    result = simulate(world.scenario, sky=world, protocol=protocol, observers=[watching])
    assert [check.name for check in result.safety.checks if not check.ok] in ([], ["progress"])
    return watching.seen


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("name", AGREEING)
@pytest.mark.ci_cases("jolteon", "tendermint", "streamlet", "raft")
def test_a_group_agrees_on_the_same_blocks_at_the_same_times_as_if_it_were_alone(name: str) -> None:
    """Also while one of its replicas is down and when it comes back, with what it had persisted."""
    inner = load_protocol(name)
    alone = finals(inner, MEMBERS, crashing=2)
    assert len({replica for _, replica, _, _ in alone}) == len(MEMBERS)
    assert finals(few(inner), tuple(range(EVERYBODY)), crashing=MEMBERS[2]) == alone


@pytest.mark.parametrize("name", ["longest_chain", "mysticeti"])
def test_what_makes_no_chain_for_good_is_refused(name: str) -> None:
    protocol = load_protocol(name)
    with pytest.raises(ValueError, match=f"{name} cannot run in a group: it has no single irreversible chain"):
        Group(protocol, MEMBERS, b"few", seat(3, protocol.Parameters(), EVERYBODY), said)


# Numbers and names: replica 3 is number 1 of the group


class Echo(Replica):
    """Asks for whatever it is given, and takes note of what it hears."""

    facts = ProtocolFacts(name="echo")
    Parameters = PbftParameters
    messages = Pbft.messages

    def on_start(self, recovered) -> None:
        self.heard = [recovered]

    def on_message(self, sender, message) -> None:
        self.heard.append((sender, message))

    def on_timer(self, timer) -> None:
        self.heard.append(timer)


class InFew(Within[PrePrepare | Vote | NewView | StableCheckpoint], frozen=True, array_like=True, tag=True):
    """What members of the group in these tests say."""


def said(message: Message, signers: tuple[ReplicaId, ...]) -> InFew:
    return InFew(b"few", message, signers)


def echo(me: int = 3) -> Group:
    group = Group(Echo, MEMBERS, b"few", seat(me, PbftParameters(), EVERYBODY), said)
    group.start({}, 0)
    return group


VOTE = vote("prepare", 1, GENESIS)
PROOF = StableCheckpoint(certificate("commit", 1, GENESIS, 0, 2, 5))


@pytest.mark.parametrize(
    ("inside", "outside"),
    [
        (Broadcast(VOTE), Broadcast(said(VOTE, ()), MEMBERS)),
        (Broadcast(VOTE, (ReplicaId(0), ReplicaId(5))), Broadcast(said(VOTE, ()), (ReplicaId(1), ReplicaId(11)))),
        (Send(ReplicaId(2), VOTE), Send(ReplicaId(4), said(VOTE, ()))),
        (Send(ReplicaId(2), PROOF), Send(ReplicaId(4), said(PROOF, (ReplicaId(1), ReplicaId(4), ReplicaId(11))))),
        (SetTimer("view", 7), SetTimer("group/666577/view", 7)),
        (CancelTimer("view"), CancelTimer("group/666577/view")),
        (Persist("lock", GENESIS), Persist("group/666577/text/lock", GENESIS)),
        (Persist(b"\x01", GENESIS), Persist("group/666577/bytes/01", GENESIS)),
        (Rejected(ReplicaId(5), Reason.MALFORMED), Rejected(ReplicaId(11), Reason.MALFORMED)),
        (Committed(GENESIS), Settled(MEMBERS, b"few", GENESIS)),
        (Held(GENESIS), None),
        (Adopted(GENESIS), None),
        (Entered(View(1)), None),
    ],
    ids=lambda effect: type(effect).__name__,
)
def test_what_is_asked_for_inside_goes_to_the_right_places_outside(inside: Effect, outside: Effect | None) -> None:
    group = echo()
    group.replica.emit(inside)
    assert group.receive(ReplicaId(1), said(VOTE, ()), 0) == ([] if outside is None else [outside])


def test_a_member_hears_others_by_their_numbers_in_the_group_with_their_signatures() -> None:
    """The signature covers the group's name too: in another group it is worth nothing."""
    group, spoken = echo(), replace(said(VOTE, ()), signature=b"s" * 64)
    group.receive(ReplicaId(11), spoken, 0)
    assert group.replica.heard[-1] == (5, replace(VOTE, signature=b"s" * 64))
    assert spoken.statement() == said(VOTE, ())
    assert InFew(b"other", VOTE).statement() != spoken.statement()


def test_the_proofs_inside_are_checked_by_everybodys_numbers() -> None:
    names = (ReplicaId(1), ReplicaId(4), ReplicaId(11))
    assert list(said(PROOF, names).evidence()) == [
        (name, said(statement, ()), signature)
        for name, (_, statement, signature) in zip(names, PROOF.evidence(), strict=True)
    ]


@pytest.mark.parametrize(
    ("sender", "message"),
    [
        (0, said(VOTE, ())),
        (1, said(PROOF, ())),
        (1, said(PROOF, (ReplicaId(1), ReplicaId(4), ReplicaId(7)))),
        (1, said(StableCheckpoint(certificate("commit", 1, GENESIS, 6)), (ReplicaId(11),))),
    ],
    ids=["no member", "signers left out", "others named as signers", "a signer that is no member"],
)
def test_who_is_no_member_or_names_the_wrong_signers_is_rejected(sender: int, message: InFew) -> None:
    group = echo()
    assert group.receive(ReplicaId(sender), message, 0) == [Rejected(ReplicaId(sender), Reason.MALFORMED)]
    assert len(group.replica.heard) == 1


def test_a_member_gets_back_what_its_group_had_persisted_and_only_its_groups_timers() -> None:
    group = Group(Echo, MEMBERS, b"few", seat(3, PbftParameters(), EVERYBODY), said)
    group.start(
        {"group/666577/text/lock": 1, "group/666577/bytes/01": 2, "group/00/text/lock": 3, "lock": 4, b"2": 5}, 0
    )
    group.fire("view", 0)
    group.fire("group/00/view", 0)
    group.fire("group/666577/view", 0)
    assert group.replica.heard == [{"lock": 1, b"\x01": 2}, "view"]


class Copies(Observer):
    def __init__(self) -> None:
        self.sent_copies, self.arrivals = [], []

    def sent(self, now_ns, envelope, due_ns, taken_ns) -> None:
        assert len(due_ns) == 1
        self.sent_copies.append(envelope)

    def received(self, now_ns, replica, envelope) -> None:
        self.arrivals.append((replica, envelope))


def test_observers_see_each_members_own_copy_leave_and_arrive() -> None:
    tables = {
        "duration_s": 0.1,
        "committee": [{"on": "laboratory", "count": EVERYBODY}],
        "network": {"model": "fixed", "delay_ms": 10},
        "expect": {"progress": False},
    }
    copies = Copies()
    simulate(make_scenario(tables), protocol=few(Pbft), observers=[copies])
    assert {replica for replica, _ in copies.arrivals} == set(MEMBERS)
    assert all(envelope.to == replica and envelope in copies.sent_copies for replica, envelope in copies.arrivals)


@pytest.mark.validate
def test_a_groups_copies_share_an_uplink_as_those_of_any_broadcast() -> None:
    def first_final_ms(protocol: type[Replica], count: int) -> float:
        tables = {
            "duration_s": 0.6,
            "committee": [{"on": "laboratory", "count": count, "uplink_mbps": 20}],
            "network": {"model": "fixed", "delay_ms": 20, "transport": {"kind": "tcp", "warm": True}},
            "workload": {"block_bytes": 100_000},
            "expect": {"progress": False},
        }
        watching = Finals()
        simulate(make_scenario(tables), protocol=protocol, observers=[watching])
        return watching.seen[0][0] / 1e6

    assert first_final_ms(few(Pbft), EVERYBODY) == pytest.approx(first_final_ms(Pbft, len(MEMBERS)), rel=0.01)
