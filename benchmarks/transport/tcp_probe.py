"""Time messages over the kernel's TCP, under `quorbit emulate`: tcp_probe.py NUMBER ALL_ADDRESSES PLAN_FILE

Each member sends what the plan gives it, and receives. All members share one monotonic clock, so a receiver knows how
long a message took. It prints the numbers of the connection and the step, and the milliseconds.
"""

import fcntl
import json
import os
import socket
import struct
import sys
import termios
import threading
import time
from pathlib import Path

from cases import ACK_POLL_S

PORT = 9000
HEADER = struct.Struct("!IIId")  # connection, step, size, time of sending
ZEROS = memoryview(bytes(10_000_000))


def receive(peer):
    """Read messages until the connection ends."""
    buffer = bytearray(1 << 18)
    while header := peer.recv(HEADER.size, socket.MSG_WAITALL):
        connection, step, size_bytes, sent_s = HEADER.unpack(header)
        left = size_bytes - HEADER.size
        while left:
            if not (count := peer.recv_into(buffer, min(left, len(buffer)))):
                return
            left -= count
        os.write(1, f"{connection} {step} {(time.monotonic() - sent_s) * 1000:.2f}\n".encode())


def connect(address, keys):
    """Open a connection with the keys of `[network.transport]`."""
    peer = socket.socket()
    peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, keys["control"].encode())
    peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, not keys.get("nagle", False))
    peer.connect((address, PORT))
    return peer


def set_restart_after_idle(restart):
    """Set the sysctl of this member's network namespace. Refuse to do so on any other network."""
    if {name for _, name in socket.if_nameindex()} != {"lo", "orbit0"}:
        sys.exit("This program changes a sysctl, so it runs only under `quorbit emulate`.")
    file = Path("/proc/sys/net/ipv4/tcp_slow_start_after_idle")
    if int(file.read_text()) != restart:
        file.write_text(str(int(restart)))


def send(script, address):
    """Follow a script. A message that is due while `send` blocks counts from the time at which it was due."""
    time.sleep(script["start_s"])
    began_s = time.monotonic()
    peer = connect(address, script["keys"])
    for step, (_, size_bytes, seconds, after_ack) in enumerate(script["steps"]):
        while after_ack and any(fcntl.ioctl(peer, termios.TIOCOUTQ, bytes(4))):
            time.sleep(ACK_POLL_S)
        due_s = (time.monotonic() if after_ack else began_s) + seconds
        time.sleep(max(0, due_s - time.monotonic()))
        header, body = HEADER.pack(script["number"], step, size_bytes, due_s), ZEROS[: size_bytes - HEADER.size]
        peer.sendall(body[peer.sendmsg([header, body]) - HEADER.size :])
    threading.Event().wait()  # closing would leave metrics for later connections


def main():
    """Start this member's senders, then accept connections until the emulation ends."""
    member, addresses, plan = int(sys.argv[1]), sys.argv[2].split(","), json.loads(Path(sys.argv[3]).read_text())
    server = socket.create_server(("", PORT), backlog=1024)
    for script in plan:
        if script["sender"] == member:
            set_restart_after_idle(script["keys"].get("restart_after_idle", True))
            threading.Thread(target=send, args=(script, addresses[script["receiver"]]), daemon=True).start()
    while True:
        threading.Thread(target=receive, args=(server.accept()[0],), daemon=True).start()


if __name__ == "__main__":
    main()
