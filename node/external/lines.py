"""The public format of the JSON lines between Quorbit and a replica program. `quorbit schema replica` prints it.

Quorbit writes an event. The program may then ask questions, each of which gets one reply, and ends with an array of
effects. Times are integer nanoseconds, block ids are hexadecimal, and other bytes are base64.
"""

from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import Meta, Raw, Struct, field

from quorbit.consensus.forecast import Endpoint
from quorbit.consensus.replica import NOT_SAID

FORMAT: Final = 1
"""The version of the format. Within a version, Quorbit's lines may gain fields, and a program's may gain optional
ones."""

Integer = Annotated[int, Meta(ge=-(2**62), le=2**62)]
Natural = Annotated[int, Meta(ge=0, le=2**62)]
BlockName = Annotated[str, Meta(pattern=r"^([0-9a-f]{2})*$")]
Word = Annotated[str, Meta(pattern=r"^[\w.-]{1,64}$(?!\n)")]
Parameter = bool | int | float | str
MessageType = Literal["proposal", "vote", "timeout", "fetch", "ancestors", "own"]
Rejection = Literal[
    "wrong_leader", "wrong_parent", "weak_certificate", "unjustified_view", "equivocation", "unrequested", "malformed",
    "unknown",
]  # fmt: skip


class Part(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The base class of the JSON objects in a program's messages and actions. Unknown keys are errors."""


# Messages between replicas


class BlockHeader(Part, frozen=True, kw_only=True):
    """A block as an external replica program sees it. Quorbit creates all blocks; the program passes them on
    unchanged."""

    id: BlockName
    parent: BlockName
    height: Integer
    view: Integer
    proposer: Integer
    transactions: Integer


class VoteQuorum(Part, frozen=True, kw_only=True):
    """A certificate: the votes of several replicas for one block. `signatures` are copied from their votes."""

    phase: str
    view: Integer
    height: Integer
    block_id: BlockName
    signers: tuple[Natural, ...]
    signatures: tuple[bytes, ...]


class TimeoutQuorum(Part, frozen=True, kw_only=True):
    """A certificate that several replicas timed out in `view`.

    `high_views[i]` is the view of the highest block certificate that `signers[i]` reported.
    """

    view: Integer
    signers: tuple[Natural, ...]
    signatures: tuple[bytes, ...]
    high_views: tuple[Integer, ...]


class DeclaredVote(Part, frozen=True, kw_only=True):
    """A vote that an external replica program declares to be inside one of its custom messages."""

    phase: str
    view: Integer
    height: Integer
    block_id: BlockName


class PeerMessage(Part, frozen=True, kw_only=True, tag_field="type"):
    """The base class of the messages that external replica programs send to each other."""


class ProposalMessage(PeerMessage, frozen=True, kw_only=True, tag="proposal"):
    """A new block, with the certificate of its parent."""

    block: BlockHeader
    certificate: VoteQuorum
    timeout_certificate: TimeoutQuorum | None = None


class VoteMessage(PeerMessage, frozen=True, kw_only=True, tag="vote"):
    """A vote for a block. Quorbit signs it, and the receiver gets the signature."""

    phase: Word
    view: Integer
    height: Integer
    block_id: BlockName
    signature: bytes = b""


class TimeoutMessage(PeerMessage, frozen=True, kw_only=True, tag="timeout"):
    """A timeout in `view`, with the sender's highest certificate. Quorbit adds the signature."""

    view: Integer
    certificate: VoteQuorum
    timeout_certificate: TimeoutQuorum | None = None
    signature: bytes = b""


class FetchMessage(PeerMessage, frozen=True, kw_only=True, tag="fetch"):
    """A request for a block and for its ancestors that are higher than `above`."""

    block_id: BlockName
    height: Integer
    above: Integer


class AncestorsMessage(PeerMessage, frozen=True, kw_only=True, tag="ancestors"):
    """The answer to a request for missing blocks: consecutive blocks of one chain, highest first."""

    blocks: tuple[BlockHeader, ...]


class OwnMessage(PeerMessage, frozen=True, kw_only=True, tag="own"):
    """A custom message of an external replica program, whose `body` Quorbit does not decode.

    `name` is the message type in statistics. The other fields list the proposed block, and any other blocks, votes and
    certificates in the message.
    """

    name: Word
    body: bytes = b""
    block: BlockHeader | None = None
    blocks: tuple[BlockHeader, ...] = ()
    votes: tuple[DeclaredVote, ...] = ()
    certificates: tuple[VoteQuorum, ...] = ()


AnyMessage = ProposalMessage | VoteMessage | TimeoutMessage | FetchMessage | AncestorsMessage | OwnMessage


# Events, which Quorbit writes


class Event(Struct, frozen=True, kw_only=True, tag_field="event"):
    """The base class of the events that Quorbit sends to an external replica program."""


class HelloEvent(Event, frozen=True, kw_only=True, tag="hello"):
    """A program's first event, with the version of the format. It answers with a description of its protocol."""

    format: int


class StartEvent(Event, frozen=True, kw_only=True, tag="start"):
    """An event that tells an external program to start or restart the replica `me`.

    `seat` identifies the replica within the program, and replaces any earlier replica with that `seat`. After a crash,
    `stored` and `blocks` return what the replica had saved.
    """

    seat: int
    now_ns: int
    me: int
    n: int
    f: int
    quorum: int
    stakes: tuple[int, ...] | None
    delta_ns: int
    timeout_ns: int | None
    seed: int
    parameters: dict[str, Parameter]
    genesis: BlockHeader
    stored: dict[str, Raw]
    blocks: list[BlockHeader]


class MessageEvent(Event, frozen=True, kw_only=True, tag="message"):
    """The arrival of a message whose signatures Quorbit has verified."""

    seat: int
    now_ns: int
    sender: int = field(name="from")
    message: AnyMessage


class TimerEvent(Event, frozen=True, kw_only=True, tag="timer"):
    seat: int
    now_ns: int
    name: str


# The answer to `hello`


class MessagePattern(Part, frozen=True, kw_only=True):
    """How a protocol's replicas exchange messages to commit a block. Quorbit derives a lower bound on finality from it.

    `phases` applies only to the kind "all_to_all", and `chain` only to the kind "chained".
    """

    kind: Literal["all_to_all", "chained", "star", "two_paths"]
    phases: Annotated[int, Meta(ge=1, le=16)] = 2
    chain: Annotated[int, Meta(ge=1, le=16)] = 2


class Facts(Part, frozen=True, kw_only=True):
    """The properties that an external replica program declares for its protocol, such as its name and fault tolerance.

    The fields are those of `quorbit.protocol.ProtocolFacts`.
    """

    name: Word
    paper: str = NOT_SAID
    shape: MessagePattern | None = None
    timeout_deltas: Annotated[float, Meta(gt=0, le=1000)] | None = None
    one_vote_per: tuple[Literal["view", "height"], ...] = ()
    final_phase: str = ""
    resilience: Literal[2, 3, 5] = 3
    views_per_turn: Annotated[int, Meta(ge=1, le=1000)] = 1
    elected: bool = False
    by_stake: bool = False
    aggregates: bool = False
    forecast_interval_s: Annotated[float, Meta(gt=0)] | None = None


class Description(Part, frozen=True, kw_only=True):
    """An external replica program's description of its protocol: properties, message types and default parameters.

    The program sends it in answer to the `hello` event.
    """

    format: int
    facts: Facts
    messages: Annotated[tuple[MessageType, ...], Meta(min_length=1)]
    parameters: dict[Annotated[str, Meta(pattern=r"^[a-z][a-z0-9_]*$")], Parameter] = {}


# Questions, which a program may ask before it answers an event


class LeaderQuestion(Part, frozen=True, kw_only=True, tag_field="ask", tag="leader"):
    """An external replica program's question to Quorbit: which replica leads a given view?"""

    view: Integer


class BuildQuestion(Part, frozen=True, kw_only=True, tag_field="ask", tag="build"):
    """An external replica program's request that Quorbit build a block on `parent`, filled with pending
    transactions."""

    parent: BlockName
    view: Natural


class EndpointQuestion(Part, frozen=True, kw_only=True, tag_field="ask", tag="endpoint"):
    """A question for the forecast: where is a replica?"""

    replica: Natural


class DelayQuestion(Part, frozen=True, kw_only=True, tag_field="ask", tag="delay"):
    """A question for the forecast: how long does a message take that is sent at `at_ns`, or at the epoch's start?"""

    source: Natural
    target: Natural
    at_ns: Natural | None = None


class DelayReply(Struct, frozen=True):
    delay_ns: int | None


class LeaderReply(Struct, frozen=True):
    """Quorbit's reply to an external replica program that has asked which replica leads a view."""

    leader: int


class BuildReply(Struct, frozen=True):
    block: BlockHeader


Question = LeaderQuestion | BuildQuestion | EndpointQuestion | DelayQuestion


# Effects, with which a program answers an event


class Action(Part, frozen=True, kw_only=True, tag_field="do"):
    """The base class of the actions that an external replica program asks Quorbit to carry out."""


class SendAction(Action, frozen=True, kw_only=True, tag="send"):
    """Send a message to one replica or to several. Without `to`, send it to all, including the sender."""

    message: AnyMessage
    to: Natural | tuple[Natural, ...] | None = None


class SetTimerAction(Action, frozen=True, kw_only=True, tag="set_timer"):
    """Set a timer, replacing any timer of the same name."""

    name: str
    after_ns: Natural


class CancelTimerAction(Action, frozen=True, kw_only=True, tag="cancel_timer"):
    """Cancel a timer, if it is set."""

    name: str


class StoreAction(Action, frozen=True, kw_only=True, tag="store"):
    """Store any JSON value durably, before the effects that follow."""

    key: str
    value: Raw


class EnteredAction(Action, frozen=True, kw_only=True, tag="entered"):
    """Report that the replica has entered a view, and whether the previous view timed out."""

    view: Natural
    timed_out: bool = False


class RejectedAction(Action, frozen=True, kw_only=True, tag="rejected"):
    """Report that the replica ignored a message because its sender misbehaved."""

    sender: Natural = field(name="from")
    reason: Rejection


class MeasuredAction(Action, frozen=True, kw_only=True, tag="measured"):
    """Report a number of the protocol's own, such as a reputation. True counts as 1, and false as 0."""

    name: str
    value: float | bool


class BlockAction(Action, frozen=True, kw_only=True):
    """The base class of the actions with which an external replica program reports on a block, such as its commit."""

    block_id: BlockName


class ProposedAction(BlockAction, frozen=True, kw_only=True, tag="proposed"):
    """Report a block as proposed, before any message carries it."""


class HeldAction(BlockAction, frozen=True, kw_only=True, tag="held"):
    """Report that the replica has a block and all its ancestors, and store the block durably."""


class AdoptedAction(BlockAction, frozen=True, kw_only=True, tag="adopted"):
    """Report that a block is now the head of the chain that the replica would extend."""


class CommittedAction(BlockAction, frozen=True, kw_only=True, tag="committed"):
    """Report that a block is final. Blocks are committed in chain order, each once."""


AnyAction = (
    SendAction
    | SetTimerAction
    | CancelTimerAction
    | StoreAction
    | EnteredAction
    | RejectedAction
    | MeasuredAction
    | ProposedAction
    | HeldAction
    | AdoptedAction
    | CommittedAction
)


def replica_schema() -> dict[str, Any]:
    """Return the JSON Schema of one line. `$defs.ToProgram` and `$defs.FromProgram` describe the two directions."""
    to_program = (HelloEvent | StartEvent | MessageEvent | TimerEvent, LeaderReply, BuildReply, Endpoint, DelayReply)
    from_program = (list[AnyAction], Question, Description)
    schemas, definitions = msgspec.json.schema_components((*to_program, *from_program))
    directions = {"ToProgram": schemas[: len(to_program)], "FromProgram": schemas[len(to_program) :]}
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": f"A line between Quorbit and a replica program, format {FORMAT}",
        "anyOf": [{"$ref": f"#/$defs/{name}"} for name in directions],
        "$defs": {name: {"anyOf": list(lines)} for name, lines in directions.items()} | definitions,
    }
