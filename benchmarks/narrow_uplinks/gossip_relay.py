"""A block relay over the kernel's TCP. It pushes each new block to its peers, or announces it and sends it on request.

Usage: gossip_relay.py NUMBER ADDRESSES FIRST_BLOCK_UNIX_S
"""

import asyncio
import struct
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

PORT = 9000
DIAL_AHEAD_S = 8
READ_BUFFER_BYTES = 2**22
HEADER = struct.Struct("!II56x")
"""A message's kind and its block's number, padded to the size of a simulated announcement."""
BLOCK, ANNOUNCEMENT, REQUEST = range(3)
MINERS = range(0, 24, 4)


class Phase(NamedTuple):
    """One block of each miner, so far apart that they do not overlap."""

    pushed: bool
    size_bytes: int
    gap_s: int


PHASES = (
    Phase(pushed=True, size_bytes=50_000, gap_s=5),
    Phase(pushed=True, size_bytes=200_000, gap_s=8),
    Phase(pushed=False, size_bytes=100_000, gap_s=6),
    Phase(pushed=False, size_bytes=200_000, gap_s=7),
    Phase(pushed=False, size_bytes=1_000_000, gap_s=16),
)
BLOCKS = [(phase, miner) for phase in PHASES for miner in MINERS]


class Relay:
    def __init__(self):
        self.peers = []
        self.received = set()
        self.requested = set()

    def send(self, peer, kind, block):
        phase, _ = BLOCKS[block]
        peer.write(HEADER.pack(kind, block) + bytes(phase.size_bytes if kind == BLOCK else 0))

    def accept(self, block, sender=None):
        if block in self.received:
            return
        print(f"{time.time():.4f} has block {block}")
        self.received.add(block)
        phase, _ = BLOCKS[block]
        for peer in self.peers:
            if peer is not sender:
                self.send(peer, BLOCK if phase.pushed else ANNOUNCEMENT, block)

    async def serve(self, reader, peer):
        self.peers.append(peer)
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                kind, block = HEADER.unpack(await reader.readexactly(HEADER.size))
                if kind == BLOCK:
                    phase, _ = BLOCKS[block]
                    await reader.readexactly(phase.size_bytes)
                    self.accept(block, peer)
                elif kind == REQUEST:
                    self.send(peer, BLOCK, block)
                elif block not in self.received | self.requested:
                    self.requested.add(block)
                    self.send(peer, REQUEST, block)


def peers_to_dial(me):
    lines = Path(__file__).with_name("gossip_peers.csv").read_text(encoding="utf-8").split()
    pairs = [map(int, line.split(",")) for line in lines]
    return [other for one, other in pairs if one == me]


async def main(me, addresses, due_s):
    relay = Relay()
    await asyncio.start_server(relay.serve, addresses[me], PORT, limit=READ_BUFFER_BYTES)
    await asyncio.sleep(due_s - DIAL_AHEAD_S - time.time())
    async with asyncio.TaskGroup() as tasks:
        for peer in peers_to_dial(me):
            reader, writer = await asyncio.open_connection(addresses[peer], PORT, limit=READ_BUFFER_BYTES)
            tasks.create_task(relay.serve(reader, writer))
        for block, (phase, miner) in enumerate(BLOCKS):
            await asyncio.sleep(due_s - time.time())
            if miner == me:
                relay.accept(block)
            due_s += phase.gap_s
        await asyncio.Future()  # until the emulation ends


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1]), sys.argv[2].split(","), float(sys.argv[3])))
