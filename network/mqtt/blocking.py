"""A blocking MQTT connection, for a caller that must wait for an answer in the middle of a function.

Unlike `MqttLink`, it needs no event loop and never reconnects. It encodes the few packets of MQTT 3.1.1 that QoS 0
needs by itself, because the library behind `MqttLink` took a third of a stepped run's CPU time.
"""

from __future__ import annotations

import secrets
import socket
import ssl
import time
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import BrokerError

TICK_S: Final = 0.1
"""The longest single wait. Timeouts count ticks, so that a suspension of this process counts as only one."""
_KEEPALIVE_S: Final = 1200
"""Long, because no ping is sent while the caller computes."""
_TIMEOUT_S: Final = 60
"""Limit on connecting, and on a broker that reads nothing."""
_SUBSCRIBE_TIMEOUT_S: Final = 3
_CONNECT, _CONNACK, _PUBLISH, _SUBSCRIBE, _SUBACK, _PINGREQ, _DISCONNECT = 0x10, 0x20, 0x30, 0x82, 0x90, 0xC0, 0xE0
_CLEAN_SESSION, _HAS_PASSWORD, _HAS_USER = 0x02, 0x40, 0x80
_SUBSCRIPTION_REFUSED: Final = 0x80


class BlockingLink:
    """An MQTT client at QoS 0. Its methods raise `BrokerError` once the connection is lost."""

    def __init__(self, address: BrokerAddress, topics: Sequence[str]) -> None:
        self._address = address
        self._topics = topics
        self._socket: socket.socket | None = None
        self._unparsed = bytearray()
        self._inbox: deque[tuple[str, bytes]] = deque()
        self._acknowledged: set[int] = set()
        self._sent_s = time.monotonic()

    def connect(self) -> None:
        """Connect and subscribe, waiting for a broker that is still starting."""
        self._socket = self._open_socket()
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.settimeout(TICK_S)
        self._send(_CONNECT, _connect_body(self._address))
        # One supported broker drops some subscriptions when many clients connect at once.
        attempts = (self.broker_answers() for _ in range(_TIMEOUT_S // _SUBSCRIBE_TIMEOUT_S))
        if not (self._await(_CONNACK, _TIMEOUT_S) and any(attempts)):
            raise self._error(f"has not answered for {_TIMEOUT_S} s")

    def broker_answers(self) -> bool:
        """Subscribe again, and return True if the broker confirms that within a few seconds."""
        packet_id, qos = b"\0\1", b"\0"
        self._send(_SUBSCRIBE, packet_id + b"".join(_string(topic) + qos for topic in self._topics))
        return self._await(_SUBACK, _SUBSCRIBE_TIMEOUT_S)

    def publish(self, topic: str, payload: bytes) -> None:
        self._send(_PUBLISH, _string(topic) + payload)

    def receive(self) -> tuple[str, bytes] | None:
        """Return the next (topic, payload), or None after a silence of `TICK_S`."""
        while not self._inbox:
            if not self._read():
                return None
        return self._inbox.popleft()

    def close(self) -> None:
        if self._socket is not None:
            with self._socket, suppress(OSError):
                self._socket.send(encode_packet(_DISCONNECT, b""))

    def _open_socket(self) -> socket.socket:
        address, context = self._address, self._address.tls_context()
        deadline_s = time.monotonic() + _TIMEOUT_S
        while True:
            try:
                plain = socket.create_connection((address.host, address.port), _TIMEOUT_S)
                return plain if context is None else context.wrap_socket(plain, server_hostname=address.host)
            except ssl.SSLCertVerificationError as error:
                raise self._error(f"has an untrusted certificate: {error}") from None
            except OSError as error:
                if time.monotonic() > deadline_s:
                    raise self._error(f"has not answered for {_TIMEOUT_S} s: {error}") from None
                time.sleep(TICK_S / 2)

    def _await(self, acknowledgement: int, timeout_s: float) -> bool:
        self._acknowledged.clear()
        for _ in range(round(timeout_s / TICK_S)):
            self._read()
            if acknowledgement in self._acknowledged:
                return True
        return False

    def _send(self, kind: int, body: bytes) -> None:
        assert self._socket is not None, "connect() comes first"
        rest, waited_s = encode_packet(kind, body), 0.0
        while rest:
            try:
                rest = rest[self._socket.send(rest) :]
            except TimeoutError:
                waited_s += TICK_S
                if waited_s > _TIMEOUT_S:
                    raise self._error(f"has not answered for {_TIMEOUT_S} s") from None
            except OSError:
                raise self._error("closed the connection") from None
        self._sent_s = time.monotonic()

    def _read(self) -> bool:
        """Handle the bytes that arrive next. Return False if none do within one tick."""
        assert self._socket is not None, "connect() comes first"
        try:
            data = self._socket.recv(1 << 16)
        except TimeoutError:
            if time.monotonic() - self._sent_s > _KEEPALIVE_S / 2:
                self._send(_PINGREQ, b"")
            return False
        except OSError:
            data = b""
        if not data:
            raise self._error("closed the connection")
        self._unparsed += data
        while (packet := pop_packet(self._unparsed)) is not None:
            self._handle(*packet)
        return True

    def _handle(self, kind: int, body: bytes) -> None:
        if kind == _PUBLISH:
            topic_end = 2 + int.from_bytes(body[:2])
            self._inbox.append((body[2:topic_end].decode(errors="replace"), body[topic_end:]))
        elif kind == _CONNACK and any(body[1:]):
            raise self._error(f"refused the connection with code {body[1]}; check the user and the password")
        elif kind == _SUBACK and _SUBSCRIPTION_REFUSED in body[2:]:
            raise self._error("refused a subscription; let the user read and write quorbit/#")
        else:
            self._acknowledged.add(kind)

    def _error(self, what: str) -> BrokerError:
        return BrokerError(f"the broker at {self._address.url} {what}")


def encode_packet(kind: int, body: bytes) -> bytes:
    """Prefix `body` with its kind, and its length in digits of seven bits. A digit's high bit announces another."""
    header, length = [kind], len(body)
    while length > 0x7F:
        header.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*header, length]) + body


def pop_packet(buffer: bytearray) -> tuple[int, bytes] | None:
    """Remove the first packet from `buffer`, and return its kind without flags and its body; None if incomplete."""
    length = 0
    for place, digit in enumerate(buffer[1:5]):
        length |= (digit & 0x7F) << 7 * place
        if digit <= 0x7F:
            begin, end = place + 2, place + 2 + length
            if len(buffer) < end:
                return None
            packet = buffer[0] & 0xF0, bytes(buffer[begin:end])
            del buffer[:end]
            return packet
    return None


def _string(text: str) -> bytes:
    data = text.encode()
    return len(data).to_bytes(2) + data


def _connect_body(address: BrokerAddress) -> bytes:
    flags, strings = _CLEAN_SESSION, [f"quorbit{secrets.token_hex(8)}"]
    for flag, credential in ((_HAS_USER, address.user), (_HAS_PASSWORD, address.password)):
        if credential is None:
            break
        flags |= flag
        strings.append(credential)
    version = 4  # MQTT 3.1.1
    return _string("MQTT") + bytes([version, flags]) + _KEEPALIVE_S.to_bytes(2) + b"".join(map(_string, strings))
