"""The state of connections whose messages are sent event by event, and of those messages."""

import math
from collections import OrderedDict, defaultdict, deque
from dataclasses import dataclass, field

from quorbit.network.arrays import AFTER_ANY_RUN_NS
from quorbit.network.clock import KeptAction
from quorbit.network.transport.channel import TransportChannel
from quorbit.network.transport.congestion import Flight
from quorbit.network.transport.connection import Connection, Path


@dataclass(eq=False, slots=True)
class Copy:
    """A message to one receiver."""

    source: int
    parcel: object
    action: KeptAction
    size_bytes: int
    handed_ns: int
    path: Path
    uplink_ns_per_byte: float = 0.0
    """The time per byte of the sender's uplink, if that is shared."""
    takes_share: bool = False
    links_ns: float | None = None
    """What the links add to the delay of a light message, which crosses them in one step; None for one in bursts."""
    is_held_by_uplink: bool = False
    """True if a light message's last flight took over a round trip to leave. Larger ones would follow without a gap."""
    filling_bytes: int = 0
    """The bytes that have filled up the previous packet, and that the first flight takes through the uplink."""
    earlier_uplink_ns: int = 0
    """For how long its stream had had data at the uplink before it came."""
    left_ns: float = 0.0
    """The time at which it has left a shared uplink, with its retransmissions."""
    due_ns: float = 0.0
    """A lower bound on the message's delivery time, which rises as the message's packets arrive."""
    missing: int = 1
    """The number of the message's bursts (groups of packets) that have not arrived, plus 1 until all are scheduled."""
    at_sender: int = 1
    """The number of the message's bursts (groups of packets) still to be sent or resent, plus 1 until all are
    scheduled."""

    @property
    def idle_ns(self) -> float:
        """The time of its propagation and transmission on an idle route."""
        return self.path.delay_ns + self.size_bytes * self.path.ns_per_byte


@dataclass(eq=False, slots=True)
class Stream:
    """A connection together with the messages that it has not yet sent or delivered."""

    source: int
    target: int
    lane: int
    connection: Connection
    reset_ns: float
    unfinished: int = 0
    """The number of messages that were handed to it, and are neither dropped nor complete at the receiver."""
    unsent: deque[Copy] = field(default_factory=deque)
    undelivered: OrderedDict[Copy, None] = field(default_factory=OrderedDict)
    unconfirmed: OrderedDict[Flight, int] = field(default_factory=OrderedDict)
    """For each flight (segments sent together), oldest first: how many of its pieces must still arrive before the
    sender gets the flight's first acknowledgement."""
    delivered_ns: float = 0.0
    asleep: bool = False
    in_bursts: bool = False
    """Under `full`, True from a message that is not light until the stream is idle."""
    is_departing: bool = False
    """True while it waits for a flight to leave a shared uplink."""
    uplink_ns: int = 0
    """For how long it has had data at a shared uplink."""
    left_ns: float = 0.0
    """The time at which its latest flight has left a shared uplink, without retransmissions."""
    clear_ns: float = 0.0
    """Under QUIC, the time at which all that has left a shared uplink has arrived."""
    burst_left_ns: float = 0.0
    """Under QUIC, the time at which its latest burst has left the sender."""


class BorrowedConnections:
    """The connections that streams have taken over from a channel. It must not send on them until they are back."""

    def __init__(self, channel: TransportChannel) -> None:
        self._channel = channel
        self._streams: dict[tuple[int, int], dict[int, Stream]] = defaultdict(dict)

    def of(self, source: int, lane: int) -> dict[int, Stream]:
        """Return the streams of `source` by receiver."""
        return self._streams[source, lane]

    def borrow(self, stream: Stream, now_ns: int) -> None:
        """Take over the connection of `stream`, which must be in the lane of the message that is being sent."""
        streams = self._streams[stream.source, stream.lane]
        if streams.get(stream.target) is stream:
            return
        if stream.target not in streams:
            self._channel.lend(stream.source, stream.target, now_ns)
        streams[stream.target] = stream
        if stream.connection.delivered_ns > stream.delivered_ns:
            stream.delivered_ns = stream.connection.delivered_ns

    def give_back(self, stream: Stream) -> bool:
        """Let the channel send on the connection again. Returns False if a new connection has replaced it."""
        streams = self._streams[stream.source, stream.lane]
        if streams.get(stream.target) is not stream:
            return False
        del streams[stream.target]
        stream.connection.delivered_ns = whole_ns(stream.delivered_ns)
        self._channel.take_back(stream.source, stream.target, stream.lane, stream.connection)
        return True


def whole_ns(at_ns: float) -> int:
    return math.ceil(at_ns) if at_ns < AFTER_ANY_RUN_NS else AFTER_ANY_RUN_NS
