"""Brokers that are open to everybody: others may replace what the launcher retains, and the run begins all the same."""

import asyncio
import shutil
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import aiomqtt
import pytest

from quorbit.launch.brokers import LOOPBACK
from quorbit.network.mqtt.broker_address import BrokerAddress
from tests.realtime.nodes import run_on_nodes, until

pytestmark = pytest.mark.realtime

GARBAGE = b"mine now"
LABORATORY = {
    "duration_s": 1.0,
    "consensus": {"protocol": "pbft"},
    "committee": [{"on": "laboratory", "count": 2}],
    "network": {"model": "fixed", "delay_ms": 50},
    "mqtt": {"time_scale": 2},
}


def listens(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex((LOOPBACK, port)) == 0


@pytest.fixture
def open_port(tmp_path: Path) -> Iterator[int]:
    """The port of a broker that lets everybody do everything."""
    program = shutil.which("mosquitto", path="/usr/sbin:/usr/local/sbin:/usr/bin:/opt/homebrew/sbin")
    if program is None:
        pytest.skip("mosquitto is not installed")
    with socket.create_server((LOOPBACK, 0)) as free:
        port: int = free.getsockname()[1]
    (tmp_path / "open.conf").write_text(f"listener {port} {LOOPBACK}\nallow_anonymous true\n")
    broker = subprocess.Popen([program, "-c", str(tmp_path / "open.conf")], stderr=subprocess.DEVNULL)
    try:
        until(lambda: listens(port), "a broker that listens")
        yield port
    finally:
        broker.kill()
        broker.wait()


def test_a_foreign_retained_message_keeps_no_run_from_starting(open_port: int) -> None:
    replaced: set[str] = set()

    async def vandalise(ready: threading.Event) -> None:
        with suppress(aiomqtt.MqttError):  # the broker's end is its own
            await replace_all(ready)

    async def replace_all(ready: threading.Event) -> None:
        async with aiomqtt.Client(LOOPBACK, open_port) as client:
            await client.subscribe("quorbit/+/config/+")
            ready.set()
            async for message in client.messages:
                if message.payload not in (GARBAGE, b""):
                    replaced.add(message.topic.value)
                    await client.publish(message.topic.value, GARBAGE, retain=True)

    ready = threading.Event()
    threading.Thread(target=lambda: asyncio.run(vandalise(ready)), daemon=True).start()
    assert ready.wait(60)
    result = run_on_nodes(LABORATORY, broker=BrokerAddress.parse(f"mqtt://{LOOPBACK}:{open_port}"))
    assert {topic.rpartition("/")[2] for topic in replaced} == {"0", "1", "probe"}
    assert result.ok, result.safety.violations
    assert result.to_dict()["engine"]["frames_refused"]
