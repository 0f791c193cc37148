"""One cluster with gRPC for the senders of this folder, each of which uses its own tenant."""

from collections.abc import Iterator

import pytest

from tests.support.clients.otlp_grpc import two_processes
from tests.support.cluster.cluster import Cluster, free_port

__all__ = ["two_processes"]

#: The recordings are older than the default limits allow.
LIMITS = {
    "PHLARE_MULTITENANCY_ENABLED": "1",
    "PHLARE_LIMIT_REJECT_OLDER_THAN": "0",
    "PHLARE_LIMIT_REJECT_NEWER_THAN": "0",
    "PHLARE_LIMIT_OUT_OF_ORDER_WINDOW": "365d",
    "PHLARE_LIMIT_MAX_QUERY_LOOKBACK": "0",
    "PHLARE_LIMIT_MAX_QUERY_LENGTH": "0",
}


@pytest.fixture(scope="package")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("otlp") / "data", grpc_port=free_port(), environment=LIMITS)
    made.start()
    try:
        yield made
    finally:
        made.kill_everything()
