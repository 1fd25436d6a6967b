"""Brokers in tests: waiting until one serves, with as little of the MQTT protocol as that needs."""

import secrets
import socket
import time
from pathlib import Path

from quorbit.launch.brokers import LOOPBACK, BrokerAccount
from quorbit.launch.cleanup import tail


def await_broker(port: int, account: BrokerAccount, log: Path, timeout_s: float = 100.0) -> None:
    """Return once the broker lets the account in; a port that is open is not yet a broker that serves."""
    deadline_s = time.monotonic() + timeout_s
    while time.monotonic() < deadline_s:
        answer = _connect(port, account)
        if answer == 0:
            return
        if answer is not None:
            raise ConnectionRefusedError(
                f"the broker on port {port} refused {account.user} (CONNACK {answer}); its log ends:\n{tail(log)}"
            )
        time.sleep(0.02)
    raise TimeoutError(f"the broker on port {port} did not serve within {timeout_s:g} s; its log ends:\n{tail(log)}")


def _connect(port: int, account: BrokerAccount) -> int | None:
    """The return code of MQTT 3.1.1 CONNECT, section 3.2.2.3: 0 for accepted; None if nobody answers yet."""
    try:
        with socket.create_connection((LOOPBACK, port), timeout=1.0) as connection:
            connection.sendall(connect_packet(account))
            answer = connection.recv(4, socket.MSG_WAITALL)
            if len(answer) < 4 or answer[0] != 0x20:
                return None
            connection.sendall(bytes([0xE0, 0]))
            return answer[3]
    except OSError:
        return None


def connect_packet(account: BrokerAccount) -> bytes:
    """A CONNECT packet, section 3.1: clean session, user name and password, no will, a client identifier of its own."""
    texts = (f"await{secrets.token_hex(8)}", account.user, account.password)
    body = b"\0\4MQTT\4\xc2\0\x3c" + b"".join(len(one.encode()).to_bytes(2) + one.encode() for one in texts)
    if len(body) < 128:
        return bytes([0x10, len(body)]) + body
    return bytes([0x10, len(body) % 128 + 128, len(body) // 128]) + body
