"""The MQTT link for callers without an event loop, with each installed broker."""

import asyncio
import math
from contextlib import closing
from copy import replace

import pytest

from quorbit.launch.access import open_broker
from quorbit.launch.brokers import BROKERS, Amqtt
from quorbit.launch.cleanup import CleanupProcess
from quorbit.network.mqtt.connection import BrokerError, MqttLink
from quorbit.network.mqtt.mailbox import Mailbox
from quorbit.network.mqtt.probe import passes
from quorbit.node.process import topics


def wait_until(mailbox, done):
    while not mailbox.wait(done):
        pass


@pytest.mark.validate
@pytest.mark.parametrize("broker", BROKERS, ids=lambda broker: broker.name)
def test_large_messages_arrive_in_order_and_a_wrong_password_is_named(broker, tmp_path):
    if not broker.available():
        pytest.skip(broker.hint)
    topic = topics.run_status("run")
    sent, received = [(topic, bytes([number]) * 500_000) for number in range(24)], []
    with CleanupProcess.start(tmp_path / "broker") as cleanup:
        address = open_broker(broker, "run", [], cleanup).launcher
        with closing(Mailbox(address, [topic], lambda *message: received.append(message), math.inf)) as mailbox:
            for message in sent:
                mailbox.link.publish(*message)
            wait_until(mailbox, lambda: len(received) == len(sent))
        stranger = Mailbox(replace(address, password="wrong"), [topic], print, 20)
        with closing(stranger), pytest.raises(BrokerError, match=r"refused the connection: .*check the user"):
            wait_until(stranger, lambda: False)
    assert received == sent


@pytest.mark.validate
async def test_a_probe_ignores_what_else_amqtt_delivers(tmp_path):
    with CleanupProcess.start(tmp_path / "broker") as cleanup:
        address = open_broker(Amqtt(), "run", [], cleanup).launcher
        retained = asyncio.Event()
        other = MqttLink(address, lambda *_: retained.set())
        await other.subscribe(topics.node_config("run", 0))
        other.publish(topics.node_config("run", 0), b"small", retain=True)
        running = asyncio.create_task(other.run())
        await retained.wait()
        assert [await passes(address, topics.probe_at_launcher("run"), 9000) for _ in range(20)] == [True] * 20
        running.cancel()
        await asyncio.wait([running])


@pytest.mark.validate
async def test_amqtt_keeps_new_clients_while_others_subscribe(tmp_path):
    """Each retained message prolongs amqtt's loop over the subscriptions, which each further client then changes."""

    async def join(number):
        await asyncio.sleep(0.002 * number)
        link = MqttLink(address, lambda *_: None, patience_s=math.inf)
        running = asyncio.create_task(link.run())
        await link.connected.wait()
        link.publish(topics.node_config("run", number), b"retained", retain=True)
        await link.subscribe(topics.node_config("run", number))
        running.cancel()
        await asyncio.wait([running])

    with CleanupProcess.start(tmp_path / "broker") as cleanup:
        address = open_broker(Amqtt(), "run", [], cleanup).launcher
        await join(0)
        await asyncio.gather(*map(join, range(1, 30)))
        assert "changed size" not in cleanup.log.read_text()
