"""The connection to a Dask scheduler, for studies and for runs on real nodes."""

from __future__ import annotations

from typing import Final

from distributed import Client

CONNECT_TIMEOUT_S: Final = 10
"""Timeout in seconds for connecting to the scheduler."""


def connect(address: str) -> Client:
    """Return a client of the Dask scheduler at `address`. Raises ValueError if no scheduler answers there."""
    try:
        return Client(address, timeout=CONNECT_TIMEOUT_S, set_as_default=False)
    except (OSError, ValueError) as error:
        raise ValueError(f"{address}: no Dask scheduler answers there") from error
