"""The replicas of a stepped node. Each decodes its own copy of every message, and has its own SQLite file."""

import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final
lazy import resource

import msgspec

from quorbit.consensus.effects import Broadcast, Effect, Persist, Send
from quorbit.consensus.forecast import NO_FORECAST
from quorbit.consensus.messages import Block, Message
from quorbit.consensus.replica import Recovered
from quorbit.consensus.types import BlockId, ReplicaId
from quorbit.network.cache import Cache
from quorbit.network.clock import VirtualClock
from quorbit.node.contract import BreachError
from quorbit.node.effect_validation import short_repr
from quorbit.node.host import Event, Host, Timer
from quorbit.node.keys import fingerprint
from quorbit.node.process.sqlite_store import SqliteStore
from quorbit.node.stepped.orders import (
    EFFECT_TYPES,
    QUESTIONS,
    Fire,
    Handled,
    Question,
    Receive,
    Start,
    Step,
    SteppedConfig,
    encode,
)
from quorbit.node.store import NoStore
from quorbit.node.trace_observers import Trace
from quorbit.node.watchdog import count_timeouts, overdue_fault
from quorbit.node.wire import Envelope, decoder

_EFFECT_NUMBERS: Final = {kind: number for number, kind in enumerate(EFFECT_TYPES)}
_CACHED: Final = 1024
_WANTED_FILES: Final = 10_240
_FILES_PER_STORE: Final = 4
"""A store has two open files. As many are left for other uses."""
_BROKEN_SIGNATURE: Final = (
    "the message's signature does not hold after decoding, because another process encodes it differently; "
    "replace each set in it with a sorted tuple"
)


class _Stores:
    """The replicas' SQLite files, of which only as many are open as the system allows."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._open: dict[int, SqliteStore] = {}
        files, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        wanted = max(files, _WANTED_FILES)
        with suppress(ValueError, OSError):  # if the system refuses, the old limit stays
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard_limit))
            files = wanted
        self._limit = files // _FILES_PER_STORE

    def __getitem__(self, replica: int) -> SqliteStore:
        if replica not in self._open:
            if len(self._open) >= self._limit:
                _, newest = self._open.popitem()  # not the oldest, because replicas write in turn
                newest.close()
            self._open[replica] = SqliteStore(self._folder / f"{replica}.sqlite")
        return self._open[replica]


class _CallingHost(Host):
    """A host that only calls its replica and reports its errors. The engine's host carries out the effects."""

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        self._now_ns = now_ns
        self._replica = self._call("__init__", self._spawn)
        self.recovered_values = len(recovered)
        return self.handle("on_start", now_ns, self._replica.start, recovered)

    def handle(self, event: Event, now_ns: int, handler: Callable[..., Any], *details: object) -> Sequence[Effect]:
        self._now_ns = now_ns
        self._event = event
        if isinstance(event, Envelope) and not self._notary.check(event):  # the engine has found it valid
            raise self.blame(event, _BROKEN_SIGNATURE)
        effects = self._call(event, handler, *details, now_ns)
        if not isinstance(effects, list | tuple):
            raise self.blame(event, f"returned {short_repr(effects)}, which is not a list or tuple of effects")
        return effects

    def encode_effect(self, effect: Effect) -> tuple[int, bytes]:
        """Return the effect's index in `EFFECT_TYPES`, and its encoding. A `Persist` sends only its key."""
        try:
            if isinstance(effect, Persist | Send | Broadcast):
                kind = type(effect.value if isinstance(effect, Persist) else effect.message)
                if kind not in self.contract.checked:
                    self._validate_new_type(kind, effect)
            number = _EFFECT_NUMBERS[type(effect)]
            content = effect.key if isinstance(effect, Persist) else effect
            return number, encode(content)
        except Exception as error:
            raise self.blame_effects([effect], error) from error

    def blame_effects(self, effects: Sequence[Effect], error: Exception) -> Exception:
        """Return the `ProtocolError` for the first invalid effect, or `error` if all are valid."""
        for effect in effects:
            if fault := self.contract.fault_in(effect):
                return self.blame(self._event, fault)
        return error


class SteppedReplicas:
    """Carries out the engine's steps. `ask` returns the engine's encoded answer to a question."""

    def __init__(self, config: SteppedConfig, folder: Path, ask: Callable[[Question], bytes]) -> None:
        self.current: list[_CallingHost] = []
        """The host of the latest step, in a list for the watchdog."""
        run = config.run
        protocol = run.protocol_class()
        self._run = run
        self._patience_s = config.patience_s
        self._ask_engine = ask
        self._engine: Any = SimpleNamespace(**{name: partial(self._ask, name) for name in QUESTIONS})
        """Has a function for each of the `QUESTIONS`, which asks the engine. It also stands in for the `Executor`."""
        self._protocol = protocol
        self._contract = run.contract(protocol)
        self._decode = decoder(run.wire_messages(protocol)).decode
        forecast = NO_FORECAST if config.forecast is None else config.forecast.forecast()
        route_rates = self._engine.route_rates if config.has_route_rates else None
        self._terms = run.terms(protocol, forecast, route_rates)
        self._notary = run.seeded_notary()
        self._clock = VirtualClock()
        self._stores = _Stores(folder)
        self._hosts: dict[int, _CallingHost] = {}
        self._misbehaviours = Counter[int]()
        self._unwritten: list[Persist] = []
        self._envelopes: Cache[tuple[int, bytes], Envelope] = Cache(limit=_CACHED)
        self._valid_blocks: Cache[BlockId, bool] = Cache(limit=_CACHED)
        self._first_question_s: float | None = None
        """The process's CPU time at the first question of the latest step."""

    def write(self, count: int) -> None:
        """Store the first `count` values that the latest step persisted, in one transaction."""
        (host,) = self.current
        store = self._stores[host.me]
        for effect in self._unwritten[:count]:
            store.put(effect.key, effect.value)
        try:
            store.commit()
        except Exception as error:
            raise host.blame_effects(self._unwritten, error) from error

    def handle(self, step: Step, clock_ns: int) -> Handled:
        """Call the replica's handler. Raises `ProtocolError` if it fails."""
        if step.replica not in self._hosts:
            self._hosts[step.replica] = self._create_host(step.replica)
        host = self._hosts[step.replica]
        self.current[:] = [host]
        self._clock.now_ns = clock_ns
        self._first_question_s = None
        self._misbehaviours.clear()
        effects = self._call(host, step)
        self._unwritten = [each for each in effects if type(each) is Persist]
        return Handled([host.encode_effect(each) for each in effects], dict(self._misbehaviours))

    def _call(self, host: _CallingHost, step: Step) -> Sequence[Effect]:
        if isinstance(step, Start):
            return host.start(self._recover(host, step.now_ns), step.now_ns)
        assert host.replica is not None, "the engine starts a replica first"
        if isinstance(step, Fire):
            return host.handle(Timer(step.timer), step.now_ns, host.replica.fire, step.timer)
        message = self._decode(step.message)
        event = message if step.sender == host.me else self._envelope_of(step, message)
        return host.handle(event, step.now_ns, host.replica.receive, step.sender, message)

    def _recover(self, host: Host, now_ns: int) -> Recovered:
        try:
            return self._stores[host.me].recover()
        except (msgspec.ValidationError, TypeError) as error:
            fault = f"persisted a value that cannot be read back: {error}"
            raise self._contract.error(host.me, "on_start", now_ns, fault) from error

    def _envelope_of(self, step: Receive, message: Message) -> Envelope:
        """Return an envelope that the message's receivers share, so that a process verifies it only once."""
        key = step.sender, fingerprint(step.message)
        if (envelope := self._envelopes.get(key)) is not None:
            return envelope
        return self._envelopes.put(key, Envelope(step.sender, message))

    def _create_host(self, me: ReplicaId) -> _CallingHost:
        spawn = self._run.spawner(
            self._protocol,
            me,
            payloads=self._engine.payloads,
            misbehaviours=self._misbehaviours,
            executor=None if self._run.application is None else self._engine,
            clock=self._clock,
            valid=self._is_valid,
            terms=self._terms,
        )
        return _CallingHost(
            me,
            spawn,
            clock=self._clock,
            notary=self._notary,
            store=NoStore(),
            trace=Trace(()),
            cpu=self._run.cpu,
            contract=self._contract,
        )

    def _is_valid(self, block: Block, parent: Block, now_ns: int) -> bool:
        # The engine keeps its first verdict, so a second question would get the same answer.
        if block.id not in self._valid_blocks:
            self._valid_blocks.put(block.id, self._engine.valid(block, parent, now_ns))
        return self._valid_blocks[block.id]

    def _ask(self, name: str, *arguments: object) -> Any:
        """Have the engine call its function `name`, one of the `QUESTIONS`, and return the result."""
        (host,) = self.current
        # The wait is hidden from the watchdog, so a handler that asks for ever is limited by its CPU time.
        event = host.handling
        host.handling = None
        if self._first_question_s is None:
            self._first_question_s = time.process_time()
        limit_s = self._patience_s * count_timeouts(host, event)
        if time.process_time() - self._first_question_s > limit_s:
            raise BreachError(overdue_fault(limit_s))
        answer = self._ask_engine(Question(name, encode(arguments)))
        host.handling = event
        _, answer_type = QUESTIONS[name]
        return msgspec.msgpack.decode(answer, type=answer_type)
