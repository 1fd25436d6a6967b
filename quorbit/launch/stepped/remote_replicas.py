"""Stand-ins for the replicas and stores of the engine's hosts, which pass each call to a node."""

import operator
from collections.abc import Callable, Sequence
from functools import lru_cache, partial, reduce
from typing import Any, Final

import msgspec

from quorbit.consensus.effects import Effect, Persist
from quorbit.consensus.messages import Message
from quorbit.consensus.replica import NOTHING, Recovered
from quorbit.consensus.types import ReplicaId
from quorbit.launch.stepped.dispatch import Dispatcher, MispredictedError
from quorbit.launch.stepped.prediction import NodeOrder
from quorbit.launch.stepped.processes import NodeHandle, NodePool
from quorbit.launch.supervisor import NodeFailedError
from quorbit.network.mqtt.connection import BrokerError
from quorbit.node import wire
from quorbit.node.contract import BreachError, ProtocolError
from quorbit.node.host import Host
from quorbit.node.process.machine_errors import MachineError
from quorbit.node.stepped.orders import (
    EFFECT_TYPES,
    QUESTIONS,
    Failed,
    Fire,
    Handled,
    Order,
    Question,
    Receive,
    Reply,
    Start,
    Step,
    encode,
)
from quorbit.node.transactions.mempool import payload_judge
from quorbit.node.watchdog import VALUES_PER_TIMEOUT
from quorbit.virtual.assemble import Machine

SILENT_TIMEOUTS: Final = 6
"""A node counts as hung after this many handler timeouts. Its own watchdog reports a slow handler long before."""


class _InNode(msgspec.Struct, frozen=True):
    """Stands for a persisted value, which only its node has."""


class RemoteReplicas:
    """Moves all replicas of `machine` into the nodes of `pool`. The loss of a node or the broker stops the clock."""

    def __init__(self, machine: Machine, pool: NodePool, dispatcher: Dispatcher, patience_s: float) -> None:
        self.events = 0
        self.kills = 0
        self.abandoned = False
        """True once an order has got no reply. None is sent after that."""
        self.failure: str | None = None
        self.misprediction: str | None = None
        self._machine = machine
        self._pool = pool
        self._dispatcher = dispatcher
        self._timeout_s = SILENT_TIMEOUTS * patience_s
        setup = machine.setup
        self._decoders = [_effect_decoder(kind, setup.config.wire_messages(setup.protocol)) for kind in EFFECT_TYPES]
        self._functions = {
            "valid": payload_judge(machine.mempool, setup.protocol.facts, setup.hosts),
            "route_rates": setup.terms(0).route_rates,
        }
        self._payloads = [machine.mempool.payloads(host.me) for host in machine.hosts]
        for node in pool.nodes:
            for me in node.replicas:
                stand_in = _StandIn(self, node, machine.hosts[me])
                machine.hosts[me].relocate(spawn=stand_in.spawn, store=stand_in, on_crash=stand_in.crash)

    def handle(self, node: NodeHandle, step: Step, timeouts: int = 1) -> Sequence[Effect]:
        """Return the effects of `step`, for which its handler may take this many `timeouts`."""
        self._machine.hosts[step.replica].handling = None  # the node times the handler, without the wait
        reply = self._order(node, step, timeouts)
        if not isinstance(reply, Handled):  # the run has been abandoned
            return NOTHING
        self.events += 1
        if reply.misbehaviours:
            self._machine.misbehaviours.update(reply.misbehaviours)
        if not reply.effects:
            return NOTHING
        return [self._decode_effect(number, data) for number, data in reply.effects]

    def crash(self, node: NodeHandle) -> None:
        """Kill the node of a replica that crashes, unless it has others."""
        if len(node.replicas) > 1:
            return
        has_stored_writes = self._order(node, step=None) is not None
        if has_stored_writes:
            node.kill()
            self.kills += 1

    def finish(self) -> None:
        """Have the nodes store their last writes, which can still fail, once the run has reached its end."""
        try:
            self._dispatcher.stop_predicting()
        except MispredictedError as error:
            self.misprediction = str(error)  # too late to do harm: every reply counts
            return
        for node in self._pool.nodes:
            if node.child is not None:
                self._order(node, step=None)

    def _order(self, node: NodeHandle, step: Step | None, timeouts: int = 1) -> Reply | None:
        """Have `node` store its pending writes, and then take `step`, if any. Return its reply.

        Return None if the run is abandoned, now or earlier. Raises `ProtocolError` if the replica fails.
        """
        if self.abandoned:
            return None
        encoded = encode(Order(node.writes, self._machine.clock.now_ns, step))
        is_last = step is None
        order = NodeOrder(node.replicas[0], encoded, is_last)
        node.writes = 0
        try:
            reply = self._dispatcher.reply_to(order, partial(self._answer, step), timeouts * self._timeout_s)
        except (BrokerError, NodeFailedError, InterruptedError, MispredictedError) as error:
            self.abandoned = True
            if isinstance(error, BrokerError | NodeFailedError):
                self.failure = str(error)
            elif isinstance(error, MispredictedError):
                self.misprediction = str(error)
            self._machine.clock.stop()
            return None
        if isinstance(reply, Failed):
            kind = MachineError if reply.is_of_machine else ProtocolError
            raise kind(reply.error)
        return reply

    def _answer(self, step: Step | None, question: Question) -> bytes:
        """Call the engine's function that the handler of `step` asks for, and return its encoded result."""
        assert step is not None, "only handlers ask"
        me = step.replica
        argument_types, _ = QUESTIONS[question.name]
        arguments = msgspec.msgpack.decode(question.arguments, type=argument_types)
        function: Any = self._payloads[me] if question.name == "payloads" else self._functions.get(question.name)
        if function is None:  # all other questions go to the application
            function = getattr(self._machine.hosts[me].executor, question.name)
        return encode(function(*arguments))

    def _decode_effect(self, number: int, data: bytes) -> Effect:
        try:
            return self._decoders[number](data)
        except msgspec.ValidationError as error:
            raise BreachError(f"emitted a {EFFECT_TYPES[number].__name__} that cannot be decoded: {error}") from None


def _effect_decoder(kind: Any, messages: Sequence[type[Message]]) -> Callable[[bytes], Effect]:
    """Return the function that decodes effects of the type `kind`, in a protocol with these types of `messages`."""
    if kind is Persist:
        return lambda key: Persist(msgspec.msgpack.decode(key), _InNode())
    if "message" not in kind.__struct_fields__:
        # All replicas report the same blocks, which are then decoded, hashed and kept only once.
        return lru_cache(maxsize=64)(msgspec.msgpack.Decoder(kind).decode)
    # The effect declares only the base class `Message`. So it is decoded as a subclass that lists the protocol's types,
    # and then converted back, because hosts look up an effect by its exact type.
    any_message = reduce(operator.or_, messages)
    typed = msgspec.defstruct(kind.__name__, [("message", any_message)], bases=(kind,))
    decode = msgspec.msgpack.Decoder(typed).decode
    return lambda data: kind(*msgspec.structs.astuple(decode(data)))


class _StandIn:
    """The `StateMachine` and the `Store` of one host."""

    def __init__(self, remote: RemoteReplicas, node: NodeHandle, host: Host) -> None:
        self._remote = remote
        self._node = node
        self._me = host.me
        self._writes = 0

    def spawn(self) -> _StandIn:
        if self._node.child is None:
            self._node.start()
        return self

    def crash(self) -> None:
        self._remote.crash(self._node)

    def put(self, key: str | bytes, value: msgspec.Struct) -> None:
        self._node.writes += 1
        self._writes += 1

    def recover(self) -> Recovered:
        return {}  # the node reads the store itself

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        timeouts = 1 + self._writes // VALUES_PER_TIMEOUT  # a restart reads all that was persisted
        return self._remote.handle(self._node, Start(self._me, now_ns), timeouts)

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        return self._remote.handle(self._node, Receive(self._me, now_ns, sender, wire.encode(message)))

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        return self._remote.handle(self._node, Fire(self._me, now_ns, timer))
