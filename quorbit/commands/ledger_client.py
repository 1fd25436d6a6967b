"""`quorbit transfer` and `quorbit balance`: a client for the example ledger on the nodes of `quorbit serve`."""

import json
import os
import sys
import time
from base64 import b64decode, b64encode
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from typing import Annotated, Any, Final
from urllib.parse import urlsplit

import typer

from quorbit.commands.terminal import DONE, FAILED, INTERRUPTED, INVALID, print_line
from quorbit.node.applications.interface import transaction_hash
from quorbit.node.applications.ledger import USED_NONCE, account_key, address_of, sign_transfer
from quorbit.node.rpc.settings import FIRST_PORT, NOT_ADMITTED, NOT_EXECUTED, PORT_STEP, url_of

NONCE_ATTEMPTS: Final = 8
"""Number of nonces that a transfer tries. A node may not know yet of the account's latest transfers."""
LOOKUP_S, LOOKUP_INTERVAL_S, RESEND_S = 20.0, 0.5, 10.0
"""For how long and how often a transfer that got no answer is looked up, and after what time it is sent again."""

Node = Annotated[
    str, typer.Option(metavar="N|URL", help="The node to ask: its number, or the URL that quorbit serve printed.")
]


class NodeRefusedError(Exception):
    """A node answered a request with a JSON-RPC error."""


class NoNodeError(typer.BadParameter):
    """Nothing listens at the node's address, so the request was not sent."""


def transfer(
    sender: Annotated[str, typer.Argument(metavar="SENDER", help="The name of the paying account, such as alice.")],
    recipient: Annotated[str, typer.Argument(metavar="RECIPIENT", help="An account's name, or its key in hex.")],
    amount: Annotated[int, typer.Argument(metavar="AMOUNT", min=1, max=2**64 - 1, help="The amount to pay.")],
    node: Node = "0",
) -> int:
    """Pay on a served ledger, and wait for the commit."""
    if address_of(sender) != account_key(sender).public:
        raise typer.BadParameter(f"{sender}: a public key cannot sign; give the account's name", param_hint="SENDER")
    try:
        first, _ = _query_number(node, "nonce", sender)
        for attempt in range(NONCE_ATTEMPTS):
            # Without a random memo, two equal commands that run at once could send the same bytes. Both would be
            # confirmed, and only one paid.
            nonce, memo = min(first + attempt, 2**64 - 1), os.urandom(8)
            transaction = sign_transfer(account_key(sender), address_of(recipient), amount, nonce, memo)
            began_s = time.monotonic()
            try:
                outcome = _commit(node, transaction)
            except KeyboardInterrupt:
                _print_unknown(node, transaction)
                return INTERRUPTED
            if outcome is None:
                _print_unknown(node, transaction)
                return INVALID
            result = outcome
            refusal = result["check_tx"] if result.get("check_tx", {}).get("code") else result["tx_result"]
            if refusal["code"] != USED_NONCE.code:
                break
    except NodeRefusedError as error:
        print(f"the transfer was not made: {error}", file=sys.stderr)
        return FAILED
    if refusal["code"]:
        print(f"the transfer was refused: {refusal['log']}", file=sys.stderr)
        return FAILED
    taken_ms = (time.monotonic() - began_s) * 1e3
    final = f"final in block {result['height']} after {taken_ms:,.0f} ms"
    print_line(f"{sender} paid {amount:,} to {recipient}: {final}\nhash {result['hash']}")
    return DONE


def _commit(node: str, transaction: bytes) -> dict[str, Any] | None:
    """Submit a transaction, and return the result of `broadcast_tx_commit` or `tx`; None if the outcome is unknown.

    Raises `NodeRefusedError` or `NoNodeError` only if the transaction has certainly not entered a mempool.
    """
    encoded, hashed = b64encode(transaction).decode(), b64encode(transaction_hash(transaction)).decode()
    try:
        return _call(node, "broadcast_tx_commit", tx=encoded)
    except (NodeRefusedError, typer.BadParameter) as error:
        if isinstance(error, NoNodeError) or str(error).startswith(NOT_ADMITTED) or str(error).endswith(NOT_EXECUTED):
            raise
        print(f"no confirmation yet ({error}); looking for the transfer for {LOOKUP_S:g} s", file=sys.stderr)
    deadline_s, resent = time.monotonic() + LOOKUP_S, False
    while time.monotonic() < deadline_s:
        with suppress(NodeRefusedError, typer.BadParameter):
            return _call(node, "tx", hash=hashed)
        if not resent and time.monotonic() > deadline_s - LOOKUP_S + RESEND_S:
            # A node that died may have lost it. The same bytes are never applied twice.
            resent = True
            with suppress(NodeRefusedError, typer.BadParameter):
                _call(node, "broadcast_tx_async", tx=encoded)
        time.sleep(LOOKUP_INTERVAL_S)
    return None


def _print_unknown(node: str, transaction: bytes) -> None:
    (host, port), hashed = _address_of_node(node), transaction_hash(transaction).hex().upper()
    advice = f"before you repeat it, ask a node: curl 'http://{host}:{port}/tx?hash=0x{hashed}'"
    print(f"the outcome is unknown: the transfer may be paid, now or later; {advice}\nhash {hashed}", file=sys.stderr)


def balance(
    account: Annotated[str, typer.Argument(metavar="ACCOUNT", help="An account's name, or its key in hex.")],
    node: Node = "0",
) -> int:
    """Read an account's balance from a served ledger."""
    try:
        amount, height = _query_number(node, "balance", account)
    except NodeRefusedError as error:
        print(f"the balance cannot be read: {error}", file=sys.stderr)
        return FAILED
    print_line(f"{account} has {amount:,} as of block {height}")
    return DONE


def _query_number(node: str, path: str, account: str) -> tuple[int, str]:
    """Ask a node for an account's balance or next nonce, as `path` says. Return it and the height of reading."""
    if not account:
        raise typer.BadParameter("an account needs a name, such as alice")
    response = _call(node, "abci_query", path=path, data=address_of(account).hex().encode().hex())["response"]
    value = b64decode(response.get("value") or "")
    if response.get("code") or not value.isdigit():
        raise typer.BadParameter(f'{node}: does not run the application "ledger"', param_hint="--node")
    return int(value), response["height"]


def _call(node: str, method: str, **parameters: str) -> dict[str, Any]:
    """Send one JSON-RPC request and return its result. Raises BadParameter if no node answers."""
    host, port = _address_of_node(node)
    connection = HTTPConnection(host, port)
    request = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters})
    try:
        connection.request("POST", "/", request, {"Content-Type": "application/json"})
        response = json.load(connection.getresponse())
        if "error" in response:
            raise NodeRefusedError(response["error"]["data"])
        return dict(response["result"])
    except ConnectionRefusedError:
        why = f"{node}: no node listens at {host}:{port}; start one with quorbit serve ledger"
        raise NoNodeError(why, param_hint="--node") from None
    except ConnectionError:
        raise NodeRefusedError("the node closed the connection") from None
    except OSError, HTTPException, ValueError, LookupError, TypeError:
        raise typer.BadParameter(f"{node}: {host}:{port} does not answer as a node", param_hint="--node") from None
    finally:
        connection.close()


def _address_of_node(node: str) -> tuple[str, int]:
    """Return the host and port that the value of `--node` refers to."""
    try:
        url = urlsplit(url_of(FIRST_PORT + PORT_STEP * int(node)) if node.isdecimal() else node)
        if url.scheme == "http" and url.hostname and url.port:
            return url.hostname, url.port
    except ValueError:
        pass
    why = f"{node}: must be the number of a node, or a URL such as {url_of(FIRST_PORT)}"
    raise typer.BadParameter(why, param_hint="--node")
