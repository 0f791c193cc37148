"""The gRPC server. It runs inside each web process and serves the Connect handlers on a separate port.

The web server's port cannot be used, because WSGI cannot send the trailers that end a gRPC response. A separate gRPC
process would cost 170 MB and a connection pool, because it would load its own copy of the compiled kernels, the ring
client and the tenant settings. Inside the web process, the server shares all of these and costs 23 MB. All web
processes of a host listen on the same port, and the operating system distributes new connections among them.

Messages are received on an event loop with a read timeout, so a stalled client does not block a thread. This module
decompresses messages itself, because the gRPC library would decompress them without a size limit.

The server uses ``grpc.aio``, because the synchronous server occupies a thread while it waits for a message. When all
threads are busy, pushes are queued by tenant rather than rejected, because exporters drop rejected data. All other
calls are admitted together with the process's HTTP queries, and have their own threads.

Messages compressed with deflate are rejected, because that format cannot be recognised from its content.
"""

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any
from urllib.parse import unquote

import grpc
from django.db import close_old_connections
from google.protobuf.message import Message

from ingest.access.types import Scope
from ingest.api.access.queues import origin_of, queue_of_push
from ingest.api.cost_limits import CostLimits, push_capacity, reject_stopped
from ingest.api.grpc import status
from ingest.api.grpc.framing import decompress_message
from ingest.api.grpc.health import HEALTH_PATH, check_health
from ingest.api.metrics import observe_request
from ingest.api.rpc.codec import Codec
from ingest.api.rpc.errors import ConnectError, invalid, rejection_error
from ingest.api.rpc.method import IncomingCall, Rpc, as_connect_error, perform
from ingest.api.sources import source_headers
from ingest.profiles.budget import RequestBudget, check_response
from ingest.profiles.reasons import HTTP_STATUS, ConnectCode, Reason, Rejection
from ingest.querier.admission import CANCELLED_MESSAGE, Query, QueryAdmission, QueryOutcome
from ingest.querier.types import UnavailableError
from ingest.scheduling.fair_scheduler import FairScheduler, Ticket, TicketState
from ingest.scheduling.watch import RequestStoppedError, Watch

#: Maximum concurrent calls per connection. Clients queue further calls themselves.
_MAX_STREAMS = 128
#: Maximum connection age. Reconnecting spreads clients over processes that were started later.
_CONNECTION_SECONDS, _CONNECTION_GRACE_SECONDS = 1800, 60
#: The keepalive interval, the keepalive timeout, and the minimum interval between client pings. A client that pings
#: more often gets a GOAWAY.
_PING_SECONDS, _PING_TIMEOUT_SECONDS, _MIN_CLIENT_PING_SECONDS = 60, 20, 10
#: Maximum size of a call's metadata.
_MAX_METADATA_BYTES = 16 << 10
#: Bit set of the enabled compression algorithms. Deflate (bit 1) is not supported.
_IDENTITY_AND_GZIP = 1 << 0 | 1 << 2

#: Limit on the bytes of queued and running messages, for pushes and for queries. Further calls are rejected.
_MAX_PENDING_BYTES = 256 << 20

#: Returns why calls are currently rejected, or None.
WhyClosed = Callable[[], Rejection | None]
type _Context = grpc.aio.ServicerContext
_Metadata = list[tuple[str, str]]


@dataclass(slots=True)
class _Request:
    """The metadata of a call as WSGI-style headers."""

    META: dict[str, Any]


class GrpcServer:
    """Serves ``rpcs`` from :meth:`start` until :meth:`stop`. Pushes have ``threads`` threads."""

    def __init__(
        self,
        rpcs: Sequence[Rpc[Any]],
        threads: int,
        admission: QueryAdmission,
        limits: CostLimits,
        read_timeout_seconds: float,
        why_closed: WhyClosed | None = None,
    ) -> None:
        self._rpcs = rpcs
        self._read_timeout_seconds = read_timeout_seconds
        self._why_closed = why_closed
        self._admission = admission
        self._limits = limits
        self._push_turns = FairScheduler(push_capacity(threads))
        self._push_threads = ThreadPoolExecutor(self._push_turns.capacity.max_running, thread_name_prefix="grpc-push")
        self._read_threads = ThreadPoolExecutor(admission.capacity.max_running, thread_name_prefix="grpc-query")
        self._pending_bytes = {True: 0, False: 0}  #: by whether the calls are pushes
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="grpc-loop", daemon=True)
        self._server: grpc.aio.Server | None = None
        self._bind, self._port = "", 0

    def start(self, bind: str, port: int, max_message_bytes: int, idle_seconds: float) -> None:
        """Start to listen. Raises OSError if the port is not available."""
        address = f"[{bind}]:{port}" if ":" in bind else f"{bind}:{port}"
        self._bind, self._port = bind, port
        self._thread.start()
        listening = self._listen(address, _options(max_message_bytes, idle_seconds))
        try:
            self._server = asyncio.run_coroutine_threadsafe(listening, self._loop).result()
        except RuntimeError as error:
            self.stop(0)
            raise OSError(f"Cannot listen on {address} for gRPC: {error}") from None

    def stop(self, grace_seconds: float) -> None:
        """Reject new calls, and wait up to ``grace_seconds`` for running calls to finish."""
        if self._server is not None:
            asyncio.run_coroutine_threadsafe(self._server.stop(grace_seconds), self._loop).result()
            self._server = None
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
        self._push_threads.shutdown(wait=False)
        self._read_threads.shutdown(wait=False)

    def stop_with_process(self, grace_seconds: float) -> None:
        """Call :meth:`stop` once the main thread has ended."""

        def stop() -> None:
            threading.main_thread().join()
            self.stop(grace_seconds)

        # Not a daemon: the interpreter waits for it.
        threading.Thread(target=stop, name="grpc-stop").start()

    async def _listen(self, address: str, options: list[tuple[str, int]]) -> grpc.aio.Server:
        methods = {rpc.path: partial(self._call, rpc) for rpc in self._rpcs}
        server = grpc.aio.server(handlers=[_Handlers({**methods, HEALTH_PATH: self._check_health})], options=options)
        server.add_insecure_port(address)
        await server.start()
        return server

    async def _receive(self, context: _Context) -> bytes:
        """Return the message of a call. Raises ConnectError."""
        try:
            async with asyncio.timeout(self._read_timeout_seconds):
                message = await context.read()
        except TimeoutError:
            text = f"The message did not arrive within {self._read_timeout_seconds:g} s (PHLARE_READ_TIMEOUT_SECONDS)."
            raise ConnectError(ConnectCode.DEADLINE_EXCEEDED, text, {"Phlare-Reason": Reason.DEADLINE.value}) from None
        if not isinstance(message, bytes):
            raise invalid("The gRPC call has no message.")
        return message

    async def _check_health(self, context: _Context) -> bytes:
        return check_health(await self._receive(context))

    async def _call[RequestT: Message](self, rpc: Rpc[RequestT], context: _Context) -> bytes:
        """Return the response to a call. Raises ConnectError."""
        started = time.perf_counter()
        http_status = HTTP_STATUS[ConnectCode.CANCELED]
        try:
            response, trailers = await self._dispatch(rpc, await self._receive(context), context)
            context.set_trailing_metadata(trailers)
            http_status = 200
            return response
        except Exception as error:
            failure = as_connect_error(error, rpc.path)
            http_status = HTTP_STATUS[failure.code]
            raise failure from None
        finally:
            observe_request("POST", "/" + rpc.path, http_status, time.perf_counter() - started, rpc.scope)

    async def _dispatch[RequestT: Message](
        self, rpc: Rpc[RequestT], message: bytes, context: _Context
    ) -> tuple[bytes, _Metadata]:
        is_push = rpc.scope is Scope.PUSH
        if self._pending_bytes[is_push] > _MAX_PENDING_BYTES:
            raise rejection_error(
                Rejection(Reason.DEADLINE, "The server is processing too many gRPC messages. Try again later.")
            )
        remaining = context.time_remaining()
        incoming = IncomingCall(
            _Request(_headers(context) | _addresses(context.peer(), self._bind, self._port)),
            len(message),
            partial(decompress_message, message),
            Codec.PROTO,
            float("inf") if remaining is None else time.perf_counter() + remaining,
        )
        self._pending_bytes[is_push] += len(message)
        try:
            if is_push:
                return await self._push(rpc, incoming)
            return await self._read(rpc, incoming)
        finally:
            self._pending_bytes[is_push] -= len(message)

    async def _push[RequestT: Message](self, rpc: Rpc[RequestT], incoming: IncomingCall) -> tuple[bytes, _Metadata]:
        """Wait for a push's turn and its result. The library cancels this task if the client leaves or times out."""
        tenant = queue_of_push(incoming.request.META)
        watch = Watch(self._limits.push, tenant)
        result: Future[tuple[bytes, _Metadata]] = Future()

        def finish(ticket: Ticket) -> None:
            try:
                if result.set_running_or_notify_cancel():
                    result.set_result(self._perform(rpc, incoming, watch))
            except Exception as error:
                result.set_exception(error)
            finally:
                self._push_turns.finish(ticket)

        def start(ticket: Ticket) -> None:
            if ticket.state is TicketState.RUNNING:
                with suppress(RuntimeError):  # raised after the shutdown
                    self._push_threads.submit(finish, ticket)

        self._push_turns.submit(ticket := Ticket(tenant, "", start))
        try:
            return await asyncio.wrap_future(result)
        except asyncio.CancelledError:
            self._push_turns.withdraw(ticket)
            watch.abandon()
            raise

    async def _read[RequestT: Message](self, rpc: Rpc[RequestT], incoming: IncomingCall) -> tuple[bytes, _Metadata]:
        """Wait for a query's turn and its result. The library cancels this task if the client leaves or times out."""
        query = self._admission.open(origin_of(incoming.request.META, "/" + rpc.path, rpc.needs_tenant))
        result: Future[tuple[bytes, _Metadata]] = Future()
        result.set_running_or_notify_cancel()  # it must outlive this task, because the query holds its slot until then

        def finish() -> None:
            try:
                result.set_result(self._run_admitted(query, rpc, incoming))
            except Exception as error:
                result.set_exception(error)
            finally:
                self._admission.close(query)

        def resume() -> None:
            if query.may_run:
                self._read_threads.submit(finish)
            else:
                finish()

        self._admission.submit(query, resume)
        try:
            return await asyncio.wrap_future(result)
        except asyncio.CancelledError:
            self._admission.stop(query, QueryOutcome.ABANDONED)
            raise

    def _run_admitted[RequestT: Message](
        self, query: Query, rpc: Rpc[RequestT], incoming: IncomingCall
    ) -> tuple[bytes, _Metadata]:
        """Run a query that has left its queue, or raise the ConnectError that says why it must not run."""
        if query.may_run:
            try:
                return self._admission.run(query, partial(self._perform, rpc, incoming, Watch(self._limits.query)))
            except UnavailableError:
                if query.is_wanted():
                    raise
        if query.outcome is QueryOutcome.REJECTED:
            raise rejection_error(self._admission.rejection())
        raise ConnectError(ConnectCode.CANCELED, CANCELLED_MESSAGE)

    def _perform[RequestT: Message](
        self, rpc: Rpc[RequestT], incoming: IncomingCall, watch: Watch
    ) -> tuple[bytes, _Metadata]:
        if self._why_closed is not None and (why := self._why_closed()) is not None:
            raise rejection_error(why)
        # Close stale database connections before and after the call, as Django does for a request.
        close_old_connections()
        try:
            with RequestBudget(incoming.body_bytes):
                reply = self._limits.watchdog.run(watch, partial(perform, rpc, incoming))
                response = self._limits.watchdog.run(watch, reply.body.proto)
        except RequestStoppedError as error:
            raise rejection_error(reject_stopped(error)) from None
        finally:
            close_old_connections()
        if (rejection := check_response(len(response))) is not None:
            raise rejection_error(rejection)
        headers = [*reply.headers, *(source_headers(reply.sources) if reply.sources is not None else ())]
        return response, status.metadata_of(headers)


class _Handlers(grpc.GenericRpcHandler):
    """Finds the handler of a method."""

    def __init__(self, methods: dict[str, Callable[[_Context], Awaitable[bytes]]]) -> None:
        self._handlers = {"/" + path: _handler(method) for path, method in methods.items()}

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler | None:
        """Return the method's handler. For an unknown method return None, and the library responds with
        ``unimplemented``.
        """
        return self._handlers.get(details.method)


def _handler(method: Callable[[_Context], Awaitable[bytes]]) -> grpc.RpcMethodHandler:
    """Return the handler of a unary method.

    The handler is registered as a streaming handler, so that the gRPC library calls it without first waiting for the
    request message.
    """

    async def handle(_messages: object, context: _Context) -> bytes:
        try:
            return await method(context)
        except ConnectError as error:
            _set_error(context, error)
            return b""

    return grpc.stream_unary_rpc_method_handler(handle)


def _options(max_message_bytes: int, idle_seconds: float) -> list[tuple[str, int]]:
    return [
        ("grpc.max_receive_message_length", max_message_bytes),
        ("grpc.per_message_decompression", 0),
        ("grpc.compression_enabled_algorithms_bitset", _IDENTITY_AND_GZIP),
        ("grpc.max_metadata_size", _MAX_METADATA_BYTES),
        ("grpc.absolute_max_metadata_size", _MAX_METADATA_BYTES),
        ("grpc.max_concurrent_streams", _MAX_STREAMS),
        ("grpc.max_connection_age_ms", _CONNECTION_SECONDS * 1000),
        ("grpc.max_connection_age_grace_ms", _CONNECTION_GRACE_SECONDS * 1000),
        ("grpc.max_connection_idle_ms", int(idle_seconds * 1000)),
        ("grpc.keepalive_time_ms", _PING_SECONDS * 1000),
        ("grpc.keepalive_timeout_ms", _PING_TIMEOUT_SECONDS * 1000),
        ("grpc.keepalive_permit_without_calls", 1),
        ("grpc.http2.min_recv_ping_interval_without_data_ms", _MIN_CLIENT_PING_SECONDS * 1000),
        ("grpc.so_reuseport", 1),
    ]


def _headers(context: _Context) -> dict[str, Any]:
    """Convert text metadata to WSGI-style headers. Values of a repeated key are joined with commas, as in HTTP."""
    headers: dict[str, Any] = {}
    for key, value in context.invocation_metadata():
        if isinstance(value, str):
            name = "HTTP_" + key.upper().replace("-", "_")
            headers[name] = f"{headers[name]},{value}" if name in headers else value
    return headers


def _addresses(peer: str, bind: str, port: int) -> dict[str, str]:
    """Return both ends of a connection, as in WSGI.

    ``peer`` has a form such as ``ipv4:192.0.2.1:5000`` or ``ipv6:%5B2001:db8::1%5D:5000``.
    """
    client_host, _, client_port = unquote(peer.partition(":")[2]).rpartition(":")
    if bind == "localhost":  # the library listens on both addresses
        bind = "::1" if ":" in client_host else "127.0.0.1"
    return {
        "REMOTE_ADDR": client_host.strip("[]"),
        "REMOTE_PORT": client_port,
        "SERVER_NAME": bind,
        "SERVER_PORT": str(port),
    }


def _set_error(context: _Context, error: ConnectError) -> None:
    trailers: list[tuple[str, str | bytes]] = [*status.metadata_of(list(error.headers.items()))]
    details = status.details_of(error)
    if details is not None:
        trailers.append(("grpc-status-details-bin", details))
    context.set_trailing_metadata(trailers)
    context.set_code(_CODES[status.GRPC_STATUS[error.code]])
    context.set_details(status.message_of(error))


_CODES: dict[int, grpc.StatusCode] = {code.value[0]: code for code in grpc.StatusCode}
