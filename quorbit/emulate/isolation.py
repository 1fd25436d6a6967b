"""Members that are isolated from each other and from the host: how they are started, told what to do, and ended."""

from __future__ import annotations

import errno
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

TUN_DEVICE: Final = "/dev/net/tun"
LONGEST_MESSAGE: Final = 65_536
_FIRST_PROCESS: Final = Path(__file__).with_name("namespace_process.py")
"""Started by its path and never imported, as it needs modules that only Unix has."""
_CONTAINER_MARKS: Final = (Path("/.dockerenv"), Path("/run/.containerenv"))
_UBUNTU: Final = "kernel.apparmor_restrict_unprivileged_userns=0"
"""The setting of Ubuntu 24.04 and later, and of GitHub's runners, which lets a user namespace do nothing."""


class IsolationError(Exception):
    """This machine does not let a program have a network of its own: one sentence that says what to do."""


@dataclass(frozen=True)
class MemberNetwork:
    """The network interface of a member."""

    address: str
    bits: int
    """Length of the prefix that all members share."""
    mtu: int
    queue: int
    """Packets that wait at the device until they are read."""
    offload: bool
    """True if large TCP segments and UDP datagrams travel whole."""
    device: str = TUN_DEVICE


@dataclass(frozen=True)
class StartedProgram:
    """A program as it is started at one member."""

    name: str
    command: Sequence[str]
    environment: Mapping[str, str]
    folder: str
    log: str


class IsolatedMember:
    """A member with a network and processes of its own."""

    def __init__(self, network: MemberNetwork) -> None:
        """Start its first process; it says so itself once its network is there, see `hear`."""
        if sys.platform != "linux" or not hasattr(signal, "SIGKILL"):
            raise IsolationError(
                "quorbit emulate needs Linux, whose kernel can give each program a network of its own: "
                "use a Linux machine, or a virtual one"
            )
        self.socket, end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.pid = 0
        """The id of its first process, once there is one."""
        # In a session of its own Ctrl-C does not reach it: the network has to outlast the programs.
        self._process = subprocess.Popen(
            [sys.executable, "-I", "-S", str(_FIRST_PROCESS)],
            stdin=end.fileno(),
            env=environment_inside(),
            start_new_session=True,
        )
        end.close()
        self._tell(asdict(network))

    def start(self, program: StartedProgram) -> None:
        """Start a program."""
        self._tell({"start": asdict(program)})

    def stop(self, grace_s: float) -> None:
        """Ask all of its programs to end; what is left after some seconds is killed."""
        self._tell({"stop": grace_s})

    def hear(self) -> tuple[dict[str, Any], int | None]:
        """Read what its first process tells, and the TUN device if it comes with one; ({}, None) if it has ended.

        Raises `IsolationError` if it could not get a network of its own.
        """
        try:
            message, devices, _, _ = socket.recv_fds(self.socket, LONGEST_MESSAGE, 1)
        except ConnectionResetError:
            message, devices = b"", []
        news: dict[str, Any] = json.loads(message) if message else {}
        if "failed" in news:
            raise IsolationError(refusal(news["failed"], news["errno"], contained=contained()))
        if not news and not self.pid:
            raise IsolationError("a member's first process ended before its network was there")
        self.pid = news.get("ready", self.pid) if news else 0
        return news, devices[0] if devices else None

    def kill(self) -> None:
        """End it at once, as a power cut would: its processes, its connections and its network. See `wait`."""
        if self.pid:
            with suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
        self.socket.close()

    def wait(self) -> None:
        """Return when nothing of it is left."""
        self._process.wait()

    def _tell(self, order: dict[str, Any]) -> None:
        with suppress(BrokenPipeError, ConnectionResetError):
            self.socket.send(json.dumps(order).encode())


def check_isolation() -> None:
    """Start a member, and end it at once. Raises `IsolationError` where programs cannot have a network of their own."""
    member = IsolatedMember(MemberNetwork("10.0.0.1", bits=16, mtu=1500, queue=1, offload=True))
    try:
        _, device = member.hear()
        if device is not None:
            os.close(device)
    finally:
        member.kill()
        member.wait()


def environment_inside() -> dict[str, str]:
    """The environment of this process as members get it: without proxies, which they could not reach."""
    return {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}


def contained() -> bool:
    """True inside a container of Docker's or Podman's."""
    return any(mark.exists() for mark in _CONTAINER_MARKS)


def refusal(step: str, number: int, *, contained: bool) -> str:
    """The sentence for a step that the system refuses: why, and what to do, which is another thing when `contained` in
    a container."""
    why = f"programs cannot get a network of their own here ({step}: {os.strerror(number).lower()})"
    if step == "TUN device" and number == errno.EACCES:
        return f"{why}: let everybody open it with sudo chmod 0666 {TUN_DEVICE}, or run this as root"
    if step == "TUN device":
        return f"{why}: {f'start the container with --device {TUN_DEVICE}' if contained else 'sudo modprobe tun'}"
    if contained:
        return f"{why}: start the container with --security-opt seccomp=unconfined --device {TUN_DEVICE}"
    setting = "user.max_user_namespaces=15000" if step == "user namespace" else _UBUNTU
    return f"{why}: allow it with sudo sysctl -w {setting}, or run this as root"
