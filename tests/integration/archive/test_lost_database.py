"""An installation recovers its profiles after losing its database, and explains what to do if the database
is damaged.
"""

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.archive.stored import profile, upload
from tests.support.cluster.launcher import clean_environment, manage

pytestmark = pytest.mark.integration


def run(data_dir: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return manage(arguments, {**clean_environment(), "PHLARE_DATA_DIR": str(data_dir)})


def test_a_new_database_on_a_bucket_without_identity_finds_its_blocks_and_is_a_mismatch(tmp_path: Path) -> None:
    upload(tmp_path / "bucket" / "team-a", map(profile, range(3)), 1, replicas=2)
    assert "Retention, compaction and backups are paused" in run(tmp_path, "migrate").stderr
    assert run(tmp_path, "catalogue", "list").stdout.endswith("2 blocks\n")


@pytest.mark.release
def test_an_upgraded_database_is_paired_with_its_bucket_without_a_mismatch(tmp_path: Path) -> None:
    assert run(tmp_path, "migrate", "--skip-checks").returncode == 0
    upload(tmp_path / "bucket" / "team-a", map(profile, range(3)), 1, replicas=2)
    assert run(tmp_path, "catalogue", "rebuild").returncode == 0
    assert run(tmp_path, "migrate", "--skip-checks", "ingest", "0027").returncode == 0
    assert "generation 1" in run(tmp_path, "backup", str(tmp_path / "backup")).stdout, "also before the migration"
    assert run(tmp_path, "migrate", "--skip-checks").stderr == ""
    assert "generation 2" in run(tmp_path, "backup", str(tmp_path / "backup")).stdout


def test_a_damaged_database_is_rejected_with_recovery_commands(tmp_path: Path) -> None:
    database = tmp_path / "phlareweb.sqlite3"
    database.write_bytes(b"SQLite format 3" + b"\xff" * 9000)
    failed = run(tmp_path, "up", "--port=1")
    assert failed.returncode == 1
    assert "is damaged" in failed.stderr
    assert "Traceback" not in failed.stderr
    aside = re.search(r"set it aside: (.+)", failed.stderr)
    assert aside
    subprocess.run(["sh", "-c", aside[1]], check=True)
    assert run(tmp_path, "migrate").returncode == 0
