"""A cluster with two gRPC processes, and a request to send to it."""

from __future__ import annotations

import gzip
import time
from collections.abc import Iterator

import pytest

from phlareweb.common.proto import push_pb2
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.profiles.pprof_model import Profile, Sample


@pytest.fixture(scope="module")
def two_processes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster whose two web processes share the gRPC port."""
    made = Cluster(tmp_path_factory.mktemp("grpc") / "data", grpc_port=free_port(), arguments=("--web-workers=2",))
    made.start()
    try:
        yield made
    finally:
        made.kill_everything()


def push_of(service: str, value: int) -> bytes:
    request = push_pb2.PushRequest()
    series = request.series.add()
    series.labels.add(name="__name__", value="process_cpu")
    series.labels.add(name="service_name", value=service)
    profile = Profile(
        [Sample((("main", "a.go", 1), ("work", "a.go", 2)), (value,))],
        time_ns=time.time_ns(),
    )
    series.samples.add(raw_profile=gzip.compress(profile.encode()))
    return request.SerializeToString()
