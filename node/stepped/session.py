"""The signed, numbered frames between the engine and one start of a node's process.

The frames of both directions carry the node's incarnation, so none can be replayed to a later process.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from quorbit.node.process.frame_types import Body, Piece, Refusal, Refused, authenticate, parse_frame
from quorbit.node.process.signed_frames import FrameSigner
from quorbit.node.signing import SigningKey

PIECE_BYTES: Final = 500_000
"""Longer messages are split, so that the default limits of Mosquitto and NATS suffice."""


class Session:
    """One end of the exchange. Each end begins with one frame of greeting, which its peer verifies separately."""

    def __init__(
        self, run: str, me: int, peer: int, incarnation: int, key: SigningKey, publish: Callable[[bytes], None]
    ) -> None:
        self.inbox: deque[bytes] = deque()
        """The peer's complete messages."""
        self._run, self._me, self._peer, self._incarnation = run, me, peer, incarnation
        self._signer = FrameSigner(run, me, incarnation, key)
        self._publish = publish
        self._serial = 1
        self._pieces: list[bytes] = []

    def greet(self, greeting: Body) -> None:
        self._publish(self._signer.sign(self._peer, greeting))

    def send(self, message: bytes) -> None:
        offsets = range(0, len(message), PIECE_BYTES)
        for index, offset in enumerate(offsets):
            piece = Piece(index, len(offsets), message[offset : offset + PIECE_BYTES])
            self._publish(self._signer.sign(self._peer, piece))

    def accept(self, payload: bytes, peer_key: bytes) -> None:
        """Take a frame from the broker. Raises `Refused` unless it is the peer's next one."""
        frame = parse_frame(payload)
        authenticate(frame, payload, self._run, {self._peer: peer_key})
        if frame.incarnation != self._incarnation or frame.serial != self._serial + 1:
            raise Refused(Refusal.REPLAYED)
        if frame.to != self._me or not isinstance(frame.body, Piece):
            raise Refused(Refusal.MISADDRESSED)
        self._serial += 1
        self._pieces.append(frame.body.data)
        if len(self._pieces) == frame.body.count:
            self.inbox.append(b"".join(self._pieces))
            self._pieces.clear()
