"""The replacement of amqtt's private table of subscriptions. Run this before raising the upper bound on amqtt."""

import asyncio

from amqtt.contexts import Action
from amqtt.session import Session

from quorbit.launch.amqtt_broker import AccountPlugin, start_broker


async def test_a_message_reaches_all_subscribers_while_another_client_subscribes(monkeypatch):
    offered, ended = [], asyncio.Event()

    async def subscribe(client, topic_filter):
        session = Session()
        session.client_id = client
        await broker.add_subscription((topic_filter, 0), session)

    async def subscribe_during_delivery(plugin, *, session, topic, action):
        if action != Action.RECEIVE:
            return True
        if topic == "end":
            ended.set()
        else:
            offered.append(session.client_id)
            await subscribe("newcomer", f"other/{len(offered)}")
        return False  # these sessions have no connection to send on

    monkeypatch.setattr(AccountPlugin, "topic_filtering", subscribe_during_delivery)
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
