"""CometBFT's RPC over real sockets, in front of an executor whose blocks the test commits.

Expected encodings and error texts are those of CometBFT 0.38: `rpc/core` and `rpc/jsonrpc/server`.
"""

import asyncio
import json
import shutil
import socket
import subprocess
from base64 import b64encode
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

import aiohttp
import pytest

from quorbit.application import account_key, address_of, sign_transfer
from quorbit.cli import main
from quorbit.commands import ledger_client
from quorbit.consensus.messages import GENESIS
from quorbit.node.applications.execution import Executor
from quorbit.node.applications.registry import ApplicationConfig
from quorbit.node.handler_timeout import OverdueError
from quorbit.node.rpc import http_server
from quorbit.node.rpc.json_rpc import RpcError
from quorbit.node.rpc.methods import RpcMethods, format_time
from quorbit.node.rpc.settings import NOT_EXECUTED, ClientRoute, RpcSettings
from quorbit.node.store import MemoryArchive
from quorbit.node.trace_observers import Trace
from quorbit.node.transactions.client_intake import Admission
from tests.node.served_chain import CHAIN, child_with

PAYMENT = sign_transfer(account_key("alice"), address_of("bob"), 5, 0)
HASH = sha256(PAYMENT).hexdigest().upper()


class Node:
    """A replica without consensus: it commits each admitted transaction in a block of its own, unless `halted`."""

    def __init__(self):
        self.executor = Executor(0, ApplicationConfig(name="ledger"), MemoryArchive(), Trace([]))
        self.executor.start(0)
        self.tip, self.halted, self.refusal, self.port = GENESIS, False, None, 0
        self.methods = RpcMethods(0, "sat/s1/00/00", RpcSettings(0, CHAIN, 60), self.executor, self.submit)

    def submit(self, transaction):
        if self.refusal or self.executor.history.find(sha256(transaction).digest()):
            return Admission(self.refusal or "duplicate")
        reply = self.executor.check(transaction, 0)
        if not reply.code and not self.halted:
            asyncio.get_running_loop().call_soon(self.commit, transaction)
        return Admission("invalid" if reply.code else None, reply)

    def commit(self, *transactions):
        self.tip = child_with(self.tip, transactions)
        self.executor.history.append(self.tip)
        self.executor.apply_through(self.tip.height, 0)

    async def travel(self, is_reply):
        if self.refusal == "no route":
            raise RpcError("no route")

    async def raw(self, request):
        """Send bytes, and return the status code and the body of the response."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        try:
            writer.write(request)
            head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
            if " 100 " in head:
                head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
            body = await reader.readexactly(int(head.partition("content-length:")[2].split()[0]))
        finally:
            writer.transport.abort()
        return int(head.split()[1]), json.loads(body) if "application/json" in head else body

    async def http(self, target, body=b"", method="POST", **headers):
        headers = {"Host": f"127.0.0.1:{self.port}", "Content-Length": len(body)} | headers
        lines = "".join(f"{name.replace('_', '-')}: {value}\r\n" for name, value in headers.items())
        return await self.raw(f"{method} {target} HTTP/1.1\r\n{lines}\r\n".encode() + body)

    async def get(self, target):
        return (await self.http(target, method="GET"))[1]

    async def post(self, request):
        return (await self.http("/", json.dumps(request).encode()))[1]

    async def call(self, method, params=None):
        return await self.post({"jsonrpc": "2.0", "id": "a", "method": method, "params": params})


@pytest.fixture
async def node():
    node = Node()
    async with http_server.listen(0, node.methods.table(), node.travel) as node.port:
        yield node


def base64(data):
    return b64encode(data).decode()


async def test_a_committed_transaction_is_found_by_hash_in_its_block_and_in_the_state(node):
    root = node.executor.root.hex().upper()
    done = await node.call("broadcast_tx_commit", {"tx": base64(PAYMENT)})
    empty = {
        "code": 0,
        "data": None,
        "log": "",
        "info": "",
        "gas_wanted": "0",
        "gas_used": "0",
        "events": [],
        "codespace": "",
    }
    result = {"check_tx": empty, "tx_result": empty, "hash": HASH, "height": "1"}
    assert done == {"jsonrpc": "2.0", "id": "a", "result": result}
    found = {"hash": HASH, "height": "1", "index": 0, "tx_result": empty, "tx": base64(PAYMENT)}
    assert await node.get(f"/tx?hash=0x{HASH}") == {"jsonrpc": "2.0", "id": -1, "result": found}
    assert (await node.call("tx", [base64(bytes.fromhex(HASH)), False]))["result"] == found
    node.commit()
    first, second = [(await node.get(target))["result"] for target in ("/block?height=1", "/block")]
    assert first["block"]["data"]["txs"] == [base64(PAYMENT)]
    assert first["block"]["header"]["time"] == "2026-11-22T00:00:00.25Z"
    # A header has the state root after the previous block.
    assert first["block"]["header"]["app_hash"] == root
    assert second["block"]["header"]["app_hash"] == node.executor.root.hex().upper() != root
    assert second["block"]["header"]["last_block_id"] == first["block_id"]
    sync = (await node.get("/status"))["result"]["sync_info"]
    assert (sync["latest_block_height"], sync["latest_block_hash"]) == ("2", second["block_id"]["hash"])


async def test_before_the_first_block_there_is_a_status_and_a_genesis(node):
    assert (await node.get("/block"))["result"]["block"] is None
    status, genesis = (await node.get("/status"))["result"], (await node.get("/genesis"))["result"]["genesis"]
    assert status["sync_info"]["latest_block_height"] == "0"
    address = sha256(CHAIN.keys[0]).hexdigest()[:40].upper()
    assert status["validator_info"]["address"] == genesis["validators"][0]["address"] == address
    assert (genesis["genesis_time"], genesis["app_state"]) == ("2026-11-22T00:00:00Z", {"start": 2})
    assert b"/abci_query?path=_&data=_&height=_&prove=_\n" in await node.get("/")


async def test_bytes_are_read_in_each_of_their_encodings(node):
    form = await node.http("/abci_query", b"path=%22balance%22&data=%22bob%22")
    responses = [
        form[1],
        await node.get('/abci_query?path="balance"&data="bob"'),
        await node.get("/abci_query?path=balance&data=0x626F62&height=0&prove=false&unknown=1"),
        await node.get(f'/abci_query?path=0x{b"balance".hex()}&data="b\\u006fb"'),
        await node.call("abci_query", {"path": "balance", "data": "626f62", "height": "0"}),
        await node.call("abci_query", ["balance", "626F62", 0, False]),
    ]
    assert {each["result"]["response"]["value"] for each in responses} == {base64(b"1000000")}


async def test_a_failed_check_is_a_result_and_a_refusal_is_an_error(node):
    refused = (await node.get('/broadcast_tx_sync?tx="x"'))["result"]
    assert refused == {
        "code": 1,
        "data": "",
        "log": "not a transfer",
        "codespace": "",
        "hash": sha256(b"x").hexdigest().upper(),
    }
    refused = (await node.get('/broadcast_tx_commit?tx="x"'))["result"]
    assert (refused["check_tx"]["code"], refused["height"]) == (1, "0")
    assert (await node.get(f"/broadcast_tx_sync?tx=0x{PAYMENT.hex()}"))["result"]["code"] == 0
    for node.refusal, text in (
        (None, "tx already exists in cache"),
        ("too_large", "Tx too large. Max size is 1000, but got 144"),
        ("mempool_full", "mempool is full"),
        ("no route", "no route"),
    ):
        error = (await node.get(f"/broadcast_tx_sync?tx=0x{PAYMENT.hex()}"))["error"]
        assert (error["code"], error["message"]) == (-32603, "Internal error")
        assert error["data"].startswith(text)


async def test_waiting_for_a_commit_times_out(node):
    node.halted = True
    methods = RpcMethods(0, "", RpcSettings(0, CHAIN, 0.001), node.executor, node.submit)
    with pytest.raises(RpcError, match="timed out waiting for tx to be included in a block"):
        await methods.broadcast_tx_commit(PAYMENT)
    assert not methods._waiting


async def test_a_batch_is_answered_in_order_without_its_notifications(node):
    batch = [{"id": 1, "method": "status"}, {"method": "status"}, 7, {"id": 2, "method": "net_info"}]
    responses = await node.post(batch)
    codes = [(each["id"], each.get("error", {}).get("code")) for each in responses]
    assert codes == [(1, None), (None, -32600), (2, -32601)]
    assert await node.post({"method": "status"}) == b""


def call(method, params):
    return json.dumps({"id": 1, "method": method, "params": params}).encode()


MALFORMED = [
    ("/", b"{", 500, -32700),
    ("/", b'"\xff"', 500, -32700),
    ("/", b"[" * 100_000, 500, -32700),
    ("/", b'{"id": 1e999}', 500, -32700),
    ("/", b"[]", 200, -32600),
    ("/", json.dumps([{"id": 1, "method": "status"}] * 11).encode(), 200, -32600),
    ("/", b'{"id": [], "method": "status"}', 200, -32600),
    ("/", b'{"id": 1, "method": 3}', 200, -32600),
    ("/", b" " * 1_000_001, 400, -32600),
    ("/", call("__init__", {}), 200, -32601),
    ("/", call("block", "1"), 200, -32602),
    ("/", call("block", [1, 2]), 200, -32602),
    *[("/", call("block", {"height": height}), 200, -32602) for height in (1.5, True, "x", [], 10**30)],
    *[("/", call("broadcast_tx_sync", {"tx": tx}), 200, -32602) for tx in ("*", "é", 1, {})],
    ("/", call("abci_query", {"data": "0x61"}), 200, -32602),
    ("/", call("abci_query", {"path": 1}), 200, -32602),
    ("/", call("abci_query", {"prove": True}), 200, -32603),
    ("/", call("abci_query", {"height": "3"}), 200, -32603),
    ("/subscribe", b"", 404, -32601),
    *[(f"/broadcast_tx_sync?tx={tx}", b"", 500, -32602) for tx in ("text", "0x1", "0xzz", '"a', '"%ff"', "[1]")],
    ("/abci_query?path=%ff", b"", 500, -32602),
    *[(f"/block?height={height}", b"", 500, -32603) for height in (0, -1, 1)],
    ("/tx", b"", 500, -32603),
    ("/tx?hash=0x00", b"", 500, -32603),
    *[(target, b"", 500, -32603) for target in ("/block_results", "/validators?height=2", "/validators?page=2")],
    *[("/", call("tx_search", {"query": query}), 200, -32603) for query in ("", "app.key='a'", "tx.hash='0'")],
    *[
        ("/", call("tx_search", {"query": "tx.height=1", **more}), 200, -32603)
        for more in ({"prove": True}, {"order_by": "x"})
    ],
    ("/status", b"a=1&" * 1000, 500, -32600),
    ("/status?" + "a" * (1 << 20), b"", 400, -32600),
]


async def test_malformed_and_oversized_requests_get_errors_and_the_node_goes_on(node, caplog):
    for target, body, status, code in MALFORMED:
        got, response = await node.http(target, body)
        assert (got, response["error"]["code"]) == (status, code), (target[:50], body[:50], response)
    chunked = f"POST / HTTP/1.1\r\nHost: localhost:{node.port}\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n"
    for request in (b"\x00\x01 nonsense\r\n\r\n", chunked.encode()):
        status, response = await node.raw(request)
        assert (status, response["error"]["code"]) == (400, -32600)
    assert (await node.http("/status", method="PUT"))[0] == 405
    assert "result" in (await node.http("/", call("status", {}), Expect="100-continue"))[1]
    assert not caplog.records


async def test_a_body_that_never_ends_times_out(node, monkeypatch):
    monkeypatch.setattr(http_server, "READ_TIMEOUT_S", 0.01)
    status, response = await node.http("/", b"{", **{"Content-Length": 5})
    assert (status, response["error"]["code"]) == (400, -32600)


@pytest.mark.parametrize(("method", "target"), [("query", "/abci_query"), ("check", '/broadcast_tx_sync?tx="x"')])
async def test_a_call_that_the_watchdog_interrupts_gets_an_error_and_the_node_goes_on(node, method, target):
    def hang(*arguments):
        raise OverdueError

    setattr(node.executor._instance, method, hang)
    assert "has not answered in time" in (await node.get(target))["error"]["data"]
    assert node.executor.handling is None  # or the watchdog would end the process
    assert "result" in await node.get("/status")


async def test_connections_beyond_the_limit_are_closed(node, monkeypatch):
    monkeypatch.setattr(http_server, "MAX_CONNECTIONS", 0)
    with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
        await node.get("/status")
    monkeypatch.undo()
    assert "result" in await node.get("/status")


async def test_requests_for_another_host_or_from_a_web_page_are_refused(node):
    target = f"/broadcast_tx_commit?tx=0x{PAYMENT.hex()}"
    for headers in (
        {"Host": f"rebound.example:{node.port}"},
        {"Host": f"127.0.0.1:{node.port}.example"},
        {"Origin": "null"},
        {"Sec_Fetch_Site": "cross-site"},
    ):
        status, response = await node.http(target, **headers)
        assert (status, response["error"]["code"]) == (403, -32600)
    assert node.executor.position == 0
    assert (await node.http(target, Host=f"LOCALHOST:{node.port}", Sec_Fetch_Site="none"))[0] == 200


async def test_the_commands_transfer_and_read_a_balance(node, capsys):
    async def quorbit(*words):
        code = await asyncio.to_thread(main, [*words, "--node", f"http://127.0.0.1:{node.port}"])
        return code, "".join(capsys.readouterr())

    for height in (1, 2):
        code, text = await quorbit("transfer", "alice", "dave", "1500")
        assert code == 0
        assert text.startswith(f"alice paid 1,500 to dave: final in block {height} after ")
    assert await quorbit("balance", "dave") == (0, "dave has 3,000 as of block 2\n")
    assert await quorbit("transfer", "dave", "bob", "3001") == (1, "the transfer was refused: insufficient funds\n")
    node.refusal = "mempool_full"
    code, text = await quorbit("transfer", "dave", "bob", "1")
    assert code == 1
    assert "mempool is full" in text
    assert await asyncio.to_thread(main, ["balance", "bob", "--node", "ftp://x"]) == 2


async def test_equal_transfers_at_two_nodes_at_once_are_different_transactions(node, capsys):
    other = Node()
    async with http_server.listen(0, other.methods.table(), other.travel) as other.port:
        for each in (node, other):
            words = ["transfer", "alice", "bob", "5", "--node", f"http://127.0.0.1:{each.port}"]
            assert await asyncio.to_thread(main, words) == 0
    # Both have the same nonce, so the later one is refused, and its command tries the next nonce.
    node.commit(*other.executor.history.get(1).block.transactions)
    assert [reply.code for reply in node.executor.history.get(2).replies] == [3]


async def test_a_sender_that_cannot_pay_gets_one_sentence(node, capsys):
    node.commit(sign_transfer(account_key("alice"), address_of("bob"), 1, 2**64 - 1))
    for sender, code, reason in (("alice", 1, "nonce already used"), (address_of("bob").hex(), 2, "cannot sign")):
        words = ["transfer", sender, "carol", "5", "--node", f"http://127.0.0.1:{node.port}"]
        assert await asyncio.to_thread(main, words) == code
        assert reason in capsys.readouterr().err


async def test_transactions_are_searched_by_hash_and_by_height_in_pages(node, monkeypatch):
    async def search(query, **more):
        result = (await node.call("tx_search", {"query": query, **more}))["result"]
        return [(int(each["height"]), each["index"]) for each in result["txs"]], int(result["total_count"])

    assert await search(f"tx.hash='{HASH}'") == ([], 0)  # CosmJS polls until there is one
    node.commit(b"a", PAYMENT)
    node.commit()
    node.commit(*(b"%d" % number for number in range(101)))
    by_url = (await node.get(f"/tx_search?query=%22tx.hash='{HASH.lower()}'%22"))["result"]
    assert by_url == {"txs": [(await node.get(f"/tx?hash=0x{HASH}"))["result"]], "total_count": "1"}
    for query in ("tx.height=1", "tx.height < 3", "tx.height>=1 AND tx.height<=2"):
        assert await search(query) == ([(1, 0), (1, 1)], 2)
    assert await search("tx.height=4") == await search("tx.height>3") == ([], 0)
    assert await search("tx.height>1") == ([(3, index) for index in range(30)], 101)
    assert await search("tx.height=3", page="2", per_page="500") == ([(3, 100)], 101)
    assert await search("tx.height>0", per_page="1", order_by="desc") == ([(3, 100)], 103)
    error = (await node.call("tx_search", {"query": "tx.height=3", "page": "5"}))["error"]
    assert error["data"] == "page should be within [1, 4] range, given 5"
    monkeypatch.setattr("quorbit.node.rpc.methods.MAX_SEARCHED_BLOCKS", 2)
    assert "covers 3 blocks" in (await node.call("tx_search", {"query": "tx.height>0"}))["error"]["data"]


async def test_health_info_validators_and_the_results_of_a_block(node):
    assert (await node.get("/health"))["result"] == {}
    submitted = (await node.get('/broadcast_tx_async?tx="x"'))["result"]
    assert (submitted["code"], submitted["hash"]) == (0, sha256(b"x").hexdigest().upper())  # although its check fails
    node.commit(PAYMENT, b"x")
    root = base64(node.executor.root)
    assert (await node.get("/abci_info"))["result"]["response"] == {
        "last_block_height": "1",
        "last_block_app_hash": root,
    }
    results = (await node.get("/block_results"))["result"]
    assert (results["height"], [each["code"] for each in results["txs_results"]]) == ("1", [0, 1])
    listed = (await node.get("/validators?per_page=1"))["result"]
    assert (listed["block_height"], listed["count"], listed["total"]) == ("2", "1", "2")
    assert (listed["validators"][0]["address"], listed["validators"][0]["voting_power"]) == (
        CHAIN.address(1).hex().upper(),
        "3",
    )


@pytest.mark.validate
async def test_the_high_level_client_of_cosmjs_gets_its_confirmation(node, tmp_path):
    async def run(*words):
        return await asyncio.to_thread(subprocess.run, words, capture_output=True, text=True, timeout=150, check=False)

    if not (shutil.which("node") and shutil.which("npm")):
        pytest.skip("Node.js is not installed")
    install = ["npm", "install", "--prefix", str(tmp_path), "--ignore-scripts", "--no-audit", "--fetch-retries=0"]
    if (await run(*install, "@cosmjs/stargate@0.39.0", "@cosmjs/tendermint-rpc@0.39.0")).returncode:
        pytest.skip("npm cannot install CosmJS")
    script, url = (
        shutil.copy(Path(__file__).with_name("stargate_client.cjs"), tmp_path),
        f"http://127.0.0.1:{node.port}",
    )
    node.commit()  # CosmJS rejects the status of a chain without blocks
    done = await run("node", script, url, PAYMENT.hex())
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == {
        "chain": "quorbit",
        "code": 0,
        "heights": [2, 2, 2],
        "hashes": [HASH, HASH],
        "missing": None,
        "results": 1,
        "powers": [3, 1],
        "submitted": 32,
        "websocket": f"websockets are not supported; use {url}",
    }


async def test_each_request_on_a_websocket_is_refused(node):
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"ws://127.0.0.1:{node.port}/websocket") as client,
    ):
        for request, request_id in (('{"id": 7, "method": "subscribe"}', 7), ("{", None), ("[]", None)):
            await client.send_str(request)
            response = await client.receive_json()
            assert (response["id"], response["error"]["code"]) == (request_id, -32601)


async def test_a_node_confirms_nothing_after_a_safety_violation(node):
    node.halted = True
    waiting = asyncio.create_task(node.methods.broadcast_tx_commit(PAYMENT))
    await asyncio.sleep(0)
    node.methods.halt("two roots")
    node.commit(PAYMENT)
    with pytest.raises(RpcError, match="a safety check has failed: two roots"):
        await waiting
    broadcasts = [f'/broadcast_tx_{mode}?tx="x"' for mode in ("async", "sync", "commit")]
    for target in (*broadcasts, f"/tx?hash=0x{HASH}", '/tx_search?query="tx.height=1"', "/health"):
        assert (await node.get(target))["error"]["data"].endswith("two roots")
    assert "result" in await node.get('/abci_query?path="balance"&data="bob"')


async def until(condition):
    async with asyncio.timeout(100):
        while not condition():
            await asyncio.sleep(0.005)


async def test_idle_connections_are_closed_but_not_one_that_waits_for_a_commit(node, monkeypatch):
    node.halted = True
    waiting = asyncio.create_task(node.call("broadcast_tx_commit", {"tx": base64(PAYMENT)}))
    await until(lambda: node.methods._waiting)
    monkeypatch.setattr(http_server, "IDLE_TIMEOUT_S", 0.02)
    for request in (b"", b"GET /sta", b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n"):
        reader, writer = await asyncio.open_connection("127.0.0.1", node.port)
        writer.write(request)
        with suppress(ConnectionResetError):
            await asyncio.wait_for(reader.read(), 60)  # it returns when the node closes the connection
        writer.transport.abort()
    node.commit(PAYMENT)
    assert (await waiting)["result"]["height"] == "1"


async def test_unsent_replies_are_limited_and_discarded_with_their_connection(node, monkeypatch):
    node.commit(bytes(700_000))
    monkeypatch.setattr(http_server, "MAX_UNSENT_BYTES", 1_000_000)
    batch = json.dumps([{"id": 1, "method": "block"}] * 10)
    with socket.create_connection(("127.0.0.1", node.port)) as deaf:
        deaf.sendall(f"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(batch)}\r\n\r\n{batch}".encode())
        await until(lambda: http_server._Connection.unsent_bytes() > 1_000_000)
        status, response = await node.http("/block")
        assert (status, response["error"]["code"]) == (503, -32603)
        assert "result" in await node.get("/status")
    await until(lambda: not http_server._Connection.opened)
    monkeypatch.setattr(http_server, "IDLE_TIMEOUT_S", 0.05)
    with socket.create_connection(("127.0.0.1", node.port)) as deaf:
        deaf.sendall(f"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(batch)}\r\n\r\n{batch}".encode())
        await until(lambda: http_server._Connection.opened)
        await until(lambda: not http_server._Connection.opened)
    assert http_server._Connection.unsent_bytes() == 0


async def pay(node, capsys):
    code = await asyncio.to_thread(main, ["transfer", "alice", "dave", "25", "--node", f"http://127.0.0.1:{node.port}"])
    return code, "".join(capsys.readouterr())


@pytest.mark.parametrize("kept", [True, False])
async def test_a_transfer_whose_node_dies_is_looked_up_and_paid_once(node, capsys, monkeypatch, kept):
    def die(transaction):
        node.methods._submit = node.submit
        for transport in http_server._Connection.opened.values():
            transport.abort()
        return node.submit(transaction) if kept else Admission(None)

    monkeypatch.setattr(ledger_client, "LOOKUP_INTERVAL_S", 0.001)
    monkeypatch.setattr(ledger_client, "RESEND_S", 0)
    node.methods._submit = die
    code, text = await pay(node, capsys)
    assert (code, text[:41]) == (0, "alice paid 25 to dave: final in block 1 a")
    assert node.executor.query("balance", b"dave").data == b"25"


async def test_an_unknown_outcome_is_not_a_failure_and_comes_with_the_hash(node, capsys, monkeypatch):
    sent = []
    monkeypatch.setattr(ledger_client, "LOOKUP_S", 0)
    node.methods._settings = RpcSettings(0, CHAIN, 0.001)
    node.methods._submit = lambda transaction: sent.append(transaction) or Admission(None)
    code, text = await pay(node, capsys)
    assert code == 3
    assert "the outcome is unknown" in text
    assert text.endswith(f"hash {sha256(sent[0]).hexdigest().upper()}\n")


@pytest.mark.parametrize(("error", "code"), [(f"no route{NOT_EXECUTED}", 1), ("its reply is lost", 3), (None, 130)])
def test_only_a_transfer_that_was_not_executed_has_failed(capsys, monkeypatch, error, code):
    def call(node, method, **parameters):
        raise KeyboardInterrupt if error is None else ledger_client.NodeRefusedError(error)

    monkeypatch.setattr(ledger_client, "LOOKUP_S", 0)
    monkeypatch.setattr(ledger_client, "_query_number", lambda *_: (0, "1"))
    monkeypatch.setattr(ledger_client, "_call", call)
    assert ledger_client.transfer("alice", "bob", 1) == code
    assert ("the outcome is unknown" in capsys.readouterr().err) == (code != 1)


def test_a_route_gives_the_delay_in_effect():
    route = ClientRoute("gs/Berlin", [10, 20], [1, None], [2, None])
    assert [route.delay_ns(at_ns, False) for at_ns in (0, 19, 20)] == [1, 1, None]
    assert route.delay_ns(15, True) == 2


def test_times_have_no_trailing_zeros():
    assert [format_time(at_ns)[17:] for at_ns in (0, 10**10, 1, 10**8)] == ["00Z", "10Z", "00.000000001Z", "00.1Z"]
