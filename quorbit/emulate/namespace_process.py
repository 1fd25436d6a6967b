"""The init process of one emulated host ("member"). It creates the host's namespaces and starts the host's programs.

When it exits, the kernel kills all of the member's processes and removes its network. It exits when the other end of
its standard input, a socket, is closed, which happens however the run ends.

It receives one JSON object per message: first the fields of `isolation.MemberNetwork`; then {"start": PROGRAM} per
program, with the fields of `isolation.StartedProgram`; finally {"stop": SECONDS}. It sends:

- {"ready": PID, "congestion_control"} with the TUN descriptor, or {"failed": STEP, "errno"}
- {"ended": NAME, "code", "cpu_s"} for each program that exits
- at the end, {"worked": {NAME: CPU SECONDS}} for programs still running, and {"overflowed": PACKETS} for the drops at
  its device

It is started by its path and imports only the standard library, so that it starts quickly.
"""

import ctypes
import fcntl
import ipaddress
import json
import os
import select
import signal
import socket
import struct
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWPID, CLONE_NEWNET = 0x0002_0000, 0x1000_0000, 0x2000_0000, 0x4000_0000
MS_NOSUID, MS_NODEV, MS_NOEXEC, MS_REC, MS_PRIVATE = 0x2, 0x4, 0x8, 0x4000, 0x4_0000
PR_SET_PDEATHSIG = 1
TUNSETIFF, TUNSETOFFLOAD = 0x4004_54CA, 0x4004_54D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR, IFF_UP = 0x1, 0x1000, 0x4000, 0x1
CHECKSUMS, SEGMENTS, DATAGRAMS = 0x1, 0x2 | 0x4, 0x20 | 0x40
"""TUN offload flags: checksums, TCP segmentation and UDP segmentation."""
SIOCSIFFLAGS, SIOCSIFADDR, SIOCSIFNETMASK, SIOCSIFMTU = 0x8914, 0x8916, 0x891C, 0x8922
RTM_NEWLINK, RTM_NEWROUTE, IFLA_TXQLEN = 16, 24, 13
NLM_F_REQUEST, NLM_F_ACK, NLM_F_REPLACE = 0x1, 0x4, 0x100
RT_TABLE_MAIN, RTPROT_KERNEL, RT_SCOPE_LINK, RTN_UNICAST = 254, 2, 253, 1
RTA_DST, RTA_OIF, RTA_METRICS, RTAX_CC_ALGO = 1, 4, 8, 16
INTERFACE = b"orbit0"
LONGEST_MESSAGE = 1 << 20

_LIBC = ctypes.CDLL(None, use_errno=True)


class StepError(Exception):
    """Setting up an emulated host's namespaces or network failed with the errno `number`."""

    def __init__(self, step: str, number: int) -> None:
        super().__init__(step)
        self.step, self.number = step, number


def unshare(flags: int, step: str) -> None:
    """Move this process into the new namespaces `flags`. Raises `StepError`, which names `step`."""
    if _LIBC.unshare(flags):
        raise StepError(step, ctypes.get_errno())


def isolate() -> None:
    """Create new network, PID and mount namespaces.

    If this process lacks the privileges for that, it first creates a user namespace with the same user and group ids.
    """
    own = CLONE_NEWNET | CLONE_NEWPID | CLONE_NEWNS
    with suppress(StepError):
        unshare(own, "network namespace")
        return
    user, group = os.geteuid(), os.getegid()
    unshare(CLONE_NEWUSER, "user namespace")
    try:
        for name, text in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
            Path("/proc/self", name).write_text(text, encoding="ascii")
    except OSError as error:
        raise StepError("id map", error.errno or 0) from None
    unshare(own, "network namespace")


def open_device(network: dict[str, Any]) -> int:
    """Create the TUN device that carries all of the emulated host's packets, and assign the host's IP address to it."""
    try:
        device = os.open(network["device"], os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", INTERFACE, IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
        if network["offload"]:
            try:
                fcntl.ioctl(device, TUNSETOFFLOAD, CHECKSUMS | SEGMENTS | DATAGRAMS)
            except OSError:  # before Linux 6.2 datagrams are cut by the sender
                fcntl.ioctl(device, TUNSETOFFLOAD, CHECKSUMS | SEGMENTS)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
            mask = socket.inet_ntoa(struct.pack("!I", 0xFFFF_FFFF << (32 - network["bits"]) & 0xFFFF_FFFF))
            for request, address in ((SIOCSIFADDR, network["address"]), (SIOCSIFNETMASK, mask)):
                packed = struct.pack("16sHH4s16x", INTERFACE, socket.AF_INET, 0, socket.inet_aton(address))
                fcntl.ioctl(control, request, packed)
            fcntl.ioctl(control, SIOCSIFMTU, struct.pack("16si20x", INTERFACE, network["mtu"]))
            for interface in (b"lo", INTERFACE):
                fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", interface, IFF_UP))
        lengthen_queue(network["queue"])
    except OSError as error:
        raise StepError("TUN device", error.errno or 0) from None
    return device


def lengthen_queue(packets: int) -> None:
    """Set the transmit queue length of the emulated host's network device to `packets`."""
    # This uses netlink, because the ioctl requires root on the real host.
    link = struct.pack("BxHiII", socket.AF_UNSPEC, 0, socket.if_nametoindex(INTERFACE.decode()), 0, 0)
    ask_netlink(RTM_NEWLINK, 0, link + attribute(IFLA_TXQLEN, struct.pack("I", packets)))


def choose_congestion_control(network: dict[str, Any]) -> str:
    """Give TCP between the members the congestion control that `network` asks for, and return the one that it got."""
    with socket.socket() as probe:
        default = probe.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).rstrip(b"\0").decode()
    wanted: str = network["congestion_control"] or default
    if wanted == default:
        return default
    # A namespace's default must be in the machine's tcp_allowed_congestion_control, but a route may have any.
    subnet = ipaddress.IPv4Interface((network["address"], network["bits"])).network
    route = struct.pack(
        "BBxxBBBB4x", socket.AF_INET, network["bits"], RT_TABLE_MAIN, RTPROT_KERNEL, RT_SCOPE_LINK, RTN_UNICAST
    )
    route += attribute(RTA_DST, subnet.network_address.packed)
    route += attribute(RTA_OIF, struct.pack("I", socket.if_nametoindex(INTERFACE.decode())))
    route += attribute(RTA_METRICS, attribute(RTAX_CC_ALGO, wanted.encode() + b"\0"))
    return wanted if ask_netlink(RTM_NEWROUTE, NLM_F_REPLACE, route) else default


def attribute(kind: int, value: bytes) -> bytes:
    """Encode an attribute of a netlink message."""
    return struct.pack("HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)


def ask_netlink(kind: int, flags: int, body: bytes) -> bool:
    """Send a request to the kernel's routing interface, and return whether it was carried out."""
    header = struct.pack("IHHII", 16 + len(body), kind, NLM_F_REQUEST | NLM_F_ACK | flags, 1, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as control:
        control.send(header + body)
        (error,) = struct.unpack_from("i", control.recv(4096), len(header))
    return not error


def configure_namespace() -> None:
    """Give the emulated host its own /proc, and let unprivileged programs use ping and ports below 1024.

    Failures are ignored, because some containers forbid these steps and most programs do not need them.
    """
    _LIBC.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None)
    _LIBC.mount(b"proc", b"/proc", b"proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, None)
    group = os.getegid()
    for name, text in (("ping_group_range", f"{group} {group}"), ("ip_unprivileged_port_start", "0")):
        with suppress(OSError):
            Path("/proc/sys/net/ipv4", name).write_text(text, encoding="ascii")


def start(program: dict[str, Any]) -> int:
    """Start a program in a child process, and return the process id.

    If the program cannot be executed, the child writes the reason to the program's log and exits with code 127.
    """
    process = os.fork()
    if process:
        return process
    try:
        log = os.open(program["log"], os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(log, 1)
        os.dup2(log, 2)
        os.setsid()
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        os.chdir(program["folder"])
        os.execvpe(program["command"][0], program["command"], {**os.environ, **program["environment"]})
    except OSError as error:
        print(f"{program['command'][0]} cannot be started: {error.strerror}", file=sys.stderr, flush=True)
    os._exit(127)


class Member:
    """Supervises the programs of one emulated host, following the commands that arrive on the socket `orders`."""

    def __init__(self, orders: socket.socket) -> None:
        self._orders = orders
        self._programs: dict[int, str] = {}
        self._until_s = float("inf")

    def run(self) -> None:
        """Execute commands until the socket is closed, or until all programs have exited after a stop command."""
        wake, wake_end = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.set_wakeup_fd(wake_end, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda number, frame: None)
        while (left_s := self._until_s - time.monotonic()) > 0:
            ready, _, _ = select.select([self._orders.fileno(), wake], [], [], min(left_s, 3600.0))
            if wake in ready:
                os.read(wake, 4096)
            if self._orders.fileno() in ready:
                message = self._orders.recv(LONGEST_MESSAGE)
                if not message:
                    return
                self._execute(json.loads(message))
            if not self._reap() and self._until_s < float("inf"):
                break
        self._send({"overflowed": overflowed()})

    def _execute(self, order: dict[str, Any]) -> None:
        if "start" in order:
            self._programs[start(order["start"])] = order["start"]["name"]
        else:
            used_s = cpu_s_of(self._programs)
            self._send({"worked": {name: used_s[process] for process, name in self._programs.items()}})
            self._until_s = time.monotonic() + order["stop"]
            with suppress(ProcessLookupError):
                os.kill(-1, signal.SIGTERM)

    def _reap(self) -> bool:
        """Reap exited child processes, and return whether any child is left.

        The exit of each of the scenario's programs is reported to the emulator.
        """
        try:
            while True:
                process, status, usage = os.wait4(-1, os.WNOHANG)
                if not process:
                    return True
                if process in self._programs:
                    ended = {"ended": self._programs.pop(process), "code": os.waitstatus_to_exitcode(status)}
                    self._send({**ended, "cpu_s": usage.ru_utime + usage.ru_stime})
        except ChildProcessError:
            return False

    def _send(self, news: dict[str, Any]) -> None:
        with suppress(OSError):
            self._orders.send(json.dumps(news).encode())


def cpu_s_of(programs: Iterable[int]) -> dict[int, float]:
    """Return the CPU seconds that each program has used so far. `programs` holds their process ids.

    A program's time includes all processes of its Unix session and their reaped children. The times are 0 if the
    emulated host has no /proc of its own.
    """
    used_s = dict.fromkeys(programs, 0.0)
    own = os.path.exists("/proc/self") and os.readlink("/proc/self") == str(os.getpid())
    for file in Path("/proc").glob("[0-9]*/stat") if own else ():
        with suppress(OSError):  # it has just ended
            # The name, in brackets, may have blanks of its own.
            fields = file.read_text(encoding="utf-8", errors="replace").rpartition(") ")[2].split()
            session, ticks = int(fields[3]), sum(map(int, fields[11:15]))
            if session in used_s:
                used_s[session] += ticks / os.sysconf("SC_CLK_TCK")
    return used_s


def overflowed() -> int:
    """Return the number of packets that the TUN device dropped because its queue was full."""
    with suppress(OSError, ValueError, IndexError):
        for line in Path("/proc/self/net/dev").read_text(encoding="ascii").splitlines():
            name, _, counts = line.partition(":")
            if name.strip().encode() == INTERFACE:
                return int(counts.split()[11])
    return 0


def run_init(orders: socket.socket, network: dict[str, Any], own_id: int) -> None:
    """Act as an emulated host's init process: set up the network, then supervise the host's programs.

    The TUN device's descriptor is sent over the socket `orders`, on which commands arrive too.
    """
    _LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    configure_namespace()
    device = open_device(network)
    news = {"ready": own_id, "congestion_control": choose_congestion_control(network)}
    socket.send_fds(orders, [json.dumps(news).encode()], [device])
    os.close(device)
    Member(orders).run()


def main() -> None:
    """Create an emulated host's Linux namespaces, fork its init process into them, and wait for its exit."""
    orders = socket.socket(fileno=os.dup(0))
    network = json.loads(orders.recv(LONGEST_MESSAGE))
    told, tell = os.pipe()
    try:
        isolate()
        process = os.fork()
        if process:
            os.close(told)
            # Only the parent knows the child's process id outside the namespace.
            os.write(tell, struct.pack("i", process))
            os.close(tell)
            orders.close()
            os.close(0)
            os.waitpid(process, 0)
            return
        (own_id,) = struct.unpack("i", os.read(told, 4))
        os.close(told)
        os.close(tell)
        run_init(orders, network, own_id)
    except StepError as error:
        with suppress(BrokenPipeError):  # nobody waits for it any more
            orders.send(json.dumps({"failed": error.step, "errno": error.number}).encode())


if __name__ == "__main__":
    main()
