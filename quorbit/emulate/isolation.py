"""Start, control and kill the emulated hosts ("members"), each isolated in its own Linux namespaces."""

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
"""The sysctl that lifts AppArmor's restriction of user namespaces on Ubuntu 24.04 and later, and on GitHub's
runners."""


class IsolationError(Exception):
    """This machine does not allow network namespaces or TUN devices. The message gives the remedy."""


@dataclass(frozen=True)
class MemberNetwork:
    """The settings of an emulated host's network interface."""

    address: str
    bits: int
    """Length of the prefix that all members share."""
    mtu: int
    queue: int
    """Length of the device's transmit queue, in packets."""
    offload: bool
    """True if segmentation offload is on, so that large TCP segments and UDP datagrams are forwarded unsplit."""
    device: str = TUN_DEVICE
    congestion_control: str | None = None
    """The congestion control for TCP between members, if the kernel has it; None for this machine's default."""


@dataclass(frozen=True)
class StartedProgram:
    """A program to start on one emulated host, with the placeholders in its command expanded."""

    name: str
    command: Sequence[str]
    environment: Mapping[str, str]
    folder: str
    log: str


class IsolatedMember:
    """Handle on an emulated host that has its own network and process namespaces."""

    def __init__(self, network: MemberNetwork) -> None:
        """Start the emulated host's init process. Call `receive` to learn when the host's network is ready."""
        if sys.platform != "linux" or not hasattr(signal, "SIGKILL"):
            raise IsolationError(
                "quorbit emulate needs Linux, whose kernel can give each program a network of its own: "
                "use a Linux machine, or a virtual one"
            )
        self.socket, end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.pid = 0
        """The process id of the member's init process, or 0 until it is ready."""
        # A separate session shields it from Ctrl-C, because the network must outlast the programs.
        self._process = subprocess.Popen(
            [sys.executable, "-I", "-S", str(_FIRST_PROCESS)],
            stdin=end.fileno(),
            env=environment_inside(),
            start_new_session=True,
        )
        end.close()
        self._send(asdict(network))

    def start(self, program: StartedProgram) -> None:
        """Ask the emulated host's init process to start `program`."""
        self._send({"start": asdict(program)})

    def stop(self, grace_s: float) -> None:
        """Ask the emulated host's programs to exit. Those still running after `grace_s` are killed."""
        self._send({"stop": grace_s})

    def receive(self) -> tuple[dict[str, Any], int | None]:
        """Receive one message from the emulated host's init process, and return (message, TUN descriptor or None).

        Returns ({}, None) if the process has exited. Raises `IsolationError` if it could not set up its network.
        """
        try:
            message, devices, _, _ = socket.recv_fds(self.socket, LONGEST_MESSAGE, 1)
        except ConnectionResetError:
            message, devices = b"", []
        news: dict[str, Any] = json.loads(message) if message else {}
        if "failed" in news:
            raise IsolationError(refusal(news["failed"], news["errno"], contained=in_container()))
        if not news and not self.pid:
            raise IsolationError("a member's first process ended before its network was there")
        self.pid = news.get("ready", self.pid) if news else 0
        return news, devices[0] if devices else None

    def kill(self) -> None:
        """Kill all processes and connections of the emulated host, as a power cut would. Call `wait` afterwards."""
        if self.pid:
            with suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
        self.socket.close()

    def wait(self) -> None:
        """Wait until all processes of the emulated host have exited."""
        self._process.wait()

    def _send(self, order: dict[str, Any]) -> None:
        with suppress(BrokenPipeError, ConnectionResetError):
            self.socket.send(json.dumps(order).encode())


def check_isolation() -> None:
    """Test network isolation by starting and killing one emulated host. Raises `IsolationError` if that fails."""
    member = IsolatedMember(MemberNetwork("10.0.0.1", bits=16, mtu=1500, queue=1, offload=True))
    try:
        _, device = member.receive()
        if device is not None:
            os.close(device)
    finally:
        member.kill()
        member.wait()


def environment_inside() -> dict[str, str]:
    """Return this process's environment without proxy variables, since emulated hosts cannot reach a proxy."""
    return {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}


def in_container() -> bool:
    return any(mark.exists() for mark in _CONTAINER_MARKS)


def refusal(step: str, number: int, *, contained: bool) -> str:
    """Format the error message, with a remedy, for a failed system call in setting up an isolated network.

    `step` names the failed operation, and `number` is its errno. `contained` selects the remedy for containers.
    """
    why = f"programs cannot get a network of their own here ({step}: {os.strerror(number).lower()})"
    if step == "TUN device" and number == errno.EACCES:
        return f"{why}: let everybody open it with sudo chmod 0666 {TUN_DEVICE}, or run this as root"
    if step == "TUN device":
        return f"{why}: {f'start the container with --device {TUN_DEVICE}' if contained else 'sudo modprobe tun'}"
    if contained:
        return f"{why}: start the container with --security-opt seccomp=unconfined --device {TUN_DEVICE}"
    setting = "user.max_user_namespaces=15000" if step == "user namespace" else _UBUNTU
    return f"{why}: allow it with sudo sysctl -w {setting}, or run this as root"
