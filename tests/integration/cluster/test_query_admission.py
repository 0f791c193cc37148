"""A real web process whose query threads are all taken, because the only worker hangs."""

import http.client
import json
import re
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from typing import Any
from urllib.parse import urlencode

import grpc
import psutil
import pytest

from ingest.api.proto import querier_pb2
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.cluster.marked_profiles import marked_profile
from tests.support.cluster.stored_blocks import OF_TENANTS, PROFILE_TYPE, put_hours
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.xdist_group("query_admission")]

THREADS, QUEUE_LENGTH = 2, 4
ADMIN_TOKEN = "the-admin-token-of-this-test"
ADMIN = {"Authorization": f"Bearer {ADMIN_TOKEN}"}
SETTINGS = {
    **OF_TENANTS,
    "PHLARE_ADMIN_TOKEN": ADMIN_TOKEN,
    "PHLARE_LOG_FORMAT": "json",
    "PHLARE_WEB_THREADS": "2",
    "PHLARE_QUERY_THREADS": str(THREADS),
    "PHLARE_QUERY_QUEUE_LENGTH": str(QUEUE_LENGTH),
    "PHLARE_QUERY_DEADLINE_SECONDS": "400",
    "PHLARE_SLOW_QUERY_SECONDS": "0.2",
}
#: These need the worker for the tenant ``analytics``, whose data is only in the bucket.
FLAME_GRAPH = "/api/v1/flamegraph?" + urlencode({"profile_type": PROFILE_TYPE, "query": "{}", "from": "now-2h"})
PROMQL = "/prometheus/api/v1/query?" + urlencode({"query": "sum(sum_over_time(profile_value[2h]))"})

Send = Callable[..., http.client.HTTPConnection]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    arguments = ("--ingesters=1", "--replication-factor=1")
    made = Cluster(
        tmp_path_factory.mktemp("admission"), grpc_port=free_port(), arguments=arguments, environment=SETTINGS
    )
    made.start()
    try:
        put_hours(made, "analytics", 1)
        made.manage("catalogue", "rebuild")
        wait_for(lambda: made.request("GET", FLAME_GRAPH, None, {"X-Scope-OrgID": "analytics"})[0] == 200, "data")
        yield made
    finally:
        made.kill_everything()


@pytest.fixture
def send(cluster: Cluster) -> Iterator[Send]:
    """Halt the worker. Return a function that sends a query of ``analytics``, without waiting for its response."""
    with cluster.halted("worker"), ExitStack() as connections:

        def start_query(path: str = FLAME_GRAPH, **headers: str) -> http.client.HTTPConnection:
            connection = http.client.HTTPConnection("127.0.0.1", cluster.port, timeout=HANG_SECONDS)
            connections.enter_context(closing(connection))
            connection.request("GET", path, headers={"X-Scope-OrgID": "analytics", **headers})
            return connection

        yield start_query
        connections.close()
        wait_for_load(cluster, 0, 0)


def listing(cluster: Cluster) -> dict[str, Any]:
    status, body, _ = cluster.request("GET", "/api/v1/status/queries", None, ADMIN)
    assert status == 200, body
    return json.loads(body)


def wait_for_load(cluster: Cluster, running: int, queued: int) -> None:
    def has_load() -> bool:
        queues = [queue for queue in listing(cluster)["queues"] if queue["tenant"] == "analytics"]
        return [sum(queue[name] for queue in queues) for name in ("running", "queued")] == [running, queued]

    wait_for(has_load, f"{running} queries are running and {queued} are queued")


def metric(cluster: Cluster, series: str) -> float:
    found = re.search(rf"^{re.escape(series)} (\S+)$", cluster.request("GET", "/metrics")[1].decode(), re.MULTILINE)
    return float(found[1]) if found else 0.0


def ended(cluster: Cluster, outcome: str) -> float:
    return metric(cluster, f'phlare_queries_total{{outcome="{outcome}",tenant="analytics"}}')


def wait_for_ended(cluster: Cluster, outcome: str, count: float) -> None:
    wait_for(lambda: ended(cluster, outcome) == count, f"{count} queries were {outcome}")


def test_pushes_other_tenants_and_other_clients_pass_a_full_queue(cluster: Cluster, send: Send) -> None:
    rejected_before = ended(cluster, "rejected")
    for _ in range(THREADS + QUEUE_LENGTH):
        send(PROMQL)
    wait_for_load(cluster, THREADS, QUEUE_LENGTH)

    rejected = send(PROMQL).getresponse()
    assert (rejected.status, rejected.headers["Retry-After"]) == (429, "2")
    assert "PHLARE_QUERY_QUEUE_LENGTH" in json.load(rejected)["error"]
    assert ended(cluster, "rejected") == rejected_before + 1

    for tenant in ("analytics", "shop"):
        push = ("POST", "/api/v1/profiles?__name__=process_cpu&service_name=web", marked_profile("arrived"))
        assert cluster.request(*push, {"X-Scope-OrgID": tenant})[0] == 200
    assert b'"web"' in cluster.request("GET", "/api/v1/labels/service_name/values", None, {"X-Scope-OrgID": "shop"})[1]
    assert send("/api/v1/limits").getresponse().status == 200


def test_queries_end_when_their_clients_leave(cluster: Cluster, send: Send) -> None:
    abandoned_before = ended(cluster, "abandoned")
    stopped = 'pyroscope_request_duration_seconds_count{method="GET",route="/api/v1/flamegraph",status_code="499"}'
    stopped_before = metric(cluster, stopped)
    running = [send() for _ in range(THREADS)]
    wait_for_load(cluster, THREADS, 0)
    queued = [send() for _ in range(2)]
    wait_for_load(cluster, THREADS, 2)

    for connections, abandoned in ((queued, 2), (running, 2 + THREADS)):
        for connection in connections:
            connection.close()
        wait_for_ended(cluster, "abandoned", abandoned_before + abandoned)
    assert metric(cluster, stopped) == stopped_before + THREADS


def http2_frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes((kind, flags)) + stream.to_bytes(4) + payload


def http2_query(stream: int) -> bytes:
    """Return a HEADERS frame that ends its stream. Each name and value must be shorter than 127 bytes."""
    headers = {":method": "GET", ":scheme": "http", ":authority": "127.0.0.1", ":path": FLAME_GRAPH}
    fields = "".join(
        f"\0{chr(len(name))}{name}{chr(len(value))}{value}"
        for name, value in {**headers, "x-scope-orgid": "analytics"}.items()
    )
    return http2_frame(1, 5, stream, fields.encode("ascii"))


@pytest.mark.usefixtures("send")
def test_the_reset_of_an_http2_stream_ends_only_its_own_query(cluster: Cluster) -> None:
    abandoned_before = ended(cluster, "abandoned")
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + http2_frame(4, 0, 0, b"")
    reset_of_first = http2_frame(3, 0, 1, (8).to_bytes(4))
    with socket.create_connection(("127.0.0.1", cluster.port)) as connection:
        connection.sendall(preface + http2_query(1) + http2_query(3) + http2_query(5))
        wait_for_load(cluster, THREADS, 1)
        connection.sendall(reset_of_first)
        wait_for_load(cluster, THREADS, 0)
        wait_for_ended(cluster, "abandoned", abandoned_before + 1)
    wait_for_ended(cluster, "abandoned", abandoned_before + 3)


def test_a_disconnect_is_noticed_after_an_earlier_slow_request_on_the_connection(cluster: Cluster) -> None:
    with closing(http.client.HTTPConnection("127.0.0.1", cluster.port, timeout=HANG_SECONDS)) as connection:
        with cluster.halted("worker"):
            connection.request("GET", FLAME_GRAPH, headers={"X-Scope-OrgID": "analytics"})
            wait_for(lambda: any(query["age_seconds"] > 1 for query in listing(cluster)["queries"]), "it is watched")
        assert connection.getresponse().read().startswith(b"{")
        wait_for_load(cluster, 0, 0)
        with cluster.halted("worker"):
            connection.request("GET", FLAME_GRAPH, headers={"X-Scope-OrgID": "analytics"})
            wait_for_load(cluster, 1, 0)
            connection.close()
            wait_for_load(cluster, 0, 0)


def test_grpc_queries_share_the_queue_and_end_when_they_are_cancelled(cluster: Cluster, send: Send) -> None:
    now_ms = time.time_ns() // 10**6
    request = querier_pb2.SelectMergeStacktracesRequest(
        profile_typeID=PROFILE_TYPE, label_selector="{}", start=now_ms - 7_200_000, end=now_ms
    ).SerializeToString()
    with grpc.insecure_channel(f"127.0.0.1:{cluster.grpc_port}") as channel:
        method = channel.unary_unary("/querier.v1.QuerierService/SelectMergeStacktraces")
        metadata = [("x-scope-orgid", "analytics")]
        calls = [method.future(request, metadata=metadata) for _ in range(THREADS + QUEUE_LENGTH)]
        wait_for_load(cluster, THREADS, QUEUE_LENGTH)
        assert method.future(request, metadata=metadata).code() is grpc.StatusCode.RESOURCE_EXHAUSTED
        for call in calls:
            call.cancel()
        wait_for_load(cluster, 0, 0)


def cancel_all(cluster: Cluster) -> None:
    for query in listing(cluster)["queries"]:
        if query["tenant"] == "analytics":
            assert cluster.request("DELETE", f"/api/v1/status/queries/{query['id']}", None, ADMIN)[0] == 204


def test_an_administrator_sees_and_cancels_queries_and_the_log_has_no_secrets(cluster: Cluster, send: Send) -> None:
    headers = {"User-Agent": "a dashboard", "Authorization": "Bearer secret-1"}
    connections = [send(f"{PROMQL}&token=secret-2", **headers) for _ in range(THREADS + 1)]
    wait_for_load(cluster, THREADS, 1)
    wait_for(lambda: listing(cluster)["queries"][0]["query"].startswith("sum(sum_over"), "the expression is listed")
    assert cluster.request("GET", "/api/v1/status/queries")[0] == 401

    cancel_all(cluster)

    assert [connection.getresponse().status for connection in connections] == [499] * len(connections)
    # The query that was queued has no text. It is logged too if the machine is slow.
    line = re.compile(r"\{(?=.*sum_over_time).*a dashboard.*\n")
    wait_for(lambda: line.search(cluster.log()) is not None, "the slow query is logged")
    logged = json.loads(line.search(cluster.log())[0])
    assert (logged["event"], logged["tenant"], logged["outcome"]) == ("slow_query", "analytics", "cancelled")
    assert logged["query"] == "sum(sum_over_time(profile_value[2h]))"
    assert "secret-" not in cluster.log() + json.dumps(listing(cluster))


def test_the_charged_cpu_time_agrees_with_that_of_the_processes(cluster: Cluster) -> None:
    series = 'phlare_query_cpu_seconds_total{origin="request",tenant="analytics"}'

    def cpu_seconds() -> float:
        pids = [pid for role in ("web", "worker", "ingester-0") for pid in cluster.pids(role)]
        return sum(sum(psutil.Process(pid).cpu_times()[:2]) for pid in pids)

    charged_before, used_before = metric(cluster, series), cpu_seconds()
    for minutes in range(5, 35):  # each range cuts the block elsewhere, so no result is cached
        path = f"{FLAME_GRAPH}&until=now-{minutes}m&max_nodes=16"
        assert cluster.request("GET", path, None, {"X-Scope-OrgID": "analytics"})[0] == 200
    used_seconds = cpu_seconds() - used_before

    assert 0.3 * used_seconds < metric(cluster, series) - charged_before < used_seconds + 0.1
