"""Access to the broker: which one a run uses, and the credentials of the launcher and each node."""

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from quorbit.launch.brokers import (
    LOOPBACK,
    Broker,
    BrokerAccount,
    choose_broker,
    free_port,
    write_privately,
)
from quorbit.launch.cleanup import CleanupProcess
from quorbit.network.mqtt.broker_address import BrokerAddress, check_broker
from quorbit.network.mqtt.probe import check_permission
from quorbit.node.process import topics
from quorbit.node.signing import SigningKey


@dataclass(frozen=True)
class Access:
    """The details of a run's broker: the launcher and each node have their own address and credentials."""

    name: str
    """The name of an embedded broker, or the URL of an external one."""
    launcher: BrokerAddress
    nodes: tuple[BrokerAddress, ...]


def broker_named(
    value: str | None, environment: Mapping[str, str], password_file: Path | None = None
) -> Broker | BrokerAddress:
    """Return the MQTT broker that the user chose with `value`.

    `value` is an external broker's URL, the name of a broker to start, or None for the best installed one. Credentials
    for a URL come from `environment` and `password_file`.

    Raises ValueError with a message for the user, or OSError for a file that cannot be read.
    """
    if value is None:
        return choose_broker()
    check_broker(value)
    if "://" in value:
        return BrokerAddress.parse(value).with_credentials(environment, password_file)
    return choose_broker(value)


def open_broker(
    chosen: Broker | BrokerAddress,
    run: str,
    groups: Sequence[Sequence[int]],
    cleanup: CleanupProcess,
    host: str = LOOPBACK,
) -> Access:
    """Start the `chosen` MQTT broker on `host`, and return addresses with credentials for the launcher and each node.

    If `chosen` is the address of an external broker, nothing is started. `groups` lists the replicas of each node.
    """
    # On a broker that is started here, a node's account may publish only as that node's replicas.
    if isinstance(chosen, BrokerAddress):
        return Access(chosen.url, chosen, (chosen,) * len(groups))
    reads = (f"{topics.root(run)}/#",)
    launcher = BrokerAccount.fresh("launcher", topics.written_by_launcher(run), reads)
    nodes = [
        BrokerAccount.fresh(f"node-{group[0]}", [*topics.written_by_node(run, replica) for replica in group], reads)
        for group in groups
    ]
    port = free_port(host)
    cleanup.keep_running(chosen.prepare(cleanup.folder, port, [launcher, *nodes], host=host))

    def address_of(account: BrokerAccount) -> BrokerAddress:
        return BrokerAddress(host, port, user=account.user, password=account.password)

    return Access(chosen.name, address_of(launcher), tuple(map(address_of, nodes)))


async def check_permissions(access: Access, run: str, patience_s: float, *, for_nodes: bool = True) -> None:
    """Raise `BrokerError` if the broker stays away for `patience_s`, or drops the messages of a run.

    `for_nodes` is False if the user starts all nodes, perhaps with other accounts.
    """
    await check_permission(access.launcher, topics.probe_at_launcher(run), patience_s)
    if for_nodes and access.launcher in access.nodes:
        await check_permission(access.launcher, topics.probe_at_node(run), patience_s)


def node_arguments(folder: Path, run: str, keys: Mapping[int, SigningKey], address: BrokerAddress) -> list[str]:
    """Return the command-line arguments of `quorbit node` for the replicas whose private keys are in `keys`.

    The keys and the broker password are written to files in `folder` that only their owner can read.
    """
    arguments = ["--broker", address.url, "--run", run]
    for replica, key in keys.items():
        key_file = folder / f"{replica}.key"
        write_privately(key_file, key.pem().decode())
        arguments += ["--replica", str(replica), "--key", str(key_file)]
    if address.password is not None:
        password_file = folder / f"{min(keys)}.password"
        write_privately(password_file, address.password + "\n")
        arguments += ["--password-file", str(password_file)]
    return arguments


def by_hand_sentences(arguments: Mapping[int, Sequence[str]]) -> list[str]:
    """Return the instructions for starting nodes manually. `arguments` maps each replica to its node's arguments."""
    if not arguments:
        return []
    lines = [f"quorbit node {shlex.join(words)}" for _, words in sorted(arguments.items())]
    return [f"start {len(lines)} nodes by hand, each with its own command:", *lines]
