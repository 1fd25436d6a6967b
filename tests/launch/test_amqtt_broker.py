"""The replacements of amqtt's private parts. Run this before raising the upper bound on amqtt."""

import asyncio

from amqtt.contexts import Action
from amqtt.session import Session

from quorbit.launch.amqtt_broker import AccountPlugin, BrokerWithoutDeliveryChecks, start_broker


async def test_a_message_reaches_all_subscribers_while_another_client_subscribes(monkeypatch):
    offered, ended = [], asyncio.Event()

    async def subscribe(client, topic_filter):
        session = Session()
        session.client_id = client
        await broker.add_subscription((topic_filter, 0), session)

    async def subscribe_during_delivery(broker, session, topic, action):
        if action != Action.RECEIVE:
            return True
        if topic == "end":
            ended.set()
        else:
            offered.append(session.client_id)
            await subscribe("newcomer", f"other/{len(offered)}")
        return False  # these sessions have no connection to send on

    monkeypatch.setattr(BrokerWithoutDeliveryChecks, "_topic_filtering", subscribe_during_delivery)
    broker = await start_broker({"bind": "127.0.0.1:0", "users": {}})
    try:
        for client, topic_filter in (("first", "vote"), ("second", "+"), ("last", "end")):
            await subscribe(client, topic_filter)
        for topic in ("vote", "end"):
            await broker.internal_message_broadcast(topic, b"")
        await ended.wait()
        for topic_filter in broker.subscriptions:  # as amqtt does for each client that connects
            await subscribe("newcomer", f"more/{topic_filter}")
    finally:
        await broker.shutdown()
    assert offered == ["first", "second"]


async def test_a_delivery_asks_no_plugin(monkeypatch):
    asked, reached = [], asyncio.Event()

    async def allow(plugin, *, session, topic, action):
        asked.append(action)
        return True

    monkeypatch.setattr(AccountPlugin, "topic_filtering", allow)
    broker = await start_broker({"bind": "127.0.0.1:0", "users": {}})
    monkeypatch.setattr(broker, "_get_handler", lambda session: reached.set())  # the step after the permission
    session = Session()
    session.client_id = "receiver"
    session.transitions.connect()
    try:
        await broker.add_subscription(("vote", 0), session)
        await broker.internal_message_broadcast("vote", b"")
        await asyncio.wait_for(reached.wait(), 60)
    finally:
        await broker.shutdown()
    assert asked == [Action.SUBSCRIBE]
