"""An MQTT connection that reconnects automatically.

It delivers at most once (QoS 0) and records its outages. A caller that needs reliable delivery must keep its messages
until they are acknowledged.
"""

import asyncio
import contextlib
import logging
import math
import secrets
import socket
import time
from collections import deque
from collections.abc import Callable
from typing import Any, NamedTuple, cast

import aiomqtt
from aiomqtt.exceptions import MqttConnectError

from quorbit.network.mqtt.broker_address import BrokerAddress

Receive = Callable[[str, bytes], None]

_FIRST_PAUSE_S = 0.05
_LONGEST_PAUSE_S = 1.0
_KEEPALIVE_S = 20
_DISCONNECT_TIMEOUT_S = 2.0
_SUBSCRIBE_TIMEOUT_S = 3.0
"""Timeout for a subscription to be acknowledged. A lost connection does not end the wait for it."""
_SAFE_BYTES = 1 << 16
"""A size of message that brokers take by default. The smallest such limit that we know of, AWS IoT's, is twice that."""
_SMALL_BYTES = 1 << 12
"""The size above which messages are confirmed after a lost connection, whose cause may be a lower limit."""
_LARGE_ATTEMPTS = 3
_RESET_CHECK_S = 0.5
PERMISSIONS = "let the user read and write quorbit/#"
RAISE_LIMIT = (
    "raise its limit (Mosquitto's max_packet_size and message_size_limit, NATS's max_payload) to 11000000, "
    "or leave out --broker"
)
_REFUSED = {
    **dict.fromkeys((2, 133), f"let it accept any client id, and a keepalive of {_KEEPALIVE_S} s (max_keepalive)"),
    **dict.fromkeys((4, 5, 134, 135), "check the user and the password"),
}
"""The remedy for each CONNACK code that will not pass, as MQTT 3.1.1 (section 3.2.2.3) and MQTT 5 number it."""
_SUBSCRIPTION_REFUSED = 0x80
_SILENT = logging.getLogger("quorbit.mqtt")
_SILENT.addHandler(logging.NullHandler())
_SILENT.propagate = False


class BrokerError(Exception):
    """The broker is unreachable, untrusted or refuses the connection. The message is one sentence for the user."""


def ignore_closed_sockets(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """An event loop's exception handler.

    aiomqtt may watch a socket just after the broker has closed it, and leaves the error of that loss in a future.
    """
    if "add_writer" not in context["message"] and not isinstance(context.get("exception"), aiomqtt.MqttError):
        loop.default_exception_handler(context)


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Return a loop for MQTT clients: that of uvloop if it is installed, which is faster and more punctual."""
    loop: asyncio.AbstractEventLoop
    try:
        import uvloop  # noqa: PLC0415
    except ImportError:
        loop = asyncio.new_event_loop()
    else:
        loop = uvloop.new_event_loop()
    loop.set_exception_handler(ignore_closed_sockets)
    return loop


async def _read_after_reset(client: aiomqtt.Client) -> None:
    """Keep checking whether the broker has reset the connection, and then read to its end, which reports the loss."""
    # At a reset, uvloop reads one more packet and stops watching the socket. If others were unread, only the keepalive
    # would notice the loss.
    paho = client._client
    while True:
        await asyncio.sleep(_RESET_CHECK_S)
        try:
            if isinstance(connection := paho.socket(), socket.socket):
                connection.getpeername()
        except OSError:
            while paho.loop_read() == 0:
                await asyncio.sleep(0)


class _Outgoing(NamedTuple):
    topic: str
    payload: bytes
    retain: bool


class _Handover(asyncio.Queue[aiomqtt.Message]):
    """A stand-in for aiomqtt's queue of incoming messages, which passes each message straight to a callback."""

    # Reading messages from a queue would cost a task and several turns of the event loop per message. The socket is not
    # read while a message is handled, which applies backpressure to the sender.

    def __init__(self, receive: Receive) -> None:
        super().__init__()
        self.failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Fails with the first exception of `receive`, which aiomqtt would take for a lost connection."""
        self._receive = receive

    def put_nowait(self, item: aiomqtt.Message) -> None:
        try:
            self._receive(item.topic.value, item.payload)
        except Exception as error:
            if not self.failure.done():
                self.failure.set_exception(error)


class MqttLink:
    """An MQTT client. `publish` may be called at any time; incoming messages go to `receive(topic, payload)`."""

    def __init__(
        self,
        address: BrokerAddress,
        receive: Receive,
        *,
        will: Callable[[], tuple[str, bytes]] | None = None,
        patience_s: float = 30.0,
    ) -> None:
        """Create an MQTT client without connecting it. Call `run` to connect.

        - `will` returns the (topic, payload) of the MQTT last will. It is called anew for each connection.
        - `patience_s` is how long the broker may be unreachable before `run` raises `BrokerError`.
        """
        # `run` also raises `BrokerError` if the broker refuses the client.
        self.outages: list[tuple[int, int]] = []
        """The (begin, end) of each period without a connection, as Unix times in ns."""
        self.trouble = ""
        """The reason why the last attempt to connect failed, or the last connection was lost."""
        self.connected = asyncio.Event()
        self.lost = asyncio.Event()
        """Set while there is no connection, and never together with `connected`."""
        self.on_connect: Callable[[], None] = lambda: None
        """Called after each connection or reconnection, once all subscriptions are active."""
        self.largest = "", 0
        """The topic and the size of the largest message so far, unless all were small."""
        self.address = address
        self._receive = receive
        self._will = will
        self._timeout_s = patience_s
        self._topics: list[str] = []
        self._queue: deque[_Outgoing] = deque()
        self._work = asyncio.Event()
        self._idle = asyncio.Event()
        self._unanswered = asyncio.Event()
        self._client: aiomqtt.Client | None = None
        self._accepted_bytes = _SAFE_BYTES
        """The largest message that the broker has taken."""
        self._large_attempts = 0

    async def subscribe(self, *topics: str) -> None:
        """Subscribe to `topics`. The subscriptions are renewed after every reconnection.

        If the client is not connected, they take effect when it connects. Subscribing to a topic again makes the broker
        resend its retained messages.
        """
        self._topics += (topic for topic in topics if topic not in self._topics)
        client = self._client
        if client is not None:
            try:
                await self._subscribe(client, topics)
            except aiomqtt.MqttError:
                # Force a reconnection, unless one has already happened. It subscribes to all topics.
                if self._client is client:
                    self._unanswered.set()
                    await self.lost.wait()
                await self.connected.wait()

    def publish(self, topic: str, payload: bytes, *, retain: bool = False) -> None:
        """Queue a message for publishing. Messages are sent in order, and wait while there is no connection."""
        self._queue.append(_Outgoing(topic, payload, retain))
        if len(payload) > max(_SMALL_BYTES, self.largest[1]):
            self.largest = topic, len(payload)
        self._idle.clear()
        self._work.set()

    async def flushed(self) -> None:
        """Wait until all queued messages have been sent."""
        if self._queue:
            await self._idle.wait()

    async def run(self) -> None:
        """Connect, and reconnect with exponential backoff after each loss, until cancelled."""
        lost_at_ns, failed_since, pause_s = 0, time.monotonic(), _FIRST_PAUSE_S
        while True:
            incoming = _Handover(self._receive)
            try:
                async with self._new_client(incoming) as client:
                    client.timeout = _DISCONNECT_TIMEOUT_S  # every other request names its own
                    await self._subscribe(client, self._topics)
                    if lost_at_ns:
                        self.outages.append((lost_at_ns, time.time_ns()))
                    self._client, pause_s = client, _FIRST_PAUSE_S
                    self.lost.clear()
                    self.connected.set()
                    self.on_connect()
                    await self._serve(client, incoming)
            except aiomqtt.MqttError as error:
                if (task := asyncio.current_task()) is not None and task.cancelling():
                    raise asyncio.CancelledError from None  # a failed disconnect has replaced the cancellation
                if self.connected.is_set():
                    lost_at_ns, failed_since = time.time_ns(), time.monotonic()
                    self._accepted_bytes = self._accepted_bytes if self._large_attempts else _SMALL_BYTES
                self._client = None
                self.connected.clear()
                self.lost.set()
                self._raise_if_fatal(error, failed_since)
                await asyncio.sleep(pause_s)
                pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)

    def _new_client(self, incoming: _Handover) -> aiomqtt.Client:
        address = self.address
        return aiomqtt.Client(
            address.host,
            address.port,
            identifier=f"quorbit{secrets.token_hex(8)}",  # without one, paho hides a refusal of id or keepalive
            username=address.user,
            password=address.password,
            tls_context=address.tls_context(),
            will=aiomqtt.Will(*self._will()) if self._will else None,
            keepalive=_KEEPALIVE_S,
            logger=_SILENT,
            queue_type=cast("type[asyncio.Queue[aiomqtt.Message]]", lambda maxsize: incoming),
            # Without it the kernel holds small messages back: 28 ms for a round trip at QoS 1.
            socket_options=((socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),),
        )

    def _raise_if_fatal(self, error: aiomqtt.MqttError, failed_since: float) -> None:
        self.trouble = str(error)
        reason = getattr(error, "rc", None)
        code = getattr(reason, "value", reason)
        if isinstance(error, MqttConnectError) and code in _REFUSED:
            refusal = f"the broker at {self.address.url} refused the connection: {error}"
            raise BrokerError(f"{refusal}; {_REFUSED[code]}") from error
        if "CERTIFICATE_VERIFY_FAILED" in self.trouble:
            raise BrokerError(f"the broker at {self.address.url} has an untrusted certificate: {error}") from error
        if time.monotonic() - failed_since > self._timeout_s:
            raise BrokerError(
                f"the broker at {self.address.url} has not answered for {self._timeout_s:g} s: {error}"
            ) from error

    async def _subscribe(self, client: aiomqtt.Client, topics: list[str] | tuple[str, ...]) -> None:
        if topics:
            codes = await client.subscribe([(topic, 0) for topic in topics], timeout=_SUBSCRIBE_TIMEOUT_S)
            for topic, code in zip(topics, codes, strict=False):
                if getattr(code, "value", code) == _SUBSCRIPTION_REFUSED:
                    raise BrokerError(f"the broker at {self.address.url} refuses the topic {topic}: {PERMISSIONS}")

    async def _serve(self, client: aiomqtt.Client, incoming: _Handover) -> None:
        """Read and write until the connection is lost, then raise the error of the first task that failed."""
        self._unanswered.clear()
        each = (self._notice_loss(client), self._write(client), self._notice_silence(), _read_after_reset(client))
        tasks = [asyncio.create_task(one) for one in each]
        try:
            done, _ = await asyncio.wait([*tasks, incoming.failure], return_when=asyncio.FIRST_COMPLETED)
            for finished in done:
                finished.result()
        finally:
            for task in tasks:
                task.cancel()
                with contextlib.suppress(asyncio.CancelledError, aiomqtt.MqttError):
                    await task

    async def _notice_silence(self) -> None:
        await self._unanswered.wait()
        raise aiomqtt.MqttError("a subscription was not answered")

    async def _notice_loss(self, client: aiomqtt.Client) -> None:
        # No message ever waits in the queue, so this only raises the error of a lost connection.
        await anext(client.messages)

    async def _write(self, client: aiomqtt.Client) -> None:
        queue = self._queue
        while True:
            while queue:
                message = queue[0]
                if len(message.payload) > self._accepted_bytes:
                    await self._write_large(client, message)
                    queue.popleft()
                    continue
                # A timeout would cost a task per message. The keepalive detects a broker that has stopped reading.
                await client.publish(message.topic, message.payload, retain=message.retain, timeout=math.inf)
                queue.popleft()
            self._idle.set()
            self._work.clear()
            await self._work.wait()

    async def _write_large(self, client: aiomqtt.Client, message: _Outgoing) -> None:
        """Publish the largest message so far. Raises `BrokerError` if the broker keeps disconnecting because of it."""
        size_bytes = len(message.payload)
        if self._large_attempts == _LARGE_ATTEMPTS:
            raise BrokerError(
                f"the broker at {self.address.url} closed the connection {_LARGE_ATTEMPTS} times at a message of "
                f"{size_bytes:,} bytes: {RAISE_LIMIT}"
            )
        self._large_attempts += 1
        await client.publish(message.topic, message.payload, retain=message.retain, timeout=math.inf)
        # MQTT 3.1.1 neither announces a limit nor confirms at QoS 0. An answer to a later request shows acceptance.
        await client.unsubscribe(f"{message.topic}/unused", timeout=math.inf)
        self._accepted_bytes, self._large_attempts = size_bytes, 0
