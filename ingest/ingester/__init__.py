"""The ingester: write-ahead log, heads, local blocks, upload, replay and shutdown."""
