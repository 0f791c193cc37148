"""The storage engine: WAL, heads, Parquet blocks, compaction and roll-ups. The formats are described in ``docs``
here.
"""
