"""The settings with which a node serves RPC, and the address at which a client finds each node."""

from bisect import bisect_right
from typing import Final

import msgspec

from quorbit.node.applications.abci import Genesis

LOOPBACK: Final = "127.0.0.1"
FIRST_PORT, PORT_STEP = 26657, 10
"""Node 0 listens on CometBFT's RPC port. The step skips 26658, on which ABCI applications listen by default."""
NOT_ADMITTED, NOT_EXECUTED = "error on broadcastTxCommit: ", "; the request was not executed"
"""The beginning and the end of errors after which a transaction is certainly not in the mempool."""


def url_of(port: int) -> str:
    return f"http://{LOOPBACK}:{port}"


class ClientRoute(msgspec.Struct, frozen=True):
    """The one-way delays between the clients' location and one node, as they change over time."""

    location: str
    times_ns: list[int]
    """The time from which each entry of the two lists of delays applies."""
    request_ns: list[int | None]
    """The delays to the node; None while there is no route."""
    reply_ns: list[int | None]

    def delay_ns(self, now_ns: int, is_reply: bool) -> int | None:
        """Return the delay of a request or reply that is sent at `now_ns`, or None if there is no route."""
        return (self.reply_ns if is_reply else self.request_ns)[max(0, bisect_right(self.times_ns, now_ns) - 1)]


class RpcSettings(msgspec.Struct, frozen=True):
    """The port of one node, the chain's genesis, and the route from the clients to the node."""

    port: int
    genesis: Genesis
    commit_timeout_s: float
    """The wall-clock time for which `broadcast_tx_commit` waits."""
    route: ClientRoute | None = None
    """None if clients have no location, so that their requests are not delayed."""
