"""The configuration that the launcher sends to one node: the run's settings, and the node's replica and delays."""

from __future__ import annotations

import zlib

import msgspec
import numpy as np

from quorbit.consensus.types import ReplicaId
from quorbit.network.delay_map import Jitter
from quorbit.network.routes.timetable import Timetable
from quorbit.node.run_config import RunConfig

_COMPRESSION_LEVEL = 6


class NodeConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that one node must know. Arrays travel as the bytes of little-endian int64 or float64."""

    run: RunConfig
    replica: ReplicaId
    endpoint: str
    members: tuple[bytes, ...]
    """The public keys of all nodes, in replica order."""
    windows_down: tuple[tuple[int, int | None], ...]
    """Periods, in ns, in which the scenario has this node down; a process that starts meanwhile waits for the end."""
    time_scale: float
    """Seconds of wall time for one second of the run."""
    watched: bool
    """True if heartbeats should include block events, for watching the run live."""
    endpoints: tuple[str, ...]
    """Names of all endpoints, in the order of the arrays' columns."""
    times_ns: bytes
    """The time from which each row of the delay arrays applies."""
    delay_ns: bytes
    hops: bytes
    ns_per_byte: bytes
    jitter_draws: bytes
    """The `draws` array of the timetable's `Jitter`. It and `jitter_mean_ns` are empty if no delay is random."""
    jitter_mean_ns: bytes
    return_ns: bytes = b""
    """The delays back to this node; empty without a transport."""

    def timetable(self) -> Timetable:
        """Decode the timetable of delays from this node to all others, for the whole run."""
        count = len(self.endpoints)
        draws = np.frombuffer(self.jitter_draws, dtype="<i8").reshape(-1, count)
        mean_ns = np.frombuffer(self.jitter_mean_ns, dtype="<f8").reshape(-1, count)
        return Timetable(
            self.endpoints,
            np.frombuffer(self.times_ns, dtype="<i8"),
            np.frombuffer(self.delay_ns, dtype="<i8").reshape(-1, count),
            np.frombuffer(self.hops, dtype="<i8").reshape(-1, count),
            np.frombuffer(self.ns_per_byte, dtype="<f8").reshape(-1, count),
            Jitter(draws, mean_ns) if len(draws) else None,
            (self.replica, np.frombuffer(self.return_ns, dtype="<i8").reshape(-1, count)) if self.return_ns else None,
        )

    def boot_ns(self, passed_ns: int) -> int | None:
        """Return when a process that is ready at `passed_ns` should start its replica; None if the replica
        stays down."""
        begin_ns = max(0, passed_ns)
        for down_ns, up_ns in self.windows_down:
            if down_ns <= begin_ns and (up_ns is None or begin_ns < up_ns):
                return up_ns
        return begin_ns


def node_config_for(
    replica: ReplicaId,
    run: RunConfig,
    timetable: Timetable,
    members: tuple[bytes, ...],
    windows_down: tuple[tuple[int, int | None], ...],
    time_scale: float,
    *,
    watched: bool = False,
) -> NodeConfig:
    """Build the configuration of one replica's node. `timetable` holds its delays to all other nodes."""
    jitter = timetable.jitter
    return NodeConfig(
        run=run,
        replica=replica,
        endpoint=timetable.endpoints[replica],
        members=members,
        windows_down=windows_down,
        time_scale=time_scale,
        watched=watched,
        endpoints=timetable.endpoints,
        times_ns=timetable.times_ns.astype("<i8").tobytes(),
        delay_ns=timetable.delay_ns.astype("<i8").tobytes(),
        hops=timetable.hops.astype("<i8").tobytes(),
        ns_per_byte=timetable.ns_per_byte.astype("<f8").tobytes(),
        jitter_draws=b"" if jitter is None else jitter.draws.astype("<i8").tobytes(),
        jitter_mean_ns=b"" if jitter is None else jitter.mean_ns.astype("<f8").tobytes(),
        return_ns=b"" if timetable.returns is None else timetable.returns[1].astype("<i8").tobytes(),
    )


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(NodeConfig).decode


def pack(config: NodeConfig) -> bytes:
    """Encode and compress a configuration."""
    return zlib.compress(_encode(config), _COMPRESSION_LEVEL)


def unpack(data: bytes) -> NodeConfig:
    """Decompress and decode a configuration. Authenticate its sender first: a decompression bomb could
    exhaust memory."""
    return _decode(zlib.decompress(data))
