"""While sources with unreplicated data hang, a query fails in every protocol instead of returning an empty result."""

import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

import grpc
import pytest

from ingest.api.proto import querier_pb2
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push

pytestmark = pytest.mark.integration

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
STACKTRACES = "/querier.v1.QuerierService/SelectMergeStacktraces"
UNAVAILABLE = grpc.StatusCode.UNAVAILABLE


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(
        tmp_path_factory.mktemp("parts") / "data",
        grpc_port=free_port(),
        # Shorter than the default, but long enough for a hedged query to succeed on a busy machine.
        environment={"PHLARE_QUERY_DEADLINE_SECONDS": "10"},
    )
    made.start()
    made.wait_until_whole(3)
    yield made
    made.kill_everything()


def query_marks() -> tuple[int, int]:
    """The last minute, in milliseconds."""
    now_ms = time.time_ns() // 1_000_000
    return now_ms - 60_000, now_ms


def test_a_query_without_the_ingesters_it_needs_fails_in_every_protocol(cluster: Cluster) -> None:
    assert push(cluster, marked_profile("mark-held", value=5), {"service_name": "held"}) == 200
    start, end = query_marks()
    message = querier_pb2.SelectMergeStacktracesRequest(
        profile_typeID=CPU, label_selector="{}", start=start, end=end
    ).SerializeToString()
    rest = urlencode({"query": CPU + "{}", "from": start, "until": end})

    def by_rest(path: str) -> None:
        status, body, headers = cluster.request("GET", f"{path}?{rest}")
        assert (status, json.loads(body)["code"]) == (503, "unavailable"), path
        assert "retry-after" in {name.lower() for name in headers}
        assert "no response within" in json.loads(body)["message"]

    def by_connect() -> None:
        status, body, _ = cluster.request("POST", STACKTRACES, message, {"Content-Type": "application/proto"})
        assert (status, json.loads(body)["code"]) == (503, "unavailable")

    def by_grpc_web() -> None:
        framed = b"\0" + len(message).to_bytes(4, "big") + message
        status, body, _ = cluster.request("POST", STACKTRACES, framed, {"Content-Type": "application/grpc-web+proto"})
        assert (status, f"grpc-status: {UNAVAILABLE.value[0]}" in body.decode("latin-1").lower()) == (200, True)

    def by_grpc() -> None:
        with grpc.insecure_channel(f"127.0.0.1:{cluster.grpc_port}") as channel, pytest.raises(grpc.RpcError) as failed:
            channel.unary_unary(STACKTRACES)(message, timeout=40)
        assert failed.value.code() is UNAVAILABLE

    # Each query waits for its deadline, so they run at the same time.
    with cluster.halted("ingester-0", "ingester-1"), ThreadPoolExecutor(6) as pool:
        checks = [pool.submit(by_rest, path) for path in ("/api/v1/flamegraph", "/api/v1/series", "/pyroscope/render")]
        checks += map(pool.submit, (by_connect, by_grpc_web, by_grpc))
    for check in checks:
        check.result()


def test_a_query_that_does_not_need_the_hung_ingester_succeeds(cluster: Cluster) -> None:
    cluster.wait_until_whole(3)
    assert push(cluster, marked_profile("mark-spared", value=7), {"service_name": "spared"}) == 200
    with cluster.halted("ingester-2"):
        assert counted_marks(cluster, "spared", *query_marks()) == ({"mark-spared": 7}, True)
