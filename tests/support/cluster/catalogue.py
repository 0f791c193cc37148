"""Reads the SQLite catalogue of a cluster."""

from __future__ import annotations

import sqlite3

from tests.support.cluster.cluster import Cluster
from tests.support.waiting import HANG_SECONDS


def levels(cluster: Cluster) -> list[int]:
    """Return the compaction levels of the blocks that queries read. Ingesters write level 1."""
    connection = sqlite3.connect(
        f"file:{cluster.data_dir / 'phlareweb.sqlite3'}?mode=ro", uri=True, timeout=HANG_SECONDS
    )
    try:
        found = connection.execute("SELECT level FROM ingest_blockrecord WHERE state = 'kept' ORDER BY level")
        return [level for (level,) in found]
    finally:
        connection.close()
