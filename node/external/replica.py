"""A replica that forwards each event to a program, and emits the effects that the program answers."""

import weakref
from collections.abc import Collection
from typing import ClassVar, Final

import msgspec

from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.effects import (
    Adopted,
    Broadcast,
    CancelTimer,
    Committed,
    Entered,
    Held,
    Measured,
    Persist,
    Proposed,
    Reason,
    Send,
    SetTimer,
)
from quorbit.consensus.forecast import Endpoint
from quorbit.consensus.messages import GENESIS, Block, Message
from quorbit.consensus.replica import Recovered, Replica, Seat
from quorbit.consensus.types import Committee, Height, Leaders, ReplicaId, View
from quorbit.network.arrays import NEVER_NS
from quorbit.node.external import lines
from quorbit.node.external.command import Command
from quorbit.node.external.process import quote, running_process
from quorbit.node.external.translation import LineReader, carried_blocks, header_of, to_line

_SEED_BITS: Final = 52
"""The size of a replica's seed. A JavaScript number holds it exactly."""
_MAX_QUESTIONS: Final = 100_000
"""Limit on the questions during one event. Reaching it counts as an endless loop."""
_SHORT_TIMER_NS: Final = 100_000
"""Timers below 0.1 ms are probably in the wrong unit."""
_SHORT_TIMERS_HINT: Final = 10
_MESSAGE_EVENT: Final = b'{"event":"message","seat":%d,"now_ns":%d,"from":%d,"message":%b}\n'
"""A `lines.MessageEvent` as a template, so that a broadcast is encoded only once."""
_encode = msgspec.json.Encoder().encode
_decode: msgspec.json.Decoder[list[lines.AnyAction] | lines.Question] = msgspec.json.Decoder(
    list[lines.AnyAction] | lines.Question
)
_encoded: Final[BoundedDict[int, tuple[Message, bytes, tuple[Block, ...]]]] = BoundedDict(1024)
"""Recent messages with their JSON and their blocks, by `id()`. An entry keeps its message's id from being reused."""


class StoredJson(msgspec.Struct, frozen=True):
    text: bytes


class ProgramReplica(Replica):
    """A replica that delegates all protocol logic to an external program. Each program gets its own subclass."""

    # `protocol_of_command` creates the subclasses.

    command: ClassVar[Command]

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self._process = running_process(self.command)
        self._number = self._process.take_seat()
        weakref.finalize(self, self._process.free_seats.append, self._number)
        self._reader = LineReader(seat.committee.n, seat.storage)
        self._timers_ns: dict[str, int] = {}
        self.short_timers = 0
        """How often a timer below 0.1 ms has fired."""
        self.first_short_timer_ns = NEVER_NS

    @classmethod
    def proposers(cls, committee: Committee, view: int, lead: Leaders) -> Collection[ReplicaId]:
        """Return the replicas that may propose in `view`."""
        return [*map(ReplicaId, range(committee.n))] if cls.facts.elected else super().proposers(committee, view, lead)

    def on_start(self, recovered: Recovered) -> None:
        blocks = sorted((each for each in recovered.values() if isinstance(each, Block)), key=lambda each: each.height)
        for block in (GENESIS, *blocks):
            self._reader.blocks[block.id] = block
        event = lines.StartEvent(
            seat=self._number,
            now_ns=self.now_ns,
            me=self.me,
            n=self.committee.n,
            f=self.committee.f,
            quorum=self.committee.quorum,
            stakes=self.committee.stakes,
            delta_ns=self.delta_ns,
            timeout_ns=self._seat.timeout_ns,
            seed=self.random.getrandbits(_SEED_BITS),
            parameters=msgspec.structs.asdict(self.parameters),
            genesis=header_of(GENESIS),
            stored={str(key): msgspec.Raw(each.text) for key, each in recovered.items() if type(each) is StoredJson},
            blocks=[*map(header_of, blocks)],
        )
        self._handle(_encode(event) + b"\n")

    def on_message(self, sender: ReplicaId, message: Message) -> None:
        known = _encoded.get(id(message))
        if known is None:
            known = message, _encode(to_line(message)), carried_blocks(message)
            _encoded.put(id(message), known)
        for block in known[2]:
            # A program sees no transactions, so they are checked for it wherever the parent has arrived.
            parent = self._reader.blocks.get(block.parent)
            if parent is not None and not self.has_valid_payload(block, parent):
                self.reject(sender, Reason.INVALID_TRANSACTIONS)
                return
            self._reader.blocks[block.id] = block
        self._handle(_MESSAGE_EVENT % (self._number, self.now_ns, sender, known[1]))

    def on_timer(self, timer: str) -> None:
        if 0 < self._timers_ns.pop(timer, 0) < _SHORT_TIMER_NS:
            self._count_short_timer(timer)
        self._handle(_encode(lines.TimerEvent(seat=self._number, now_ns=self.now_ns, name=timer)) + b"\n")

    def _count_short_timer(self, timer: str) -> None:
        self.short_timers += 1
        self.first_short_timer_ns = min(self.first_short_timer_ns, self.now_ns)
        if self.short_timers == _SHORT_TIMERS_HINT:
            unit = "after_ns is in nanoseconds, so one millisecond is 1000000"
            self._process.hint(f"keeps setting the timer {quote(timer.encode())} to less than 0.1 ms: {unit}")

    def _handle(self, line: bytes) -> None:
        """Send one event, encoded as the JSON `line`, to the external program, and emit the effects that it returns."""
        for _ in range(_MAX_QUESTIONS):
            text = self._process.exchange(line)
            if text == b"[]\n":
                return
            try:
                answer = decode_line(_decode, text)
                if isinstance(answer, list):
                    for action in answer:
                        self._emit_action(action)
                    return
                line = _encode(self._reply(answer)) + b"\n"
            except (ValueError, msgspec.MsgspecError, RecursionError) as error:
                self._process.fail(describe_wrong_line(text, error))
        self._process.fail(f"asks questions in a loop, {_MAX_QUESTIONS:,} so far")

    def _reply(self, question: lines.Question) -> lines.LeaderReply | lines.BuildReply | Endpoint | lines.DelayReply:
        if isinstance(question, lines.EndpointQuestion):
            return self._seat.forecast.endpoint(question.replica)
        if isinstance(question, lines.DelayQuestion):
            return lines.DelayReply(self._seat.forecast.delay_ns(question.source, question.target, question.at_ns))
        if isinstance(question, lines.LeaderQuestion):
            return lines.LeaderReply(self.leader(question.view))
        parent = self._reader.block(question.parent)
        block = Block(parent.id, Height(parent.height + 1), View(question.view), self.me, self.payload_for(parent))
        self._reader.blocks[block.id] = block
        return lines.BuildReply(header_of(block))

    def _emit_action(self, action: lines.AnyAction) -> None:
        reader = self._reader
        match action:
            case lines.SendAction():
                self._send(action)
            case lines.SetTimerAction():
                self._timers_ns[action.name] = action.after_ns
                self.emit(SetTimer(action.name, action.after_ns))
            case lines.CancelTimerAction():
                self._timers_ns.pop(action.name, None)
                self.emit(CancelTimer(action.name))
            case lines.StoreAction():  # the decoder has not checked that the value is UTF-8
                self.emit(Persist(action.key, StoredJson(bytes(action.value).decode().encode())))
            case lines.EnteredAction():
                self.emit(Entered(View(action.view), action.timed_out))
            case lines.RejectedAction():
                self.reject(reader.replica(action.sender), Reason[action.reason.upper()])
            case lines.MeasuredAction():
                self.emit(Measured(action.name, action.value))
            case lines.ProposedAction():
                self.emit(Proposed(reader.block(action.block_id)))
            case lines.HeldAction():
                block = reader.block(action.block_id)
                self.emit(Persist(block.id, block), Held(block))
            case lines.AdoptedAction():
                self.emit(Adopted(reader.block(action.block_id)))
            case lines.CommittedAction():
                self.emit(Committed(reader.block(action.block_id)))

    def _send(self, action: lines.SendAction) -> None:
        message, to = self._reader.message(action.message), action.to
        if type(message) not in self.messages:
            kind = action.message.__struct_config__.tag
            raise ValueError(f'"{kind}" is not among the messages that it listed in answer to hello')
        if isinstance(to, int):
            self.emit(Send(self._reader.replica(to), message))
        else:
            self.emit(Broadcast(message, None if to is None else tuple(map(self._reader.replica, to))))


def decode_line[Line](decoder: msgspec.json.Decoder[Line], line: bytes) -> Line:
    """Decode a program's line. As in JSON Schema, a number such as 2.0 or 1e9 counts as an integer."""
    try:
        return decoder.decode(line)
    except msgspec.ValidationError:
        return decoder.decode(_encode(msgspec.json.Decoder(float_hook=_parse_number).decode(line)))


def _parse_number(text: str) -> int | float:
    # From 2**53 on, a float may already have been rounded.
    number = float(text)
    return int(number) if number.is_integer() and abs(number) < 2**53 else number


def describe_wrong_line(line: bytes, error: Exception) -> str:
    """Return a clause that quotes a program's invalid `line`, and explains the `error` that reading it raised."""
    if isinstance(error, msgspec.DecodeError | UnicodeError) and not isinstance(error, msgspec.ValidationError):
        return f"printed {quote(line)}, which is not JSON (logs belong on stderr)"
    why = "".join(each if each.isprintable() else " " for each in str(error)[:300])
    if why == "Object missing required field `ask`":
        why = "an object must be a question with the field `ask`, and effects belong in an array"
    return f"printed {quote(line)}, which is invalid: {why}"
