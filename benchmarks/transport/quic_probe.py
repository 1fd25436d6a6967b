"""Time messages over aioquic, one stream each. Arguments and output are those of `tcp_probe.py`."""

import asyncio
import json
import ssl
import struct
import sys
import time
from datetime import datetime
from pathlib import Path

from aioquic.asyncio import QuicConnectionProtocol, connect, serve
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.events import StreamDataReceived
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

PORT = 9000
HEADER = struct.Struct("!IId")  # connection, step, time of sending
SETTINGS = {"max_data": 1 << 30, "max_stream_data": 1 << 30, "alpn_protocols": ["probe"], "idle_timeout": 600}


class Receiver(QuicConnectionProtocol):
    """Prints how long each stream took."""

    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **keywords)
        self._headers = {}

    def quic_event_received(self, event):
        """Collect a stream's header, and print a line at its end."""
        if isinstance(event, StreamDataReceived):
            header = (self._headers.pop(event.stream_id, b"") + event.data)[: HEADER.size]
            if not event.end_stream:
                self._headers[event.stream_id] = header
            elif len(header) == HEADER.size:
                connection, step, sent_s = HEADER.unpack(header)
                print(connection, step, f"{(time.monotonic() - sent_s) * 1000:.2f}", flush=True)


async def send(script, address):
    """Follow a script whose steps all count from `connect`."""
    await asyncio.sleep(script["start_s"])
    began_s = time.monotonic()
    settings = QuicConfiguration(
        verify_mode=ssl.CERT_NONE, congestion_control_algorithm=script["keys"]["control"], **SETTINGS
    )
    async with connect(address, PORT, configuration=settings) as peer:
        for step, (_, size_bytes, seconds, _) in enumerate(script["steps"]):
            await asyncio.sleep(began_s + seconds - time.monotonic())
            sent_s = time.monotonic() if seconds else began_s  # long sleeps end a thousandth late
            message = HEADER.pack(script["number"], step, sent_s).ljust(size_bytes)
            stream = peer._quic.get_next_available_stream_id(is_unidirectional=True)
            peer._quic.send_stream_data(stream, message, end_stream=True)
            peer.transmit()
        await asyncio.Future()


def server_settings():
    """Make the server's settings, with a self-signed certificate."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "probe")])
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, datetime(2020, 1, 1), datetime(2120, 1, 1))
    return QuicConfiguration(
        is_client=False, certificate=builder.sign(key, hashes.SHA256()), private_key=key, **SETTINGS
    )


async def main():
    """Serve, and run this member's senders until the emulation ends."""
    member, addresses, plan = int(sys.argv[1]), sys.argv[2].split(","), json.loads(Path(sys.argv[3]).read_text())
    await serve("0.0.0.0", PORT, configuration=server_settings(), create_protocol=Receiver)
    own = (send(script, addresses[script["receiver"]]) for script in plan if script["sender"] == member)
    await asyncio.gather(asyncio.Future(), *own)


if __name__ == "__main__":
    asyncio.run(main())
