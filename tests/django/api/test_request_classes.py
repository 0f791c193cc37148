"""Every route and every gRPC method is a push, a probe, or admitted as a read. Only pushes get the push threads."""

import dataclasses
import threading
import time
from queue import SimpleQueue
from types import SimpleNamespace

import grpc
import pytest
from django.conf import settings

from ingest.api import request_classes
from ingest.api.cost_limits import COST_LIMITS
from ingest.api.datadog.view import UNWANTED
from ingest.api.grpc import server as grpc_server
from ingest.api.rpc.method import RpcResponse
from ingest.api.services import RPCS
from ingest.querier.admission import QueryAdmission, query_capacity
from ingest.scheduling.memory_pool import MemoryPool
from phlareweb.server.gateway.application import Gateway
from phlareweb.server.gateway.event_loop import _InlineTask
from tests.support.cluster.cluster import free_port
from tests.support.site.routes import ROWS, Kind, admin_paths, routes
from tests.support.waiting import HANG_SECONDS

PROBES = {"ready", "ready/pages", "healthz", "api/v1/health"}
#: Datadog's libraries call the last two beside their pushes.
PUSHES = {row.route for row in ROWS if row.kind is Kind.PUSH} | {"info", UNWANTED}


@pytest.fixture
def admission() -> QueryAdmission:
    return QueryAdmission(query_capacity(2, 2), MemoryPool(1), lambda _query, _seconds: None, time.monotonic)


def describe_thread(admission: QueryAdmission) -> str:
    """Return the kind of the calling thread, and whether a query is running."""
    kind = threading.current_thread().name.removeprefix("grpc-").partition("_")[0]
    return f"admitted {kind}" if any(query.may_run for query in admission.queries()) else kind


def expected_thread(route: str) -> str:
    return "push" if route in PUSHES else "probe" if route in PROBES else "admitted query"


class GatewayClient:
    """Sends requests without a body to a real gateway, whose application responds with the kind of its thread."""

    def __init__(self, admission: QueryAdmission) -> None:
        def application(_environ, start_response):
            start_response("200 OK", [])
            return [describe_thread(admission).encode()]

        self._gateway = Gateway(application, settings.WEB_SERVER, admission, COST_LIMITS)

    def thread_of(self, path: str, method: str = "GET") -> str:
        responses = SimpleQueue()
        scope = SimpleNamespace(
            method=method, path=path, query_string="", http_version="1.1", scheme="http", headers={},
            server="127.0.0.1:4040", client="127.0.0.1:5000", authority="localhost",
        )  # fmt: skip
        protocol = SimpleNamespace(write_bytes=lambda _status, _headers, content: responses.put(content))
        _InlineTask(self._gateway(scope, protocol)).resume()
        return responses.get(timeout=HANG_SECONDS).decode()


@pytest.mark.parametrize("base_path", ["", "/profiles"])
def test_every_route_runs_on_the_threads_of_its_class(admission: QueryAdmission, base_path: str, settings) -> None:
    settings.BASE_PATH = base_path
    request_classes._cached_route.cache_clear()
    client = GatewayClient(admission)
    assert {route for route, _ in routes()} <= {row.route for row in ROWS}

    threads = {(row.route, row.method): client.thread_of(base_path + row.path, row.method) for row in ROWS}

    assert threads == {(row.route, row.method): expected_thread(row.route) for row in ROWS}
    assert {client.thread_of(base_path + path) for path in admin_paths()} == {"admitted query"}


def test_a_path_that_only_ends_like_a_push_or_a_probe_is_a_read(admission: QueryAdmission) -> None:
    client = GatewayClient(admission)
    paths = ("/api/v1/receivers/ingest", "/prometheus/config/v1/rules/a/ready", "/static/ingest", "/none", "")
    assert {client.thread_of(path) for path in paths} == {"admitted query"}
    assert client.thread_of("//ingest", "POST") == "push"


@pytest.mark.usefixtures("site")
def test_every_grpc_method_runs_on_the_threads_of_its_class(admission: QueryAdmission) -> None:
    def handler(_call, _request) -> RpcResponse:
        return RpcResponse(SimpleNamespace(proto=lambda: describe_thread(admission).encode()))

    server = grpc_server.GrpcServer(
        [dataclasses.replace(rpc, handler=handler) for rpc in RPCS], 2, admission, COST_LIMITS, 30
    )
    port = free_port()
    server.start("127.0.0.1", port, 1 << 20, 60.0)
    try:
        with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
            threads = {rpc.path: channel.unary_unary(f"/{rpc.path}")(b"", timeout=60).decode() for rpc in RPCS}
    finally:
        server.stop(0)

    assert threads == {rpc.path: expected_thread(rpc.path) for rpc in RPCS}
