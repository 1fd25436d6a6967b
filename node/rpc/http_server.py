"""The HTTP server for a node's RPC methods.

It listens only on the loopback interface, and limits the number of connections and the size of requests.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import ClassVar, Final
from urllib.parse import parse_qsl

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
IDLE_TIMEOUT_S: Final = 75.0
RESERVED_FILES: Final = 100
"""File descriptors that clients cannot take, so that the process can still reach its broker and its stores."""
_MAX_PARAMETERS: Final = 100

Travel = Callable[[bool], Awaitable[None]]
"""`travel(is_reply)` waits while a request or a reply crosses the modelled network. It may raise `RpcError`."""


class _Connection(web.RequestHandler):
    """A client's HTTP connection. Even a malformed HTTP request is answered with a JSON-RPC error."""

    open_count: ClassVar[int] = 0
    """The connections of all servers in this process, which share its file descriptors."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        import resource  # only Unix has it

        super().connection_made(transport)
        _Connection.open_count += 1
        files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        if _Connection.open_count > min(MAX_CONNECTIONS, files - RESERVED_FILES if files > 0 else MAX_CONNECTIONS):
            transport.close()

    def connection_lost(self, exc: BaseException | None) -> None:
        _Connection.open_count -= 1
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

    async def handle(request: web.BaseRequest) -> web.Response:
        if (why := _why_foreign(request.headers, port)) is not None:
            return _refusal(HTTPStatus.FORBIDDEN, why)
        if request.method not in ("GET", "HEAD", "POST"):
            return _refusal(HTTPStatus.METHOD_NOT_ALLOWED, "use GET or POST")
        try:
            body = await _read_body(request)
        except RpcError as error:
            return _json_response(error.response(), HTTPStatus.BAD_REQUEST)
        try:
            await travel(False)
            response = await _dispatch(methods, request, body)
            await travel(True)
        except RpcError as error:
            return _json_response(error.response(), HTTPStatus.INTERNAL_SERVER_ERROR)
        return response

    server = web.Server(handle, handler_cancellation=True)

    def connect() -> _Connection:
        return _Connection(
            server,
            loop=loop,
            access_log=None,  # type: ignore[arg-type]  # aiohttp documents None as no log
            auto_decompress=False,
            keepalive_timeout=IDLE_TIMEOUT_S,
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
    except (TimeoutError, HttpProcessingError, web.RequestPayloadError):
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
