"""`quorbit node` (also `python -m quorbit.node`): runs one or more replicas in one process, over an MQTT broker."""

import argparse
import asyncio
import os
import signal
import sqlite3
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

from quorbit.network.mqtt.broker_address import CA_FILE, PASSWORD, USER, BrokerAddress
from quorbit.network.mqtt.connection import BrokerError, new_event_loop
from quorbit.node.contract import ProtocolError, format_protocol_error
from quorbit.node.process.hosted_replica import NodeError, ReplicaAssignment
from quorbit.node.process.lifecycle import Node, NodeAssignment
from quorbit.node.signing import SigningKey
from quorbit.node.watchdog import patience_s
lazy from quorbit.node.process.machine_errors import is_of_machine
lazy from quorbit.node.stepped.node import SteppedNode

DONE, FAILED, MISTAKE = 0, 1, 2
MAX_CLOCK_OFFSET_MS = 100 * 365 * 86_400_000


def main(arguments: Sequence[str] | None = None, *, own_failure_code: int = MISTAKE) -> int:
    """Run a node until the run ends.

    Returns the exit code: 0 on success, 1 if the node or the broker failed, 2 for an error of the user or the protocol.
    An error of the protocol that the machine did not cause gives `own_failure_code`.
    """
    try:
        given = argument_parser().parse_args(arguments)
        assignment = _assignment(given)
    except ValueError as error:
        print(f"quorbit node: {error} (see quorbit node --help)", file=sys.stderr)
        return MISTAKE
    except SystemExit:  # --help
        return DONE
    code = FAILED
    try:
        if given.stepped:
            SteppedNode(assignment).run()
        with asyncio.Runner(loop_factory=new_event_loop) as runner:
            return runner.run(_run_node(assignment))
    except* (NodeError, BrokerError) as errors:
        print(f"quorbit node: {_first(errors)}", file=sys.stderr)
    except* sqlite3.OperationalError as errors:
        folder = assignment.replicas[0].store.absolute().parent
        print(f"quorbit node: cannot write to its store in {folder}: {_first(errors)}", file=sys.stderr)
    except* ProtocolError as errors:
        code = MISTAKE if is_of_machine(_first(errors)) else own_failure_code
        print(format_protocol_error(_first(errors), os.environ), file=sys.stderr)
    return code


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise ValueError(message)


def argument_parser() -> argparse.ArgumentParser:
    parser = _Parser(
        prog="quorbit node",
        description="Run one replica as a process of its own, for a run that `quorbit run --bus mqtt` waits to begin. "
        "To run several replicas in one process, repeat --replica, --key and --store.",
        epilog=f"A password comes from {PASSWORD} or --password-file, a user also from {USER}, the certificate "
        f"authority of an mqtts broker from {CA_FILE}. When restarted after a crash, a node resumes from its "
        "store.",
        allow_abbrev=False,
    )
    parser.add_argument(
        "--broker", required=True, metavar="URL", help="the broker: mqtt://[user@]host[:port], or mqtts://…"
    )
    parser.add_argument("--run", required=True, metavar="RUN", help="the run's name, as quorbit run printed it")
    parser.add_argument("--replica", required=True, metavar="N", type=int, action="append", help="the replica's number")
    parser.add_argument(
        "--key", required=True, metavar="FILE", type=Path, action="append", help="its private key (PEM)"
    )
    parser.add_argument("--password-file", metavar="FILE", type=Path, help="a file with the broker's password")
    parser.add_argument(
        "--store",
        metavar="FILE",
        type=Path,
        action="append",
        help="its store, which you can remove after the run [default: quorbit-RUN-N.sqlite, here]",
    )
    parser.add_argument(
        "--shared-store", action="store_true", help="let other processes read the stores during the run (slower)"
    )
    parser.add_argument(
        "--clock-offset-ms",
        metavar="MS",
        type=float,
        default=0.0,
        help="how far this machine's clock is ahead of the launcher's [default: 0]",
    )
    parser.add_argument(
        "--protocol-folder",
        metavar="DIR",
        type=Path,
        help="the folder with your own protocol and application on this machine [default: as on the launcher's]",
    )
    parser.add_argument("--stepped", action="store_true", help=argparse.SUPPRESS)  # only the launcher starts these
    return parser


def _assignment(given: argparse.Namespace) -> NodeAssignment:
    """Build the node's settings, and read the key and password files. Raises `ValueError` for bad input."""
    if min(given.replica) < 0:
        raise ValueError(f"--replica {min(given.replica)}: must be 0 or more")
    if len(set(given.replica)) < len(given.replica):
        raise ValueError(f"--replica {max(given.replica, key=given.replica.count)}: is given twice")
    if not abs(given.clock_offset_ms) < MAX_CLOCK_OFFSET_MS:
        raise ValueError(f"--clock-offset-ms {given.clock_offset_ms:g}: must be less than 100 years")
    if given.protocol_folder is not None and not given.protocol_folder.is_dir():
        raise ValueError(f"--protocol-folder {given.protocol_folder}: no such folder")
    stores = given.store or [Path(f"quorbit-{given.run}-{replica}.sqlite") for replica in given.replica]
    for option, files in (("--key", given.key), ("--store", stores)):
        if len(files) != len(given.replica):
            raise ValueError(f"{option}: must be given once for each --replica, in the same order")
    try:
        address = BrokerAddress.parse(given.broker)
    except ValueError as error:
        raise ValueError(f"--broker {given.broker if '@' not in given.broker else ''}: {error}") from None
    try:
        address = address.with_credentials(os.environ, given.password_file)
    except OSError as error:
        raise ValueError(f"--password-file {given.password_file}: {error.strerror}") from None
    except ValueError as error:
        option = "--password-file " if str(error).startswith(str(given.password_file)) else ""
        raise ValueError(f"{option}{error}") from None
    replicas = tuple(
        ReplicaAssignment(replica, _key(key), store, given.shared_store)
        for replica, key, store in zip(given.replica, given.key, stores, strict=True)
    )
    offset_ns = round(given.clock_offset_ms * 1e6)
    return NodeAssignment(address, given.run, replicas, patience_s(os.environ), offset_ns, given.protocol_folder)


def _key(file: Path) -> SigningKey:
    try:
        return SigningKey.from_pem(file.read_bytes())
    except ValueError as error:
        raise ValueError(f"--key {file}: {error}") from None
    except OSError as error:
        raise ValueError(f"--key {file}: {error.strerror}") from None


async def _run_node(assignment: NodeAssignment) -> int:
    node = Node(assignment)
    loop = asyncio.get_running_loop()
    for signum in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signum, node.shut_down)
    await node.run()
    return DONE


def _first[E: BaseException](errors: BaseExceptionGroup[E]) -> E:
    error: E | BaseExceptionGroup[E] = errors
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


if __name__ == "__main__":
    sys.exit(main())
