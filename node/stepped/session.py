"""The signed, numbered frames between the engine and one start of a node's process.

The frames of both directions carry the node's incarnation, so none can be replayed to a later process. The two ends
take turns, so each message confirms the previous one.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from quorbit.node.process.frame_types import Body, Piece, Refusal, Refused, authenticate, parse_frame
from quorbit.node.process.signed_frames import FrameSigner
from quorbit.node.signing import SigningKey

PIECE_BYTES: Final = 60_000
"""Longer messages are split, so that a broker with a limit of 64 KiB takes them."""
REPEAT_S: Final = 2.0
"""Time after which an unanswered message is sent again, because a lost connection loses frames."""


class Session:
    """One end of the exchange. Each end begins with one frame of greeting, which its peer verifies separately."""

    def __init__(
        self, run: str, me: int, peer: int, incarnation: int, key: SigningKey, publish: Callable[[bytes], None]
    ) -> None:
        self.inbox: deque[bytes] = deque()
        """The peer's complete messages."""
        self.piece_bytes = PIECE_BYTES
        self.asked_again = False
        """True if the peer has repeated a message since this end last sent one."""
        self._run = run
        self._me = me
        self._peer = peer
        self._incarnation = incarnation
        self._signer = FrameSigner(run, me, incarnation, key)
        self._publish = publish
        self._serial = 1  # of the peer's latest frame; the first is its greeting
        self._sent = 0  # this and the next count whole messages
        self._received = 0
        self._pieces: list[bytes] = []  # of the message that is arriving
        self._unanswered: list[Body] = []

    def greet(self, greeting: Body) -> None:
        self._send(greeting)

    def send(self, message: bytes) -> None:
        self._sent += 1
        offsets = range(0, len(message), self.piece_bytes)
        for index, offset in enumerate(offsets):
            data = message[offset : offset + self.piece_bytes]
            self._send(Piece(index=index, count=len(offsets), data=data, message=self._sent))

    def repeat(self) -> None:
        """Send again what the peer has not answered, in new frames, which it can tell from replayed ones."""
        bodies = self._unanswered
        self._unanswered = []  # `_send` fills it again
        self.asked_again = False
        for body in bodies:
            self._send(body)

    def accept(self, payload: bytes, peer_key: bytes) -> None:
        """Take a frame from the broker. Raises `Refused` unless it is a new one of the peer."""
        frame = parse_frame(payload)
        authenticate(frame, payload, self._run, {self._peer: peer_key})
        if frame.incarnation != self._incarnation or frame.serial <= self._serial:
            raise Refused(Refusal.REPLAYED)
        if frame.to != self._me:
            raise Refused(Refusal.MISADDRESSED)
        self._serial = frame.serial
        if isinstance(frame.body, Piece):  # and not a repeated greeting
            self._add(frame.body)

    def _send(self, body: Body) -> None:
        self._unanswered.append(body)
        self.asked_again = False
        self._publish(self._signer.sign(self._peer, body))

    def _add(self, piece: Piece) -> None:
        """Collect `piece`, and put the message that it completes into the inbox."""
        is_repeated = piece.message <= self._received
        if is_repeated:
            if piece.index == 0:  # so that a message of many pieces counts once
                self.asked_again = True
            return
        is_next_piece = piece.index == len(self._pieces)
        if not is_next_piece:
            return
        self._pieces.append(piece.data)
        if len(self._pieces) == piece.count:
            self.inbox.append(b"".join(self._pieces))
            self._received += 1
            self._pieces.clear()
            self._unanswered.clear()  # the peer's message confirms ours
