"""A cluster with the default settings, for the tests of a file that only push and read."""

from collections.abc import Iterator

import pytest

from tests.support.cluster.cluster import Cluster, free_port


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A whole cluster with gRPC. Each test pushes under its own service name, and leaves the cluster as it was."""
    made = Cluster(tmp_path_factory.mktemp("shared") / "data", grpc_port=free_port())
    made.start()
    try:
        made.wait_until_whole(3)
        yield made
    finally:
        made.kill_everything()
