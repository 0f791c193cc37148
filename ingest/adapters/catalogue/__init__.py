"""The block catalogue in SQL as compaction, retention, verification and queries use it, and the bucket backends."""
