"""The RPC methods of one node, with the parameters, results and error texts of CometBFT 0.38 (`rpc/core`).

In results, `bytes` become base64 and 64-bit integers become strings, as in CometBFT. A height is a position in the
order of commits.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

import msgspec

from quorbit.node.applications import abci
from quorbit.node.applications.execution import Executor
from quorbit.node.applications.history import AppliedBlock
from quorbit.node.applications.interface import Reply, transaction_hash
from quorbit.node.applications.protobuf import Fields
from quorbit.node.rpc.json_rpc import BASE64, BOOLEAN, HEX, INTEGER, TEXT, Json, Method, RpcError
from quorbit.node.rpc.settings import LOOPBACK, RpcSettings
from quorbit.node.transactions.client_intake import Admission

_NO_PROOFS: Final = "proofs are not supported; leave out prove"
_ABSENT_HASHES: Final = ("last_commit", "data", "consensus", "last_results", "evidence")
"""The hashes in a CometBFT header that have no counterpart in Quorbit. They are empty."""
_REFUSALS: Final = {
    "duplicate": "tx already exists in cache",  # clients match this text
    "too_large": "Tx too large. Max size is {limit}, but got {size}",
    "mempool_full": "mempool is full: see workload.mempool_max_bytes",
    "receiver_down": "the replica is down",
}


class RpcMethods:
    """Answers the RPC requests for one replica, from its application, its history of blocks and its mempool."""

    def __init__(
        self,
        me: int,
        endpoint: str,
        settings: RpcSettings,
        executor: Executor,
        submit: Callable[[bytes], Admission],
    ) -> None:
        """Prepare the methods of replica `me` at `endpoint`. `submit` offers a transaction to the replica's mempool."""
        self._me, self._endpoint, self._settings = me, endpoint, settings
        self._genesis = settings.genesis
        self._executor, self._history, self._submit = executor, executor.history, submit
        self._waiting: dict[bytes, asyncio.Future[tuple[int, Reply]]] = {}
        """For each transaction that `broadcast_tx_commit` waits for, by hash, its future height and result."""
        executor.listeners.append(self._confirm)

    def table(self) -> dict[str, Method]:
        """Return a dictionary from each RPC method's name to its handler and parameter types."""
        return {
            "status": Method(self.status, {}),
            "genesis": Method(self.genesis, {}),
            "block": Method(self.block, {"height": INTEGER}),
            "tx": Method(self.tx, {"hash": BASE64, "prove": BOOLEAN}),
            "abci_query": Method(self.abci_query, {"path": TEXT, "data": HEX, "height": INTEGER, "prove": BOOLEAN}),
            "broadcast_tx_sync": Method(self.broadcast_tx_sync, {"tx": BASE64}),
            "broadcast_tx_commit": Method(self.broadcast_tx_commit, {"tx": BASE64}),
        }

    async def status(self) -> Json:
        """Describe the node, its first and latest blocks, and its validator key."""
        genesis, latest = self._genesis, self._executor.position
        node = {
            "protocol_version": {"p2p": str(abci.P2P_VERSION), "block": str(abci.BLOCK_VERSION), "app": "0"},
            "id": genesis.address(self._me).hex(),
            "listen_addr": "mqtt",  # clients require a value, although peers meet at a broker
            "network": genesis.chain_id,
            "version": abci.COMETBFT_VERSION,
            "channels": "",
            "moniker": self._endpoint,
            "other": {"tx_index": "on", "rpc_address": f"tcp://{LOOPBACK}:{self._settings.port}"},
        }
        blocks = self._block_summary("latest", latest) | self._block_summary("earliest", min(1, latest))
        validator = self._validator(self._me) | {"voting_power": str(genesis.powers[self._me])}
        return {"node_info": node, "sync_info": blocks | {"catching_up": False}, "validator_info": validator}

    async def genesis(self) -> Json:
        genesis = self._genesis
        evidence = {
            "max_age_num_blocks": str(abci.EVIDENCE_BLOCKS),
            "max_age_duration": str(abci.EVIDENCE_AGE_S * 10**9),
            "max_bytes": str(abci.EVIDENCE_BYTES),
        }
        document = {
            "genesis_time": format_time(genesis.unix_ns),
            "chain_id": genesis.chain_id,
            "initial_height": "1",
            "consensus_params": {
                "block": {"max_bytes": str(genesis.block_max_bytes), "max_gas": "-1"},
                "evidence": evidence,
                "validator": {"pub_key_types": ["ed25519"]},
                "version": {"app": "0"},
                "abci": {"vote_extensions_enable_height": "0"},
            },
            "validators": [
                self._validator(replica) | {"power": str(power), "name": f"replica/{replica}"}
                for replica, power in enumerate(genesis.powers)
            ],
            "app_hash": "",
            "app_state": msgspec.Raw(genesis.app_state),
        }
        return {"genesis": document}

    async def block(self, height: int | None = None) -> Json:
        """Return the block at `height`, by default the latest."""
        latest = self._executor.position
        if height is None and not latest:
            return {"block_id": _block_id(b""), "block": None}
        height = latest if height is None else height
        if height <= 0:
            raise RpcError(f"height must be greater than 0, but got {height}")
        if height > latest:
            raise RpcError(f"height {height} must be less than or equal to the current blockchain height {latest}")
        genesis, (block, _) = self._genesis, self._history.block(height)
        parent_id = _block_id(self._history.block(height - 1)[0].id if height > 1 else b"")
        header = {
            "version": {"block": str(abci.BLOCK_VERSION)},
            "chain_id": genesis.chain_id,
            "height": str(height),
            "time": format_time(genesis.unix_ns + block.time_ns),
            "last_block_id": parent_id,
            **{f"{name}_hash": "" for name in _ABSENT_HASHES},
            **dict.fromkeys(("validators_hash", "next_validators_hash"), _hex(genesis.validators_hash())),
            "app_hash": _hex(self._history.root(height - 1)),
            "proposer_address": _hex(genesis.address(block.proposer)),
        }
        last_commit = {"height": str(height - 1), "round": 0, "block_id": parent_id, "signatures": []}
        body = {"data": {"txs": block.transactions}, "evidence": {"evidence": []}, "last_commit": last_commit}
        return {"block_id": _block_id(block.id), "block": {"header": header, **body}}

    async def tx(self, hash: bytes = b"", prove: bool = False) -> Json:  # noqa: A002 - CometBFT's name
        """Return the committed transaction with the SHA-256 hash `hash`, and its result."""
        if prove:
            raise RpcError(_NO_PROOFS)
        if not hash:
            raise RpcError("transaction hash cannot be empty")
        height, index = self._history.find(hash) or (0, 0)
        applied = self._history.get(height)
        if applied is None:
            raise RpcError(f"tx ({_hex(hash)}) not found")
        result, transaction = _result(applied.replies[index]), applied.block.transactions[index]
        return {"hash": _hex(hash), "height": str(height), "index": index, "tx_result": result, "tx": transaction}

    async def abci_query(self, path: str = "", data: bytes = b"", height: int = 0, prove: bool = False) -> Json:
        """Query the application's latest state."""
        latest = self._executor.position
        if prove:
            raise RpcError(_NO_PROOFS)
        if height not in (0, latest):
            raise RpcError(f"only the latest height, {latest}, can be queried; leave out height")
        reply = self._executor.query(path, data)
        more = Fields(reply.abci)
        response = {
            "code": reply.code,
            "log": reply.log,
            "info": more.text(4),
            "index": str(more.integer(5)),
            "key": more.data(6) or None,
            "value": reply.data or None,
            "proofOps": None,
            "height": str(more.integer(9) or latest),
            "codespace": more.text(10),
        }
        return {"response": response}

    async def broadcast_tx_sync(self, tx: bytes = b"") -> Json:
        """Submit a transaction, and return the result of the application's check."""
        reply = self._admit(tx)
        codespace, hashed = Fields(reply.abci).text(8), _hex(transaction_hash(tx))
        return {"code": reply.code, "data": _hex(reply.data), "log": reply.log, "codespace": codespace, "hash": hashed}

    async def broadcast_tx_commit(self, tx: bytes = b"") -> Json:
        """Submit a transaction, and wait until this replica has applied it and stored the result."""
        try:
            checked = self._admit(tx)
        except RpcError as error:
            raise RpcError(f"error on broadcastTxCommit: {error}") from None
        hashed, height, applied = transaction_hash(tx), 0, Reply()
        if not checked.code:
            height, applied = await self._until_applied(hashed)
        results = {"check_tx": _result(checked), "tx_result": _result(applied)}
        return results | {"hash": _hex(hashed), "height": str(height)}

    def _admit(self, transaction: bytes) -> Reply:
        """Offer a transaction to the mempool, and return the application's answer. Raises `RpcError` if refused."""
        refusal, reply = self._submit(transaction)
        if refusal is None or reply.code:
            return reply
        raise RpcError(_REFUSALS[refusal].format(limit=self._genesis.block_max_bytes, size=len(transaction)))

    async def _until_applied(self, hashed: bytes) -> tuple[int, Reply]:
        """Wait for the transaction with this hash to be applied, and return its height and result."""
        # Only one request waits for a transaction: the mempool refuses a second one as a duplicate.
        future = self._waiting[hashed] = asyncio.Future[tuple[int, Reply]]()
        try:
            async with asyncio.timeout(self._settings.commit_timeout_s):
                return await future
        except TimeoutError:
            raise RpcError("timed out waiting for tx to be included in a block") from None
        finally:
            if self._waiting.get(hashed) is future:
                del self._waiting[hashed]

    def _confirm(self, applied: AppliedBlock) -> None:
        """Wake the requests that wait for the transactions of a block that has been applied."""
        for transaction, reply in zip(applied.block.transactions, applied.replies, strict=True):
            future = self._waiting.get(transaction_hash(transaction)) if self._waiting else None
            if future is not None and not future.done():
                future.set_result((applied.block.position, reply))

    def _block_summary(self, prefix: str, height: int) -> Json:
        """Describe the block at `height` for `status`, with keys that start with `prefix`."""
        block = self._history.block(height)[0] if height else None
        return {
            f"{prefix}_block_hash": _hex(block.id) if block else "",
            f"{prefix}_app_hash": _hex(self._history.root(height - 1)) if block else "",
            f"{prefix}_block_height": str(height),
            f"{prefix}_block_time": format_time(self._genesis.unix_ns + block.time_ns if block else 0),
        }

    def _validator(self, replica: int) -> Json:
        key = {"type": "tendermint/PubKeyEd25519", "value": self._genesis.keys[replica]}
        return {"address": _hex(self._genesis.address(replica)), "pub_key": key}


def format_time(unix_ns: int) -> str:
    """Format a Unix time in RFC 3339 with nanoseconds, without trailing zeros, as Go does."""
    seconds, nanoseconds = divmod(unix_ns, 10**9)
    fraction = f".{nanoseconds:09d}".rstrip("0").rstrip(".")
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}{fraction}Z"


def _hex(data: bytes) -> str:
    return data.hex().upper()


def _block_id(block_hash: bytes) -> Json:
    """Build the JSON object that CometBFT uses to identify a block. An empty `block_hash` stands for no block."""
    # CometBFT splits blocks into parts. Here a block always has one part.
    return {"hash": _hex(block_hash), "parts": {"total": int(bool(block_hash)), "hash": _hex(block_hash)}}


def _result(reply: Reply) -> Json:
    """Convert a reply to the JSON that CometBFT uses for both ResponseCheckTx and ExecTxResult."""
    more = Fields(reply.abci)
    return {
        "code": reply.code,
        "data": reply.data or None,
        "log": reply.log,
        "info": more.text(4),
        "gas_wanted": str(more.integer(5)),
        "gas_used": str(more.integer(6)),
        "events": [_event(Fields(event)) for event in more.repeated(7)],
        "codespace": more.text(8),
    }


def _event(event: Fields) -> Json:
    attributes = [
        {"key": each.text(1), "value": each.text(2), "index": bool(each.integer(3))}
        for each in map(Fields, event.repeated(2))
    ]
    return {"type": event.text(1), "attributes": attributes}
