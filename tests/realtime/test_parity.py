"""Parity: real processes over each broker tell the same story as virtual time, for each family of protocols."""

from functools import cache
from typing import Any

import pytest

from quorbit.result.model import Result
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario
from tests.realtime.nodes import needs_broker, run_on_nodes, starlink

pytestmark = [pytest.mark.validate, pytest.mark.realtime]

DELAYS = {"hotstuff": 7, "pbft": 3, "orbitbft": 7}
"""Message delays from a proposal to its commit: over how many hops lateness may add up."""
OWN_MS = 2.0
SAME_BLOCKS = 0.95


def tables(protocol: str, n: int, broker: str) -> dict[str, Any]:
    """Six emulated seconds; what one broker cannot carry in real time passes more slowly there."""
    consensus: dict[str, Any] = {}
    mqtt: dict[str, Any] = {"broker": broker}
    duration_s = 6.0
    if protocol == "longest_chain":
        consensus = {"parameters": {"block_interval_s": 0.2, "confirmations": 3}}
    if protocol == "pbft":
        consensus = {"parameters": {"block_interval_ms": 500}}
        if broker == "amqtt" and n > 7:
            mqtt["time_scale"], duration_s = 4.0, 3.0
    if protocol == "orbitbft":
        consensus = {"parameters": {"block_interval_ms": 500, "plane_size": 4}}
    return starlink(protocol, n, duration_s, consensus=consensus, mqtt=mqtt)


@cache
def virtual(protocol: str, n: int, broker: str) -> Result:
    return simulate(make_scenario(tables(protocol, n, broker)))


def blocks(result: Result) -> set[tuple[str, int]]:
    """Every block with its owner."""
    return set(zip(result.blocks["block"].to_pylist(), result.blocks["proposer"].to_pylist(), strict=True))


BROKERS, PROTOCOLS, SIZES = ("mosquitto", "nats", "amqtt"), ("hotstuff", "pbft", "longest_chain"), (7, 16)
PAIRWISE = [
    (protocol, SIZES[(row + column) % 2], broker)
    for row, broker in enumerate(BROKERS)
    for column, protocol in enumerate(PROTOCOLS)
]
"""Each protocol with each broker, and either with both sizes: all of them together would take six minutes."""
IN_GROUPS = ("orbitbft", 16, "mosquitto")


@pytest.mark.parametrize(("protocol", "n", "broker"), [*PAIRWISE, IN_GROUPS])
def test_real_nodes_and_virtual_time_agree(protocol: str, n: int, broker: str) -> None:
    needs_broker(broker)
    real, ideal = run_on_nodes(tables(protocol, n, broker)), virtual(protocol, n, broker)
    engine = real.to_dict()["engine"]
    assert real.ok, real.to_dict()["safety"]
    assert (engine["bus"], engine["broker"], engine["node_deaths"]) == ("mqtt", broker, 0)
    assert engine["frames_refused"] == {}
    ours, theirs = real.to_dict()["consensus"], ideal.to_dict()["consensus"]
    assert ours["committed_blocks"] > 3
    if protocol == "longest_chain":
        assert len(blocks(real) & blocks(ideal)) >= SAME_BLOCKS * len(blocks(real) | blocks(ideal))
        return
    allowed_ms = DELAYS[protocol] * engine["lateness_ms"]["p50"] + OWN_MS
    assert abs(ours["finality_ms"]["p50"] - theirs["finality_ms"]["p50"]) < allowed_ms


@pytest.mark.parametrize(
    ("protocol", "parameters"),
    [("longest_chain", {"block_interval_s": 0.4}), ("gasper", {"slot_ms": 500, "slots_per_epoch": 4})],
)
def test_real_nodes_execute_blocks_on_arrival(protocol: str, parameters: dict[str, float]) -> None:
    needs_broker("mosquitto")
    given = {
        "duration_s": 11,
        "consensus": {"protocol": protocol, "delta_ms": 100, "parameters": parameters},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 50},
        "workload": {"block_bytes": 1000, "transaction_bytes": 100},
        "compute": {"execute_us": 8000, "execute": "on_arrival"},
        "mqtt": {"broker": "mosquitto"},
    }
    real, ideal = run_on_nodes(given), simulate(make_scenario(given))
    assert real.ok
    assert real.propagation.t90_ms.p50 == pytest.approx(50 + 80, abs=10)
    assert real.compute.work_ms.execute == pytest.approx(ideal.compute.work_ms.execute, rel=0.1)
