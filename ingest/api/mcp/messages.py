"""Stateless handling of Model Context Protocol messages.

Two generations of clients are supported. Since protocol version 2026-07-28, each request carries its version in
``params._meta`` and repeats routing information in headers for proxies. Older clients begin with an ``initialize``
handshake. This server stores no state for the handshake, so it issues no session id. Batches of messages are rejected,
although one old protocol version allowed them.

Without sessions the protocol has only five methods, so the SDK's server is not used. That server needs an event loop,
and costs 42 MB of memory and 3 s of CPU time per web process. This module costs 0.4 MB and 0.06 s. The SDK also
installs a second package named ``multipart``. The tests use the SDK's client.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple, Protocol

import msgspec

#: Supported protocol versions, newest first. The modern versions have no handshake; the older versions have one.
MODERN: Final = ("2026-07-28",)
HANDSHAKE: Final = ("2025-11-25", "2025-06-18", "2025-03-26")

PARSE_ERROR, INVALID_REQUEST, METHOD_NOT_FOUND, INVALID_PARAMS = -32700, -32600, -32601, -32602
HEADER_MISMATCH, UNSUPPORTED_VERSION = -32020, -32022

_META: Final = "io.modelcontextprotocol"
#: Cache hints for the tool list, which changes only with the server version.
_LISTING: Final = {"ttlMs": 3_600_000, "cacheScope": "public"}


class Toolbox(Protocol):
    """The tools of a server, and its description."""

    info: Mapping[str, str]  #: server name and version
    instructions: str

    def listing(self) -> list[dict[str, Any]]:
        """Return the tools as ``tools/list`` describes them."""

    def call(self, name: str, arguments: Mapping[str, Any]) -> dict[str, Any] | None:
        """Run a tool and return its result, or None if there is no such tool."""


class McpResponse(NamedTuple):
    """The HTTP status and JSON-RPC body of a response."""

    status: int
    document: dict[str, Any] | None = None  #: None for a notification, which has no response body


class _ProtocolError(Exception):
    """Aborts a request with a JSON-RPC error."""

    def __init__(self, code: int, message: str, status: int = 400, data: Any = None) -> None:
        super().__init__(message)
        self.error = {"code": code, "message": message, **({} if data is None else {"data": data})}
        self.status = status


def reply_to(body: bytes, headers: Mapping[str, str], toolbox: Toolbox) -> McpResponse:
    """Handle one message. ``headers`` holds the ``mcp-*`` request headers, with lower-case names."""
    request_id = None
    try:
        message = _message(body)
        if "method" not in message or "id" not in message:
            return McpResponse(202)  # a notification, or an unsolicited response
        request_id = _request_id(message)
        return McpResponse(200, {"jsonrpc": "2.0", "id": request_id, "result": _result(message, headers, toolbox)})
    except _ProtocolError as error:
        return McpResponse(error.status, {"jsonrpc": "2.0", "id": request_id, "error": error.error})


def _message(body: bytes) -> dict[str, Any]:
    try:
        message = msgspec.json.decode(body)
    except msgspec.DecodeError, RecursionError:
        raise _ProtocolError(PARSE_ERROR, "The body is not JSON.") from None
    is_message = isinstance(message, dict) and message.get("jsonrpc") == "2.0"
    if not is_message or not ("method" in message or "result" in message or "error" in message):
        raise _ProtocolError(INVALID_REQUEST, "The body is not one JSON-RPC 2.0 message.")
    return message


def _request_id(message: dict[str, Any]) -> str | int:
    found = message["id"]
    if isinstance(found, bool) or not isinstance(found, str | int):
        raise _ProtocolError(INVALID_REQUEST, "The id of a request must be a string or an integer.")
    return found


def _result(message: dict[str, Any], headers: Mapping[str, str], toolbox: Toolbox) -> dict[str, Any]:
    params = message.get("params") or {}
    if not isinstance(message["method"], str) or not isinstance(params, dict):
        raise _ProtocolError(INVALID_REQUEST, "method must be a string, and params an object.")
    meta = params.get("_meta")
    meta = meta if isinstance(meta, dict) else {}
    version = headers.get("mcp-protocol-version", "")
    if f"{_META}/protocolVersion" in meta or version in MODERN:
        _check_modern(message["method"], params, meta, headers)
        result = _modern_result(message["method"], params, toolbox)
        return {"resultType": "complete", "_meta": {f"{_META}/serverInfo": toolbox.info}, **result}
    if version and version not in HANDSHAKE and message["method"] != "initialize":
        raise _version_error(version)
    return _handshake_result(message["method"], params, toolbox)


def _check_modern(method: str, params: dict[str, Any], meta: dict[str, Any], headers: Mapping[str, str]) -> None:
    """Reject a request that lacks metadata, or whose headers contradict its body.

    The headers must match the body because a proxy may have routed the request by its headers.
    """
    if missing := [key for key in ("protocolVersion", "clientCapabilities") if f"{_META}/{key}" not in meta]:
        raise _ProtocolError(INVALID_PARAMS, f"params._meta lacks {_META}/{missing[0]}.")
    version = meta[f"{_META}/protocolVersion"]
    expected = {"mcp-protocol-version": version, "mcp-method": method}
    if method == "tools/call":
        expected["mcp-name"] = params.get("name")
    for header, value in expected.items():
        if headers.get(header) != value:
            raise _ProtocolError(HEADER_MISMATCH, f"The header {header} does not match the body.")
    if version not in MODERN:
        raise _version_error(version)


def _version_error(version: str) -> _ProtocolError:
    data = {"supported": [*MODERN, *HANDSHAKE], "requested": version}
    return _ProtocolError(UNSUPPORTED_VERSION, "Unsupported protocol version", data=data)


def _modern_result(method: str, params: dict[str, Any], toolbox: Toolbox) -> dict[str, Any]:
    match method:
        case "server/discover":
            about = {"capabilities": {"tools": {}}, "instructions": toolbox.instructions}
            return {"supportedVersions": [*MODERN, *HANDSHAKE], **about, **_LISTING}
        case "tools/list":
            return {"tools": toolbox.listing(), **_LISTING}
        case "tools/call":
            return _call_tool(params, toolbox)
    raise _ProtocolError(METHOD_NOT_FOUND, f"There is no method {method[:100]!r}.", status=404)


def _handshake_result(method: str, params: dict[str, Any], toolbox: Toolbox) -> dict[str, Any]:
    match method:
        case "initialize":
            requested = params.get("protocolVersion")
            return {
                "protocolVersion": requested if requested in HANDSHAKE else HANDSHAKE[0],
                "capabilities": {"tools": {}},
                "serverInfo": toolbox.info,
                "instructions": toolbox.instructions,
            }
        case "ping":
            return {}
        case "tools/list":
            return {"tools": toolbox.listing()}
        case "tools/call":
            return _call_tool(params, toolbox)
    raise _ProtocolError(METHOD_NOT_FOUND, f"There is no method {method[:100]!r}.", status=200)


def _call_tool(params: dict[str, Any], toolbox: Toolbox) -> dict[str, Any]:
    name, arguments = params.get("name"), params.get("arguments") or {}
    if not isinstance(name, str) or not isinstance(arguments, dict):
        raise _ProtocolError(INVALID_PARAMS, "name must be a string, and arguments an object.", status=200)
    result = toolbox.call(name, arguments)
    if result is None:
        raise _ProtocolError(INVALID_PARAMS, f"There is no tool {name[:100]!r}.", status=200)
    return result
