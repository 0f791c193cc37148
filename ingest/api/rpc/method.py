"""RPC method definitions, and their transport-independent execution."""

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from google.protobuf.message import Message

from ingest.api.access.tenancy import Request, Scope, no_tenant, only_one, tenants_of
from ingest.api.cost_limits import reject_allocation, reject_stopped
from ingest.api.rpc.codec import Body, Codec, decode
from ingest.api.rpc.errors import ConnectError, rejection_error
from ingest.api.sources import check_complete
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import ConnectCode, Reason, Rejection
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.querier.types import QueryRejectedError, SourceReport, UnavailableError
from ingest.scheduling.cancellation import reading_while
from ingest.scheduling.watch import RequestStoppedError
from ingest.wiring import processes

logger = logging.getLogger(__name__)

#: Largest body of a query; the longest selector is a few kilobytes.
QUERY_BODY_BYTES = 1 << 20


class RpcCall(NamedTuple):
    """The request metadata that a handler receives."""

    request: Request
    tenants: tuple[str, ...]  #: sorted; only the query scope allows more than one
    accept: str = ""  #: the Accept header as sent
    user_agent: str = ""  #: as sent
    body_bytes: int = 0  #: request size on the wire; 0 if unknown
    waited_seconds: str = ""  #: the Phlare-Waited-Seconds header as sent

    @property
    def tenant(self) -> str:
        """The call's single tenant. Raises ConnectError if the call names several tenants."""
        if len(self.tenants) == 1:
            return self.tenants[0]
        tenant = only_one(self.tenants)
        if isinstance(tenant, Rejection):
            raise rejection_error(tenant)
        return tenant


class RpcResponse(NamedTuple):
    """A successful response."""

    body: Body
    sources: SourceReport | None = None
    headers: tuple[tuple[str, str], ...] = ()
    shows_gaps: bool = False  #: whether the body has data and visibly labels a partial result as incomplete


@dataclass(frozen=True, slots=True)
class Rpc[RequestT: Message]:
    """One method of a service."""

    path: str  #: without the leading slash, as ``package.Service/Method``
    request_type: type[RequestT]
    handler: Callable[[RpcCall, RequestT], RpcResponse]
    max_body_bytes: Callable[[Limits], int] = lambda _: QUERY_BODY_BYTES
    #: Called when a body is rejected before it reaches the handler.
    on_unread: Callable[[RpcCall, Rejection], None] = lambda _call, _rejection: None
    scope: Scope = Scope.QUERY
    needs_tenant: bool = True
    #: Custom parser that replaces the protobuf runtime. Raises ConnectError for a malformed message.
    parse: Callable[[Codec, bytes], RequestT] | None = None
    #: Checks a decoded query against its body, and returns response headers. Raises ConnectError.
    check: Callable[[RequestT, Codec, bytes], tuple[tuple[str, str], ...]] = lambda _message, _codec, _body: ()


class IncomingCall(NamedTuple):
    """A call as received by a transport."""

    request: Request
    body_bytes: int  #: declared size; 0 if unknown
    #: Returns the unframed, decompressed message. Its arguments are the size limit, which applies before and after
    #: decompression, and the maximum compression ratio.
    read: Callable[[int, int], bytes | Rejection]
    codec: Codec
    deadline: float = float("inf")  #: on the ``perf_counter`` clock


def perform[RequestT: Message](rpc: Rpc[RequestT], incoming: IncomingCall) -> RpcResponse:
    """Execute a call. Callers convert its exceptions with :func:`as_connect_error`.

    A query is cancelled when its deadline passes. For a push, the deadline is checked only once, before the work
    begins.
    """
    try:
        return _perform(rpc, incoming)
    except RequestStoppedError as error:
        raise rejection_error(reject_stopped(error)) from None


def _perform[RequestT: Message](rpc: Rpc[RequestT], incoming: IncomingCall) -> RpcResponse:
    request = incoming.request
    tenants = tenants_of(request, rpc.scope) if rpc.needs_tenant else no_tenant(request)
    if isinstance(tenants, Rejection):
        raise rejection_error(tenants)
    headers = request.META
    call = RpcCall(
        request,
        tenants,
        headers.get("HTTP_ACCEPT", ""),
        headers.get("HTTP_USER_AGENT", ""),
        incoming.body_bytes,
        headers.get("HTTP_PHLARE_WAITED_SECONDS", ""),
    )
    limits = processes.get_tenant_settings().strictest(tenants or (DEFAULT_TENANT,))
    body = incoming.read(rpc.max_body_bytes(limits), limits.max_decompression_ratio)
    if isinstance(body, Rejection):
        rpc.on_unread(call, body)
        raise rejection_error(body)
    message = rpc.parse(incoming.codec, body) if rpc.parse else decode(incoming.codec, body, rpc.request_type)
    if time.perf_counter() >= incoming.deadline:
        raise ConnectError(ConnectCode.DEADLINE_EXCEEDED, "The request timed out before it was read.")
    if rpc.scope is Scope.PUSH:
        return rpc.handler(call, message)  # a push that has begun to write is never cancelled
    added_headers = rpc.check(message, incoming.codec, body)
    with reading_while(lambda: time.perf_counter() < incoming.deadline):
        reply = rpc.handler(call, message)
    if reply.sources is not None:
        # The protocol has no field for partial results, and clients ignore headers, so callers must opt in.
        check_complete(reply.sources, reply.shows_gaps and headers.get("HTTP_PHLARE_PARTIAL", "").lower() == "true")
    return reply._replace(headers=reply.headers + added_headers)


def as_connect_error(error: Exception, path: str) -> ConnectError:
    """Convert an exception into a ConnectError. Unexpected errors are logged, and their message is hidden from the
    client.
    """
    match error:
        case ConnectError():
            return error
        case MemoryError():
            return rejection_error(reject_allocation(error))
        case QueryRejectedError():
            return rejection_error(error.rejection)
        case UnavailableError():
            failure = rejection_error(Rejection(Reason.INGESTER_UNAVAILABLE, str(error)))
            failure.headers["Retry-After"] = "2"
            return failure
    logger.error("rpc failed path=%s", path, exc_info=error)
    return rejection_error(Rejection(Reason.INTERNAL, "Internal server error; see the server's log."))
