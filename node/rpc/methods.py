"""The RPC methods of one node, with the parameters, results and error texts of CometBFT 0.38 (`rpc/core`).

In results, `bytes` become base64 and 64-bit integers become strings, as in CometBFT. A height is a position in the
order of commits.
"""

import asyncio
import re
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import cache
from typing import Final

import msgspec

from quorbit.node.applications import abci
from quorbit.node.applications.execution import ApplicationError, Executor
from quorbit.node.applications.history import AppliedBlock
from quorbit.node.applications.interface import Reply, transaction_hash
from quorbit.node.applications.protobuf import Fields
from quorbit.node.rpc.json_rpc import BASE64, BOOLEAN, HEX, INTEGER, TEXT, Json, Method, RpcError
from quorbit.node.rpc.settings import LOOPBACK, NOT_ADMITTED, RpcSettings
from quorbit.node.transactions.client_intake import Admission

PER_PAGE, MAX_PER_PAGE = 30, 100
MAX_SEARCHED_BLOCKS: Final = 1000
"""Limit on the heights of one search, because the replica waits while the node reads them."""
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
        self._halted = ""
        """The error that replaces all confirmations once a safety check has failed."""
        executor.listeners.append(self._confirm)

    def table(self) -> dict[str, Method]:
        """Return a dictionary from each RPC method's name to its handler and parameter types."""
        pages = {"page": INTEGER, "per_page": INTEGER}
        return {
            "health": Method(self.health, {}),
            "status": Method(self.status, {}),
            "genesis": Method(self.genesis, {}),
            "block": Method(self.block, {"height": INTEGER}),
            "block_results": Method(self.block_results, {"height": INTEGER}),
            "validators": Method(self.validators, {"height": INTEGER, **pages}),
            "tx": Method(self.tx, {"hash": BASE64, "prove": BOOLEAN}),
            "tx_search": Method(self.tx_search, {"query": TEXT, "prove": BOOLEAN, **pages, "order_by": TEXT}),
            "abci_info": Method(self.abci_info, {}),
            "abci_query": Method(self.abci_query, {"path": TEXT, "data": HEX, "height": INTEGER, "prove": BOOLEAN}),
            "broadcast_tx_async": Method(self.broadcast_tx_async, {"tx": BASE64}),
            "broadcast_tx_sync": Method(self.broadcast_tx_sync, {"tx": BASE64}),
            "broadcast_tx_commit": Method(self.broadcast_tx_commit, {"tx": BASE64}),
        }

    def halt(self, violation: str) -> None:
        """Stop accepting and confirming transactions after a safety `violation`. The state can still be read."""
        self._halted = f"this node confirms nothing, because a safety check has failed: {violation}"
        for future in self._waiting.values():
            if not future.done():
                future.set_exception(RpcError(self._halted))

    async def health(self) -> Json:
        self._refuse_if_halted()
        return {}

    async def status(self) -> Json:
        """Describe the node, its first and latest blocks, and its validator key."""
        genesis, latest = self._genesis, self._executor.position
        node = {
            "protocol_version": {"p2p": str(abci.P2P_VERSION), **self._versions()},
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
        height = _checked_height(height, latest, self._history.base.position + 1)
        genesis, (block, _) = self._genesis, self._history.block(height)
        parent_id = _block_id(self._history.block(height - 1)[0].id if height > 1 else b"")
        header = {
            "version": self._versions(),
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

    async def block_results(self, height: int | None = None) -> Json:
        """Return the results of the transactions at `height`, by default the latest."""
        height = _checked_height(height, self._executor.position, self._history.base.position + 1)
        applied = self._history.get(height)
        assert applied is not None, "the block has been applied"
        ignored = dict.fromkeys(("finalize_block_events", "validator_updates", "consensus_param_updates"))
        results = [_result(reply) for reply in applied.replies] or None
        return {"height": str(height), "txs_results": results, **ignored, "app_hash": applied.root}

    async def validators(self, height: int | None = None, page: int = 1, per_page: int = 0) -> Json:
        """Return the validators at `height`, by default the next. They are always those of the genesis."""
        height, powers = _checked_height(height, self._executor.position + 1), self._genesis.powers
        # CometBFT lists them by falling power, then by address.
        replicas = sorted(range(len(powers)), key=lambda replica: (-powers[replica], self._genesis.address(replica)))
        listed = [
            self._validator(replica) | {"voting_power": str(powers[replica]), "proposer_priority": "0"}
            for replica in _page(replicas, page, per_page)
        ]
        return {"block_height": str(height), "validators": listed, "count": str(len(listed)), "total": str(len(powers))}

    async def tx(self, hash: bytes = b"", prove: bool = False) -> Json:  # noqa: A002 - CometBFT's name
        """Return the committed transaction with the SHA-256 hash `hash`, and its result."""
        self._refuse_if_halted()
        if prove:
            raise RpcError(_NO_PROOFS)
        if not hash:
            raise RpcError("transaction hash cannot be empty")
        height, index = self._history.find(hash) or (0, 0)
        applied = self._history.get(height)
        if applied is None:
            raise RpcError(f"tx ({_hex(hash)}) not found")
        return _transaction(applied, index)

    async def tx_search(
        self, query: str = "", prove: bool = False, page: int = 1, per_page: int = 0, order_by: str = ""
    ) -> Json:
        """Return one page of the committed transactions that have the hash or the heights that `query` gives."""
        self._refuse_if_halted()
        if prove:
            raise RpcError(_NO_PROOFS)
        if order_by not in ("", "asc", "desc"):
            raise RpcError("expected order_by to be either `asc` or `desc` or empty")
        hashed, heights = _parse_search(query, range(self._history.base.position + 1, self._executor.position + 1))
        if hashed is not None:
            places = [place] if (place := self._history.find(hashed)) and place[0] in heights else []
        elif len(heights) > MAX_SEARCHED_BLOCKS:
            raise RpcError(f"the query covers {len(heights)} blocks; limit tx.height to {MAX_SEARCHED_BLOCKS}")
        else:
            places = [(at, index) for at in heights for index in range(len(self._history.block(at)[0].transactions))]
        shown, read = _page(places[::-1] if order_by == "desc" else places, page, per_page), cache(self._history.get)
        found = [_transaction(applied, index) for at, index in shown if (applied := read(at))]
        return {"txs": found, "total_count": str(len(places))}

    async def abci_info(self) -> Json:
        """Return an ABCI application's answer to Info, or the height and state root of a Python application."""
        executor = self._executor
        if executor.abci is None:
            return {"response": {"last_block_height": str(executor.position), "last_block_app_hash": executor.root}}
        try:
            info = Fields(executor.call("info", executor.abci.info))
        except ApplicationError as error:
            raise RpcError(str(error)) from None
        versions = {"data": info.text(1), "version": info.text(2), "app_version": str(info.integer(3))}
        return {"response": versions | {"last_block_height": str(info.integer(4)), "last_block_app_hash": info.data(5)}}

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

    async def broadcast_tx_async(self, tx: bytes = b"") -> Json:
        """Submit a transaction, and return its hash without the result of the application's check."""
        self._admit(tx)
        return {"code": 0, "data": "", "log": "", "codespace": "", "hash": _hex(transaction_hash(tx))}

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
            raise RpcError(f"{NOT_ADMITTED}{error}") from None
        hashed, height, applied = transaction_hash(tx), 0, Reply()
        if not checked.code:
            height, applied = await self._until_applied(hashed)
        results = {"check_tx": _result(checked), "tx_result": _result(applied)}
        return results | {"hash": _hex(hashed), "height": str(height)}

    def _refuse_if_halted(self) -> None:
        if self._halted:
            raise RpcError(self._halted)

    def _admit(self, transaction: bytes) -> Reply:
        """Offer a transaction to the mempool, and return the application's answer. Raises `RpcError` if refused."""
        self._refuse_if_halted()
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

    def _versions(self) -> Json:
        application = self._executor.abci
        return {"block": str(abci.BLOCK_VERSION), "app": str(0 if application is None else application.version)}

    def _validator(self, replica: int) -> Json:
        key = {"type": "tendermint/PubKeyEd25519", "value": self._genesis.keys[replica]}
        return {"address": _hex(self._genesis.address(replica)), "pub_key": key}


def format_time(unix_ns: int) -> str:
    """Format a Unix time in RFC 3339 with nanoseconds, without trailing zeros, as Go does."""
    seconds, nanoseconds = divmod(unix_ns, 10**9)
    fraction = f".{nanoseconds:09d}".rstrip("0").rstrip(".")
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}{fraction}Z"


def _checked_height(height: int | None, latest: int, lowest: int = 1) -> int:
    """Return `height`, or `latest` if it is None. Raises `RpcError` if the node does not have that height."""
    height = latest if height is None else height
    if height <= 0:
        raise RpcError(f"height must be greater than 0, but got {height}")
    if height > latest:
        raise RpcError(f"height {height} must be less than or equal to the current blockchain height {latest}")
    if height < lowest:
        raise RpcError(f"height {height} is not available, lowest height is {lowest}")
    return height


def _page[Item](items: Sequence[Item], page: int, per_page: int) -> Sequence[Item]:
    """Return the items on `page`, which counts from 1. Raises `RpcError` if there is no such page."""
    size = min(per_page, MAX_PER_PAGE) if per_page > 0 else PER_PAGE
    pages = max(1, -(-len(items) // size))
    if not 1 <= page <= pages:
        raise RpcError(f"page should be within [1, {pages}] range, given {page}")
    return items[(page - 1) * size : page * size]


def _parse_search(query: str, heights: range) -> tuple[bytes | None, range]:
    """Return the hash that a query of `tx_search` asks for, if any, and those `heights` that it allows."""
    hashed = None
    for condition in map(str.strip, query.split(" AND ")):
        if hashed is None and (match := re.fullmatch(r"tx\.hash *= *'((?:[0-9a-fA-F]{2})+)'", condition)):
            hashed = bytes.fromhex(match[1])
        elif match := re.fullmatch(r"tx\.height *(=|[<>]=?) *([0-9]{1,18})", condition):
            relation, height = match[1], int(match[2])
            start = heights.start if "<" in relation else height + (relation == ">")
            stop = heights.stop if ">" in relation else height + (relation != "<")
            heights = range(max(heights.start, start), min(heights.stop, stop))
        else:
            supported = "tx.hash='HEX', and tx.height with =, <, <=, > or >= and a number, joined by AND"
            raise RpcError(f"cannot search for {condition[:100]!r}: events are not indexed; use {supported}")
    return hashed, heights


def _transaction(applied: AppliedBlock, index: int) -> Json:
    transaction, result = applied.block.transactions[index], _result(applied.replies[index])
    place = {"hash": _hex(transaction_hash(transaction)), "height": str(applied.block.position), "index": index}
    return place | {"tx_result": result, "tx": transaction}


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
