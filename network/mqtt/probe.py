"""Tests what a broker lets through, by sending messages to oneself.

MQTT 3.1.1 announces neither permissions nor a size limit, and lets a broker drop a message in silence (MQTT-3.3.5-2).
"""

import asyncio
import secrets
import time
from typing import Final, NoReturn

from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import PERMISSIONS, RAISE_LIMIT, BrokerError, MqttLink

_ANSWER_S: Final = 5.0
_CHECK_INTERVAL_S: Final = 1.0
_ATTEMPTS: Final = 3
"""A broker is blamed only for repeated losses, because one may be due to its load or its restart."""


async def passes(address: BrokerAddress, topic: str, size_bytes: int = 0, patience_s: float = _ANSWER_S) -> bool:
    """Return True if the broker passes on a message of that size. A connection of its own takes the risk.

    Raises `BrokerError` if the broker does not answer, or drops even the smallest message on `topic`.
    """
    nonce = secrets.token_bytes(8)  # amqtt also delivers what others have subscribed to, or an earlier probe has sent
    received_bytes: asyncio.Queue[int] = asyncio.Queue()

    def receive(_: str, payload: bytes) -> None:
        if payload.startswith(nonce):
            received_bytes.put_nowait(len(payload))

    link = MqttLink(address, receive, patience_s=patience_s)
    await link.subscribe(topic)

    async def send() -> bool:
        await link.connected.wait()
        began_s = time.monotonic()
        link.publish(topic, nonce.ljust(size_bytes))
        link.publish(topic, nonce)  # it cannot overtake, so the loss of the first needs no timeout
        await link.flushed()
        try:
            async with asyncio.timeout(_ANSWER_S + 2 * (time.monotonic() - began_s)):
                return await received_bytes.get() >= size_bytes
        except TimeoutError:
            await link.subscribe(topic)  # loses the connection if the broker is silent altogether
        raise BrokerError(f"the broker at {address.url} drops the messages on {topic}: {PERMISSIONS}")

    async def notice_loss() -> bool:
        await link.connected.wait()
        await link.lost.wait()
        return False

    tasks = [asyncio.create_task(each) for each in (link.run(), send(), notice_loss())]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return bool(next(task for task in tasks if task in done).result())
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def check_permission(address: BrokerAddress, topic: str, patience_s: float) -> None:
    """Wait up to `patience_s` for the broker, and raise `BrokerError` unless it passes on messages on `topic`."""
    for _ in range(_ATTEMPTS):
        if await passes(address, topic, patience_s=patience_s):
            return
    raise BrokerError(f"the broker at {address.url} closes the connection at each message on {topic}: {PERMISSIONS}")


class SizeCheck:
    """Tests whether the broker passes on messages as large as the largest that `link` has sent."""

    def __init__(self, link: MqttLink) -> None:
        self._link = link
        self._passed_bytes = 0

    async def repeat(self) -> NoReturn:
        while True:
            await asyncio.sleep(_CHECK_INTERVAL_S)
            await self.once()

    async def once(self) -> None:
        """Raise `BrokerError` if the broker drops them."""
        address, (topic, size_bytes) = self._link.address, self._link.largest
        for _ in range(_ATTEMPTS):
            try:
                if size_bytes <= self._passed_bytes or await passes(address, f"{topic}/probe", size_bytes):
                    self._passed_bytes = size_bytes
                    return
            except BrokerError:  # an outage, or permissions that end at the link's own topics
                return
        raise BrokerError(f"the broker at {address.url} drops messages of {size_bytes:,} bytes: {RAISE_LIMIT}")
