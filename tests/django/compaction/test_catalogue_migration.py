"""The migration preserves an earlier version's blocks, and processes of that version can still add blocks."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.cluster import launcher
from tests.support.cluster.launcher import clean_environment


def manage(data_dir: Path, *arguments: str) -> str:
    ended = launcher.manage(arguments, {**clean_environment(), "PHLARE_DATA_DIR": str(data_dir)})
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def add_as_before(data_dir: Path, ulid: str) -> None:
    """Insert a row with the columns that version 0.5 knows."""
    row = {
        "ulid": ulid, "tenant": "ours", "owner": "ingester-0", "prefix": "ours", "min_time_ns": 1, "max_time_ns": 2,
        "series": 1, "profiles": 1, "rows": 1, "samples": 1, "size_bytes": 1, "objects_count": 7,
        "created_at": "2026-01-01", "registered_at": "2026-01-01", "state": "kept", "state_since_ms": 0,
    }  # fmt: skip
    with closing(sqlite3.connect(data_dir / "phlareweb.sqlite3")) as database, database:
        marks = ", ".join("?" * len(row))
        database.execute(f"INSERT INTO ingest_blockrecord ({', '.join(row)}) VALUES ({marks})", list(row.values()))


@pytest.mark.slow
@pytest.mark.release
def test_blocks_of_an_earlier_version_count_as_ingester_blocks(tmp_path: Path) -> None:
    manage(tmp_path, "migrate", "ingest", "0011")
    add_as_before(tmp_path, "before")
    manage(tmp_path, "migrate", "ingest")
    add_as_before(tmp_path, "beside")
    with closing(sqlite3.connect(tmp_path / "phlareweb.sqlite3")) as database:
        found = database.execute("SELECT ulid, level, is_superseded FROM ingest_blockrecord ORDER BY ulid").fetchall()
    assert found == [("before", 1, 0), ("beside", 1, 0)]
    assert manage(tmp_path, "catalogue", "list").endswith("2 blocks\n")
