"""The `[network.transport]` table: TCP or QUIC connections between replicas."""

from typing import Annotated, Final, Literal

from pydantic import Field, Strict

from quorbit.consensus.key_roles import Needs, Refines, Varied
from quorbit.network.transport.rules import Control, TransportRules
from quorbit.scenario.base import Table
from quorbit.scenario.labels import Label
from quorbit.scenario.quantities import AS_INTEGER, Allowed, Choice, Flag
from quorbit.scenario.unused import needs

_Window = Annotated[
    int, Strict(), Field(ge=1, le=10**6), Allowed("between 1 and 1,000,000 segments", "an integer"), AS_INTEGER
]
_Trips = Annotated[int, Strict(), Field(ge=0, le=10), Allowed("between 0 and 10 round trips", "an integer"), AS_INTEGER]
_Buffer = Annotated[float, Strict(), Field(ge=0.004), Allowed("0.004 MB or more (inf: no limit)")]
_Silence = Annotated[float, Strict(), Field(ge=0.1), Allowed("0.1 seconds or more (inf: never)")]

ETCD_GIVE_UP_S: Final = 5
"""etcd's `DefaultConnReadTimeout` and `DefaultConnWriteTimeout`, in server/etcdserver/api/rafthttp/peer.go."""
GIVE_UP_ROUND_TRIPS: Final = 4
"""On slow routes, an unwritten `give_up_s` lasts this many round trips, in which a connection can repair a loss."""

_KINDS: Final = {"none": "ideal network", "udp": "UDP", "tcp": "TCP", "quic": "QUIC"}
_CONTROLS: Final = {"cubic": "CUBIC", "bbr": "BBR", "reno": "Reno"}
_LANES: Final = {"one": "one connection", "by_type": "connections by message type"}

_CONNECTIONS: Final = needs.choice("network.transport.kind", "tcp", "quic")
_TCP: Final = needs.choice("network.transport.kind", "tcp")
_LOSS_BASED: Final = needs.choice("network.transport.control", "cubic", "reno")
_NEW_CONNECTIONS: Final = Needs(
    lambda transport, used: not transport.warm or used.scenario.active_faults,
    "while all connections start open; set network.transport.warm = false",
)


class TransportTable(Table):
    """Connections between replicas. With connections, a loss, a partition or an outage delays a message instead of
    dropping it, and `network.loss` and the `rate` of a loss fault are shares of packets."""

    kind: Annotated[
        Literal["none", "tcp", "quic", "udp"], Choice(), Label("Transport", values=_KINDS), Varied("Transport")
    ] = "tcp"
    """Transport protocol. none: a message of any size is sent at once, without waiting for
    acknowledgements. tcp: Linux's TCP. quic: QUIC with one stream for each message. udp: like none, but a host's
    copies leave one after another at the rate of its uplink. When left out, it is none for contacts, and none or, with
    a host's rate, udp for multicast, flooding and shreds. It is also none under the models latency, links, fixed,
    normal, uniform and pairs, and with SimBlock's keys, unless a host has a rate or this table has another key. A
    written `network.model = "full"` turns none into tcp."""
    control: Annotated[
        Control, Choice(), Label("Congestion control", values=_CONTROLS), Refines("Transport"), _CONNECTIONS
    ] = "cubic"
    """Congestion control. bbr is version 1."""
    restart_after_idle: Annotated[Flag, Label("Slow start after idle"), Varied("Transport"), _TCP, _LOSS_BASED] = True
    """If true, the window of an idle connection shrinks, as with Linux's tcp_slow_start_after_idle. Only TCP with CUBIC
    or Reno does this. When left out, it is false if only a host's rate has turned the transport on."""
    initial_window: Annotated[
        _Window, Label("Initial window", counts="segments"), Refines("Transport"), _CONNECTIONS
    ] = 10
    """Number of segments that a new connection may send before the first acknowledgement. A segment holds 1,448 bytes
    under TCP, and 1,160 under QUIC."""
    buffer_mb: Annotated[_Buffer, Label("Socket buffer"), Refines("Transport"), _CONNECTIONS] = 4.194304
    """Limit in MB on the unacknowledged data of one connection, as set by Linux's tcp_wmem; inf means no limit."""
    nagle: Annotated[Flag, Label("Nagle's algorithm"), Refines("Transport"), _TCP] = False
    """If true, a partly filled segment waits until the previous one is acknowledged, as on a socket without
    TCP_NODELAY. Only TCP does this."""
    handshake_trips: Annotated[
        _Trips, Label("Handshake", counts="round trips"), Refines("Transport"), _CONNECTIONS, _NEW_CONNECTIONS
    ] = 1
    """Round trips before the first message of a connection, and again after a crash of either end: 1 for TCP or QUIC, 2
    for TCP with TLS 1.3, and 0 for connections that were opened beforehand."""
    warm: Annotated[Flag, Label("Warm connections"), Varied("Transport"), _CONNECTIONS] = True
    """If true, connections start as after long use: open, and with the congestion window that earlier messages of the
    same size would have left. With `restart_after_idle`, that is the initial window, which the run's own traffic must
    open. Under loss, earlier losses also limit how fast it grows. A connection that is opened after a crash is new."""
    give_up_s: Annotated[_Silence | None, Label("Redial timeout"), Varied("Transport"), _CONNECTIONS] = None
    """Time in seconds after the loss of a packet at which a program drops a connection that has not repaired it, with
    the messages in it, and dials again. The timer runs only after a loss, so without one even a value below the round
    trip does nothing. When left out, it is 5 as in etcd, or four round trips of the slowest route if that is longer.
    Among miners, it is at least the block interval. With inf, only the kernel gives up, after about 15 minutes, and a
    connection can stay silent for up to 120 s after its path has returned."""
    lanes: Annotated[
        Literal["one", "by_type"],
        Choice(),
        Label("Connections per pair", values=_LANES),
        Refines("Transport"),
        _CONNECTIONS,
    ] = "one"
    """Connections per pair of replicas. one: all messages from one replica to another share a connection. by_type:
    messages with blocks, messages with transactions, and all others (such as votes) each have their own. So do the
    acknowledgements, requests and fetched copies of batches. When left out, it is by_type for Autobahn."""

    @property
    def rules(self) -> TransportRules | None:
        """The settings of each connection; None without connections. A run lengthens a default redial timeout."""
        if self.kind == "none" or self.kind == "udp":
            return None
        return TransportRules(
            kind=self.kind,
            control=self.control,
            restart_after_idle=self.restart_after_idle,
            initial_window=self.initial_window,
            buffer_bytes=self.buffer_mb * 1e6,
            nagle=self.nagle,
            handshake_trips=self.handshake_trips,
            lanes=self.lanes,
            warm=self.warm,
            give_up_ns=(self.give_up_s or ETCD_GIVE_UP_S) * 1e9,
        )
