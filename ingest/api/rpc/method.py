"""One method of a service, and carrying out a call to it whatever transport it came by."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeVar

from google.protobuf.message import Message

from ingest.api.access.tenancy import Request, Scope, no_tenant, only_one, tenants_of
from ingest.api.rpc.codec import Body, Codec, decode
from ingest.api.rpc.errors import ConnectError, refused
from ingest.api.sources import check_complete
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import ConnectCode, Reason, Rejection
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.querier.types import QueryRejectedError, SourceReport, UnavailableError
from ingest.wiring import processes

logger = logging.getLogger(__name__)

#: Largest body of a query; the longest selector is a few kilobytes.
QUERY_BODY_BYTES = 1 << 20

RequestT = TypeVar("RequestT", bound=Message)


class RpcCall(NamedTuple):
    """The request without its message, for a handler."""

    tenants: tuple[str, ...]  #: sorted; several only where the scope is to query
    accept: str = ""  #: the Accept header as sent
    user_agent: str = ""  #: as sent
    body_bytes: int = 0  #: of the request as it came; 0 when it has no length

    @property
    def tenant(self) -> str:
        """The tenant of a method that cannot be about several; raises the error that refuses them."""
        if len(self.tenants) == 1:
            return self.tenants[0]
        tenant = only_one(self.tenants)
        if isinstance(tenant, Rejection):
            raise refused(tenant)
        return tenant


class RpcResponse(NamedTuple):
    """A successful answer."""

    body: Body
    sources: SourceReport | None = None
    headers: tuple[tuple[str, str], ...] = ()
    shows_gaps: bool = False  #: it has data, and if sources are missing its names say so where people see them


@dataclass(frozen=True, slots=True)
class Rpc(Generic[RequestT]):
    """One method of a service."""

    path: str  #: without the leading slash, as ``package.Service/Method``
    request_type: type[RequestT]
    handler: Callable[[RpcCall, RequestT], RpcResponse]
    max_body_bytes: Callable[[Limits], int] = lambda _: QUERY_BODY_BYTES
    #: Hears of a body that was refused before the handler saw it, and of whose it was.
    on_unread: Callable[[RpcCall, Rejection], None] = lambda _call, _rejection: None
    scope: Scope = Scope.QUERY
    needs_tenant: bool = True
    #: Reads a message in place of the protobuf runtime; raises ConnectError for anything that is not one.
    parse: Callable[[Codec, bytes], RequestT] | None = None


class IncomingCall(NamedTuple):
    """A call as its transport hands it over."""

    request: Request
    body_bytes: int  #: as announced; 0 when it is not known
    #: Returns the message without the transport's framing and compression. It gets the largest size of both forms, and
    #: how many times larger the second may be.
    read: Callable[[int, int], bytes | Rejection]
    codec: Codec
    deadline: float = float("inf")  #: moment (``perf_counter``) after which work on the request is wasted
    is_connected: Callable[[], bool] = lambda: True  #: whether the client is still there, as far as one can know


def perform(rpc: Rpc[RequestT], incoming: IncomingCall) -> RpcResponse:
    """Carry out a call. Whatever it raises, :func:`as_connect_error` tells the client.

    A query ends when its client is gone or has stopped waiting. For a push this is checked once, before the work
    begins: what it has stored by then stays stored.
    """
    request = incoming.request
    tenants = tenants_of(request, rpc.scope) if rpc.needs_tenant else no_tenant(request)
    if isinstance(tenants, Rejection):
        raise refused(tenants)
    headers = request.META
    call = RpcCall(tenants, headers.get("HTTP_ACCEPT", ""), headers.get("HTTP_USER_AGENT", ""), incoming.body_bytes)
    limits = processes.get_tenant_settings().strictest(tenants or (DEFAULT_TENANT,))
    body = incoming.read(rpc.max_body_bytes(limits), limits.max_decompression_ratio)
    if isinstance(body, Rejection):
        rpc.on_unread(call, body)
        raise refused(body)
    message = rpc.parse(incoming.codec, body) if rpc.parse else decode(incoming.codec, body, rpc.request_type)
    if time.perf_counter() >= incoming.deadline:
        raise ConnectError(ConnectCode.DEADLINE_EXCEEDED, "The request timed out before it was read.")
    if rpc.scope is Scope.PUSH:
        return rpc.handler(call, message)  # what it has stored stays stored
    with processes.reading_while(lambda: time.perf_counter() < incoming.deadline and incoming.is_connected()):
        reply = rpc.handler(call, message)
    if reply.sources is not None:
        # No message of the protocol has a field that says that it is a part, and clients do not read headers.
        check_complete(reply.sources, reply.shows_gaps and headers.get("HTTP_PHLARE_PARTIAL", "").lower() == "true")
    return reply


def as_connect_error(error: Exception, path: str) -> ConnectError:
    """Return the error that a client is told. One that nobody foresaw is logged, and its text kept back."""
    match error:
        case ConnectError():
            return error
        case QueryRejectedError():
            return refused(error.rejection)
        case UnavailableError():
            told = refused(Rejection(Reason.INGESTER_UNAVAILABLE, str(error)))
            told.headers["Retry-After"] = "2"
            return told
    logger.error("rpc failed path=%s", path, exc_info=error)
    return refused(Rejection(Reason.INTERNAL, "Internal server error; see the server's log."))
