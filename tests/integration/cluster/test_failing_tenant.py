"""The bucket rejects one tenant's blocks. The others are still uploaded and backed up, and health names the tenant."""

from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.marked_profiles import marked_profile
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration


@pytest.mark.slow
def test_the_other_tenants_are_uploaded_and_backed_up(tmp_path: Path) -> None:
    settings = {"PHLARE_MULTITENANCY_ENABLED": "1", "PHLARE_ACCESS_ENABLED": "0"}  # so that health names tenants
    backup = tmp_path / "backup"
    cluster = Cluster(tmp_path / "data", arguments=("--ingesters=1",), environment=settings)

    def push() -> None:
        for tenant in ("team-b", "team-a"):
            path = "/api/v1/profiles?__name__=process_cpu&service_name=shop"
            assert cluster.request("POST", path, marked_profile("mark"), {"X-Scope-OrgID": tenant})[0] == 200

    def backed_up_blocks() -> int:
        with pytest.raises(AssertionError, match=r"Generation .* whose uploads fail: team-b\. It is complete"):
            cluster.manage("backup", str(backup))
        return len(list(backup.glob("bucket/team-a/*/meta.json")))

    cluster.start()
    try:
        wait_for((cluster.data_dir / "bucket").is_dir, "the bucket is created")
        (cluster.data_dir / "bucket" / "team-b").touch()  # a file in place of the tenant's folder
        push()
        assert backed_up_blocks() == 1
        wait_for(lambda: b"the tenant team-b." in cluster.request("GET", "/api/v1/health")[1], "health names it")
        push()
    finally:
        cluster.kill_everything()
    assert backed_up_blocks() == 2
