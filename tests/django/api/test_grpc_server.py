"""gRPC with a real server and client has the same handlers, limits and errors as Connect."""

import gzip
import socket
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

import grpc
import pytest
from django.conf import settings
from django.test import override_settings

from ingest.access.types import Scope
from ingest.api.cost_limits import COST_LIMITS
from ingest.api.grpc import server as grpc_server
from ingest.api.grpc.server import GrpcServer
from ingest.api.proto import health_pb2, querier_pb2, rpc_status_pb2
from ingest.api.rpc.method import Rpc, RpcCall, RpcResponse
from ingest.api.services import RPCS
from ingest.distributor.types import ItemResult, Outcome
from ingest.profiles.reasons import Reason
from ingest.querier.admission import QueryAdmission
from ingest.querier.types import MissingSource, SourceReport
from ingest.scheduling.fair_scheduler import Capacity
from ingest.scheduling.memory_pool import MemoryPool
from phlareweb.common.proto import push_pb2
from tests.support.cluster.cluster import free_port
from tests.support.profiles.pprof import pprof
from tests.support.ring.rings import snapshot
from tests.support.singletons import override
from tests.support.site.api_site import Site
from tests.support.site.health import FixedHealth
from tests.support.site.push_requests import PUSH, push_request
from tests.support.waiting import HANG_SECONDS, wait_for

TYPES = "querier.v1.QuerierService/ProfileTypes"
HEALTH = "grpc.health.v1.Health/Check"
MAX_MESSAGE_BYTES = 1 << 20


@dataclass
class Served:
    """A client of a private server, and the fakes behind that server."""

    channel: grpc.Channel
    port: int
    site: Site
    server: GrpcServer

    def call(self, path: str, message: object = b"", **options: object) -> bytes:
        body = message if isinstance(message, bytes) else message.SerializeToString()
        return self.channel.unary_unary(f"/{path}")(body, timeout=options.pop("timeout", 20), **options)

    def fails(self, path: str, message: object = b"", **options: object) -> grpc.RpcError:
        with pytest.raises(grpc.RpcError) as failed:
            self.call(path, message, **options)
        return failed.value


def start_server(rpcs: tuple[Rpc, ...], port: int, threads: int) -> GrpcServer:
    capacity = Capacity(threads, client_reserve=0, tenant_reserve=0)
    admission = QueryAdmission(capacity, MemoryPool(1 << 30), lambda _query, _seconds: None, time.monotonic)
    server = GrpcServer(rpcs, threads, admission, COST_LIMITS, read_timeout_seconds=30)
    server.start("127.0.0.1", port, MAX_MESSAGE_BYTES, 60.0)
    return server


@pytest.fixture
def serve(site: Site) -> Iterator[Callable[..., Served]]:
    opened = []

    def start(rpcs: tuple[Rpc, ...] = RPCS, threads: int = 4) -> Served:
        port = free_port()
        server = start_server(rpcs, port, threads)
        channel = grpc.insecure_channel(f"127.0.0.1:{port}")
        opened.append((server, channel))
        return Served(channel, port, site, server)

    yield start
    for server, channel in opened:
        channel.close()
        server.stop(0)


@pytest.fixture
def served(serve: Callable[..., Served]) -> Served:
    return serve()


def trailers(error: grpc.RpcError) -> dict[str, object]:
    return {one.key: one.value for one in error.trailing_metadata()}


@pytest.mark.parametrize("compression", [grpc.Compression.NoCompression, grpc.Compression.Gzip])
def test_a_push_is_stored(served: Served, compression: grpc.Compression) -> None:
    response, call = served.channel.unary_unary(f"/{PUSH}").with_call(
        push_request(pprof()).SerializeToString(), timeout=HANG_SECONDS, compression=compression
    )
    assert response == b""
    assert len(served.site.distributor.rows) == 1
    assert "phlare-push-id" in {one.key for one in call.trailing_metadata()}


def test_queries_succeed_and_name_missing_sources(served: Served) -> None:
    served.site.querier.sources = SourceReport(("a", "b"), (MissingSource("b", "no answer"),), True)
    served.call(PUSH, push_request(pprof()))
    request = querier_pb2.ProfileTypesRequest(start=1, end=served.site.now_ms + 1000)

    response, call = served.channel.unary_unary(f"/{TYPES}").with_call(
        request.SerializeToString(), timeout=HANG_SECONDS
    )

    types = querier_pb2.ProfileTypesResponse.FromString(response).profile_types
    assert [one.ID for one in types] == ["process_cpu:cpu:nanoseconds:cpu:nanoseconds"]
    said = {one.key: one.value for one in call.trailing_metadata()}
    assert (said["phlare-complete"], said["phlare-sources-missing"]) == ("true", "b=no_answer")


def test_an_incomplete_result_is_unavailable(served: Served) -> None:
    served.site.querier.sources = SourceReport(("a", "b"), (MissingSource("b", "no answer"),), False)
    error = served.fails(TYPES, querier_pb2.ProfileTypesRequest(start=5000, end=6000))
    assert error.code() is grpc.StatusCode.UNAVAILABLE
    assert "b (no answer)" in error.details()


def test_every_connect_method_is_served(served: Served) -> None:
    for rpc in RPCS:
        assert served.fails(rpc.path, b"\x0f").code() is grpc.StatusCode.INVALID_ARGUMENT, rpc.path


def test_an_unknown_method_is_unimplemented(served: Served) -> None:
    assert served.fails("a.B/C").code() is grpc.StatusCode.UNIMPLEMENTED


def test_the_tenant_is_read_from_the_metadata(served: Served) -> None:
    with override_settings(INGEST=replace(settings.INGEST, multitenancy_enabled=True)):
        missing = served.fails(TYPES)
        served.call(PUSH, push_request(pprof()), metadata=[("x-scope-orgid", "team-a")])
        twice = served.fails(PUSH, push_request(pprof()), metadata=[("x-scope-orgid", "a"), ("x-scope-orgid", "b")])

    assert (missing.code(), trailers(missing)["phlare-reason"]) == (grpc.StatusCode.UNAUTHENTICATED, "missing_tenant")
    assert twice.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert [tenant for tenant, _ in served.site.distributor.pushes] == ["team-a"]


def test_a_rejection_has_its_code_and_reason(served: Served) -> None:
    error = served.fails(PUSH, push_request(b"no profile"))
    assert (error.code(), trailers(error)["phlare-reason"]) == (grpc.StatusCode.INVALID_ARGUMENT, "malformed_profile")
    assert error.details().startswith("1 profile was not stored: series 0 profile 0")


def test_a_retryable_error_has_a_retry_delay(served: Served) -> None:
    served.site.distributor.script = [ItemResult(0, 0, Outcome.FAILED, Reason.DEADLINE, "zu spät")]
    served.site.distributor.retry_after_seconds = 3

    error = served.fails(PUSH, push_request(pprof()))

    assert error.code() is grpc.StatusCode.UNAVAILABLE
    assert error.details().endswith("zu spät")
    status = rpc_status_pb2.Status.FromString(trailers(error)["grpc-status-details-bin"])
    assert (status.code, status.message) == (14, error.details())
    assert rpc_status_pb2.RetryInfo.FromString(status.details[0].value).retry_delay.seconds == 3


def test_a_long_error_message_fits_the_default_client_limits(served: Served) -> None:
    served.site.distributor.script = [ItemResult(0, 0, Outcome.FAILED, Reason.DEADLINE, "€" * 10_000)]
    error = served.fails(PUSH, push_request(pprof()))
    assert (error.code(), error.details()[-1]) == (grpc.StatusCode.UNAVAILABLE, "…")


BAD_MESSAGES = [
    pytest.param(b"\x0f", grpc.StatusCode.INVALID_ARGUMENT, "is not a push.v1.PushRequest", id="not a message"),
    pytest.param(b"\x1f\x8b", grpc.StatusCode.INVALID_ARGUMENT, "gzip", id="two bytes of gzip"),
    pytest.param(
        gzip.compress(b"abc" * 9)[:-4], grpc.StatusCode.INVALID_ARGUMENT, "gzip data", id="gzip that is cut off"
    ),
    pytest.param(
        gzip.compress(bytes(10 << 20)) * 30,
        grpc.StatusCode.INVALID_ARGUMENT,
        "decompressed to more than",
        id="a bomb of 300 MiB",
    ),
]


@pytest.mark.parametrize(("message", "code", "says"), BAD_MESSAGES)
def test_a_malformed_message_is_rejected(served: Served, message: bytes, code: grpc.StatusCode, says: str) -> None:
    error = served.fails(PUSH, message)
    assert (error.code(), says in error.details()) == (code, True), error.details()
    assert served.site.distributor.pushes == []


def test_a_query_has_the_query_size_limit(served: Served) -> None:
    error = served.fails(TYPES, bytes(2) + bytes(MAX_MESSAGE_BYTES - 1))
    assert error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED


def test_a_message_above_the_server_limit_is_rejected(served: Served) -> None:
    error = served.fails(PUSH, bytes(MAX_MESSAGE_BYTES + 1))
    assert error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED


def test_deflate_is_reported_as_disabled(served: Served) -> None:
    error = served.fails(PUSH, push_request(pprof()), compression=grpc.Compression.Deflate)
    assert error.code() is grpc.StatusCode.UNIMPLEMENTED


def test_an_unexpected_error_reveals_no_details(serve: Callable[..., Served], caplog: pytest.LogCaptureFixture) -> None:
    def explode(call: RpcCall, request: push_pb2.PushRequest) -> RpcResponse:
        raise ZeroDivisionError("a secret")

    error = serve((Rpc("a.B/C", push_pb2.PushRequest, explode),)).fails("a.B/C")

    assert (error.code(), "secret" in error.details()) == (grpc.StatusCode.INTERNAL, False)
    assert "a secret" in caplog.text


@pytest.mark.parametrize("scope", [Scope.PUSH, Scope.QUERY])
def test_a_call_that_expired_in_the_queue_is_not_processed(serve: Callable[..., Served], scope: Scope) -> None:
    release, reached, worked = threading.Event(), threading.Event(), []

    def hold(call: RpcCall, request: push_pb2.PushRequest) -> RpcResponse:
        reached.set()
        release.wait(HANG_SECONDS)
        raise ZeroDivisionError

    def work(call: RpcCall, request: push_pb2.PushRequest) -> RpcResponse:
        worked.append(call)
        raise ZeroDivisionError

    handlers = {"a.B/Hold": hold, "a.B/Work": work}
    one = serve(
        [Rpc(path, push_pb2.PushRequest, handler, scope=scope) for path, handler in handlers.items()], threads=1
    )
    first = one.channel.unary_unary("/a.B/Hold").future(b"", timeout=HANG_SECONDS)
    assert reached.wait(HANG_SECONDS)
    assert (
        one.fails("a.B/Work", push_pb2.PushRequest(series=[{}]), timeout=0.2).code()
        is grpc.StatusCode.DEADLINE_EXCEEDED
    )
    # The server's deadline begins when the call arrives, so it ends later than the client's.
    wait_for(lambda: not any(one.server._pending_bytes.values()), "the server has dropped the call")
    release.set()
    first.exception(timeout=HANG_SECONDS)
    # The only thread is free again, so it has handled all earlier calls.
    assert one.fails("a.B/Hold").code() is grpc.StatusCode.INTERNAL
    assert worked == []


def test_in_flight_calls_complete_when_the_server_stops(site: Site) -> None:
    release, reached = threading.Event(), threading.Event()

    def hold(call: RpcCall, request: push_pb2.PushRequest) -> RpcResponse:
        reached.set()
        release.wait(HANG_SECONDS)
        return RpcResponse(_Bytes(b"\x0a\x00"))

    port = free_port()
    server = start_server((Rpc("a.B/C", push_pb2.PushRequest, hold),), port, 2)
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        under_way = channel.unary_unary("/a.B/C").future(b"", timeout=HANG_SECONDS)
        assert reached.wait(HANG_SECONDS)
        stopping = threading.Thread(target=server.stop, args=(20,))
        stopping.start()
        release.set()
        assert under_way.result(timeout=HANG_SECONDS) == b"\x0a\x00"
    stopping.join(HANG_SECONDS)
    assert not stopping.is_alive()


@dataclass
class _Bytes:
    content: bytes

    def proto(self) -> bytes:
        return self.content

    def json(self) -> bytes:
        return b"{}"


def test_the_health_check_reports_readiness(serve: Callable[..., Served]) -> None:
    served = serve()

    def state() -> int:
        return health_pb2.HealthCheckResponse.FromString(served.call(HEALTH)).status

    assert state() == health_pb2.HealthCheckResponse.SERVING
    with override(health_watch=FixedHealth(snapshot([]))):
        assert state() == health_pb2.HealthCheckResponse.NOT_SERVING
    assert served.fails(HEALTH, b"\x0f").code() is grpc.StatusCode.INVALID_ARGUMENT


def test_a_port_in_use_fails_with_a_message() -> None:
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        port = other.getsockname()[1]
        with pytest.raises(OSError, match=f"Cannot listen on 127.0.0.1:{port} for gRPC"):
            start_server(RPCS, port, 1)


def test_metadata_is_bounded(served: Served) -> None:
    error = served.fails(TYPES, metadata=[("x-large", "x" * 100_000)])
    assert error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED


def test_connections_and_streams_are_bounded() -> None:
    options = dict(grpc_server._options(MAX_MESSAGE_BYTES, 3900.0))
    assert options["grpc.max_concurrent_streams"] <= 1000
    assert 0 < options["grpc.max_connection_age_ms"] < 3_600_000
    assert options["grpc.per_message_decompression"] == 0


def test_a_client_that_pings_endlessly_is_disconnected(serve: Callable[..., Served]) -> None:
    """A raw HTTP/2 client's pings are acknowledged until there are too many."""
    served = serve()
    with socket.create_connection(("127.0.0.1", served.port), timeout=HANG_SECONDS) as connection:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\x04\0\0\0\0\0")
        received = b""
        deadline = time.monotonic() + 20
        while b"too_many_pings" not in received and time.monotonic() < deadline:
            connection.sendall(b"\0\0\x08\x06\0\0\0\0\0" + bytes(8))
            received += connection.recv(65536)
    assert b"too_many_pings" in received
