"""Validation of `[[client]]` and `[workload]`: locations, target replicas, transaction sources and batches."""

from collections.abc import Iterator
from pathlib import Path

from quorbit.network.tables.table_files import TableError
from quorbit.node.transactions.batches import DIGEST_BYTES
from quorbit.scenario.base import UnreadableError
from quorbit.scenario.files.data_files import Transactions, read_rtts, read_transactions
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.quantities import did_you_mean
from quorbit.scenario.workload import Client, Workload

_CLIENT_ONLY_KEYS = ("mempool_max_bytes", "share")


def check_client(places: Places, client: Client, path: KeyPath) -> Iterator[Mistake]:
    """Check one client's location, target replica and source of transactions."""
    for check in (_check_location, _check_target_replica, _check_transaction_source):
        try:
            yield from check(places, client, path)
        except UnreadableError:
            continue


def check_workload(places: Places) -> Iterator[Mistake]:
    """Check that the `[workload]` table suits the scenario's clients.

    A scenario with clients or an application must not set a transaction rate there. A scenario with neither must not
    set mempool keys.
    """
    workload = places.draft.workload
    has_clients = bool(places.draft.client) or places.draft.application is not None
    if workload.block_bytes is not None:
        yield from _check_exact_size(workload, has_clients)
    if not has_clients:
        for key in _CLIENT_ONLY_KEYS:
            value = getattr(workload, key)
            if value != Workload.model_fields[key].default:
                yield Mistake(("workload", key), "has no effect without a [[client]]", value)
        return
    rate = workload.transactions_per_s
    if rate is not None:
        text = "must be left out with [[client]], because each client has its own rate"
        if not places.draft.client:
            text = "must be left out with [application], whose transactions come from clients; add a [[client]]"
        yield Mistake(("workload", "transactions_per_s"), text, rate)
    if workload.batches is None and workload.block_max_bytes < workload.transaction_bytes:
        text = f"must be at least transaction_bytes = {workload.transaction_bytes}, or clients wait for ever"
        yield Mistake(("workload", "block_max_bytes"), text, workload.block_max_bytes)


def _check_exact_size(workload: Workload, has_clients: bool) -> Iterator[Mistake]:
    """Check that `block_bytes` is not combined with clients, a transaction rate or a different size limit."""
    path, size = ("workload", "block_bytes"), workload.block_bytes
    if has_clients:
        yield Mistake(path, "leaves no room for the transactions of a [[client]]; use block_max_bytes", size)
    elif workload.transactions_per_s is not None:
        yield Mistake(path, "takes the place of transactions_per_s; give one", size)
    elif workload.block_max_bytes != size:
        yield Mistake(path, "takes the place of block_max_bytes; give one", size)


def check_batches(places: Places) -> Iterator[Mistake]:
    """Check that transaction batches (`[workload.batches]`) suit the other keys of `[workload]`."""
    draft, workload = places.draft, places.draft.workload
    if workload.batches is None:
        return
    for key in ("share", "share_interval_ms") if draft.client or draft.application else ():
        if (value := getattr(workload, key)) != Workload.model_fields[key].default:
            yield Mistake(("workload", key), "cannot be combined with [workload.batches]", value, "remove one")
    if workload.block_max_bytes < DIGEST_BYTES:
        text = f"must be at least {DIGEST_BYTES} with [workload.batches], so that a block can name one batch"
        yield Mistake(("workload", "block_max_bytes"), text, workload.block_max_bytes)
    if workload.block_bytes is not None:
        text = "leaves no transactions for [workload.batches]; use transactions_per_s"
        yield Mistake(("workload", "block_bytes"), text, workload.block_bytes)


def _check_location(places: Places, client: Client, path: KeyPath) -> Iterator[Mistake]:
    network, kind = places.draft.network, client.at.partition("/")[0]
    where = (*path, "at")
    if kind not in ("sat", "gs", "net", "lab"):
        text = f"must be an endpoint{places.suggest_endpoint(client.at) or f': {places.kinds} or lab/0'}"
        yield Mistake(where, text, client.at)
    elif (kind == "lab") != network.laboratory:
        text = f'must be lab/0 or another replica\'s endpoint in a network of model = "{network.model}"'
        yield Mistake(where, "needs a laboratory network" if kind == "lab" else text, client.at)
    elif (why := places.endpoint_mistake(client.at)) is not None:
        yield Mistake(where, why, client.at)
    elif kind == "net" and network.terrestrial == "none":
        yield Mistake(where, 'needs [network] terrestrial = "fibre" or a CSV', client.at)
    elif kind == "net" and isinstance(network.terrestrial, Path):
        try:
            known = read_rtts(network.terrestrial)
        except TableError:
            return  # the file has its own check
        name = client.at.removeprefix("net/")
        if known.labelled and name not in places.labels_in(known):
            yield Mistake(where, f"{network.terrestrial.name} has no round-trip times for it", client.at)


def _check_target_replica(places: Places, client: Client, path: KeyPath) -> Iterator[Mistake]:
    if client.to == "nearest":
        return
    if not client.to.startswith("replica/"):
        text = f'must be "nearest" or a replica, such as replica/3{did_you_mean(client.to, ("nearest",))}'
        yield Mistake((*path, "to"), text, client.to)
    elif (why := places.target_mistake(client.to)) is not None:
        yield Mistake((*path, "to"), why, client.to)


def _check_transaction_source(places: Places, client: Client, path: KeyPath) -> Iterator[Mistake]:
    if client.trace is None:
        if client.transactions_per_s is None:
            yield Mistake((*path, "transactions_per_s"), "missing; a client needs it, or a trace")
        return
    if client.transactions_per_s is not None:
        yield Mistake((*path, "trace"), "cannot be combined with transactions_per_s", client.trace.name)
        return
    workload = places.draft.workload
    try:
        read = read_transactions(client.trace, workload.transaction_bytes)
    except TableError as error:
        yield Mistake((*path, "trace"), f"line {error.line} {error.text}", client.trace.name)
        return
    yield from _check_largest_transaction(read, workload, (*path, "trace"), client.trace)


def _check_largest_transaction(read: Transactions, workload: Workload, path: KeyPath, file: Path) -> Iterator[Mistake]:
    longest = int(read.size_bytes.max())
    if workload.batches is None and longest > workload.block_max_bytes:
        text = f"has a transaction of {longest} bytes, but block_max_bytes = {workload.block_max_bytes}"
        yield Mistake(path, text, file.name)
