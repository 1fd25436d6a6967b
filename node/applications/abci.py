"""An application in another process, connected through ABCI 2.0, the interface of CometBFT 0.38.

Field numbers are those of `proto/tendermint/abci/types.proto`. PrepareProposal, ProcessProposal and vote extensions are
never called: ABCI requires a height to be committed before the next is proposed, and pipelined protocols do not wait.
CometBFT also calls only FinalizeBlock and Commit while it catches up.
"""

import os
import socket
import time
from collections.abc import Sequence
from contextlib import suppress
from enum import IntEnum
from hashlib import sha256
from typing import Final
from urllib.parse import urlsplit

import msgspec

from quorbit.node.applications.interface import Application, Context, FinalBlock, Reply
from quorbit.node.applications.protobuf import Fields, encode_message, encode_varint, read_exactly, read_varint
from quorbit.node.handler_timeout import patience_s

COMETBFT_VERSION, BLOCK_VERSION, P2P_VERSION, ABCI_VERSION = "0.38.0", 11, 8, "2.0.0"
VERSIONS: Final = (1, COMETBFT_VERSION), (2, BLOCK_VERSION), (3, P2P_VERSION), (4, ABCI_VERSION)
"""The fields of an Info request."""
EVIDENCE_BLOCKS, EVIDENCE_AGE_S, EVIDENCE_BYTES = 100_000, 172_800, 1_048_576
"""CometBFT's default limits on evidence. They are part of the genesis, although Quorbit reports no evidence."""
CONNECT_TIMEOUT_S: Final = 25.0
"""Time that an application may take to start listening."""
RESPONSE_TIMEOUT_S: Final = 30.0
MAX_RESPONSE_BYTES: Final = 100 << 20
_EXCEPTION: Final = 1
_OLD_FLUSH, _OLD_FLUSHED = b"\x04\x12\x00", b"\x04\x1a\x00"
"""A Flush and its response up to Tendermint 0.34, which prefixes a message with twice its length (a signed varint)."""
_NEEDED: Final = "Quorbit needs ABCI 2.0 (CometBFT 0.38)"


class Request(IntEnum):
    """The kinds of ABCI request that Quorbit sends. Each value is the request's Protocol Buffers field number."""

    # The response to a request has the next higher field number.

    FLUSH = 2
    INFO = 3
    INIT_CHAIN = 5
    QUERY = 6
    CHECK_TX = 8
    COMMIT = 11
    FINALIZE_BLOCK = 20


class AbciError(Exception):
    """The application cannot be reached, has reported an exception, or has violated ABCI."""


class AbciVersionError(AbciError):
    """The application listens, but speaks an older version of ABCI."""


class Genesis(msgspec.Struct, frozen=True):
    """The description of a chain that an application receives with InitChain, and a client with the RPC `genesis`."""

    chain_id: str
    unix_ns: int
    """The Unix time that corresponds to the start of the run."""
    keys: tuple[bytes, ...]
    """The Ed25519 public key of each replica."""
    powers: tuple[int, ...]
    block_max_bytes: int
    app_state: bytes
    """The scenario's `[application] parameters`, as JSON."""

    def address(self, replica: int) -> bytes:
        """Return a replica's validator address: the first 20 bytes of the SHA-256 hash of its key."""
        return sha256(self.keys[replica]).digest()[:20]

    def validators_hash(self) -> bytes:
        """Return a hash of the replicas' keys. Unlike CometBFT's, it is not the root of a Merkle tree."""
        return sha256(b"".join(self.keys)).digest()


class AbciParameters(msgspec.Struct, frozen=True):
    """The address of each replica's application, and the chain's genesis."""

    addresses: tuple[str, ...]
    genesis: Genesis


def parse_address(address: str) -> str | tuple[str, int]:
    """Return the path of a `unix://PATH` address, or the host and port of `tcp://HOST:PORT`. Raises ValueError."""
    if address.startswith("unix://") and len(address) > len("unix://"):
        return address.removeprefix("unix://")
    parts = urlsplit(address)
    if parts.scheme != "tcp" or not parts.hostname or not parts.port or parts.path or parts.username:
        raise ValueError(address)
    return parts.hostname, parts.port


class AbciConnection:
    """A socket to an ABCI application. It connects on first use, and again after a failure."""

    def __init__(self, address: str, timeout_s: float = RESPONSE_TIMEOUT_S) -> None:
        self._address, self._timeout_s = address, timeout_s
        self._socket: socket.socket | None = None

    def call(self, request: Request, *fields: tuple[int, int | bytes | str]) -> bytes:
        """Send an ABCI request, and return the encoded response. Raises `AbciError` on failure.

        Each of `fields` is a Protocol Buffers (field number, value) pair.
        """
        # A server may hold its responses back until it receives a Flush.
        messages = encode_message((request, encode_message(*fields))), encode_message((Request.FLUSH, b""))
        try:
            connection = self._socket or self._connect()
            connection.sendall(b"".join(encode_varint(len(message)) + message for message in messages))
            response = self._read(request)
            self._read(Request.FLUSH)
        except (OSError, EOFError, ValueError) as error:
            self.close()
            why = str(error) or "it closed the connection"
            name = request.name.title().replace("_", "")
            raise AbciError(f"the ABCI application at {self._address} failed in {name}: {why}") from error
        except BaseException:
            self.close()  # or the next request would read the late response to this one
            raise
        return response

    def call_when_ready(self, request: Request, *fields: tuple[int, int | bytes | str]) -> bytes:
        """Send a request as `call` does, but repeat it for a while if the application does not listen yet."""
        deadline_s = time.monotonic() + CONNECT_TIMEOUT_S
        while True:
            try:
                return self.call(request, *fields)
            except AbciError as error:
                if self._speaks_old_abci(error.__cause__):
                    old = "speaks the ABCI of Tendermint 0.34 or earlier"
                    raise AbciVersionError(f"the ABCI application at {self._address} {old}; {_NEEDED}") from None
                if isinstance(error.__cause__, ValueError) or time.monotonic() > deadline_s:
                    raise
            time.sleep(0.1)

    def close(self) -> None:
        if self._socket is not None:
            self._stream.close()
            self._socket.close()
            self._socket = None

    def _speaks_old_abci(self, failure: BaseException | None) -> bool:
        """Return True if the application accepted the request that ended in `failure`, and answers an old Flush."""
        if isinstance(failure, EOFError | ConnectionResetError | BrokenPipeError):
            with suppress(OSError):
                connection = self._connect()
                connection.settimeout(1.0)
                connection.sendall(_OLD_FLUSH)
                if self._stream.read(len(_OLD_FLUSHED)) == _OLD_FLUSHED:
                    # Some servers exit when a connection closes, which the launcher would report as the cause.
                    connection.detach()
                    self.close()
                    return True
            self.close()
        return False

    def _connect(self) -> socket.socket:
        target = parse_address(self._address)
        if isinstance(target, str):
            connection = socket.socket(socket.AF_UNIX)
        else:
            connection = socket.create_connection(target, RESPONSE_TIMEOUT_S)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.settimeout(self._timeout_s)
        self._socket, self._stream = connection, connection.makefile("rb")
        if isinstance(target, str):
            connection.connect(target)
        return connection

    def _read(self, request: Request) -> bytes:
        """Read the response to `request`. Raises ValueError if the application sends anything else."""
        size = read_varint(self._stream.read)
        if size > MAX_RESPONSE_BYTES:
            raise ValueError(f"its response has {size:,} bytes")
        response = Fields(read_exactly(self._stream.read, size))
        if response.repeated(_EXCEPTION):
            raise ValueError(Fields(response.data(_EXCEPTION)).text(1))
        if not response.repeated(request + 1):
            raise ValueError("its response is not one of ABCI 2.0")
        return response.data(request + 1)


class AbciApplication(Application):
    """Forwards a replica's calls to an ABCI 2.0 application."""

    Parameters = AbciParameters

    def __init__(self, context: Context) -> None:
        """Connect to the ABCI application, and send it the genesis if it has no blocks yet. Raises `AbciError`."""
        super().__init__(context)
        self._genesis: Genesis = context.parameters.genesis
        # A server closes a connection after an exception. Clients' requests have their own connection, so that they
        # cannot break the one for blocks.
        address = context.parameters.addresses[context.replica]
        # The watchdog enforces the user's limit, so the sockets must wait longer.
        timeout_s = min(max(RESPONSE_TIMEOUT_S, 3 * patience_s(os.environ)), 1e6)
        self._blocks, self._clients = AbciConnection(address, timeout_s), AbciConnection(address, timeout_s)
        self.version = 0
        """The application's own protocol version, `app_version`."""
        self.ignored: dict[str, int] = {}
        """Each kind of answer that has had no effect, with the height of the first; 0 stands for InitChain."""
        self._has_transactions = False
        """True if the block that is being executed has transactions."""
        self._height = 0
        self._height, self._root = self._handshake()

    def last_position(self) -> int:
        return self._height

    def state_root(self) -> bytes:
        return self._root

    def info(self) -> bytes:
        """Return the application's encoded response to Info."""
        return self._clients.call(Request.INFO, *VERSIONS)

    def check(self, transaction: bytes) -> Reply:
        try:
            return _transaction_reply(self._clients.call(Request.CHECK_TX, (1, transaction)))
        except (AbciError, ValueError) as error:
            return Reply(1, str(error))

    def query(self, path: str, data: bytes) -> Reply:
        encoded = self._clients.call(Request.QUERY, (1, data), (2, path))
        response = Fields(encoded)
        return Reply(response.integer(1), response.text(3), response.data(7), encoded)

    def apply(self, block: FinalBlock) -> Sequence[Reply]:
        genesis = self._genesis
        request: list[tuple[int, int | bytes]] = [
            *((1, transaction) for transaction in block.transactions),
            (2, encode_message((1, 0))),  # the last commit, without votes
            (4, block.id),
            (5, block.position),
            (6, _timestamp(genesis.unix_ns + block.time_ns)),
            (7, genesis.validators_hash()),
            (8, genesis.address(block.proposer)),
        ]
        self._height, self._has_transactions = block.position, bool(block.transactions)
        response = self._execute(Request.FINALIZE_BLOCK, *request)
        self._root = response.data(5)
        self._ignore("block events", bool(response.repeated(1)))
        self._ignore("validator updates", not _powers(response.repeated(3)) <= _powers(self._validators()))
        self._ignore("consensus parameter updates", self._changes_parameters(response.data(4)))
        return [_transaction_reply(result) for result in response.repeated(2)]

    def commit(self) -> None:
        self._ignore("a retain_height", self._execute(Request.COMMIT).integer(3) > 0)

    def close(self) -> None:
        self._blocks.close()
        self._clients.close()

    def _execute(self, request: Request, *fields: tuple[int, int | bytes]) -> Fields:
        """Send FinalizeBlock or Commit, and return the response. An `AbciError` names the likely cause."""
        try:
            return Fields(self._blocks.call(request, *fields))
        except AbciError as error:
            unknown = "unknown request" in str(error).lower()  # the words of CometBFT's own server
            if request == Request.FINALIZE_BLOCK and (unknown or (self._height == 1 and not self._has_transactions)):
                raise AbciError(f"{error}; ABCI 1.0 (CometBFT 0.37) lacks FinalizeBlock, and {_NEEDED}") from error
            if self._has_transactions:
                hint = (
                    "Quorbit calls neither PrepareProposal nor ProcessProposal, so all that passes CheckTx is executed"
                )
                raise AbciError(f"{error}; {hint}") from error
            raise

    def _ignore(self, kind: str, answered: bool) -> None:
        if answered:
            self.ignored.setdefault(kind, self._height)

    def _changes_parameters(self, answer: bytes) -> bool:
        return bool(answer) and not _sections(answer) <= _sections(self._consensus_parameters())

    def _handshake(self) -> tuple[int, bytes]:
        """Wait for the application to listen, and return its height and state root."""
        info = Fields(self._blocks.call_when_ready(Request.INFO, *VERSIONS))
        self.version = info.integer(3)
        if info.integer(4):
            return info.integer(4), info.data(5)
        return 0, self._init_chain() or info.data(5)

    def _init_chain(self) -> bytes:
        """Send the genesis to the application, and return its initial state root."""
        genesis, validators = self._genesis, self._validators()
        request: list[tuple[int, int | bytes | str]] = [
            (1, _timestamp(genesis.unix_ns)),
            (2, genesis.chain_id),
            (3, self._consensus_parameters()),
            *((4, validator) for validator in validators),
            (5, genesis.app_state),
            (6, 1),  # the first height
        ]
        response = Fields(self._blocks.call(Request.INIT_CHAIN, *request))
        self._ignore("other consensus parameters", self._changes_parameters(response.data(1)))
        self._ignore("other validators", _powers(response.repeated(2)) not in (set(), _powers(validators)))
        return response.data(3)

    def _validators(self) -> list[bytes]:
        pairs = zip(self._genesis.keys, self._genesis.powers, strict=True)
        return [encode_message((1, encode_message((1, key))), (2, power)) for key, power in pairs]

    def _consensus_parameters(self) -> bytes:
        evidence = encode_message((1, EVIDENCE_BLOCKS), (2, encode_message((1, EVIDENCE_AGE_S))), (3, EVIDENCE_BYTES))
        return encode_message(
            (1, encode_message((1, self._genesis.block_max_bytes), (2, -1))),  # no limit on gas
            (2, evidence),
            (3, encode_message((1, "ed25519"))),
            (4, encode_message((1, 0))),  # the application's version
            (5, encode_message((1, 0))),  # no vote extensions
        )


def _powers(updates: Sequence[bytes]) -> set[tuple[bytes, int]]:
    """Decode `ValidatorUpdate`s into pairs of encoded key and voting power."""
    return {(update.data(1), update.integer(2)) for update in map(Fields, updates)}


def _sections(encoded: bytes) -> set[tuple[object, ...]]:
    """Decode the sections that `ConsensusParams` has, so that equal values are equal however they were encoded."""
    parameters = Fields(encoded)
    sections = {number: Fields(parameters.data(number)) for number in range(1, 6) if parameters.repeated(number)}
    return {
        (number, *map(each.integer, (1, 2, 3)), *each.repeated(1), Fields(each.data(2)).integer(1))
        for number, each in sections.items()
    }


def _timestamp(unix_ns: int) -> bytes:
    seconds, nanoseconds = divmod(unix_ns, 10**9)
    return encode_message((1, seconds), (2, nanoseconds))


def _transaction_reply(encoded: bytes) -> Reply:
    """Decode an ABCI application's result of checking or executing one transaction into a `Reply`."""
    # ResponseCheckTx and ExecTxResult use the same field numbers.
    result = Fields(encoded)
    return Reply(result.integer(1), result.text(3), result.data(2), encoded)
