"""The HTTP server for a node's RPC methods.

It listens only on the loopback interface, and limits connections, requests, unsent replies and idle time.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from http import HTTPStatus
from typing import ClassVar, Final, cast
from urllib.parse import parse_qsl
lazy import resource

import msgspec
from aiohttp import web
from aiohttp.http import HttpProcessingError

from quorbit.node.rpc.json_rpc import (
    INVALID_REQUEST,
    METHOD_NOT_FOUND,
    Method,
    RpcError,
    answer_json,
    answer_url,
)
from quorbit.node.rpc.settings import LOOPBACK

MAX_BODY_BYTES, MAX_URL_BYTES, MAX_CONNECTIONS, READ_TIMEOUT_S = 1_000_000, 1 << 20, 900, 10.0
"""The defaults of CometBFT: `max_body_bytes`, `max_header_bytes`, `max_open_connections`, and its read timeout."""
IDLE_TIMEOUT_S: Final = 10.0
"""Time that a client has to read its reply and to send its next request. CometBFT allows as much for each."""
MAX_UNSENT_BYTES, SMALL_REPLY_BYTES = 32 << 20, 64 << 10
"""While the unsent replies of a process exceed the first size, replies above the second are replaced by an error."""
RESERVED_FILES: Final = 100
"""File descriptors that clients cannot take, so that the process can still reach its broker and its stores."""
_MAX_PARAMETERS: Final = 100

Travel = Callable[[bool], Awaitable[None]]
"""`travel(is_reply)` waits while a request or a reply crosses the modelled network. It may raise `RpcError`."""


class _Connection(web.RequestHandler):
    """A client's HTTP connection. Even a malformed HTTP request is answered with a JSON-RPC error."""

    opened: ClassVar[dict[_Connection, asyncio.Transport]] = {}
    """The connections of all servers in this process, which share its file descriptors and its memory."""
    travelling_bytes = 0
    """The size of the reply that is crossing the modelled network."""
    _idle_timer: asyncio.TimerHandle | None = None

    @classmethod
    def unsent_bytes(cls) -> int:
        return sum(each.travelling_bytes + transport.get_write_buffer_size() for each, transport in cls.opened.items())

    def set_idle(self, idle: bool) -> None:
        """Start or stop the timer that closes the connection, and discards what the client has not read."""
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        if idle and self in self.opened:
            self._idle_timer = asyncio.get_running_loop().call_later(IDLE_TIMEOUT_S, self.opened[self].abort)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.opened[self] = cast("asyncio.Transport", transport)
        self.set_idle(True)
        files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        if len(self.opened) > min(MAX_CONNECTIONS, files - RESERVED_FILES if files > 0 else MAX_CONNECTIONS):
            transport.close()

    def connection_lost(self, exc: BaseException | None) -> None:
        del self.opened[self]
        self.set_idle(False)
        super().connection_lost(exc)

    def handle_error(
        self, request: web.BaseRequest, status: int = 500, exc: BaseException | None = None, message: str | None = None
    ) -> web.StreamResponse:
        response = _refusal(status, f"error reading request: {(message or type(exc).__name__)[:200]}")
        response.force_close()
        return response


@asynccontextmanager
async def listen(port: int, methods: Mapping[str, Method], travel: Travel) -> AsyncIterator[int]:
    """Serve the RPC `methods` over HTTP on a loopback port while the context is open, and yield the port.

    Port 0 selects any free port. `travel` is awaited before and after each call, to add the network delay. Raises
    `OSError` if the port is in use.
    """
    loop = asyncio.get_running_loop()

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        if (why := _why_foreign(request.headers, port)) is not None:
            return _refusal(HTTPStatus.FORBIDDEN, why)
        if request.method not in ("GET", "HEAD", "POST"):
            return _refusal(HTTPStatus.METHOD_NOT_ALLOWED, "use GET or POST")
        if (websocket := web.WebSocketResponse(compress=False, max_msg_size=MAX_BODY_BYTES)).can_prepare(request).ok:
            return await _refuse_websocket(websocket, request)
        connection = cast("_Connection", request.protocol)
        connection.set_idle(False)
        try:
            return await _answer(connection, request, methods, travel)
        finally:
            connection.travelling_bytes = 0
            connection.set_idle(True)

    server = web.Server(handle, handler_cancellation=True)

    def connect() -> _Connection:
        return _Connection(
            server,
            loop=loop,
            access_log=None,  # type: ignore[arg-type]  # aiohttp documents None as no log
            auto_decompress=False,
            max_line_size=MAX_URL_BYTES,
        )

    listener = await loop.create_server(connect, LOOPBACK, port, reuse_address=True, backlog=MAX_CONNECTIONS)
    port = listener.sockets[0].getsockname()[1]
    try:
        yield port
    finally:
        listener.close()
        server.pre_shutdown()
        await server.shutdown(0.1)


async def _answer(
    connection: _Connection, request: web.BaseRequest, methods: Mapping[str, Method], travel: Travel
) -> web.Response:
    try:
        body = await _read_body(request)
    except RpcError as error:
        return _json_response(error.response(), HTTPStatus.BAD_REQUEST)
    try:
        await travel(False)
        response = await _dispatch(methods, request, body)
        if (response.content_length or 0) > SMALL_REPLY_BYTES and connection.unsent_bytes() > MAX_UNSENT_BYTES:
            dropped = RpcError("the request was executed, and its reply is dropped: too many large replies are unsent")
            response = _json_response(dropped.response(), HTTPStatus.SERVICE_UNAVAILABLE)
        connection.travelling_bytes = response.content_length or 0
        await travel(True)
    except RpcError as error:
        return _json_response(error.response(), HTTPStatus.INTERNAL_SERVER_ERROR)
    return response


async def _refuse_websocket(websocket: web.WebSocketResponse, request: web.BaseRequest) -> web.WebSocketResponse:
    """Accept a websocket, and answer each of its requests with an error until the connection's idle timeout."""
    # If the handshake itself were refused, CosmJS would repeat it for ever, without a word.
    await websocket.prepare(request)
    refusal = RpcError(f"websockets are not supported; use http://{request.host}", METHOD_NOT_FOUND)
    async for message in websocket:
        request_id = None
        with suppress(ValueError, LookupError, TypeError, RecursionError, msgspec.DecodeError):
            request_id = msgspec.json.decode(message.data)["id"]
        await websocket.send_str(msgspec.json.encode(refusal.response(request_id)).decode())
    return websocket


def _why_foreign(headers: Mapping[str, str], port: int) -> str | None:
    """Return the reason to refuse a request that may come from a web page in a browser, or None."""
    # After DNS rebinding, the Host header has the page's name. Without rebinding, a page can still submit a form or
    # load a URL, but its browser then sends one of the other two headers.
    hosts = [f"{name}{suffix}" for name in (LOOPBACK, "localhost") for suffix in (f":{port}", "")]
    if headers.get("Host", "").lower() not in hosts:
        return f"the Host header must be {LOOPBACK}:{port} or localhost:{port}"
    if "Origin" in headers or headers.get("Sec-Fetch-Site", "none") != "none":
        return "requests from web pages are refused"
    return None


async def _read_body(request: web.BaseRequest) -> bytes:
    body = bytearray()
    try:
        async with asyncio.timeout(READ_TIMEOUT_S):
            if request.headers.get("Expect", "").lower() == "100-continue":  # curl waits a second for this
                await request.writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
            while len(body) <= MAX_BODY_BYTES and (chunk := await request.content.readany()):
                body += chunk
    except TimeoutError, HttpProcessingError, web.RequestPayloadError:
        raise RpcError("error reading request body: it is incomplete or malformed", INVALID_REQUEST) from None
    if len(body) > MAX_BODY_BYTES:
        detail = f"error reading request body: http: request body too large (limit: {MAX_BODY_BYTES} bytes)"
        raise RpcError(detail, INVALID_REQUEST)
    return bytes(body)


async def _dispatch(methods: Mapping[str, Method], request: web.BaseRequest, body: bytes) -> web.Response:
    """Execute the RPC call in an HTTP request, and return the response with the status code that CometBFT uses."""
    name = request.path.removeprefix("/")
    if not name and body:
        answer = await answer_json(methods, body)
        return web.Response() if answer is None else _json_response(answer)
    if not name:
        lines = (f"/{key}?{'&'.join(f'{each}=_' for each in method.parameters)}" for key, method in methods.items())
        return web.Response(text="".join(f"{line.removesuffix('?')}\n" for line in lines))
    given = _parse_form(body.decode("latin-1")) | _parse_form(request.rel_url.raw_query_string)
    response = await answer_url(methods, name, given)
    if "error" not in response:
        return _json_response(response)
    unknown = response["error"]["code"] == METHOD_NOT_FOUND
    return _json_response(response, HTTPStatus.NOT_FOUND if unknown else HTTPStatus.INTERNAL_SERVER_ERROR)


def _parse_form(text: str) -> dict[str, bytes]:
    """Parse URL-encoded parameters into a dict from name to value. If a name is repeated, its first value is used."""
    try:
        # Latin-1 maps each byte to one character and back.
        pairs = parse_qsl(text, encoding="latin-1", max_num_fields=_MAX_PARAMETERS)
        return {key: value.encode("latin-1") for key, value in reversed(pairs)}
    except ValueError:
        raise RpcError("the parameters are too many, or are not URL-encoded", INVALID_REQUEST) from None


def _refusal(status: int, detail: str) -> web.Response:
    return _json_response(RpcError(detail, INVALID_REQUEST).response(), status)


def _json_response(answer: object, status: int = HTTPStatus.OK) -> web.Response:
    return web.Response(body=msgspec.json.encode(answer) + b"\n", status=status, content_type="application/json")
