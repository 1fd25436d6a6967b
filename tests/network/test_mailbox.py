"""The MQTT link for callers without an event loop, with each installed broker."""

import math
from contextlib import closing
from dataclasses import replace

import pytest

from quorbit.launch.access import open_broker
from quorbit.launch.brokers import BROKERS
from quorbit.launch.cleanup import CleanupProcess
from quorbit.network.mqtt.connection import BrokerError
from quorbit.network.mqtt.mailbox import Mailbox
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
