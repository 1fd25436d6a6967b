"""Chooses the connection (lane) for each message when `network.transport.lanes` is "by_type"."""

from typing import Final

from quorbit.consensus.epochs.messages import InEpoch, StateSnapshot
from quorbit.consensus.groups import Within
from quorbit.consensus.messages import Message
from quorbit.consensus.reminders import Reminder
from quorbit.node.transactions.batch_exchange import Acknowledgement, BatchRequest, FetchedBatch, SealedBatch
from quorbit.node.wire import Envelope

VOTES: Final = 0
BLOCKS: Final = 1
TRANSACTIONS: Final = 2
_CONTENTS: Final = Envelope, SealedBatch
_BATCH_LANES: Final[dict[type, int]] = {Acknowledgement: 3, BatchRequest: 4, FetchedBatch: 5}
"""The lanes of `[workload.batches]` beside that of new batches. In github.com/asonnino/hotstuff, requests and fetched
copies each have their own sender, and an acknowledgement returns on the connection that its batch came on."""


def lane_of(parcel: object) -> int:
    """Return the number of the connection that carries `parcel`, or the message that it wraps."""
    # The other wrappers are those of erasure coding and compact blocks.
    envelope = _content_of(parcel)
    if not isinstance(envelope, Envelope):
        return _BATCH_LANES.get(type(parcel), TRANSACTIONS)
    message = envelope.message
    is_bulk = message.payload_bytes or message.proposes() is not None or type(message) is StateSnapshot
    return BLOCKS if is_bulk or _is_reminder(message) else VOTES


def carries_block(parcel: object) -> bool:
    """Return True if `parcel` is, or wraps, a block or one of the batches that blocks refer to."""
    content = _content_of(parcel)
    if isinstance(content, Envelope):
        return content.message.proposes() is not None or bool(content.message.payload_bytes)
    return content is not None


def _is_reminder(message: Message) -> bool:
    """Return True if `message` is or wraps a `Reminder`, which proves a loss only if it cannot overtake its block."""
    return _is_reminder(message.message) if isinstance(message, InEpoch | Within) else type(message) is Reminder


def _content_of(parcel: object) -> Envelope | SealedBatch | None:
    if isinstance(parcel, _CONTENTS):
        return parcel
    if type(parcel) is tuple:
        for part in parcel:
            if type(part) is not int and (content := _content_of(part)) is not None:
                return content
    wrapped = getattr(parcel, "parcel", None)
    return None if wrapped is None else _content_of(wrapped)
