"""The transfer of a state to a new voter: in parts, one at a time, so that it does not fill the queues of the votes.

A `Fetcher` sizes the parts, so a download gets at most 8 MB per round trip, and about a third of the route's rate.
"""

from copy import replace
from typing import Protocol

from quorbit.consensus.epochs.messages import StatePart, StateSnapshot, SyncRequest
from quorbit.consensus.fetcher import Fetcher


class ApplicationState(Protocol):
    """A host's access to its application's state at the checkpoints."""

    def keep_state(self, position: int) -> None:
        """Make `position` a checkpoint. Call this before the block at that position is reported as committed."""

    def state_hash(self, position: int, now_ns: int) -> bytes:
        """Return the hash of the state at a checkpoint, which is the same at all hosts; empty if the host lacks it."""

    def snapshot(self, position: int, now_ns: int) -> bytes | None:
        """Return the encoded state at a checkpoint, which may differ between hosts; None if the host lacks it."""

    def adopt(self, state: bytes, state_hash: bytes, now_ns: int) -> bool:
        """Return True if a peer's encoded `state` has this hash. The host must then report it as `Restored`."""


def part_of(position: int, size_bytes: int, state: bytes, offset: int, max_bytes: int) -> StatePart:
    """Cut the part at `offset` from the `state` at `position`, which has `size_bytes` on the modelled network."""
    end = min(offset + max_bytes, size_bytes)
    data = state[offset * len(state) // size_bytes : end * len(state) // size_bytes] if size_bytes else state
    return StatePart(position, offset, end < size_bytes, end - offset, data)


class StateDownload:
    """Collects the parts of one peer's snapshot. Those of different peers need not fit together."""

    def __init__(self, first: StateSnapshot, fetcher: Fetcher, turn_ends_ns: int) -> None:
        """Continue after the `first` part. The only peer of `fetcher` is its sender."""
        self.position = first.proof.position
        self.fetcher = fetcher
        self.turn_ends_ns = turn_ends_ns
        """The time from which other peers are asked too, even if this one keeps sending."""
        self._first = first
        self._offset, self._parts = first.state_bytes, [first.state]

    def request(self, now_ns: int) -> SyncRequest:
        """Build the request for the next part."""
        self.fetcher.ask(now_ns)
        return SyncRequest(self.position, "part", self.fetcher.max_bytes, self._offset)

    def add(self, part: StatePart, now_ns: int) -> bool:
        """Store `part` and return True, if it is the next one."""
        if (part.position, part.offset) != (self.position, self._offset) or part.state_bytes <= 0:
            return False
        self._offset += part.state_bytes
        self._parts.append(part.state)
        self.fetcher.answered(self.fetcher.peer, now_ns, part.state_bytes, complete=True)
        return True

    def assemble(self) -> StateSnapshot:
        """Return the snapshot with all parts that have arrived."""
        return replace(self._first, more=False, state_bytes=self._offset, state=b"".join(self._parts))
