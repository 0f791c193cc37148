"""The storage engine: WAL, heads, Parquet blocks, compaction and roll-ups.

The file formats are described in ``ingest/storage/docs``.
"""
