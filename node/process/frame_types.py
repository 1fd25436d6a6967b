"""Frames: the signed envelopes that the processes of a real-time run exchange through an MQTT broker.

The processes are the nodes, which run the replicas, and the launcher, which coordinates the run. A frame names its
run, its sender and the sender's incarnation (a number that grows with each restart). It holds one body: a
`MessageFrame` for a replica's message, or one of the control messages below. An invalid frame is dropped and counted by
reason (`Refusal`).
"""

from collections.abc import Mapping
from enum import Enum
from hashlib import blake2b
from typing import Final

import msgspec

from quorbit.node.signing import SIGNATURE_BYTES, SigningKey, is_signed
from quorbit.node.trace_observers import Execution

LAUNCHER: Final = -1
"""The launcher's number, as a sender or a receiver."""
ALL: Final = -2
"""The receiver number of a broadcast frame, which goes to every node except its sender."""
MAX_FRAME_BYTES: Final = 10 << 20
"""The largest frame that is accepted: the largest answer to a fetch of blocks with content fits into it."""
_DOMAIN: Final = b"quorbit/frame/1"


class Refusal(Enum):
    """The reasons for which a frame (a signed message received from the MQTT broker) is dropped."""

    OVERSIZED = "larger than any frame may be"
    TRUNCATED = "ends too early"
    MALFORMED = "is not a frame"
    WRONG_RUN = "belongs to another run"
    UNKNOWN_SENDER = "its sender is not a member of this run"
    MISADDRESSED = "is not for us, or came on a topic that is not its sender's"
    BAD_SIGNATURE = "its signature does not verify"
    REPLAYED = "was received before"
    UNREADABLE = "holds no message of this protocol"


class MessageFrame(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """A replica's encoded message, with its sequence number and the time at which each receiver must deliver it."""

    sequence: int
    """The message's sequence number in its stream, from 1."""
    due_ns: tuple[int, ...]
    """The message's due time at each receiver, in ns since the start; -1 where the modelled network dropped it."""
    message: bytes
    is_parcel: bool = False
    """True if `message` is one of the types of the module `parcels`, and False if it is a message of the protocol."""


class Greeting(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """The message that a node broadcasts after connecting to the broker, so that lost messages can be resent.

    It states how many messages the node has sent, and which sequence numbers the node expects next from each peer.
    """

    sent_to_all: int
    """Number of messages that the node has broadcast."""
    sent_to: tuple[int, ...]
    """Number of unicast messages that the node has sent to each peer."""
    expected: tuple[tuple[int, int, int], ...]
    """For each peer: its incarnation, and the next sequence numbers expected in its broadcast and unicast streams."""
    boot_ns: int
    """The start time of the node's replica. Messages that were due earlier need not be resent."""


class ResendRequest(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """A node's request that a peer resend its messages, starting at the sequence number `sequence`."""

    to_all: bool
    """True for the peer's broadcast stream, False for its unicast stream to the requester."""
    sequence: int
    boot_ns: int
    """The start time of the requester's replica. Messages that were due earlier need not be resent."""


class Resumption(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """A notice that messages below `sequence` will not be resent: they are not needed, or no longer kept."""

    to_all: bool
    sequence: int
    incarnation: int
    """The receiver's incarnation to which the notice applies. A later incarnation must ignore it."""


class Heartbeat(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """A node's status report to the launcher, sent about once per second."""

    up: bool
    """True while the replica is running."""
    view: int
    height: int
    deliveries: int
    lateness_us: int
    """The 99th percentile of delivery lateness so far."""
    refused: dict[str, int]
    """Frames dropped so far, by reason."""
    blocks: tuple[bytes, ...] = ()
    """Encoded block events (proposed, received, committed) since the last heartbeat; empty unless the run is watched
    live."""
    executions: tuple[Execution, ...] = ()
    """The outcomes of the blocks applied since the last heartbeat; empty unless the chain is served."""
    ignored: dict[str, int] = {}
    """Each kind of answer of an ABCI application that has had no effect, with the height of the first."""
    finished_ns: int | None = None
    """The time at which the replica first called `finish` in this process. Its record is already in the store."""
    crashed_ns: int | None = None
    """The time of the planned crash at which the replica has stopped. Its records are saved, so it can be killed."""


class Piece(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """One chunk of a node's compressed report, or of a message in a stepped run."""

    index: int
    count: int
    data: bytes
    message: int = 0
    """In a stepped run, the number of the message, from 1."""


class RunStatus(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """The state of the run, which the launcher publishes to all nodes as a retained MQTT message."""

    start_unix_ns: int = 0
    """Start of the run; 0 while it is not decided."""
    stopped: bool = False
    """True if the run is being stopped early."""
    received: tuple[int, ...] = ()
    """Nodes whose reports are complete, and which may exit."""
    end_ns: int | None = None
    """The time since the start at which a stopped run ends; None for at once."""
    violation: str = ""
    """The safety violation after which the nodes of a served chain confirm no transactions; empty without one."""
    copied: dict[int, int] = {}
    """For each replica whose store the launcher cannot read, the position up to which it has a copy of the trace."""


class LastWill(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """The MQTT last will of the launcher: the broker sends it to all nodes if the launcher's connection breaks."""


class NodeConfigFrame(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """One node's configuration, which the launcher publishes as a retained MQTT message."""

    launcher_key: bytes
    """The launcher's public key, whose hash is the run's name."""
    config: bytes
    """A packed `NodeConfig`."""


class RetainedRequest(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """A node's request that the launcher publish the node's configuration and the run's status again."""

    refused: dict[str, int]
    """Frames dropped so far, by reason."""


class TraceCopy(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """The next records of a trace, for the partial result in case a node that the user has started is lost."""

    after: int
    """The position in the node's store after which the records begin."""
    records: list[bytes]
    position: int
    counters: list[bytes]
    """Empty if the store has more records than fit into this frame."""


Body = (
    MessageFrame
    | Greeting
    | ResendRequest
    | Resumption
    | Heartbeat
    | Piece
    | RunStatus
    | LastWill
    | NodeConfigFrame
    | RetainedRequest
    | TraceCopy
)


class Frame(msgspec.Struct, frozen=True, array_like=True):
    """A message between the processes of a run: a `body`, and a header that names the run, sender and receiver."""

    run: str
    sender: int
    to: int
    incarnation: int
    """A number that identifies one start of the sender's process; later starts have higher numbers."""
    serial: int
    """A counter over all frames of this incarnation, used to drop replays. A `MessageFrame` uses its `sequence`
    instead."""
    body: Body


UNDECODABLE: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""Exceptions that `msgspec` raises for invalid bytes; bad UTF-8 and deep nesting have their own."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Frame).decode


def run_name(launcher_key: bytes) -> str:
    """Return the name of a run, which is a hash of the public key of its launcher (the coordinating process).

    A node that knows the name can check that key, so no other client of the broker can impersonate the launcher.
    """
    return blake2b(launcher_key, digest_size=12).hexdigest()


def sign_frame(frame: Frame, key: SigningKey) -> bytes:
    """Encode and sign `frame`. Returns the signature followed by the encoding."""
    content = _encode(frame)
    return key.sign(_DOMAIN + content) + content


class Refused(Exception):  # noqa: N818 - a peer's fault, and no error of ours
    """Raised when a received frame is invalid and must be dropped; `reason` says why."""

    def __init__(self, reason: Refusal) -> None:
        super().__init__(reason.value)
        self.reason = reason


def parse_frame(payload: bytes) -> Frame:
    """Decode a frame without verifying its signature. Raises `Refused` if it is too large or malformed."""
    if len(payload) > MAX_FRAME_BYTES:
        raise Refused(Refusal.OVERSIZED)
    if len(payload) <= SIGNATURE_BYTES:
        raise Refused(Refusal.TRUNCATED)
    try:
        return _decode(memoryview(payload)[SIGNATURE_BYTES:])
    except UNDECODABLE as error:
        truncated = type(error) is msgspec.DecodeError and "truncated" in str(error)
        raise Refused(Refusal.TRUNCATED if truncated else Refusal.MALFORMED) from None


def authenticate(frame: Frame, payload: bytes, run: str, members: Mapping[int, bytes]) -> None:
    """Raise `Refused` unless `frame` belongs to `run` and carries a valid signature of its sender.

    `payload` is the signed bytes from which `frame` was decoded. `members` maps each allowed sender to its public key.
    """
    if frame.run != run:
        raise Refused(Refusal.WRONG_RUN)
    key = members.get(frame.sender)
    if key is None:
        raise Refused(Refusal.UNKNOWN_SENDER)
    _verify(payload, key)


def open_node_config(payload: bytes, run: str, replica: int) -> NodeConfigFrame:
    """Decode `payload` and return the configuration that it holds for the node of `replica`.

    Raises `Refused` unless the launcher of `run` signed the payload and addressed it to `replica`.
    """
    frame = parse_frame(payload)
    if frame.run != run or frame.sender != LAUNCHER or not isinstance(frame.body, NodeConfigFrame):
        raise Refused(Refusal.WRONG_RUN)
    if run_name(frame.body.launcher_key) != run:
        raise Refused(Refusal.UNKNOWN_SENDER)
    _verify(payload, frame.body.launcher_key)
    if frame.to != replica:
        raise Refused(Refusal.MISADDRESSED)
    return frame.body


def _verify(payload: bytes, public: bytes) -> None:
    if not is_signed(_DOMAIN + payload[SIGNATURE_BYTES:], payload[:SIGNATURE_BYTES], public):
        raise Refused(Refusal.BAD_SIGNATURE)
