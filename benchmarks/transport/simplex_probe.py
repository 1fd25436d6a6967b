"""Simplex without faults over the kernel's TCP: simplex_probe.py NUMBER ALL_ADDRESSES TRANSPORT

Leaders take turns as in `simplex.toml`. Each sends its block to all, all vote, and all vote again. Nothing is signed or
executed. Each replica prints its number, the view and the milliseconds from the proposal to finality.
"""

import asyncio
import socket
import struct
import sys
import time
from collections import Counter

from cases import TRANSPORTS
from tcp_probe import PORT, connect, set_restart_after_idle

HEADER = struct.Struct("!IId")  # kind, view, time of the proposal
BLOCK, VOTE, FINALIZE = range(3)
SIZE_BYTES = {BLOCK: 1_000_000, VOTE: 200, FINALIZE: 200}
BLOCK_INTERVAL_S = 2
START_S = 3
"""Time for all replicas to listen, and again for all to connect."""


class Replica:
    """Counts messages and answers them."""

    def __init__(self, number, count):
        self.number, self.quorum = number, 2 * count // 3 + 1
        self.peers, self.received, self.sent, self.final = [], Counter(), set(), set()

    def broadcast(self, kind, view, proposed_s):
        """Send a message to all, once."""
        if (kind, view) not in self.sent:
            self.sent.add((kind, view))
            message = HEADER.pack(kind, view, proposed_s) + bytes(SIZE_BYTES[kind])
            for peer in self.peers:
                peer.write(message)
            self.receive(kind, view, proposed_s)

    def receive(self, kind, view, proposed_s):
        """Count a message, and do what it allows."""
        self.received[kind, view] += 1
        if self.received[BLOCK, view]:
            self.broadcast(VOTE, view, proposed_s)
            if self.received[VOTE, view] >= self.quorum:
                self.broadcast(FINALIZE, view, proposed_s)
            if self.received[FINALIZE, view] >= self.quorum and view not in self.final:
                self.final.add(view)
                print(self.number, view, f"{(time.monotonic() - proposed_s) * 1000:.2f}", flush=True)

    async def listen(self, reader, _):
        """Read the messages of one peer."""
        while True:
            kind, view, proposed_s = HEADER.unpack(await reader.readexactly(HEADER.size))
            await reader.readexactly(SIZE_BYTES[kind])
            self.receive(kind, view, proposed_s)


async def main():
    """Connect to all peers, and propose in this replica's views. The shared clock numbers the views."""
    number, addresses, keys = int(sys.argv[1]), sys.argv[2].split(","), TRANSPORTS[sys.argv[3]]
    set_restart_after_idle(keys.get("restart_after_idle", True))
    replica = Replica(number, len(addresses))
    await asyncio.start_server(replica.listen, sock=socket.create_server(("", PORT)), limit=1 << 24)
    await asyncio.sleep(START_S)
    for address in addresses[:number] + addresses[number + 1 :]:
        replica.peers.append((await asyncio.open_connection(sock=connect(address, keys)))[1])
    await asyncio.sleep(START_S)
    while True:
        view = int(time.monotonic() // BLOCK_INTERVAL_S) + 1
        await asyncio.sleep(view * BLOCK_INTERVAL_S - time.monotonic() + 0.001)
        if view % len(addresses) == number:
            replica.broadcast(BLOCK, view, time.monotonic())


if __name__ == "__main__":
    asyncio.run(main())
