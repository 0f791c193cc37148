"""One real cluster for all tests of this folder that need one."""

from collections.abc import Iterator

import pytest

from tests.support.cluster.cluster import Cluster


@pytest.fixture(scope="package")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("api") / "data")
    made.start()
    made.wait_until_whole(3)
    yield made
    made.kill_everything()


@pytest.fixture(scope="package")
def shared_cluster(cluster: Cluster) -> Cluster:
    """Reuse this folder's cluster, which is also used by tests that leave more state behind."""
    return cluster
