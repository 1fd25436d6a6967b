"""Delivers messages between nodes once and in order, although the MQTT broker may lose some.

A stream is a sequence of messages numbered from 1. Each node sends one broadcast stream, and one unicast stream to each
peer. The numbering restarts when the node's process does. A receiver that sees a gap requests the missing messages. A
node that connects to the broker announces its position in every stream.

Sent messages are kept for resending in a buffer of limited size. A lost message that has been evicted from this buffer
is never delivered.
"""

from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from quorbit.node.process.frame_types import (
    ALL,
    Body,
    Frame,
    Greeting,
    MessageFrame,
    Refusal,
    Refused,
    ResendRequest,
    Resumption,
)

BUFFER_BYTES = 32 << 20
"""Size of the buffer of messages that can be sent again."""
REQUEST_TIMEOUT_NS = 500_000_000
"""Time after which an unanswered request is repeated."""


class _Sent(NamedTuple):
    to: int
    sequence: int
    due_ns: tuple[int, ...]
    payload: bytes


@dataclass(slots=True)
class _Peer:
    """The sequence numbers that a node expects next from one peer: one for broadcasts, and one for unicasts.

    The numbering begins anew when the peer's process restarts. `incarnation` identifies the peer's current start.
    """

    incarnation: int = 0
    serial: int = 0
    """The serial number of the peer's last control frame."""
    next_to_all: int = 1
    next_to_me: int = 1
    requested_ns: int = 0
    """Time of the last resend request to the peer; 0 if there was none."""

    def expected(self, to_all: bool) -> int:
        return self.next_to_all if to_all else self.next_to_me

    def advance(self, to_all: bool, sequence: int) -> None:
        if to_all:
            self.next_to_all = sequence
        else:
            self.next_to_me = sequence


class ReliableStream:
    """One node's reliable, ordered messaging with all other nodes: it numbers messages and resends lost ones.

    It uses three callbacks. `sign(to, body)` returns a signed frame as bytes. `publish(to, payload)` sends those bytes
    to one node or to `ALL`. `now_ns()` reads a monotonic clock.
    """

    def __init__(
        self,
        me: int,
        n: int,
        *,
        incarnation: int,
        sign: Callable[[int, Body], bytes],
        publish: Callable[[int, bytes], None],
        now_ns: Callable[[], int],
    ) -> None:
        self.boot_ns = 0
        """The start time of this node's replica. Messages that were due earlier are not requested."""
        self.resent = 0
        """Messages that were sent again because a receiver had missed them."""
        self._me = me
        self._n = n
        self._incarnation = incarnation
        self._sign = sign
        self._publish = publish
        self._now_ns = now_ns
        self._sent_count: Counter[int] = Counter()
        self._buffer: deque[_Sent] = deque()
        self._buffer_bytes = 0
        self._peers = [_Peer() for _ in range(n)]

    # Sending

    def send(self, to: int, due_ns: tuple[int, ...], message: bytes, is_parcel: bool = False) -> None:
        """Send `message` to the node `to`, or to `ALL`, and keep a copy for resending.

        `due_ns` holds, for each receiver, the time at which that receiver must deliver the message.
        """
        self._sent_count[to] += 1
        sequence = self._sent_count[to]
        payload = self._sign(to, MessageFrame(sequence, due_ns, message, is_parcel))
        self._buffer.append(_Sent(to, sequence, due_ns, payload))
        self._buffer_bytes += len(payload)
        while self._buffer_bytes > BUFFER_BYTES:
            self._buffer_bytes -= len(self._buffer.popleft().payload)
        self._publish(to, payload)

    def forget(self, before_ns: int) -> None:
        """Drop old messages from the resend buffer: those that were due at all their receivers before `before_ns`."""
        # This stops at the first message that must be kept.
        while self._buffer and max(self._buffer[0].due_ns) < before_ns:
            self._buffer_bytes -= len(self._buffer.popleft().payload)

    def greet(self) -> None:
        """Broadcast how many messages this node has sent, and which sequence numbers it expects next from each peer.

        The peers then request the messages that they have missed, and resend those that this node has missed.
        """
        expected = tuple((peer.incarnation, peer.next_to_all, peer.next_to_me) for peer in self._peers)
        sent_to = tuple(self._sent_count[member] for member in range(self._n))
        self._publish(ALL, self._sign(ALL, Greeting(self._sent_count[ALL], sent_to, expected, self.boot_ns)))

    # Receiving

    def receive(self, frame: Frame) -> MessageFrame | None:
        """Handle a signed `frame` from a peer. If it holds the peer's next message in sequence, return that message.

        Other frames, such as resend requests or messages that are out of order, give None. Raises `Refused` for a
        replayed or malformed frame.
        """
        peer = self._peers[frame.sender]
        if frame.incarnation < peer.incarnation:
            raise Refused(Refusal.REPLAYED)
        if frame.incarnation > peer.incarnation:
            peer = self._peers[frame.sender] = _Peer(frame.incarnation)
        body = frame.body
        if isinstance(body, MessageFrame):
            return self._on_message(frame.sender, peer, frame.to == ALL, body)
        if frame.serial <= peer.serial:
            raise Refused(Refusal.REPLAYED)
        peer.serial = frame.serial
        if isinstance(body, Greeting):
            self._on_greeting(frame.sender, peer, body)
        elif isinstance(body, ResendRequest):
            self._resend(frame.sender, body.to_all, body.sequence, body.boot_ns)
        elif isinstance(body, Resumption):
            # A notice for a previous incarnation would skip messages that this one has not received.
            if body.incarnation == self._incarnation:
                peer.advance(body.to_all, max(body.sequence, peer.expected(body.to_all)))
        else:
            raise Refused(Refusal.MISADDRESSED)
        return None

    def due_ns(self, frame: Frame, message: MessageFrame) -> int:
        """Return the time at which this node must deliver `message`; negative if the simulated network dropped it.

        `frame` is the signed wrapper in which the message arrived. Raises `Refused` if its sender is unknown or its
        list of delivery times has the wrong length.
        """
        if not 0 <= frame.sender < self._n:
            raise Refused(Refusal.UNKNOWN_SENDER)
        receivers = self._n - 1 if frame.to == ALL else 1
        if len(message.due_ns) != receivers:
            raise Refused(Refusal.MALFORMED)
        return message.due_ns[_receiver_index(self._me, frame.sender, frame.to)]

    def _on_message(self, sender: int, peer: _Peer, to_all: bool, message: MessageFrame) -> MessageFrame | None:
        expected = peer.expected(to_all)
        if message.sequence < expected:
            raise Refused(Refusal.REPLAYED)
        if message.sequence > expected:
            # Dropped, because the sender will send everything from the gap on again.
            self._request(sender, peer)
            return None
        peer.advance(to_all, expected + 1)
        return message

    def _on_greeting(self, sender: int, peer: _Peer, greeting: Greeting) -> None:
        if len(greeting.sent_to) != self._n or len(greeting.expected) != self._n:
            raise Refused(Refusal.MALFORMED)
        # An earlier request may have been lost with the connection.
        peer.requested_ns = 0
        for to_all, sent in ((True, greeting.sent_to_all), (False, greeting.sent_to[self._me])):
            if sent >= peer.expected(to_all):
                self._request(sender, peer)
        incarnation, next_to_all, next_to_me = greeting.expected[self._me]
        known = incarnation == self._incarnation
        self._resend(sender, True, next_to_all if known else 1, greeting.boot_ns)
        self._resend(sender, False, next_to_me if known else 1, greeting.boot_ns)

    def _request(self, sender: int, peer: _Peer) -> None:
        """Ask `sender` to resend the missed messages, at most once per `REQUEST_TIMEOUT_NS`."""
        now_ns = self._now_ns()
        if peer.requested_ns and now_ns - peer.requested_ns < REQUEST_TIMEOUT_NS:
            return
        peer.requested_ns = now_ns
        # Request both broadcasts and unicasts, because an outage usually affects both.
        for to_all in (True, False):
            request = ResendRequest(to_all, peer.expected(to_all), self.boot_ns)
            self._publish(sender, self._sign(sender, request))

    def _resend(self, to: int, to_all: bool, sequence: int, boot_ns: int) -> None:
        """Resend the messages that the node `to` has missed, starting at the sequence number `sequence`.

        `to_all` selects the broadcasts instead of the unicasts. Messages that were due before that node's replica
        started, at `boot_ns`, are skipped.
        """
        stream = ALL if to_all else to
        sent_count = self._sent_count[stream]
        if sequence > sent_count:
            return
        place = _receiver_index(to, self._me, stream)
        missed = [sent for sent in self._buffer if sent.to == stream and sent.sequence >= sequence]
        # The receiver needs no messages from before its start: begin with the first one due at or after `boot_ns`.
        first = next((index for index, sent in enumerate(missed) if sent.due_ns[place] >= boot_ns), len(missed))
        missed = missed[first:]
        resumed = missed[0].sequence if missed else sent_count + 1
        if resumed > sequence:
            resumption = Resumption(to_all, resumed, self._peers[to].incarnation)
            self._publish(to, self._sign(to, resumption))
        for sent in missed:
            self._publish(to, sent.payload)
        self.resent += len(missed)


def _receiver_index(receiver: int, sender: int, to: int) -> int:
    """Return the index of `receiver` in the delivery times of a message to `to`, which is one node or `ALL`."""
    # A unicast has one delivery time. A broadcast has one for each node except the sender, in node order.
    if to != ALL:
        return 0
    return receiver if receiver < sender else max(0, receiver - 1)
