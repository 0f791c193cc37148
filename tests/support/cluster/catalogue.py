"""Reads the SQLite catalogue of a cluster."""

from __future__ import annotations

import sqlite3

from tests.support.cluster.cluster import Cluster


def levels(cluster: Cluster) -> list[int]:
    """Return the compaction levels of the blocks that queries read. Ingesters write level 1."""
    connection = sqlite3.connect(f"file:{cluster.data_dir / 'phlareweb.sqlite3'}?mode=ro", uri=True, timeout=30)
    try:
        found = connection.execute("SELECT level FROM ingest_blockrecord WHERE state = 'kept' ORDER BY level")
        return [level for (level,) in found]
    finally:
        connection.close()
