"""The connection to a Dask scheduler, for studies and for runs on real nodes."""

import importlib.metadata
from collections.abc import Callable, Mapping
from typing import Any, Final

from distributed import Client, Security

from quorbit.launch import dask_tls
from quorbit.launch.source_digest import source_digest

CONNECT_TIMEOUT_S: Final = 10
"""Timeout in seconds for connecting to the scheduler."""
ANSWER_TIMEOUT_S: Final = 60
"""Time in seconds in which a worker must say what code it has."""


def connect(address: str) -> Client:
    """Return a client of the Dask scheduler at `address`.

    Raises ValueError if no scheduler answers there, or if a worker has other code.
    """
    _check_security(address)
    dask_tls.dask_setup()
    try:
        client = Client(address, timeout=CONNECT_TIMEOUT_S, set_as_default=False)
    except (OSError, ValueError) as error:
        with_key = " with this key" if address.startswith("tls://") else ""
        raise ValueError(f"{address}: no Dask scheduler answers there{with_key}") from error
    try:
        if workers := sorted(client.nthreads()):
            _check_workers(client, workers)
    except BaseException:
        client.close()
        raise
    return client


def _check_security(address: str) -> None:
    """Raise ValueError if Dask's settings do not fit the address. Dask itself would hang, and print a traceback."""
    security = Security()
    tls = security.get_tls_config_for_role("client")
    if address.startswith("tls://") and not (tls["ca_file"] and tls["cert"]):
        raise ValueError(f"{address}: needs a key; set Dask's variables for TLS, as docs/large-jobs.md shows")
    if security.require_encryption and (address.startswith("tcp://") or "://" not in address):
        raise ValueError(f"{address}: Dask's settings require encryption; begin the address with tls://")


def no_workers(address: str) -> str:
    return f"{address}: the scheduler has no workers; start some with: {worker_command(address)}"


def worker_command(address: str) -> str:
    """Return the command that starts a worker with one thread for each core of a machine."""
    # `--nworkers auto` ignores `--nthreads`, and makes threads from five cores on. By default, Dask would also pause or
    # kill a worker that needs more than its core's share of the memory. Its status pages ask for no key.
    command = f"dask worker {address} --nworkers -1 --nthreads 1 --memory-limit 0 --dashboard-address 127.0.0.1:0"
    if not address.startswith("tls://"):
        return command
    return f"{command} --preload {dask_tls.__name__} --preload-nanny {dask_tls.__name__}"


def check_same_code(worker: str, theirs: Mapping[str, str], ours: Mapping[str, str]) -> None:
    """Raise ValueError unless a worker's versions and hashes are those of this machine."""
    for name, value in ours.items():
        if theirs.get(name) != value:
            found = f"{name} {theirs[name]}" if name in theirs else f"other or no {name}"
            raise ValueError(f"{worker} has {found}, but this machine has {value}: install that there, and restart it")


def _check_workers(client: Client, workers: list[str]) -> None:
    def ask(function: Callable[..., object], *arguments: str) -> dict[str, Any]:
        try:
            answers: dict[str, Any] = client.run(
                function, *arguments, workers=workers, on_error="return", callback_timeout=ANSWER_TIMEOUT_S
            )
        except OSError as error:
            if not client.nthreads().keys() >= set(workers):
                return {}  # a cluster on demand has just stopped one; each job checks its worker again
            raise ValueError(f"one of the workers {', '.join(workers)} does not answer: restart it") from error
        return answers

    # Only a function of the standard library is certain to exist on a worker.
    ours = {"Quorbit": importlib.metadata.version("quorbit")}
    for worker, found in ask(importlib.metadata.version, "quorbit").items():
        check_same_code(f"worker {worker}", {"Quorbit": found} if isinstance(found, str) else {}, ours)
    for worker, found in ask(source_digest).items():
        check_same_code(f"worker {worker}", found if isinstance(found, dict) else {}, source_digest())
