"""The ABCI client against an application on pyabci, an independent implementation of the protocol."""

import asyncio
import socket
import threading
from contextlib import contextmanager, suppress
from traceback import extract_stack

import msgspec
import pytest
from abci import types
from abci.protocol import Protocol
from abci.server import Server

from quorbit.consensus.messages import GENESIS
from quorbit.node.applications import abci
from quorbit.node.applications.abci import AbciConnection, AbciError, AbciParameters, AbciVersionError, Request
from quorbit.node.applications.execution import ApplicationError, Executor
from quorbit.node.applications.protobuf import Fields, encode_message
from quorbit.node.applications.registry import ApplicationConfig
from quorbit.node.handler_timeout import OverdueError
from quorbit.node.rpc.methods import RpcMethods
from quorbit.node.rpc.settings import RpcSettings
from quorbit.node.store import MemoryArchive
from quorbit.node.trace_observers import Trace
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.virtual.simulation import simulate
from tests.node.abci_store import Counters, root_of
from tests.node.served_chain import CHAIN, child_with


@contextmanager
def listening(application, path=None):
    """Serve `application` in a thread, on a Unix socket or a free TCP port, and yield its address."""
    loop, holder = asyncio.new_event_loop(), Server(application)
    holder._server = type("Unstoppable", (), {"close": lambda self: None})()  # pyabci stops with its last client

    def connect():
        return Protocol(application, holder)

    opening = loop.create_unix_server(connect, path) if path else loop.create_server(connect, "127.0.0.1", 0)
    server = loop.run_until_complete(opening)
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield f"unix://{path}" if path else f"tcp://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        server.close()
        loop.run_until_complete(asyncio.sleep(0.01))
        holder.stop()
        loop.run_until_complete(asyncio.sleep(0.01))
        loop.close()


@contextmanager
def executing(address, archive=None):
    config = ApplicationConfig(name="abci", parameters=msgspec.to_builtins(AbciParameters((address,), CHAIN)))
    executor = Executor(0, config, archive or MemoryArchive(), Trace([]))
    try:
        executor.start(0)
        yield executor
    finally:
        executor.stop()


def commit(executor, *blocks):
    tip = GENESIS
    for transactions in blocks:
        executor.history.append(tip := child_with(tip, transactions))
        executor.apply_through(tip.height, 0)
    return tip


@pytest.mark.parametrize("unix", [False, True])
def test_the_application_receives_genesis_and_blocks_and_its_results_reach_the_rpc(unix, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    application = Counters()
    with listening(application, "abci.sock" if unix else None) as address, executing(address) as executor:
        assert executor.root == root_of({"start": 2})
        assert (executor.check(b"a=1", 0).code, executor.check(b"a", 0).code) == (0, 9)
        tip = commit(executor, (b"a=1", b"a=2"))
        assert executor.root == root_of({"start": 2, "a": 3})
        methods = RpcMethods(0, "", RpcSettings(0, CHAIN, 1), executor, None)
        result = asyncio.run(methods.tx(abci.sha256(b"a=2").digest()))["tx_result"]
        response = asyncio.run(methods.abci_query("/", b"a"))["response"]
    event = {"type": "add", "attributes": [{"key": "key", "value": "a", "index": True}]}
    assert (result["data"], result["gas_used"], result["events"]) == (b"3", "3", [event])
    assert (response["key"], response["value"], response["height"]) == (b"a", b"3", "1")
    genesis, block = application.requests["init_chain"], application.requests["finalize_block"]
    assert [(each.pub_key.ed25519, each.power) for each in genesis.validators] == [(bytes(32), 1), (b"\1" * 32, 3)]
    assert (genesis.chain_id, genesis.initial_height, genesis.consensus_params.block.max_bytes) == ("quorbit", 1, 1000)
    assert (block.hash, block.proposer_address) == (tip.id, CHAIN.address(1))
    assert (block.time.seconds, block.time.nanos) == (1_795_305_600, 250_000_000)


def test_a_restart_replays_only_the_blocks_above_the_applications_height():
    application, archive = Counters(), MemoryArchive()
    with listening(application) as address:
        with executing(address, archive) as executor:
            commit(executor, (b"a=1",), (b"a=10",), (b"a=100",))
        # The application loses its last two blocks.
        application.height, application.values, application.calls = 1, {"start": 2, "a": 1}, []
        with executing(address, archive) as executor:
            assert (executor.query("/", b"a").data, application.calls) == (b"111", [2, 3])
        with pytest.raises(ApplicationError, match="remove the state of an earlier run"), executing(address):
            pass


def test_a_request_that_breaks_its_connection_does_not_stop_the_blocks():
    with listening(Counters()) as address, executing(address) as executor:
        assert "failed in CheckTx: it closed the connection" in executor.check(b"raise", 0).log
        assert executor.query("/raise", b"").code == 1
        commit(executor, (b"a=1",))
        assert executor.query("/", b"a").data == b"1"


def test_a_failure_in_a_block_names_the_applications_address_and_no_source_line():
    with listening(Counters()) as address, executing(address) as executor:
        with pytest.raises(ApplicationError) as caught:
            commit(executor, (b"a=1",), (b"a=no number",))
        subject = f"replica 0 at 0 s, after block 1: the ABCI application at {address}"
        cause, _, hint = str(caught.value).partition("; ")
        assert cause == f"{subject} failed in FinalizeBlock: it closed the connection"
        assert hint.startswith("Quorbit calls neither PrepareProposal nor ProcessProposal")
        assert str(executor.blame(["apply"], "has not returned", extract_stack())) == f"{subject} has not returned"


def test_the_response_to_an_interrupted_query_does_not_answer_the_next(monkeypatch):
    def interrupt(read):
        raise OverdueError

    with listening(Counters()) as address, executing(address) as executor:
        with monkeypatch.context() as patch:
            patch.setattr(abci, "read_varint", interrupt)
            with pytest.raises(OverdueError):
                executor.query("/", b"start")
        assert executor.query("/", b"other").data == b"0"


@pytest.mark.parametrize(
    ("response", "reason"),
    [
        (b"\x09" + encode_message((1, encode_message((1, "panic")))), "panic"),
        (b"\x02" + encode_message((2, b"")), "not one of ABCI 2.0"),
        (b"\xff\xff\xff\xff\x7f", "bytes"),
        (b"\x05ab", "closed the connection"),
    ],
)
def test_a_wrong_response_is_reported_with_the_address(response, reason):
    def answer():
        with server.accept()[0] as connection, suppress(OSError):
            connection.recv(100)
            connection.sendall(response)

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=answer)
        thread.start()
        address = f"tcp://127.0.0.1:{server.getsockname()[1]}"
        with pytest.raises(AbciError, match=f"{address} failed in Info: .*{reason}"):
            AbciConnection(address).call(Request.INFO)
        thread.join()


def test_the_applications_version_reaches_the_rpc():
    with listening(Counters()) as address, executing(address) as executor:
        commit(executor, ())
        methods = RpcMethods(0, "", RpcSettings(0, CHAIN, 1), executor, None)
        status, block, info = (asyncio.run(each()) for each in (methods.status, methods.block, methods.abci_info))
    assert status["node_info"]["protocol_version"]["app"] == block["block"]["header"]["version"]["app"] == "7"
    assert (info["response"]["app_version"], info["response"]["last_block_height"]) == ("7", "1")


@pytest.mark.parametrize("changes", [False, True])
def test_ignored_answers_are_noted_with_their_first_height_unless_they_change_nothing(changes):
    class Talkative(Counters):
        async def init_chain(self, request):
            await super().init_chain(request)
            request.consensus_params.block.max_gas += 2 * changes
            return types.ResponseInitChain(
                consensus_params=request.consensus_params, validators=request.validators[changes:]
            )

        async def finalize_block(self, request):
            response = await super().finalize_block(request)
            response.consensus_param_updates = self.requests["init_chain"].consensus_params
            response.events = [types.Event("block", [])] * changes
            return response

        async def commit(self, request):
            await super().commit(request)
            return types.ResponseCommit(retain_height=int(changes))

    with listening(Talkative()) as address, executing(address) as executor:
        commit(executor, (), (b"remove=1",) * changes, ())
    expected = {"other consensus parameters": 0, "other validators": 0, "validator updates": 2}
    expected |= dict.fromkeys(("consensus parameter updates", "block events", "a retain_height"), 1)
    assert executor.abci.ignored == (expected if changes else {})


def test_the_sockets_wait_longer_than_the_users_limit(monkeypatch):
    for limit, least_s in (("120", 121), ("inf", 86_400)):
        monkeypatch.setenv("QUORBIT_PATIENCE_S", limit)
        with listening(Counters()) as address, executing(address) as executor:
            assert executor.abci._blocks._socket.gettimeout() > least_s


def test_an_application_for_tendermint_0_34_is_named_at_once():
    # As abci/server/socket_server.go of 0.34: a length is a signed varint, and an odd one is negative.
    def answer():
        for _ in range(2):
            with server.accept()[0] as connection:
                if connection.recv(100) == b"\x04" + encode_message((2, b"")):
                    connection.sendall(b"\x04" + encode_message((3, b"")))

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=answer)
        thread.start()
        connection = AbciConnection(f"tcp://127.0.0.1:{server.getsockname()[1]}")
        with pytest.raises(AbciVersionError, match=r"Tendermint 0\.34 or earlier; Quorbit needs ABCI 2\.0"):
            connection.call_when_ready(Request.INFO, *abci.VERSIONS)
        thread.join()


def test_an_application_without_finalize_block_is_named():
    class Older(Counters):
        async def finalize_block(self, request):
            raise NotImplementedError

    named = pytest.raises(ApplicationError, match=r"ABCI 1\.0 \(CometBFT 0\.37\) lacks FinalizeBlock")
    with listening(Older()) as address, executing(address) as executor, named:
        commit(executor, ())


def test_protobuf_follows_the_examples_of_its_specification():
    # https://protobuf.dev/programming-guides/encoding/
    assert encode_message((1, 150), (2, "testing")) == bytes.fromhex("089601 120774657374696e67")
    assert encode_message((1, -2)) == bytes.fromhex("08 feffffffffffffffff01")
    fields = Fields(encode_message((1, -2), (2, b"a"), (2, b"b")) + bytes.fromhex("1d00000000"))
    assert (fields.integer(1), fields.repeated(2), fields.data(2), fields.text(9)) == (-2, [b"a", b"b"], b"b", "")
    for malformed in (b"\x12\x05a", b"\x08", b"\x0b", b"\x08" + b"\xff" * 11, b"\x12" + b"\xff" * 9 + b"\x01"):
        with pytest.raises(ValueError, match=r"field|varint"):
            Fields(malformed)


def load_with(**keys):
    return load_scenario("ledger", set={"application": keys})


@pytest.mark.parametrize(
    ("keys", "remedy"),
    [
        ({"abci": "tcp://127.0.0.1:26658"}, "each of the 4 replicas its own address"),
        ({"abci": ["unix://a", "unix://b"]}, "each of the 4 replicas its own address"),
        ({"abci": "127.0.0.1:2700{number}"}, "must be tcp://HOST:PORT or unix://PATH"),
        ({"abci": "tcp://127.0.0.1:99999{number}"}, "must be tcp://HOST:PORT or unix://PATH"),
        ({"abci": "unix://{folder}/{number}"}, "only with application.command"),
        ({"command": ["app"]}, "must pass .port. or .address."),
        ({"name": "abci"}, "needs application.abci or application.command"),
        ({"name": "ledger", "abci": "unix://{number}"}, "must be left out with abci or command"),
    ],
)
def test_a_mistake_in_the_keys_names_its_remedy(keys, remedy):
    with pytest.raises(ScenarioError, match=remedy):
        load_with(**keys)


def test_only_serve_connects_an_abci_application():
    with pytest.raises(ScenarioError, match=r"application\.command.*works only with quorbit serve"):
        simulate(load_with(abci="unix://{folder}/abci.sock", command=["app", "{folder}"]))
