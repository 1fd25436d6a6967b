"""Embedded brokers: three MQTT servers that a run can start for itself when no broker's URL is given.

Each listens on one address, which is loopback unless the user names another. It refuses clients without an account, and
lets an account write and read only the topics it was given. Passwords are stored in files of mode 0600 in the run's
private folder, and never in a command line or an environment, which other users could read.

A broker must never lose a message silently, so all limits of its queues to slow readers are lifted.
"""

import base64
import hashlib
import importlib.util
import json
import os
import re
import secrets
import shutil
import socket
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Protocol

from quorbit.install_advice import install_command

LOOPBACK = "127.0.0.1"
MAX_PACKET_BYTES = 64 * 1024 * 1024
PORTS = range(15_000, 32_000)
"""Ports for brokers, below those that Linux (32768) and IANA (49152) give to outgoing connections: otherwise a client
could occupy the port of a broker that died while it is started again."""
PRACTICALLY_UNLIMITED = 1_000_000_000
INSTALL_MOSQUITTO = "install Mosquitto, from your system's packages or conda-forge"


@dataclass(frozen=True)
class BrokerAccount:
    """A user of a broker, with the filters of the topics that it may publish on and subscribe to."""

    user: str
    password: str = field(repr=False)
    may_write: tuple[str, ...]
    may_read: tuple[str, ...]

    def __post_init__(self) -> None:
        """Reject characters that have a meaning in broker configuration files, such as spaces, colons and
        line breaks."""
        for text in (self.user, self.password, *self.may_write, *self.may_read):
            if not text.isprintable() or not text or set(text) & set(' :"\\'):
                raise ValueError("users and topics must be printable, without spaces, colons, quotes or backslashes")

    @classmethod
    def fresh(cls, user: str, may_write: Sequence[str], may_read: Sequence[str]) -> BrokerAccount:
        """Make an account with a random password."""
        return cls(user, secrets.token_urlsafe(24), tuple(may_write), tuple(may_read))


class Broker(Protocol):
    """Base class for an MQTT broker program that Quorbit can configure and start for a run."""

    @property
    def name(self) -> str: ...

    @property
    def hint(self) -> str:
        """Installation hint, shown when the broker is not found."""

    @property
    def warning(self) -> str:
        """A warning for a run in real time that may have overloaded this broker; empty for a native one."""

    def available(self) -> bool: ...

    def prepare(
        self,
        folder: Path,
        port: int,
        accounts: Sequence[BrokerAccount],
        max_packet_bytes: int = MAX_PACKET_BYTES,
        host: str = LOOPBACK,
    ) -> list[str]:
        """Write the files that the broker reads at each start, and return its command line."""


def listening_address(host: str) -> str:
    """Resolve `host` to an IPv4 address on which a broker can listen. Raises ValueError with a message for the user."""
    try:
        with socket.socket() as probe:
            probe.bind((host, 0))
            address: str = probe.getsockname()[0]
    except OSError, TypeError:
        raise ValueError(f"{host}: is not an IPv4 address or a name of this machine") from None
    if address == "0.0.0.0":
        raise ValueError(f"{host}: must be the one address at which the other machines reach this one")
    return address


def free_port(host: str = LOOPBACK) -> int:
    """Choose a random unused port on `host`, which must be an address of this machine."""
    while True:
        port = secrets.choice(PORTS)
        with socket.socket() as probe:
            try:
                probe.bind((host, port))
            except OSError:
                continue
            return port


def write_privately(path: Path, text: str) -> None:
    """Write a file that only its owner can read, with that mode set at creation."""
    path.unlink(missing_ok=True)
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w", encoding="utf-8") as file:
        file.write(text)


def _find_program(name: str) -> str | None:
    # Debian installs servers outside an ordinary user's PATH.
    return shutil.which(name) or shutil.which(name, path="/usr/sbin:/usr/local/sbin")


@cache
def _release_of(program: str) -> tuple[int, ...]:
    """Return the major and minor number that `program --version` prints; () if it prints none."""
    try:
        printed = subprocess.run([program, "--version"], capture_output=True, timeout=30, check=False).stdout
    except OSError, subprocess.TimeoutExpired:
        return ()
    found = re.search(rb"(\d+)\.(\d+)", printed)
    return tuple(map(int, found.groups())) if found else ()


class Mosquitto:
    name = "mosquitto"
    hint = f"looked for it on PATH and in /usr/sbin; {INSTALL_MOSQUITTO}"
    warning = ""

    def available(self) -> bool:
        return self._binary() is not None

    def _binary(self) -> str | None:
        return _find_program("mosquitto")

    def prepare(
        self,
        folder: Path,
        port: int,
        accounts: Sequence[BrokerAccount],
        max_packet_bytes: int = MAX_PACKET_BYTES,
        host: str = LOOPBACK,
    ) -> list[str]:
        passwords, topics, configuration = (folder / f"mosquitto.{end}" for end in ("passwords", "topics", "conf"))
        write_privately(passwords, "".join(f"{one.user}:{self.digest(one.password)}\n" for one in accounts))
        write_privately(topics, "\n".join(self._rules(one) for one in accounts))
        settings = [
            f"listener {port} {host}",
            "allow_anonymous false",
            f"password_file {passwords}",
            f"acl_file {topics}",
            "persistence false",
            "set_tcp_nodelay true",
            # Not 0, which the manual calls "no limit": releases 2.0.2, 2.0.16 and 2.0.21 took it literally and dropped
            # every QoS 0 message or cut its sender off (eclipse-mosquitto issues 1956, 2879 and 3244).
            f"max_queued_messages {PRACTICALLY_UNLIMITED}",
            "max_queued_bytes 0",
            "max_inflight_messages 0",
            f"max_packet_size {max_packet_bytes}",
            "sys_interval 0",
            "log_dest stderr",
            "log_type error",
            "log_type warning",
            "log_type notice",
        ]
        if os.geteuid() == 0:
            # It would become the user mosquitto, who cannot look into the private folder.
            settings.append("user root")
        write_privately(configuration, "\n".join(settings) + "\n")
        return [str(self._binary()), "-c", str(configuration)]

    @staticmethod
    def digest(password: str) -> str:
        """Hash a password as `mosquitto_passwd` does (PBKDF2 over SHA-512), without a plain file in between."""
        salt, iterations = secrets.token_bytes(12), 101
        digest = hashlib.pbkdf2_hmac("sha512", password.encode(), salt, iterations)
        return f"$7${iterations}${base64.b64encode(salt).decode()}${base64.b64encode(digest).decode()}"

    @staticmethod
    def _rules(account: BrokerAccount) -> str:
        lines = [f"user {account.user}"]
        lines += [f"topic write {topic}" for topic in account.may_write]
        lines += [f"topic read {topic}" for topic in account.may_read]
        return "\n".join(lines) + "\n"


class Nats:
    """The NATS server, with its MQTT 3.1.1 listener."""

    name = "nats"
    hint = "looked for nats-server 2.14 or later on PATH and in /usr/sbin; get it from nats.io"
    warning = ""
    oldest_release = (2, 14)
    """The oldest release that works: 2.12.2 refuses QoS 1 to accounts with permissions, 2.12.4 lets them write
    anywhere."""

    def available(self) -> bool:
        return self._binary() is not None

    def _binary(self) -> str | None:
        program = _find_program("nats-server")
        return program if program is not None and _release_of(program) >= self.oldest_release else None

    def prepare(
        self,
        folder: Path,
        port: int,
        accounts: Sequence[BrokerAccount],
        max_packet_bytes: int = MAX_PACKET_BYTES,
        host: str = LOOPBACK,
    ) -> list[str]:
        configuration = folder / "nats.conf"
        settings = {
            "server_name": "quorbit",
            # The native NATS listener cannot be disabled, so give it any free port. It uses the same accounts.
            "listen": f"{LOOPBACK}:-1",
            "max_payload": max_packet_bytes,
            # A reader that falls behind, or that is stopped for a while, is waited for and not cut off.
            "max_pending": PRACTICALLY_UNLIMITED,
            "write_deadline": "1h",
            "authorization": {"users": [self._user(one) for one in accounts]},
            # Sessions and retained messages live in JetStream.
            "jetstream": {"store_dir": str(folder / "nats"), "max_mem": 1 << 30, "max_file": 1 << 34},
            # A session may have 65,535 pending acks. Each QoS 1 subscription reserves this many; one with "#", twice.
            "mqtt": {"listen": f"{host}:{port}", "max_ack_pending": 4_096},
        }
        write_privately(configuration, json.dumps(settings, indent=1))
        return [str(self._binary()), "-c", str(configuration)]

    def _user(self, account: BrokerAccount) -> dict[str, object]:
        def permission(filters: Sequence[str]) -> dict[str, list[str]]:
            # An empty list would allow everything.
            return {"allow": [*self.subjects(topic) for topic in filters]} if filters else {"deny": [">"]}

        permissions = {"publish": permission(account.may_write), "subscribe": permission(account.may_read)}
        return {"user": account.user, "password": account.password, "permissions": permissions}

    @staticmethod
    def subjects(topic: str) -> list[str]:
        """Translate an MQTT topic filter into NATS subjects. `a/#` also matches `a`, so it gives `a` and `a.>`."""
        words = {"+": "*", "#": ">", "": "/"}
        levels = [words.get(level, level.replace(".", "//")) for level in topic.split("/")]
        above = [".".join(levels[:-1])] if levels[-1] == ">" and levels[1:] else []
        return [*above, ".".join(levels)]


class Amqtt:
    name = "amqtt"
    hint = f"amqtt comes with Quorbit: in its checkout, run {install_command('.')}"
    warning = f"in real time, amqtt carries only about 1,700 messages per second; for more, {INSTALL_MOSQUITTO}"

    def available(self) -> bool:
        return importlib.util.find_spec("amqtt") is not None

    def prepare(
        self,
        folder: Path,
        port: int,
        accounts: Sequence[BrokerAccount],
        max_packet_bytes: int = MAX_PACKET_BYTES,
        host: str = LOOPBACK,
    ) -> list[str]:
        # amqtt has no limit to a packet's size.
        configuration = folder / "amqtt.json"
        users = {
            one.user: {
                "sha256": hashlib.sha256(one.password.encode()).hexdigest(),
                "may_write": one.may_write,
                "may_read": one.may_read,
            }
            for one in accounts
        }
        write_privately(configuration, json.dumps({"bind": f"{host}:{port}", "users": users}))
        # By its path, and without that folder on the search path: it works from any directory, installed or not.
        return [sys.executable, "-P", str(Path(__file__).with_name("amqtt_broker.py")), str(configuration)]


BROKERS: tuple[Broker, ...] = (Mosquitto(), Nats(), Amqtt())
"""All embedded brokers, in order of preference."""


def choose_broker(name: str | None = None) -> Broker:
    """Return the MQTT broker called `name`, or the best installed one if `name` is None.

    Raises ValueError with a message for the user if the broker is unknown or not installed.
    """
    known = ", ".join(one.name for one in BROKERS)
    installed = [one for one in BROKERS if one.available()]
    if name is None:
        if not installed:
            raise ValueError(f"no broker is installed ({known}): {Amqtt.hint}")
        return installed[0]
    for one in BROKERS:
        if one.name == name:
            if one not in installed:
                there = ", ".join(other.name for other in installed) or "none"
                raise ValueError(f"broker {name} is not installed ({one.hint}); installed here: {there}")
            return one
    raise ValueError(f"broker {name!r} is not known: must be one of {known}")
