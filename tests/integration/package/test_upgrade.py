"""A data folder of 0.5.0 opens completely, with its tenants, tokens and settings."""

import json
import tarfile
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster.catalogue import levels
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster

RELEASE = Path(__file__).parent / "release_0_5_0"
RECORDED = json.loads((RELEASE / "answers.json").read_text())

pytestmark = [pytest.mark.integration, pytest.mark.slow]


def is_part(expected: Any, got: Any, within: int) -> bool:
    """Return whether ``got`` contains all of ``expected``. Integers may differ by ``within``; new keys are allowed."""
    if isinstance(expected, dict):
        return isinstance(got, dict) and all(is_part(value, got.get(name), within) for name, value in expected.items())
    if isinstance(expected, list):
        return len(expected) == len(got) and all(is_part(*pair, within) for pair in zip(expected, got, strict=True))
    return bool(expected == got) or (isinstance(expected, int) and abs(expected - got) <= within)


def unpack_data(folder: Path) -> None:
    """Extract the data folder of 0.5.0 into ``folder``."""
    with tarfile.open(RELEASE / "data.tar.xz") as archive:
        # Debian 12's Python has no extraction filters yet.
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(folder)


def assert_same_results(cluster: Cluster) -> None:
    """Repeat the recorded queries. 0.5.0 summed memory in use, which is now an average that each source rounds."""
    for one in RECORDED["asked"]:
        status, body, _ = cluster.request("GET", one["path"], headers=authorization(one["tenant"]))
        assert status == 200, (one["path"], body)
        assert is_part(one["answer"], json.loads(body), one.get("within", 0)), (one["path"], body)


def authorization(tenant: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {RECORDED['tokens'][tenant]}"}


def test_data_of_0_5_0_gives_the_same_results_as_stored_and_compacted(tmp_path: Path) -> None:
    unpack_data(tmp_path)
    settings = {
        **OF_ANY_TIME,
        "PHLARE_MULTITENANCY_ENABLED": "1",
        "PHLARE_ACCESS_ENABLED": "1",
        "PHLARE_COMPACTION_ENABLED": "0",
    }
    cluster = Cluster(tmp_path / "data", environment=settings)
    cluster.start()
    try:
        assert set(levels(cluster)) == {1}
        assert_same_results(cluster)
        headers = {**authorization("team-a"), "Content-Type": "application/json"}
        assert b'"dark"' in cluster.request("POST", "/settings.v1.SettingsService/Get", b"{}", headers)[1]
        assert "8MiB" in cluster.manage("tenant", "show", "team-a")

        # Some profiles are then in compacted blocks, and others in the ingesters' WALs.
        cluster.manage("compaction", "run")
        assert min(levels(cluster)) > 1
        assert_same_results(cluster)
    finally:
        cluster.kill_everything()
