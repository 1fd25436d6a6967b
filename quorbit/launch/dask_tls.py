"""A preload module for Dask, which keeps a broken TLS connection from closing the process's healthy ones.

Python's `ssl` leaves a system call's error in OpenSSL's queue, which all connections of a thread share. The next one
that waits for data then fails with it: https://github.com/python/cpython/issues/148594. In Dask, a peer that
disconnects can cause such an error, so a scheduler would drop workers and clients at random.
"""

import ssl
from contextlib import suppress

from tornado.iostream import IOStream, SSLIOStream


def dask_setup(server: object = None) -> None:
    """Clear the queue whenever Tornado closes a TLS stream, as it does after each error. Dask calls this by name."""
    SSLIOStream.close_fd = _close_and_clear_errors  # type: ignore[method-assign]


def _close_and_clear_errors(self: IOStream) -> None:
    IOStream.close_fd(self)
    with suppress(ssl.SSLError):  # `ssl` has no function that clears the queue, but this failing call does
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).set_ciphers("no such cipher")
