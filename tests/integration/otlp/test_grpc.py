"""gRPC against real web processes: pushes, queries, a client on the wrong port, and a shutdown during a call."""

import os
import signal
import time
from pathlib import Path

import grpc
import psutil
import pytest

from ingest.api.proto import health_pb2, querier_pb2
from tests.support.clients.otlp_grpc import push_of
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

PUSH = "/push.v1.PusherService/Push"
STACKTRACES = "/querier.v1.QuerierService/SelectMergeStacktraces"
HEALTH = "/grpc.health.v1.Health/Check"
CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"


def call(port: int, path: str, message: bytes) -> bytes:
    """Make a call on a new connection."""
    options = [("grpc.use_local_subchannel_pool", 1)]
    with grpc.insecure_channel(f"127.0.0.1:{port}", options=options) as channel:
        reply: bytes = channel.unary_unary(path)(message, timeout=60)
    return reply


def test_a_pushed_profile_can_be_queried(two_processes: Cluster) -> None:
    port = two_processes.grpc_port
    for number in range(6):
        call(port, PUSH, push_of("by-grpc", 10 + number))
    now_ms = time.time_ns() // 1_000_000
    request = querier_pb2.SelectMergeStacktracesRequest(
        profile_typeID=CPU, label_selector='{service_name="by-grpc"}', start=now_ms - 600_000, end=now_ms + 60_000
    )

    encoded = call(port, STACKTRACES, request.SerializeToString())

    reply = querier_pb2.SelectMergeStacktracesResponse.FromString(encoded)
    assert (reply.flamegraph.total, list(reply.flamegraph.names)) == (75, ["total", "main", "work"])


def test_the_health_check_reports_readiness(two_processes: Cluster) -> None:
    state = health_pb2.HealthCheckResponse.FromString(call(two_processes.grpc_port, HEALTH, b"")).status
    assert state == health_pb2.HealthCheckResponse.SERVING


def test_a_client_at_the_http_port_is_pointed_to_the_grpc_port(two_processes: Cluster) -> None:
    with pytest.raises(grpc.RpcError) as failed:
        call(two_processes.port, PUSH, push_of("lost", 1))
    assert failed.value.code() is grpc.StatusCode.UNIMPLEMENTED
    assert f"gRPC is served on port {two_processes.grpc_port}" in failed.value.details()


def test_an_in_flight_call_completes_when_its_process_is_stopped(two_processes: Cluster) -> None:
    """Without ingesters a push waits for its deadline; meanwhile the web processes are asked to stop."""
    processes = two_processes.processes()
    ingesters = [pid for role, pids in processes.items() if role.startswith("ingester") for pid in pids]
    web = set(processes["web"])
    with (
        grpc.insecure_channel(f"127.0.0.1:{two_processes.grpc_port}") as channel,
        two_processes.halted(*ingesters),
    ):
        started = time.monotonic()
        under_way = channel.unary_unary(PUSH).future(push_of("stopped", 1), timeout=HANG_SECONDS)
        wait_for(lambda: under_way.running() and time.monotonic() - started > 0.5, "the call is in flight")
        (parent,) = [pid for pid in web if psutil.Process(pid).ppid() not in web]
        os.kill(parent, signal.SIGTERM)
        error = under_way.exception(timeout=HANG_SECONDS)

    assert isinstance(error, grpc.RpcError)
    assert error.code() is grpc.StatusCode.UNAVAILABLE
    assert "did not confirm the profile in time" in error.details()
    assert {one.key: one.value for one in error.trailing_metadata()}["retry-after"]
    wait_for(lambda: not any(psutil.pid_exists(pid) for pid in web), "the old processes have exited")
    two_processes.wait_until_ready()
    call(two_processes.grpc_port, PUSH, push_of("again", 1))


def test_a_second_up_starts_and_logs_the_grpc_port_that_is_in_use(two_processes: Cluster, tmp_path: Path) -> None:
    second = Cluster(tmp_path / "data", grpc_port=two_processes.grpc_port, arguments=("--ingesters=1",))
    second.start()
    try:
        note = next(line for line in second.log().splitlines() if "gRPC" in line)
        assert str(two_processes.grpc_port) in note
    finally:
        second.kill_everything()
