"""The compose service that creates the bucket, and stops an upgrade that would leave MinIO's data behind."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.support.cluster.launcher import ROOT
from tests.support.cluster.s3_server import BUCKET, KEY_ID, SECRET, S3Server

pytestmark = pytest.mark.integration


def test_it_stops_only_while_the_old_volume_has_data_and_the_bucket_has_none(s3: S3Server, tmp_path: Path) -> None:
    service = yaml.safe_load((ROOT / "deploy/compose/compose.yaml").read_text())["services"]["s3-bucket"]
    assert service["volumes"] == ["s3:/mnt:ro"]
    script = service["command"][-1].replace("http://s3:8333", s3.endpoint).replace("/mnt", str(tmp_path))

    def run() -> subprocess.CompletedProcess[str]:
        keys = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET}
        return subprocess.run([sys.executable, "-c", script], env=keys, capture_output=True, text=True)

    (tmp_path / BUCKET).mkdir()
    assert run().returncode == 0
    (tmp_path / BUCKET / "anonymous").mkdir()
    stopped = run()
    assert (stopped.returncode, "stay with MinIO" in stopped.stderr) == (1, True)
    s3.client.put_object(Bucket=BUCKET, Key="anonymous/meta.json", Body=b"{}")
    assert run().returncode == 0
