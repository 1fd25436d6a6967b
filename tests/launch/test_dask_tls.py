"""The preload module of a Dask cluster with TLS."""

import asyncio
import socket
from contextlib import closing

import pytest
from distributed import Security
from tornado.iostream import IOStream, SSLIOStream, StreamClosedError

from quorbit.launch.dask_tls import dask_setup


async def connect_pair(security):
    contexts = security.get_listen_args("scheduler"), security.get_connection_args("worker")
    streams = [
        SSLIOStream(each["ssl_context"].wrap_socket(end, server_side=is_server, do_handshake_on_connect=False))
        for each, end, is_server in zip(contexts, socket.socketpair(), (True, False), strict=True)
    ]
    return await asyncio.gather(*(stream.wait_for_handshake() for stream in streams))


@pytest.mark.validate
async def test_a_peer_that_disconnects_leaves_the_other_connections_open(monkeypatch):
    monkeypatch.setattr(SSLIOStream, "close_fd", IOStream.close_fd)
    dask_setup()
    security = Security.temporary()
    (broken, leaving), (healthy, staying) = await connect_pair(security), await connect_pair(security)
    with closing(healthy), closing(staying):
        leaving.close()
        with pytest.raises(StreamClosedError):
            await broken.write(b"hello")
        reading = healthy.read_bytes(5)
        await staying.write(b"hello")
        assert await reading == b"hello"
