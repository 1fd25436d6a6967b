"""The executor, which applies a replica's final blocks to its application.

A block passes three steps, in an order that makes a crash between any two harmless:

1. It enters the history, in the same write as the protocol's own record of the commit.
2. The application applies it, and the history stores the replies.
3. The application commits.

So the application is never ahead of the history, and after a restart the executor replays what the application lacks.
A peer's snapshot passes the same steps, in place of the blocks that it includes. The application restores it before
step 1, because only its state root shows whether the snapshot is true.
"""

import re
import sys
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace
from hashlib import blake2b
from traceback import FrameSummary, extract_tb
from typing import Any

import msgspec

from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.types import ReplicaId
from quorbit.node.applications.history import AppliedBlock, History, StateTransfer
from quorbit.node.applications.interface import Application, Context, FinalBlock, Reply
from quorbit.node.applications.registry import ApplicationConfig
from quorbit.node.contract import PROTOCOL_EXCEPTIONS, ProtocolError, describe_location, error_text, format_seconds
from quorbit.node.effect_validation import short_repr
from quorbit.node.random_streams import python_random
from quorbit.node.store import Archive
from quorbit.node.trace_observers import Execution, Trace
lazy from quorbit.node.applications.abci import AbciApplication, AbciError, AbciParameters

_encode = msgspec.msgpack.Encoder().encode
_KEPT_SNAPSHOTS = 8
"""Number of the newest checkpoints whose snapshots are kept: those of one epoch, and the end of the one before."""
_SURROGATE = re.compile(r"[\ud800-\udfff]")
"""The characters that UTF-8 cannot encode. Decoding a transaction with `surrogateescape` produces them."""


class ApplicationError(ProtocolError):
    """An application raised an exception, did not return, or returned a value of the wrong type."""


class ApplicationCaller:
    """Calls the methods of an application, and turns each failure into an `ApplicationError` that locates it."""

    def __init__(self, config: ApplicationConfig, who: str) -> None:
        """Load the application's class. `who` names the caller in errors, such as "replica 3"."""
        self.application = config.load()
        self.parameters = msgspec.convert(config.parameters, self.application.Parameters)
        self.handling: list[str] | None = None
        """The name of the running method, in a new list for each call. The watchdog reads it from another thread."""
        self.now_ns = 0
        self._subject = f"application {config.name}, {who}"

    def call[Answer](self, name: str, method: Callable[..., Answer], *arguments: object) -> Answer:
        """Call the application's `method` with `arguments`. `name` describes the call in errors."""
        self.handling = [name]
        try:
            return method(*arguments)
        except PROTOCOL_EXCEPTIONS as error:
            raise self.blame(
                [name], f"raised {error_text(error)}", extract_tb(error.__traceback__), "raised at"
            ) from error
        finally:
            self.handling = None

    def expect[Answer](self, name: str, answer: Answer, valid: bool, wanted: str) -> Answer:
        """Return `answer` if `valid`, else raise `ApplicationError`. `wanted` is a phrase such as "bytes"."""
        if not valid:
            raise self.blame([name], f"returned {short_repr(answer)}, which is not {wanted}")
        return answer

    def blame(self, event: Any, fault: str, frames: Sequence[FrameSummary] = (), verb: str = "") -> ApplicationError:
        """Build the `ApplicationError` for a failed call to the application's method named `event[0]`."""
        # `verb` is a phrase such as "raised at". It introduces a location outside the application's file.
        file = getattr(sys.modules.get(self.application.__module__), "__file__", None)
        where = describe_location([file], frames, verb)
        return ApplicationError(f"{self._subject}, {event[0]} at {format_seconds(self.now_ns)} s: {fault}{where}")


class TransactionGenerator(ApplicationCaller):
    """Has the application build the transactions of simulated clients."""

    def __init__(self, config: ApplicationConfig, seed: int) -> None:
        super().__init__(config, "a client")
        self._seed = seed

    def generate(self, client: int, number: int, size_bytes: int, now_ns: int) -> bytes:
        """Have the application build one transaction for a simulated client, and return its bytes.

        `number` counts that client's transactions. The same client, number, size and seed always give the same bytes.
        """
        self.now_ns, rng = now_ns, python_random(self._seed, f"application/{client}/{number}")
        built = self.call("generate", self.application.generate, self.parameters, client, number, size_bytes, rng)
        return self.expect("generate", built, type(built) is bytes, "bytes")


class Executor(ApplicationCaller):
    """Runs the application of one replica: applies final blocks in order, checks transactions and answers queries."""

    def __init__(
        self, me: ReplicaId, config: ApplicationConfig, archive: Archive, trace: Trace, *, hidden: bool = False
    ) -> None:
        """Prepare the executor. `archive` keeps the replica's final blocks across crashes.

        If the replica's commits are `hidden`, as a Byzantine one's are, `trace` is told only of the initial state.
        """
        super().__init__(config, f"replica {me}")
        self.history = History(archive)
        self.position = 0
        """The position of the last block that the application has applied."""
        self.root = b""
        """The application's state root at `position`."""
        self.listeners: list[Callable[[AppliedBlock], None]] = []
        """Functions that are called with each block once it is applied and durable, except in a replay."""
        self.max_state_bytes = sys.maxsize
        """The size of the largest state that the replica can send to a peer."""
        self.abci: AbciApplication | None = None
        """The application as last started, if it is an ABCI application."""
        self._me, self._trace = me, trace
        self._block_trace = Trace([]) if hidden else trace
        self._context = Context(self.parameters, config.clients, me)
        self._instance: Application | None = None
        self._snapshots = BoundedDict[int, bytes](_KEPT_SNAPSHOTS)
        self._adopted = 0
        """The position of a peer's snapshot that the application has restored, but not committed; otherwise 0."""

    def blame(self, event: Any, fault: str, frames: Sequence[FrameSummary] = (), verb: str = "") -> ApplicationError:
        if not isinstance(self.parameters, AbciParameters):
            return super().blame(event, fault, frames, verb)
        # The traceback shows only Quorbit's side of the socket, so the message gives the application's address instead.
        subject = f"the ABCI application at {self.parameters.addresses[self._me]}"
        fault = fault.removeprefix(f"raised {AbciError.__name__}: ").removeprefix(f"{subject} ")
        place = f"replica {self._me} at {format_seconds(self.now_ns)} s, after block {self.position}"
        return ApplicationError(f"{place}: {subject} {fault}")

    def start(self, now_ns: int) -> None:
        """Create the application, and replay the stored final blocks that it has not applied yet."""
        self.now_ns = now_ns
        self._instance = instance = self.call("__init__", self.application, self._context)
        self.abci = instance if isinstance(instance, AbciApplication) else None
        position, length = self.call("last_position", instance.last_position), self.history.length
        wanted = f"a position from 0 to {length}, the replica's last; remove the state of an earlier run"
        self.position = self.expect(
            "last_position", position, type(position) is int and 0 <= position <= length, wanted
        )
        if position > self.history.base.position and self.history.get(position) is None:
            fault = f"returned {position}, but that block was never committed to the application"
            raise self.blame(["last_position"], f"{fault}; it must count a block only from its commit on")
        self.root = self._state_root(instance)
        if not position:
            self.history.record_root(0, self.root)
            self._trace.applied(now_ns, self._me, Execution(0, b"", self.root))
        self.apply_through(length, now_ns)

    def stop(self) -> None:
        """Close the application. Any state that it has not stored itself is lost."""
        instance, self._instance, self._adopted = self._instance, None, 0
        self._snapshots.clear()
        if instance is not None:
            self.call("close", instance.close)

    def apply_through(self, position: int, now_ns: int) -> None:
        """Execute all final blocks up to and including `position`. Does nothing while the replica is down."""
        self.now_ns = now_ns
        while self._instance is not None and self.position < position:
            if self.position < self.history.base.position:
                self._restore(self._instance)
            else:
                self._apply_next(self._instance)

    def check(self, transaction: bytes, now_ns: int) -> Reply:
        """Ask the application whether a client's transaction may enter the mempool."""
        assert self._instance is not None, "the replica is up"
        self.now_ns = now_ns
        reply = self.call("check", self._instance.check, transaction)
        return self.expect("check", reply, _is_reply(reply), "a Reply")

    def query(self, path: str, data: bytes) -> Reply:
        """Return the application's answer to a query. If the application fails, the reply has code 1 and the reason."""
        if self._instance is None:
            return Reply(1, "the replica is down")
        try:
            reply = self.call("query", self._instance.query, path, data)
            return self.expect("query", reply, _is_reply(reply), "a Reply")
        except ApplicationError as error:
            return Reply(1, str(error))

    def keep_state(self, position: int) -> None:
        """Have a snapshot taken once the block at `position` is applied."""
        self.history.mark_checkpoint(position)

    def state_hash(self, position: int, now_ns: int) -> bytes:
        """Return the hash of the state at `position`; empty if the history lacks it."""
        if not self.history.base.position <= position <= self.history.length:
            return b""
        self.apply_through(position, now_ns)
        return self.history.export(position).hash_with(self.history.root(position))

    def adopt(self, state: bytes, state_hash: bytes, now_ns: int) -> bool:
        """Restore a peer's encoded `state`, and return True if it has `state_hash`. Otherwise undo that."""
        return self._try_state(state, state_hash, now_ns, keep=True)

    def would_adopt(self, state: bytes, state_hash: bytes, now_ns: int) -> bool:
        """Return True if the encoded `state` has `state_hash`, and leave the application as it was."""
        return self._try_state(state, state_hash, now_ns, keep=False)

    def _try_state(self, state: bytes, state_hash: bytes, now_ns: int, *, keep: bool) -> bool:
        instance = self._instance
        assert instance is not None, "the replica is up"
        try:
            transfer = msgspec.msgpack.decode(state, type=StateTransfer)
        except msgspec.DecodeError, RecursionError:
            return False
        self.apply_through(self.history.length, now_ns)
        own, matches = self._take_snapshot(instance), False
        with suppress(ApplicationError):  # the bytes may be anything; a fault of `restore` itself shows again below
            self.call("restore", instance.restore, transfer.snapshot, transfer.position)
            matches = transfer.hash_with(self._state_root(instance)) == state_hash
        if matches and keep:
            self._adopted = transfer.position
        else:
            self.call("restore", instance.restore, own, self.position)
        return matches

    def snapshot(self, position: int, now_ns: int) -> bytes | None:
        """Encode the state at the checkpoint `position` for a peer. Returns None if the replica does not have it."""
        if self._instance is None or not self.history.base.position <= position <= self.history.length:
            return None
        self.apply_through(position, now_ns)
        if position not in self._snapshots:
            # An application that stores its own state does not replay the checkpoint after a restart.
            if position != self.position or not self.history.is_checkpoint(position):
                return None
            self._snapshots.put(position, self._take_snapshot(self._instance))
        state = _encode(replace(self.history.export(position), snapshot=self._snapshots[position]))
        if len(state) > self.max_state_bytes:
            fault = f"the state has {len(state):,} bytes, but real nodes send at most {self.max_state_bytes:,}"
            raise self.blame(["snapshot"], f"{fault}; run in virtual time, or with fewer transactions")
        return state

    def _take_snapshot(self, instance: Application) -> bytes:
        snapshot: Any = self.call("snapshot", instance.snapshot)
        taken: bytes = self.expect("snapshot", snapshot, type(snapshot) is bytes, "bytes")
        return taken

    def _restore(self, instance: Application) -> None:
        """Replace the application's state with the snapshot that the replica has received from a peer."""
        base = self.history.base
        if self._adopted != base.position:
            self.call("restore", instance.restore, base.snapshot, base.position)
        self.position, self.root, self._adopted = base.position, self._state_root(instance), 0
        self._snapshots.put(base.position, base.snapshot)
        restored = Execution(base.position, base.block, self.root, restored=True)
        self._block_trace.applied(self.now_ns, self._me, self._with_answers(instance, restored))
        self.history.record_root(base.position, self.root)
        self.call("commit", instance.commit)

    def _apply_next(self, instance: Application) -> None:
        block, duplicates = self.history.block(self.position + 1)
        applied = AppliedBlock(block, self._replies(instance, block), self._state_root(instance))
        replayed = self.history.get(block.position) is not None
        summary, is_checkpoint = _summarise(applied, duplicates), self.history.is_checkpoint(block.position)
        execution = self._with_answers(instance, summary) if is_checkpoint else summary
        self._block_trace.applied(self.now_ns, self._me, execution)
        if not replayed:
            self.history.record(applied)
        self.call("commit", instance.commit)
        self.position, self.root = block.position, applied.root
        if is_checkpoint:
            self._snapshots.put(block.position, self._take_snapshot(instance))
        for listener in () if replayed else self.listeners:
            listener(applied)

    def _with_answers(self, instance: Application, execution: Execution) -> Execution:
        """Ask the application its own sample queries, and return `execution` with a hash of the answers."""
        queries = self.call("sample_queries", instance.sample_queries)
        valid = isinstance(queries, list | tuple) and all(map(_is_query, queries))
        self.expect("sample_queries", queries, valid, "a list of pairs of a path (str) and data (bytes)")
        hashed = blake2b(digest_size=16)
        for path, data in sorted(queries):
            reply = self.query(path, data)
            hashed.update(_encode((ascii(path), data, reply.code, reply.data)))
        return execution._replace(queries=len(queries), answers_hash=hashed.digest())

    def _replies(self, instance: Application, block: FinalBlock) -> tuple[Reply, ...]:
        name, count = f"apply(position {block.position})", len(block.transactions)
        replies = self.call(name, instance.apply, block)
        valid = isinstance(replies, list | tuple) and len(replies) == count and all(map(_is_reply, replies))
        return tuple(self.expect(name, replies, valid, f"a list with one Reply for each of {count} transactions"))

    def _state_root(self, instance: Application) -> bytes:
        root = self.call("state_root", instance.state_root)
        return self.expect("state_root", root, type(root) is bytes, "bytes")


def _is_reply(reply: object) -> bool:
    """Return True if `reply` is a `Reply` with correct field types, a 32-bit code and valid Unicode."""
    return (
        isinstance(reply, Reply)
        and (type(reply.code), type(reply.log), type(reply.data)) == (int, str, bytes)
        and 0 <= reply.code < 2**32
        and not _SURROGATE.search(reply.log)
    )


def _is_query(query: object) -> bool:
    return isinstance(query, tuple) and [*map(type, query)] == [str, bytes]


def _summarise(applied: AppliedBlock, duplicates: int) -> Execution:
    """Build the trace event that reports the execution of one block."""
    block, replies = applied.block, applied.replies
    replies_hash = blake2b(_encode([(reply.code, reply.data) for reply in replies]), digest_size=16).digest()
    codes = tuple(sorted(Counter(reply.code for reply in replies).items())) if replies else ()
    return Execution(block.position, block.id, applied.root, replies_hash, codes, duplicates)
