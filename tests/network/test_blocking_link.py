"""The blocking MQTT client: its packets, and its work with each installed broker."""

from contextlib import closing
from dataclasses import replace

import pytest

from quorbit.launch.access import open_broker
from quorbit.launch.brokers import BROKERS
from quorbit.launch.cleanup import CleanupProcess
from quorbit.network.mqtt.blocking import BlockingLink, encode_packet, pop_packet
from quorbit.network.mqtt.connection import BrokerError
from quorbit.node.process import topics


@pytest.mark.parametrize(("size", "digits"), [(0, "00"), (127, "7f"), (128, "8001"), (16_384, "808001")])
def test_a_packet_is_read_once_it_is_complete(size, digits):
    packet = encode_packet(0x31, bytes(size))
    assert packet == b"\x31" + bytes.fromhex(digits) + bytes(size)
    assert all(pop_packet(bytearray(packet[:end])) is None for end in (0, 1, len(digits) // 2, -1))
    buffer = bytearray(packet + b"next")
    assert pop_packet(buffer) == (0x30, bytes(size))
    assert buffer == b"next"


@pytest.mark.validate
@pytest.mark.parametrize("broker", BROKERS, ids=lambda broker: broker.name)
def test_large_messages_arrive_in_order_and_a_wrong_password_is_named(broker, tmp_path):
    if not broker.available():
        pytest.skip(broker.hint)
    topic = topics.run_status("run")
    sent, received = [(topic, bytes([number]) * 500_000) for number in range(24)], []
    with CleanupProcess.start(tmp_path / "broker") as cleanup:
        address = open_broker(broker, "run", [], cleanup).launcher
        with closing(BlockingLink(address, [topic])) as link:
            link.connect()
            for message in sent:
                link.publish(*message)
            while len(received) < len(sent):
                received += filter(None, [link.receive()])
        stranger = BlockingLink(replace(address, password="wrong"), [topic])
        with closing(stranger), pytest.raises(BrokerError, match="refused the connection"):
            stranger.connect()
    assert received == sent
