"""A node's configuration arrives as it was sent, and says when the node starts."""

import zlib
from copy import replace
from typing import Any

import msgspec
import numpy as np
import pytest

from quorbit.network.delay_map import MatrixDelays, Outage
from quorbit.network.delivery.channel_stack import ChannelConfig
from quorbit.network.delivery.delay_models import Draws
from quorbit.network.delivery.faults import FaultSpec, Strike
from quorbit.network.routes.precomputed_delays import Timetable
from quorbit.node.cpu import Cpu
from quorbit.node.process.node_config import NodeConfig, node_config_for, pack, unpack
from quorbit.node.run_config import RunConfig
from quorbit.protocol import Committee, ReplicaId

N = 4
S = 1_000_000_000
RUN_CONFIG = RunConfig(
    protocol="hotstuff",
    parameters={"block_interval_ms": 20, "propose_empty": True, "share": 0.5, "names": ["a"]},
    committee=Committee.of(N, weights=(1.0, 2.5, 1e-300, 3.0)),
    delta_ns=20_000_000,
    timeout_ns=None,
    seed=2**63,
    duration_ns=10**18,
    transactions_per_s=7.25,
    transaction_bytes=200,
    block_max_bytes=1_000_000,
    signatures="ed25519",
    cpu=Cpu(sign_ns=20_000, verify_ns=50_000, verification="batch", batch_ns=25_000, hash_ps_per_byte=1_300),
    conditions=ChannelConfig(
        draws=Draws("normal", (2.0, 0.5)),
        transmission=False,
        loss=0.1,
        faults=(
            FaultSpec(3, "slow", (Strike(0, None, (0, 2), ((1, 3),)),), {"delay_ms": 5e-6}),
            FaultSpec(4, "loss", (Strike(1, 2, (1,)), Strike(5, 6, (0,))), {"rate": 0.5}),
        ),
    ),
)


def timetable(source: int) -> Timetable:
    rng = np.random.default_rng(1)
    plan = MatrixDelays(
        [f"lab/{i}" for i in range(N)],
        rng.integers(0, 2**62, (N, N)),
        ns_per_byte=rng.random((N, N)),
        jitter_ns=rng.random((N, N)),
        outages=[Outage(5, 2**61, endpoints=frozenset({"lab/1"})), Outage(7, None, endpoints=frozenset({"lab/3"}))],
    )
    return Timetable.of(plan, source, 2**62)


def config(source: int = 2, **changes: Any) -> NodeConfig:
    members = tuple(bytes([i]) * 32 for i in range(N))
    made = node_config_for(
        ReplicaId(source), RUN_CONFIG, timetable(source), members, ((1 * S, 2 * S), (5 * S, None)), 2.5
    )
    return replace(made, **changes)


def test_a_configuration_arrives_as_it_was_written() -> None:
    written = config()
    arrived = unpack(pack(written))
    assert arrived == written
    assert arrived.run == RUN_CONFIG
    assert (arrived.replica, arrived.endpoint, arrived.time_scale) == (2, "lab/2", 2.5)
    assert arrived.members == tuple(bytes([i]) * 32 for i in range(N))
    assert arrived.windows_down == ((1 * S, 2 * S), (5 * S, None))


@pytest.mark.parametrize("source", range(N))
def test_its_timetable_is_the_one_it_was_written_from(source: int) -> None:
    written, arrived = timetable(source), unpack(pack(config(source))).timetable()
    assert arrived.endpoints == written.endpoints
    for name in ("times_ns", "delay_ns", "hops", "ns_per_byte"):
        there, here = getattr(written, name), getattr(arrived, name)
        assert (here.dtype, here.shape) == (there.dtype, there.shape), name
        assert np.array_equal(here, there), name
    for now_ns in (0, 4, 5, 6, 7, 2**61 - 1, 2**61, 2**62):
        assert arrived.at(now_ns).delay_ns[source].tolist() == written.at(now_ns).delay_ns[source].tolist()
        here, there = arrived.at(now_ns).jitter, written.at(now_ns).jitter
        assert here is not None
        assert there is not None
        assert here.draws[source].tolist() == there.draws[source].tolist()
        assert here.mean_ns[source].tolist() == there.mean_ns[source].tolist()


def test_arrays_travel_in_one_byte_order_whatever_the_machine_has() -> None:
    swapped = timetable(1)
    for name in ("times_ns", "delay_ns", "hops", "ns_per_byte"):
        array = getattr(swapped, name)
        object.__setattr__(swapped, name, array.astype(array.dtype.newbyteorder(">")))
    members = tuple(bytes([i]) * 32 for i in range(N))
    assert node_config_for(ReplicaId(1), RUN_CONFIG, swapped, members, (), 1.0) == config(
        1, windows_down=(), time_scale=1.0
    )


@pytest.mark.parametrize(
    ("windows", "passed_ns", "boot_ns"),
    [
        # Whoever is there before the start begins at the start.
        ((), -5, 0),
        ((), 0, 0),
        ((), 7, 7),
        (((0, 9),), -5, 9),
        (((0, None),), -5, None),
        (((3, 9),), -5, 0),
        # A window holds its beginning and not its end.
        (((3, 9),), 2, 2),
        (((3, 9),), 3, 9),
        (((3, 9),), 8, 9),
        (((3, 9),), 9, 9),
        (((3, 9),), 10, 10),
        (((3, None),), 2, 2),
        (((3, None),), 3, None),
        (((3, None),), 10**18, None),
        (((1, 2), (4, 6), (8, None)), 3, 3),
        (((1, 2), (4, 6), (8, None)), 5, 6),
        (((1, 2), (4, 6), (8, None)), 7, 7),
        (((1, 2), (4, 6), (8, None)), 8, None),
    ],
)
def test_a_node_starts_when_it_is_ready_and_its_window_down_is_over(
    windows: tuple[tuple[int, int | None], ...], passed_ns: int, boot_ns: int | None
) -> None:
    assert unpack(pack(config(windows_down=windows))).boot_ns(passed_ns) == boot_ns


def test_other_bytes_are_no_configuration() -> None:
    with pytest.raises(zlib.error):
        unpack(b"nonsense")
    with pytest.raises(msgspec.ValidationError):
        unpack(zlib.compress(msgspec.msgpack.encode({"replica": 1})))
