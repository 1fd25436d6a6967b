"""A genesis and blocks with content, for tests of the RPC and of ABCI."""

from quorbit.consensus.messages import Block, Content, LanePayload
from quorbit.node.applications.abci import Genesis

CHAIN = Genesis("quorbit", 1_795_305_600 * 10**9, (bytes(32), b"\1" * 32), (1, 3), 1000, b'{"start": 2}')


def child_with(parent, transactions):
    """Build the child of `parent` that has `transactions`. Blocks are a quarter of a second apart."""
    height, size_bytes = parent.height + 1, sum(map(len, transactions))
    content = Content(time_ns=height * 250_000_000, transactions=transactions)
    payload = LanePayload(parent.payload.end, len(transactions), size_bytes, (), content)
    return Block(parent.id, height, height, 1, payload)
