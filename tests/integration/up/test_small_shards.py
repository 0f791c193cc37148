"""The default shard size is checked against the replication factor of the command line."""

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import marked_profile, push

pytestmark = [pytest.mark.integration, pytest.mark.release]


def test_one_replica_fits_into_a_shard_of_one_ingester(tmp_path):
    arguments = ("--ingesters=1", "--zones=1", "--replication-factor=1")
    settings = {"PHLARE_LIMIT_INGESTION_TENANT_SHARD_SIZE": "1"}
    cluster = Cluster(tmp_path / "data", arguments=arguments, environment=settings, loads_itself=True)
    cluster.start()
    try:
        assert push(cluster, marked_profile("one"), {"service_name": "shop"}) == 200
    finally:
        cluster.kill_everything()
