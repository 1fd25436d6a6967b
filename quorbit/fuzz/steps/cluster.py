"""A cluster of replicas whose clock and network the fuzzer drives one event at a time.

The replicas run in the normal hosts, under the normal safety checks.
"""

import random
from collections import Counter
from collections.abc import Callable, Sequence
from copy import replace
from functools import partial
from typing import Any, Final, cast

import msgspec
import numpy as np

from quorbit.checks.checkpoint_rules import checkpoint_checks
from quorbit.checks.invariants import (
    Agreement,
    CertificateSoundness,
    Check,
    CommitOrder,
    Confirmations,
    NoDoubleVote,
    Validity,
)
from quorbit.checks.raft_guarantees import Elections
from quorbit.consensus.byzantine import BEHAVIOURS, Adversary, byzantine_member_factory, wrap_in_adversaries
from quorbit.consensus.effects import Broadcast, Committed, Effect, Fact, Persist, Send, Settled
from quorbit.consensus.forecast import NO_FORECAST, Forecast
from quorbit.consensus.messages import GENESIS, Block, Message, Payload
from quorbit.consensus.protocols.raft import Raft
from quorbit.consensus.replica import (
    NOTHING,
    Dag,
    ProtocolFacts,
    Recovered,
    Replica,
    Seat,
    StateMachine,
    leader_schedule,
)
from quorbit.consensus.types import BlockId, Committee, ReplicaId, View
from quorbit.fuzz.draw import Tables, committee_of
from quorbit.fuzz.steps.certificates import certificate_fields
from quorbit.fuzz.steps.probe_checks import Ancestry, LaterViews, NothingFinal
from quorbit.fuzz.steps.script import Script
from quorbit.measure.dag_as_chain import as_child_of
from quorbit.network.arrays import IntArray
from quorbit.node.contract import Contract
from quorbit.node.cpu import Cpu
from quorbit.node.host import Host, Timer
from quorbit.node.keys import Modelled, Notary
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.store import MemoryStore
from quorbit.node.trace_observers import Observer, Trace
from quorbit.node.transactions.mempool import Pool
from quorbit.node.wire import Envelope

DELTA_NS: Final = 100_000_000
NO_TIMES: Final[IntArray] = np.zeros(0, np.int64)
"""A placeholder for the arrival times of a message, which are unknown when it is sent."""
ADVERSARIES: Final = [
    name
    for name, each in BEHAVIOURS.items()
    if each.suits != "mining" and each.aims_at == "replicas" and name not in ("flood", "silent", "slow", "clock_skew")
    if not each.by_pause
]
"""The behaviours that a script may give its Byzantine replica. Delaying and dropping are left to the scheduler, and
flooding is too slow to simulate."""


def scenario_tables(script: Script) -> Tables:
    """Return a script's committee size, protocol and parameters in the form of scenario tables."""
    consensus = {"protocol": script.protocol, "parameters": script.parameters}
    return {"committee": [{"count": script.replicas}], "consensus": consensus}


def can_transfer(protocol: type[Replica]) -> bool:
    """Return True if `protocol` has Raft's leadership transfer, and lists its messages."""
    return issubclass(protocol, Raft) and set(Raft.messages) <= set(protocol.messages)


def check_script(script: Script) -> None:
    """Validate a fuzzer script's protocol, parameters, Byzantine behaviours and steps.

    Raises `LookupError` or `ValueError` if a name is unknown or a step is not allowed.
    """
    protocol = load_protocol(script.protocol)
    try:
        parameters = msgspec.convert(script.parameters, protocol.Parameters)
    except msgspec.ValidationError as error:
        raise ValueError(f"parameters: {error}") from None
    if unknown := [name for name in script.behaviours if name not in ADVERSARIES]:
        raise ValueError(f'behaviours: "{unknown[0]}" is not allowed in a script; use {", ".join(ADVERSARIES)}')
    if script.byzantine is None and (
        script.behaviours or any(step.change or step.verb in ("echo", "certify") for step in script.steps)
    ):
        raise ValueError(
            "behaviours, echoes, certificates and changed fields need a Byzantine replica; add e.g. byzantine = 0"
        )
    places = certificate_fields(protocol.messages)
    if unknown := [step.kind for step in script.steps if step.verb == "certify" and step.kind not in places]:
        raise ValueError(f'steps: "{unknown[0]}" holds no certificate; the protocol has {", ".join(places) or "none"}')
    if any(step.verb == "rewind" and step.replica != script.byzantine for step in script.steps):
        raise ValueError("only the Byzantine replica can rewind; name it in byzantine, or use restart")
    if any(step.verb == "postdate" and step.sender != script.byzantine for step in script.steps):
        raise ValueError("only the Byzantine replica's messages can be postdated; name their sender in byzantine")
    if any(step.verb == "transfer" for step in script.steps) and not can_transfer(protocol):
        raise ValueError("steps: only Raft and its variants can transfer the leadership; remove the transfer steps")
    if len({script.byzantine, *(step.replica for step in script.steps if step.verb == "stop")} - {None}) > 1:
        raise ValueError("at most one replica may be Byzantine or stop; remove a stop step")
    if script.absent:
        _check_absent(script, protocol.facts_with(parameters))


def _check_absent(script: Script, facts: ProtocolFacts) -> None:
    committee = committee_of(scenario_tables(script), facts)
    if facts.reverts or committee.planes:
        raise ValueError("absent: needs a protocol with one quorum of all replicas; remove it")
    if script.byzantine is not None or any(step.verb == "stop" for step in script.steps):
        raise ValueError("absent: cannot be combined with byzantine or a stop step; remove one of them")
    if not 0 < script.replicas - len(set(script.absent)) < committee.quorum:
        raise ValueError(f"absent: must leave at least one replica, and fewer than the quorum of {committee.quorum}")


class Cluster:
    """The replicas of one fuzzer run in their hosts. Their messages wait in `outbox` for the fuzzer."""

    def __init__(self, script: Script, observers: Sequence[Observer] = ()) -> None:
        self.script, self.n = script, script.replicas
        self.protocol = load_protocol(script.protocol)
        self.parameters = msgspec.convert(script.parameters, self.protocol.Parameters)
        self.facts = self.protocol.facts_with(self.parameters)
        self.committee = replace(committee_of(scenario_tables(script), self.facts), seed=script.seed)
        self.forecast = Forecast.uniform(self.n, DELTA_NS // 2) if self.facts.forecast_interval_s else NO_FORECAST
        self._in_turn = leader_schedule(self.protocol, self.committee, self.forecast, self.parameters)
        self.view_name = partial(self.protocol.view_name, self.committee)
        self.now_ns = 0
        self.next_leader: int | None = None
        """The replica that the last `lead` step named; None once it has been assigned a turn as leader."""
        self.leaders: dict[int | None, int | None] = {}
        """The leader of each turn that has been looked up. None means the protocol's normal leader."""
        self.outbox: list[tuple[int, Envelope]] = []
        """Messages that were sent, each with its receiver."""
        self.notary = Notary(Modelled(self.n, b"steps"), b"steps")
        self.decisions = Decisions()
        self.ancestry = Ancestry()
        self.later_views = LaterViews(self.view_name)
        self.checks = self._make_checks()
        self.progress = Progress(self.n, self.checks, isinstance(self.facts.shape, Dag))
        self.trace = Trace([self.progress, *observers])
        self.hosts: list[Host] = []
        self.nodes = [Node(self, ReplicaId(me)) for me in range(self.n)]
        self._contract = Contract(script.protocol, self.protocol, self.n)

    def _make_checks(self) -> list[Check]:
        facts, committee, name = self.facts, self.committee, self.view_name
        faulty = frozenset({self.script.byzantine} & set(range(self.n)))
        honest = frozenset(range(self.n)) - faulty
        absent = set(self.script.absent)
        order: list[Check] = [Agreement(cast(frozenset[int], faulty)), CommitOrder(self.n)]
        if facts.reverts:
            order = [Confirmations(self.n, getattr(self.parameters, "confirmations", 1))]

        def entitled(block: Block, _: Message) -> Any:
            return self.protocol.proposers(committee, block.view, self.leader)

        return [
            *order,
            self.decisions,
            self.ancestry,
            self.later_views,
            *([NothingFinal(self.n - len(absent), self.n, committee.quorum)] if absent else []),
            Validity(facts, committee, self.notary, cast(Pool, _AnyPayload()), entitled, name),
            NoDoubleVote(facts, honest, name),
            CertificateSoundness(facts, committee, self.notary, honest, name),
            *([Elections(honest, name)] if facts.elected else []),
            *checkpoint_checks(
                facts, self.n, honest, partial(self.protocol.voting_validators, committee, self.parameters)
            ),
        ]

    def leader(self, committee: Committee, view: View) -> ReplicaId:
        """Return the leader of `view`, which the first call fixes. A `lead` step overrides the protocol's choice."""
        turn = self.protocol.turn(self.committee, view, 1)
        if turn not in self.leaders:
            self.leaders[turn], self.next_leader = self.next_leader, None
        chosen = self.leaders[turn]
        return self._in_turn(committee, view) if chosen is None else ReplicaId(chosen)

    def start(self, me: int) -> None:
        """Start or restart replica `me` in a new host, from its persisted state."""
        node = self.nodes[me]
        host = Host(
            node.me,
            node.spawn,
            clock=node,
            notary=self.notary,
            store=node.store,
            trace=self.trace,
            cpu=Cpu(),
            contract=self._contract,
        )
        self.hosts[me : me + 1] = [host]
        host.attach(self)
        host.power_on(self.now_ns)

    def send(self, source: int, target: int, size_bytes: int, parcel: Envelope, now_ns: int) -> IntArray:
        self.outbox.append((target, parcel))
        return NO_TIMES

    def broadcast(self, source: int, size_bytes: int, parcel: Envelope, now_ns: int) -> IntArray:
        self.outbox += [(target, parcel) for target in range(self.n) if target != source]
        return NO_TIMES


class Decisions(Check):
    """Checks that honest replicas decide the same for each slot, in protocols that declare `Replica.decision_in`."""

    name = Agreement.name

    def __init__(self) -> None:
        super().__init__()
        self.slots: dict[int, tuple[BlockId, ReplicaId]] = {}
        """The first decision of each slot, and the replica that made it."""

    def add(self, now_ns: int, replica: ReplicaId, slot: int, value: BlockId) -> None:
        first, by = self.slots.setdefault(slot, (value, replica))
        if first != value:
            sentence = f"slot {slot}: replica {by} decided {first.hex()[:8]}, replica {replica} {value.hex()[:8]}"
            self.violate(sentence, now_ns, [by, replica], [first, value])


class _AnyPayload:
    """A stand-in for the mempool that accepts every block payload, because these fuzzer runs have no real workload."""

    def valid(self, *_: object) -> bool:
        return True


class Node:
    """Wraps a replica, its store and its timers, so that the fuzzer can fire a timer or crash it at any moment."""

    # The replica's host uses this object as its clock.

    def __init__(self, cluster: Cluster, me: ReplicaId) -> None:
        self.me, self.store = me, MemoryStore()
        self.timers: dict[str, tuple[int, Callable[[Timer, int], None], Timer]] = {}
        """The due time, callback and argument of each timer, by name. The host ignores the callbacks of cancelled
        timers."""
        self.longest_timer_ns = 0
        self.crashing = False
        """True if the replica is to crash right after its next message."""
        self.down = False
        self.transferee: int | None = None
        """The peer to which the replica is to transfer its leadership with its next event."""
        self.writes: list[Persist] = []
        """The log of the replica's writes to its store, kept only for the Byzantine replica."""
        self._cluster = cluster
        self._byzantine = me == cluster.script.byzantine
        self._payloads = 0

    @property
    def now_ns(self) -> int:
        return self._cluster.now_ns

    def at(self, due_ns: int, action: Callable[[Any, int], object], parcel: Any = None) -> None:
        """Keep the timer `parcel` until the fuzzer fires it. If it is None, call `action` at once."""
        # The host passes no timer when it starts its replica.
        if parcel is None:
            action(None, due_ns)
        else:
            self.timers[parcel.name] = due_ns, cast(Any, action), parcel
            self.longest_timer_ns = max(self.longest_timer_ns, due_ns - self.now_ns)

    def rewind(self, count: int) -> None:
        """Undo the last `count` writes to the store."""
        del self.writes[max(0, len(self.writes) - count) :]
        self.store = MemoryStore()
        for write in self.writes:
            self.store.put(write.key, write.value)

    def spawn(self) -> StateMachine:
        """Create a fresh replica, with the script's Byzantine behaviours, inside this wrapper. Return the wrapper."""
        cluster, script = self._cluster, self._cluster.script
        self.timers.clear()
        self.crashing = self.down = False
        adversaries = [
            Adversary(number=number, behaviour=name, replicas=(self.me,), begin_ns=0, end_ns=None)
            for number, name in enumerate(script.behaviours if self._byzantine else ())
        ]
        seat = Seat(
            *(self.me, cluster.committee, DELTA_NS, None, random.Random(script.seed * cluster.n + self.me)),
            *(self._payload, 1 << 10, cluster.parameters, cluster.leader),
            member=byzantine_member_factory(adversaries, Counter()),
            forecast=cluster.forecast,
        )
        self._replica = wrap_in_adversaries(cluster.protocol, cluster.protocol, adversaries, Counter())(seat)
        return self

    def _payload(self, now_ns: int, max_bytes: int, parent: Block) -> Payload:
        """Return a payload that differs from call to call, so that two proposals on one parent are different blocks."""
        if max_bytes >= 7:  # with less, a twin is asking for a smaller version of the last payload
            self._payloads += 1
        count = min(1 + self._payloads % 7, max_bytes)
        return Payload(parent.payload.end, count, count)

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        return self._handle(self._replica.start, recovered, now_ns)

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        return self._handle(self._replica.receive, sender, message, now_ns)

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        return self._handle(self._replica.fire, timer, now_ns)

    @property
    def leads(self) -> bool:
        """True if the replica is a leader of Raft."""
        return isinstance(self._replica, Raft) and self._replica.leads

    def _handle(self, handler: Callable[..., Sequence[Effect]], *event: object) -> Sequence[Effect]:
        if self.down:
            return NOTHING
        if self.transferee is not None and isinstance(self._replica, Raft):
            # The handler returns the transfer's effects before its own.
            self._replica.now_ns = self.now_ns
            self._replica.transfer_leadership(self.transferee)
            self.transferee = None
        if self._byzantine:
            try:
                actions = [effect for effect in handler(*event) if not isinstance(effect, Fact)]
            except Exception:  # the wrapped honest code may fail on its own forged messages
                return NOTHING
            self.writes += [action for action in actions if isinstance(action, Persist)]
            return actions
        effects, cluster = handler(*event), self._cluster
        for effect in effects:
            if type(effect) is Persist and (decision := cluster.protocol.decision_in(effect.value)):
                cluster.decisions.add(cluster.now_ns, self.me, *decision)
            if type(effect) is Persist and isinstance(effect.value, Block):
                cluster.ancestry.add(self.me, effect.value)  # a restart recovers it without another report
        # A commit is reported before it is durable, so a crash in between would look like a second commit.
        if self.crashing and not any(type(effect) in (Committed, Settled) for effect in effects):
            for index, effect in enumerate(effects):
                if type(effect) is Broadcast or (type(effect) is Send and effect.to != self.me):
                    self.down = True
                    return effects[: index + 1]
        return effects


class Progress(Trace):
    """A trace that forwards events to the checks, and counts each replica's commits."""

    def __init__(self, n: int, checks: Sequence[Check], is_dag: bool) -> None:
        super().__init__(checks)
        self.height = 0
        """The greatest height that any replica has committed."""
        self.heights = [0] * n
        self.views: set[object] = set()
        """The views that any replica has entered."""
        self.view_changes = False
        self.old: set[BlockId] = set()
        """The blocks that were proposed before the fair phase."""
        self.fair = False
        self.new_commits = [0] * n
        """For each replica, the number of committed blocks that were first proposed in the fair phase."""
        self._last, self._is_dag = [GENESIS] * n, is_dag

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if not self.fair:
            self.old.add(block.id)
        super().proposed(now_ns, replica, block, message)

    def entered(self, now_ns: int, replica: ReplicaId, view: Any, timed_out: bool) -> None:
        self.views.add(view)
        self.view_changes |= timed_out and not self.fair
        super().entered(now_ns, replica, view, timed_out)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if self._is_dag:
            block = self._last[replica] = as_child_of(self._last[replica], block)
        self.height, self.heights[replica] = max(self.height, block.height), block.height
        self.new_commits[replica] += block.id not in self.old
        super().committed(now_ns, replica, block)
