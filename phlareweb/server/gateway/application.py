"""Serves the WSGI application over RSGI, Granian's asynchronous interface, with time and size limits on each request.

Under Granian's WSGI interface, a thread blocks in ``wsgi.input.read`` without a timeout, so stalled clients can occupy
every thread of a process. With this gateway, the application only reads bodies that have arrived in full.

A large body is not received until the application needs it, as with ``Expect: 100-continue``. The application is first
called without the body. It may respond at once, for example to reject wrong credentials or an oversized request. If it
tries to read the body instead, the read aborts the call. The gateway then receives the body, up to the size that the
endpoint allows, and calls the application again. A view must therefore have no side effects before it reads the body.

This way the gateway needs no table of routes and their limits.

Pushes, probes and reads each have their own threads, and reads have their own buffers for bodies. The tenants take
turns at the threads of pushes. During an overload, a push that has waited too long for a thread is rejected unread. A
read waits for its turn in :mod:`ingest.querier.admission`. Both run under :mod:`ingest.scheduling.watchdog`, and are
stopped if their client leaves.

This module can be imported only after Django is set up.

A push is shed by its time in the queue, which needs no estimate of the capacity. Rejecting it on arrival would admit
several times too many at the start of an overload, and make their senders retry sooner.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from functools import partial
from http import HTTPStatus
from typing import Any, Final

from granian.rsgi import Scope

from ingest.api.access.queues import origin_of, queue_of_push
from ingest.api.cost_limits import CostLimits, push_capacity
from ingest.api.metrics import observe_unread_request
from ingest.api.request_classes import RequestClass, Route, route_of
from ingest.profiles.reasons import CONNECT_CODE, ConnectCode, Reason
from ingest.querier.admission import CANCELLED_MESSAGE, Query, QueryAdmission, QueryOutcome
from ingest.scheduling.fair_scheduler import FairScheduler, Ticket
from ingest.scheduling.thread_pool import ThreadPool
from ingest.scheduling.watch import Watch
from phlareweb.server.config.web_server import WebServer
from phlareweb.server.gateway.disconnects import DisconnectWatch, OpenRequest
from phlareweb.server.gateway.environ import build_environ
from phlareweb.server.gateway.event_loop import Handover, InlineEventLoop
from phlareweb.server.gateway.request_body import BodyError, BodyReceiver, RequestBody
from phlareweb.server.gateway.responses import (
    BodyRequest,
    WholeResponse,
    WsgiApplication,
    call_with_body,
    call_without_body,
    error_response,
)

#: One call of the application.
Call = Callable[[], WholeResponse | BodyRequest]
#: Makes a call on a suitable thread, on which the request's coroutine then continues.
CallRunner = Callable[[Call], Awaitable[WholeResponse | BodyRequest]]

#: The route under which the gateway's own rejections are counted.
ROUTE: Final = "(gateway)"
#: The longest wait of a push for a thread. Together with the push's deadline, it is below an agent's timeout of 10 s.
MAX_QUEUE_SECONDS: Final = 4.0
_PROBE_THREADS: Final = 4
#: Interval of the checks for stalled bodies and closed connections.
_CHECK_SECONDS: Final = 0.5
_BODY_ERRORS: Final = {
    HTTPStatus.BAD_REQUEST: (ConnectCode.INVALID_ARGUMENT, Reason.BAD_REQUEST),
    HTTPStatus.REQUEST_TIMEOUT: (ConnectCode.DEADLINE_EXCEEDED, Reason.DEADLINE),
    HTTPStatus.REQUEST_ENTITY_TOO_LARGE: (ConnectCode.RESOURCE_EXHAUSTED, Reason.BODY_TOO_LARGE),
    HTTPStatus.SERVICE_UNAVAILABLE: (ConnectCode.UNAVAILABLE, Reason.DEADLINE),
}


class Gateway:
    """The RSGI application of a web process."""

    def __init__(
        self, application: WsgiApplication, settings: WebServer, admission: QueryAdmission, limits: CostLimits
    ) -> None:
        self._application = application
        self._admission = admission
        self._limits = limits
        self._push_turns = FairScheduler(push_capacity(settings.threads))
        self._push_threads = ThreadPool(self._push_turns.capacity.max_running, "push")
        self._probe_threads = ThreadPool(_PROBE_THREADS, "probe")
        self._read_threads = ThreadPool(admission.capacity.max_running, "query")
        self._push_bodies = BodyReceiver(settings.read_timeout_seconds, time.monotonic)
        self._read_bodies = BodyReceiver(settings.read_timeout_seconds, time.monotonic)
        self._disconnects = DisconnectWatch()

    def __rsgi_init__(self) -> None:
        loop = asyncio.get_event_loop()
        if not isinstance(loop, InlineEventLoop):
            raise TypeError("The gateway needs its own event loop: start it with python -m phlareweb.web_main.")
        self._check_requests(loop)

    async def __call__(self, scope: Scope, protocol: Any) -> None:
        environ, route = build_environ(scope), route_of(scope.path)
        match route.request_class:
            case RequestClass.PUSH:
                await self._serve_push(environ, protocol)
            case RequestClass.UPLOAD:
                tenant = queue_of_push(environ)
                run = partial(self._run_push, tenant, Watch(self._limits.push, tenant), math.inf)
                await self._serve(environ, protocol, self._push_bodies, run)
            case RequestClass.PROBE:
                await self._serve(environ, protocol, self._read_bodies, partial(_run_on, self._probe_threads))
            case RequestClass.READ:
                await self._serve_read(environ, protocol, route)

    async def _serve_push(self, environ: dict[str, Any], protocol: Any) -> None:
        tenant = queue_of_push(environ)
        watch = Watch(self._limits.push, tenant)
        request = OpenRequest(protocol, watch.abandon)
        self._disconnects.add(request)
        try:
            run = partial(self._run_push, tenant, watch, MAX_QUEUE_SECONDS)
            await self._serve(environ, protocol, self._push_bodies, run)
        finally:
            self._disconnects.remove(request)

    async def _serve_read(self, environ: dict[str, Any], protocol: Any, route: Route) -> None:
        query = self._admission.open(origin_of(environ, route.pattern, route.is_of_tenant))
        request = OpenRequest(protocol, partial(self._admission.stop, query, QueryOutcome.ABANDONED))
        self._disconnects.add(request)
        try:
            await self._serve(environ, protocol, self._read_bodies, partial(self._run_read, query))
        finally:
            self._disconnects.remove(request)
            self._admission.close(query)

    async def _serve(self, environ: dict[str, Any], protocol: Any, receiver: BodyReceiver, run: CallRunner) -> None:
        started = time.perf_counter()
        length = _announced_length(environ)
        body = RequestBody(receiver, protocol, length)
        try:
            await body.receive_if_small()
            while isinstance(result := await run(partial(self._call, environ, body, length)), BodyRequest):
                if (length or body.size_bytes) > result.max_bytes:
                    message = f"The body is larger than {result.max_bytes} bytes."
                    raise BodyError(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, message)
                await body.receive(result.max_bytes)
            protocol.write_bytes(*result)
        except BodyError as error:
            protocol.write_bytes(*error_response(*_BODY_ERRORS[error.status], str(error), error.status.value))
            observe_unread_request(environ["REQUEST_METHOD"], ROUTE, error.status.value, time.perf_counter() - started)
        finally:
            body.close()

    def _call(self, environ: dict[str, Any], body: RequestBody, length: int | None) -> WholeResponse | BodyRequest:
        if not body.is_complete:
            return call_without_body(self._application, environ, length or body.size_bytes)
        body.release()
        return call_with_body(self._application, environ, body.file, body.size_bytes)

    async def _run_push(
        self, tenant: str, watch: Watch, max_queue_seconds: float, call: Call
    ) -> WholeResponse | BodyRequest:
        """Raises BodyError if the push had to wait too long, or its client has left meanwhile."""
        queued_seconds = time.monotonic()
        ticket: Ticket

        def enqueue(resume: Callable[[], None]) -> None:
            nonlocal ticket
            ticket = Ticket(tenant, "", lambda _: self._push_threads.start(resume))
            self._push_turns.submit(ticket)

        await Handover(enqueue)
        try:
            if time.monotonic() - queued_seconds > max_queue_seconds or watch.cause is not None:
                message = "The server is overloaded; nothing was stored. Try again."
                raise BodyError(HTTPStatus.SERVICE_UNAVAILABLE, message)
            return self._limits.watchdog.run(watch, call)
        finally:
            self._push_turns.finish(ticket)

    async def _run_read(self, query: Query, call: Call) -> WholeResponse | BodyRequest:
        await Handover(partial(self._admission.submit, query))  # until the query may run, or never will
        if query.may_run:
            await Handover(self._read_threads.start)
            result = self._admission.run(query, partial(self._limits.watchdog.run, Watch(self._limits.query), call))
            # A cancelled read fails as unavailable, which clients would retry.
            has_failed = isinstance(result, WholeResponse) and result.status == HTTPStatus.SERVICE_UNAVAILABLE
            if query.is_wanted() or not has_failed:
                return result
        if query.outcome is QueryOutcome.REJECTED:
            rejection = self._admission.rejection()
            code, reason, message = CONNECT_CODE[rejection.reason], rejection.reason, rejection.message
        else:  # a client that has left never reads this
            code, reason, message = ConnectCode.CANCELED, Reason.QUERY_LIMIT, CANCELLED_MESSAGE
        return error_response(code, reason, message, path=query.origin.route)

    def _check_requests(self, loop: asyncio.AbstractEventLoop) -> None:
        loop.call_later(_CHECK_SECONDS, self._check_requests, loop)
        self._push_bodies.abort_overdue()
        self._read_bodies.abort_overdue()
        self._disconnects.watch_open_requests()


async def _run_on(threads: ThreadPool, call: Call) -> WholeResponse | BodyRequest:
    await Handover(threads.start)
    return call()


def _announced_length(environ: dict[str, Any]) -> int | None:
    """Return the length of the body, or None if the length is unknown.

    The web server has already validated the headers.
    """
    if "HTTP_TRANSFER_ENCODING" in environ:
        environ.pop("CONTENT_LENGTH", None)
        return None
    if "CONTENT_LENGTH" in environ:
        return int(environ["CONTENT_LENGTH"])
    return None if environ["SERVER_PROTOCOL"] == "HTTP/2" else 0
