"""What the catalogue of a cluster on SQLite says."""

from __future__ import annotations

import sqlite3

from tests.support.cluster.cluster import Cluster


def levels(cluster: Cluster) -> list[int]:
    """Return the levels of the blocks that queries read; 1 is an ingester's."""
    connection = sqlite3.connect(f"file:{cluster.data_dir / 'phlareweb.sqlite3'}?mode=ro", uri=True, timeout=30)
    try:
        found = connection.execute("SELECT level FROM ingest_blockrecord WHERE state = 'kept' ORDER BY level")
        return [level for (level,) in found]
    finally:
        connection.close()
