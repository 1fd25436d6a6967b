"""How a replica repeats a block on a timer: a small one as it is, and a large one only by its name.

A timeout is no sign of a loss, because the first copies may still wait for the uplink. Further copies would delay the
next block, which would then time out too, so the queue would grow without end. A `Reminder` instead travels behind the
block on the same connection. A peer that gets it without the block has therefore lost that block, and fetches it.
"""

from quorbit.consensus.messages import MIN_ANSWER_BYTES, Block, Message
from quorbit.consensus.replica import Replica, Seat
from quorbit.consensus.types import BlockId, Committee, Height, ReplicaId, View


class Reminder(Message, frozen=True, array_like=True, tag="reminders.Reminder"):  # a variant may use the plain name
    """The name of a large block that the sender has broadcast before. In a DAG, `block` is the id of the vertex."""

    view: View
    height: Height
    block: BlockId


def is_cheap_to_repeat(block: Block, committee: Committee) -> bool:
    """Return True if the copies of `block` for all peers together are no larger than the first answer to a fetch."""
    return block.payload.size_bytes * (committee.n - 1) <= MIN_ANSWER_BYTES


def needs_reminder(replica: Replica, block: Block) -> bool:
    """Return True if `replica` should name `block`, and not repeat it."""
    return not is_cheap_to_repeat(block, replica.committee)


class ReminderPace:
    """Limits the requests that reminders cause to one per peer and Δ.

    A connection that has stalled delivers several reminders at once, and each request would bring another copy.
    """

    __slots__ = ("_delta_ns", "_next_ns")

    def __init__(self, seat: Seat) -> None:
        self._delta_ns = seat.delta_ns
        self._next_ns: dict[ReplicaId, int] = {}

    def admit(self, peer: ReplicaId, now_ns: int) -> bool:
        """Return True, and count the request, if `peer` may be asked now."""
        if now_ns < self._next_ns.get(peer, 0):
            return False
        self._next_ns[peer] = now_ns + self._delta_ns
        return True
