"""A connect-go client gets the same responses over Connect, gRPC-Web and gRPC.

profilecli and Grafana are built with this library.
"""

import subprocess
import time
from pathlib import Path

import pytest

from ingest.api.proto import querier_pb2
from phlareweb.common.proto import push_pb2
from tests.support.clients.otlp_grpc import push_of
from tests.support.clients.toolchains import go_program
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]

SOURCE = Path(__file__).parent / "connect_go"
PUSH, TYPES = "push.v1.PusherService/Push", "querier.v1.QuerierService/ProfileTypes"
PROTOCOLS = ["connect", "grpcweb", "grpc"]


def call(cluster: Cluster, protocol: str, path: str, message: bytes) -> subprocess.CompletedProcess[str]:
    port = cluster.grpc_port if protocol == "grpc" else cluster.port
    command = [str(go_program(SOURCE)), protocol, f"http://127.0.0.1:{port}/{path}", message.hex()]
    return subprocess.run(command, capture_output=True, text=True, timeout=HANG_SECONDS, check=False)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_push_can_be_queried(two_processes: Cluster, protocol: str) -> None:
    pushed = call(two_processes, protocol, PUSH, push_of(f"by-{protocol}", 3))
    assert (pushed.returncode, pushed.stdout) == (0, "\n"), pushed.stderr
    now_ms = time.time_ns() // 1_000_000
    request = querier_pb2.ProfileTypesRequest(start=now_ms - 600_000, end=now_ms + 60_000).SerializeToString()

    def types() -> list[str]:
        response = call(two_processes, protocol, TYPES, request)
        assert response.returncode == 0, response.stderr
        found = querier_pb2.ProfileTypesResponse.FromString(bytes.fromhex(response.stdout.strip()))
        return [one.ID for one in found.profile_types]

    wait_for(lambda: types() == ["process_cpu:cpu:nanoseconds:cpu:nanoseconds"], "the type is known")


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_rejection_has_a_code_a_message_and_a_reason(two_processes: Cluster, protocol: str) -> None:
    request = push_pb2.PushRequest()
    series = request.series.add()
    series.labels.add(name="__name__", value="process_cpu")
    series.samples.add(raw_profile=b"no profile")
    rejected = call(two_processes, protocol, PUSH, request.SerializeToString())
    assert rejected.returncode == 1
    code, message, reason = rejected.stderr.splitlines()
    assert (code, reason) == ("invalid_argument", "malformed_profile")
    assert message.startswith("1 profile was not stored: series 0 profile 0")
