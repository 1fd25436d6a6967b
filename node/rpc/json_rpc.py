"""JSON-RPC 2.0 as CometBFT 0.38 speaks it: requests in JSON or as URL parameters, and their responses and errors.

The encodings follow `rpc/jsonrpc/server` in CometBFT's source. A parameter has two encodings, one in JSON and one in a
URL or form. As in CometBFT, unknown parameters are ignored, and a request without an id is not executed.
"""

import logging
import re
from base64 import b64decode
from binascii import unhexlify
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, NamedTuple

import msgspec

from quorbit.node.handler_timeout import TIMEOUT_VARIABLE, OverdueError

PARSE_ERROR, INVALID_REQUEST, METHOD_NOT_FOUND, INVALID_PARAMS, INTERNAL_ERROR = -32700, -32600, -32601, -32602, -32603
_MESSAGES: Final = {
    PARSE_ERROR: "Parse error. Invalid JSON",
    INVALID_REQUEST: "Invalid Request",
    METHOD_NOT_FOUND: "Method not found",
    INVALID_PARAMS: "Invalid params",
    INTERNAL_ERROR: "Internal error",
}
MAX_BATCH: Final = 10
"""Limit on the requests in one batch: the default of CometBFT's `max_request_batch_size`."""
URL_ID: Final = -1
"""The id in the response to a request that was made with URL parameters."""

Json = dict[str, Any]


class RpcError(Exception):
    """An error that is sent to the client. CometBFT reports every failure of a method as an internal error."""

    def __init__(self, detail: str, code: int = INTERNAL_ERROR) -> None:
        super().__init__(detail)
        self.code = code

    def response(self, request_id: object = None) -> Json:
        """Return the JSON-RPC response that reports this error for the request `request_id`."""
        error = {"code": self.code, "message": _MESSAGES[self.code], "data": str(self)}
        return {"jsonrpc": "2.0", "id": request_id, "error": error}


class ParameterType(NamedTuple):
    """The type of an RPC parameter, with one decoder for values in JSON and one for values in a URL.

    `in_json` and `in_url` describe the expected formats in error messages.
    """

    from_json: Callable[[Any], object]
    in_json: str
    from_url: Callable[[bytes], object]
    in_url: str


class Method(NamedTuple):
    """An RPC method: the coroutine function that answers it, and its parameters in their positional order."""

    call: Callable[..., Awaitable[Json]]
    parameters: Mapping[str, ParameterType]


def _integer(value: object) -> int:
    if type(value) not in (int, str) or not re.fullmatch(r"-?[0-9]{1,18}", str(value)):
        raise ValueError(value)
    return int(str(value))


def _bytes_from_url(text: bytes) -> bytes:
    if text[:2].lower() == b"0x":
        return unhexlify(text[2:])
    return msgspec.json.decode(text, type=str).encode()


def _text_from_url(text: bytes) -> str:
    # CometBFT insists on the quotes, but a shell removes them so easily that text without them is accepted too.
    return (_bytes_from_url(text) if text.lower().startswith((b'"', b"0x")) else text).decode()


_BYTES_IN_URL = 'hexadecimal after 0x, or "text" in double quotes'
BASE64: Final = ParameterType(lambda value: b64decode(value, validate=True), "base64", _bytes_from_url, _BYTES_IN_URL)
HEX: Final = ParameterType(unhexlify, "hexadecimal without 0x", _bytes_from_url, _BYTES_IN_URL)
TEXT: Final = ParameterType(lambda value: msgspec.convert(value, str), "a string", _text_from_url, "text in UTF-8")
INTEGER: Final = ParameterType(_integer, "an integer", lambda text: _integer(text.strip(b'"').decode()), "an integer")
BOOLEAN: Final = ParameterType(
    lambda value: msgspec.convert(value, bool),
    "true or false",
    lambda text: msgspec.json.decode(text, type=bool),
    "true or false",
)


async def answer_json(methods: Mapping[str, Method], body: bytes) -> Json | list[Json] | None:
    """Execute the JSON-RPC request or batch in `body`, and return its response, or None if no request has an id.

    Raises `RpcError` if the body is not JSON.
    """
    try:
        parsed = msgspec.json.decode(body)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise RpcError(f"error unmarshaling request: {error}", PARSE_ERROR) from None
    if not isinstance(parsed, list):
        return await _answer_request(methods, parsed)
    if not 0 < len(parsed) <= MAX_BATCH:
        return RpcError(f"a batch must have 1 to {MAX_BATCH} requests, not {len(parsed)}", INVALID_REQUEST).response()
    # One after the other, so that the transactions of a batch enter the mempool in their order.
    return [response for request in parsed if (response := await _answer_request(methods, request))] or None


async def answer_url(methods: Mapping[str, Method], name: str, given: Mapping[str, bytes]) -> Json:
    """Execute the RPC method `name`, and return the JSON-RPC response. `given` holds the URL or form parameters."""
    try:
        method = _find_method(methods, name)
        arguments = {
            key: _decode(key, given[key], kind.from_url, kind.in_url, "http")
            for key, kind in method.parameters.items()
            if given.get(key)
        }
        return await _execute(method, arguments, URL_ID)
    except RpcError as error:
        return error.response(URL_ID)


async def _answer_request(methods: Mapping[str, Method], request: object) -> Json | None:
    if not isinstance(request, dict) or type(request.get("id")) not in (str, int, float, type(None)):
        return RpcError("a request must be an object, and its id a string or a number", INVALID_REQUEST).response()
    request_id = request.get("id")
    if not isinstance(request.get("method"), str):
        return RpcError("a request must name its method", INVALID_REQUEST).response(request_id)
    if request_id is None:
        return None
    try:
        method = _find_method(methods, request["method"])
        return await _execute(method, _json_arguments(method, request.get("params")), request_id)
    except RpcError as error:
        return error.response(request_id)


def _find_method(methods: Mapping[str, Method], name: str) -> Method:
    if name not in methods:
        raise RpcError(f"Quorbit's nodes answer {', '.join(methods)}", METHOD_NOT_FOUND)
    return methods[name]


def _json_arguments(method: Method, given: object) -> Json:
    """Decode the `params` of a JSON-RPC request, which are given by name or by position, into keyword arguments."""
    names = list(method.parameters)
    if isinstance(given, list) and len(given) == len(names):
        given = dict(zip(names, given, strict=True))
    elif given is None:
        given = {}
    if not isinstance(given, dict):
        expected = f"expected an object, or an array of {len(names)} parameters ({', '.join(names)})"
        raise RpcError(f"error converting json params to arguments: {expected}", INVALID_PARAMS)
    return {
        key: _decode(key, given[key], kind.from_json, kind.in_json, "json")
        for key, kind in method.parameters.items()
        if given.get(key) is not None
    }


def _decode(key: str, value: object, decode: Callable[[Any], object], expected: str, source: str) -> object:
    try:
        return decode(value)
    except ValueError, TypeError, msgspec.DecodeError:
        detail = f"error converting {source} params to arguments: {key} must be {expected}"
        raise RpcError(detail, INVALID_PARAMS) from None


async def _execute(method: Method, arguments: Json, request_id: object) -> Json:
    try:
        return {"jsonrpc": "2.0", "id": request_id, "result": await method.call(**arguments)}
    except RpcError:
        raise
    except OverdueError:  # the watchdog has interrupted the application's check or query
        raise RpcError(f"the application has not answered in time ({TIMEOUT_VARIABLE} sets the limit)") from None
    except Exception as error:  # no request may stop the node
        logging.getLogger(__name__).exception("an RPC method failed")
        raise RpcError(f"{type(error).__name__}: {error}") from None
