"""A blocking MQTT connection, for a caller that must wait for an answer in the middle of a function.

Unlike `MqttLink`, it needs no event loop and never reconnects.
"""

from __future__ import annotations

import selectors
import socket
import ssl
import time
from collections import deque
from collections.abc import Sequence
from typing import Final

from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion
from paho.mqtt.reasoncodes import ReasonCode

from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import BrokerError

TICK_S: Final = 0.1
"""The longest single wait. Timeouts count ticks, so that a suspension of this process counts as only one."""
_KEEPALIVE_S: Final = 1200
"""Long, because no ping is sent while the caller computes."""
_CONNECT_TIMEOUT_S: Final = 30
_SUBSCRIBE_TIMEOUT_S: Final = 3


class BlockingLink:
    """An MQTT client at QoS 0. Its methods raise `BrokerError` once the connection is lost."""

    def __init__(self, address: BrokerAddress, topics: Sequence[str]) -> None:
        self._address = address
        self._topics = [(topic, 0) for topic in topics]
        self._inbox: deque[tuple[str, bytes]] = deque()
        self._connack: ReasonCode | None = None
        self._subscribed = False
        self._selector = selectors.PollSelector()
        self._client = client = Client(CallbackAPIVersion.VERSION2, reconnect_on_failure=False)
        client.username_pw_set(address.user, address.password)
        if (context := address.tls_context()) is not None:
            client.tls_set_context(context)
        client.on_message = lambda _, __, message: self._inbox.append((message.topic, message.payload))
        client.on_connect = self._on_connect
        client.on_subscribe = self._on_subscribe

    def connect(self) -> None:
        """Connect and subscribe, waiting for a broker that is still starting."""
        self._socket = self._open_socket()
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._selector.register(self._socket, selectors.EVENT_READ)
        if not any(self.broker_answers() for _ in range(_CONNECT_TIMEOUT_S // _SUBSCRIBE_TIMEOUT_S)):
            raise self._error(f"has not answered for {_CONNECT_TIMEOUT_S} s")

    def broker_answers(self) -> bool:
        """Subscribe again, and return True if the broker confirms that within a few seconds."""
        self._subscribed = False
        self._client.subscribe(self._topics)
        for _ in range(round(_SUBSCRIBE_TIMEOUT_S / TICK_S)):
            self._transfer()
            if self._subscribed:
                break
        return self._subscribed

    def publish(self, topic: str, payload: bytes) -> None:
        """Send a message. What does not fit into the socket's buffer is sent during `receive`."""
        self._check(self._client.publish(topic, payload).rc)

    def receive(self) -> tuple[str, bytes] | None:
        """Return the next (topic, payload), or None after a silence of `TICK_S`."""
        while not self._inbox:
            if not self._transfer():
                return None
        return self._inbox.popleft()

    def close(self) -> None:
        self._client.disconnect()
        if (unflushed := self._client.socket()) is not None:
            unflushed.close()

    def _open_socket(self) -> socket.socket:
        deadline_s = time.monotonic() + _CONNECT_TIMEOUT_S
        while True:
            try:
                self._client.connect(self._address.host, self._address.port, _KEEPALIVE_S)
            except ssl.SSLCertVerificationError as error:
                raise self._error(f"has an untrusted certificate: {error}") from None
            except OSError as error:
                if time.monotonic() > deadline_s:
                    raise self._error(f"has not answered for {_CONNECT_TIMEOUT_S} s: {error}") from None
                time.sleep(TICK_S / 5)
                continue
            if not isinstance(opened := self._client.socket(), socket.socket):
                raise self._error("closed the connection")
            return opened

    def _transfer(self) -> bool:
        """Read and write what the socket allows. Return False if it allowed nothing for one tick."""
        client, connection = self._client, self._socket
        writing = client.want_write()
        self._selector.modify(connection, selectors.EVENT_READ | (selectors.EVENT_WRITE if writing else 0))
        decrypted = isinstance(connection, ssl.SSLSocket) and connection.pending()
        if not decrypted and not self._selector.select(TICK_S):
            self._check(client.loop_misc())
            return False
        if writing:
            self._check(client.loop_write())
        self._check(client.loop_read())
        return True

    def _on_connect(self, client: Client, data: object, flags: object, reason: ReasonCode, properties: object) -> None:
        self._connack = reason

    def _on_subscribe(self, *_: object) -> None:
        self._subscribed = True

    def _check(self, error_code: int) -> None:
        if not error_code:
            return
        if self._connack is not None and self._connack.is_failure:
            raise self._error(f"refused the connection: {self._connack}")
        raise self._error("closed the connection")

    def _error(self, what: str) -> BrokerError:
        return BrokerError(f"the broker at {self._address.url} {what}")
