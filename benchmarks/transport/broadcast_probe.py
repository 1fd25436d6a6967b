"""Broadcasts over the kernel's TCP: broadcast_probe.py NUMBER ALL_ADDRESSES TRANSPORT BYTES PERIOD_S

The hosts take turns to send a block to all others. A receiver prints the number of the pair, the turn, and the
milliseconds that the block took.
"""

import asyncio
import socket
import struct
import sys
import time
from contextlib import suppress

from cases import TRANSPORTS
from tcp_probe import PORT, connect, set_restart_after_idle

HEADER = struct.Struct("!IId")  # sender, turn, time of sending
START_S = 2
"""Time for all hosts to listen."""


async def main():
    number, addresses, keys = int(sys.argv[1]), sys.argv[2].split(","), TRANSPORTS[sys.argv[3]]
    size_bytes, period_s = int(sys.argv[4]), float(sys.argv[5])

    async def listen(reader, _):
        with suppress(asyncio.IncompleteReadError, ConnectionError):  # a peer is stopped at the end
            while True:
                sender, turn, sent_s = HEADER.unpack_from(await reader.readexactly(size_bytes))
                print(sender * len(addresses) + number, turn, f"{(time.monotonic() - sent_s) * 1000:.2f}", flush=True)

    set_restart_after_idle(keys.get("restart_after_idle", True))
    await asyncio.start_server(listen, sock=socket.create_server(("", PORT)), limit=1 << 24)
    await asyncio.sleep(START_S)
    others = addresses[:number] + addresses[number + 1 :]
    peers = [(await asyncio.open_connection(sock=connect(address, keys)))[1] for address in others]
    while True:
        turn = int(time.monotonic() // period_s) + 1  # all hosts share this clock
        await asyncio.sleep(turn * period_s - time.monotonic() + 0.001)
        if turn % len(addresses) == number:
            block = HEADER.pack(number, turn, time.monotonic()).ljust(size_bytes)
            for peer in peers:
                peer.write(block)


if __name__ == "__main__":
    asyncio.run(main())
