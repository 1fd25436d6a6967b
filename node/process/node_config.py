"""The configuration that the launcher sends to one node: the run's settings, and the node's replica and delays."""

import zlib
from copy import replace
from pathlib import Path

import msgspec
import numpy as np

from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import NEVER_NS
from quorbit.network.delay_map import Jitter
from quorbit.network.routes.precomputed_delays import Timetable
from quorbit.node.forecast_table import ForecastTable
from quorbit.node.process.node_clients import ClientConfig
from quorbit.node.process.node_gossip import GossipConfig
from quorbit.node.rpc.settings import RpcSettings
from quorbit.node.run_config import RunConfig

_COMPRESSION_LEVEL = 1


class NodeConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The configuration of one replica's process: the run's settings, all public keys, and its network delays.

    Arrays are stored as the bytes of little-endian int64 or float64 values.
    """

    run: RunConfig
    replica: ReplicaId
    endpoint: str
    members: tuple[bytes, ...]
    """The public keys of all nodes, in replica order."""
    windows_down: tuple[tuple[int, int | None], ...]
    """The (begin, end) times in ns at which the scenario has this node down; an end of None means for ever. A process
    that starts within such a period delays its replica until the period ends."""
    time_scale: float
    """Seconds of wall time for one second of the run."""
    watched: bool
    """True if heartbeats should include block events, for watching the run live."""
    endpoints: tuple[str, ...]
    """Names of all replicas, in the order of the arrays' columns, and then of all clients."""
    times_ns: bytes
    """The time from which each row of the delay arrays applies."""
    delay_ns: bytes
    hops: bytes
    ns_per_byte: bytes
    jitter_draws: bytes
    """The number of exponential random variables in each route's jitter (`Jitter.draws`). This field and
    `jitter_mean_ns` are empty if no delay is random."""
    jitter_mean_ns: bytes
    return_ns: bytes = b""
    """The delays from all endpoints back to this node; empty unless TCP or QUIC is modelled."""
    first_heads: bytes = b""
    """With `first_ns_per_byte`, the first link of each route; empty if `Timetable.first_links` is None."""
    first_ns_per_byte: bytes = b""
    simulates_crashes: bool = False
    """True if the replica restarts within its process, because the launcher will not kill a shared process."""
    wall_clock: bool = False
    """True if the time that the replica really takes counts."""
    external_broker: bool = False
    """True if the user runs the broker, so that its limit on a message's size is unknown."""
    lateness_budget_ns: int = NEVER_NS
    gossip: GossipConfig | None = None
    """None if a broadcast sends a copy directly to each replica."""
    clients: ClientConfig | None = None
    forecast: ForecastTable | None = None
    """None unless the protocol asks for a forecast."""
    rpc: RpcSettings | None = None
    """None unless the chain is served."""
    delays_until_ns: int | None = None
    """The end of the period that the delays cover, after which later configurations must have renewed them; None if
    they cover the whole run."""

    def with_code_in(self, folder: Path | None) -> NodeConfig:
        """Return a copy that loads the user's protocol and application from `folder`, unless that is None."""
        if folder is None:
            return self
        path, application = str(folder.absolute()), self.run.application
        application = application and replace(application, folder=path)
        return replace(self, run=replace(self.run, protocol_folder=path, application=application))

    def timetable(self) -> Timetable:
        """Decode and return the network delays from this node to all others, as they change during the run."""
        count = len(self.delay_ns) // len(self.times_ns)  # clients are endpoints, but receive nothing
        draws = np.frombuffer(self.jitter_draws, dtype="<i8").reshape(-1, count)
        mean_ns = np.frombuffer(self.jitter_mean_ns, dtype="<f8").reshape(-1, count)
        return_ns = np.frombuffer(self.return_ns, dtype="<i8").reshape(-1, len(self.endpoints))
        heads = np.frombuffer(self.first_heads, dtype="<i8").reshape(-1, count)
        first_ns_per_byte = np.frombuffer(self.first_ns_per_byte, dtype="<f8").reshape(-1, count)
        return Timetable(
            self.endpoints,
            np.frombuffer(self.times_ns, dtype="<i8"),
            np.frombuffer(self.delay_ns, dtype="<i8").reshape(-1, count),
            np.frombuffer(self.hops, dtype="<i8").reshape(-1, count),
            np.frombuffer(self.ns_per_byte, dtype="<f8").reshape(-1, count),
            Jitter(draws, mean_ns) if len(draws) else None,
            (self.replica, return_ns) if self.return_ns else None,
            (heads, first_ns_per_byte) if len(heads) else None,
        )

    def boot_ns(self, passed_ns: int) -> int | None:
        """Return the earliest time at which this node may start its replica, given the current run time `passed_ns`.

        A replica cannot start before time 0 or during a scheduled downtime. Returns None if it stays down for the rest
        of the run.
        """
        begin_ns = max(0, passed_ns)
        for down_ns, up_ns in self.windows_down:
            if down_ns <= begin_ns and (up_ns is None or begin_ns < up_ns):
                return up_ns
        return begin_ns

    def windows_after(self, boot_ns: int | None) -> list[tuple[int, int | None]]:
        """Return the (crash, restart) times that this process carries out, if it starts its replica at `boot_ns`.

        A process that will be killed only stops at its first crash: the restart is that of another process.
        """
        later = [] if boot_ns is None else [window for window in self.windows_down if window[0] > boot_ns]
        return later if self.simulates_crashes else [(begin_ns, None) for begin_ns, _ in later[:1]]


def node_config_for(
    replica: ReplicaId,
    run: RunConfig,
    timetable: Timetable,
    members: tuple[bytes, ...],
    windows_down: tuple[tuple[int, int | None], ...],
    time_scale: float,
    *,
    watched: bool = False,
    simulates_crashes: bool = False,
    gossip: GossipConfig | None = None,
    clients: ClientConfig | None = None,
) -> NodeConfig:
    """Build the configuration for the process that runs `replica`.

    `timetable` holds the delays from that replica to all others, and `members` the public keys of all replicas.
    `windows_down` lists the (begin, end) times in ns of the replica's scheduled downtimes.
    """
    jitter, first_links = timetable.jitter, timetable.first_links
    return NodeConfig(
        run=run,
        replica=replica,
        endpoint=timetable.endpoints[replica],
        members=members,
        windows_down=windows_down,
        time_scale=time_scale,
        watched=watched,
        simulates_crashes=simulates_crashes,
        gossip=gossip,
        clients=clients,
        endpoints=timetable.endpoints,
        times_ns=timetable.times_ns.astype("<i8").tobytes(),
        delay_ns=timetable.delay_ns.astype("<i8").tobytes(),
        hops=timetable.hops.astype("<i8").tobytes(),
        ns_per_byte=timetable.ns_per_byte.astype("<f8").tobytes(),
        jitter_draws=b"" if jitter is None else jitter.draws.astype("<i8").tobytes(),
        jitter_mean_ns=b"" if jitter is None else jitter.mean_ns.astype("<f8").tobytes(),
        return_ns=b"" if timetable.returns is None else timetable.returns[1].astype("<i8").tobytes(),
        first_heads=b"" if first_links is None else first_links[0].astype("<i8").tobytes(),
        first_ns_per_byte=b"" if first_links is None else first_links[1].astype("<f8").tobytes(),
    )


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(NodeConfig).decode


def pack(config: NodeConfig) -> bytes:
    return zlib.compress(_encode(config), _COMPRESSION_LEVEL)


def unpack(data: bytes) -> NodeConfig:
    """Decompress and decode a node's configuration.

    The caller must first authenticate the sender of `data`, because a decompression bomb could exhaust memory.
    """
    return _decode(zlib.decompress(data))
