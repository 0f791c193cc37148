"""The commands of docs/how-to/backup.md back up a running database and restore it elsewhere.

The restored database has every profile exactly once, and the incidents.
"""

import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.archive.stored import open_in_use
from tests.support.cluster.cluster import OF_ANY_TIME, ROOT, Cluster, clean_environment
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.findings.stored_incidents import store_cascade
from tests.support.waiting import HANG_SECONDS

pytestmark = [pytest.mark.integration, pytest.mark.slow]

HOUR_MS = 3_600_000
PROFILES = 60


@contextmanager
def running(data_dir: Path) -> Iterator[Cluster]:
    """Run a cluster that compacts blocks continuously."""
    environment = {
        **OF_ANY_TIME,
        "PHLARE_UPLOAD_INTERVAL_SECONDS": "0.5",
        "PHLARE_COMPACTION_INTERVAL_SECONDS": "1",
    }
    cluster = Cluster(data_dir, environment=environment)
    cluster.start()
    try:
        cluster.wait_until_whole(3)
        yield cluster
    finally:
        cluster.kill_everything()


def commands() -> list[str]:
    """Return the page's two scripts: backup and restore."""
    page = (ROOT / "docs" / "how-to" / "backup.md").read_text(encoding="utf-8")
    return re.findall(r"```sh\n(.*?)```", page.partition("\n## Backup\n")[2], re.DOTALL)[:2]


def run(script: str, folder: Path, data_dir: Path) -> str:
    """Run a script on an installation whose data is in ``data_dir``."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        ["bash", "-euc", script],
        cwd=folder,
        env={**clean_environment(), "PATH": path, "PHLARE_DATA_DIR": str(data_dir)},
        capture_output=True,
        text=True,
        timeout=HANG_SECONDS,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_every_profile_is_restored_exactly_once(tmp_path: Path) -> None:
    now_ms = time.time_ns() // 1_000_000
    start_ms = (now_ms // (24 * HOUR_MS) - 1) * 24 * HOUR_MS
    marks = [f"mark-{number}" for number in range(PROFILES)]
    expected = dict.fromkeys(marks, 1)
    backup, restoration = commands()

    with running(tmp_path / "data") as cluster:

        def store(some: Sequence[str]) -> None:
            for mark in some:
                time_ns = (start_ms + marks.index(mark) * HOUR_MS // 4) * 1_000_000
                assert push(cluster, marked_profile(mark, time_ns), {"service_name": "shop"}) == 200

        cluster.call(store_cascade, "anonymous")
        store(marks[::2])
        cluster.manage("flush")  # these are compacted while the other profiles are pushed and the backup runs
        store(marks[1:-1:2])
        run(backup, tmp_path, cluster.data_dir)
        store(marks[-1:])
        failed = subprocess.run(
            [sys.executable, str(ROOT / "manage.py"), "restore", str(tmp_path / "backup")],
            env={**clean_environment(), "PHLARE_DATA_DIR": str(cluster.data_dir)},
            capture_output=True,
            text=True,
        )
        assert "A server is using this installation" in failed.stderr

    run(backup, tmp_path, cluster.data_dir)  # the server was killed, so the last profile is only in the WALs
    assert "0 findings" in run(restoration, tmp_path, cluster.data_dir)
    with open_in_use(tmp_path / "restored", service="shop", profile_type="samples") as archive:
        stacks = "samples JOIN stacks USING (block, stack_id)"
        found = archive.sql(f"SELECT functions[-1] AS mark, sum(value) FROM {stacks} GROUP BY mark").fetchall()
        assert dict(found) == expected
    with running(tmp_path / "restored") as cluster:
        assert counted_marks(cluster, "shop", start_ms, now_ms + HOUR_MS) == (expected, True)
        [incident] = json.loads(cluster.request("GET", "/api/v1/incidents")[1])["incidents"]
        assert "inventory.py:17" in incident["text"]
