"""A data folder of 0.5.0 opens completely, and a script that was written against that release runs unchanged."""

from __future__ import annotations

import json
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster.catalogue import levels
from tests.support.cluster.cluster import OF_ANY_TIME, ROOT, Cluster, clean_environment, wait_for
from tests.support.cluster.prepared import prepare

RELEASE = Path(__file__).parent / "release_0_5_0"

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(1500)]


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


def test_data_settings_commands_and_routes_of_0_5_0_still_work(tmp_path: Path) -> None:
    unpack_data(tmp_path)
    prepare(tmp_path / "data", clean_environment())

    done = subprocess.run(
        [sys.executable, str(RELEASE / "script.py"), str(tmp_path / "data")],
        cwd=ROOT,
        env=clean_environment(),
        capture_output=True,
        text=True,
    )

    assert done.returncode == 0, done.stdout + done.stderr[-4000:]


def test_blocks_of_0_5_0_are_compacted_and_give_the_same_results(tmp_path: Path) -> None:
    unpack_data(tmp_path)
    recorded = json.loads((RELEASE / "answers.json").read_text())
    settings = {
        **OF_ANY_TIME,
        "PHLARE_MULTITENANCY_ENABLED": "1",
        "PHLARE_ACCESS_ENABLED": "1",
        "PHLARE_COMPACTION_INTERVAL_SECONDS": "1",
    }
    cluster = Cluster(tmp_path / "data", environment=settings)
    cluster.start()
    try:
        # Some profiles are then in compacted blocks, and others in the ingesters' WALs.
        wait_for(lambda: min(levels(cluster), default=0) > 1, 240, "the blocks are compacted")
        for one in recorded["asked"]:
            headers = {"Authorization": f"Bearer {recorded['tokens'][one['tenant']]}"}
            status, body, _ = cluster.request("GET", one["path"], headers=headers)
            assert status == 200, (one["path"], body)
            assert is_part(one["answer"], json.loads(body), one.get("within", 0)), (one["path"], body)
    finally:
        cluster.kill_everything()
