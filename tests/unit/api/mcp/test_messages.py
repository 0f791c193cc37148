"""Messages of both protocol generations, and invalid messages."""

import json
from typing import Any

import pytest

from ingest.api.mcp.messages import HANDSHAKE, MODERN, McpResponse, reply_to

META = {
    f"io.modelcontextprotocol/{key}": value
    for key, value in (("protocolVersion", MODERN[0]), ("clientCapabilities", {}))
}
HEADERS = {"mcp-protocol-version": MODERN[0]}


class Echo:
    """Has one tool, which repeats its arguments."""

    info = {"name": "echo", "version": "1"}
    instructions = "Call echo."

    def listing(self) -> list[dict[str, Any]]:
        return [{"name": "echo"}]

    def call(self, name: str, arguments: Any) -> dict[str, Any] | None:
        return {"content": [dict(arguments)]} if name == "echo" else None


def call(method: str, params: dict[str, Any] | None = None, **headers: str) -> McpResponse:
    message = {"jsonrpc": "2.0", "id": 7, "method": method, "params": params or {}}
    return reply_to(
        json.dumps(message).encode(), {name.replace("_", "-"): text for name, text in headers.items()}, Echo()
    )


def call_stateless(method: str, params: dict[str, Any] | None = None, **changed: str) -> McpResponse:
    """Send a request as a client without a handshake does."""
    said = {"mcp_protocol_version": MODERN[0], "mcp_method": method, **changed}
    return call(method, {"_meta": META, **(params or {})}, **said)


def error_of(reply: McpResponse) -> int:
    assert reply.document is not None
    assert reply.document["id"] == 7
    code: int = reply.document["error"]["code"]
    return code


@pytest.mark.parametrize("requested", [*HANDSHAKE, "1999-01-01", None])
def test_handshake_negotiates_the_client_version_or_else_the_newest(requested: str | None) -> None:
    reply = call("initialize", {"protocolVersion": requested, "capabilities": {}})
    assert reply.document is not None
    assert reply.document["result"]["protocolVersion"] == (requested if requested in HANDSHAKE else HANDSHAKE[0])


def test_after_a_handshake_tools_are_listed_and_called_without_a_session() -> None:
    version = {"mcp_protocol_version": HANDSHAKE[0]}
    assert call("tools/list", **version) == (200, {"jsonrpc": "2.0", "id": 7, "result": {"tools": [{"name": "echo"}]}})
    called = call("tools/call", {"name": "echo", "arguments": {"a": 1}}, **version)
    assert called.document is not None
    assert called.document["result"]["content"] == [{"a": 1}]
    assert call("ping", **version) == (200, {"jsonrpc": "2.0", "id": 7, "result": {}})


def test_stateless_request_gets_a_complete_response() -> None:
    found = call_stateless("server/discover").document
    assert found is not None
    assert MODERN[0] in found["result"]["supportedVersions"]
    called = call_stateless("tools/call", {"name": "echo", "arguments": {"a": 1}}, mcp_name="echo").document
    assert called is not None
    assert (called["result"]["resultType"], called["result"]["content"]) == ("complete", [{"a": 1}])


def test_headers_that_contradict_the_body_are_rejected() -> None:
    assert error_of(call_stateless("tools/list", mcp_method="tools/call")) == -32020
    assert error_of(call_stateless("tools/call", {"name": "echo"}, mcp_name="other")) == -32020
    assert error_of(call_stateless("tools/list", mcp_protocol_version=HANDSHAKE[0])) == -32020


def test_unknown_version_error_lists_the_supported_versions() -> None:
    unknown = {"_meta": {**META, "io.modelcontextprotocol/protocolVersion": "2099-01-01"}}
    for reply in (
        call("tools/list", unknown, mcp_protocol_version="2099-01-01", mcp_method="tools/list"),
        call("tools/list", mcp_protocol_version="2099-01-01"),
    ):
        assert (reply.status, error_of(reply)) == (400, -32022)
        assert reply.document is not None
        assert reply.document["error"]["data"]["supported"] == [*MODERN, *HANDSHAKE]


def test_a_request_without_its_envelope_is_rejected() -> None:
    reply = call("tools/list", mcp_protocol_version=MODERN[0], mcp_method="tools/list")
    assert (reply.status, error_of(reply)) == (400, -32602)


@pytest.mark.parametrize(
    ("reply", "status", "code"),
    [
        pytest.param(call("resources/list"), 200, -32601, id="a method of before"),
        pytest.param(call_stateless("resources/list"), 404, -32601, id="a method of now"),
        pytest.param(call("tools/call", {"name": "none"}), 200, -32602, id="a tool"),
        pytest.param(call("tools/call", {"name": "echo", "arguments": [1]}), 200, -32602, id="arguments in a list"),
    ],
)
def test_unknown_method_or_tool_is_a_protocol_error(reply: McpResponse, status: int, code: int) -> None:
    assert (reply.status, error_of(reply)) == (status, code)


@pytest.mark.parametrize(
    "body",
    [
        b'{"jsonrpc": "2.0", "method": "notifications/initialized"}',
        b'{"jsonrpc": "2.0", "method": "notifications/cancelled", "params": {"requestId": 1}}',
        b'{"jsonrpc": "2.0", "id": 3, "result": {}}',
    ],
)
def test_notifications_and_responses_get_no_response(body: bytes) -> None:
    assert reply_to(body, {}, Echo()) == McpResponse(202)


@pytest.mark.parametrize(
    ("body", "code"),
    [
        (b"", -32700),
        (b"\xff{", -32700),
        (b"[" * 100_000, -32700),
        (b"[]", -32600),
        (b'[{"jsonrpc": "2.0", "id": 1, "method": "ping"}]', -32600),
        (b'{"id": 1, "method": "ping"}', -32600),
        (b'{"jsonrpc": "2.0", "id": null, "method": "ping"}', -32600),
        (b'{"jsonrpc": "2.0", "id": true, "method": "ping"}', -32600),
        (b'{"jsonrpc": "2.0", "id": 1, "method": 5}', -32600),
        (b'{"jsonrpc": "2.0", "id": 1, "method": "ping", "params": [1]}', -32600),
    ],
)
def test_invalid_message_is_rejected(body: bytes, code: int) -> None:
    reply = reply_to(body, {}, Echo())
    assert reply.document is not None
    assert (reply.status, reply.document["error"]["code"]) == (400, code)
