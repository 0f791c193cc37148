"""gRPC and the push endpoint have no middleware, so each method authenticates by itself, as its route row specifies."""

import base64
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from ingest.api.rpc.codec import Codec
from ingest.api.rpc.errors import ConnectError
from ingest.api.rpc.method import IncomingCall, as_connect_error, perform
from ingest.api.services import RPCS
from ingest.profiles.reasons import ConnectCode
from tests.support.site.access_site import Site
from tests.support.site.routes import FORBIDDEN, IN, ROWS, UNKNOWN, Persona, expected

KINDS = {row.route: row.kind for row in ROWS}
#: These endpoints do not use sessions.
CALLERS = [one for one in Persona if one not in (Persona.MEMBER, Persona.ADMIN)]


@dataclass
class Metadata:
    """A call as gRPC delivers it: headers, without a Django request."""

    META: dict[str, Any]


def verdict(rpc: Any, meta: dict[str, Any]) -> str:
    """Return the access outcome. Errors for a bad message or a missing service come after authentication."""
    incoming = IncomingCall(Metadata(meta), 0, lambda _limits: b"\x0f", Codec.PROTO)
    try:
        perform(rpc, incoming)
    except Exception as error:
        code = as_connect_error(error, rpc.path).code
        return {ConnectCode.UNAUTHENTICATED: UNKNOWN, ConnectCode.PERMISSION_DENIED: FORBIDDEN}.get(code, IN)
    return IN


def ways(site: Site, persona: Persona) -> Iterator[dict[str, Any]]:
    """Yield the headers that authenticate the persona, once for each way to send a token."""
    named = {"HTTP_X_SCOPE_ORGID": "ours", "REMOTE_ADDR": "192.0.2.7"}
    if persona not in site.tokens:
        yield named
        return
    token = site.tokens[persona]
    yield {**named, "HTTP_AUTHORIZATION": f"Bearer {token}"}
    yield {**named, "HTTP_AUTHORIZATION": f"bearer  {token} "}
    for both in (f"x:{token}", f"{token}:"):
        yield {**named, "HTTP_AUTHORIZATION": "Basic " + base64.b64encode(both.encode()).decode()}


@pytest.mark.parametrize("rpc", [pytest.param(rpc, id=rpc.path) for rpc in RPCS])
def test_each_rpc_gives_each_caller_the_outcome_in_the_table(site: Site, rpc: Any) -> None:
    wanted = expected(KINDS[rpc.path])
    for persona in CALLERS:
        for meta in ways(site, persona):
            assert verdict(rpc, meta) == wanted[persona], (persona, meta)
    assert site.distributor.pushes == []


@pytest.mark.parametrize("rpc", [pytest.param(rpc, id=rpc.path) for rpc in RPCS])
def test_a_denied_call_never_reads_the_message(site: Site, rpc: Any) -> None:
    def read(_limits: object) -> bytes:
        raise AssertionError("read")

    for meta in ({}, {"HTTP_AUTHORIZATION": "Bearer wrong"}):
        with pytest.raises(ConnectError) as raised:
            perform(rpc, IncomingCall(Metadata(meta), 0, read, Codec.PROTO))
        assert raised.value.code is ConnectCode.UNAUTHENTICATED
