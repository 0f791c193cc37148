"""Compaction: merges blocks into larger ones and deduplicates their profiles and samples."""
