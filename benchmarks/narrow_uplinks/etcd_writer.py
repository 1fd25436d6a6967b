"""Makes the etcd beside it the leader, and writes to it at rising rates, without waiting for replies.

Its argument is the addresses of the other members. For each rate it prints a line of JSON with the time at which each
write was acknowledged, in seconds from the start of that phase. It exits with an error if a write fails, or if the
leader changes.
"""

import asyncio
import base64
import json
import os
import random
import sys
import time

RATES_PER_S = (7, 14, 19, 22, 26)
"""The last is an overload. After a much higher one, so many small packets arrive at once that the emulation is
invalid."""
VALUE_BYTES = 10_000
LOAD_S = 24
REST_S = 6
"""The pause before each phase."""
_idle = {}
"""The open connections that no request uses, by address."""


def send_times_s(rate_per_s):
    """Return the times of a phase's writes: a Poisson process, given that each third has exactly its share."""
    rng, third_s = random.Random(rate_per_s), LOAD_S / 3
    return sorted((third + rng.random()) * third_s for third in range(3) for _ in range(round(rate_per_s * third_s)))


async def ask(what, body=b"{}", address="127.0.0.1"):
    """Call etcd's HTTP gateway, and return its reply."""
    pool = _idle.setdefault(address, [])
    reader, writer = pool.pop() if pool else await asyncio.open_connection(address, 2379)
    writer.write(b"POST /v3/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (what, len(body), body))
    head = (await reader.readuntil(b"\r\n\r\n")).lower()
    if not head.startswith(b"http/1.1 200"):
        sys.exit(f"{what.decode()} failed: {head.splitlines()[0].decode()}")
    reply = await reader.readexactly(int(head.split(b"content-length: ")[1].split()[0]))
    pool.append((reader, writer))
    return json.loads(reply)


async def take_leadership(peers):
    """Make the local etcd the leader, and return its term."""
    while True:
        own = await ask(b"maintenance/status")
        own_id = own["header"]["member_id"]
        if own.get("leader") == own_id:
            return own["raftTerm"]
        for peer in peers:
            if (await ask(b"maintenance/status", address=peer))["header"]["member_id"] == own.get("leader"):
                await ask(b"maintenance/transfer-leadership", json.dumps({"targetID": own_id}).encode(), peer)
        await asyncio.sleep(0.5)


async def write_phase(rate_per_s):
    """Send the writes of one phase, and return the time at which each was acknowledged."""
    body = b'{"key":"aw==","value":"%s"}' % base64.b64encode(os.urandom(VALUE_BYTES))
    began_s = time.monotonic()

    async def write(at_s):
        await asyncio.sleep(began_s + at_s - time.monotonic())
        await ask(b"kv/put", body)
        return round(time.monotonic() - began_s, 4)

    return await asyncio.gather(*map(write, send_times_s(rate_per_s)))


async def main(peers):
    term = await take_leadership(peers)
    print("leading")
    for rate_per_s in RATES_PER_S:
        await asyncio.sleep(REST_S)
        done_s = await write_phase(rate_per_s)
        if (await ask(b"maintenance/status"))["raftTerm"] != term:
            sys.exit(f"the leader changed at {rate_per_s} writes per s")
        print(json.dumps({"rate_per_s": rate_per_s, "done_s": done_s}))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1].split(",")))
