"""The bucket refuses connections (for ten minutes in the long run). No push is rejected, and blocks are
uploaded later.
"""

from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import PATIENT, QUICK, fault_seconds, run_fault
from tests.support.cluster.s3_server import S3Server
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.alone, pytest.mark.timeout(3600), pytest.mark.release]


def test_a_bucket_outage_rejects_no_push(tmp_path: Path) -> None:
    store = S3Server(tmp_path / "s3.log")
    store.start()
    # Retention and the audit stay overdue until their next run, which by default can be a minute after the repair.
    environment = {**QUICK, **PATIENT, "PHLARE_RETENTION_INTERVAL_SECONDS": "15", **store.environment()}
    cluster = Cluster(tmp_path / "data", environment=environment)
    cluster.start()
    try:
        outcome = run_fault(
            cluster, "object storage is away", store.gate.shut, store.gate.open, fault_seconds(12, 600), ingesters=3
        )
        assert outcome.rejected == 0, outcome
        assert '"maintenance_failed"' in cluster.log(), "no upload was due while the bucket was away"
        cluster.manage("flush")
        wait_for(lambda: _uploaded(store) == _listed(cluster) > 0, "every block is uploaded and in the catalogue")
    finally:
        cluster.kill_everything()
        store.stop()


def _uploaded(store: S3Server) -> int:
    return sum(key.endswith("/meta.json") for key in store.stored())


def _listed(cluster: Cluster) -> int:
    return len(cluster.manage("catalogue", "list").splitlines()) - 1
