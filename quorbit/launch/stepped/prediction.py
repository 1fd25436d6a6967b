"""The run in virtual time, which stays ahead of the nodes and predicts the engine's orders and answers."""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any, Final

import msgspec

from quorbit.consensus.effects import Effect
from quorbit.consensus.messages import Message
from quorbit.consensus.replica import Recovered, StateMachine
from quorbit.consensus.types import ReplicaId
from quorbit.node import wire
from quorbit.node.host import Host
from quorbit.node.stepped.orders import (
    BATCH_BYTES,
    Fire,
    Order,
    PredictedAnswers,
    Question,
    Receive,
    Start,
    Step,
    encode,
)
from quorbit.node.user_files.file_use import RefusedWriteError
from quorbit.node.watchdog import watched
from quorbit.scenario.files.code_files import CodeFiles, named_code
from quorbit.virtual.assemble import Machine
from quorbit.virtual.event_loop import collector_for
from quorbit.virtual.unasked_runs import only_reading

_SLICE_EVENTS: Final = 250


class NodeOrder(msgspec.Struct):
    node: int
    """The node's number, which is that of its first replica."""
    order: bytes
    is_last: bool
    """True if the node is killed after this order."""
    answers: PredictedAnswers = {}
    asked_bytes: int = 0
    """The size of the `answers` and of their questions, both of which come back in the node's report."""

    @property
    def size_bytes(self) -> int:
        return len(self.order) + self.asked_bytes


class AnswerRecorder:
    """Adds the answers that a handler gets in virtual time to its order. Pass `overhear` to `assemble`."""

    def __init__(self) -> None:
        self.order: NodeOrder | None = None
        """The order of the latest handler; None once that may have been sent."""

    def overhear(self, name: str, function: Callable[..., Any]) -> Callable[..., Any]:
        """Return a stand-in for `function`, which answers the question `name`."""

        def ask(*arguments: object) -> object:
            answer = function(*arguments)
            self._record(name, arguments, answer)
            return answer

        return ask

    def _record(self, name: str, arguments: tuple[object, ...], answer: object) -> None:
        order = self.order
        # A handler may ask without end. Its node asks the engine for the answers that are left out.
        if order is None or order.asked_bytes >= BATCH_BYTES:
            return
        question = Question(name, encode(arguments))
        encoded_answer = encode(answer)
        order.answers.setdefault(question.key(), []).append(encoded_answer)
        order.asked_bytes += len(question.arguments) + len(encoded_answer)


class VirtualRun:
    """Runs `machine`, whose replicas `answers` overhears, in slices. The last arguments are those of `simulate`."""

    def __init__(
        self,
        machine: Machine,
        answers: AnswerRecorder,
        groups: Sequence[Sequence[int]],
        patience_s: float,
        last_resort: Callable[[str], None] | None,
    ) -> None:
        self.machine = machine
        self.running = True
        self.error: Exception | None = None
        """What has ended the run. It waits, because the engine should meet it at the same event."""
        self.written: str | None = None
        """The file that has ended the run, because the user's code would write it here as well as on the nodes."""
        self._code = CodeFiles.of(machine.setup.scenario)
        self._names = named_code(machine.setup.scenario)
        self.writes = Counter[int]()
        """The value of `Order.writes` in each node's next order."""
        self._answers = answers
        self._patience_s = patience_s
        self._last_resort = last_resort
        self._new: list[NodeOrder] = []
        for group in groups:
            for me in group:
                # The recorder installs itself in the host.
                _Recorder(self, machine.hosts[me], node=group[0], alone=len(group) == 1)

    def advance(self) -> list[NodeOrder]:
        """Run a slice of events, and return the orders that they would have been on nodes."""
        machine = self.machine
        self._new = []
        events = _SLICE_EVENTS if len(machine.hosts) > 1 else 1  # a replica alone may make many blocks at one event
        try:
            with (
                only_reading(self._code),
                collector_for(self._names),
                watched(machine.hosts, self._patience_s, self._last_resort),
            ):
                self.running = machine.clock.run(machine.setup.config.duration_ns, events)
                if not self.running:
                    for host in machine.hosts:
                        host.close()
        except RefusedWriteError as error:
            self.running = False
            self.written = error.path
        except Exception as error:
            self.running = False
            self.error = error
        self._answers.order = None
        return self._new

    def note(self, node: int, step: Step | None) -> None:
        """Predict the order that has `node` take `step`. With None, the order is the last before the node is killed."""
        writes = self.writes.pop(node, 0)
        order = Order(writes, self.machine.clock.now_ns, step)
        predicted = NodeOrder(node, encode(order), is_last=step is None)
        self._new.append(predicted)
        self._answers.order = predicted


class _Recorder:
    """Stands between a host and its replica and store, as the stand-in for a node does."""

    def __init__(self, run: VirtualRun, host: Host, node: int, *, alone: bool) -> None:
        self._run = run
        self._me = host.me
        self._node = node
        self._alone = alone
        self._spawn, self._store = host.relocate(spawn=self.spawn, store=self, on_crash=self.crash)
        self._replica: StateMachine

    def spawn(self) -> _Recorder:
        self._replica = self._spawn()
        return self

    def crash(self) -> None:
        if self._alone:  # a node with other replicas is not killed
            self._run.note(self._node, None)

    def put(self, key: str | bytes, value: msgspec.Struct) -> None:
        self._run.writes[self._node] += 1
        self._store.put(key, value)

    def recover(self) -> Recovered:
        return self._store.recover()

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        self._run.note(self._node, Start(self._me, now_ns))
        return self._replica.start(recovered, now_ns)

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        self._run.note(self._node, Receive(self._me, now_ns, sender, wire.encode(message)))
        return self._replica.receive(sender, message, now_ns)

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        self._run.note(self._node, Fire(self._me, now_ns, timer))
        return self._replica.fire(timer, now_ns)
