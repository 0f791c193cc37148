"""The SQL catalogue of blocks, and the bucket backends.

Compaction, retention, verification and queries all use the catalogue.
"""
