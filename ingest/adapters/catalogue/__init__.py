"""The SQL block catalogue, used by compaction, retention, verification and queries, and the bucket backends."""
